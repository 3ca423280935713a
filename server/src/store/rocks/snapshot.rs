//! Reads rows from a RocksDB snapshot.

use bytes::Bytes;
use rocksdb::{ReadOptions, Snapshot};
use schema::{KeyRange, Order};

use super::{RocksEngine, read_error};
use crate::store::engine::{EngineError, Family, RowSnapshot, Visitor};

/// The rows of an engine at one point in time.
pub(super) struct RocksSnapshot<'a> {
    engine: &'a RocksEngine,
    snapshot: Snapshot<'a>,
}

impl<'a> RocksSnapshot<'a> {
    pub(super) fn take(engine: &'a RocksEngine) -> Self {
        Self { engine, snapshot: engine.db.snapshot() }
    }
}

impl RowSnapshot for RocksSnapshot<'_> {
    fn sequence(&self) -> u64 {
        self.snapshot.sequence_number()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.reads.count_get(Family::Rows);
        let found = self.snapshot.get_cf(self.engine.family(Family::Rows), key);
        Ok(found.map_err(|error| self.engine.noted(read_error(error)))?.map(Bytes::from))
    }

    fn scan(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.snapshot);
        self.engine.show(Family::Rows, range, order, options, visit)
    }
}
