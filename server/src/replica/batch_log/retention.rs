//! Retains finished batches while a backup is taken, and cuts the batch log for that backup.
//!
//! Nodes take their checkpoints at different moments. A batch can therefore be in one checkpoint
//! and not in another, while no checkpoint contains its log record. `crate::backup` explains how
//! the retained records close this gap.
//!
//! Invariant: a cut contains every batch that this node acknowledged before the cut, unless the
//! batch was withdrawn, or was finished before the retention began. No other batch is acknowledged
//! until the pause after the cut ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use repair::logged::{BatchId, LoggedBatch};
use ring::StoreId;
use schema::KeyRange;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::{BatchLog, PREFIX, Shared, key, read_key, read_stored};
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
    /// Starts to retain up to `bytes_max` of finished batches. Retentions are independent.
    pub fn retain(&self, bytes_max: usize) -> Retention {
        let finished =
            FinishedBatches { records: BTreeMap::new(), bytes_left: bytes_max, has_gaps: false };
        let retained = Arc::new(Retained {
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

    /// Copies the record of a finished batch into each retention. Call this before the record is
    /// deleted.
    pub(super) fn retain_finished(&self, id: BatchId) {
        let mut stored = None;
        for retained in self.retentions() {
            let stored = stored.get_or_insert_with(|| self.engine.get(Family::Local, &key(id)));
            let mut finished = retained.finished.lock();
            match stored {
                Ok(None) => {}
                Ok(Some(_)) if finished.records.contains_key(&id) => {}
                Ok(Some(record)) if record.len() <= finished.bytes_left => {
                    finished.bytes_left -= record.len();
                    finished.records.insert(id, record.clone());
                }
                Ok(Some(_)) | Err(_) => finished.has_gaps = true,
            }
        }
    }

    /// Waits until the pauses after the cuts are over. Call this between storing a batch and
    /// acknowledging it. A later cut has the batch, so its pause does not apply.
    pub(super) async fn wait_for_cut(&self) {
        let pause_of = |retained: &Arc<Retained>| {
            let until = (*retained.paused_until.borrow())?;
            Some((until, retained.paused_until.subscribe()))
        };
        let pauses: Vec<_> = self.retentions().iter().filter_map(pause_of).collect();
        for (until, mut pause) in pauses {
            // The pause also ends at its deadline, and when the retention is dropped.
            let _ = timeout_at(until, pause.wait_for(Option::is_none)).await;
        }
    }

    fn retentions(&self) -> Vec<Arc<Retained>> {
        self.state.kept.lock().retained.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Retention {
    /// Fixes the set of batches for the backup, and pauses the acknowledgement of further batches
    /// until [`Self::resume`] or the deadline.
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
        (key(self.id), super::stored(self.store, &self.batch.encode()))
    }
}
