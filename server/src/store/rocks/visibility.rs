//! Shows readers only whole batches, although several threads fill the memtable in any order.
//!
//! RocksDB's ordinary write path inserts batches with merge operands on one thread. With
//! `unordered_write`, each thread inserts its own batch. But RocksDB then advances its sequence
//! number before the insertion, so a plain read can see a part of a batch. All reads therefore use
//! the snapshot that this module has published last.
//!
//! ```text
//! write ─> WAL ─> memtable ─> are all logged batches inserted? ─ yes ─> publish a snapshot
//!                                 └─ no ─> hold up new writes, and wait for another thread's snapshot
//! ```
//!
//! Invariants: a published snapshot never changes, and has only whole batches. A write returns only
//! after a snapshot with its batch is published. A reader takes RocksDB's mutex only to release a
//! snapshot that was replaced meanwhile.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Condvar, Mutex, MutexGuard};
use rocksdb::{DB, Snapshot};

self_cell::self_cell!(
    /// A snapshot that can be stored beside its database.
    struct OwnedSnapshot {
        owner: Arc<DB>,
        #[covariant]
        dependent: Snapshot,
    }
);

/// A snapshot that a reader holds.
pub(super) struct SharedSnapshot(Guard<Arc<OwnedSnapshot>>);

/// The published snapshot of a database. Every change of its keys must go through this.
pub(super) struct Visibility {
    db: Arc<DB>,
    published: ArcSwap<OwnedSnapshot>,
    writers: Mutex<Writers>,
    has_published: Condvar,
}

#[derive(Default)]
struct Writers {
    /// The number of threads whose write is in RocksDB.
    running: usize,
    /// RocksDB's sequence number has this value if only finished writes have advanced it.
    finished_sequence: u64,
    /// Whether a finished write waits for a snapshot. No write starts meanwhile, so the wait ends.
    is_awaited: bool,
    /// The number of published snapshots.
    round: u64,
}

impl Visibility {
    pub(super) fn new(db: Arc<DB>) -> Self {
        let snapshot = OwnedSnapshot::take(&db);
        let writers = Writers { finished_sequence: snapshot.sequence(), ..Writers::default() };
        let published = ArcSwap::from_pointee(snapshot);
        Self { db, published, writers: Mutex::new(writers), has_published: Condvar::new() }
    }

    /// Returns the latest published snapshot.
    pub(super) fn snapshot(&self) -> SharedSnapshot {
        SharedSnapshot(self.published.load())
    }

    /// Runs `write`, which adds a batch of this many `entries`, and makes its result visible.
    ///
    /// A failed write or an ingested file may use other sequence numbers than are counted here. The
    /// next snapshot is then published when no write is running.
    pub(super) fn write<E>(
        &self,
        entries: usize,
        write: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        self.wait_for_round(self.writers.lock()).running += 1;
        let outcome = write();
        let mut writers = self.writers.lock();
        writers.running -= 1;
        writers.finished_sequence += if outcome.is_ok() { entries as u64 } else { 0 };
        let snapshot = OwnedSnapshot::take(&self.db);
        if writers.running > 0 && snapshot.sequence() != writers.finished_sequence {
            drop(snapshot);
            writers.is_awaited = true;
            drop(self.wait_for_round(writers));
            return outcome;
        }
        writers.finished_sequence = snapshot.sequence();
        writers.round += 1;
        self.published.store(Arc::new(snapshot));
        if std::mem::take(&mut writers.is_awaited) {
            self.has_published.notify_all();
        }
        outcome
    }

    /// Waits for the next snapshot, if any write does.
    fn wait_for_round<'a>(&self, mut writers: MutexGuard<'a, Writers>) -> MutexGuard<'a, Writers> {
        let round = writers.round;
        self.has_published
            .wait_while(&mut writers, |writers| writers.is_awaited && writers.round == round);
        writers
    }
}

impl OwnedSnapshot {
    fn take(db: &Arc<DB>) -> Self {
        Self::new(Arc::clone(db), |db| db.snapshot())
    }

    fn sequence(&self) -> u64 {
        self.borrow_dependent().sequence_number()
    }
}

