//! Replica tests for last-write-wins tables: merging cells without a read, range tombstones, and
//! atomic batches, including batches over both kinds of table.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::executor::block_on;
use proptest::prelude::*;
use repair::cells::{self, Expiry, Ranges, WriteStamp, merge_encoded};
use repair::changes::Cause;
use repair::version::{self, SafeRule, SiblingLimits, StampError, VersionVector, Write};
use ring::Token;
use schema::{
    Conflict::{Lww, Siblings},
    KeyRange, Order, PartitionPrefix, ReplicaMutation, RowCopy, RowKey, TableEpoch,
};
use starling_server::faults::{Fault, Faults};
use starling_server::replica::{FetchFailure, IncomingRow, ReplicaPage, WriteFailure};
use starling_server::store::commit::CommitError;
use starling_server::store::simulated::Room;

use super::copies::reader;
use super::store::{Refused, Store, insert, key, write};

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 2, epoch: 1 };

fn partition(number: u8) -> PartitionPrefix {
    PartitionPrefix::new(TABLE_EPOCH, Token::new(number.into()), &[number])
}

/// A row with one value, or null, in column 1.
fn row(timestamp: i64, value: Option<&'static str>) -> cells::Row {
    let mut row = cells::Row::default();
    let value = value.map(|value| Bytes::from_static(value.as_bytes()));
    row.set(1, WriteStamp { timestamp, operation: 1 }, Expiry::Never, value);
    row
}

fn cell(key: &RowKey, timestamp: i64, value: &'static str) -> ReplicaMutation {
    let operand = row(timestamp, Some(value)).encode().into();
    ReplicaMutation::Cells { key: key.as_bytes().clone(), operand }
}

fn covered(start: &'static [u8], end: Option<&'static [u8]>, timestamp: i64) -> Ranges {
    let mut ranges = Ranges::default();
    ranges.cover(Bytes::from_static(start), end.map(Bytes::from_static), timestamp);
    ranges
}

fn cover(partition: &PartitionPrefix, ranges: &Ranges) -> ReplicaMutation {
    ReplicaMutation::Cells { key: partition.as_bytes().clone(), operand: ranges.encode().into() }
}

fn versioned(number: u64, write: Write) -> ReplicaMutation {
    ReplicaMutation::Versioned { key: key(number), write }
}

fn stored(store: &Store, key: &RowKey) -> Option<Bytes> {
    store.stored(key.as_bytes())
}

fn apply(store: &mut Store, rows: Vec<IncomingRow>) -> Result<(), Refused<WriteFailure>> {
    let apply = store.apply_mutation(rows, SafeRule);
    Ok(store.committer.run(apply)??)
}

#[test]
fn a_thousand_blind_writes_read_nothing() {
    let mut store = Store::new(1);
    let rows = [partition(1).row(b"a"), partition(1).row(b"b")];
    let before = store.engine.maintenance().stats();
    for timestamp in 0..1_000 {
        let changes = rows.iter().map(|row| cell(row, timestamp, "x")).collect();
        assert_eq!(store.stamp_all(changes, SafeRule), Ok(Vec::new()));
        let (key, operand) = (rows[0].as_bytes().clone(), row(timestamp, None).encode().into());
        apply(&mut store, vec![IncomingRow::Cells { key, operand, garbage: None }]).unwrap();
    }
    let after = store.engine.maintenance().stats();
    assert_eq!((after.reads, after.rows_read), (before.reads, before.rows_read));
    assert_eq!(stored(&store, &rows[0]), Some(row(999, None).encode().into()));
    assert_eq!(stored(&store, &rows[1]), Some(row(999, Some("x")).encode().into()));
}

#[test]
fn a_store_that_may_not_mint_dots_accepts_cells() {
    let mut store = Store::new(1).restarted();
    let row = partition(1).row(b"a");
    store.stamp_all(vec![cell(&row, 1, "x")], SafeRule).unwrap();
    assert!(stored(&store, &row).is_some());
    let mixed = vec![cell(&partition(1).row(b"b"), 1, "x"), versioned(1, insert("x"))];
    let refused = store.stamp_all(mixed, SafeRule).unwrap_err();
    assert!(matches!(refused, Refused::Copy(WriteFailure::Epoch(_))), "{refused:?}");
    assert_eq!(stored(&store, &partition(1).row(b"b")), None);
}

