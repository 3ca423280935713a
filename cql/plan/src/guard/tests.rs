//! Tests the warnings and rejections of guardrails.

use crate::fixture::{Fixture, changes_of};
use crate::{Guardrail, Guardrails, Plan, PlanError};

/// A cluster in which one guardrail warns above 2 and rejects above 4.
fn guarded(of: fn(&mut Guardrails) -> &mut Guardrail) -> Fixture {
    let mut fixture = Fixture::new();
    let guardrail = of(&mut fixture.limits.guardrails);
    (guardrail.warn, guardrail.max) = (2, 4);
    fixture
}

fn warnings(fixture: &Fixture, text: &str) -> Vec<String> {
    match fixture.plan(text) {
        Ok(Plan::Schema(plan)) => plan.warnings,
        other => changes_of(other).warnings,
    }
}

fn refusal(fixture: &Fixture, text: &str) -> String {
    let error = fixture.plan(text).map(|plan| format!("{plan:?}")).unwrap_err();
    assert!(matches!(error, PlanError::Guardrail { .. }), "{error}");
    assert_eq!(error.kind(), wire::ErrorKind::Invalid);
    error.to_string()
}

#[test]
fn columns_per_table_are_limited() {
    let fixture = guarded(|all| &mut all.columns);
    assert!(warnings(&fixture, "CREATE TABLE x (a int PRIMARY KEY, b int)").is_empty());
    let three = warnings(&fixture, "CREATE TABLE x (a int PRIMARY KEY, b int, c int)");
    assert_eq!(three, ["table app.x has 3 columns; guardrails.columns_warn is 2"]);
    let five = "CREATE TABLE x (a int PRIMARY KEY, b int, c int, d int, e int)";
    let refused = "table app.x has 5 columns; guardrails.columns_max is 4";
    assert_eq!(refusal(&fixture, five), refused);
    let added = refusal(&fixture, "ALTER TABLE t ADD IF NOT EXISTS (v text, x int)");
    assert_eq!(added, "table app.t has 5 columns; guardrails.columns_max is 4");
    assert!(warnings(&fixture, "ALTER TABLE t DROP v").is_empty());
    assert!(warnings(&fixture, "CREATE TABLE IF NOT EXISTS things (a int PRIMARY KEY)").is_empty());
}

#[test]
fn indexes_per_table_are_limited() {
    let mut fixture = guarded(|all| &mut all.indexes);
    fixture.define("CREATE TABLE x (k int PRIMARY KEY, a int, b int, c int, d int, e int)");
    let create = |column| format!("CREATE INDEX IF NOT EXISTS ON x ({column})");
    fixture.define(&create("a"));
    assert!(warnings(&fixture, &create("b")).is_empty());
    fixture.define(&create("b"));
    let third = warnings(&fixture, &create("c"));
    assert_eq!(third, ["table app.x has 3 indexes; guardrails.indexes_warn is 2"]);
    fixture.define(&create("c"));
    fixture.define(&create("d"));
    let refused = "table app.x has 5 indexes; guardrails.indexes_max is 4";
    assert_eq!(refusal(&fixture, &create("e")), refused);
    assert!(warnings(&fixture, &create("d")).is_empty());
}

#[test]
fn tables_per_cluster_are_limited() {
    let mut fixture = guarded(|all| &mut all.tables);
    let text = "CREATE TABLE x (a int PRIMARY KEY)";
    assert_eq!(refusal(&fixture, text), "there are 6 tables; guardrails.tables_max is 4");
    fixture.limits.guardrails.tables.max = 0;
    let warned = warnings(&fixture, text);
    assert_eq!(warned, ["there are 6 tables; guardrails.tables_warn is 2"]);
    assert!(warnings(&fixture, "CREATE TABLE IF NOT EXISTS t (a int PRIMARY KEY)").is_empty());
}

