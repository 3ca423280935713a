//! Tests arithmetic, function calls and JSON, in selections and in written values.

use repair::version::{Expiry, Siblings};
use schema::RowCopy;

use crate::fixture::{DecodedResult, Fixture, Sent, row, shown, specs, version};
use crate::{Plan, PlanError};

/// Two versions: `w` is 7 and `v` is 'new', then 5 and 'old'.
fn stored(fixture: &Fixture) -> Siblings {
    let table = fixture.snapshot.table("app", "t").unwrap();
    let id = |column: &str| table.column(column).unwrap().id.0;
    let of = |at, v: &[u8], w: i32| {
        let w = w.to_be_bytes();
        version(at, &[(id("v"), v, Expiry::Never), (id("w"), &w, Expiry::Never)])
    };
    row(2, vec![of(1, b"old", 5), of(2, b"new", 7)])
}

pub(super) fn try_show(selected: &str, sent: &[Sent<'_>]) -> Result<DecodedResult, PlanError> {
    let fixture = Fixture::new();
    let text = format!("SELECT {selected} FROM t WHERE k = 3 - 2");
    let Plan::ReadRow(plan) = fixture.plan_with(&text, sent)? else { panic!("{text}") };
    let stored = RowCopy::Siblings(stored(&fixture));
    let mut refusal = Ok(());
    let result = shown(plan.answer.columns(), |out| {
        refusal = plan.answer.write(out, &plan.key, &stored);
    });
    refusal.map(|()| result)
}

fn show(selected: &str) -> DecodedResult {
    try_show(selected, &[]).unwrap_or_else(|error| panic!("{selected}: {error}"))
}

#[test]
fn column_expressions_are_evaluated_and_named_like_cassandra() {
    for (selected, names, first) in [
        ("w + 1, w * 2 - 1, -w", "w + 1, w * 2 - 1, -w", "8 | 13 | -7"),
        ("(w + k) * 2, w % 4", "(w + k) * 2, w % 4", "16 | 3"),
        ("v + '!', 'x' + 'y'", "v + '!', 'x' + 'y'", "new! | xy"),
        ("abs(w - 9), CAST(w + 1 AS text)", "system.abs(w - 9), cast(w + 1 as text)", "2 | 8"),
        ("mask_inner(v, 1, null, '#')", "system.mask_inner(v, 1, NULL, '#')", "n##"),
        ("(k, v), [k, w], {w, 5}", "(k, v), [k, w], {w, 5}", "(1, 'new') | [1, 7] | {5, 7}"),
        (
            "(map<text, int>) {'k': k}, (map<text, int>) {v: w}",
            "(map<text, int>){'k': k}, (map<text, int>){v: w}",
            "{'k': 1} | {'new': 7}",
        ),
        (
            "(double) 1, (text) 'a' AS a, (list<int>) []",
            "(double)1, a, (list<int>)[]",
            "1.0 | a | []",
        ),
    ] {
        let result = show(selected);
        assert_eq!(result.names().join(", "), names);
        assert_eq!(result.texts()[0], first, "{selected}");
        assert_eq!(result.rows.len(), 2);
    }
}

#[test]
fn aggregates_may_appear_anywhere_in_an_expression() {
    for (selected, name, value) in [
        ("max(w) - min(w)", "system.max(w) - system.min(w)", "2"),
        ("abs(max(-w))", "system.abs(system.max(-w))", "5"),
        ("CAST(count(*) AS int)", "cast(count as int)", "1"),
        ("sum(w * 2) + w", "system.sum(w * 2) + w", "31"),
    ] {
        // The context lets the aggregates merge the siblings.
        let result = show(&format!("{selected}, context()"));
        assert_eq!(result.names(), [name, "context()"]);
        assert!(result.texts()[0].starts_with(&format!("{value} | ")), "{selected}");
    }
    assert_eq!(show("JSON count(*), max(k)").texts(), ["{\"count\": 1, \"system.max(k)\": 1}"]);
}

#[test]
fn an_aggregate_fails_only_if_siblings_differ_in_its_argument() {
    for function in ["count", "sum", "avg", "min", "max"] {
        let error = try_show(&format!("1 + {function}(w)"), &[]).unwrap_err().to_string();
        let wanted = format!(
            "{function}() is ambiguous, because the siblings of the row of app.t WHERE k = 1"
        );
        assert!(error.starts_with(&wanted), "{error}");
    }
    let agreed = show("count(*), sum(k), sum(w % 2), count(tags), count(uuid()), v");
    assert_eq!(agreed.texts(), ["1 | 1 | 1 | 0 | 1 | new"]);
}

#[test]
fn with_the_context_an_aggregate_takes_each_value_of_a_row_once() {
    let merged = show("count(*), count(w), sum(k), sum(w), avg(w), min(w), max(w), context()");
    assert!(merged.texts()[0].starts_with("1 | 1 | 1 | 12 | 6 | 5 | 7 | "), "{:?}", merged.texts());
}

#[test]
fn markers_take_the_type_of_the_other_operand() {
    let fixture = Fixture::new();
    let text = "SELECT ? + w, writetime(v) * ?, v + ?, (timestamp) ? + ? FROM t WHERE k = 1 + ?";
    let kinds: Vec<_> =
        specs(fixture.prepare(text).unwrap().markers()).iter().map(|it| it.1.to_string()).collect();
    assert_eq!(kinds, ["int", "bigint", "text", "timestamp", "duration", "int"]);
    let two = 2_i32.to_be_bytes();
    assert_eq!(try_show("? * w", &[Sent::Bytes(&two)]).unwrap().texts()[0], "14");
}

#[test]
fn insert_json_parses_a_row() {
    let fixture = Fixture::new();
    let plan = |text: &str, sent: &[Sent<'_>]| format!("{:?}", fixture.plan_with(text, sent));
    let json = r#"{"k": "1", "V": "x", "\"w\"": 5, "w": 6}"#;
    let written = plan("INSERT INTO t (k, tags, v, w) VALUES (1, null, 'x', 6)", &[]);
    assert_eq!(plan(&format!("INSERT INTO t JSON '{json}'"), &[]), written);
    assert_eq!(plan("INSERT INTO t JSON ?", &[Sent::Bytes(json.as_bytes())]), written);
    let left_out = plan("INSERT INTO t (k, tags, v, w) VALUES (1, ?, 'x', 6)", &[Sent::Unset]);
    assert_eq!(plan(&format!("INSERT INTO t JSON '{json}' DEFAULT UNSET"), &[]), left_out);
}

#[test]
fn result_columns_have_the_names_and_types_of_cassandra() {
    let mut fixture = Fixture::new();
    fixture.define(
        "CREATE TABLE x (k int PRIMARY KEY, n counter, m map<frozen<tuple<int, int>>, int>, \
         e vector<float, 2>)",
    );
    for (selector, name, kind) in [
        ("CAST(n AS counter)", "n", "counter"),
        ("CAST(n AS bigint)", "cast(n as bigint)", "bigint"),
        ("(counter)1", "(counter)1", "counter"),
        ("abs(max(n))", "system.abs(system.max(n))", "counter"),
        ("max(abs(n))", "system.max(system.abs(n))", "counter"),
        ("max(n) + 1", "system.max(n) + 1", "bigint"),
        ("blobAsCounter(0x)", "system.blobascounter(0x)", "counter"),
        ("counter_as_blob(n)", "system.counter_as_blob(n)", "blob"),
        ("m[(1, null)]", "m[(1, NULL)]", "int"),
        ("similarity_cosine(e, [?, 1])", "system.similarity_cosine(e, [?, 1])", "float"),
    ] {
        let prepared = fixture.prepare(&format!("SELECT {selector} FROM x")).unwrap();
        let columns = specs(prepared.columns());
        assert_eq!((&*columns[0].0, &*columns[0].1.to_string()), (name, kind));
    }
}
