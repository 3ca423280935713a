//! Tests of the partition cache, against pages that are read from the engine.

use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use repair::cells::{Expiry, Ranges, Row, WriteStamp};
use ring::Token;
use schema::{PartitionPrefix, TableEpoch};

use super::*;
use crate::faults::Faults;
use crate::replica::{Replica, StandInQuota};
use crate::store::commit::{QueueLimits, queue};
use crate::store::engine::{Batch, Durability, Family};
use crate::store::memory::MemoryDisk;
use crate::store::open_in_memory;
use crate::store::row_cache::RowCache;

const TABLE: TableEpoch = TableEpoch { table: 1, epoch: 1 };
const CACHE_BYTES: usize = 1 << 20;

fn replica() -> Replica {
    let mut opened = open_in_memory(&MemoryDisk::new(), &mut || 1).unwrap();
    opened.engine = Arc::new(RowCache::before(opened.engine, CACHE_BYTES, Faults::NONE));
    let engine = Arc::clone(&opened.engine);
    let (commits, _) = queue(opened, QueueLimits::default(), Faults::NONE).unwrap();
    Replica::new(engine, commits, StandInQuota::up_to(0)).with_partition_cache(CACHE_BYTES)
}

fn partition(number: i64) -> PartitionPrefix {
    PartitionPrefix::new(TABLE, Token::new(number), b"p")
}

fn query(of: i64, order: Order, rows_max: u32) -> PageQuery {
    let range = partition(of).range();
    PageQuery { conflict: Conflict::Lww, range, order, rows_max, omits_shadowed: true }
}

fn commit(replica: &Replica, fill: impl FnOnce(&mut Batch)) {
    let mut batch = Batch::default();
    fill(&mut batch);
    replica.engine().commit(&batch, Durability::Unsynced).unwrap();
}

fn insert(replica: &Replica, of: i64, clustering: u32, timestamp: i64) {
    let mut row = Row::default();
    row.set(1, WriteStamp { timestamp, operation: 0 }, Expiry::Never, Some(vec![7; 200].into()));
    let key = partition(of).row(&clustering.to_be_bytes());
    commit(replica, |batch| batch.merge(Family::Rows, key, row.encode()));
}

fn hits(replica: &Replica) -> u64 {
    replica.counters().partition_cache_hits.load(Ordering::Relaxed)
}

#[test]
fn a_page_equals_the_stored_rows_after_any_writes_and_deletions() {
    let (replica, mut random) = (replica(), StdRng::seed_from_u64(1));
    for now in 0..5_000 {
        let of = random.random_range(0..4);
        match random.random_range(0..100) {
            0 => commit(&replica, |batch| batch.remove_range(Family::Rows, TABLE.range())),
            1 => {
                let (mut ranges, prefix) = (Ranges::default(), partition(of).as_bytes().clone());
                ranges.cover(Bytes::new(), None, now);
                commit(&replica, |batch| batch.merge(Family::Rows, prefix, ranges.encode()));
            }
            2..20 => insert(&replica, of, random.random_range(0..8), now),
            _ => {
                let order = if random.random() { Order::Forward } else { Order::Reverse };
                let query = query(of, order, random.random_range(1..3));
                let page = replica.reader().page(&query).unwrap();
                let stored = replica.reader().seek_range(&query.range, order, query.rows_max);
                assert_eq!(page.digest(), stored.unwrap().digest(), "{now}");
            }
        }
    }
    assert!(hits(&replica) > 500, "{}", hits(&replica));
}

#[test]
fn a_page_never_lacks_a_row_that_the_engine_has_shown() {
    let (replica, is_done) = (replica(), AtomicBool::new(false));
    let query = query(0, Order::Reverse, 1);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..3_000).for_each(|row| insert(&replica, 0, row, 1));
            is_done.store(true, Ordering::Relaxed);
        });
        let newest =
            |page: &EncodedPage| page.decode(Conflict::Lww).unwrap().rows.pop().map(|it| it.0);
        while !is_done.load(Ordering::Relaxed) {
            let shown =
                newest(&replica.reader().seek_range(&query.range, Order::Reverse, 1).unwrap());
            assert!(newest(&replica.reader().page(&query).unwrap()) >= shown);
        }
    });
}

#[test]
fn the_cache_stays_within_its_size_and_keeps_no_long_page() {
    let replica = replica();
    for of in 0..20_000 {
        insert(&replica, of, 0, 1);
        replica.reader().page(&query(of, Order::Forward, 10)).unwrap();
    }
    let cache = replica.partitions.as_ref().unwrap();
    let bytes: u64 = (0..SHARDS).map(|shard| cache.shard(shard).weight()).sum();
    assert!((CACHE_BYTES as u64 / 2..=CACHE_BYTES as u64).contains(&bytes), "{bytes}");

    (0..200).for_each(|row| insert(&replica, -1, row, 1));
    for _ in 0..2 {
        assert_eq!(
            replica.reader().page(&query(-1, Order::Forward, 500)).unwrap().row_count(),
            200
        );
    }
    assert_eq!(hits(&replica), 0);
}
