//! The removal of a data center that is lost, by the steps of its how-to.

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::commands::{run_on, succeed_on};
use harness::{Cluster, Consistency, admin};

const ROWS: usize = 20;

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
    cluster.node(3).kill()?;
    cluster.wait_alive()?;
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
    let refused = run_on(nodes[0], &["remove", &fourth])?;
    ensure!(!refused.status.success() && refused.stderr.contains("--accept-loss"), "{refused:?}");
    let said = succeed_on(nodes[0], &["remove", &fourth, "--accept-loss", "--wait"])?.stderr;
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