#[test]
fn collection_writes_per_statement_are_limited() {
    let modes: [fn(Fixture, &str) -> Fixture; 2] = [Fixture::make_lww, |fixture, _| fixture];
    for table_of in modes {
        let fixture = table_of(guarded(|all| &mut all.collection_items), "bags");
        let set = |set: &str| format!("INSERT INTO bags (k, s) VALUES (1, {set})");
        assert!(warnings(&fixture, &set("{'a', 'b'}")).is_empty());
        let wanted =
            "3 elements are written to s of app.bags; guardrails.collection_items_warn is 2";
        assert_eq!(warnings(&fixture, &set("{'a', 'b', 'c'}")), [wanted]);
        let frozen = "INSERT INTO bags (k, f) VALUES (1, {'a', 'b', 'c', 'd', 'e'})";
        assert!(refusal(&fixture, frozen).contains("collection_items_max is 4"));
        let added = "UPDATE bags SET m = m + {'a': 1, 'b': 2, 'c': 3, 'd': 4, 'e': 5} WHERE k = 1";
        assert!(refusal(&fixture, added).starts_with("5 elements are written to m"));
        assert!(
            warnings(&fixture, "UPDATE bags SET s = s - {'a', 'b', 'c'} WHERE k = 1").is_empty()
        );
        let fixture = table_of(guarded(|all| &mut all.collection_bytes), "bags");
        assert!(refusal(&fixture, &set("{'a'}")).starts_with("9 bytes are written to s"));
    }
}

#[test]
fn value_and_key_sizes_are_limited() {
    let fixture = guarded(|all| &mut all.value_bytes);
    let value = |value: &str| format!("INSERT INTO t (k, v) VALUES (1, '{value}')");
    let wanted = "a value of v in app.t has 3 bytes; guardrails.value_bytes_warn is 2";
    assert_eq!(warnings(&fixture, &value("abc")), [wanted]);
    assert!(refusal(&fixture, &value("abcde")).contains("value_bytes_max"));
    let element = "UPDATE bags SET m['long key'] = 1 WHERE k = 1";
    assert!(warnings(&fixture, element)[0].starts_with("a value of m in app.bags has 4 bytes"));
    let fixture = guarded(|all| &mut all.partition_key_bytes);
    let key = |key: &str| format!("INSERT INTO things (id, int) VALUES ('{key}', 1)");
    assert!(warnings(&fixture, &key("ab")).is_empty());
    let wanted =
        "a partition key of app.things has 3 bytes; guardrails.partition_key_bytes_warn is 2";
    assert_eq!(warnings(&fixture, &key("abc")), [wanted]);
    assert!(refusal(&fixture, "DELETE FROM things WHERE id = 'abcde'").contains("_max is 4"));
}

#[test]
fn rows_selected_by_in_are_limited() {
    let fixture = guarded(|all| &mut all.selected);
    let wanted = "the IN relations select 3 rows or ranges of rows; guardrails.in_warn is 2";
    assert_eq!(warnings(&fixture, "UPDATE t SET v = 'x' WHERE k IN (1, 2, 3)"), [wanted]);
    let plan = fixture.page("SELECT v FROM t WHERE k IN (1, 2, 3)", 0, None);
    assert_eq!(plan.page.finish().warnings(), [wanted]);
}

#[test]
fn batch_warnings_are_deduplicated_and_capped() {
    let fixture = guarded(|all| &mut all.value_bytes);
    let insert = "INSERT INTO t (k, v) VALUES (1, 'abc');";
    let batch = |inserts: &str| format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH");
    assert_eq!(warnings(&fixture, &batch(&insert.repeat(5))).len(), 1);
    let mut fixture = guarded(|all| &mut all.value_bytes);
    fixture.limits.guardrails.value_bytes.max = 0;
    let longer = |len: usize| insert.replace("abc", &"x".repeat(len));
    let all: Vec<_> = (3..40).map(longer).collect();
    assert_eq!(warnings(&fixture, &batch(&all.concat())).len(), super::WARNINGS_MAX);
}
