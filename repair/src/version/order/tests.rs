//! The rule against a model: the statements of one client, executed one by one in the order in which
//! it sent them.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::super::samples::minter;
use super::super::{
    CellEdit, CellWrite, Change, ListEnd, Replaceable, VersionVector, Write, stamp,
};
use super::*;
use crate::renumber::renumber;

const VALUE: u32 = 1;
const MAP: u32 = 2;
const LIST: u32 = 3;

const SECOND_US: i64 = 1_000_000;

/// What a client reads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Shown {
    has_marker: bool,
    value: Option<Bytes>,
    map: BTreeMap<Bytes, Bytes>,
    list: Vec<Bytes>,
}

impl Shown {
    fn of(row: &Siblings) -> Self {
        let folded = row.fold();
        let elements = |column| {
            folded
                .elements(column, 0)
                .filter_map(|(path, cell)| Some((path.clone(), cell.value.clone()?)))
        };
        Self {
            has_marker: row.versions().iter().any(|version| !version.is_cell()),
            value: folded.cell(VALUE, 0).and_then(|cell| cell.value.clone()),
            map: elements(MAP).collect(),
            list: elements(LIST).map(|(_, value)| value).collect(),
        }
    }

    fn execute(&mut self, cells: &CellWrite) {
        match cells.row {
            RowEdit::Update => {}
            RowEdit::Insert => self.has_marker = true,
            RowEdit::Delete => *self = Self::default(),
        }
        for (column, edit) in cells.edits.clone() {
            match edit {
                CellEdit::Value(_) if column == LIST => self.list.clear(),
                CellEdit::Value(value) => self.value = value,
                CellEdit::Clear => self.map.clear(),
                CellEdit::Element { path, value: Some(value) } => _ = self.map.insert(path, value),
                CellEdit::Element { path, value: None } => _ = self.map.remove(&path),
                CellEdit::Push(ListEnd::Back, value) => self.list.push(value),
                CellEdit::Push(ListEnd::Front, value) => self.list.insert(0, value),
                other => unreachable!("the model has no {other:?}"),
            }
        }
    }
}

/// Returns the statement of a kind. `number` makes its values unique.
fn statement(kind: u8, number: usize) -> CellWrite {
    let value = Bytes::from(number.to_string());
    let set = (VALUE, CellEdit::Value(Some(value.clone())));
    let entry = |value| (MAP, CellEdit::Element { path: vec![kind % 2].into(), value });
    let push = |end| (LIST, CellEdit::Push(end, value.clone()));
    let (row, edits) = match kind {
        0 => (RowEdit::Delete, vec![]),
        1 => (RowEdit::Insert, vec![set]),
        2 => (RowEdit::Update, vec![set]),
        3 => (RowEdit::Update, vec![(VALUE, CellEdit::Value(None))]),
        4 | 5 => (RowEdit::Update, vec![entry(Some(value.clone()))]),
        6 | 7 => (RowEdit::Update, vec![entry(None)]),
        8 => (RowEdit::Insert, vec![(MAP, CellEdit::Clear), entry(Some(value.clone()))]),
        9 => (RowEdit::Update, vec![(LIST, CellEdit::Value(None)), push(ListEnd::Back)]),
        10 => (RowEdit::Update, vec![push(ListEnd::Front)]),
        _ => (RowEdit::Update, vec![push(ListEnd::Back)]),
    };
    CellWrite { edits, replaceable: Replaceable::All, ..CellWrite::new(row, false) }
}

/// Stamps a statement on store `store`. The origin is the client, its timestamp and the arrival.
fn after(row: &Siblings, store: u128, cells: CellWrite, origin: (u64, i64, i64)) -> Siblings {
    let (client, timestamp_us, arrived_us) = origin;
    let origin = Some(Origin { client: ClientId(client), timestamp_us, arrived_us, clock: None });
    let change = Change::from(CellWrite { origin, ..cells });
    let write = Write::blind(change, arrived_us);
    stamp(Some(row), &write, &mut minter(store)).unwrap().row
}

