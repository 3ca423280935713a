//! Sessions that read and write a few rows, and the history of each row.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use driver::{
    CausalSession, DeserializeRow, RowRef, SerializeRow, Session, TableError, Versions, scylla,
};
use futures::future::join_all;
use harness::guarantees::{GuaranteeViolation, RowHistory};
use harness::{TestRng, wait};
use parking_lot::{Mutex, MutexGuard};

const SESSIONS: usize = 6;
const ROWS: i32 = 3;
/// A session's pause between two actions.
const REST: Duration = Duration::from_millis(10);

/// Whether the sessions have guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Causal,
    Plain,
}

/// A version, identified by the name of its write.
#[derive(Debug, Clone, PartialEq, DeserializeRow, SerializeRow)]
struct Version {
    name: String,
}

/// All sessions and their histories.
pub(crate) struct Sessions {
    mode: Mode,
    session: Arc<Session>,
    chances: Vec<TestRng>,
    rows: BTreeMap<i32, Mutex<RowHistory>>,
    failed: AtomicUsize,
    slowest_ms: AtomicUsize,
}

impl Sessions {
    pub(crate) fn new(session: &Arc<Session>, mode: Mode, chance: &mut TestRng) -> Self {
        Self {
            mode,
            session: Arc::clone(session),
            chances: (0..SESSIONS).map(|_| chance.split()).collect(),
            rows: (0..ROWS).map(|row| (row, Mutex::default())).collect(),
            failed: AtomicUsize::new(0),
            slowest_ms: AtomicUsize::new(0),
        }
    }

    /// Reads and writes until `is_over` is set.
    pub(crate) async fn run(&self, is_over: &AtomicBool) {
        join_all((0..SESSIONS).map(|number| self.run_one(number, is_over))).await;
    }

    async fn run_one(&self, number: usize, is_over: &AtomicBool) {
        let causal = CausalSession::new(Arc::clone(&self.session));
        let mut chance = self.chances[number].clone();
        let mut written = 0;
        while !is_over.load(Ordering::Relaxed) {
            let key = *chance.of_these(&[0, 1, 2]);
            let row = match self.mode {
                Mode::Causal => causal.table("app.causal").key((key,)),
                Mode::Plain => self.session.table("app.plain").key((key,)),
            };
            let begun_at = wait::now();
            let acted = if chance.below(3) == 0 {
                written += 1;
                self.write(number, key, &row, format!("{number}/{written}")).await
            } else {
                self.read(number, key, &row).await.map(drop)
            };
            let took_ms = usize::try_from(begun_at.elapsed().as_millis()).unwrap_or(usize::MAX);
            self.slowest_ms.fetch_max(took_ms, Ordering::Relaxed);
            if acted.is_err() {
                self.failed.fetch_add(1, Ordering::Relaxed);
            }
            tokio::time::sleep(REST).await;
        }
    }

    async fn read(
        &self,
        number: usize,
        key: i32,
        row: &RowRef<'_, (i32,)>,
    ) -> Result<Versions<Version>, TableError> {
        let begun = self.history(key).begin_read(number);
        let versions = row.read::<Version>().await?;
        self.history(key).end_read(begun, &names(&versions));
        Ok(versions)
    }

    /// Reads a row and replaces its siblings.
    async fn write(
        &self,
        number: usize,
        key: i32,
        row: &RowRef<'_, (i32,)>,
        name: String,
    ) -> Result<(), TableError> {
        let seen = self.read(number, key, row).await?;
        self.history(key).begin_write(number, &name, &names(&seen));
        let left = row.write(&Version { name: name.clone() }, seen.context()).await?;
        let mut history = self.history(key);
        history.acknowledge(number, &name);
        // The response to a write also returns the row, so it counts as a read.
        let begun = history.begin_read(number);
        history.end_read(begun, &names(&left));
        Ok(())
    }

    /// Returns all violations.
    pub(crate) fn check(&self) -> Vec<GuaranteeViolation> {
        self.rows.keys().flat_map(|key| self.history(*key).check()).collect()
    }

    pub(crate) fn read_count(&self) -> usize {
        self.rows.keys().map(|key| self.history(*key).read_count()).sum()
    }

    /// Returns a one-line summary.
    pub(crate) fn summary(&self) -> String {
        let written: usize = self.rows.keys().map(|key| self.history(*key).written_count()).sum();
        let (read, failed) = (self.read_count(), self.failed.load(Ordering::Relaxed));
        let slowest = Duration::from_millis(self.slowest_ms.load(Ordering::Relaxed) as u64);
        format!(
            "{:?}: {read} reads, {written} writes, {failed} failures; the slowest act took {slowest:?}",
            self.mode
        )
    }

    fn history(&self, key: i32) -> MutexGuard<'_, RowHistory> {
        self.rows[&key].lock()
    }
}

fn names(versions: &Versions<Version>) -> Vec<String> {
    versions.iter().map(|version| version.name.clone()).collect()
}
