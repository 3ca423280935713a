//! Examples of the rules. `tests/version/merge_model` checks them in random networks.

use super::super::samples::minter;
use super::super::{Change, SiblingLimits, VersionVector, stamp, stamp_after};
use super::*;
use crate::expiry::{ExpiryRules, RowGarbage, drop_expired};
use crate::pieces::pieces;
use crate::tombstone::is_removed;

const NAME: u32 = 1;
const LIST: u32 = 2;
const MAP: u32 = 3;
const HITS: u32 = 4;

fn cells(row: RowEdit, edits: impl IntoIterator<Item = (u32, CellEdit)>) -> CellWrite {
    CellWrite { edits: edits.into_iter().collect(), ..CellWrite::new(row, true) }
}

fn update(edits: impl IntoIterator<Item = (u32, CellEdit)>) -> CellWrite {
    cells(RowEdit::Update, edits)
}

fn set(text: &str) -> CellWrite {
    update([(NAME, CellEdit::Value(Some(text.to_owned().into())))])
}

fn add(delta: impl Into<i128>) -> CellWrite {
    update([(HITS, CellEdit::Add(delta.into()))])
}

fn push(text: &'static str) -> (u32, CellEdit) {
    (LIST, CellEdit::Push(ListEnd::Back, text.into()))
}

fn entry(key: &'static str, value: Option<&'static str>) -> (u32, CellEdit) {
    (MAP, CellEdit::Element { path: key.into(), value: value.map(Bytes::from) })
}

fn write(cells: CellWrite, write_time: i64) -> Write {
    Write::blind(Change::from(cells), write_time)
}

fn with_context(cells: CellWrite, context: &VersionVector) -> Write {
    Write { context: context.clone(), ..write(CellWrite { has_context: true, ..cells }, 1) }
}

/// Stamps a write on store `store`, whose clock shows `time`.
fn after(row: &Siblings, store: u128, time: i64, cells: CellWrite) -> Siblings {
    stamp(Some(row), &write(cells, time), &mut minter(store)).unwrap().row
}

fn first(store: u128, time: i64, cells: CellWrite) -> Siblings {
    after(&Siblings::default(), store, time, cells)
}

fn joined(mut one: Siblings, other: &Siblings) -> Siblings {
    one.merge(other);
    one
}

/// The live value or the live elements of a column, as text.
fn text(row: &Row, column: u32, now: i64) -> String {
    let cells =
        row.cell(column, now).into_iter().chain(row.elements(column, now).map(|(_, cell)| cell));
    cells.map(|cell| String::from_utf8_lossy(cell.value.as_ref().unwrap())).collect()
}

fn shown(row: &Siblings, column: u32) -> String {
    text(&row.fold(), column, 0)
}

fn hidden(row: &Siblings, column: u32) -> Vec<String> {
    row.hidden_values(&row.fold(), column, 0).iter().map(|row| text(row, column, 0)).collect()
}

fn count(row: &Siblings) -> Option<i64> {
    Some(i64::from_be_bytes(row.fold().cell(HITS, 0)?.value.as_deref()?.try_into().unwrap()))
}

#[test]
fn a_later_write_wins_although_its_clock_is_behind() {
    let found = Some(first(1, 9_000, set("old")));
    let row = first(2, 5, CellWrite { found, ..set("new") });
    assert_eq!((shown(&row, NAME), row.versions().len()), ("new".to_owned(), 1));
    assert_eq!(row.versions()[0].write_time, 9_001);
}

#[test]
fn concurrent_values_stay_readable_until_the_cell_is_written_again() {
    let rows = [(1, 10, "a"), (2, 30, "c"), (3, 20, "b"), (4, 5, "c")];
    let rows = rows.map(|(store, time, value)| first(store, time, set(value)));
    let row = rows.iter().fold(Siblings::default(), joined);
    assert_eq!((shown(&row, NAME), hidden(&row, NAME)), ("c".into(), vec!["b".into(), "a".into()]));
    let conflicts = row.conflicts(&|_| true, 0);
    let times: Vec<_> = conflicts.writes.iter().map(|version| version.write_time).collect();
    assert_eq!((conflicts.columns, times), ([NAME].into(), vec![30, 20, 10]));
    assert!(row.conflicts(&|column| column != NAME, 0).writes.is_empty());
    let stamped = stamp(Some(&row), &write(set("d"), 1), &mut minter(1)).unwrap();
    assert_eq!((stamped.row.versions().len(), stamped.hidden_replaced), (1, 2));
}

