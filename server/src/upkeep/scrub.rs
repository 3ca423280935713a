//! Scrubbing: reads all table files from disk, bypassing caches, to find corruption early.
//!
//! ```text
//! in the daily pass          slowly
//! before a requested repair  immediately, on the repairing node and on its peers
//! ```
//!
//! The scrubber reports corruption like any other reader. The node then restarts, salvages what is
//! readable and recovers the rest from its peers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::clock::Clock;
use crate::store::engine::{Engine, EngineError};

/// A requested scrub sleeps for this multiple of its reading time.
const RESTS_HURRIED: u32 = 1;

/// The upper limit of one sleep, because a busy machine inflates the measured reading time.
const REST_MAX: Duration = Duration::from_secs(1);

/// Scrubs the table files of one store.
pub struct Scrub {
    engine: Arc<dyn Engine>,
    clock: Arc<dyn Clock>,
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
    pub fn new(engine: Arc<dyn Engine>, clock: Arc<dyn Clock>, has_threads: bool) -> Arc<Self> {
        let (asked, done) = (watch::Sender::default(), watch::Sender::default());
        let result = Mutex::new(Ok(()));
        Arc::new(Self { engine, clock, has_threads, asked, done, result })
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
        self.result.lock().clone()
    }

    /// Runs the requested scrubs until the task is dropped.
    pub async fn run(self: &Arc<Self>) {
        let mut asked = self.asked.subscribe();
        while asked.wait_for(|since| *since > *self.done.borrow()).await.is_ok() {
            let begun = self.clock.now();
            let result = self.read(Bytes::new(), RESTS_HURRIED, |_| {}).await;
            *self.result.lock() = result;
            self.done.send_replace(Some(begun));
        }
    }

    /// Reads the files from a position on, and reports each later position. It sleeps `rests` times as
    /// long as it reads.
    pub(super) async fn read(
        self: &Arc<Self>,
        from: Bytes,
        rests: u32,
        mut note: impl FnMut(&[u8]) + Send + 'static,
    ) -> Result<(), EngineError> {
        let all = Arc::clone(self);
        let mut read = move || {
            let mut since = all.clock.now();
            all.engine.maintenance().reread(&from, &mut |position| {
                note(position);
                let worked = all.clock.now().saturating_duration_since(since);
                std::thread::sleep((worked * rests).min(REST_MAX));
                since = all.clock.now();
            })
        };
        let result = if self.has_threads {
            tokio::task::spawn_blocking(read).await.unwrap_or(Err(EngineError::Closed))
        } else {
            read()
        };
        match &result {
            Ok(()) => tracing::debug!("scrub finished: all table files are readable"),
            Err(error) => {
                tracing::warn!(%error, "scrub stopped: not all table files could be read");
            }
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;
    use crate::store::rocks::{RocksEngine, RocksOptions};
    use crate::store::simulated::MemoryDisk;

    #[tokio::test]
    async fn a_requested_scrub_reports_that_it_could_not_read_the_files() {
        let (home, clock) = (tempfile::tempdir().unwrap(), Arc::new(SystemClock));
        let engine = Arc::new(RocksEngine::open(home.path(), RocksOptions::default()).unwrap());
        std::fs::remove_file(home.path().join("CURRENT")).unwrap();
        let scrub = Scrub::new(engine, clock.clone(), false);
        tokio::select! {
            biased;
            () = scrub.run() => panic!("the task never returns"),
            result = scrub.read_since(clock.now()) => {
                assert!(matches!(result, Err(EngineError::Io { .. })), "{result:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_scrub_runs_once_for_the_requests_before_its_start() {
        let (engine, clock) = (Arc::new(MemoryDisk::new().open()), Arc::new(SystemClock));
        let scrub = Scrub::new(engine, clock.clone(), false);
        let mut done = scrub.done.subscribe();
        let asking = async {
            let now = clock.now();
            scrub.read_since(now).await.unwrap();
            assert!(*done.borrow_and_update() >= Some(now));
            scrub.read_since(now).await.unwrap();
            assert!(!done.has_changed().unwrap(), "a recent scrub satisfies the request");
        };
        tokio::select! {
            biased;
            () = scrub.run() => panic!("the task never returns"),
            () = asking => {}
        }
    }
}
