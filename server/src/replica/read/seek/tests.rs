//! Tests of pages and point reads under range tombstones, against a scan of all stored values.

mod dead;

use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use repair::cells::{Expiry, WriteStamp};
use ring::Token;
use schema::{PartitionPrefix, TableEpoch};

use super::partition::RUN_ROWS_MIN;
use super::*;
use crate::faults::Faults;
use crate::fixture::{
    commit_unsynced, deleted_row, inserted_row, open_store, range_tombstone, replica_of,
};
use crate::replica::{Replica, ReplicaPage};
use crate::store::cache::range_index::SPAN_ROWS_MAX;
use crate::store::commit::QueueLimits;
use crate::store::engine::{Batch, Family};
use crate::store::rocks::RocksOptions;
use crate::store::simulated::MemoryDisk;
use crate::store::{OpenStore, open};

const TABLE: TableEpoch = TableEpoch { table: 1, epoch: 1 };
const ORDERS: [Order; 2] = [Order::Forward, Order::Reverse];

fn with_index(mut opened: OpenStore, index_bytes: usize) -> Replica {
    opened.add_cache(index_bytes, Faults::NONE);
    replica_of(opened, QueueLimits::default()).0
}

pub(in crate::replica::read) fn in_memory(index_bytes: usize) -> Replica {
    with_index(open_store(&MemoryDisk::new(), 1), index_bytes)
}

fn on_disk() -> (Replica, tempfile::TempDir) {
    let home = tempfile::tempdir().unwrap();
    (with_index(open(home.path(), &RocksOptions::default(), &mut || 1).unwrap(), 64 << 20), home)
}

pub(in crate::replica::read) fn partition(number: i64) -> PartitionPrefix {
    PartitionPrefix::new(TABLE, Token::new(number), b"p")
}

fn clustering(row: u32) -> Bytes {
    row.to_be_bytes().to_vec().into()
}

fn key(of: i64, row: u32) -> Bytes {
    partition(of).row(&clustering(row)).into()
}

fn insert(batch: &mut Batch, of: i64, rows: std::ops::Range<u32>, timestamp: i64) {
    rows.for_each(|row| batch.merge(Family::Rows, key(of, row), inserted_row(timestamp).encode()));
}

fn delete(batch: &mut Batch, of: i64, rows: std::ops::Range<u32>, timestamp: i64) {
    let ranges = range_tombstone(&clustering(rows.start), Some(&clustering(rows.end)), timestamp);
    batch.merge(Family::Rows, partition(of).as_bytes().clone(), ranges.encode());
}

pub(in crate::replica::read) fn commit(replica: &Replica, fill: impl FnOnce(&mut Batch)) {
    commit_unsynced(replica.engine().as_ref(), fill);
}

fn seek(replica: &Replica, range: &KeyRange, order: Order, rows_max: u32) -> ReplicaPage {
    replica.reader().seek_range(range, order, rows_max).unwrap().decode(Conflict::Lww).unwrap()
}

fn keys(page: &ReplicaPage) -> Vec<Bytes> {
    page.rows.iter().map(|(key, _)| key.clone()).collect()
}

/// Returns the first row of partition 0, and how many stored rows were read to find it.
fn first_row(replica: &Replica, order: Order) -> (Vec<Bytes>, usize) {
    let before = replica.store_stats().rows_read;
    let page = seek(replica, &partition(0).range(), order, 1);
    (keys(&page), usize::try_from(replica.store_stats().rows_read - before).unwrap())
}

/// The oracle: reads every stored row of the range, and its whole range tombstones.
fn expected(replica: &Replica, range: &KeyRange, order: Order, rows_max: usize) -> ReplicaPage {
    let stored = replica.reader().fetch_range(Conflict::Lww, range, order, u32::MAX).unwrap();
    let mut page = ReplicaPage::default();
    for (key, row) in stored.rows {
        let mut row = row.into_cells().unwrap();
        let head = stored.heads.iter().find(|(prefix, _)| key.starts_with(prefix));
        let deletion = head.and_then(|(prefix, ranges)| ranges.at(&key[prefix.len()..]));
        let is_shadowed = deletion.is_some_and(|at| row.apply_range_tombstone(at));
        if !is_shadowed && page.rows.len() < rows_max {
            page.rows.push((key, RowCopy::Cells(row)));
        }
    }
    page.has_more = page.rows.len() == rows_max;
    let last = page.rows.last().filter(|_| page.has_more);
    let spanned = last.map_or_else(|| range.clone(), |(last, _)| range.through(last, order));
    for (prefix, ranges) in stored.heads {
        let keys = spanned.strip_prefix(&prefix);
        let ranges = ranges.within(keys.start(), keys.end());
        page.heads.extend((!ranges.is_empty()).then_some((prefix, ranges)));
    }
    page
}

