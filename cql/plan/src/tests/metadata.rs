//! Tests the names, types and bytes that drivers see, where the text of a result hides them.

use repair::version::Expiry;
use schema::RowCopy;
use types::CqlType;

use crate::fixture::{Fixture, Sent, row, specs, version};
use crate::{Plan, PlanError};

fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TYPE app.pair (\"F\" int, b int)");
    fixture.define(
        "CREATE TABLE app.m (k int, c tuple<int>, a ascii, m map<text, int>, u pair, \
         PRIMARY KEY (k, c))",
    );
    fixture
}

fn markers(text: &str) -> Vec<String> {
    let specs = specs(fixture().prepare(text).unwrap().markers());
    specs.iter().map(|(name, kind)| format!("{name} {kind}")).collect()
}

#[test]
fn markers_have_cassandras_names_and_types() {
    assert_eq!(markers("SELECT k FROM m WHERE token(k) >= token(?)"), ["arg0(system.token) int"]);
    assert_eq!(markers("SELECT k FROM m WHERE k = 1 AND (c) >= (?)"), ["c tuple<int>"]);
    assert_eq!(markers("SELECT k FROM m WHERE k = 1 AND c >= (?)"), ["c[0] int"]);
}

#[test]
fn result_columns_have_cassandras_names_and_types() {
    let text = "SELECT m['it''s'], writetime(u.\"F\"), a + 'x', 'x' + a, a + 'é' FROM m";
    let (names, kinds): (Vec<_>, Vec<_>) =
        specs(fixture().prepare(text).unwrap().columns()).into_iter().unzip();
    assert_eq!(names[..2], ["m['it's']", "writetime(u.F)"]);
    assert_eq!(kinds[2..], [CqlType::Ascii, CqlType::Ascii, CqlType::Text]);
}

#[test]
fn a_result_has_the_trailing_null_fields_of_a_user_defined_type() {
    struct Cells(Vec<Vec<u8>>);
    impl wire::CellWriter for Cells {
        fn cell(&mut self, value: Option<&[u8]>) {
            self.0.extend(value.map(<[u8]>::to_vec));
        }
    }
    let plan = fixture().plan("SELECT u FROM m WHERE k = 1 AND c = (1)");
    let Ok(Plan::ReadRow(read)) = plan else { panic!("{plan:?}") };
    let (id, stored) = (read.table.column("u").unwrap().id.0, [0, 0, 0, 4, 0, 0, 0, 1]);
    let row = RowCopy::Siblings(row(1, vec![version(1, &[(id, &stored, Expiry::Never)])]));
    let mut cells = Cells(Vec::new());
    read.answer.write(&mut cells, &read.key, &row).unwrap();
    assert_eq!(cells.0, [[stored.as_slice(), &[0xFF; 4]].concat()]);
}

#[test]
fn an_unset_list_index_deletes_nothing() {
    let delete = |part: &str| {
        Fixture::new().plan_with(&format!("DELETE {part} FROM bags WHERE k = 1"), &[Sent::Unset])
    };
    assert!(matches!(delete("l[?]"), Ok(Plan::Nothing)));
    assert!(matches!(delete("m[?]"), Err(PlanError::Unset { .. })));
}

#[test]
fn a_clustering_text_that_is_too_long_to_write_can_be_looked_up() {
    let fixture = Fixture::new();
    let plan = |verb: &str, len: usize| {
        let text = format!("{verb} FROM lines WHERE p = 1 AND c = 1 AND d = ?");
        fixture.plan_with(&text, &[Sent::Bytes(&vec![b'x'; len])])
    };
    let key = |len| match plan("SELECT v", len) {
        Ok(Plan::ReadRow(read)) => read.key.as_bytes().clone(),
        other => panic!("{other:?}"),
    };
    assert!(key(70_000) > key(65_535), "it sorts after the longest value that a row can have");
    assert_eq!(plan("DELETE", 70_000).unwrap_err(), PlanError::KeyTooLong { len: 70_000 });
}
