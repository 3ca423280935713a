//! Tests that statements which expand to much data are refused, and that others are not.

use std::sync::Arc;

use repair::version::Expiry;
use schema::{RowCopy, RowKey};
use wire::Cells;

use crate::fixture::{Fixture, Sent, changes_of, one_read, row, values, version};
use crate::{PlanError, Resource, bind_batch};

const LIMIT: usize = 1 << 20;
/// The size of a large value. Ten of them fit the limit, and eleven do not.
const LARGE: usize = 100_000;

fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.limits.statement_bytes_max = LIMIT;
    fixture
}

fn repeated(text: &str, count: usize) -> String {
    vec![text; count].join(", ")
}

fn numbers(count: usize) -> String {
    (0..count).map(|number| number.to_string()).collect::<Vec<_>>().join(", ")
}

/// Returns the budget that was exceeded, or `None` on success.
fn exceeded<T>(outcome: Result<T, PlanError>) -> Option<Resource> {
    match outcome.err()? {
        PlanError::OverBudget(over)
        | PlanError::Json { source: crate::JsonError::OverBudget(over), .. } => Some(over.resource),
        other => panic!("{other}"),
    }
}

/// A row of `app.t` whose versions all have a large value in `v`.
fn large_row(fixture: &Fixture, key: usize, versions: u64) -> (RowKey, RowCopy) {
    let plan = one_read(fixture.plan(&format!("SELECT v FROM t WHERE k = {key}")));
    let (id, value) = (plan.table.column("v").unwrap().id.0, vec![b'x'; LARGE]);
    let each = (1..=versions).map(|counter| version(counter, &[(id, &value, Expiry::Never)]));
    (plan.key, RowCopy::Siblings(row(versions, each.collect())))
}

/// Selects from a large row. Returns the exceeded budget, and checks the size of the output.
fn select(selection: &str, versions: u64) -> Option<Resource> {
    let fixture = fixture();
    let plan = one_read(fixture.plan(&format!("SELECT {selection} FROM t WHERE k = 1")));
    let ((key, row), mut cells) = (large_row(&fixture, 1, versions), Cells::default());
    let outcome = plan.answer.write(&mut cells, &key, &row);
    assert!(cells.bytes() <= LIMIT, "{} bytes were written", cells.bytes());
    exceeded(outcome)
}

#[test]
fn a_value_counts_once_for_each_row_that_it_is_written_to() {
    let value = vec![b'x'; LARGE];
    for fixture in [fixture(), fixture().make_lww("t")] {
        let update = |rows| {
            let text = format!("UPDATE t SET v = ? WHERE k IN ({})", numbers(rows));
            fixture.plan_with(&text, &[Sent::Bytes(&value)])
        };
        assert!((10 * LARGE..LIMIT).contains(&update(10).unwrap().bytes()));
        assert_eq!(changes_of(update(10)).writes.len(), 10);
        assert_eq!(exceeded(update(11)), Some(Resource::Write));
    }
}

#[test]
fn the_cells_of_a_collection_count_even_if_they_are_empty() {
    let fixture = fixture().make_lww("bags");
    let append = |count| format!("UPDATE bags SET l = l + [{}] WHERE k = 1", repeated("''", count));
    assert_eq!(exceeded(fixture.plan(&append(7_000))), None);
    assert_eq!(exceeded(fixture.plan(&append(9_000))), Some(Resource::Write));
}

#[test]
fn the_ranges_of_all_deletes_in_a_batch_count() {
    let delete = format!("DELETE FROM lines WHERE p IN ({});", numbers(100));
    let batch =
        |count| fixture().plan(&format!("BEGIN BATCH {} APPLY BATCH", delete.repeat(count)));
    assert_eq!((exceeded(batch(10)), exceeded(batch(30))), (None, Some(Resource::Write)));
}

#[test]
fn long_keys_count_once_for_each_combination() {
    let (long, keys) = ("x".repeat(10_000), numbers(300));
    let blobs: Vec<_> = (0..300).map(|number| format!("0x{number:04x}")).collect();
    for text in [
        format!("SELECT v FROM lines WHERE p IN ({keys}) AND c = 1 AND d = '{long}'"),
        format!("SELECT v FROM lines WHERE p = 1 AND c IN ({keys}) AND d > '{long}'"),
        format!("DELETE FROM lines WHERE p IN ({keys}) AND c = 1 AND d = '{long}'"),
        format!("SELECT v FROM pairs WHERE a = '{long}' AND b IN ({})", blobs.join(", ")),
    ] {
        assert_eq!(exceeded(fixture().plan(&text)), Some(Resource::Values), "{}", &text[..50]);
    }
}

#[test]
fn a_named_value_counts_once_for_each_use() {
    let value = vec![b'x'; LARGE];
    let text = format!("UPDATE t SET tags = {{{}}} WHERE k = 1", repeated(":a", 30));
    let plan = fixture().plan_with(&text, &[Sent::Named("a", &value)]);
    assert_eq!(exceeded(plan), Some(Resource::Values));
}