#[test]
fn an_insert_and_its_retry_show_a_list_once_and_are_no_conflict() {
    let list = |last| update([(LIST, CellEdit::Value(None)), push("a"), push(last)]);
    let retried = joined(first(1, 10, list("b")), &first(2, 11, list("b")));
    assert_eq!((shown(&retried, LIST), hidden(&retried, LIST)), ("ab".to_owned(), vec![]));
    let other = joined(first(1, 10, list("b")), &first(2, 11, list("c")));
    assert_eq!((shown(&other, LIST), hidden(&other, LIST)), ("ac".into(), vec!["ab".into()]));
    assert_eq!(other.conflicts(&|_| true, 0).writes.len(), 2);
}

#[test]
fn concurrent_appends_with_equal_times_both_stay() {
    let row = joined(first(1, 7, update([push("a")])), &first(2, 7, update([push("a")])));
    assert_eq!(shown(&row, LIST), "aa");
}

#[test]
fn list_edits_refer_to_the_list_before_the_statement() {
    let row = first(1, 9, update(["a", "b", "c", "b"].map(push)));
    let put = |index| (LIST, CellEdit::PutAt { index, value: Some("x".into()) });
    let edits = [(LIST, CellEdit::RemoveValue("b".into())), put(2), push("b")];
    assert_eq!(shown(&after(&row, 2, 1, update(edits)), LIST), "axb");
    let refused = stamp(Some(&row), &write(update([put(4)]), 1), &mut minter(1));
    assert_eq!(refused, Err(StampError::ListIndex { column: LIST, index: 4, len: 4 }));
}

#[test]
fn a_removed_element_leaves_nothing_and_an_absent_one_changes_nothing() {
    let row = first(1, 1, update([entry("k", Some("v")), entry("l", Some("w"))]));
    let removed = after(&row, 1, 2, update([entry("k", Some("x")), entry("k", None)]));
    assert_eq!((shown(&removed, MAP), removed.versions().len()), ("w".to_owned(), 1));
    let again = stamp(Some(&removed), &write(update([entry("k", None)]), 3), &mut minter(1));
    assert_eq!(again, Ok(Stamped::unchanged(removed)));
}

#[test]
fn a_context_replaces_only_what_it_covers_and_what_its_batch_has_written() {
    let seen = first(1, 1, set("seen"));
    let row = joined(seen.clone(), &first(2, 2, set("unseen")));
    let mine =
        stamp(Some(&row), &with_context(set("mine"), seen.vector()), &mut minter(1)).unwrap();
    assert_eq!(hidden(&mine.row, NAME), ["unseen"]);
    let second = with_context(set("second"), seen.vector());
    let row =
        stamp_after(Some(&mine.row), &second, &[mine.dot.unwrap()], &mut minter(1)).unwrap().row;
    assert_eq!((shown(&row, NAME), hidden(&row, NAME)), ("second".into(), vec!["unseen".into()]));
    assert_eq!(stamp(None, &second, &mut minter(3)), Err(StampError::MissingHistory));
}

#[test]
fn outdated_contexts_cannot_pile_up_values_without_bound() {
    let limits = SiblingLimits { max: 3, ..SiblingLimits::default() };
    let blind = Write { limits, ..with_context(set("v"), &VersionVector::default()) };
    let again =
        |row: Siblings, _| stamp(Some(&row), &blind, &mut minter(1)).map(|stamped| stamped.row);
    let full = (0..3).try_fold(Siblings::default(), again).unwrap();
    assert_eq!(again(full.clone(), 0), Err(StampError::TooManyValues { values: 3 }));
    assert_eq!(after(&full, 1, 1, set("w")).versions().len(), 1);
}