/// Executes statements one after the other, each given by its kind and its origin.
fn in_turn(statements: impl IntoIterator<Item = (u8, (u64, i64, i64))>) -> Siblings {
    statements.into_iter().enumerate().fold(Siblings::default(), |row, (number, (kind, origin))| {
        after(&row, 1, statement(kind, number), origin)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5_000))]

    /// Each statement has a kind, a delay, a replica, and the replicas that its read reaches.
    #[test]
    fn pipelined_statements_end_as_if_executed_in_order(
        sent in prop::collection::vec((0..13_u8, 0..30_i64, 0..3_usize, 0..8_u8), 1..14),
        node_skews_us in prop::array::uniform3(-40..40_i64),
        client_skew_us in prop::sample::select(&[-3_600 * SECOND_US, 0, 3_600 * SECOND_US]),
    ) {
        let mut expected = Shown::default();
        let mut arrivals = Vec::new();
        for ((number, sent_us), (kind, delay_us, at, reads)) in (0..).zip(7_200 * SECOND_US..).zip(sent) {
            let cells = statement(kind, number);
            expected.execute(&cells);
            arrivals.push((sent_us + delay_us, sent_us + client_skew_us, at, reads, cells));
        }
        arrivals.sort_by_key(|(arrived_us, ..)| *arrived_us);
        let mut copies = [(); 3].map(|()| Siblings::default());
        for (arrived_us, timestamp_us, at, reads, mut cells) in arrivals {
            let read = (0..3).filter(|other| reads >> other & 1 == 1);
            cells.found = Some(joined(read.map(|other| &copies[other])));
            let origin = (7, timestamp_us, arrived_us + node_skews_us[at]);
            copies[at] = after(&copies[at], at as u128 + 1, cells, origin);
        }
        for order in [[0, 1, 2], [2, 0, 1], [1, 2, 0]] {
            let row = joined(order.iter().map(|at| &copies[*at]));
            prop_assert_eq!(&Shown::of(&row), &expected);
            prop_assert!(row.conflicts(&|_| true, 0).columns.is_empty());
        }
    }
}

fn joined<'a>(rows: impl Iterator<Item = &'a Siblings>) -> Siblings {
    rows.fold(Siblings::default(), |mut all, row| {
        all.merge(row);
        all
    })
}

#[test]
fn the_clocks_of_different_clients_decide_nothing() {
    let ahead = (1, 9 * SECOND_US, 1);
    let behind = (2, 0, 2);
    assert_eq!(Shown::of(&in_turn([(2, ahead), (2, behind)])).value.unwrap(), "1");
    assert_eq!(Shown::of(&in_turn([(0, ahead), (2, behind)])).value.unwrap(), "1");
    assert_eq!(Shown::of(&in_turn([(11, ahead), (11, behind)])).list, ["0", "1"]);
}

#[test]
fn a_client_that_is_behind_another_keeps_the_order_of_its_list_elements() {
    let row = in_turn([(11, (1, 900, 1)), (11, (2, 3, 2)), (11, (2, 1, 3)), (11, (2, 2, 4))]);
    assert_eq!(Shown::of(&row).list, ["0", "2", "3", "1"]);
}

#[test]
fn an_overtaken_write_does_not_replace_the_value_of_another_client() {
    let row = in_turn([(2, (1, 20, 1)), (2, (2, 0, 2)), (2, (1, 10, 3))]);
    assert_eq!(Shown::of(&row).value.unwrap(), "1");
}

#[test]
fn edits_of_whole_collections_take_effect_on_contested_elements() {
    let row = in_turn([(5, (1, 1, 1)), (11, (1, 2, 2))]);
    let mut cells = statement(8, 7);
    cells.edits.push((LIST, CellEdit::PutAt { index: 0, value: None }));
    cells.replaceable = Replaceable::Covered(VersionVector::default());
    let shown = Shown::of(&after(&row, 1, cells, (2, 3, 3)));
    assert_eq!((shown.map.into_values().collect(), shown.list), (vec![Bytes::from("7")], vec![]));
}

