//! Point reads and scans of the RocksDB engine.

use bytes::Bytes;
use rocksdb::{ReadOptions, ReadTier};
use schema::{KeyRange, Order};

use super::{RocksEngine, partition_filter, read_error};
use crate::store::engine::{EngineError, Family, Seek, Tier, Visitor};

impl RocksEngine {
    pub(super) fn read(
        &self,
        tier: Tier,
        family: Family,
        key: &[u8],
        options: &ReadOptions,
    ) -> Result<Option<Bytes>, EngineError> {
        let get = || self.db.get_pinned_cf_opt(self.family(family), key, options);
        let found = self.read_time.measure_get(tier, family, get);
        let found = found.map_err(|error| self.noted(read_error(error)))?;
        self.reads.count_get(family);
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub(super) fn show(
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
            (Order::Reverse, Some(it)) => partition_filter::seek_to_last(&mut rows, range, it),
        }
        while let Some((key, value)) = rows.item() {
            self.reads.count_row(family);
            if visit(key, value).is_break() {
                return Ok(());
            }
            match order {
                Order::Forward => rows.next(),
                Order::Reverse => rows.prev(),
            }
        }
        // Only the status shows whether the iterator reached the end or an unreadable row.
        rows.status().map_err(|error| self.noted(read_error(error)))
    }

    /// See [`Engine::seek_keys`](crate::store::engine::Engine::seek_keys).
    pub(super) fn show_keys(
        &self,
        family: Family,
        range: &KeyRange,
        visit: &mut dyn FnMut(&[u8]) -> Seek,
    ) -> Result<(), EngineError> {
        if range.is_empty() {
            return Ok(());
        }
        let mut keys = self.iterator(family, range, ReadOptions::default());
        keys.seek_to_first();
        while let Some(key) = keys.key() {
            match visit(key) {
                Seek::Next => keys.next(),
                Seek::To(key) => keys.seek(key),
                Seek::Stop => return Ok(()),
            }
        }
        keys.status().map_err(|error| self.noted(read_error(error)))
    }

    fn iterator(
        &self,
        family: Family,
        range: &KeyRange,
        mut options: ReadOptions,
    ) -> rocksdb::DBRawIterator<'_> {
        options.set_iterate_lower_bound(range.start().to_vec());
        if let Some(end) = range.end() {
            options.set_iterate_upper_bound(end.to_vec());
        }
        self.db.raw_iterator_cf_opt(self.family(family), options)
    }
}

pub(super) fn options_for(tier: Tier) -> ReadOptions {
    let mut options = ReadOptions::default();
    if tier == Tier::Cache {
        options.set_read_tier(ReadTier::BlockCache);
    }
    options
}
