//! Compares stamps and merges of encoded rows with those of decoded rows.

use proptest::prelude::*;

use super::super::samples::{minter, siblings};
use super::super::{
    CellWrite, Change, ClientId, ListEnd, Origin, Replaceable, Stamped, apply, stamp,
};
use super::*;

fn edit() -> impl Strategy<Value = (u32, CellEdit)> {
    (0..19_u8, 0..6_u8, any::<bool>()).prop_map(|(kind, number, is_set)| {
        let bytes = Bytes::from(vec![number]);
        let value = is_set.then(|| bytes.clone());
        match kind {
            0 => (1, CellEdit::Value(value)),
            1 => (2, CellEdit::Clear),
            2 => (2, CellEdit::Element { path: bytes, value: None }),
            3 => (3, CellEdit::RemoveValue(bytes)),
            4 => (3, CellEdit::PutAt { index: number.into(), value }),
            5 => (4, CellEdit::Add(number.into())),
            6..9 => (3, CellEdit::Push(ListEnd::Back, bytes)),
            9..12 => (5 + u32::from(number % 3), CellEdit::Value(value)),
            12 => (3, CellEdit::Value(None)),
            13 => (number.into(), CellEdit::Forget),
            _ => (2, CellEdit::Element { path: bytes.clone(), value: Some(bytes) }),
        }
    })
}

fn write() -> impl Strategy<Value = Write> {
    let expiry = prop::option::of(1..9_i64);
    let sent = prop::option::of((0..2_u64, 0..99_i64));
    let parts = (prop::collection::vec(edit(), 0..4), 0..16, expiry, 0..99_i64, sent);
    parts.prop_map(|(mut edits, kind, expiry, write_time, sent)| {
        edits.sort_by_key(|(column, _)| *column);
        let row = match kind {
            0 => RowEdit::Delete,
            2..5 => RowEdit::Insert,
            _ => RowEdit::Update,
        };
        if row == RowEdit::Delete {
            edits.clear();
        }
        let expiry = expiry.map_or(Expiry::Never, Expiry::At);
        let sent = if kind == 1 { None } else { sent };
        let origin = sent.map(|(client, timestamp_us)| Origin {
            client: ClientId(client),
            timestamp_us,
            arrived_us: 4,
            clock: None,
        });
        let has_context = kind == 1;
        let new = CellWrite::new(row, true);
        let cells =
            CellWrite { edits, expiry, has_context, origin, replaceable: Replaceable::All, ..new };
        Write { now: 4, ..Write::blind(Change::from(cells), write_time) }
    })
}

fn stored(row: &Siblings) -> (Vec<u8>, Option<Garbage>) {
    (row.encode(), Garbage::of_siblings(row))
}

/// Stamps the encoded row, checks the result against that of the decoded one, and returns it.
fn checked_stamp(whole: &Siblings, mut write: Write, store: u128) -> Option<Siblings> {
    let expected = stamp(Some(whole), &write, &mut minter(store));
    let bytes = Bytes::from(whole.encode());
    let (part, skipped) = Skipped::for_stamp(&bytes, &write).unwrap();
    assert_eq!(part.memory() + skipped.memory(), whole.memory());
    assert_eq!(write.is_contested_in(&part), write.is_contested_in(whole));
    skipped.precede(&mut write);
    let rest = |stamped: Stamped| Stamped { row: Siblings::default(), ..stamped };
    let found = stamp(Some(&part), &write, &mut minter(store));
    assert_eq!(
        found.map(|stamped| (
            (skipped.encode(&stamped.row), skipped.garbage(&stamped.row)),
            rest(stamped)
        )),
        expected.clone().map(|stamped| (stored(&stamped.row), rest(stamped)))
    );
    expected.ok().map(|stamped| stamped.row)
}

/// Like [`checked_stamp`], for a merge.
fn checked_merge(local: Option<&Siblings>, incoming: &Siblings, store: u128) -> Siblings {
    let expected = apply(local, incoming, false, &mut minter(store));
    let bytes = local.map(|row| Bytes::from(row.encode()));
    let encoded = EncodedRow::check(incoming.encode().into()).unwrap();
    let (own, theirs, skipped) = Skipped::for_merge(bytes.as_ref(), &encoded).unwrap();
    let found = apply(own.as_ref(), &theirs, false, &mut minter(store));
    assert_eq!(Siblings::decode(&skipped.encode(&found.row).into()).as_ref(), Ok(&expected.row));
    assert_eq!(skipped.garbage(&found.row), Garbage::of_siblings(&expected.row));
    assert_eq!((found.changed, found.duplicate_dots), (expected.changed, expected.duplicate_dots));
    assert_eq!(found.row == theirs, expected.row == *incoming);
    expected.row
}