#[test]
fn a_batch_over_both_kinds_of_table_is_one_atomic_commit() {
    let rows = [partition(1).row(b"a"), partition(1).row(b"b")];
    let batch = || {
        vec![
            versioned(1, insert("first")),
            cell(&rows[0], 1, "x"),
            versioned(2, insert("second")),
            cover(&partition(1), &covered(b"c", None, 7)),
            cell(&rows[1], 1, "y"),
        ]
    };
    let length = {
        let mut store = Store::with_faults(1, Faults::only(Fault::AcknowledgeBeforeSync));
        let before = store.disk.unsynced_bytes();
        let stamped = store.stamp_all(batch(), SafeRule).unwrap();
        assert_eq!(stamped.len(), 2);
        assert_eq!(stamped[1].row, store.row(&key(2)).unwrap());
        store.disk.unsynced_bytes() - before
    };
    for cut in (0..=length).step_by(7).chain([length - 1, length]) {
        let mut store = Store::with_faults(1, Faults::only(Fault::AcknowledgeBeforeSync));
        let before = store.disk.unsynced_bytes();
        store.stamp_all(batch(), SafeRule).unwrap();
        store.disk.crash(before + cut);
        let store = store.restarted();
        let there = [
            store.row(&key(1)).is_some(),
            store.row(&key(2)).is_some(),
            stored(&store, &rows[0]).is_some(),
            stored(&store, &rows[1]).is_some(),
            stored(&store, &partition(1).row(b"")).is_some(),
        ];
        assert_eq!(there, [cut == length; 5], "cut at {cut} of {length}");
    }
    let mut store = Store::new(1);
    let before = store.engine.maintenance().stats().log_syncs;
    store.stamp_all(batch(), SafeRule).unwrap();
    assert_eq!(store.engine.maintenance().stats().log_syncs, before + 1);
}

#[test]
fn a_batch_with_a_rejected_statement_writes_nothing() {
    let mut store = Store::new(1);
    let crowded = Write {
        limits: SiblingLimits { max: 1, warn: 1, ..SiblingLimits::default() },
        ..insert("more")
    };
    store.stamp_all(vec![versioned(2, insert("there"))], SafeRule).unwrap();
    let row = partition(1).row(b"a");
    let before = store.row(&key(2));
    let batch = vec![versioned(1, insert("x")), cell(&row, 1, "x"), versioned(2, crowded)];
    let refused = store.stamp_all(batch, SafeRule);
    let crowd = StampError::TooManySiblings { siblings: 1 };
    assert_eq!(refused, Err(Refused::Copy(WriteFailure::Row(crowd))));
    assert_eq!((store.row(&key(1)), stored(&store, &row)), (None, None));
    assert_eq!(store.row(&key(2)), before);
}

#[test]
fn a_batch_statement_replaces_only_earlier_versions_from_the_same_batch() {
    let mut store = Store::new(1);
    store.stamp_all(vec![versioned(1, insert("of somebody else"))], SafeRule).unwrap();
    let batch = ["one", "two", "three"].map(|text| versioned(1, insert(text)));
    let stamped = store.stamp_all(batch.into(), SafeRule).unwrap();
    let replaced: Vec<_> = stamped.iter().map(|stamped| stamped.replaced).collect();
    assert_eq!(replaced, [0, 1, 1]);
    let texts = |row: &version::Siblings| {
        let texts = row.versions().iter().map(|version| version.columns.get(1, 0).unwrap().value);
        texts.map(<[u8]>::to_vec).collect::<Vec<_>>()
    };
    let row = store.row(&key(1)).unwrap();
    assert_eq!(texts(&row), [&b"of somebody else"[..], b"three"]);
    assert_eq!(stamped[2].row, row);
    // A delete without a context removes only the version that its own batch created.
    let remove = write(&VersionVector::default(), version::Change::Remove);
    let batch = vec![versioned(1, insert("four")), versioned(1, remove)];
    store.stamp_all(batch, SafeRule).unwrap();
    assert_eq!(texts(&store.row(&key(1)).unwrap()), texts(&row));
}

