//! The layout of the `SSTables` that flushes, compactions and ingestion write.
//!
//! The indexes and Bloom filters of a large store do not fit into the block cache. Both are
//! therefore divided into blocks of 4 KiB, and a read loads one such block instead of megabytes.
//! Each `SSTable` records its layout, so those with one index block and one filter stay readable.

use rocksdb::{BlockBasedIndexType, BlockBasedOptions};

/// The size of the Bloom filters, in bits per key.
pub(super) const BLOOM_BITS: f64 = 10.0;

/// Returns the options for writing and reading `SSTables`. Without `has_filter`, existing filters
/// are not read either.
pub(super) fn block_options(has_filter: bool) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    if has_filter {
        blocks.set_bloom_filter(BLOOM_BITS, false);
        blocks.set_partition_filters(true);
    }
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    blocks
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;
    use std::ops::Bound;
    use std::os::unix::fs::FileExt as _;
    use std::path::Path;

    use bytes::Bytes;
    use ring::Token;
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    use schema::{KeyRange, Order, PartitionPrefix, TableEpoch};

    use crate::store::engine::{Engine, Family};
    use crate::store::rocks::{RocksEngine, RocksOptions};

    const TABLE: TableEpoch = TableEpoch { table: 1, epoch: 0 };
    const PARTITIONS: u32 = 20_000;
    const CLUSTERINGS: [[u8; 1]; 3] = [[2], [4], [6]];

    fn partition(number: u32) -> PartitionPrefix {
        PartitionPrefix::new(TABLE, Token::new(number.into()), b"k")
    }

    /// Opens a store with one `SSTable`, whose index and filter exceed the cache.
    fn store_with_table(folder: &Path) -> RocksEngine {
        let options = RocksOptions { cache_bytes: 1, ..RocksOptions::default() };
        let engine = RocksEngine::open(folder, options).unwrap();
        let keys =
            (0..PARTITIONS).flat_map(|number| CLUSTERINGS.map(|row| partition(number).row(&row)));
        let keys: Vec<Bytes> = keys.map(Into::into).collect();
        let mut rows = keys.iter().map(|key| (&key[..], &[7; 200][..]));
        let file = engine.write_sorted(Family::Rows, TABLE.range(), &mut rows).unwrap();
        engine.ingest(&file).unwrap();
        engine
    }

    fn count(engine: &RocksEngine, range: &KeyRange, order: Order) -> usize {
        engine.rows(Family::Rows, range, order, usize::MAX).unwrap().len()
    }

    #[test]
    fn an_uncached_read_loads_only_a_few_blocks() {
        let folder = tempfile::tempdir().unwrap();
        let engine = store_with_table(folder.path());
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counters = PerfContext::default();
        for rewrites in 0..2 {
            counters.reset();
            let key = partition(12_345).row(&CLUSTERINGS[0]);
            assert!(engine.get(Family::Rows, key.as_bytes()).unwrap().is_some());
            let bytes = counters.metric(PerfMetric::BlockReadByte);
            assert!((1..16 << 10).contains(&bytes), "{bytes} bytes after {rewrites} compactions");
            engine.maintenance().compact(&TABLE.range());
        }
    }

    #[test]
    fn a_cql_partition_is_found_on_both_sides_of_a_border_between_filter_blocks() {
        let folder = tempfile::tempdir().unwrap();
        drop(store_with_table(folder.path()));
        let engine = RocksEngine::open(folder.path(), RocksOptions::default()).unwrap();
        for partition in (0..PARTITIONS).map(partition) {
            let border = Bound::Excluded(&[3][..]);
            let before = partition.range_of_clustering(Bound::Unbounded, border);
            let after = partition.range_of_clustering(border, Bound::Unbounded);
            let ranges = [partition.range(), before, after];
            for order in [Order::Forward, Order::Reverse] {
                assert_eq!(ranges.each_ref().map(|range| count(&engine, range, order)), [3, 1, 2]);
            }
        }
    }

    #[test]
    fn a_salvage_reads_all_rows_of_a_table_whose_filter_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let engine = store_with_table(folder.path());
        let name = rocksdb::properties::AGGREGATED_TABLE_PROPERTIES;
        let text = engine.db.property_value_cf(engine.family(Family::Rows), name).unwrap().unwrap();
        let data_bytes =
            text.split("; ").find_map(|property| property.strip_prefix("data block size="));
        // The filter follows the data blocks.
        let in_filter = data_bytes.unwrap().parse::<u64>().unwrap() + 100;
        let table = engine.db.live_files().unwrap().remove(0).name;
        drop(engine);
        let path = folder.path().join(table.trim_start_matches('/'));
        let file = OpenOptions::new().write(true).open(path).unwrap();
        file.write_all_at(b"damaged", in_filter).unwrap();
        let engine = RocksEngine::open_read_only(folder.path(), RocksOptions::default()).unwrap();
        assert_eq!(count(&engine, &TABLE.range(), Order::Forward), 3 * PARTITIONS as usize);
    }
}
