//! Scrubbing: reads all table files from disk, bypassing caches, to find corruption early.
//!
//! ```text
//! every interval             slowly, in the background
//! before a requested repair  immediately, on the repairing node and on its peers
//! ```
//!
//! The scrubber reports corruption like any other reader. The node then restarts, salvages what is
//! readable and recovers the rest from its peers.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::clock::Clock;
use crate::store::engine::{Engine, EngineError};

/// A background scrub sleeps for this multiple of its reading time. A requested scrub uses
/// `RESTS_HURRIED`.
const RESTS: u32 = 20;
const RESTS_HURRIED: u32 = 1;

/// The upper limit of one sleep, because a busy machine inflates the measured reading time.
const REST_MAX: Duration = Duration::from_secs(1);

/// Scrubs the table files of one store.
pub struct Scrub {
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
    interval: Duration,
    /// Whether to read on a blocking thread. `false` in the simulation, where reads take no time.
    has_threads: bool,
    /// The latest request: a scrub must start at or after this time.
    asked: watch::Sender<Option<Instant>>,
    /// When the last finished scrub started.
    done: watch::Sender<Option<Instant>>,
}

impl Scrub {
    /// Creates a scrubber that has not run yet.
    pub fn new(
        engine: Arc<dyn Engine>,
        clock: Arc<dyn Clock>,
        interval: Duration,
        has_threads: bool,
    ) -> Arc<Self> {
        let (asked, done) = (watch::Sender::default(), watch::Sender::default());
        Arc::new(Self { engine, clock, interval, has_threads, asked, done })
    }

    /// Requests a scrub, unless one that started at or after `since` has already finished.
    pub fn ask(&self, since: Instant) {
        self.asked.send_if_modified(|asked| {
            let is_news = *asked < Some(since);
            if is_news {
                *asked = Some(since);
            }
            is_news
        });
    }

    /// Like [`Self::ask`], but waits for the scrub to finish.
    pub async fn read_since(&self, since: Instant) {
        self.ask(since);
        // This cannot fail, because `self` owns the sender.
        let _ = self.done.subscribe().wait_for(|done| *done >= Some(since)).await;
    }

    /// Runs until the task is dropped.
    pub async fn run(self: &Arc<Self>) {
        let mut asked = self.asked.subscribe();
        let mut next = self.clock.now() + self.interval;
        loop {
            let is_open = |since: &Option<Instant>| *since > *self.done.borrow();
            tokio::select! {
                biased;
                Ok(_) = asked.wait_for(is_open) => {}
                () = sleep_until(next) => {}
            }
            let begun = self.clock.now();
            match self.read(begun).await {
                Ok(()) => tracing::debug!("scrub finished: all table files are readable"),
                Err(error) => tracing::warn!(
                    %error,
                    "scrub stopped: not all table files could be read"
                ),
            }
            self.done.send_replace(Some(begun));
            next = self.clock.now() + self.interval;
        }
    }

    async fn read(self: &Arc<Self>, begun: Instant) -> Result<(), EngineError> {
        if !self.has_threads {
            return self.engine.reread(&mut || {});
        }
        let all = Arc::clone(self);
        let reading = tokio::task::spawn_blocking(move || {
            let mut since = begun;
            all.engine.reread(&mut || {
                let worked = all.clock.now().saturating_duration_since(since);
                let is_hurried = *all.asked.borrow() > *all.done.borrow();
                let rests = if is_hurried { RESTS_HURRIED } else { RESTS };
                std::thread::sleep((worked * rests).min(REST_MAX));
                since = all.clock.now();
            })
        });
        reading.await.unwrap_or(Err(EngineError::Closed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;
    use crate::store::memory::MemoryDisk;

    #[tokio::test(start_paused = true)]
    async fn a_scrub_runs_on_request_and_once_per_interval() {
        let (engine, clock) = (Arc::new(MemoryDisk::new().open()), Arc::new(SystemClock));
        let scrub = Scrub::new(engine, clock.clone(), Duration::from_hours(24), false);
        let mut done = scrub.done.subscribe();
        let asking = async {
            let now = clock.now();
            scrub.read_since(now).await;
            assert!(*done.borrow_and_update() >= Some(now));
            scrub.read_since(now).await;
            assert!(!done.has_changed().unwrap(), "a recent scrub satisfies the request");
            done.changed().await.unwrap();
            assert!(clock.now() >= now + Duration::from_hours(24));
        };
        tokio::select! {
            biased;
            () = scrub.run() => panic!("the task never returns"),
            () = asking => {}
        }
    }
}
