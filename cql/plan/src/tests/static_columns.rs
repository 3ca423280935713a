//! Tests static columns.

mod walks;

use repair::cells::Row;
use repair::version::{Change, ColumnChange, Expiry, Guard, VersionVector};
use schema::{ReplicaMutation, RowCopy, RowKey};
use wire::ErrorCode;

use crate::fixture::{
    DecodedResult, Fixture, NOW_US, Sent, changes_of, dot, one_write, row, shown, version,
};
use crate::{Plan, PlanError, StaticError};

const TABLE: &str = "CREATE TABLE app.shared (p int, c int, v text, s text STATIC, \
                     n set<int> STATIC, PRIMARY KEY (p, c))";

fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.define(TABLE);
    fixture
}

/// Returns the keys and changes of a statement, which must be one write to one CQL partition.
fn written(fixture: &Fixture, text: &str) -> Vec<(RowKey, ReplicaMutation)> {
    let mut writes = changes_of(fixture.plan(text)).writes;
    assert_eq!(writes.len(), 1, "{text}");
    let changes = writes.remove(0).changes.into_iter();
    changes.map(|it| (RowKey::read(it.change.key().clone()).unwrap(), it.change)).collect()
}

fn are_static(changes: &[(RowKey, ReplicaMutation)]) -> Vec<bool> {
    changes.iter().map(|(key, _)| key.is_static()).collect()
}

#[test]
fn a_write_of_static_and_regular_columns_is_one_write_of_two_rows() {
    for fixture in [fixture(), fixture().make_lww("shared")] {
        for (text, wanted) in [
            ("INSERT INTO shared (p, c, v, s) VALUES (1, 2, 'x', 'y')", &[false, true][..]),
            ("INSERT INTO shared (p, c, s) VALUES (1, 2, 'y')", &[false, true]),
            ("INSERT INTO shared (p, s) VALUES (1, 'y')", &[true]),
            ("UPDATE shared SET v = 'x', s = 'y' WHERE p = 1 AND c = 2", &[false, true]),
            ("UPDATE shared SET s = 'y' WHERE p = 1", &[true]),
            (
                "UPDATE shared SET v = 'x', s = 'y' WHERE p = 1 AND c IN (2, 3)",
                &[false, false, true],
            ),
            ("DELETE s, v FROM shared WHERE p = 1 AND c = 2", &[false, true]),
            ("DELETE s FROM shared WHERE p = 1", &[true]),
        ] {
            assert_eq!(are_static(&written(&fixture, text)), wanted, "{text}");
        }
    }
}

#[test]
fn an_insert_of_static_columns_makes_no_row_and_leaves_the_others_alone() {
    let text = "INSERT INTO shared (p, s) VALUES (1, 'y')";
    let lww = fixture().make_lww("shared");
    let changes = written(&lww, text);
    let [(_, ReplicaMutation::Cells { operand, .. })] = &changes[..] else { panic!("{changes:?}") };
    let mut row = Row::decode(operand).unwrap();
    assert!(row.is_living(NOW_US));
    row.merge(&{
        let mut null = Row::default();
        let stamp = repair::cells::WriteStamp { timestamp: i64::MAX, operation: 1 };
        null.set(lww.column_id("shared", "s"), stamp, Expiry::Never, None);
        null
    });
    assert!(!row.is_living(NOW_US), "nothing but its columns keeps it alive");

    let siblings = fixture();
    let write = one_write(siblings.plan(text));
    let Change::Update(changed) = write.write.change else { panic!("{:?}", write.write) };
    assert_eq!(changed.keys().copied().collect::<Vec<_>>(), [siblings.column_id("shared", "s")]);
    assert!(!write.reads_first);
}

#[test]
fn only_an_insert_clears_static_columns_without_a_context() {
    let fixture = fixture();
    for text in [
        "DELETE s FROM shared WHERE p = 1",
        "UPDATE shared SET s = null WHERE p = 1",
        "INSERT INTO shared (p, s) VALUES (1, null)",
    ] {
        let write = one_write(fixture.plan(text));
        let is_insert = text.starts_with("INSERT");
        assert!(write.key.is_static(), "{text}");
        assert_eq!(write.reads_first, is_insert, "{text}");
        assert_eq!(write.write.guard == Guard::Off, is_insert, "{text}");
        let cleared =
            [(fixture.column_id("shared", "s"), ColumnChange::Clear)].into_iter().collect();
        assert_eq!(write.write.change, Change::Update(cleared), "{text}");
    }
}

#[test]
fn errors_match_cassandra() {
    let fixture = fixture();
    let refused = |text: &str| match fixture.plan(text) {
        Err(error) => error,
        Ok(plan) => panic!("{text}: {plan:?}"),
    };
    let missing = PlanError::ClusteringMissing { columns: "c".to_owned() };
    for text in [
        "INSERT INTO shared (p, s, v) VALUES (1, 'x', 'y')",
        "INSERT INTO shared (p) VALUES (1)",
        "UPDATE shared SET v = 'x', s = 'y' WHERE p = 1",
    ] {
        assert_eq!(refused(text), missing, "{text}");
    }
    let range = PlanError::RangeOfColumns { columns: "c".to_owned() };
    assert_eq!(refused("DELETE v, s FROM shared WHERE p = 1"), range);
    for text in [
        "SELECT s FROM shared WHERE p = 1 AND c = 2",
        "SELECT p, writetime(s) FROM shared WHERE p = 1 AND c > 2",
    ] {
        assert_eq!(refused(text), StaticError::Selected.into(), "{text}");
    }
    for (text, phrase) in [
        ("SELECT DISTINCT s FROM shared", "missing p"),
        ("SELECT DISTINCT p, s FROM shared WHERE p = 1 AND c = 1", "only supports restriction"),
    ] {
        let error = refused(text);
        assert!(error.to_string().contains(phrase), "{text}: {error}");
        assert_eq!(error.kind().code(), ErrorCode::Invalid);
    }
}

