//! Deletes that read their rows first, because each row needs its own context.

use anyhow::Result;
use harness::{Cluster, Consistency};

use super::TABLE;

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

#[test]
fn at_the_drivers_default_level_a_delete_removes_the_insert_before_it() -> Result<()> {
    let builder = Cluster::builder("delete-after-insert");
    let mut cluster = builder
        .keeping_replicas_stale()
        .start_app(&["CREATE TABLE app.t (k int, c int, PRIMARY KEY (k, c))"])?;
    cluster.node(2).kill()?;
    let mut client = cluster.node(0).client()?;
    for k in 1..=4 {
        client.run(&format!("INSERT INTO app.t (k, c) VALUES ({k}, 1)"))?;
    }
    cluster.rejoin(2)?;
    let mut stale = cluster.node(2).client()?;
    for delete in [
        "DELETE FROM app.t WHERE k = 1 AND c = 1",
        "DELETE FROM app.t WHERE k = 2",
        "BEGIN BATCH DELETE FROM app.t WHERE k = 3 AND c = 1; DELETE FROM app.t WHERE k = 4; \
         APPLY BATCH",
    ] {
        stale.run_at(delete, Consistency::LocalOne)?;
    }
    assert_eq!(client.rows_at("SELECT k FROM app.t", Consistency::All)?.shown()?, [""; 0]);
    cluster.finish()
}
