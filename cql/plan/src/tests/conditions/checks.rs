//! Tests CHECK, and the tables that accept only conditional writes.

use std::sync::Arc;

use super::{MODES, Replica, batch};
use crate::fixture::{specs, values};
use crate::{Plan, bind_batch};

const ROW: &str = "CHECK x WHERE k = 1 AND c = 1";
const INSERT: &str = "INSERT INTO x (k, c, w, s) VALUES (1, 1, 5, 7)";
const PROTECT: &str = "ALTER TABLE x WITH conditional_only = true";

#[test]
fn a_check_tests_a_row_and_writes_nothing() {
    for mode in MODES {
        let mut replica = Replica::new(mode);
        replica.check(&[
            (&format!("{ROW} IF EXISTS"), "false"),
            (&format!("{ROW} IF NOT EXISTS"), "true"),
            (&format!("{ROW} IF w = null"), "true"),
        ]);
        assert!(replica.stored.is_empty());
        replica.check(&[(&batch(&[INSERT, &format!("{ROW} IF NOT EXISTS")]), "true")]);
        let before = replica.stored.clone();
        replica.check(&[
            (&format!("{ROW} IF EXISTS"), "true"),
            (&format!("{ROW} IF w > 5"), "w: false | 5"),
            (&format!("{ROW} IF s = 7"), "true"),
            ("CHECK x WHERE k = 1 IF s = 7", "true"),
            ("CHECK x WHERE k = 1 IF s = 8", "s: false | 7"),
        ]);
        assert_eq!(replica.stored, before);
    }
}

#[test]
fn a_check_names_one_row_of_a_table_without_counters() {
    let mut replica = Replica::new("lww");
    replica.fixture.define("CREATE TABLE app.hits (k int PRIMARY KEY, n counter)");
    for (text, phrase) in [
        ("CHECK x WHERE k = 1 IF w = 1", "full primary key"),
        ("CHECK x WHERE k = 1 IF EXISTS", "full primary key"),
        ("CHECK x WHERE k = 1 AND c > 1 IF s = 1", "full primary key"),
        ("CHECK x WHERE k IN (1, 2) AND c = 1 IF EXISTS", "not supported with conditional checks"),
        ("CHECK hits WHERE k = 1 IF EXISTS", "not supported on counter tables"),
    ] {
        let refusal = replica.run(text);
        assert!(refusal.contains(phrase), "{text}: {refusal}");
    }
    let prepared = replica.fixture.prepare("CHECK x WHERE c = ? AND k = ? IF w = ?").unwrap();
    let names: Vec<_> = specs(prepared.markers()).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["c", "k", "w"]);
    assert_eq!(prepared.partition_key(), [1]);
}

#[test]
fn conditional_only_refuses_a_plain_write_when_it_is_bound() {
    let mut fixture = Replica::new("lww").fixture;
    fixture.define(PROTECT);
    let of_protocol = |texts: &[&str]| {
        let prepared = |text: &&str| (Arc::new(fixture.prepare(text).unwrap()), values(&[]));
        let statements: Vec<_> = texts.iter().map(prepared).collect();
        bind_batch(wire::BatchKind::Unlogged, &statements, &fixture.request())
    };
    for write in [INSERT, "UPDATE x SET s = 1 WHERE k = 1", "DELETE FROM x WHERE k = 1"] {
        for plan in [fixture.plan(write), fixture.plan(&batch(&[write])), of_protocol(&[write])] {
            let refusal = plan.unwrap_err().to_string();
            assert!(refusal.ends_with("ALTER TABLE app.x WITH conditional_only = false"));
        }
        let plan = of_protocol(&[write, "CHECK x WHERE k = 1 IF s = 1"]);
        assert!(matches!(plan, Ok(Plan::Conditional(_))), "{plan:?}");
        let plan = of_protocol(&[write, "CHECK t WHERE k = 1 IF EXISTS"]);
        assert!(matches!(plan, Ok(Plan::Transaction(_))), "{plan:?}");
    }
}

#[test]
fn conditional_only_needs_a_finished_upgrade() {
    let mut fixture = Replica::new("lww").fixture;
    let Ok(Plan::Schema(plan)) = fixture.plan(PROTECT) else { panic!("{PROTECT}") };
    fixture.snapshot.value.is_upgraded = false;
    let declined = plan.change.apply(&fixture.snapshot.value, ring::register::ChangeId(99));
    assert!(format!("{:?}", declined.unwrap_err()).contains("conditional_only"));
    for text in [PROTECT, "CREATE TABLE y (k int PRIMARY KEY) WITH conditional_only = true"] {
        assert!(fixture.plan(text).unwrap_err().to_string().contains("upgrade of all nodes"));
    }
    fixture.plan("ALTER TABLE x WITH conditional_only = false").unwrap();
}
