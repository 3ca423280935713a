//! Adds CQL partitions to the Bloom filters, so that a read of one skips the `SSTables` that lack it.
//!
//! The filter's key is the partition's prefix. In a table without clustering columns that is the
//! row's whole key, which RocksDB adds only once. The filters of such tables therefore do not grow.
//!
//! Invariant: an iterator uses the filters only if its range lies within one prefix. All others
//! iterate in total order. RocksDB ignores the filter of an `SSTable` that was written without
//! prefixes.

use rocksdb::{DBRawIterator, Options, SliceTransform};
use schema::{KeyRange, PartitionPrefix};

/// Each `SSTable` stores this name. Another definition of the prefix needs another name.
const NAME: &str = "starling.partition.1";

/// Without this option, every iterator may stop at the end of the prefix in which it starts.
pub(super) const TOTAL_ORDER_BY_DEFAULT: &str = "prefix_seek_opt_in_only=true";

/// Hardly any clustering key sorts after this one.
const HIGH_CLUSTERING: [u8; 16] = [u8::MAX; 16];

/// Makes the `SSTables` that are written with `options` include prefixes in their filters.
pub(super) fn enable(options: &mut Options) {
    let extractor = SliceTransform::create(
        NAME,
        |key| PartitionPrefix::of_key(key).unwrap_or(key),
        Some(|key| PartitionPrefix::of_key(key).is_some()),
    );
    options.set_prefix_extractor(extractor);
}

/// Returns the prefix that all keys of a range share, if there is one.
pub(super) fn shared_prefix(range: &KeyRange) -> Option<&[u8]> {
    let prefix = PartitionPrefix::of_key(range.start())?;
    let end = range.end()?;
    let (last, stem) = prefix.split_last()?;
    let is_successor = end.split_last() == Some((&(last + 1), stem));
    (is_successor || end.starts_with(prefix)).then_some(prefix)
}

