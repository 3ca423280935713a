//! Invalid statements: each gets an exact error code and a message that names the problem.
//!
//! The unit tests of the parser and the planner and the scripts in `tests/sql` have further cases,
//! which are not repeated here.

use anyhow::{Result, ensure};
use harness::Reply;
use harness::cql::code::{CONFIG, EXISTS, INVALID, SYNTAX, UNAUTHORIZED};

use super::one_node;

/// One statement for each error code, with a phrase of its message.
const CASES: &[(&str, i32, &str)] = &[
    ("SELECT \u{1} FROM app.notes", SYNTAX, "line 1:8"),
    ("SELECT * FROM notes", INVALID, "keyspace"),
    ("CREATE TABLE app.notes (k int PRIMARY KEY)", EXISTS, "notes"),
    (
        "ALTER KEYSPACE app WITH replication = {'class': 'NetworkTopologyStrategy', 'nosuch': 1}",
        CONFIG,
        "nosuch",
    ),
    ("BEGIN BATCH INSERT INTO system.local (key) VALUES ('x') APPLY BATCH", UNAUTHORIZED, "system"),
];

#[test]
fn each_bad_statement_gets_its_error_code_and_a_clear_message() -> Result<()> {
    let (cluster, mut client) = one_node("statements")?;
    let mut wrong = Vec::new();
    for (text, code, phrase) in CASES {
        match client.query(text)? {
            Reply::Refused(refusal)
                if refusal.code == *code && refusal.message.contains(phrase) => {}
            reply => wrong.push(format!("{text:?}\n  wanted {code:#06x} {phrase:?}\n  {reply:?}")),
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
