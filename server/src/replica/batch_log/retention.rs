//! Retains finished batches while a backup is taken, and cuts the batch log for that backup.
//!
//! Nodes take their checkpoints at different moments. A batch can therefore be in one checkpoint
//! and not in another, while no checkpoint contains its log record. `crate::backup` explains how
//! the retained records close this gap. In keyspaces with transactions, the rows of conditional
//! writes are retained as if each were a finished batch.
//!
//! Invariant: a cut contains every batch that this node acknowledged before the cut, unless the
//! batch was withdrawn, or was finished before the retention began. No other batch is acknowledged
//! until the pause after the cut ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use repair::logged::{BatchId, LoggedBatch, LoggedWrite};
use ring::StoreId;
use schema::KeyRange;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use super::{BatchLog, PREFIX, Shared, key, read_key, read_stored, stored};
use crate::row_list::RowList;
use crate::store::engine::{Engine, EngineError, Family};

/// Keeps the records of finished batches in memory until it is dropped.
pub struct Retention {
    retained: Arc<Retained>,
    log: Arc<Shared>,
    engine: Arc<dyn Engine>,
    /// The batches in the cut.
    cut: BTreeSet<BatchId>,
}

/// The batch log records in a cut.
#[derive(Debug, Default)]
pub struct CutRecords {
    /// Their keys and values, as they are stored.
    pub records: Vec<(Bytes, Bytes)>,
    /// Whether finished batches are missing, because they exceeded the limit or were unreadable.
    pub has_gaps: bool,
}

/// A decoded record of the batch log.
#[derive(Debug)]
pub struct BatchRecord {
    /// The id of the batch.
    pub id: BatchId,
    /// The store that accepted the batch.
    pub store: StoreId,
    /// The batch.
    pub batch: LoggedBatch,
}

/// The state that a [`Retention`] shares with the batch log.
pub(super) struct Retained {
    /// The keyspaces whose conditional writes are retained.
    keyspaces: BTreeSet<String>,
    finished: Mutex<FinishedBatches>,
    /// Until when acknowledgements of stored batches wait.
    paused_until: watch::Sender<Option<Instant>>,
}

struct FinishedBatches {
    records: BTreeMap<BatchId, Bytes>,
    bytes_left: usize,
    has_gaps: bool,
}

impl BatchLog {
    /// Starts to retain up to `bytes_max` of finished batches, and of the conditional writes in
    /// `keyspaces`. Retentions are independent.
    pub fn retain(&self, bytes_max: usize, keyspaces: BTreeSet<String>) -> Retention {
        if !keyspaces.is_empty() {
            self.state.conditional_retentions.fetch_add(1, Ordering::SeqCst);
        }
        let finished =
            FinishedBatches { records: BTreeMap::new(), bytes_left: bytes_max, has_gaps: false };
        let retained = Arc::new(Retained {
            keyspaces,
            finished: Mutex::new(finished),
            paused_until: watch::Sender::new(None),
        });
        let all = &mut self.state.kept.lock().retained;
        all.retain(|retained| retained.strong_count() > 0);
        all.push(Arc::downgrade(&retained));
        let log = Arc::clone(&self.state);
        let engine = Arc::clone(&self.engine);
        Retention { retained, log, engine, cut: BTreeSet::new() }
    }

    /// Whether a retention takes the conditional writes of a keyspace. While none takes any, this
    /// is one atomic load.
    pub fn retains_conditional(&self, keyspace: &str) -> bool {
        self.state.conditional_retentions.load(Ordering::SeqCst) > 0
            && !self.retentions_of(keyspace).is_empty()
    }

    /// Retains the rows of a chosen proposal as one batch, and then waits until the pauses after
    /// the cuts are over. Each element of `rows` is the [`RowList`] of one CQL partition.
    pub async fn retain_conditional(&self, keyspace: &str, id: BatchId, rows: &[Bytes]) {
        let retentions = self.retentions_of(keyspace);
        if rows.iter().any(|list| !list.is_empty()) {
            let record = self.record_of(rows);
            for retained in &retentions {
                retained.finished.lock().add(id, record.as_ref());
            }
        }
        wait_for_pauses(retentions).await;
    }

    /// Copies the record of a finished batch into each retention. Call this before the record is
    /// deleted.
    pub(super) fn retain_finished(&self, id: BatchId) {
        let mut read = None;
        for retained in self.retentions() {
            let read = read.get_or_insert_with(|| self.engine.get(Family::Local, &key(id)));
            match read {
                Ok(None) => {}
                Ok(Some(record)) => retained.finished.lock().add(id, Some(record)),
                Err(_) => retained.finished.lock().add(id, None),
            }
        }
    }

