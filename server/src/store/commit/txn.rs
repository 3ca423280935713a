//! The store as a mutation sees it while it runs in a group.

use std::sync::Arc;

use bytes::Bytes;
use repair::bucket::Slice;
use repair::forecast::Garbage;
use repair::journal::{Changes, hash_of};
use ring::{HostId, StoreId};
use schema::{Snapshot, TableEpoch};

use super::{Shared, SharedIdentity};
use crate::faults::{Faults, plant};
use crate::store::backlog::WrittenGarbage;
use crate::store::change_log::Heads;
use crate::store::engine::{Batch, Engine, EngineError, Family, RowSpan, StoreOp};
use crate::store::identity::{EpochError, Identity, StoreIdentity};
use crate::store::writer::Writer;

/// A write of more rows than this is charged for each, as if it had that many bytes.
const BULK_ROWS: usize = 16;
const BULK_ROW_BYTES: usize = 1 << 10;

/// The store as a mutation sees it: the pending batch on top of the committed data.
pub struct WriteTxn<'a> {
    /// Injected faults.
    pub faults: Faults,
    /// A stamp counts a stored row above this size towards its cost.
    pub large_bytes: usize,
    pub(super) engine: &'a dyn Engine,
    pub(super) batch: &'a mut Batch,
    pub(super) shared: &'a Shared,
    pub(super) identity: &'a SharedIdentity,
    pub(super) stamping: StampingState,
    /// The metadata, if the group is exclusive and any table has a change log.
    pub(super) snapshot: Option<Arc<Snapshot>>,
    pub(super) effects: &'a mut Effects,
    pub(super) sequence: u64,
}

/// A group's copy of the store's identity, which saves a lock for each mutation. Other lanes change
/// nothing in it that affects the rows of this group.
pub(super) struct StampingState {
    current: StoreIdentity,
    is_closed: bool,
    is_alone: bool,
    writer_id: StoreId,
}

/// What background work learns about the pending group once that is committed.
#[derive(Default)]
pub(super) struct Effects {
    /// The slices that its range deletions cover.
    pub(super) emptied: Vec<(TableEpoch, Slice)>,
    /// Its changes to single rows. [`WriteTxn`] records them, so no mutation can omit one.
    pub(super) changes: Changes,
    pub(super) garbage: Vec<WrittenGarbage>,
    pub(super) log_heads: Heads,
    /// The size of the rows that the current mutation has handled.
    pub(super) cost: usize,
}

impl StampingState {
    pub(super) fn of(identity: &Identity, writer: &mut Writer) -> Self {
        let current = identity.store_identity();
        let is_alone = writer.may_mint_alone && !current.is_confirmed;
        Self { current, is_alone, is_closed: identity.is_closed, writer_id: writer.id_for(current) }
    }
}