#[test]
fn a_range_tombstone_covers_rows_regardless_of_arrival_order() {
    let rows = [partition(1).row(b"a"), partition(1).row(b"b"), partition(1).row(b"c")];
    let changes = [
        cell(&rows[0], 5, "old"),
        cell(&rows[0], 6, "new"),
        cell(&rows[1], 5, "old"),
        cover(&partition(1), &covered(b"a", Some(b"c"), 5)),
        cell(&rows[2], 5, "outside"),
    ];
    for shift in 0..changes.len() {
        let mut store = Store::new(1);
        let mut order = changes.to_vec();
        order.rotate_left(shift);
        for change in order {
            store.stamp_all(vec![change], SafeRule).unwrap();
        }
        let replica = reader(&store.disk);
        let fetch =
            |row| replica.reader().fetch(Lww, row).unwrap().and_then(RowCopy::into_cells).unwrap();
        let [first, second, third] = [fetch(&rows[0]), fetch(&rows[1]), fetch(&rows[2])];
        assert_eq!(first.cell(1, 0).unwrap().stamp.timestamp, 6);
        assert!(!second.is_living(0) && second.deletion() == Some(5));
        assert_eq!((third.is_living(0), third.deletion()), (true, None));
        assert_eq!(replica.reader().fetch(Lww, &partition(1).row(b"bb")).unwrap(), {
            let mut never_there = cells::Row::default();
            never_there.delete(5);
            Some(RowCopy::Cells(never_there))
        });
        assert_eq!(replica.reader().fetch(Lww, &partition(2).row(b"b")), Ok(None));
    }
}

#[test]
fn a_fetch_takes_one_read_without_a_clustering_key_and_two_with_one() {
    let mut store = Store::new(1);
    let (alone, within) = (partition(1).row(b""), partition(2).row(b"a"));
    let mut deleted = row(3, Some("x"));
    deleted.delete(2);
    let operand = deleted.encode().into();
    let change = ReplicaMutation::Cells { key: alone.as_bytes().clone(), operand };
    store.stamp_all(vec![change, cell(&within, 1, "y")], SafeRule).unwrap();
    let replica = reader(&store.disk);
    for (row, expected) in [(&alone, 1), (&within, 2)] {
        let before = replica.store_stats().reads;
        assert!(replica.reader().fetch(Lww, row).unwrap().is_some());
        assert_eq!(replica.store_stats().reads - before, expected);
    }
}

#[test]
fn a_damaged_row_or_range_tombstone_is_counted_and_never_served() {
    let mut store = Store::new(1);
    let rows = [partition(1).row(b"a"), partition(1).row(b"b")];
    store.stamp_all(rows.iter().map(|row| cell(row, 1, "x")).collect(), SafeRule).unwrap();
    let poisoned = merge_encoded(stored(&store, &rows[0]).as_deref(), [&b"?"[..]]);
    store.plant(&rows[0], Some(poisoned.into()));
    let replica = reader(&store.disk);
    assert_eq!(replica.reader().fetch(Lww, &rows[0]), Err(FetchFailure));
    assert!(replica.reader().fetch(Lww, &rows[1]).unwrap().is_some());
    let page = replica.reader().fetch_range(Lww, &partition(1).range(), Order::Forward, 9);
    assert_eq!(page, Err(FetchFailure));
    assert_eq!(replica.counters().damaged_rows.get(), 2);
    // A later merge into a poisoned row is kept, and the row stays poisoned.
    let mut store = store.restarted();
    store.stamp_all(vec![cell(&rows[0], 2, "later")], SafeRule).unwrap();
    let kept = cells::salvage(&stored(&store, &rows[0]).unwrap());
    assert_eq!(kept.row, Some(row(2, Some("later"))));
    store.plant(&rows[0], None);
    store.plant(&partition(1).row(b""), Some(Bytes::from_static(b"?")));
    let replica = reader(&store.disk);
    assert_eq!(replica.reader().fetch(Lww, &rows[1]), Err(FetchFailure));
    for order in [Order::Forward, Order::Reverse] {
        let page = replica.reader().fetch_range(Lww, &partition(1).range(), order, 1);
        assert_eq!(page, Err(FetchFailure), "{order:?}");
    }
}