/// Makes one random change to one of three partitions of 400 rows.
fn change(replica: &Replica, random: &mut StdRng, now: i64) {
    let of = random.random_range(0..3);
    let first = random.random_range(0..400);
    let long = first / 2..first / 2 + 200;
    let at = now + random.random_range(-6..3);
    let prefix = partition(of).as_bytes().clone();
    let stored = replica.engine().get_stored(Family::Rows, &prefix).unwrap();
    commit(replica, |batch| match random.random_range(0..24) {
        0..2 => insert(batch, of, long, at),
        2..6 => delete(batch, of, long, at),
        6 => long.step_by(3).for_each(|row| delete(batch, of, row..row + 1, at)),
        7 => batch.delete(Family::Rows, prefix),
        8 => {
            batch.delete(Family::Rows, prefix);
            delete(batch, of, long, at);
        }
        9 => {
            if let Some(value) = stored {
                batch.put(Family::Rows, prefix, value);
            }
            delete(batch, of, first..first + 2, at);
        }
        10 if first < 80 => batch.remove_range(Family::Rows, partition(of).range()),
        11 => batch.merge(Family::Rows, partition(of).static_row(), inserted_row(at).encode()),
        12 => batch.delete(Family::Rows, key(of, first)),
        13 => batch.put(Family::Rows, key(of, first), inserted_row(at).encode()),
        14 => batch.merge(Family::Rows, key(of, first), deleted_row(at).encode()),
        _ => insert(batch, of, first..first + 1, at),
    });
}

#[test]
fn pages_and_point_reads_equal_those_of_a_full_scan_whatever_the_index_holds() {
    for (seed, index_bytes) in [(1, 1 << 20), (2, 1 << 20), (3, 40 << 10), (4, 0)] {
        let replica = in_memory(index_bytes);
        let mut random = StdRng::seed_from_u64(seed);
        for now in 0..400 {
            change(&replica, &mut random, now);
            let of = random.random_range(0..3);
            let row = random.random_range(0..400);
            let (range, order) = match random.random_range(0..5) {
                0 => (TABLE.range(), Order::Forward),
                1 => (TABLE.range().after(&key(of, row)), Order::Forward),
                2 => (KeyRange::between(key(of, row / 2), key(of, row)), ORDERS[row as usize % 2]),
                _ => (partition(of).range_with_static(), ORDERS[row as usize % 2]),
            };
            let rows_max = [1, 7, 2_000][random.random_range(0..3)];
            let page = seek(&replica, &range, order, rows_max);
            assert_eq!(page, expected(&replica, &range, order, rows_max as usize), "{seed} {now}");

            let head = replica.engine().get_stored(Family::Rows, partition(of).as_bytes()).unwrap();
            let deletion =
                head.and_then(|encoded| Ranges::decode(&encoded).unwrap().at(&clustering(row)));
            let stored = replica.engine().get_stored(Family::Rows, &key(of, row)).unwrap();
            let mut stored = stored.map(|value| Row::decode(&value).unwrap());
            if let Some(at) = deletion {
                stored.get_or_insert_default().delete(at);
            }
            let found = replica.reader().fetch(Conflict::Lww, &partition(of).row(&clustering(row)));
            assert_eq!(found, Ok(stored.map(RowCopy::Cells)), "{seed} {now}");
        }
    }
}

#[test]
fn a_deleted_range_is_scanned_once_and_a_later_row_in_it_is_found() {
    const ROWS: u32 = 10_000;
    for (order, last) in [(Order::Forward, ROWS + 1), (Order::Reverse, 0)] {
        let replica = in_memory(1 << 20);
        commit(&replica, |batch| insert(batch, 0, 0..ROWS + 2, 1));
        let deleted = if order == Order::Forward { 0..ROWS + 1 } else { 1..ROWS + 2 };
        commit(&replica, |batch| delete(batch, 0, deleted, 2));
        assert_eq!(first_row(&replica, order).0, [key(0, last)]);
        assert_eq!(first_row(&replica, order), (vec![key(0, last)], 2));

        commit(&replica, |batch| insert(batch, 0, 5_000..5_001, 2));
        assert_eq!(first_row(&replica, order), (vec![key(0, last)], 2), "the write is shadowed");

        commit(&replica, |batch| insert(batch, 0, 5_000..5_001, 3));
        let (found, read) = first_row(&replica, order);
        assert_eq!(found, [key(0, 5_000)]);
        assert!(read <= SPAN_ROWS_MAX + 1, "{read}");
        assert_eq!(first_row(&replica, order), (vec![key(0, 5_000)], 2));
    }
}

