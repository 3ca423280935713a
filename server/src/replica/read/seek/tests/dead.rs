//! Tests of runs of dead rows, against a replica without an index.

use super::*;
use crate::fixture::deleted_row;
use crate::replica::DeadRun;
use crate::store::cache::range_index::DEAD_SPAN_ROWS_MAX;

fn expire(batch: &mut Batch, rows: std::ops::Range<u32>, timestamp: i64, at: i64) {
    let mut row = Row::default();
    row.mark(WriteStamp { timestamp, operation: 0 }, Expiry::At(at));
    rows.for_each(|number| batch.merge(Family::Rows, key(0, number), row.encode()));
}

/// Returns the run at the start of partition 0, and how many stored rows were read to find it.
fn run_at(replica: &Replica, order: Order, now: i64) -> (DeadRun, usize) {
    let before = replica.store_stats().rows_read;
    let run = replica.reader().dead_run(&partition(0).range(), order, now).unwrap();
    (run, usize::try_from(replica.store_stats().rows_read - before).unwrap())
}

#[test]
fn a_run_does_not_depend_on_the_index() {
    let replicas = [in_memory(1 << 20), in_memory(0)];
    let mut random = StdRng::seed_from_u64(1);
    let mut skipped = 0;
    for now in 0..200 {
        let row = random.random_range(0..3_000);
        let kind = random.random_range(0..16);
        let slice =
            [0..900, 2_000..3_100].map(|bounds| key(0, random.random_range(bounds) / 300 * 300));
        let range = KeyRange::between(slice[0].clone(), slice[1].clone());
        let order = ORDERS[row as usize % 2];
        let at = now - random.random_range(0..3);
        let [indexed, scanned] = replicas.each_ref().map(|replica| {
            commit(replica, |batch| match kind {
                _ if now % 40 == 0 => expire(batch, 0..3_000, now, now),
                0 => delete(batch, 0, row..row + 9, now - i64::from(row % 50)),
                1..4 => batch.delete(Family::Rows, key(0, row)),
                4..8 => expire(batch, row..row + 1, now, now + 2),
                _ => {}
            });
            replica.reader().dead_run(&range, order, at).unwrap()
        });
        assert_eq!(indexed, scanned, "{now}");
        skipped += indexed.count;
    }
    assert!(skipped > 100_000, "{skipped}");
}

#[test]
fn expired_rows_are_scanned_once_and_later_changes_are_found() {
    for order in ORDERS {
        let replica = in_memory(1 << 20);
        commit(&replica, |batch| expire(batch, 0..5_001, 1, 10));
        let (whole, _) = run_at(&replica, order, 10);
        assert_eq!((whole.count, &whole.next), (5_001, &None));
        assert_eq!(run_at(&replica, order, 10), (whole.clone(), 0));
        assert_eq!(run_at(&replica, order, 9).0.count, 0, "an earlier reader sees them live");

        commit(&replica, |batch| expire(batch, 2_500..2_501, 2, 20));
        let (run, _) = run_at(&replica, order, 10);
        assert_eq!((run.count, run.next), (2_500, Some(key(0, 2_500))));
        let (run, read) = run_at(&replica, order, 20);
        assert!(run.count == whole.count && run.hash != whole.hash, "{run:?}");
        assert!(read <= DEAD_SPAN_ROWS_MAX, "{read}");
    }
}

#[test]
fn a_request_scans_a_limited_number_of_rows_and_the_next_continues() {
    let replica = in_memory(1 << 20);
    let limit = u32::try_from(SCANNED_MAX).unwrap();
    commit(&replica, |batch| expire(batch, 0..limit + 5, 1, 1));
    assert_eq!(run_at(&replica, Order::Forward, 1).0.next, Some(key(0, limit)));
    let (run, read) = run_at(&replica, Order::Forward, 1);
    assert_eq!((run.count, run.next, read), (SCANNED_MAX + 5, None, 5));
}

#[test]
fn the_hash_and_the_encoding_of_a_run_are_stable() {
    let replica = in_memory(0);
    let row = deleted_row(1);
    commit(&replica, |batch| batch.put(Family::Rows, key(0, 7), row.encode()));
    let hash = blake3::hash(&[&23_u64.to_be_bytes()[..], &key(0, 7), &row.encode()].concat());
    assert_eq!(run_at(&replica, Order::Forward, 0).0.hash.to_be_bytes(), hash.as_bytes()[..16]);
    let run = DeadRun { count: 2, hash: 3, next: Some("k".into()) };
    assert_eq!(postcard::to_stdvec(&run).unwrap(), b"\x02\x03\x01\x01k");
}
