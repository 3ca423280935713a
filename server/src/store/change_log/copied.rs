//! Reads a change log in a checkpoint of its store.

use bytes::Bytes;
use ring::StoreId;
use schema::{KeyRange, LogId};

use super::{LocalLogId, LogHead, unreadable};
use crate::store::engine::{EngineError, Family};
use crate::store::identity;
use crate::store::rocks::{CheckpointPage, CheckpointReader};

/// The bytes of entries that are read at a time.
const PAGE_BYTES: usize = 4 << 20;

/// A read-only copy of a store. The simulation has its own.
pub trait Checkpoint {
    /// See [`CheckpointReader::page`].
    fn page(
        &self,
        family: Family,
        range: &KeyRange,
        bytes_max: usize,
    ) -> Result<CheckpointPage, EngineError>;
}

impl Checkpoint for CheckpointReader {
    fn page(
        &self,
        family: Family,
        range: &KeyRange,
        bytes_max: usize,
    ) -> Result<CheckpointPage, EngineError> {
        Self::page(self, family, range, bytes_max)
    }
}

/// The log of one table in a checkpoint.
pub(crate) struct CopiedLog<'a> {
    checkpoint: &'a dyn Checkpoint,
    id: LocalLogId,
    /// The store that was copied.
    pub(crate) store: StoreId,
    /// The extent of the log at the instant of the checkpoint.
    pub(crate) head: LogHead,
}

impl<'a> CopiedLog<'a> {
    /// Finds a log. It is empty if the store has logged nothing.
    pub(crate) fn open(checkpoint: &'a dyn Checkpoint, log: LogId) -> Result<Self, EngineError> {
        let record = local_record(checkpoint, identity::NAME.as_bytes())?;
        let store = identity::store_in(record.as_deref()).ok_or_else(unreadable)?;
        let id = LocalLogId::new(log, store);
        let key = id.head_key();
        let head = match local_record(checkpoint, &key)? {
            Some(record) => LogHead::decode(&key, &record).ok_or_else(unreadable)?.1,
            None => LogHead::default(),
        };
        Ok(Self { checkpoint, id, store, head })
    }

    /// Returns the first entries with numbers above `after` and up to `until`. It returns none only
    /// if there are none.
    pub(crate) fn page(&self, after: u64, until: u64) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
        let after = after.max(self.head.trimmed);
        let until = until.min(self.head.last);
        if after >= until {
            return Ok(Vec::new());
        }
        Ok(self.checkpoint.page(Family::Changes, &self.id.range(after, until), PAGE_BYTES)?.0)
    }
}

fn local_record(checkpoint: &dyn Checkpoint, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
    let (mut records, _) = checkpoint.page(Family::Local, &KeyRange::single(key), 1)?;
    Ok(records.pop().map(|(_, record)| record))
}