impl SharedSnapshot {
    pub(super) fn get(&self) -> &Snapshot<'_> {
        self.0.borrow_dependent()
    }

    pub(super) fn sequence(&self) -> u64 {
        self.get().sequence_number()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;
    use std::sync::mpsc;
    use std::thread;

    use schema::{KeyRange, Order};

    use super::*;
    use crate::fixture::{batch_of, open_rocks};
    use crate::store::engine::{Batch, Durability, Engine, Family, Tier};
    use crate::store::rocks::leave_out::is_ingested;
    use crate::store::rocks::{RocksEngine, RocksOptions};

    const ROWS: u16 = 2_000;

    /// Returns the distinct values among the rows of a writer, and the number of rows.
    fn values_of(engine: &RocksEngine, writer: u8) -> (Vec<u8>, u16) {
        let range = KeyRange::prefix(vec![writer]);
        let mut values = Vec::new();
        let mut rows = 0;
        let mut visit = |_: &[u8], value: &[u8]| {
            values.push(value[0]);
            rows += 1;
            ControlFlow::Continue(())
        };
        // The last row of a batch is inserted last, so this order meets a running insertion.
        engine.scan(Family::Rows, &range, Order::Reverse, &mut visit).unwrap();
        values.dedup();
        (values, rows)
    }

    #[test]
    fn concurrent_batches_are_visible_whole_and_before_their_commits_return() {
        let folder = tempfile::tempdir().unwrap();
        let engine = &RocksEngine::open(folder.path(), RocksOptions::default()).unwrap();
        let write = move |writer: u8| {
            for round in 0..20 {
                let mut batch = Batch::default();
                for [high, low] in (0..ROWS).map(u16::to_be_bytes) {
                    batch.put(Family::Rows, vec![writer, high, low], vec![round]);
                }
                engine.commit(&batch, Durability::Synced).unwrap();
                assert_eq!(values_of(engine, writer), (vec![round], ROWS));
            }
        };
        thread::scope(|scope| {
            let writers = [0, 1, 2].map(|writer| scope.spawn(move || write(writer)));
            while !writers.iter().all(thread::ScopedJoinHandle::is_finished) {
                for (values, rows) in (0..3).map(|writer| values_of(engine, writer)) {
                    assert!(
                        matches!((values.len(), rows), (0, 0) | (1, ROWS)),
                        "{values:?} {rows}"
                    );
                }
            }
        });
    }

    #[test]
    fn an_ingested_file_is_hidden_from_earlier_snapshots_and_is_not_rewritten() {
        let (folder, engine) = open_rocks();
        let ingest = |key: &'static str| {
            let mut rows = [(key.as_bytes(), &b"row"[..])].into_iter();
            let file = engine.write_sorted(Family::Rows, KeyRange::prefix(key), &mut rows);
            engine.ingest(&file.unwrap()).unwrap();
            assert_eq!(engine.get(Family::Rows, key.as_bytes()), Ok(Some("row".into())));
            engine.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        };
        ingest("a");
        let reader = engine.snapshot(Tier::Disk).unwrap();
        ingest("b");
        assert_eq!(reader.get(b"b"), Ok(None));
        assert!(reader.sequence() < engine.sequence());
        let tables = engine.db.live_files().unwrap();
        let is_original = |name: &str| is_ingested(&folder.path().join(&name[1..])) == Ok(true);
        assert_eq!(tables.iter().filter(|table| is_original(&table.name)).count(), 2);
    }

    #[test]
    fn a_new_snapshot_does_not_make_rocksdb_rewrite_a_flushed_table() {
        let (_folder, engine) = open_rocks();
        let batch = batch_of(|batch| batch.put(Family::Rows, "key", "row"));
        engine.commit(&batch, Durability::Unsynced).unwrap();
        engine.flush().unwrap();
        let tables = || engine.db.live_files().unwrap().into_iter().map(|table| table.name);
        let before = tables();
        engine.commit(&batch, Durability::Unsynced).unwrap();
        engine.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        assert!(tables().eq(before));
    }

    #[test]
    fn a_finished_write_waits_only_for_writes_that_have_a_sequence_number() {
        for (is_logged, outcome) in [(false, Ok(())), (true, Ok(())), (true, Err(()))] {
            let folder = tempfile::tempdir().unwrap();
            let db = Arc::new(DB::open_default(folder.path()).unwrap());
            let visibility = &Visibility::new(Arc::clone(&db));
            let put = &|key: &str| db.put(key, "").unwrap();
            let (tell, told) = mpsc::channel();
            let (release, released) = mpsc::channel();
            thread::scope(|scope| {
                scope.spawn(move || {
                    visibility.write(1, || {
                        is_logged.then(|| put("slow"));
                        tell.send(()).unwrap();
                        released.recv().unwrap();
                        (!is_logged).then(|| put("slow"));
                        outcome
                    })
                });
                told.recv().unwrap();
                let quick = scope.spawn(|| visibility.write(1, || db.put("quick", "")));
                while !quick.is_finished() && !visibility.writers.lock().is_awaited {
                    thread::yield_now();
                }
                let seen = (quick.is_finished(), visibility.snapshot().sequence());
                release.send(()).unwrap();
                assert_eq!(seen, if is_logged { (false, 0) } else { (true, 1) });
            });
            assert_eq!(visibility.snapshot().sequence(), 2);
        }
    }
}
