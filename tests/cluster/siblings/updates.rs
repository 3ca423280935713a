//! UPDATE creates a new version from a base version and the columns that it sets.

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
    cluster.node(0).pause()?;
    stale.run_at(&set(0), One)?;
    cluster.node(0).resume()?;
    assert!(stale.warnings().iter().any(|it| it.contains("did not respond to the read")));
    let versions = stale.rows_at("SELECT v FROM app.t WHERE k = 0", All)?.count();
    assert_eq!(versions, 2, "the UPDATE replaces nothing");
    cluster.finish()
}
