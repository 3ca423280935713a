//! Tests the repair of unreadable rows with data from another replica.

use bytes::Bytes;
use repair::cells::{self, Expiry, Ranges, WriteStamp, merge_encoded};
use repair::version::{SafeRule, Siblings, Write};
use ring::Token;
use schema::{PartitionPrefix, TableEpoch};
use starling_server::replica::{IncomingRow, RepairRows, WriteFailure};

use super::store::{Refused, Store, insert, key};

fn repaired_count(store: &Store) -> u64 {
    store.counters.repaired_rows.get()
}

#[test]
fn an_unreadable_siblings_row_is_repaired_with_a_fresh_actor_epoch() {
    let (mut mine, mut theirs) = (Store::new(1), Store::new(2));
    let lost = mine.stamp(key(1), insert("x"), SafeRule).unwrap().row;
    theirs.apply(key(1), lost.clone(), SafeRule).unwrap();
    let overwrite = Write { context: lost.vector().clone(), ..insert("x") };
    let row = theirs.stamp(key(1), overwrite, SafeRule).unwrap().row;
    let mut bytes = lost.encode();
    bytes[4] ^= 0x10;
    mine.plant(&key(1), Some(bytes.into()));
    mine.apply(key(1), row.clone(), SafeRule).unwrap();
    let found = mine.row(&key(1)).unwrap();
    assert_eq!(found.versions(), row.versions());
    let own = |row: &Siblings| {
        row.vector().actors().filter(|it| it.store.is_writer_of(mine.id())).count()
    };
    assert_eq!((own(&row), own(&found)), (1, 2), "the repair takes a fresh actor epoch");
    assert_eq!(repaired_count(&mine), 1);
    mine.apply(key(1), row, SafeRule).unwrap();
    assert_eq!(
        (mine.row(&key(1)), repaired_count(&mine)),
        (Some(found), 1),
        "the row is healthy now"
    );
}

#[test]
fn an_io_error_does_not_trigger_a_repair() {
    let (mut mine, mut theirs) = (Store::new(1), Store::new(2));
    let row = theirs.stamp(key(1), insert("x"), SafeRule).unwrap().row;
    mine.disk.set_reads_fail(true);
    let refused = mine.apply(key(1), row, SafeRule);
    assert_eq!(refused, Err(Refused::Copy(WriteFailure::Damaged)));
    mine.disk.set_reads_fail(false);
    assert_eq!((mine.row(&key(1)), repaired_count(&mine)), (None, 0));
}

fn cell(column: u32, timestamp: i64) -> cells::Row {
    let mut row = cells::Row::default();
    let stamp = WriteStamp { timestamp, operation: 1 };
    row.set(column, stamp, Expiry::Never, Some(Bytes::from_static(b"x")));
    row
}

fn repair_pieces<const N: usize>(store: &mut Store, key: &Bytes, pieces: [Vec<u8>; N]) {
    let read = |piece: Vec<u8>| IncomingRow::read(key.clone(), piece.into());
    let rows = pieces.map(|piece| read(piece).expect("it was just encoded")).into();
    let repair_rows = RepairRows { apply: store.apply_mutation(rows, SafeRule) };
    store.committer.run(repair_rows).expect("the store is sound").expect("it is there");
}

#[test]
fn repairing_poisoned_cells_keeps_their_readable_part() {
    let mut store = Store::new(1);
    let (readable, incoming) = (cell(1, 5), cell(2, 3));
    let poisoned = merge_encoded(Some(&readable.encode()), [&b"\x11 no operand"[..]]);
    store.plant(&key(1), Some(poisoned.into()));
    repair_pieces(&mut store, key(1).as_bytes(), [incoming.encode()]);
    let mut both = readable;
    both.merge(&incoming);
    assert_eq!(store.stored(key(1).as_bytes()).unwrap(), both.encode());
    assert_eq!(repaired_count(&store), 1);
    repair_pieces(&mut store, key(1).as_bytes(), [cell(3, 4).encode()]);
    both.merge(&cell(3, 4));
    assert_eq!(store.stored(key(1).as_bytes()).unwrap(), both.encode());
    assert_eq!(repaired_count(&store), 1, "healthy cells need no repair");
}

#[test]
fn damaged_cells_and_range_tombstones_are_repaired() {
    let mut store = Store::new(1);
    let mut damaged = cell(1, 5).encode();
    damaged[7] ^= 1;
    store.plant(&key(1), Some(damaged.into()));
    repair_pieces(&mut store, key(1).as_bytes(), [cell(2, 3).encode()]);
    assert_eq!(store.stored(key(1).as_bytes()).unwrap(), cell(2, 3).encode());
    let table_epoch = TableEpoch { table: 2, epoch: 1 };
    let prefix = PartitionPrefix::new(table_epoch, Token::new(1), b"p");
    let mut ranges = Ranges::default();
    ranges.cover(Bytes::new(), None, 7);
    let mut damaged = ranges.encode();
    damaged[3] ^= 1;
    store.plant(&prefix.row(&[]), Some(damaged.into()));
    repair_pieces(&mut store, prefix.as_bytes(), [ranges.encode()]);
    assert_eq!(store.stored(prefix.as_bytes()).unwrap(), ranges.encode());
    assert_eq!(repaired_count(&store), 2);
}

#[test]
fn all_pieces_of_a_row_are_kept_whether_it_is_new_sound_or_damaged() {
    let sound = cell(1, 1).encode();
    let poisoned = merge_encoded(Some(&sound), [&b"\x11 no operand"[..]]);
    let pieces = [cell(1, 5).encode(), cell(2, 3).encode(), cell(3, 4).encode()];
    let whole = merge_encoded(None, pieces.iter().map(Vec::as_slice));
    for before in [None, Some(sound), Some(poisoned)] {
        let mut store = Store::new(1);
        store.plant(&key(1), before.clone().map(Bytes::from));
        repair_pieces(&mut store, key(1).as_bytes(), pieces.clone());
        assert_eq!(store.stored(key(1).as_bytes()).unwrap(), whole, "{before:?}");
    }
}