#[test]
fn a_row_at_its_size_limit_can_shrink_but_not_grow() {
    let row = first(1, 1, set(&"x".repeat(100)));
    let limits = SiblingLimits { bytes_max: 50, ..SiblingLimits::default() };
    let stamp = |cells| stamp(Some(&row), &Write { limits, ..write(cells, 2) }, &mut minter(1));
    assert!(matches!(stamp(update([push("a")])), Err(StampError::TooLong { .. })));
    assert!(stamp(set(&"x".repeat(90))).is_ok() && stamp(cells(RowEdit::Delete, [])).is_ok());
}

#[test]
fn a_write_removes_what_is_left_of_dropped_columns() {
    let row = after(&after(&first(1, 1, add(5)), 2, 2, cells(RowEdit::Delete, [])), 1, 3, add(1));
    let row = after(&row, 1, 4, update([push("a"), (HITS, CellEdit::Forget)]));
    assert_eq!(row.cells().map(|(_, cell)| cell.column).collect::<Vec<_>>(), [LIST]);
}

#[test]
fn a_delete_removes_exactly_the_increments_that_it_has_seen() {
    let five = first(1, 1, add(5));
    let deleted = after(&five, 2, 2, cells(RowEdit::Delete, []));
    assert!(count(&deleted).is_none() && deleted.is_removal());
    assert!(is_removed(&deleted.encode().into(), 0));
    assert_eq!(count(&joined(deleted.clone(), &after(&five, 1, 3, add(2)))), Some(2));
    assert_eq!(count(&after(&deleted, 1, 3, add(0))), Some(0));
}

#[test]
fn a_counter_stays_in_the_range_of_bigint_unless_increments_are_concurrent() {
    let full = first(1, 1, add(i64::MAX));
    let refused = stamp(Some(&full), &write(add(1), 2), &mut minter(2));
    assert_eq!(refused, Err(StampError::CounterRange { column: HITS }));
    let unchecked = after(&full, 2, 2, update([(HITS, CellEdit::AddUnchecked(3))]));
    assert_eq!(count(&after(&unchecked, 2, 3, add(-4))), Some(i64::MAX - 1));
    let over = joined(full, &first(2, 1, add(3)));
    assert_eq!(over.fold().cell(HITS, 0).unwrap().value.as_ref().unwrap().len(), 16);
    assert_eq!(count(&after(&after(&over, 3, 2, add(-1)), 3, 3, add(-2))), Some(i64::MAX));
}

#[test]
fn expiry_keeps_nulls_resets_and_winners_that_hide_a_live_value() {
    let until = |at, cells| CellWrite { expiry: Expiry::At(at), ..cells };
    let long = "x".repeat(100);
    let row = after(&first(1, 1, add(5)), 1, 2, cells(RowEdit::Delete, []));
    let row = after(&row, 1, 3, update([(LIST, CellEdit::Value(None))]));
    let row = after(&row, 1, 20, until(100, update([entry("k", Some("v"))])));
    let row =
        joined(after(&row, 1, 30, until(100, set(&long))), &first(2, 5, until(200, set("b"))));
    assert_eq!(text(&row.fold(), NAME, 150), "", "the expired winner hides the other value");
    let stored = Bytes::from(row.encode());
    assert_eq!(RowGarbage::of(&stored, &ExpiryRules::default(), 0).drop_at, Some(100));
    let columns = |now| {
        let row = Siblings::decode(&drop_expired(&stored, now, &[])?.into()).unwrap();
        Some(row.cells().map(|(_, cell)| cell.column).collect::<Vec<_>>())
    };
    assert_eq!(columns(99), None);
    assert_eq!(columns(150), Some(vec![HITS, LIST, NAME, NAME]));
    assert_eq!(columns(200), Some(vec![HITS, LIST]));
}

