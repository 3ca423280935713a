//! Tests the plans and errors that statements produce.

mod batches;
mod budgets;
mod cases;
mod cells;
mod change_stream;
mod conditions;
mod encoded;
mod expiry;
mod expressions;
mod filters;
mod functions;
mod groups;
mod indexes;
mod lww;
mod metadata;
mod pages;
mod reads;
mod refusals;
mod row_ranges;
mod sorting;
mod static_columns;
mod times;
mod walks;
mod writes;

use crate::fixture::Fixture;
use crate::prepared_id;

#[test]
fn prepared_statement_ids_are_stable() {
    let id = prepared_id(Some("app"), "SELECT v FROM t WHERE k = ?", None);
    assert_eq!(uuid::Uuid::from_bytes(id).simple().to_string(), GOLDEN_ID);
}

#[test]
fn ids_differ_by_keyspace_and_text() {
    let ids = [
        prepared_id(None, "ab", None),
        prepared_id(Some(""), "ab", None),
        prepared_id(Some("a"), "b", None),
        prepared_id(Some("ab"), "", None),
        prepared_id(Some("b"), "a", None),
        prepared_id(None, "ab ", None),
    ];
    for (at, id) in ids.iter().enumerate() {
        assert!(!ids[..at].contains(id), "{at}");
    }
}

#[test]
fn ids_depend_on_marker_types_except_for_first_release_types() {
    let mut fixture = Fixture::new();
    let text = "INSERT INTO reborn (k, v) VALUES (?, ?)";
    let id = |fixture: &mut Fixture, kind: &str| {
        fixture.define(&format!("CREATE TABLE app.reborn (k int PRIMARY KEY, v {kind}, w int)"));
        let prepared = fixture.prepare(text).unwrap();
        fixture.define("DROP TABLE app.reborn");
        prepared_id(Some("app"), text, prepared.marker_types().as_deref())
    };
    let of_int = id(&mut fixture, "int");
    assert_ne!(of_int, id(&mut fixture, "text"));
    assert_eq!(of_int, id(&mut fixture, "int"));
    assert_ne!(of_int, prepared_id(Some("app"), text, None));
}

#[test]
fn ids_do_not_change_when_a_type_gains_a_field() {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TYPE app.phone (number text)");
    fixture.define("CREATE TABLE app.people (k int PRIMARY KEY, p frozen<phone>, w int)");
    let text = "INSERT INTO people (k, p) VALUES (?, ?)";
    let before = fixture.prepare(text).unwrap().marker_types();
    fixture.define("ALTER TYPE app.phone ADD country int");
    fixture.define("ALTER TYPE app.phone RENAME number TO digits");
    assert_eq!(fixture.prepare(text).unwrap().marker_types(), before);
}

const GOLDEN_ID: &str = "92cdd713dea9a971afed4d3f7f1c178a";
