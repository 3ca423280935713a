//! Point reads and scans of the RocksDB engine. Each reads a published snapshot.

use std::ops::ControlFlow;

use bytes::Bytes;
use rocksdb::perf::{PerfContext, PerfMetric};
use rocksdb::{DBRawIterator, ReadOptions, ReadTier};
use schema::{KeyRange, Order};

use super::visibility::SharedSnapshot;
use super::{RocksEngine, partition_filter, read_error};
use crate::store::engine::{EngineError, Family, RowSnapshot, Seek, Tier, Visitor};

/// A seek may cost as much as this many point reads of absent rows, which need no data block.
pub(super) const GETS_PER_SEEK: usize = 16;

/// The seek for a vacant span gives up after this many deleted keys, because commits wait for it.
const DELETED_KEYS_MAX: u64 = 64;

thread_local! {
    /// RocksDB's counters for this thread, which are on by default.
    static COUNTERS: PerfContext = PerfContext::default();
}

/// The keys of an engine at one point in time.
pub(super) struct RocksSnapshot<'a> {
    engine: &'a RocksEngine,
    snapshot: SharedSnapshot,
    tier: Tier,
}

impl<'a> RocksSnapshot<'a> {
    pub(super) fn take(engine: &'a RocksEngine, tier: Tier) -> Self {
        Self { engine, snapshot: engine.visibility.snapshot(), tier }
    }

    pub(super) fn get_of(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let engine = self.engine;
        let options = self.options();
        let get = || engine.db.get_pinned_cf_opt(engine.family(family), key, &options);
        let found = engine.read_time.measure_get(self.tier, family, get);
        let found = found.map_err(|error| engine.noted(read_error(error)))?;
        engine.reads.count_get(family);
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub(super) fn scan_of(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        let scan = |visit: &mut Visitor<'_>| self.show(family, range, order, self.options(), visit);
        self.engine.read_time.measure_scan(self.tier, family, visit, scan)
    }

    /// See [`Engine::scan_once`](crate::store::engine::Engine::scan_once).
    pub(super) fn scan_once(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        let mut options = self.options();
        options.fill_cache(false);
        self.show(family, range, order, options, visit)
    }

    /// See [`Engine::is_vacant`](crate::store::engine::Engine::is_vacant).
    pub(super) fn is_vacant(&self, range: &KeyRange) -> bool {
        let mut options = self.options();
        let mut has_row = false;
        options.set_max_skippable_internal_keys(DELETED_KEYS_MAX);
        let seek = || {
            self.show(Family::Rows, range, Order::Forward, options, &mut |_, _| {
                has_row = true;
                ControlFlow::Break(())
            })
        };
        self.engine.read_time.measure_get(self.tier, Family::Rows, seek).is_ok() && !has_row
    }

    fn show(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        mut options: ReadOptions,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        if range.is_empty() {
            return Ok(());
        }
        let prefix = partition_filter::shared_prefix(range).filter(|_| family == Family::Rows);
        options.set_prefix_same_as_start(prefix.is_some());
        let mut rows = self.iterator(family, range, options);
        match (order, prefix) {
            (Order::Forward, _) => rows.seek_to_first(),
            (Order::Reverse, None) => rows.seek_to_last(),
            (Order::Reverse, Some(prefix)) => {
                partition_filter::seek_to_last(&mut rows, range, prefix);
            }
        }
        let mut count = 0;
        while let Some((key, value)) = rows.item() {
            count += 1;
            if visit(key, value).is_break() {
                break;
            }
            match order {
                Order::Forward => rows.next(),
                Order::Reverse => rows.prev(),
            }
        }
        self.engine.reads.count_rows(family, count);
        // Only the status shows whether the iterator reached the end or an unreadable row.
        rows.status().map_err(|error| self.engine.noted(read_error(error)))
    }

    fn iterator(
        &self,
        family: Family,
        range: &KeyRange,
        mut options: ReadOptions,
    ) -> DBRawIterator<'_> {
        options.set_iterate_lower_bound(range.start().to_vec());
        if let Some(end) = range.end() {
            options.set_iterate_upper_bound(end.to_vec());
        }
        self.engine.db.raw_iterator_cf_opt(self.engine.family(family), options)
    }

    fn options(&self) -> ReadOptions {
        let mut options = options_for(self.tier);
        options.set_snapshot(self.snapshot.get());
        options
    }
}

impl RowSnapshot for RocksSnapshot<'_> {
    fn sequence(&self) -> u64 {
        self.snapshot.sequence()
    }

    fn skipped_keys(&self) -> u64 {
        COUNTERS.with(|counters| counters.metric(PerfMetric::InternalDeleteSkippedCount))
    }

    fn scan_derived(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.show(Family::Derived, range, order, self.options(), visit)
    }

    fn seek_keys(
        &self,
        family: Family,
        range: &KeyRange,
        visit: &mut dyn FnMut(&[u8]) -> Seek,
    ) -> Result<(), EngineError> {
        if range.is_empty() {
            return Ok(());
        }
        let mut keys = self.iterator(family, range, self.options());
        keys.seek_to_first();
        while let Some(key) = keys.key() {
            match visit(key) {
                Seek::Next => keys.next(),
                Seek::To(key) => keys.seek(key),
                Seek::Stop => return Ok(()),
            }
        }
        keys.status().map_err(|error| self.engine.noted(read_error(error)))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.get_of(Family::Rows, key)
    }

    fn scan(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.scan_of(Family::Rows, range, order, visit)
    }
}

pub(super) fn options_for(tier: Tier) -> ReadOptions {
    let mut options = ReadOptions::default();
    if tier == Tier::Cache {
        options.set_read_tier(ReadTier::BlockCache);
    }
    options
}
