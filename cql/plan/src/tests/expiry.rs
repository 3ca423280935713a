//! Tests the expiry of writes under a statement's TTL or expiry, and a table's default TTL.

use repair::cells::{Row, WriteStamp};
use repair::version::{Change, ColumnChange, Expiry};

use crate::fixture::{Fixture, NOW_US, Sent, cells, one_write};

const AFTER_A_MINUTE: Expiry = Expiry::At(NOW_US + 60_000_000);

/// A cluster in which `app.fleeting` has a default TTL of one minute.
fn fixture(conflict: &str) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.define(&format!(
        "CREATE TABLE app.fleeting (k int PRIMARY KEY, v text, m map<text, int>) \
         WITH default_time_to_live = 60 AND conflict = '{conflict}'"
    ));
    fixture
}

/// Returns the expiry of the row marker and of the only column of an INSERT into a siblings table.
fn inserted(text: &str, sent: &[Sent<'_>]) -> [Expiry; 2] {
    let Change::Insert { columns, marker } =
        one_write(fixture("siblings").plan_with(text, sent)).write.change
    else {
        panic!("{text}")
    };
    [marker, columns.iter().next().unwrap().expiry]
}

#[test]
fn a_statement_ttl_overrides_the_table_default() {
    let text = "INSERT INTO fleeting (k, v) VALUES (1, 'x')";
    assert_eq!(inserted(text, &[]), [AFTER_A_MINUTE; 2]);
    assert_eq!(inserted(&format!("{text} USING TTL 0"), &[]), [Expiry::Never; 2]);
    let after_a_second = Expiry::At(NOW_US + 1_000_000);
    assert_eq!(inserted(&format!("{text} USING TTL 1"), &[]), [after_a_second; 2]);
    let bound = format!("{text} USING TTL ?");
    assert_eq!(inserted(&bound, &[Sent::Null]), [Expiry::Never; 2]);
    assert_eq!(inserted(&bound, &[Sent::Unset]), [AFTER_A_MINUTE; 2]);
    assert_eq!(inserted(&bound, &[Sent::Bytes(&[0; 4])]), [Expiry::Never; 2]);
}

#[test]
fn a_bound_expiry_overrides_the_table_default_unless_it_is_unset() {
    let text = "INSERT INTO fleeting (k, v) VALUES (1, 'x') USING EXPIRY ?";
    assert_eq!(inserted(text, &[Sent::Null]), [Expiry::Never; 2]);
    assert_eq!(inserted(text, &[Sent::Unset]), [AFTER_A_MINUTE; 2]);
    let twenty_years_ms = 630_720_000_000;
    for offset_ms in [-twenty_years_ms, -1, 1, twenty_years_ms] {
        let instant_ms = NOW_US / 1_000 + offset_ms;
        let sent = [Sent::Bytes(&instant_ms.to_be_bytes())];
        assert_eq!(inserted(text, &sent), [Expiry::At(instant_ms * 1_000); 2]);
    }
}

#[test]
fn an_update_applies_the_default_ttl_to_the_columns_it_sets() {
    let update = one_write(fixture("siblings").plan("UPDATE fleeting SET v = 'x' WHERE k = 1"));
    let Change::Update(changes) = update.write.change else { panic!("an update") };
    let wanted = ColumnChange::Set { value: "x".into(), expiry: AFTER_A_MINUTE };
    assert_eq!(changes.into_values().collect::<Vec<_>>(), [wanted]);
}

#[test]
fn the_default_ttl_applies_to_cells_but_not_tombstones() {
    let fixture = fixture("lww");
    let cells = |text: &str| cells(fixture.plan(text));
    let id = fixture.column_id("fleeting", "v");
    let stamp = WriteStamp { timestamp: NOW_US + 1, operation: fixture.request().operation };
    let mut wanted = Row::default();
    wanted.mark(stamp, AFTER_A_MINUTE);
    wanted.set(id, stamp, AFTER_A_MINUTE, Some("x".into()));
    assert_eq!(cells("INSERT INTO fleeting (k, v) VALUES (1, 'x')"), wanted);
    let mut wanted = Row::default();
    wanted.set(id, stamp, Expiry::Never, None);
    assert_eq!(cells("DELETE v FROM fleeting WHERE k = 1"), wanted);
    assert_eq!(cells("UPDATE fleeting SET v = null WHERE k = 1"), wanted);
}
