//! Replica tests for rows of siblings tables in a single store.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use repair::version::{Change, SafeRule, Siblings, Stamped, VersionVector, Write};
use schema::{Conflict, KeyRange, Order, ReplicaMutation};
use starling_server::faults::Faults;
use starling_server::replica::{FetchFailure, Replica, ReplicaPage, StandInQuota, WriteFailure};
use starling_server::store::commit::{CommitError, Job, QueueLimits, queue};
use starling_server::store::identity::EpochError;
use starling_server::store::open_in_memory;
use starling_server::store::simulated::{MemoryDisk, Room};

use super::store::{Refused, Store, insert, key, write};

fn stamped(store: &mut Store, number: u64, write: Write) -> Stamped {
    store.stamp(key(number), write, SafeRule).expect("there is room")
}

/// Encodes a row and flips one bit.
fn damaged(row: &Siblings) -> Bytes {
    let mut bytes = row.encode();
    bytes[3] ^= 1;
    bytes.into()
}

#[test]
fn writers_of_one_row_in_one_group_get_different_dots_and_one_fsync() {
    let mut store = Store::new(1);
    let before = store.engine.maintenance().stats().log_syncs;
    let (jobs, answers): (Vec<_>, Vec<_>) = (0..64)
        .map(|number| {
            let (key, write) = (key(1), insert(&number.to_string()));
            let changes = vec![ReplicaMutation::Versioned { key, write }];
            Job::new(store.stamp_mutation(changes, SafeRule))
        })
        .unzip();
    store.committer.run_group(jobs).unwrap();
    let dots = answers.into_iter().map(|answer| {
        let made = answer.wait().unwrap().unwrap();
        made.stamped[0].dot.unwrap()
    });
    assert_eq!(dots.collect::<BTreeSet<_>>().len(), 64);
    assert_eq!(store.row(&key(1)).unwrap().versions().len(), 64);
    assert_eq!(store.engine.maintenance().stats().log_syncs, before + 1);
}

#[test]
fn a_stamped_row_is_on_disk_when_it_is_acknowledged() {
    let mut store = Store::new(1);
    let row = stamped(&mut store, 1, insert("x")).row;
    store.disk.crash(0);
    assert_eq!(store.restarted().row(&key(1)), Some(row));
}

#[test]
fn a_write_whose_fsync_fails_is_not_acknowledged() {
    let mut store = Store::new(1);
    store.disk.set_syncs_fail(true);
    let failed = store.stamp(key(1), insert("x"), SafeRule);
    assert!(matches!(failed, Err(Refused::Loop(CommitError::Failed { .. }))), "{failed:?}");
}

#[test]
fn an_unreadable_row_is_never_treated_as_missing() {
    let mut store = Store::new(1);
    let row = stamped(&mut store, 1, insert("x")).row;
    store.plant(&key(1), Some(damaged(&row)));
    let refused = store.stamp(key(1), insert("y"), SafeRule);
    assert_eq!(refused, Err(Refused::Copy(WriteFailure::Damaged)));
    assert_eq!(store.counters.damaged_rows.get(), 1);
    store.disk.set_reads_fail(true);
    let refused = store.stamp(key(2), insert("y"), SafeRule);
    assert_eq!(refused, Err(Refused::Copy(WriteFailure::Damaged)));
    let refused = store.apply(key(2), row, SafeRule);
    assert_eq!(refused, Err(Refused::Copy(WriteFailure::Damaged)));
}

#[test]
fn a_merge_that_changes_nothing_is_not_written() {
    let (mut mine, mut theirs) = (Store::new(1), Store::new(2));
    let row = stamped(&mut theirs, 1, insert("x")).row;
    mine.apply(key(1), row.clone(), SafeRule).unwrap();
    let before = mine.engine.maintenance().stats().log_syncs;
    mine.apply(key(1), row.clone(), SafeRule).unwrap();
    let nothing = stamped(&mut mine, 1, write(&VersionVector::default(), Change::Remove));
    assert!(!nothing.changed);
    assert_eq!(mine.engine.maintenance().stats().log_syncs, before);
    assert_eq!(mine.row(&key(1)), Some(row));
}

#[test]
fn a_duplicate_dot_with_different_contents_is_counted() {
    let mut store = Store::new(1);
    let row = stamped(&mut store, 1, insert("x")).row;
    let mut version = row.versions()[0].clone();
    version.write_time += 1;
    let twin = Siblings::from_parts(row.vector().clone(), vec![version], 0).unwrap();
    store.apply(key(1), twin, SafeRule).unwrap();
    assert_eq!(store.row(&key(1)).unwrap().versions().len(), 2);
    assert_eq!(store.counters.duplicate_dots.get(), 1);
}