#[test]
fn undecodable_values_are_rejected() {
    let store = Store::new(1);
    let replica = reader(&store.disk);
    let key = partition(1).row(b"a").as_bytes().clone();
    let good = Bytes::from(row(1, Some("x")).encode());
    let mut spoilt = good.to_vec();
    spoilt[4] ^= 1;
    let poisoned = merge_encoded(Some(&good), [&b"?"[..]]);
    for bad in [Vec::new(), b"?".to_vec(), spoilt, poisoned] {
        let bad = Bytes::from(bad);
        let sent = vec![(key.clone(), good.clone()), (key.clone(), bad.clone())];
        assert_eq!(block_on(replica.apply(sent, Cause::Write, &[])), Err(WriteFailure::Damaged));
        let change = ReplicaMutation::Cells { key: key.clone(), operand: bad };
        assert_eq!(block_on(replica.write(vec![change], &[])), Err(WriteFailure::Damaged));
    }
}

#[test]
fn cells_are_deleted_when_only_the_reserve_of_the_disk_is_left() {
    let mut store = Store::new(1);
    let row_key = partition(1).row(b"a");
    store.stamp_all(vec![cell(&row_key, 1, "x")], SafeRule).unwrap();
    store.disk.set_room(Room::ReserveOnly);
    let refused = store.stamp_all(vec![cell(&row_key, 2, "y")], SafeRule);
    assert!(matches!(refused, Err(Refused::Loop(CommitError::NoSpace { .. }))), "{refused:?}");
    let operand = row(2, None).encode().into();
    let null = ReplicaMutation::Cells { key: row_key.as_bytes().clone(), operand };
    let head = cover(&partition(1), &covered(b"", None, 1));
    store.stamp_all(vec![null, head], SafeRule).unwrap();
    assert_eq!(stored(&store, &row_key), Some(row(2, None).encode().into()));
}

/// A write of cells reaches every replica through `Apply`, including the coordinator's own.
#[test]
fn replicated_deletes_are_accepted_when_only_the_disk_reserve_is_left() {
    let mut store = Store::new(1);
    let row_key = partition(1).row(b"a");
    let cells = |row: cells::Row| IncomingRow::Cells {
        key: row_key.as_bytes().clone(),
        operand: row.encode().into(),
        garbage: None,
    };
    store.disk.set_room(Room::ReserveOnly);
    let refused = apply(&mut store, vec![cells(row(1, None)), cells(row(2, Some("y")))]);
    assert!(matches!(refused, Err(Refused::Loop(CommitError::NoSpace { .. }))), "{refused:?}");
    assert_eq!(stored(&store, &row_key), None);
    apply(&mut store, vec![cells(row(2, None))]).unwrap();
    assert_eq!(stored(&store, &row_key), Some(row(2, None).encode().into()));
}

/// The model: for each CQL partition, the timestamp of its range tombstone and its rows.
type Model = BTreeMap<u8, (Option<i64>, Vec<u8>)>;

fn model() -> impl Strategy<Value = Model> {
    let rows = prop::collection::btree_set(1..6_u8, 0..5);
    let partition = (prop::option::of(1..9_i64), rows)
        .prop_map(|(head, rows)| (head, rows.into_iter().collect()));
    prop::collection::btree_map(0..5_u8, partition, 0..5)
}

