//! A context is opaque. It is rejected unless it is intact and from the same row and cluster.

use anyhow::{Context as _, Result, ensure};
use harness::cql::blob_literal;
use harness::cql::code::INVALID;
use harness::{Client, Cluster};

use super::{TABLE, column, insert, look, set};

/// The context of a row as bytes.
fn context_bytes(client: &mut Client, table: &str, key: i32) -> Result<Vec<u8>> {
    let rows = client.rows(&format!("SELECT context(), v FROM app.{table} WHERE k = {key}"))?;
    column(&rows, 0)?.into_iter().next().flatten().context("no context")
}

/// Checks that every statement that takes a context rejects this one.
fn assert_refused(client: &mut Client, what: &str, context: &[u8]) -> Result<()> {
    let context = blob_literal(context);
    for statement in [
        format!("INSERT INTO app.t (k, v) VALUES (1, 'forged') USING CONTEXT {context}"),
        format!("UPDATE app.t USING CONTEXT {context} SET v = 'forged' WHERE k = 1"),
        format!("DELETE FROM app.t USING CONTEXT {context} WHERE k = 1"),
        format!("SELECT v FROM app.t WHERE k = 1 USING CONTEXT {context}"),
    ] {
        let refusal = client.refusal(&statement).with_context(|| what.to_owned())?;
        ensure!(refusal.code == INVALID, "{what}: {refusal:?}");
        ensure!(refusal.message.contains("context"), "{what}: {refusal:?}");
    }
    Ok(())
}

#[test]
fn a_context_that_was_changed_is_refused() -> Result<()> {
    let cluster = Cluster::builder("forged").start_app(TABLE)?;
    let [mut client, mut other, _] = cluster.clients()?;
    insert(&mut client, 1, "a")?;
    insert(&mut other, 1, "b")?;
    let whole = context_bytes(&mut client, "t", 1)?;
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1 << (at % 8);
        assert_refused(&mut client, &format!("bit of byte {at} flipped"), &flipped)?;
    }
    for length in 1..whole.len() {
        assert_refused(&mut client, &format!("cut to {length} bytes"), &whole[..length])?;
    }
    assert_refused(&mut client, "one byte longer", &[whole.as_slice(), &[0]].concat())?;
    assert_refused(&mut client, "made up", b"let me in")?;
    assert_eq!(look(&mut other, 1)?.values, set(["a", "b"]), "nothing happened");
    cluster.finish()
}

#[test]
fn a_context_of_another_row_table_or_cluster_is_refused() -> Result<()> {
    let cluster = Cluster::builder("foreign").start_app(TABLE)?;
    let [mut client, ..] = cluster.clients::<3>()?;
    cluster.define(&["CREATE TABLE app.u (k int PRIMARY KEY, v text)"])?;
    insert(&mut client, 1, "here")?;
    insert(&mut client, 2, "another row")?;
    client.run("INSERT INTO app.u (k, v) VALUES (1, 'another table')")?;
    for (what, table, key) in [("another row", "t", 2), ("another table", "u", 1)] {
        let foreign = context_bytes(&mut client, table, key)?;
        assert_refused(&mut client, what, &foreign)?;
    }
    let abroad = Cluster::builder("abroad").start_app(TABLE)?;
    let [mut foreigner, ..] = abroad.clients::<3>()?;
    insert(&mut foreigner, 1, "another cluster")?;
    let foreign = context_bytes(&mut foreigner, "t", 1)?;
    abroad.finish()?;
    assert_refused(&mut client, "another cluster", &foreign)?;
    assert_eq!(look(&mut client, 1)?.values, set(["here"]), "nothing happened");
    cluster.finish()
}

/// Contexts are valid for half of `gc.age`.
#[test]
fn an_old_context_is_refused_by_name() -> Result<()> {
    let cluster = Cluster::builder("expired").with_test_clock().start_app(TABLE)?;
    let [mut client, ..] = cluster.clients::<3>()?;
    insert(&mut client, 1, "a")?;
    let context = look(&mut client, 1)?.context;
    cluster.wait_equal()?;
    cluster.advance_clocks(std::time::Duration::from_hours(5 * 24 + 1))?;
    let refusal = client
        .refusal(&format!("INSERT INTO app.t (k, v) VALUES (1, 'b') USING CONTEXT {context}"))?;
    assert_eq!(refusal.code, INVALID);
    let phrase = "expired context: read the row again";
    ensure!(refusal.message.contains(phrase), "{refusal:?}");
    cluster.finish()
}
