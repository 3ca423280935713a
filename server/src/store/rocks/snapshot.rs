//! Reads rows from a RocksDB snapshot.

use bytes::Bytes;
use rocksdb::{ReadOptions, Snapshot};
use schema::{KeyRange, Order};

use super::{RocksEngine, options_for};
use crate::store::engine::{EngineError, Family, RowSnapshot, Tier, Visitor};

/// The rows of an engine at one point in time.
pub(super) struct RocksSnapshot<'a> {
    engine: &'a RocksEngine,
    snapshot: Snapshot<'a>,
    tier: Tier,
}

impl<'a> RocksSnapshot<'a> {
    pub(super) fn take(engine: &'a RocksEngine, tier: Tier) -> Self {
        Self { engine, snapshot: engine.db.snapshot(), tier }
    }

    fn options(&self) -> ReadOptions {
        let mut options = options_for(self.tier);
        options.set_snapshot(&self.snapshot);
        options
    }
}

impl RowSnapshot for RocksSnapshot<'_> {
    fn sequence(&self) -> u64 {
        self.snapshot.sequence_number()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.read(self.tier, Family::Rows, key, &self.options())
    }

    fn scan(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        let (engine, family) = (self.engine, Family::Rows);
        let scan =
            |visit: &mut Visitor<'_>| engine.show(family, range, order, self.options(), visit);
        engine.read_time.measure_scan(self.tier, family, visit, scan)
    }
}
