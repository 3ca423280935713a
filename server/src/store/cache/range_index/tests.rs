//! Tests of the index's size limit, and of spans that are recorded while commits run.

use super::*;
use crate::fixture::{batch_of, commit_unsynced, inserted_row, range_tombstone};
use crate::store::cache::row_cache::RowCache;
use crate::store::engine::Durability;
use crate::store::simulated::MemoryDisk;

fn engine(bytes_max: usize) -> RowCache {
    RowCache::before(Arc::new(MemoryDisk::new().open()), bytes_max, Faults::NONE)
}

fn merge(engine: &RowCache, key: impl Into<Bytes>, operand: Vec<u8>) {
    commit_unsynced(engine, |batch| batch.merge(Family::Rows, key, operand));
}

/// A range tombstone that covers a whole CQL partition.
fn deleted(timestamp: i64) -> Vec<u8> {
    range_tombstone(b"", None, timestamp).encode()
}

/// Returns the view of the partition `p`, without holding its snapshot.
fn view(engine: &RowCache) -> PartitionRanges<'_> {
    let index = Some(engine.range_index());
    RangeIndex::snapshot(index, engine, Tier::Disk, &KeyRange::prefix("p"))
        .unwrap()
        .partitions
        .remove(0)
}

fn with_deleted_partition() -> RowCache {
    let engine = engine(1 << 20);
    merge(&engine, "p", deleted(5));
    engine.range_index().load(&engine, b"p");
    engine
}

#[test]
fn a_partition_that_is_loaded_during_a_commit_is_used_only_after_it() {
    let engine = engine(0);
    let index = RangeIndex::new(1 << 20, Faults::NONE);
    merge(&engine, "p", deleted(5));
    let batch = batch_of(|batch| batch.merge(Family::Rows, "p", deleted(7)));
    let deletion = || index.deletion_at(&engine, b"p", b"c").map(|deletion| deletion.timestamp);
    let commit = || {
        index.load(&engine, b"p");
        engine.commit(&batch, Durability::Synced)?;
        assert_eq!(deletion(), None);
        Ok(())
    };
    index.commit(&engine, &batch, commit).unwrap();
    assert_eq!(deletion(), Some(Some(7)));
}

#[test]
fn a_span_is_not_recorded_if_a_newer_row_was_written_into_it_during_the_scan() {
    let engine = with_deleted_partition();
    let scanning = view(&engine);
    merge(&engine, "pb", inserted_row(6).encode());
    merge(&engine, "pe", inserted_row(5).encode());
    scanning.record_span("pa".into(), "pc".into(), 1);
    scanning.record_span("pd".into(), "pf".into(), 1);
    assert_eq!(view(&engine).next_span(b"p", Order::Forward), Some(KeyRange::between("pd", "pf")));
}

#[test]
fn a_dead_span_is_not_recorded_after_any_change_to_it_during_the_scan() {
    let is_recorded = |change: &dyn Fn(&mut Batch)| {
        let engine = with_deleted_partition();
        let keys = KeyRange::between("pa", "pc");
        let scanning = view(&engine);
        commit_unsynced(&engine, change);
        scanning.record_dead_span(&keys, SpanRows::default());
        view(&engine).first_dead_span(&keys, Order::Forward, 0).is_some()
    };
    assert!(is_recorded(&|batch| batch.merge(Family::Rows, "pc", inserted_row(6).encode())));
    assert!(!is_recorded(&|batch| batch.merge(Family::Rows, "pb", inserted_row(5).encode())));
    assert!(!is_recorded(&|batch| batch.delete(Family::Rows, "pb")));
    assert!(!is_recorded(&|batch| batch.merge(Family::Rows, "p", deleted(9))));
}

#[test]
fn a_span_is_not_recorded_if_the_tombstones_were_purged_during_the_scan() {
    let engine = with_deleted_partition();
    let scanning = view(&engine);
    commit_unsynced(&engine, |batch| batch.put(Family::Rows, "p", deleted(4)));
    engine.range_index().load(&engine, b"p");
    scanning.record_span("pa".into(), "pc".into(), 1);
    assert_eq!(view(&engine).next_span(b"p", Order::Forward), None);
}

#[test]
fn an_older_snapshot_sees_neither_later_tombstones_nor_the_spans_under_them() {
    let engine = with_deleted_partition();
    let older = view(&engine);
    merge(&engine, "p", deleted(9));
    let newer = view(&engine);
    newer.record_span("pa".into(), "pc".into(), 1);
    assert_eq!((older.ranges.at(b"b"), newer.ranges.at(b"b")), (Some(5), Some(9)));
    assert_eq!(older.next_span(b"pb", Order::Reverse), None);
    assert_eq!(newer.next_span(b"pb", Order::Reverse), Some(KeyRange::between("pa", "pc")));
}

#[test]
fn the_index_stays_within_its_limit_and_keeps_the_partition_in_use() {
    const BYTES_MAX: usize = 16 << 10;
    let engine = engine(BYTES_MAX);
    let index = engine.range_index();
    let is_indexed = |prefix: u8| index.deletion_at(&engine, &[prefix], b"").is_some();
    for prefix in 0..200 {
        merge(&engine, vec![prefix], deleted(0));
        index.load(&engine, &[prefix]);
        assert!(is_indexed(0) && index.state.lock().bytes <= BYTES_MAX);
    }
    assert!(is_indexed(199) && !is_indexed(1));
    for row in 0..200 {
        let ranges = range_tombstone(&[row], Some(&[row + 1]), row.into());
        merge(&engine, vec![0], ranges.encode());
        assert!(index.state.lock().bytes <= BYTES_MAX);
    }
    assert!(!is_indexed(0), "it has outgrown the index");
}