#[test]
fn the_statements_of_a_batch_request_share_one_budget() {
    let fixture = fixture();
    let text = format!("UPDATE t SET v = '{}' WHERE k IN ()", "x".repeat(LARGE));
    let statement = (Arc::new(fixture.prepare(&text).unwrap()), values(&[]));
    let batch = |count| {
        bind_batch(wire::BatchKind::Unlogged, &vec![statement.clone(); count], &fixture.request())
    };
    assert_eq!((exceeded(batch(20)), exceeded(batch(21))), (None, Some(Resource::Values)));
}

#[test]
fn json_and_masks_count_before_they_are_built() {
    let nested = format!("{}'\"'{}", "to_json(".repeat(40), ")".repeat(40));
    let vectors = "vector<vector<vector<float, 8192>, 8192>, 8192>";
    let list = repeated("1", 100_000);
    for text in [
        format!("UPDATE t SET v = {nested} WHERE k = 1"),
        format!("UPDATE t SET v = to_json(mask_default(({vectors}) null)) WHERE k = 1"),
        format!("INSERT INTO t JSON '{{\"k\": 1, \"tags\": [{list}]}}'"),
    ] {
        assert_eq!(exceeded(fixture().plan(&text)), Some(Resource::Values), "{}", &text[..50]);
    }
}

#[test]
fn a_result_row_is_bounded_together_with_its_siblings() {
    assert_eq!(select(&repeated("v", 10), 1), None);
    assert_eq!(select(&repeated("v", 11), 1), Some(Resource::Row));
    assert_eq!(select(&repeated("v", 4), 3), Some(Resource::Row));
    assert_eq!(select(&repeated("max(v)", 10), 1), None);
    assert_eq!(select(&repeated("max(v)", 11), 1), Some(Resource::Row));
    assert_eq!(select(&format!("count(*), {}", repeated("v", 11)), 1), Some(Resource::Row));
    assert_eq!(select(&repeated("count(v)", 1_000), 1), None, "nothing is copied");
}

#[test]
fn intermediate_values_are_bounded() {
    for selection in [
        format!("{}v{}", "to_json(".repeat(40), ")".repeat(40)),
        format!("collection_count([{}])", repeated("v", 30)),
        format!("mask_hash(v{})", " + v".repeat(10)),
        format!("JSON {}", repeated("v", 30)),
    ] {
        assert_eq!(select(&selection, 1), Some(Resource::Values), "{selection}");
    }
}

#[test]
fn the_work_of_a_scan_is_bounded_in_proportion_to_the_data() {
    let fixture = fixture();
    let scan = |selection: &str, value: &[u8]| {
        let mut plan = fixture.page(&format!("SELECT {selection} FROM t"), 0, None);
        let id = plan.table.column("v").unwrap().id.0;
        let stored = RowCopy::Siblings(row(1, vec![version(1, &[(id, value, Expiry::Never)])]));
        let rows = (0..50).map(|key| (large_row(&fixture, key, 1).0.into(), stored.clone()));
        exceeded(plan.page.on_rows(rows.collect(), None))
    };
    assert_eq!(scan("count(mask_hash(v))", &vec![b'x'; LARGE]), None);
    let constant = format!("count(mask_hash(v + '{}'))", "x".repeat(LARGE));
    assert_eq!(scan(&constant, b"x"), Some(Resource::Values));
}

#[test]
fn the_result_of_a_system_table_is_bounded() {
    for selector in ["column_name", "to_json(column_name)"] {
        let text = format!("SELECT {} FROM system_schema.columns", repeated(selector, 2_000));
        assert_eq!(exceeded(fixture().plan(&text)), Some(Resource::Values), "{selector}");
    }
}

#[test]
fn the_copies_of_types_in_a_plan_are_bounded() {
    let mut fixture = fixture();
    let wide = format!("frozen<tuple<{}>>", repeated("int", 1_000));
    fixture.define(&format!("CREATE TABLE app.wide (k int PRIMARY KEY, l list<{wide}>)"));
    let returning = format!("DELETE FROM wide WHERE k = 1 RETURNING {};", repeated("l", 100));
    for text in [
        format!("UPDATE wide SET l = [{}] WHERE k = 1", repeated("?", 10_000)),
        format!("SELECT {} FROM wide", repeated("*", 8_000)),
        format!("SELECT k FROM wide WHERE k = 1{}", " AND l CONTAINS (1)".repeat(10_000)),
        format!("BEGIN BATCH {} APPLY BATCH", returning.repeat(100)),
    ] {
        assert_eq!(exceeded(fixture.prepare(&text)), Some(Resource::Plan), "{}", &text[..50]);
    }
}

#[test]
fn a_tuple_has_no_more_fields_than_its_type_can_have() {
    let tuple = format!("({})", repeated("1", 1_025));
    for text in
        [format!("SELECT {tuple} FROM t"), format!("UPDATE t SET v = to_json({tuple}) WHERE k = 1")]
    {
        assert_eq!(fixture().prepare(&text).err(), Some(PlanError::TooManyFields));
    }
}