    /// Waits until the pauses after the cuts are over. Call this between storing a batch and
    /// acknowledging it. A later cut has the batch, so its pause does not apply.
    pub(super) async fn wait_for_cut(&self) {
        wait_for_pauses(self.retentions()).await;
    }

    /// Encodes rows as a stored batch. Returns `None` if a list is malformed.
    fn record_of(&self, rows: &[Bytes]) -> Option<Bytes> {
        let mut writes = Vec::new();
        for list in rows.iter().filter(|list| !list.is_empty()) {
            let rows = RowList::read(list.clone())?;
            writes.push(LoggedWrite { level: Consistency::Quorum, rows });
        }
        let batch = LoggedBatch { holders: Vec::new(), writes };
        // With the id of this store, a restore never skips the record because of its age.
        Some(stored(self.commits.store_identity().store, &batch.encode()))
    }

    fn retentions_of(&self, keyspace: &str) -> Vec<Arc<Retained>> {
        let mut retentions = self.retentions();
        retentions.retain(|retained| retained.keyspaces.contains(keyspace));
        retentions
    }

    fn retentions(&self) -> Vec<Arc<Retained>> {
        self.state.kept.lock().retained.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Retention {
    /// Whether it takes the conditional writes of any keyspace.
    pub fn has_keyspaces(&self) -> bool {
        !self.retained.keyspaces.is_empty()
    }

    /// Whether it takes the conditional writes of this keyspace.
    pub fn has_keyspace(&self, keyspace: &str) -> bool {
        self.retained.keyspaces.contains(keyspace)
    }

    /// Fixes the set of batches for the backup, and pauses the acknowledgement of further batches
    /// until [`Self::resume`] or the deadline. A later call replaces the set and the deadline.
    pub fn cut(&mut self, deadline: Instant) {
        self.retained.paused_until.send_replace(Some(deadline));
        // The order matters: a batch is retained before it leaves the index.
        self.cut = self.log.kept.lock().waiting.keys().copied().collect();
        self.cut.extend(self.retained.finished.lock().records.keys());
    }

    /// Ends the pause after the cut.
    pub fn resume(&self) {
        self.retained.paused_until.send_replace(None);
    }

    /// Returns the records in the cut, without those that were withdrawn since. Blocks on the disk.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn into_records(self) -> Result<CutRecords, EngineError> {
        let mut records = Vec::new();
        for id in &self.cut {
            // The order matters: a batch is retained before it leaves the disk.
            let stored = self.engine.get(Family::Local, &key(*id))?;
            let record = stored.or_else(|| self.retained.finished.lock().records.get(id).cloned());
            records.extend(record.map(|record| (key(*id), record)));
        }
        Ok(CutRecords { records, has_gaps: self.retained.finished.lock().has_gaps })
    }
}

impl Drop for Retention {
    fn drop(&mut self) {
        if self.has_keyspaces() {
            self.log.conditional_retentions.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

impl FinishedBatches {
    /// Adds a record, or notes a gap if it does not fit. `None` is a record that is unreadable.
    fn add(&mut self, id: BatchId, record: Option<&Bytes>) {
        match record {
            Some(_) if self.records.contains_key(&id) => {}
            Some(record) if record.len() <= self.bytes_left => {
                self.bytes_left -= record.len();
                self.records.insert(id, record.clone());
            }
            _ => self.has_gaps = true,
        }
    }
}

impl BatchRecord {
    /// The keys of all records in [`Family::Local`].
    pub fn keys() -> KeyRange {
        KeyRange::prefix(PREFIX)
    }

    /// Decodes a stored record. Returns `None` if it is damaged or has an unknown format.
    pub fn decode(key: &[u8], value: &Bytes) -> Option<Self> {
        let (store, batch) = read_stored(value)?;
        Some(Self { id: read_key(key)?, store, batch: LoggedBatch::decode(&batch).ok()? })
    }

    /// Encodes the record as the batch log stores it.
    #[cfg(test)]
    pub(crate) fn encode(&self) -> (Bytes, Bytes) {
        (key(self.id), stored(self.store, &self.batch.encode()))
    }
}

/// Waits for the pauses that have begun. Each also ends at its deadline, and when its retention is
/// dropped, so the wait must hold no reference to that.
async fn wait_for_pauses(retentions: Vec<Arc<Retained>>) {
    let pause_of = |retained: Arc<Retained>| {
        let until = (*retained.paused_until.borrow())?;
        Some((until, retained.paused_until.subscribe()))
    };
    let pauses: Vec<_> = retentions.into_iter().filter_map(pause_of).collect();
    for (until, mut pause) in pauses {
        let _ = timeout_at(until, pause.wait_for(Option::is_none)).await;
    }
}
