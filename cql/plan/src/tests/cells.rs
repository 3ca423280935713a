//! Tests the result rows of LWW tables.

use bytes::Bytes;
use repair::cells::{ListEnd, Row, WriteStamp, list_path};
use repair::version::Expiry;
use schema::RowCopy;

use crate::fixture::{DecodedResult, Fixture, NOW_US, one_read, shown_row, specs};

const NEVER: Expiry = Expiry::Never;

struct Bags {
    fixture: Fixture,
}

impl Bags {
    fn new() -> Self {
        let mut fixture = Fixture::new();
        fixture.define(
            "CREATE TABLE app.sacks (k int PRIMARY KEY, v text, w int, s set<int>, \
             m map<int, text>, l list<text>)",
        );
        Self { fixture }
    }

    fn id(&self, column: &str) -> u32 {
        self.fixture.column_id("sacks", column)
    }

    fn show(&self, selections: &str, row: &Row) -> DecodedResult {
        let text = format!("SELECT {selections} FROM sacks WHERE k = 1");
        shown_row(&one_read(self.fixture.plan(&text)), &RowCopy::Cells(row.clone()))
    }
}

fn stamp(timestamp: i64) -> WriteStamp {
    WriteStamp { timestamp, operation: 1 }
}

fn bytes(number: i32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

#[test]
fn a_row_shows_its_live_cells_with_their_own_write_times() {
    let bags = Bags::new();
    let mut row = Row::default();
    row.set(bags.id("v"), stamp(5), NEVER, Some("x".into()));
    row.set(bags.id("w"), stamp(7), Expiry::At(NOW_US + 1_500_000), Some(bytes(3)));
    let selections =
        "k, v, w, writetime(v), writetime(w), ttl(v), ttl(w), sibling_count(), context()";
    assert_eq!(bags.show(selections, &row).texts(), ["1 | x | 3 | 5 | 7 | null | 2 | 1 | null"]);
    row.set(bags.id("v"), stamp(6), NEVER, None);
    row.set(bags.id("w"), stamp(8), Expiry::At(NOW_US), Some(bytes(4)));
    row.mark(stamp(1), NEVER);
    let gone = "1 | null | null | null | null | null | null | 1 | null";
    assert_eq!(bags.show(selections, &row).texts(), [gone]);
}

#[test]
fn a_row_is_live_if_its_marker_or_any_cell_is_live() {
    let bags = Bags::new();
    let count = |row: &Row| bags.show("count(*)", row).texts();
    let mut row = Row::default();
    row.mark(stamp(1), Expiry::At(NOW_US));
    assert_eq!(bags.show("k", &row).texts(), [""; 0], "the row marker has expired");
    assert_eq!(count(&row), ["0"]);
    row.set_element(bags.id("s"), bytes(1), stamp(2), NEVER, Some(Bytes::new()));
    assert_eq!(bags.show("k, v", &row).texts(), ["1 | null"]);
    assert_eq!(count(&row), ["1"]);
    row.delete(2);
    assert_eq!(bags.show("k", &row).texts(), [""; 0]);
    let context = bags.show("sibling_count(), k, context()", &row);
    assert_eq!(context.texts(), ["0 | 1 | null"], "aggregates always yield a row");
}

#[test]
fn collections_are_put_together_in_the_order_of_their_types() {
    let bags = Bags::new();
    let mut row = Row::default();
    for (n, number) in (0..).zip([3, -1, 2]) {
        row.set_element(bags.id("s"), bytes(number), stamp(2 + n), NEVER, Some(Bytes::new()));
        let value = Bytes::from(format!("m{number}"));
        row.set_element(bags.id("m"), bytes(number), stamp(2), NEVER, Some(value));
        let path = list_path(stamp(2), u32::try_from(n).unwrap(), ListEnd::Back);
        row.set_element(bags.id("l"), path, stamp(2), NEVER, Some(format!("l{number}").into()));
    }
    let front = list_path(stamp(3), 0, ListEnd::Front);
    row.set_element(bags.id("l"), front, stamp(3), NEVER, Some("first".into()));
    let all = bags.show("s, m, l", &row).texts();
    assert_eq!(all, ["{-1, 2, 3} | {-1: 'm-1', 2: 'm2', 3: 'm3'} | ['first', 'l3', 'l-1', 'l2']"]);
    let parts = bags.show("m[2], s[-1], s[7], l[0], l[4], maxwritetime(s)", &row).texts();
    assert_eq!(parts, ["m2 | -1 | null | first | null | 4"]);
    row.set_element(bags.id("m"), bytes(2), stamp(9), NEVER, None);
    row.reset(bags.id("s"), stamp(9));
    assert_eq!(bags.show("s, m", &row).texts(), ["null | {-1: 'm-1', 3: 'm3'}"]);
}

#[test]
fn elements_have_write_times_and_ttls_of_their_own() {
    let fixture = Fixture::new().make_lww("bags");
    for (selections, kind) in [
        ("writetime(s)", "list<bigint>"),
        ("ttl(m)", "list<int>"),
        ("maxwritetime(l)", "bigint"),
        ("ttl(v)", "int"),
    ] {
        let text = format!("SELECT {selections} FROM bags WHERE k = 1");
        let columns = specs(fixture.prepare(&text).unwrap().columns());
        assert_eq!(columns, [(selections.to_owned(), kind.parse().unwrap())]);
    }
}
