//! Each increment counts once, whichever replicas have seen it.

use anyhow::Result;
use harness::cluster::settle;
use harness::cql::code::INVALID;
use harness::{Cluster, Consistency, log};

use super::{expect, start};

const TABLE: &str = "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)";

fn increment(k: i32, delta: i32) -> String {
    format!("UPDATE app.hits SET n = n + {delta} WHERE k = {k}")
}

#[test]
fn a_delete_removes_exactly_the_increments_that_it_has_seen() -> Result<()> {
    let builder = Cluster::builder("counter-partition").behind_proxies();
    let (cluster, mut clients) = start::<3>(builder, &[TABLE])?;
    for client in &mut clients {
        (1..=3).try_for_each(|k| client.run_at(&increment(k, 1), Consistency::All))?;
    }
    let [majority, _, minority] = &mut clients;
    assert_eq!(majority.refusal_at(&increment(1, 1), Consistency::Any)?.code, INVALID);
    cluster.links().part(&[&[0, 1], &[2]]);
    cluster.wait_parted(&[&[0, 1], &[2]])?;
    // Neither side deletes row 1, one side deletes row 2, and both delete row 3.
    majority.run("DELETE FROM app.hits WHERE k IN (2, 3)")?;
    minority.run_at("DELETE FROM app.hits WHERE k = 3", Consistency::LocalOne)?;
    for k in 1..=3 {
        majority.run(&increment(k, 10))?;
        minority.run_at(&increment(k, 100), Consistency::LocalOne)?;
    }
    cluster.links().heal();
    cluster.wait_alive()?;
    // Hinted handoff and anti-entropy deliver the rows, because no read has repaired them.
    cluster.wait_equal()?;
    let select = "SELECT n FROM app.hits WHERE k IN (1, 2, 3)";
    settle("the sums", || expect(majority, select, &["113", "110", "110"]))?;
    cluster.finish()
}

#[test]
fn a_node_that_replaces_a_lost_disk_keeps_the_increments_of_that_disk() -> Result<()> {
    let builder = Cluster::builder("counter-disk").seeds(1);
    let (mut cluster, mut clients) = start::<3>(builder.set("moves.settle=200ms"), &[TABLE])?;
    clients.iter_mut().try_for_each(|client| client.run_at(&increment(1, 1), Consistency::All))?;
    cluster.replace_disk(2)?;
    cluster.wait_alive()?;
    cluster.nodes()[2].client()?.run(&increment(1, 10))?;
    settle("the sum", || expect(&mut clients[0], "SELECT n FROM app.hits", &["13"]))?;
    cluster.finish()
}

/// The peers crash too, so they may have forgotten the node's recent progress. The sum is right
/// whether or not they notice the rollback.
#[test]
fn a_node_that_was_rolled_back_by_a_moment_loses_no_increment() -> Result<()> {
    let builder = Cluster::builder("counter-rollback").shipped_timeouts();
    let builder = builder.without_anti_entropy().listed(&[log::ROLLED_BACK]);
    let (mut cluster, [mut client, ..]) = start::<3>(builder, &[TABLE])?;
    client.run_at(&increment(1, 1), Consistency::All)?;
    cluster.node(0).pause()?;
    cluster.node(0).back_up()?;
    cluster.node(0).resume()?;
    (0..3).try_for_each(|_| client.run_at(&increment(1, 10), Consistency::All))?;
    cluster.kill_all()?;
    cluster.node(0).go_back()?;
    cluster.rejoin_all()?;
    let mut client = cluster.nodes()[0].client()?;
    client.run_at(&increment(1, 100), Consistency::All)?;
    expect(&mut client, "SELECT n FROM app.hits WHERE k = 1", &["131"])?;
    cluster.finish()
}