#[test]
fn a_sweep_removes_only_the_earlier_cells_of_its_client() {
    let row = in_turn([(2, (1, 10, 1)), (4, (2, 10, 2)), (11, (1, 30, 3))]);
    let edits = vec![(9, CellEdit::Add(5))];
    let row =
        after(&row, 1, CellWrite { edits, ..CellWrite::new(RowEdit::Update, true) }, (2, 11, 4));
    let origin = Origin { client: ClientId(1), timestamp_us: 20, arrived_us: 5, clock: None };
    let sweep = CellWrite { has_context: true, ..CellWrite::new(RowEdit::Delete, true) };
    let swept = after(&row, 1, sweep, (1, 20, 5));
    assert_eq!(
        [&row, &swept].map(|row| row.has_data_from(|other| origin.overtakes(other))),
        [true, false]
    );
    assert_eq!(Shown::of(&swept), Shown { value: None, ..Shown::of(&row) });
    assert!(swept.fold().cell(9, 0).is_some());
}

#[test]
fn a_clock_that_steps_back_loses_writes_only_within_the_window() {
    let value = |arrived_us| Shown::of(&in_turn([(2, (1, 20, 0)), (2, (1, 10, arrived_us))])).value;
    assert_eq!([5 * SECOND_US, 5 * SECOND_US + 1].map(value), [Some("0".into()), Some("1".into())]);
}

#[test]
fn a_row_keeps_a_bounded_number_of_records_and_they_keep_it_from_no_purge() {
    let records =
        |row: &Siblings| row.versions().iter().filter(|version| version.is_order_record()).count();
    assert_eq!(records(&in_turn((0..100).map(|at| (2, (1, at, at))))), 1);
    let crowded = in_turn((0..1_000_u64).map(|client| (0, (client, 1, 1))));
    assert!((500..700).contains(&records(&crowded)) && crowded.is_removal());
    assert_eq!(records(&after(&crowded, 1, statement(2, 0), (1, 2, 6 * SECOND_US))), 1);
}

#[test]
fn the_encoding_of_a_record_is_stable() {
    let origin = Origin { client: ClientId(7), timestamp_us: 12, arrived_us: 9, clock: None };
    let mut scope = Scope::new(RowEdit::Insert);
    scope.add(3, true, false, std::iter::empty());
    scope.add(4, false, true, [&b""[..]].into_iter());
    let column = [0xff, 0xff, 0xff, 0xff, 0x0f, 53, 0x80, 0, 0, 0, 0, 0, 0, 0];
    let head = [5, 0, 0, 0, 0, 0, 0, 0, 7, 1, 6, 1, 3, 0, 4, 1, 4];
    let hash = [0xe1, 0x94, 0xa7, 0xe3, 0xa9, 0x80, 0xd0, 0xc1, 0x16];
    assert_eq!(scope.record(&origin, 10).as_bytes()[..], [&column[..], &head, &hash].concat());
    let clock = Some(ClientClock { behind_us: -2, delay_us: 4, is_measured: true });
    let record = Scope::new(RowEdit::Delete).record(&Origin { clock, ..origin }, 10);
    assert_eq!(record.as_bytes()[column.len()..], [6, 0, 0, 0, 0, 0, 0, 0, 7, 1, 6, 3, 8, 1, 2]);
}

#[test]
fn a_restore_that_swaps_column_ids_drops_no_value() {
    let stored = Bytes::from(in_turn([(4, (1, 1, 1)), (2, (1, 2, 2))]).encode());
    let swapped = renumber(&stored, &BTreeMap::from([(VALUE, MAP), (MAP, VALUE)])).unwrap();
    let other = after(&Siblings::default(), 2, statement(11, 2), (2, 3, 3));
    assert_eq!(joined([Siblings::decode(&swapped).unwrap(), other].iter()).cells().count(), 3);
}

#[test]
fn large_statements_and_batches_leave_few_bytes_of_records() {
    let removal = |key: u32| {
        (MAP, CellEdit::Element { path: key.to_be_bytes().to_vec().into(), value: None })
    };
    let removing = |edits| CellWrite { edits, ..CellWrite::new(RowEdit::Update, false) };
    let empty = Siblings::default();
    let origin = (1, 1, 1);
    let large = after(&empty, 1, removing((0..10_000).map(removal).collect()), origin);
    assert!((2_000..3_000).contains(&large.encode().len()));
    let batch =
        (0..100).fold(empty, |row, key| after(&row, 1, removing(vec![removal(key)]), origin));
    assert_eq!(batch.versions().len(), BATCH_RECORDS_MAX);
}
