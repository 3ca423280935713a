//! Tests of the partition cache, against pages that are read from the engine.

use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use repair::cells::Row;
use ring::Token;
use schema::{PartitionPrefix, TableEpoch};

use super::*;
use crate::fixture::{cell_row, range_tombstone};
use crate::replica::Replica;
use crate::replica::read::seek::tests::{commit, in_memory, partition};
use crate::store::engine::{Batch, Family};

const TABLE: TableEpoch = TableEpoch { table: 1, epoch: 1 };
const CACHE_BYTES: usize = 1 << 20;

fn replica() -> Replica {
    in_memory(CACHE_BYTES).with_partition_cache(CACHE_BYTES)
}

fn query(of: i64, order: Order, rows_max: u32) -> PageQuery {
    let range = partition(of).range();
    PageQuery { conflict: Conflict::Lww, range, order, rows_max, omits_shadowed: true }
}

fn insert(replica: &Replica, of: i64, clustering: u32, timestamp: i64) {
    let row = cell_row(1, timestamp, vec![7; 200]);
    let key = partition(of).row(&clustering.to_be_bytes());
    commit(replica, |batch| batch.merge(Family::Rows, key, row.encode()));
}

fn hits(replica: &Replica) -> u64 {
    replica.counters().partition_cache_hits.get()
}

/// Two CQL partitions share each token.
fn random_partition(random: &mut StdRng) -> PartitionPrefix {
    let name = if random.random_ratio(1, 4) { b"q" } else { b"p" };
    PartitionPrefix::new(TABLE, Token::new(random.random_range(0..2)), name)
}

fn random_query(random: &mut StdRng) -> PageQuery {
    let of = random_partition(random);
    let token = Token::new(random.random_range(0..2));
    let [first, second] = [b"p", b"q"].map(|name| PartitionPrefix::new(TABLE, token, name));
    let range = match random.random_range(0..4) {
        0 => of.range(),
        1 => of.range_with_static(),
        2 => KeyRange::between(of.row(&[2]), of.row(&[6])),
        _ => KeyRange::between(first.static_row(), second.row(&[6])),
    };
    let order = if random.random() { Order::Forward } else { Order::Reverse };
    let rows_max = random.random_range(1..5);
    let omits_shadowed = random.random();
    PageQuery { conflict: Conflict::Lww, range, order, rows_max, omits_shadowed }
}

fn add_random_change(batch: &mut Batch, random: &mut StdRng) {
    let of = random_partition(random);
    let clustering = random.random_range(0..9);
    let key = if clustering == 8 { of.static_row() } else { of.row(&[clustering]) };
    let timestamp = random.random_range(0..50);
    let row = cell_row(random.random_range(0..3), timestamp, "v");
    match random.random_range(0..60) {
        0 => {
            let ranges = range_tombstone(&[clustering], Some(&[clustering + 2]), timestamp);
            batch.merge(Family::Rows, of.as_bytes().clone(), ranges.encode());
        }
        1 => batch.delete(Family::Rows, of.as_bytes().clone()),
        2..5 => batch.delete(Family::Rows, key),
        5..10 => batch.put(Family::Rows, key, row.encode()),
        _ => batch.merge(Family::Rows, key, row.encode()),
    }
}

#[test]
fn a_page_equals_the_stored_rows_after_any_writes_and_deletions() {
    let replica = replica();
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..500 {
        let queries = [(); 3].map(|()| random_query(&mut random));
        commit(&replica, |batch| batch.remove_range(Family::Rows, TABLE.range()));
        for _ in 0..20 {
            for query @ PageQuery { conflict, range, order, rows_max, .. } in &queries {
                let stored = if query.omits_shadowed {
                    replica.reader().seek_range(range, *order, *rows_max)
                } else {
                    replica.reader().scan_range(*conflict, range, *order, *rows_max)
                };
                let page = replica.reader().page(query).unwrap();
                assert_eq!(page.digest(), stored.unwrap().digest(), "{round} {query:?}");
            }
            let count = random.random_range(1..4);
            commit(&replica, |batch| {
                (0..count).for_each(|_| add_random_change(batch, &mut random));
            });
        }
    }
    assert!(hits(&replica) > 20_000, "{}", hits(&replica));
}

#[test]
fn a_page_is_updated_only_while_it_is_read() {
    // Appended rows change only the page of the newest rows.
    for (order, cost) in [(Order::Reverse, UPDATE_COST), (Order::Forward, 1)] {
        let replica = replica();
        let query = query(0, order, 1);
        let mut rows = 0..;
        let mut is_hit_after = |writes: u8| {
            rows.by_ref().take(writes.into()).for_each(|row| insert(&replica, 0, row, 1));
            let before = hits(&replica);
            replica.reader().page(&query).unwrap();
            hits(&replica) > before
        };
        let most = UNREAD_COST_MAX / cost;
        let are_hits = [1, most, most, most + 1, 1].map(&mut is_hit_after);
        assert_eq!(are_hits, [false, true, true, false, true]);
    }
}

#[test]
fn a_repeated_query_stays_cached_beside_others_of_its_partition() {
    let replica = replica();
    for rows_max in (2..12).flat_map(|other| [1, other]) {
        replica.reader().page(&query(0, Order::Forward, rows_max)).unwrap();
    }
    assert_eq!(hits(&replica), 9);
}

#[test]
fn a_failed_commit_evicts_the_pages_of_its_tokens() {
    let replica = replica();
    let query = query(0, Order::Forward, 10);
    let mut batch = Batch::default();
    replica.reader().page(&query).unwrap();
    batch.put(Family::Rows, partition(0).row(b"c"), Row::default().encode());
    replica.write_tracker().unwrap().commit(&batch, || Err::<(), _>(())).unwrap_err();
    assert_eq!((replica.reader().page(&query).unwrap().row_count(), hits(&replica)), (0, 0));
}

#[test]
fn a_page_never_lacks_a_row_that_the_engine_has_shown() {
    let replica = replica();
    let is_done = AtomicBool::new(false);
    let query = query(0, Order::Reverse, 1);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..3_000).for_each(|row| insert(&replica, 0, row, 1));
            is_done.store(true, Ordering::Relaxed);
        });
        let newest =
            |page: &EncodedPage| page.decode(Conflict::Lww).unwrap().rows.pop().map(|row| row.0);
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
        replica.reader().page(&query(of, Order::Forward, 10)).unwrap();
    }
    // The cached pages grow.
    (0..20_000).for_each(|of| insert(&replica, of, 0, 1));
    let cache = replica.partitions.as_ref().unwrap();
    let bytes: u64 = cache.shards.iter().map(|shard| shard.lock().weight()).sum();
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