#[test]
fn a_replica_that_gets_a_row_in_pieces_has_each_reset_before_it_drops_the_shard() {
    let large = |store| update([entry(["a", "b"][store], Some("0123456789012345678901234567890"))]);
    let counted = first(1, 1, add(5));
    let row = after(&counted, 2, 2, cells(RowEdit::Delete, []));
    let row = after(&after(&row, 1, 3, large(0)), 2, 4, large(1));
    let pieces = pieces(&row.encode().into(), 40);
    assert!(pieces.len() > 1);
    let mut replica = counted;
    for piece in pieces {
        replica.merge(&Siblings::decode(&piece).unwrap());
        let incremented = joined(after(&replica, 1, 9, add(1)), &row);
        assert_eq!(count(&incremented), Some(1));
    }
    assert_eq!(replica, row);
}

#[test]
fn a_row_with_the_most_cells_can_be_changed_but_not_grow() {
    let row = first(1, 1, update(std::iter::repeat_n(push("a"), CELLS_MAX - 1)));
    let row = after(&row, 1, 2, set("a"));
    let refused = stamp(Some(&row), &write(update([push("b")]), 3), &mut minter(1));
    assert_eq!(refused, Err(StampError::TooManyCells { cells: CELLS_MAX + 1 }));
    assert_eq!(shown(&after(&row, 2, 3, set("b")), NAME), "b");
}

#[test]
fn expired_elements_do_not_count_towards_the_limit_of_cells() {
    let full = update(std::iter::repeat_n(push("a"), CELLS_MAX));
    let row = first(1, 1, CellWrite { expiry: Expiry::At(100), ..full });
    let pushed = |now| {
        let write = Write { now, ..write(update([push("b")]), 3) };
        stamp(Some(&row), &write, &mut minter(1)).map(|stamped| stamped.changed)
    };
    assert_eq!(pushed(99), Err(StampError::TooManyCells { cells: CELLS_MAX + 1 }));
    assert_eq!(pushed(100), Ok(true));
}

#[test]
fn the_cells_of_a_dropped_column_go_like_expired_ones() {
    let row = after(&first(1, 1, add(5)), 1, 2, set("kept"));
    let stored = Bytes::from(row.encode());
    let dropped = vec![HITS];
    let rest = Siblings::decode(&drop_expired(&stored, 0, &dropped).unwrap().into()).unwrap();
    let rules = ExpiryRules { dropped, is_indexed: false };
    assert_eq!(RowGarbage::of(&stored, &rules, 0).drop_at, Some(i64::MIN));
    assert_eq!(rest.cells().map(|(_, cell)| cell.column).collect::<Vec<_>>(), [NAME]);
    assert_eq!(joined(row, &rest), rest);
}

#[test]
fn a_store_that_finds_its_own_later_increments_continues_under_a_new_actor() {
    let rolled_back = first(1, 1, add(1));
    let later = after(&rolled_back, 1, 2, add(10));
    let write = write(CellWrite { found: Some(later.clone()), ..add(100) }, 3);
    let mut minter = minter(1);
    minter.epochs.0 += 1;
    let row = stamp(Some(&rolled_back), &write, &mut minter).unwrap().row;
    assert_eq!((count(&joined(later, &row)), row.vector().len()), (Some(111), 2));
}

/// Each crash of a replica adds an actor, with a shard of every counter that it increments.
#[test]
fn the_shards_of_many_actors_do_not_use_up_the_cells_of_a_row() {
    let add_to_all = || update((HITS..HITS + 10).map(|column| (column, CellEdit::Add(1))));
    let rows: Vec<_> = (1..=10_000).map(|store| first(store, 1, add_to_all())).collect();
    let vector = rows.iter().flat_map(|row| row.vector().dots()).collect();
    let versions = rows.iter().flat_map(Siblings::versions).cloned().collect();
    let row = after(&Siblings::from_parts(vector, versions, 0).unwrap(), 10_001, 2, add_to_all());
    assert!(row.versions().len() > CELLS_MAX);
    let hits = |row: &Siblings| row.fold().cell(HITS, 0).unwrap().value.clone().unwrap();
    assert_eq!(hits(&row)[..], 10_001_i64.to_be_bytes());
    let deleted = after(&row, 10_002, 3, cells(RowEdit::Delete, []));
    assert_eq!(hits(&after(&deleted, 10_003, 4, add_to_all()))[..], 1_i64.to_be_bytes());
}