/// Moves an iterator over `range` to its last key. The range lies within `prefix`.
///
/// RocksDB takes the filter's key from the target of a seek, and the end of a whole partition is
/// outside of its prefix. The seek then aims at a high key within the prefix instead.
pub(super) fn seek_to_last(rows: &mut DBRawIterator<'_>, range: &KeyRange, prefix: &[u8]) {
    if range.end().is_some_and(|end| end.starts_with(prefix)) {
        return rows.seek_to_last();
    }
    let high = [prefix, &HIGH_CLUSTERING].concat();
    rows.seek(&high);
    if rows.valid() {
        rows.seek_to_last();
    } else if rows.status().is_ok() {
        rows.seek_for_prev(&high);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::{Bound, ControlFlow};

    use bytes::Bytes;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};
    use ring::Token;
    use rocksdb::{BlockBasedOptions, SstFileWriter};
    use schema::{Order, TableEpoch};

    use super::*;
    use crate::fixture::open_rocks;
    use crate::store::engine::{Batch, Durability, Engine, EngineError, Family, Tier};
    use crate::store::rocks::RocksEngine;
    use crate::store::rocks::table_format::BLOOM_BITS;

    const TABLE: TableEpoch = TableEpoch { table: 1, epoch: 0 };
    const CLUSTERINGS: [&[u8]; 6] = [&[], &[0], &[7, 0, 1], &[0xFF], &[0xFF; 16], &[0xFF; 40]];

    /// Neighbors share a token, and some partition keys contain zero bytes.
    fn partition(number: u8) -> PartitionPrefix {
        PartitionPrefix::new(TABLE, Token::new((number / 2).into()), &[number % 3, number])
    }

    fn keys_in(
        engine: &RocksEngine,
        tier: Tier,
        range: &KeyRange,
        order: Order,
    ) -> Result<Vec<Bytes>, EngineError> {
        let mut keys = Vec::new();
        engine.scan_in(tier, Family::Rows, range, order, &mut |key, _| {
            keys.push(Bytes::copy_from_slice(key));
            ControlFlow::Continue(())
        })?;
        Ok(keys)
    }

    /// Adds an `SSTable` as earlier releases wrote it.
    fn ingest_without_prefixes(engine: &RocksEngine, key: &[u8]) {
        let mut options = Options::default();
        let mut blocks = BlockBasedOptions::default();
        blocks.set_bloom_filter(BLOOM_BITS, false);
        options.set_block_based_table_factory(&blocks);
        let mut writer = SstFileWriter::create(&options);
        let path = engine.path.join("old.part");
        writer.open(&path).unwrap();
        writer.put(key, b"").unwrap();
        writer.finish().unwrap();
        let ingest = || engine.db.ingest_external_file_cf(engine.family(Family::Rows), vec![path]);
        engine.visibility.write(0, ingest).unwrap();
    }

    #[test]
    fn scans_find_the_same_keys_as_without_filters() {
        let (_folder, engine) = open_rocks();
        let mut random = StdRng::seed_from_u64(1);
        let mut model = BTreeSet::new();
        for step in 0..300 {
            let chosen = partition(random.random_range(0..12));
            let mut batch = Batch::default();
            let row = CLUSTERINGS.get(random.random_range(0..=CLUSTERINGS.len()));
            let key: Bytes = row.map_or_else(|| chosen.static_row(), |row| chosen.row(row)).into();
            match random.random_range(0..12) {
                0 => {
                    let end = partition(random.random_range(0..12)).range().end().cloned();
                    let range = KeyRange::new(key, end);
                    model.retain(|key: &Bytes| !range.contains(key));
                    batch.remove_range(Family::Rows, range);
                }
                1 | 2 => {
                    model.remove(&key);
                    batch.delete(Family::Rows, key);
                }
                3 => {
                    ingest_without_prefixes(&engine, &key);
                    model.insert(key);
                }
                _ => {
                    batch.put(Family::Rows, key.clone(), Bytes::new());
                    model.insert(key);
                }
            }
            engine.commit(&batch, Durability::Unsynced).unwrap();
            if step % 5 == 0 {
                engine.flush().unwrap();
            }
            let of_partition = |prefix: PartitionPrefix| {
                let low = Bound::Excluded(CLUSTERINGS[1]);
                let high = Bound::Excluded(&[0xFF][..]);
                let slices = [(low, high), (low, Bound::Unbounded), (Bound::Unbounded, high)];
                let slices = slices.map(|(from, to)| prefix.range_of_clustering(from, to));
                let rest = KeyRange::from(prefix.as_bytes().clone());
                [prefix.range(), prefix.range_with_static(), rest].into_iter().chain(slices)
            };
            for range in (0..12).map(partition).flat_map(of_partition) {
                let mut wanted: Vec<_> =
                    model.iter().filter(|key| range.contains(key)).cloned().collect();
                for order in [Order::Forward, Order::Reverse] {
                    let found = keys_in(&engine, Tier::Disk, &range, order).unwrap();
                    assert_eq!(found, wanted, "step {step}, {range:?}, {order:?}");
                    wanted.reverse();
                }
            }
        }
    }

    #[test]
    fn a_read_of_an_absent_partition_needs_no_data_block() {
        let (_folder, engine) = open_rocks();
        let mut batch = Batch::default();
        for number in (0..=200).step_by(2) {
            batch.put(Family::Rows, partition(number).row(&[1]), vec![0; 1_000]);
        }
        engine.commit(&batch, Durability::Unsynced).unwrap();
        engine.flush().unwrap();
        for order in [Order::Forward, Order::Reverse] {
            let needs_block = |number: &u8| {
                let found = keys_in(&engine, Tier::Cache, &partition(*number).range(), order);
                found == Err(EngineError::NotCached)
            };
            assert_eq!((0..200).step_by(2).filter(needs_block).count(), 100);
            assert!((1..200).step_by(2).filter(needs_block).count() <= 5);
        }
    }
}
