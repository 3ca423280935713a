//! A DELETE removes exactly the versions that its context covers.

use anyhow::Result;
use starling_tests::Cluster;

use super::{TABLE, insert, insert_after, look, set};

#[test]
fn a_delete_with_a_context_removes_what_the_context_covers() -> Result<()> {
    let cluster = Cluster::builder("delete").start_app(TABLE)?;
    let [mut alice, mut bob, mut reader] = cluster.clients()?;
    insert(&mut alice, 1, "seen")?;
    let context = look(&mut reader, 1)?.context;
    insert(&mut bob, 1, "not seen")?;
    alice.run(&format!("DELETE FROM app.t USING CONTEXT {context} WHERE k = 1"))?;
    assert_eq!(look(&mut reader, 1)?.values, set(["not seen"]));

    let context = look(&mut reader, 1)?.context;
    alice.run(&format!("DELETE FROM app.t USING CONTEXT {context} WHERE k = 1"))?;
    assert_eq!(look(&mut reader, 1)?.values, set([]));
    assert_eq!(reader.rows("SELECT v FROM app.t WHERE k = 1")?.count(), 0);
    cluster.finish()
}

#[test]
fn a_delete_without_a_context_reads_first_and_removes_what_it_read() -> Result<()> {
    let cluster = Cluster::builder("blind-delete").start_app(TABLE)?;
    let [mut alice, mut bob, mut reader] = cluster.clients()?;
    insert(&mut alice, 1, "a")?;
    insert(&mut bob, 1, "b")?;
    reader.run("DELETE FROM app.t WHERE k = 1")?;
    assert_eq!(look(&mut alice, 1)?.values, set([]));
    cluster.finish()
}

#[test]
fn a_deleted_row_can_be_made_again_and_old_contexts_do_not_touch_it() -> Result<()> {
    let cluster = Cluster::builder("again").start_app(TABLE)?;
    let [mut alice, mut bob, mut reader] = cluster.clients()?;
    insert(&mut alice, 1, "first life")?;
    let old = look(&mut bob, 1)?.context;
    alice.run(&format!("DELETE FROM app.t USING CONTEXT {old} WHERE k = 1"))?;
    let removed = look(&mut bob, 1)?;
    assert_eq!(removed.values, set([]));

    insert(&mut bob, 1, "second life")?;
    assert_eq!(look(&mut reader, 1)?.values, set(["second life"]));
    for stale in [&old, &removed.context] {
        alice.run(&format!("DELETE FROM app.t USING CONTEXT {stale} WHERE k = 1"))?;
        assert_eq!(look(&mut reader, 1)?.values, set(["second life"]));
    }
    insert_after(&mut alice, 1, "from the first", &old)?;
    assert_eq!(look(&mut reader, 1)?.values, set(["from the first", "second life"]));
    cluster.finish()
}

#[test]
fn a_write_with_the_context_of_a_removal_replaces_nothing_and_lives_alone() -> Result<()> {
    let cluster = Cluster::builder("tombstone").start_app(TABLE)?;
    let [mut alice, mut bob, _] = cluster.clients()?;
    insert(&mut alice, 1, "a")?;
    alice.run("DELETE FROM app.t WHERE k = 1")?;
    let context = look(&mut bob, 1)?.context;
    insert_after(&mut bob, 1, "b", &context)?;
    assert_eq!(look(&mut alice, 1)?.values, set(["b"]));
    cluster.finish()
}

/// A partition is removed row by row, each row with its own context.
#[test]
fn a_delete_of_a_partition_removes_its_rows_and_no_others() -> Result<()> {
    let cluster = Cluster::builder("partition").start_app(TABLE)?;
    let [mut client, mut other, _] = cluster.clients()?;
    cluster.define(&["CREATE TABLE app.lines (p int, c int, v text, PRIMARY KEY (p, c))"])?;
    for p in [1, 2] {
        for c in 0..10 {
            let insert = format!("INSERT INTO app.lines (p, c, v) VALUES ({p}, {c}, 'x')");
            client.run(&insert)?;
            other.run(&insert)?;
        }
    }
    client.run("DELETE FROM app.lines WHERE p = 1 AND c >= 5")?;
    assert_eq!(other.rows("SELECT c FROM app.lines WHERE p = 1")?.count(), 10, "5 rows, twice");
    client.run("DELETE FROM app.lines WHERE p = 1")?;
    assert_eq!(other.rows("SELECT c FROM app.lines WHERE p = 1")?.count(), 0);
    assert_eq!(other.rows("SELECT c FROM app.lines WHERE p = 2")?.count(), 20);
    cluster.finish()
}

#[test]
fn a_delete_of_a_large_partition_runs_in_steps_unless_it_is_in_a_batch() -> Result<()> {
    let builder = Cluster::builder("steps").set("guardrails.delete_rows_max=30");
    let cluster = builder.start_app(TABLE)?;
    let [mut client, mut other, _] = cluster.clients::<3>()?;
    cluster.define(&["CREATE TABLE app.lines (p int, c int, s int STATIC, PRIMARY KEY (p, c))"])?;
    for p in [1, 2] {
        let insert = |c| format!("INSERT INTO app.lines (p, c) VALUES ({p}, {c});");
        let inserts = (0..300).map(insert).collect::<Vec<_>>().concat();
        client.run(&format!("BEGIN BATCH {inserts} APPLY BATCH"))?;
    }
    client.run("UPDATE app.lines SET s = 1 WHERE p = 1")?;
    let mut count =
        |p| anyhow::Ok(other.rows(&format!("SELECT c FROM app.lines WHERE p = {p}"))?.count());

    let refusal = client.refusal("BEGIN BATCH DELETE FROM app.lines WHERE p = 1 APPLY BATCH")?;
    assert!(refusal.message.contains("guardrails.delete_rows_max"), "{refusal:?}");
    assert_eq!(count(1)?, 300);
    client.run("DELETE FROM app.lines WHERE p = 1")?;
    assert_eq!((count(1)?, count(2)?), (0, 300));
    client.run("DELETE FROM app.lines WHERE p = 2 AND c >= 5")?;
    assert_eq!(count(2)?, 5);
    cluster.finish()
}