impl WriteTxn<'_> {
    /// Returns the value of `key`, including this group's pending changes.
    pub fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match self.batch.get(family, key) {
            None => self.engine.get(family, key),
            Some(StoreOp::Put(value)) => Ok(Some(value.clone())),
            Some(StoreOp::Delete) => Ok(None),
            Some(merge @ StoreOp::Merge(_)) => {
                Ok(merge.applied_to(self.engine.get(family, key)?.as_deref()))
            }
        }
    }

    /// Like [`WriteTxn::get`], but bypasses the row cache for keys that this group has not changed.
    /// A cached row may be missing on disk, so it is not a reason to skip a write.
    pub fn get_stored(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match self.batch.get(family, key) {
            None => self.engine.get_stored(family, key),
            Some(_) => self.get(family, key),
        }
    }

    /// Whether it is certain that none of these rows exists; see [`Engine::is_vacant`].
    pub fn are_absent<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) -> bool {
        RowSpan::of(keys.map(AsRef::as_ref), self.faults).is_some_and(|span| {
            self.engine.is_vacant(&span) && !self.batch.has_key_in(Family::Rows, &span.range())
        })
    }

    /// Whether a row is certain to be as it was after the commit numbered `finished`; see
    /// [`crate::store::cache::write_tracker`].
    pub fn is_unwritten_since(&self, key: &[u8], finished: u64) -> bool {
        let cache = self.shared.cache.as_ref();
        self.batch.get(Family::Rows, key).is_none()
            && cache.is_some_and(|cache| cache.write_tracker().is_key_unwritten(key, finished))
    }

    /// Sets the value of `key`.
    pub fn put(&mut self, family: Family, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let key = key.into();
        let value = value.into();
        self.record(family, &key, &value);
        self.batch.put(family, key, value);
    }

    /// Merges `operand` into the value of `key` without reading the disk.
    pub fn merge(&mut self, family: Family, key: impl Into<Bytes>, operand: impl Into<Bytes>) {
        let key = key.into();
        let operand = operand.into();
        self.record_operand(family, &key, &operand);
        // With the cached row as its base, the batch stores a whole value, which later reads need
        // not merge.
        if let Some(known) = self.shared.cache.as_ref().and_then(|cache| cache.known(family, &key))
            && self.batch.get(family, &key).is_none()
        {
            match known {
                Some(value) => self.batch.put(family, key.clone(), value),
                None => self.batch.delete(family, key.clone()),
            }
        }
        self.batch.merge(family, key, operand);
    }

    /// Deletes `key` unconditionally. Use [`WriteTxn::delete_if`] if other writers may change it.
    pub fn delete(&mut self, family: Family, key: impl Into<Bytes>) {
        let key = key.into();
        self.record(family, &key, &[]);
        self.batch.delete(family, key);
    }

    /// Deletes `key` if its value still equals `seen` (compare-and-delete). Returns whether it did.
    pub fn delete_if(
        &mut self,
        family: Family,
        key: impl Into<Bytes>,
        seen: &[u8],
    ) -> Result<bool, EngineError> {
        let key = key.into();
        let is_as_seen = self.get(family, &key)?.is_some_and(|value| value == seen);
        if is_as_seen {
            self.delete(family, key);
        }
        Ok(is_as_seen)
    }

    /// Counts bytes that were read and not written towards the cost of this mutation.
    pub fn charge(&mut self, bytes: usize) {
        self.effects.cost += bytes;
    }

    /// Counts the rows of a bulk write towards its cost. Small rows take far longer than their
    /// bytes suggest. Ordinary writes are not charged, so that they still fill a group.
    pub fn charge_rows(&mut self, rows: usize) {
        if rows > BULK_ROWS {
            self.charge(rows * BULK_ROW_BYTES);
        }
    }

    /// Reports the garbage in a written row of `len` bytes, so that a scan for it is scheduled.
    pub fn note_garbage(&mut self, key: &[u8], len: usize, garbage: Option<Garbage>) {
        self.effects.garbage.extend(WrittenGarbage::new(key, len, garbage));
    }

    fn record_operand(&mut self, family: Family, key: &[u8], operand: &[u8]) {
        plant!(self.faults, OperandsUnjournaled, return);
        self.record(family, key, operand);
    }

    /// Adds a row's change to the journal, and to the cost of the mutation.
    fn record(&mut self, family: Family, key: &[u8], mut value: &[u8]) {
        if family == Family::Rows {
            self.effects.cost += value.len();
            plant!(self.faults, JournalKeysOnly, value = &[]);
            self.effects.changes.push(key, hash_of(key, value));
        }
    }

    /// This node's host id.
    pub fn host(&self) -> HostId {
        self.stamping.current.host
    }

    /// The store id.
    pub fn store(&self) -> StoreId {
        self.stamping.current.store
    }

    /// The number of the store's starts, including this one.
    pub fn start_counter(&self) -> u64 {
        self.identity.lock().start_counter()
    }

    /// Whether the store may vote. After a restart, a peer must first confirm the store.
    pub fn is_confirmed(&self) -> bool {
        self.stamping.current.is_confirmed
    }

    /// Whether the store mints dots unconfirmed, because no peer has responded since the start.
    pub fn is_alone(&self) -> bool {
        self.stamping.is_alone
    }

    /// Whether the store accepts rows. It does not before the node leaves or drops old rows.
    pub fn is_open(&self) -> bool {
        !self.stamping.is_closed
    }

    /// Sets whether later mutations may write rows.
    pub fn set_open(&mut self, is_open: bool) {
        self.identity.lock().is_closed = !is_open;
        self.stamping.is_closed = !is_open;
    }

    /// The id under which dots are minted.
    pub fn writer_id(&self) -> StoreId {
        self.stamping.writer_id
    }

    /// Issues a new actor epoch of [`WriteTxn::writer_id`].
    pub fn next_epoch(&mut self) -> Result<u64, EpochError> {
        if !self.is_confirmed() && !self.is_alone() {
            return Err(EpochError::Unconfirmed);
        }
        Ok(self.shared.writer.lock().next_epoch())
    }

    /// The sequence number of this group's writes. It is greater than that of every earlier group
    /// that has written any of the same keys.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }
}