proptest! {
    #[test]
    fn replicas_that_stamp_and_merge_bytes_get_the_same_rows_as_by_decoding(
        steps in prop::collection::vec((write(), 0..3_usize, 0..3_usize, 0..8_u8), 1..60),
    ) {
        let mut rows = [(); 3].map(|()| Siblings::default());
        for (mut write, at, other, kind) in steps {
            let Some(cells) = write.change.as_cells_mut() else { unreachable!() };
            match kind {
                0 => cells.found = Some(rows[other].clone()),
                1 => cells.replaceable = Replaceable::Covered(rows[other].vector().clone()),
                2 => cells.replaceable = Replaceable::Unknown,
                3 => write.context = rows[at].vector().clone(),
                _ => {
                    let local = Some(&rows[at]).filter(|row| !row.is_unwritten());
                    rows[at] = checked_merge(local, &rows[other], at as u128);
                }
            }
            if let Some(row) = checked_stamp(&rows[at], write, at as u128) {
                rows[at] = row;
            }
        }
    }

    #[test]
    fn a_merge_of_any_rows_gives_the_same_row_as_by_decoding(
        mut local in siblings(), mut incoming in siblings(), common in siblings(),
    ) {
        local.merge(&common);
        incoming.merge(&common);
        checked_merge(Some(&local), &incoming, 1);
        checked_merge(None, &incoming, 1);
    }

    #[test]
    fn a_malformed_row_is_refused_as_by_the_decoder(
        mut row in siblings(), write in write(), byte in prop_oneof![0..4_u8, any::<u8>()],
    ) {
        row = stamp(Some(&row), &write, &mut minter(7)).map_or(row, |stamped| stamped.row);
        let sound = EncodedRow::check(row.encode().into()).unwrap();
let other = adding(0..1);
        let content = unseal(sound.as_bytes()).unwrap();
        for at in 0..content.len() {
            let mut bytes = content.to_vec();
            bytes[at] = byte;
            seal(&mut bytes);
            let bytes = Bytes::from(bytes);
            let expected = Siblings::decode(&bytes)
                .map(|row| (Garbage::of_siblings(&row), row.is_removal(), row.vector().clone()));
            let error = expected.as_ref().err().copied();
            prop_assert_eq!(Skipped::for_stamp(&bytes, &other).err(), error);
            prop_assert_eq!(Skipped::for_merge(Some(&bytes), &sound).err(), error);
            let found = EncodedRow::check(bytes);
            let found = found.map(|row| (row.garbage(), row.is_removal(), row.vector()));
            prop_assert_eq!(found, expected);
        }
    }
}

/// Returns a write that adds these keys to a set.
fn adding(keys: Range<usize>) -> Write {
    let element = |key: usize| {
        (2, CellEdit::Element { path: key.to_string().into(), value: Some(Bytes::new()) })
    };
    let edits = keys.map(element).collect();
    let cells = CellWrite { edits, ..CellWrite::new(RowEdit::Update, false) };
    Write::blind(Change::from(cells), 1)
}

fn set_of(len: usize) -> Bytes {
    stamp(None, &adding(0..len), &mut minter(1)).unwrap().row.encode().into()
}

#[test]
fn a_small_change_decodes_few_cells_unless_the_row_is_near_a_limit() {
    let row = set_of(1_000);
    let decoded = |write| Skipped::for_stamp(&row, &write).unwrap().0.versions().len();
    assert_eq!([999..1_001, 1_000..CELLS_MAX + 1].map(adding).map(decoded), [1, 1_000]);
}

#[test]
fn the_allocations_of_a_small_change_do_not_depend_on_the_row() {
    let counts = [10, 1_000].map(|len| {
        let row = set_of(len);
        let write = adding(5..6);
        let mut sent = Bytes::new();
        let stamping = allocation_counter::measure(|| {
            let (part, skipped) = Skipped::for_stamp(&row, &write).unwrap();
            sent = skipped.encode(&stamp(Some(&part), &write, &mut minter(1)).unwrap().row).into();
        });
        let merging = allocation_counter::measure(|| {
            let sent = EncodedRow::check(sent).unwrap();
            let (own, theirs, _) = Skipped::for_merge(Some(&row), &sent).unwrap();
            assert_eq!(apply(own.as_ref(), &theirs, false, &mut minter(2)).row, theirs);
        });
        (stamping.count_total, merging.count_total)
    });
    assert_eq!(counts, [(12, 4); 2]);
}
