//! Detects that the process was paused, for example by SIGSTOP or a migration of its machine.
//!
//! The deadline of a request starts when the node reads it. After a pause, the sockets hold
//! requests whose senders have given up and written again. They would undo those later writes.
//!
//! A pause is a gap in a heartbeat on the monotonic clock. The heartbeat has its own thread, and
//! every check renews it too, so load causes no gap.
//!
//! Invariant: the first check after a pause reports it, whichever thread wakes first.

use std::future::{pending, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Connection, ListenSocket};
use crate::clock::Clock;

/// A busy machine can delay all threads of a process, so a shorter gap is never a pause.
const GAP_MIN: Duration = Duration::from_secs(1);

/// The number of heartbeats within the longest allowed gap.
const BEATS_PER_GAP: u32 = 10;

/// Counts the pauses of a node. It finds none before its first [`PauseDetector::beat`].
#[derive(Debug)]
pub struct PauseDetector {
    clock: Arc<dyn Clock>,
    gap_max: Duration,
    origin: Instant,
    last_beat: Mutex<Option<Instant>>,
    /// Until this time after `origin`, a check needs no lock.
    fresh_until_ms: AtomicU64,
    pauses: AtomicU64,
    paused: Notify,
}

/// Reports the pauses since its creation or renewal. The default value reports none.
#[derive(Debug, Default)]
pub struct PauseWatch {
    detector: Option<Arc<PauseDetector>>,
    earlier_pauses: AtomicU64,
}

impl PauseDetector {
    /// Creates a detector of the pauses that outlast a write.
    pub fn new(clock: Arc<dyn Clock>, write_timeout: Duration) -> Arc<Self> {
        Arc::new(Self {
            gap_max: write_timeout.max(GAP_MIN),
            origin: clock.now(),
            clock,
            last_beat: Mutex::new(None),
            fresh_until_ms: AtomicU64::new(u64::MAX),
            pauses: AtomicU64::new(0),
            paused: Notify::new(),
        })
    }

    /// Records that the process is running, and returns the time until the next call is due.
    pub fn beat(&self) -> Duration {
        let mut last_beat = self.last_beat.lock();
        let now = self.clock.now();
        let gap = last_beat.replace(now).map_or(Duration::ZERO, |last| now - last);
        let is_pause = gap > self.gap_max;
        // A check that finds a fresh heartbeat must also find the new count.
        self.pauses.fetch_add(is_pause.into(), Ordering::AcqRel);
        self.fresh_until_ms.store(self.elapsed_ms(now + self.gap_max / 2), Ordering::Release);
        if is_pause {
            self.paused.notify_waiters();
            drop(last_beat);
            tracing::warn!(?gap, "this node was paused: dropping old writes and its connections");
        }
        self.gap_max / BEATS_PER_GAP
    }

    /// Starts to watch for the next pause.
    pub fn watch(self: &Arc<Self>) -> PauseWatch {
        self.count();
        // With the lock, the watch cannot get the notification of an earlier pause.
        let _last_beat = self.last_beat.lock();
        let earlier_pauses = self.pauses.load(Ordering::Acquire).into();
        PauseWatch { detector: Some(Arc::clone(self)), earlier_pauses }
    }

    fn count(&self) -> u64 {
        if self.elapsed_ms(self.clock.now()) > self.fresh_until_ms.load(Ordering::Acquire) {
            self.beat();
        }
        self.pauses.load(Ordering::Acquire)
    }

    fn elapsed_ms(&self, at: Instant) -> u64 {
        (at - self.origin).as_millis().try_into().unwrap_or(u64::MAX)
    }
}

impl Clone for PauseWatch {
    fn clone(&self) -> Self {
        let earlier_pauses = self.earlier_pauses.load(Ordering::Acquire).into();
        Self { detector: self.detector.clone(), earlier_pauses }
    }
}

impl PauseWatch {
    /// Whether the node was paused.
    pub fn was_paused(&self) -> bool {
        let earlier_pauses = self.earlier_pauses.load(Ordering::Acquire);
        self.detector.as_ref().is_some_and(|detector| detector.count() != earlier_pauses)
    }

    /// Forgets the pauses so far if `is_harmless`, and returns its result. A pause during that
    /// call is still reported.
    pub fn renew_if(&self, is_harmless: impl FnOnce() -> bool) -> bool {
        let renewed = self.detector.as_ref().map(PauseDetector::watch).unwrap_or_default();
        let is_harmless = is_harmless();
        if is_harmless {
            self.earlier_pauses.store(renewed.earlier_pauses.into_inner(), Ordering::Release);
        }
        is_harmless
    }

    /// Completes after a pause. Each poll checks the heartbeat, so this guards the later branches
    /// of a biased `select!`.
    pub async fn paused(&self) {
        let Some(detector) = &self.detector else { return pending().await };
        let mut notified = pin!(detector.paused.notified());
        let mut registered: Option<Waker> = None;
        poll_fn(|context| {
            if self.was_paused() {
                return Poll::Ready(());
            }
            // Polling `notified` takes a lock that all connections share.
            if registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
                return Poll::Pending;
            }
            registered = Some(context.waker().clone());
            notified.as_mut().poll(context)
        })
        .await;
    }

    /// Accepts a connection, for which this watch is then valid. The connections that have waited
    /// during a pause are closed.
    pub async fn accept(&mut self, port: &dyn ListenSocket) -> io::Result<Connection> {
        loop {
            tokio::select! {
                biased;
                () = self.paused() => {}
                accepted = port.accept() => return accepted,
            }
            *self = self.detector.as_ref().map(PauseDetector::watch).unwrap_or_default();
            port.close_waiting();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::net::TcpStream;

    use super::*;
    use crate::clock::ManualClock;
    use crate::network::{Network as _, Purpose, TcpNetwork};

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn started() -> (Arc<ManualClock>, Arc<PauseDetector>) {
        let clock = Arc::new(ManualClock::default());
        let detector = PauseDetector::new(clock.clone(), TIMEOUT);
        detector.beat();
        (clock, detector)
    }

    #[test]
    fn checks_renew_the_heartbeat_and_find_a_pause_before_its_thread_wakes() {
        let (clock, detector) = started();
        let watch = detector.watch();
        clock.set_wall_us(3_600_000_000);
        for _ in 0..10 {
            clock.advance(TIMEOUT / 2);
            assert!(!watch.was_paused());
        }
        clock.advance(TIMEOUT * 2);
        assert!(watch.was_paused());
        assert!(!detector.watch().was_paused());
        assert!(!watch.renew_if(|| false) && watch.was_paused());
        assert!(watch.renew_if(|| true) && !watch.was_paused());
        watch.renew_if(|| {
            clock.advance(TIMEOUT * 2);
            true
        });
        assert!(watch.was_paused());
    }

    #[tokio::test]
    async fn a_connection_that_has_waited_during_a_pause_is_not_accepted() {
        let (clock, detector) = started();
        let any_port = "127.0.0.1:0".parse().unwrap();
        let port = TcpNetwork::default().listen(any_port, Purpose::Clients).await.unwrap();
        let mut watch = detector.watch();
        let _old = TcpStream::connect(port.address().unwrap()).await.unwrap();
        clock.advance(TIMEOUT * 2);
        assert!(watch.accept(port.as_ref()).now_or_never().is_none());
        let new = TcpStream::connect(port.address().unwrap()).await.unwrap();
        assert_eq!(watch.accept(port.as_ref()).await.unwrap().peer, new.local_addr().unwrap());
        assert!(!watch.was_paused());
    }
}
