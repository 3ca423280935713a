//! UPDATE creates a new version from a base version and the columns that it sets.
//!
//! `sql/replicated/updates_without_context.cql` has the statements that are refused.

use std::time::Duration;

use anyhow::Result;
use harness::Cluster;
use harness::Consistency::{All, One, Quorum};

use super::{TABLE, look};

#[test]
fn a_ttl_is_for_the_columns_that_the_statement_sets() -> Result<()> {
    let cluster = Cluster::builder("ttl")
        .with_test_clock()
        .start_app(&[TABLE[0], "ALTER TABLE app.t ADD a text"])?;
    let mut client = cluster.nodes()[0].client()?;
    client.run("INSERT INTO app.t (k, a, v) VALUES (1, 'a1', 'v1')")?;
    let context = look(&mut client, 1)?.context;
    client.run(&format!(
        "UPDATE app.t USING CONTEXT {context} AND TTL 600 SET a = 'a2' WHERE k = 1"
    ))?;
    let mut shown = || client.rows("SELECT a, v FROM app.t WHERE k = 1")?.shown();
    assert_eq!(shown()?, ["a2 | v1"]);
    cluster.advance_clocks(Duration::from_secs(601))?;
    assert_eq!(shown()?, ["null | v1"]);
    cluster.finish()
}

#[test]
fn an_update_without_a_context_revives_no_deleted_column() -> Result<()> {
    let builder = Cluster::builder("update-stale").keeping_replicas_stale();
    let table = "CREATE TABLE app.t (k int, c int, old int, v int, PRIMARY KEY (k, c))";
    let mut cluster = builder.start_app(&[table])?;
    let set = |k: u8| format!("UPDATE app.t SET v = 1 WHERE k = {k} AND c = 0;");
    let delete = "DELETE FROM app.t WHERE k = 3 AND c = 1;";
    let updates = [
        (set(0), Quorum),
        (set(1), One),
        (format!("BEGIN BATCH {} {} APPLY BATCH", set(2), set(9)), Quorum),
        (format!("BEGIN BATCH {} {delete} APPLY BATCH", set(3)), Quorum),
    ];
    let mut client = cluster.node(0).client()?;
    for (k, c) in [(0, 0), (1, 0), (2, 0), (3, 0), (3, 1)] {
        client.run_at(&format!("INSERT INTO app.t (k, c, old) VALUES ({k}, {c}, 7)"), All)?;
    }
    cluster.node(2).stop()?;
    client.run_at("DELETE FROM app.t WHERE k IN (0, 1, 2, 3) AND c = 0", Quorum)?;
    cluster.rejoin(2)?;

    let mut stale = cluster.node(2).client()?;
    for (k, (update, level)) in updates.iter().enumerate() {
        stale.run_at(update, *level)?;
        let select = format!("SELECT old, v FROM app.t WHERE k = {k}");
        assert_eq!(client.rows_at(&select, All)?.shown()?, ["null | 1"], "{update}");
    }
    cluster.finish()
}

#[test]
fn an_update_adds_a_sibling_only_if_most_replicas_miss_its_read() -> Result<()> {
    let mut cluster = Cluster::builder("update-paused").shipped_timeouts().start_app(TABLE)?;
    let mut client = cluster.node(2).client()?;
    client.run_at("INSERT INTO app.t (k, v) VALUES (1, 'old')", All)?;
    let update = "UPDATE app.t SET v = 'new' WHERE k = 1";
    cluster.node(0).pause()?;
    let batch = format!("BEGIN BATCH {update}; INSERT INTO app.t (k) VALUES (2); APPLY BATCH");
    for (statement, level) in [(update, One), (update, All), (&batch, All)] {
        let refusal = client.refusal_at(statement, level)?;
        assert!(refusal.message.starts_with("the row exists"), "{refusal:?}");
        // Otherwise the node would be marked down, and ALL would be unavailable.
        cluster.node(0).resume()?;
        cluster.wait_alive()?;
        client.rows_at("SELECT v FROM app.t WHERE k = 1", All)?;
        cluster.node(0).pause()?;
    }
    cluster.node(1).pause()?;
    client.run_at(update, One)?;
    assert!(client.warnings().iter().any(|it| it.contains("did not respond to the read")));
    cluster.node(0).resume()?;
    cluster.node(1).resume()?;
    cluster.wait_alive()?;
    assert_eq!(client.rows_at("SELECT v FROM app.t", All)?.shown()?, ["new", "old"]);
    cluster.finish()
}

#[test]
fn a_restart_while_a_member_is_down_keeps_the_refusal() -> Result<()> {
    let mut cluster = Cluster::builder("update-restart").start_app(TABLE)?;
    cluster.node(0).client()?.run_at("INSERT INTO app.t (k, v) VALUES (1, 'old')", All)?;
    for node in 0..3 {
        cluster.node(node).stop()?;
    }
    cluster.node(0).start()?;
    cluster.bring_up(1)?;
    cluster.wait_alive()?;
    let refusal = cluster.node(1).client()?.refusal("UPDATE app.t SET v = 'new' WHERE k = 1")?;
    assert!(refusal.message.starts_with("the row exists"), "{refusal:?}");
    cluster.finish()
}
