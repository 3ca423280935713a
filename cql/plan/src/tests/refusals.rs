//! Tests the error codes and messages of rejected statements.

use repair::version::VersionVector;
use types::Consistency;

use super::cases::CASES;
use crate::fixture::{Fixture, Sent, assert_refused, one_write};
use crate::{BindContext, PlanError};

#[test]
fn each_error_has_its_code_and_message() {
    assert_refused(CASES);
}

#[test]
fn an_unqualified_table_needs_a_session_keyspace() {
    let fixture = Fixture::new();
    let statement = sql::parse("SELECT v FROM t WHERE k = 1").unwrap();
    let refusal = crate::prepare(&statement, None, &fixture.snapshot).unwrap_err();
    assert_eq!(refusal, PlanError::NoKeyspace);
}

#[test]
fn levels_are_refused_as_cassandra_refuses_them() {
    let fixture = Fixture::new();
    let (read, write) = ("SELECT v FROM t WHERE k = 1", "INSERT INTO t (k) VALUES (1)");
    let row_range = ("SELECT v FROM lines WHERE p = 1", "DELETE FROM lines WHERE p = 1");
    let at = |text: &str, consistency| {
        let request = BindContext { consistency, ..fixture.request() };
        fixture.plan_of(text, &[], &request).map_err(|error| error.to_string())
    };
    for level in Consistency::every() {
        for text in [read, write, row_range.0, row_range.1] {
            let is_read = text.starts_with("SELECT");
            let is_bad = if is_read { level == Consistency::Any } else { level.is_serial() };
            assert_eq!(at(text, level).is_ok(), !is_bad, "{text} at {level}");
            let overridden = match text {
                _ if text == read => "SELECT v FROM t WHERE k = 1 USING CONSISTENCY ONE",
                _ if text == write => "INSERT INTO t (k) VALUES (1) USING CONSISTENCY ONE",
                _ if text == row_range.0 => "SELECT v FROM lines USING CONSISTENCY ONE WHERE p = 1",
                _ => "DELETE FROM lines USING CONSISTENCY ONE WHERE p = 1",
            };
            assert!(at(overridden, level).is_ok(), "the statement's level wins");
        }
        for own in ["SELECT * FROM system.local", "USE app", "DROP TABLE t"] {
            assert!(at(own, level).is_ok(), "{own} has no level");
        }
    }
    let serial = at(write, Consistency::LocalSerial).unwrap_err();
    assert!(serial.contains("LOCAL_SERIAL"), "{serial}");
    assert!(at(read, Consistency::Any).unwrap_err().contains("only supported for writes"));
}

#[test]
fn the_value_count_must_match_the_marker_count() {
    let fixture = Fixture::new();
    let text = "INSERT INTO t (k, v) VALUES (?, :name)";
    let one = 1_i32.to_be_bytes();
    let (one, x) = (Sent::Bytes(&one), Sent::Bytes(b"x"));
    assert!(fixture.plan_with(text, &[one, x]).is_ok());
    for sent in [&[][..], &[one], &[one, x, x]] {
        let refusal = fixture.plan_with(text, sent).unwrap_err();
        assert_eq!(refusal, PlanError::ValueCount { markers: 2, values: sent.len() });
    }
}

#[test]
fn named_values_go_to_the_markers_of_their_names() {
    let fixture = Fixture::new();
    let text = "INSERT INTO t (k, v) VALUES (?, :name)";
    let (k, x) = (Sent::Named("k", &[0, 0, 0, 1]), Sent::Named("name", b"x"));
    let in_order = fixture.plan_with(text, &[k, x]).unwrap();
    let turned = fixture.plan_with(text, &[x, Sent::Named("other", b""), k]).unwrap();
    assert_eq!(format!("{in_order:?}"), format!("{turned:?}"));
    let refusal = fixture.plan_with(text, &[k]).unwrap_err();
    assert_eq!(refusal, PlanError::NoValue { name: "name".to_owned() });
}

#[test]
fn the_empty_value_is_refused_as_a_key_limit_or_token() {
    let refusal = |text| Fixture::new().plan_with(text, &[Sent::Bytes(&[])]).unwrap_err();
    assert_eq!(refusal("INSERT INTO t (k) VALUES (?)"), PlanError::EmptyKey);
    for text in ["SELECT k FROM t LIMIT ?", "SELECT k FROM t WHERE token(k) > ?"] {
        assert!(matches!(refusal(text), PlanError::Null { .. }), "{text}");
    }
}

#[test]
fn keys_longer_than_cassandras_are_refused() {
    let fixture = Fixture::new();
    let long = vec![b'x'; 65_536];
    let single = "INSERT INTO things (id) VALUES (?)";
    assert!(fixture.plan_with(single, &[Sent::Bytes(&long[1..])]).is_ok());
    let refusal = fixture.plan_with(single, &[Sent::Bytes(&long)]).unwrap_err();
    assert_eq!(refusal, PlanError::KeyTooLong { len: 65_536 });
    let clustered = "INSERT INTO lines (p, c, d) VALUES (1, 1, ?)";
    assert!(fixture.plan_with(clustered, &[Sent::Bytes(&long[1..])]).is_ok());
    let refusal = fixture.plan_with(clustered, &[Sent::Bytes(&long)]).unwrap_err();
    assert_eq!(refusal, PlanError::KeyTooLong { len: 65_536 });
    let pair = "INSERT INTO pairs (a, b) VALUES (?, ?)";
    let half = Sent::Bytes(&long[..32_768]);
    let refusal = fixture.plan_with(pair, &[half, half]).unwrap_err();
    assert!(matches!(refusal, PlanError::KeyTooLong { len } if len > 65_535), "{refusal:?}");
}

#[test]
fn key_values_that_are_null_or_not_set_are_refused() {
    let fixture = Fixture::new();
    for text in [
        "INSERT INTO t (k, v) VALUES (?, 'x')",
        "UPDATE t SET v = 'x' WHERE k = ?",
        "DELETE FROM t WHERE k = ?",
        "SELECT v FROM t WHERE k = ?",
    ] {
        let null = fixture.plan_with(text, &[Sent::Null]).unwrap_err();
        assert_eq!(null, PlanError::Null { name: "k".to_owned() }, "{text}");
        let unset = fixture.plan_with(text, &[Sent::Unset]).unwrap_err();
        assert_eq!(unset, PlanError::Unset { name: "k".to_owned() }, "{text}");
    }
}

/// A statement with USING CONTEXT must not silently run without a context.
#[test]
fn an_unset_context_is_refused_and_a_null_context_is_empty() {
    let fixture = Fixture::new();
    let text = "DELETE FROM t USING CONTEXT ? WHERE k = 1";
    let write = one_write(fixture.plan_with(text, &[Sent::Null]));
    assert_eq!((write.write.context, write.reads_first), (VersionVector::default(), false));
    assert!(matches!(fixture.plan_with(text, &[Sent::Unset]), Err(PlanError::Unset { .. })));
}

#[test]
fn overlong_selection_lists_are_refused() {
    let fixture = Fixture::new();
    for table in ["t", "system.local"] {
        let text = format!("SELECT {} FROM {table}", vec!["*"; 20_000].join(", "));
        let refusal = fixture.prepare(&text).unwrap_err();
        assert!(matches!(refusal, PlanError::TooManySelections { .. }), "{refusal:?}");
    }
}
