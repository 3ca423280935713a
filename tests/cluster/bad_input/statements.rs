//! Invalid statements: each gets an exact error code and a message that names the problem.
//!
//! The unit tests of the parser and the planner and the scripts in `tests/sql` have further cases,
//! which are not repeated here.

use anyhow::{Result, ensure};
use harness::cql::code::{CONFIG, EXISTS, INVALID, SYNTAX, UNAUTHORIZED};
use harness::{Consistency, Reply};

use super::one_node;

/// Statement, code, phrase.
const CASES: &[(&str, i32, &str)] = &[
    // Syntax errors.
    ("", SYNTAX, "expected"),
    ("SELEC * FROM app.notes", SYNTAX, "line 1:1: expected"),
    ("SELECT\n* FORM app.notes", SYNTAX, "line 2:3: expected"),
    ("SELECT * FROM app.notes WHERE note_id 1", SYNTAX, "found `1`"),
    ("SELECT * FROM app.notes WHERE note_id =", SYNTAX, "expected"),
    ("SELECT * FROM app.notes LIMIT many", SYNTAX, "many"),
    ("INSERT INTO app.notes (note_id, body VALUES (1, 'x')", SYNTAX, "VALUES"),
    ("INSERT INTO app.notes (note_id) VALUES (1) USING CONTEXT", SYNTAX, "expected"),
    ("DELETE app.notes WHERE note_id = 1", SYNTAX, "line 1:"),
    ("CREATE TABLE app.x (k int PRIMARY KEY", SYNTAX, "expected"),
    ("SELECT * FROM app.notes WHERE note_id = 0xZZ", SYNTAX, "line 1:"),
    ("SELECT \u{1} FROM app.notes", SYNTAX, "line 1:8"),
    // A missing keyspace, and a missing value.
    ("SELECT * FROM notes", INVALID, "keyspace"),
    ("SELECT * FROM app.notes WHERE note_id = ?", INVALID, "bind"),
    // Invalid table and keyspace definitions.
    ("CREATE TABLE app.notes (k int PRIMARY KEY)", EXISTS, "notes"),
    (
        "ALTER KEYSPACE app WITH replication = {'class': 'NetworkTopologyStrategy', 'nosuch': 1}",
        CONFIG,
        "nosuch",
    ),
    // Conditions.
    ("UPDATE app.notes SET body = 'x' WHERE note_id = 1 IF nosuch = 'y'", INVALID, "nosuch"),
    ("UPDATE app.notes SET body = 'x' WHERE note_id IN (1, 2) IF body = 'y'", INVALID, "IN"),
    ("CREATE INDEX ON app.notes (note_id)", INVALID, "only partition key column"),
    // Cassandra features that Starling does not support yet.
    ("CREATE TRIGGER w ON app.notes USING 'a'", INVALID, "TRIGGER"),
    // Changes to system keyspaces.
    ("INSERT INTO system.local (key) VALUES ('mine')", UNAUTHORIZED, "system"),
    ("BEGIN BATCH INSERT INTO system.local (key) VALUES ('x') APPLY BATCH", UNAUTHORIZED, "system"),
];

/// Statement, level, code, phrase.
const LEVELS: &[(&str, Consistency, i32, &str)] = &[
    ("SELECT * FROM app.notes WHERE note_id = 1", Consistency::Any, INVALID, "ANY"),
    ("SELECT * FROM app.notes WHERE note_id IN (1, 2)", Consistency::Serial, INVALID, "SERIAL"),
    (
        "INSERT INTO app.notes (note_id) VALUES (1)",
        Consistency::LocalSerial,
        INVALID,
        "LOCAL_SERIAL",
    ),
    (
        "SELECT * FROM app.notes WHERE note_id = 1 USING CONSISTENCY ANY",
        Consistency::One,
        INVALID,
        "ANY",
    ),
];

#[test]
fn each_bad_statement_gets_its_error_code_and_a_clear_message() -> Result<()> {
    let (cluster, mut client) = one_node("statements")?;
    let at_one = CASES.iter().map(|(text, code, phrase)| (text, Consistency::One, code, phrase));
    let at_level = LEVELS.iter().map(|(text, level, code, phrase)| (text, *level, code, phrase));
    let mut wrong = Vec::new();
    for (text, level, code, phrase) in at_one.chain(at_level) {
        match client.query_at(text, level)? {
            Reply::Refused(refusal)
                if refusal.code == *code && refusal.message.contains(phrase) => {}
            reply => wrong
                .push(format!("{text:?} at {level}\n  wanted {code:#06x} {phrase:?}\n  {reply:?}")),
        }
    }
    ensure!(wrong.is_empty(), "{} wrong answers:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(client.rows("SELECT body FROM app.notes WHERE note_id = 1")?.count(), 0);
    cluster.finish()
}

#[test]
fn excessive_nesting_is_a_syntax_error() -> Result<()> {
    let (cluster, mut client) = one_node("nesting")?;
    for open in ["(", "[", "{", "-", "NOT "] {
        let text = format!("SELECT * FROM app.notes WHERE note_id = {}", open.repeat(100_000));
        let refusal = client.refusal(&text)?;
        ensure!(refusal.code == SYNTAX, "{open}: {refusal:?}");
        ensure!(refusal.message.len() < 1_000, "{open}: {} bytes of text", refusal.message.len());
    }
    cluster.finish()
}
