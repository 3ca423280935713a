//! Scrubbing: reads all table files from disk, bypassing caches, to find corruption early.
//!
//! ```text
//! every interval             slowly, in the background
//! before a requested repair  immediately, on the repairing node and on its peers
//! ```
//!
//! The scrubber reports corruption like any other reader. The node then restarts, salvages what is
//! readable and recovers the rest from its peers.

use std::sync::{Arc, Mutex, PoisonError};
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
    /// The result of that scrub.
    result: Mutex<Result<(), EngineError>>,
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
        let result = Mutex::new(Ok(()));
        Arc::new(Self { engine, clock, interval, has_threads, asked, done, result })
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
    ///
    /// # Errors
    /// The scrub could not read all table files.
    pub async fn read_since(&self, since: Instant) -> Result<(), EngineError> {
        self.ask(since);
        // This cannot fail, because `self` owns the sender.
        let _ = self.done.subscribe().wait_for(|done| *done >= Some(since)).await;
        self.result.lock().unwrap_or_else(PoisonError::into_inner).clone()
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
            let result = self.read(begun).await;
            match &result {
                Ok(()) => tracing::debug!("scrub finished: all table files are readable"),
                Err(error) => tracing::warn!(
                    %error,
                    "scrub stopped: not all table files could be read"
                ),
            }
            *self.result.lock().unwrap_or_else(PoisonError::into_inner) = result;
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
    use crate::store::rocks::{RocksEngine, RocksOptions};

    #[tokio::test]
    async fn a_requested_scrub_reports_that_it_could_not_read_the_files() {
        let (home, clock) = (tempfile::tempdir().unwrap(), Arc::new(SystemClock));
        let engine = Arc::new(RocksEngine::open(home.path(), RocksOptions::default()).unwrap());
        std::fs::remove_file(home.path().join("CURRENT")).unwrap();
        let scrub = Scrub::new(engine, clock.clone(), Duration::from_hours(24), false);
        tokio::select! {
            biased;
            () = scrub.run() => panic!("the task never returns"),
            result = scrub.read_since(clock.now()) => {
                assert!(matches!(result, Err(EngineError::Io { .. })), "{result:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_scrub_runs_on_request_and_once_per_interval() {
        let (engine, clock) = (Arc::new(MemoryDisk::new().open()), Arc::new(SystemClock));
        let scrub = Scrub::new(engine, clock.clone(), Duration::from_hours(24), false);
        let mut done = scrub.done.subscribe();
        let asking = async {
            let now = clock.now();
            scrub.read_since(now).await.unwrap();
            assert!(*done.borrow_and_update() >= Some(now));
            scrub.read_since(now).await.unwrap();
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