/// Generates a range bound: the table's edge, before or after a row, or the start of a partition.
fn bound() -> impl Strategy<Value = Option<Bytes>> {
    prop_oneof![
        1 => Just(None),
        1 => (0..5_u8).prop_map(|number| Some(partition(number).as_bytes().clone())),
        4 => (0..5_u8, 1..6_u8, any::<bool>()).prop_map(|(number, row, is_behind)| {
            let mut key = partition(number).row(&[row]).as_bytes().to_vec();
            key.extend(is_behind.then_some(0));
            Some(key.into())
        }),
    ]
}

proptest! {
    #[test]
    fn pages_hold_their_rows_and_all_relevant_range_tombstones(
        model in model(), start in bound(), end in bound(), is_reverse: bool, rows_max in 1..8_u32,
    ) {
        let mut store = Store::new(1);
        for (number, (head, rows)) in &model {
            let partition = partition(*number);
            let mut changes: Vec<_> =
                rows.iter().map(|row| cell(&partition.row(&[*row]), 1, "x")).collect();
            changes.extend(head.map(|head| cover(&partition, &covered(b"", None, head))));
            store.stamp_all(changes, SafeRule).unwrap();
        }
        let start = start.unwrap_or_else(|| TABLE_EPOCH.range().start().clone());
        let end = end.unwrap_or_else(|| TABLE_EPOCH.range().end().unwrap().clone());
        let range = KeyRange::between(start, end);
        let order = if is_reverse { Order::Reverse } else { Order::Forward };
        let mut rows: Vec<(u8, Bytes)> = Vec::new();
        for (number, (_, of_partition)) in &model {
            let key_of = |row: &u8| Bytes::from(partition(*number).row(&[*row]));
            let keys = of_partition.iter().map(key_of);
            rows.extend(keys.map(|key| (*number, key)).filter(|(_, key)| range.contains(key)));
        }
        if is_reverse {
            rows.reverse();
        }
        let has_more = rows.len() > rows_max as usize;
        rows.truncate(rows_max as usize);
        let ReplicaPage { heads, rows: found, has_more: more_found } =
            reader(&store.disk).reader().fetch_range(Lww, &range, order, rows_max).unwrap();
        let keys = |rows: Vec<(u8, Bytes)>| rows.into_iter().map(|(_, key)| key).collect::<Vec<_>>();
        prop_assert_eq!(found.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), keys(rows.clone()));
        prop_assert_eq!(more_found, has_more);
        // Another replica may have a row at any key up to the page's last row, so the page needs
        // the range tombstones of all those keys.
        let heads: BTreeMap<Bytes, Ranges> = heads.into_iter().collect();
        for (number, (head, _)) in &model {
            let prefix = partition(*number).as_bytes().clone();
            let last = rows.last().map(|(_, key)| key).filter(|_| has_more);
            let is_looked_at = (1..6_u8).map(|row| partition(*number).row(&[row])).any(|key| {
                let is_reached = last.is_none_or(|last| match order {
                    Order::Forward => key.as_bytes() <= last,
                    Order::Reverse => key.as_bytes() >= last,
                });
                range.contains(key.as_bytes()) && is_reached
            });
            let expected = head.map(|head| covered(b"", None, head));
            if is_looked_at {
                prop_assert_eq!(heads.get(&prefix), expected.as_ref(), "partition {}", number);
            } else if let Some(found) = heads.get(&prefix) {
                prop_assert_eq!(Some(found), expected.as_ref());
            }
        }
    }
}

#[test]
fn pages_of_siblings_tables_have_no_range_tombstones() {
    let mut store = Store::new(1);
    store.stamp_all(vec![versioned(1, insert("x"))], SafeRule).unwrap();
    let replica = reader(&store.disk);
    let page = replica.reader().fetch_range(Siblings, &KeyRange::all(), Order::Forward, 9).unwrap();
    assert_eq!((page.heads.len(), page.rows.len()), (0, 1));
    let misread = replica.reader().fetch_range(Lww, &KeyRange::all(), Order::Forward, 9);
    assert_eq!(misread, Err(FetchFailure), "a row of the other kind is damage");
}