#[test]
fn rows_are_removed_when_only_the_reserve_of_the_disk_is_left() {
    let mut store = Store::new(1);
    let row = stamped(&mut store, 1, insert("x")).row;
    store.disk.set_room(Room::ReserveOnly);
    let refused = store.stamp(key(1), insert("y"), SafeRule);
    assert!(matches!(refused, Err(Refused::Loop(CommitError::NoSpace { .. }))), "{refused:?}");
    let removed = stamped(&mut store, 1, write(row.vector(), Change::Remove));
    assert!(removed.row.is_tombstone());
    assert_eq!(store.row(&key(1)), Some(removed.row));
}

#[test]
fn an_unconfirmed_store_mints_no_dots() {
    let mut store = Store::new(1);
    let lost = stamped(&mut store, 1, insert("x")).row;
    let theirs = stamped(&mut Store::new(2), 2, insert("y")).row;
    let own = stamped(&mut store, 3, insert("own")).row;
    let mut store = store.restarted();
    store.apply(key(2), theirs.clone(), SafeRule).unwrap();
    // Replacing a damaged row takes a fresh epoch.
    store.plant(&key(1), Some(damaged(&lost)));
    let refused = store.apply(key(1), lost.clone(), SafeRule);
    let unconfirmed = EpochError::Unconfirmed;
    assert_eq!(refused, Err(Refused::Copy(WriteFailure::Epoch(unconfirmed))));
    let removal = || write(theirs.vector(), Change::Remove);
    for write in [insert("z"), removal()] {
        let refused = store.stamp(key(2), write, SafeRule);
        assert_eq!(refused, Err(Refused::Copy(WriteFailure::Epoch(unconfirmed))));
    }
    let refused = store.stamp(key(3), write(own.vector(), Change::Remove), SafeRule);
    assert_eq!(refused, Err(Refused::Copy(WriteFailure::Epoch(unconfirmed))));
    assert_eq!(store.row(&key(2)), Some(theirs.clone()));
    store.committer.confirm();
    store.apply(key(1), lost, SafeRule).unwrap();
    assert!(stamped(&mut store, 2, removal()).row.is_tombstone());
}

/// A replica without a running commit loop, which reads do not need.
pub(crate) fn reader(disk: &MemoryDisk) -> Replica {
    let opened = open_in_memory(disk, &mut || 101).expect("the disk opens");
    let engine = Arc::clone(&opened.engine);
    let (handle, _) = queue(opened, QueueLimits::default(), Faults::NONE).expect("the disk reads");
    Replica::new(engine, handle, StandInQuota::up_to(1 << 20))
}

fn first_page(replica: &Replica, order: Order, rows_max: u32) -> Result<ReplicaPage, FetchFailure> {
    replica.reader().fetch_range(Conflict::Siblings, &KeyRange::all(), order, rows_max)
}

#[test]
fn pages_respect_the_row_limit_and_report_whether_more_rows_follow() {
    let mut store = Store::new(1);
    for number in 1..=5 {
        stamped(&mut store, number, insert("x"));
    }
    let replica = reader(&store.disk);
    let page = |order, rows_max| {
        let page = first_page(&replica, order, rows_max).unwrap();
        let keys = page.rows.into_iter().map(|(key, _)| key).collect::<Vec<_>>();
        (keys, page.has_more)
    };
    let keys = |numbers: &[u64]| {
        numbers.iter().map(|number| key(*number).as_bytes().clone()).collect::<Vec<_>>()
    };
    assert_eq!(page(Order::Forward, 3), (keys(&[1, 2, 3]), true));
    assert_eq!(page(Order::Forward, 5), (keys(&[1, 2, 3, 4, 5]), false));
    assert_eq!(page(Order::Reverse, 2), (keys(&[5, 4]), true));
    assert_eq!(page(Order::Forward, 0), (keys(&[1]), true));
}

#[test]
fn large_rows_make_short_pages_of_one_row_at_least() {
    let mut store = Store::new(1);
    let large = "x".repeat(3 << 20);
    for number in 1..=3 {
        stamped(&mut store, number, insert(&large));
    }
    let page = first_page(&reader(&store.disk), Order::Forward, 100).unwrap();
    assert_eq!((page.rows.len(), page.has_more), (2, true));
}

#[test]
fn a_page_with_a_damaged_row_is_not_served() {
    let mut store = Store::new(1);
    let row = stamped(&mut store, 1, insert("x")).row;
    stamped(&mut store, 2, insert("y"));
    store.plant(&key(1), Some(damaged(&row)));
    let replica = reader(&store.disk);
    assert_eq!(replica.reader().fetch(Conflict::Siblings, &key(1)), Err(FetchFailure));
    assert_eq!(replica.reader().fetch(Conflict::Siblings, &key(3)), Ok(None));
    assert_eq!(first_page(&replica, Order::Forward, 100), Err(FetchFailure));
}