/// Returns the result that a client sees for a row and its static row.
fn show(fixture: &Fixture, text: &str, stored: &RowCopy, beside: &RowCopy) -> DecodedResult {
    let Ok(Plan::ReadRow(mut plan)) = fixture.plan(text) else { panic!("{text}") };
    if let Some(key) = plan.answer.static_row_of(&plan.key) {
        assert!(key.is_static() && key.partition() == plan.key.partition());
        plan.answer.set_static_row(Some(beside.clone()));
    }
    shown(plan.answer.columns(), |out| plan.answer.write(out, &plan.key, stored).unwrap())
}

/// A static row whose `s` has these values, the newest last.
fn statics(fixture: &Fixture, values: &[&str]) -> RowCopy {
    let s = fixture.column_id("shared", "s");
    let one = |(at, value): (u64, &&str)| repair::version::Version {
        marker: None,
        ..version(at, &[(s, value.as_bytes(), Expiry::Never)])
    };
    RowCopy::Siblings(row(values.len() as u64, (1..).zip(values).map(one).collect()))
}

#[test]
fn a_row_is_shown_with_the_newest_static_values() {
    let fixture = fixture();
    let stored = RowCopy::Siblings(row(1, vec![version(1, &[])]));
    let text = "SELECT *, writetime(s), sibling_count() FROM shared WHERE p = 1 AND c = 2";
    let shown = show(&fixture, text, &stored, &statics(&fixture, &["old", "new"]));
    assert_eq!(shown.names()[..5], ["p", "c", "n", "s", "v"]);
    assert_eq!(shown.texts(), ["1 | 2 | null | new | null | 2 | 1"]);
    let shown = show(&fixture, text, &stored, &statics(&fixture, &[]));
    assert_eq!(shown.texts(), ["1 | 2 | null | null | null | null | 1"]);
}

#[test]
fn the_context_of_a_row_covers_static_columns_only_if_they_were_shown() {
    let fixture = fixture();
    let stored = RowCopy::Siblings(row(3, vec![version(3, &[])]));
    let covered = |select: &str, values: &[&str]| {
        let text = format!("SELECT context(), {select} FROM shared WHERE p = 1 AND c = 2");
        let shown = show(&fixture, &text, &stored, &statics(&fixture, values));
        let context = shown.rows[0][0].clone().unwrap();
        let sent = [Sent::Bytes(&context)];
        let insert = "INSERT INTO shared (p, c, v, s) VALUES (1, 2, 'x', 'y') USING CONTEXT ?";
        let writes = changes_of(fixture.plan_with(insert, &sent)).writes;
        let contexts = writes[0].changes.iter().map(|it| match &it.change {
            ReplicaMutation::Versioned { write, .. } => write.context.clone(),
            ReplicaMutation::Cells { .. } => panic!("cells"),
        });
        let [own, beside] = <[VersionVector; 2]>::try_from(contexts.collect::<Vec<_>>()).unwrap();
        assert_eq!(own, VersionVector::from_iter([dot(3)]));
        let update = "UPDATE shared USING CONTEXT ? SET s = 'y' WHERE p = 1";
        (beside, fixture.plan_with(update, &sent).map(|plan| one_write(Ok(plan)).write.context))
    };
    let seen = VersionVector::from_iter([dot(1)]);
    assert_eq!(covered("s, v", &["one"]), (seen.clone(), Ok(seen)));
    let nothing = VersionVector::default();
    assert_eq!(covered("s", &[]), (nothing.clone(), Ok(nothing.clone())), "never written");
    let refused = || Err(StaticError::Context.into());
    let both = VersionVector::from_iter([dot(2)]);
    assert_eq!(covered("s", &["one", "two"]), (both, refused()), "one was not shown");
    assert_eq!(covered("v", &["one"]), (nothing, refused()), "nothing was shown");
}

#[test]
fn select_distinct_returns_the_context_of_static_columns() {
    let fixture = fixture();
    let text = "SELECT DISTINCT context(), s, sibling_count() FROM shared WHERE p = 1";
    let shown = show(&fixture, text, &statics(&fixture, &["one", "two"]), &statics(&fixture, &[]));
    assert_eq!(shown.rows.len(), 2);
    let context = shown.rows[0][0].clone().unwrap();
    let update = "UPDATE shared USING CONTEXT ? SET s = 'y' WHERE p = 1";
    let write = one_write(fixture.plan_with(update, &[Sent::Bytes(&context)]));
    assert_eq!(write.write.context, VersionVector::from_iter([dot(2)]));
    let foreign = "INSERT INTO shared (p, c, s) VALUES (1, 2, 'y') USING CONTEXT ?";
    let foreign = fixture.plan_with(foreign, &[Sent::Bytes(&context)]);
    assert!(matches!(foreign, Err(PlanError::BadContext { .. })), "{foreign:?}");
    let none = show(&fixture, text, &RowCopy::Siblings(row(0, vec![])), &statics(&fixture, &[]));
    assert!(none.texts()[0].ends_with(" | null | 0"), "an absent row has a context too");
}
