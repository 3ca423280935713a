//! A lost data center: what the other one still serves, and its removal by the steps of the how-to.

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::{Cluster, Consistency, admin};

const ROWS: usize = 20;

const SCHEMA: [&str; 7] = [
    "CREATE KEYSPACE IF NOT EXISTS app WITH replication = \
     {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS app.t (k int PRIMARY KEY, v int) \
     WITH conflict = 'merge' AND sloppy_quorum = true",
    "CREATE TYPE IF NOT EXISTS app.point (x int)",
    "CREATE INDEX IF NOT EXISTS ON app.t (v)",
    "CREATE MATERIALIZED VIEW IF NOT EXISTS app.by_v AS SELECT * FROM app.t \
     WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
    "ALTER TABLE app.t ADD IF NOT EXISTS v int",
    "ALTER TYPE app.point ADD IF NOT EXISTS x int",
];

#[test]
fn two_nodes_without_most_seeds_let_an_application_start_and_write() -> Result<()> {
    let builder = Cluster::builder("two-nodes-left").nodes(5).seeds(3).set("cluster.nodes_min=5");
    let builder = builder.set_on(2, "node.datacenter=south").set_on(4, "node.datacenter=south");
    let mut cluster = builder.shipped_timeouts().set("timeouts.metadata=4s").start()?;
    cluster.define(&SCHEMA)?;
    let mut client = cluster.node(2).client()?;

    // The peers' rows must not make a driver wait for a node that is down.
    cluster.take_down(3)?;
    client.run("CREATE TYPE app.later (x int)")?;
    ensure!(client.warnings().concat().contains("no confirmation from"));
    let versions = client.rows("SELECT schema_version FROM system.peers")?.shown()?;
    assert_eq!(versions, [cluster.node(2).schema_version()?.to_string().as_str(); 4]);

    cluster.node(0).kill()?;
    cluster.node(1).kill()?;
    // The first statement comes before the seeds are marked down.
    for statement in SCHEMA {
        client.run(statement)?;
        ensure!(client.warnings().concat().contains("the seeds have not confirmed"), "{statement}");
        cluster.wait_alive()?;
    }
    client.refusal("DROP TABLE IF EXISTS app.missing")?;
    client.refusal("ALTER TABLE IF EXISTS app.missing ADD IF NOT EXISTS v int")?;
    let refusal = client.refusal_at("SELECT * FROM app.t WHERE k = 0", Consistency::All)?;
    ensure!(refusal.message.contains("alive; down: "), "{refusal:?}");
    for k in 0..ROWS {
        client.run_at(&format!("UPDATE app.t SET v = 1 WHERE k = {k}"), Consistency::Quorum)?;
    }
    assert_eq!(client.rows_at("SELECT v FROM app.t", Consistency::One)?.shown()?, ["1"; ROWS]);
    cluster.finish()
}

#[test]
fn a_delete_beside_a_stand_in_finds_the_row_of_a_remote_replica() -> Result<()> {
    let builder = Cluster::builder("remote-replica").nodes(4).set("cluster.nodes_min=4");
    let builder = builder.set_on(2, "node.datacenter=south").set_on(3, "node.datacenter=south");
    let mut cluster = builder.keeping_replicas_stale().start()?;
    cluster.define(&SCHEMA[..2])?;
    let replicas = cluster.replicas_of(&0_i32.to_be_bytes())?;
    let fallback = (0..4).find(|node| !replicas.contains(node)).context("all are replicas")?;
    // The data centers have the nodes 0 and 1, and 2 and 3.
    let [near, remote, lost] = [1, 2, 3].map(|bits| fallback ^ bits);
    cluster.node(near).kill()?;
    cluster.take_down(fallback)?;
    let insert = "INSERT INTO app.t (k, v) VALUES (0, 1)";
    cluster.node(remote).client()?.run_at(insert, Consistency::Quorum)?;
    cluster.node(lost).kill()?;
    cluster.node(near).start()?;
    cluster.rejoin(fallback)?;

    // The fallback node stands in for the lost one, and only the remote replica has the row.
    let mut client = cluster.node(near).client()?;
    client.run_at("DELETE FROM app.t WHERE k = 0", Consistency::Quorum)?;
    assert_eq!(client.rows_at("SELECT v FROM app.t WHERE k = 0", Consistency::Quorum)?.count(), 0);
    cluster.finish()
}

#[test]
fn a_lost_data_center_is_removed_once_its_loss_is_accepted() -> Result<()> {
    let builder = Cluster::builder("lost-datacenter").nodes(4).seeds(1);
    let builder = builder.set("cluster.nodes_min=4").set("cluster.partitions=16");
    let builder = builder.set_on(2, "node.datacenter=south").set_on(3, "node.datacenter=south");
    let mut cluster = builder.set("moves.settle=100ms").start()?;
    let replication = "replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 2";
    cluster.define(&[
        &format!("CREATE KEYSPACE app WITH {replication}, 'south': 2}}"),
        "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww'",
    ])?;
    cluster.wait_alive()?;
    let mut client = cluster.node(0).client()?;
    for k in 0..ROWS {
        let insert = format!("INSERT INTO app.t (k, v) VALUES ({k}, 1) IF NOT EXISTS");
        client.rows_at(&insert, Consistency::Quorum)?;
    }
    cluster.node(2).kill()?;
    cluster.take_down(3)?;
    client.run(&format!("ALTER KEYSPACE app WITH {replication}}}"))?;

    let nodes = cluster.addresses();
    let [third, fourth] = [nodes[2], nodes[3]].map(|node| node.to_string());
    let waits_for = |text: String| {
        settle("the status to say what the moves wait for", || {
            let moves = admin::api(nodes[0], "status")?["moves"].to_string();
            ensure!(moves.contains(&format!("16 ring partitions wait for {text}")), "{moves}");
            Ok(())
        })
    };
    waits_for(format!("{third}:7000, {fourth}:7000, which are down"))?;
    cluster.command(0, &["remove", &third])?;
    waits_for(format!("{fourth}:7000, which is down"))?;
    let advice = cluster.advice(0, "remove")?;
    let refused = advice.run()?;
    ensure!(!refused.status.success() && refused.stderr.contains("--accept-loss"), "{refused:?}");
    let said = advice.with(&["--accept-loss", "--wait"]).run()?.stderr;
    let warning = said.lines().find(|line| line.ends_with("are given up")).unwrap_or_default();
    ensure!(warning.contains(&third) && warning.contains(&fourth), "{said}");
    cluster.wait_settled(2)?;

    for k in 0..ROWS {
        let update = format!("UPDATE app.t SET v = 2 WHERE k = {k} IF v = 1");
        client.rows_at(&update, Consistency::Quorum)?;
    }
    assert_eq!(client.rows_at("SELECT v FROM app.t", Consistency::Quorum)?.shown()?, ["2"; ROWS]);
    let select =
        format!("SELECT description FROM system_views.events WHERE subject = '{fourth}:7000'");
    let events = client.rows(&select)?.shown()?;
    assert_eq!(events[..2], ["is no longer a member", "is being removed with --accept-loss"]);
    cluster.finish()
}