#[test]
fn reading_the_head_of_a_queue_does_not_scan_the_jobs_that_earlier_reads_passed() {
    let replica = in_memory(1 << 20);
    for done in (10..3_000).step_by(10) {
        commit(&replica, |batch| {
            insert(batch, 0, done - 9..done + 1, done.into());
            delete(batch, 0, 0..done, done.into());
        });
        let (found, read) = first_row(&replica, Order::Forward);
        assert_eq!(found, [key(0, done)]);
        assert!(read <= 3 * RUN_ROWS_MIN, "{read} after {done}");
    }
}

#[test]
fn a_page_ends_with_a_tombstone_after_scanning_too_many_shadowed_rows() {
    let replica = in_memory(1 << 20);
    let scanned = u32::try_from(SCANNED_MAX).unwrap();
    commit(&replica, |batch| insert(batch, 0, 0..scanned + 10, 1));
    commit(&replica, |batch| delete(batch, 0, 0..scanned + 9, 2));
    let page = seek(&replica, &partition(0).range(), Order::Forward, 9);
    assert_eq!((keys(&page), page.has_more), (vec![key(0, scanned - 1)], true));
    assert!(!page.rows[0].1.as_cells().unwrap().is_living(0));
    assert_eq!(first_row(&replica, Order::Forward), (vec![key(0, scanned + 9)], 11));
}

#[test]
fn reads_of_an_indexed_partition_do_not_read_or_send_its_other_range_tombstones() {
    let (replica, _home) = on_disk();
    commit(&replica, |batch| insert(batch, 0, 1_001..1_002, 1));
    for row in (0..2_000).step_by(2) {
        commit(&replica, |batch| delete(batch, 0, row..row + 1, row.into()));
    }
    let fetch =
        |row| replica.reader().fetch(Conflict::Lww, &partition(0).row(&clustering(row))).unwrap();
    assert!(fetch(1_001).is_some());
    commit(&replica, |batch| delete(batch, 0, 3_000..3_001, 7));
    let before = replica.store_stats().operands_merged;
    assert_eq!(fetch(3_000).unwrap().as_cells().unwrap().deletion(), Some(7));
    let around = range_tombstone(&clustering(1_000), Some(&clustering(1_001)), 1_000);
    for order in ORDERS {
        let slice = KeyRange::between(key(0, 999), key(0, 1_002));
        let page = seek(&replica, &slice, order, 9);
        assert_eq!(page.heads, [(partition(0).as_bytes().clone(), around.clone())]);
        assert_eq!(first_row(&replica, order).0, [key(0, 1_001)]);
    }
    let scan = seek(&replica, &TABLE.range(), Order::Forward, 9);
    assert_eq!(keys(&scan), [key(0, 1_001)]);
    let merged = replica.store_stats().operands_merged - before;
    assert_eq!(merged, 5, "each of the five pages merges the operand of its one row");
}

#[test]
fn reading_and_hashing_a_page_allocates_nothing_per_row() {
    let (replica, _home) = on_disk();
    commit(&replica, |txn| {
        (0..500).for_each(|row| txn.put(Family::Rows, key(0, row), inserted_row(1).encode()));
    });
    let reader = replica.reader();
    let range = partition(0).range();
    let allocations = allocation_counter::measure(|| {
        let sought = reader.seek_range(&range, Order::Forward, 999).unwrap();
        let scanned = reader.scan_range(Conflict::Lww, &range, Order::Forward, 999).unwrap();
        assert_eq!((sought.row_count(), sought.digest()), (500, scanned.digest()));
    });
    assert!(allocations.count_total <= 50, "{allocations:?}");
}

#[test]
fn a_page_sees_a_batch_that_replaces_a_partition_completely_or_not_at_all() {
    let (replica, _home) = on_disk();
    let replace = |turn: u32| {
        commit(&replica, |batch| {
            delete(batch, 0, 0..1_000, i64::from(turn) * 2);
            for row in [turn * 7 % 300, 300 + turn * 11 % 300] {
                insert(batch, 0, row..row + 1, i64::from(turn) * 2 + 1);
            }
        });
    };
    commit(&replica, |batch| insert(batch, 0, 0..600, 0));
    replace(0);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for turn in (1..50_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                replace(turn);
                std::thread::yield_now();
            }
        });
        let read =
            |turn: usize| replica.reader().seek_range(&partition(0).range(), ORDERS[turn % 2], 9);
        let sizes: Vec<_> = (0..300).map(|turn| read(turn).map(|page| page.row_count())).collect();
        is_done.store(true, Ordering::Relaxed);
        assert!(sizes.iter().all(|size| *size == Ok(2)), "{sizes:?}");
    });
}
