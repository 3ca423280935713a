//! Nodes join, leave and are replaced while clients write. No acknowledged write is lost, and every
//! row ends up on three replicas.
//!
//! `GROWTH_SEED` replays an earlier seed.

pub(crate) mod application;
mod cost;
mod departures;
mod dropping;
mod kills;
mod volumes;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::cluster::{MOVED_WITHIN, wait_settled_at};
use harness::{Client, Cluster, Consistency, Reply, TestRng, admin, threads, wait};

use super::contended::{DEFINITIONS, Load};

/// Deadline for a decommissioned node to exit.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

pub(crate) fn leave(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.command(node, &["leave"])?;
    let ended = cluster.node(node).wait_end(MOVED_WITHIN)?;
    ensure!(ended.success(), "a node that has left ended with {ended}");
    Ok(())
}

/// Drivers may still use a node after its removal event, and other clients know no other node.
#[test]
fn a_node_that_leaves_answers_its_own_clients_or_closes_their_connections() -> Result<()> {
    let builder = Cluster::builder("last-clients").nodes(4);
    let mut cluster = builder.set("cluster.nodes_min=4").set("moves.settle=200ms").start()?;
    cluster.define(application::DEFINITIONS)?;
    let ask = |mut client: Client, number: usize| {
        let statements = (number * 1_000_000..).flat_map(|key| {
            [
                format!("INSERT INTO app.kept (k, v) VALUES ({key}, '')"),
                format!("INSERT INTO app.last (k, v) VALUES ({key}, '')"),
                format!("SELECT v FROM app.kept WHERE k = {key}"),
            ]
        });
        let begun = wait::now();
        for statement in statements.take_while(|_| begun.elapsed() < MOVED_WITHIN) {
            match client.query_at(&statement, Consistency::Quorum) {
                Ok(Reply::Refused(refusal)) => bail!("{statement}: {refusal:?}"),
                Ok(_) => {}
                Err(_) => return Ok(()),
            }
        }
        bail!("the connection stays open")
    };
    let clients = (0..4).map(|_| cluster.nodes()[3].client()).collect::<Result<Vec<_>>>()?;
    threads::beside(
        |_| threads::each(clients.into_iter().zip(0..), |(it, at)| ask(it, at)),
        || leave(&mut cluster, 3),
    )?;
    cluster.finish()
}

/// With `node.leave_on_stop`, SIGTERM decommissions a node, and it restarts as a new node.
#[test]
fn leave_on_stop_decommissions_on_sigterm_or_logs_why_it_cannot() -> Result<()> {
    const STAYS: &str = "stopping without leaving the cluster";
    let builder = Cluster::builder("comes-and-goes").nodes(4);
    let builder = builder.set("moves.settle=1s").listed(&[STAYS]);
    let comes_and_goes = "node.leave_on_stop=2min";
    let mut cluster = builder.set_on(2, comes_and_goes).set_on(3, comes_and_goes).start()?;
    cluster.define(DEFINITIONS)?;
    let mut chance = TestRng::asked_for("GROWTH_SEED", "coming and going")?;
    let load = Load::new(cluster.addresses()[..3].to_vec(), &mut chance);
    let wrong = load.run_while(|| {
        cluster.wait_settled(4)?;
        let host = admin::status(cluster.nodes()[3].address())?.host;
        cluster.node(3).stop()?;
        cluster.wait_settled(3)?;
        cluster.node(3).start()?;
        cluster.wait_settled(4)?;
        let now = admin::status(cluster.nodes()[3].address())?.host;
        ensure!(now != host, "the node that has left came back as the same one");
        // SIGINT stops it without a decommission, and it keeps its rows.
        cluster.node(3).signal("INT")?;
        ensure!(cluster.node(3).wait_end(ENDS_WITHIN)?.success());
        cluster.node(3).start()?;
        cluster.wait_settled(4)?;
        ensure!(admin::status(cluster.nodes()[3].address())?.host == now, "SIGINT made it leave");
        // A second signal interrupts the decommission, and the next start resumes it.
        cluster.node(3).signal("TERM")?;
        wait::until_true("the leave to be agreed on", ENDS_WITHIN, || {
            let status = admin::api(cluster.nodes()[0].address(), "status")?;
            Ok(status["members"][3]["role"] == "leaving")
        })?;
        cluster.node(3).signal("TERM")?;
        ensure!(cluster.node(3).wait_end(ENDS_WITHIN)?.success());
        let status = admin::api(cluster.nodes()[0].address(), "status")?;
        ensure!(status["members"].as_array().map(Vec::len) == Some(4), "it has left: {status:#}");
        cluster.node(3).start()?;
        ensure!(cluster.node(3).wait_end(MOVED_WITHIN)?.success());
        cluster.wait_settled(3)
    })?;
    ensure!(wrong.is_empty(), "while a node came and went: {wrong:#?}");
    cluster.node(2).stop()?;
    let output = cluster.node(2).log()?;
    let why = "keyspace app has replication factor 3 in datacenter1, which would have 2 nodes";
    ensure!(output.contains(STAYS) && output.contains(why), "{output}");
    cluster.bring_up(2)?;
    cluster.wait_equal()?;
    load.check_settled(&cluster)?;
    cluster.finish()
}

/// Uses both kinds of tables while one node is down and another leaves. The remaining nodes must
/// hold the rows that the down node inherits, and the hints that the leaving node kept for it.
#[test]
fn a_node_leaves_while_another_one_is_down_and_that_one_gets_everything_when_it_is_back()
-> Result<()> {
    const ROWS: i32 = 300;
    let builder = Cluster::builder("leaves-first").shipped_timeouts().nodes(4);
    let mut cluster = builder.set("moves.settle=1s").start()?;
    cluster.define(DEFINITIONS)?;
    cluster.define(&[
        "CREATE TABLE app.kept (k int PRIMARY KEY, v int)",
        "CREATE TABLE app.kept_cells (k int PRIMARY KEY, v int) WITH conflict = 'lww' AND sloppy_quorum = true",
    ])?;
    cluster.wait_settled(4)?;
    cluster.node(3).kill()?;
    let mut chance = TestRng::asked_for("GROWTH_SEED", "leaving first")?;
    let load = Load::new(cluster.addresses()[..2].to_vec(), &mut chance);
    let wrong = load.run_while(|| {
        let mut client = cluster.nodes()[2].client()?;
        wait::until_ok("a write with a node down", ENDS_WITHIN, || {
            client.run("INSERT INTO app.kept (k, v) VALUES (-1, 0)")
        })?;
        for table in ["kept", "kept_cells"] {
            for row in 0..ROWS {
                client.run(&format!("INSERT INTO app.{table} (k, v) VALUES ({row}, {row})"))?;
            }
        }
        let hints = admin::api(cluster.nodes()[2].address(), "hints")?;
        ensure!(hints["targets"][0]["pending"].as_u64() > Some(0), "no hints are pending: {hints}");
        cluster.command(2, &["leave", "--wait"])?;
        let ended = cluster.node(2).wait_end(ENDS_WITHIN)?;
        ensure!(ended.success(), "a node that has left ended with {ended}");
        cluster.node(2).empty()?;
        cluster.node(3).start()?;
        cluster.wait_settled(3)
    })?;
    ensure!(wrong.is_empty(), "while a node left and another one was down: {wrong:#?}");
    cluster.wait_equal()?;
    load.check_settled(&cluster)?;
    // The node that was down must have all rows locally.
    for node in [0, 1] {
        cluster.node(node).kill()?;
    }
    let mut client = cluster.node(3).client()?;
    for table in ["kept", "kept_cells"] {
        let found = client.rows_at(&format!("SELECT k FROM app.{table}"), Consistency::One)?;
        let expected = usize::try_from(ROWS)? + usize::from(table == "kept");
        ensure!(found.count() == expected, "{} rows of {table}", found.count());
    }
    for node in [0, 1] {
        cluster.node(node).start()?;
    }
    cluster.wait_ready()?;
    cluster.finish()
}

/// An isolated node looks the same as a crashed one. It must acknowledge no QUORUM write while
/// isolated, and must exit when it reconnects.
#[test]
fn a_live_node_removed_as_lost_exits_and_rejoins_only_as_a_new_node() -> Result<()> {
    const REMOVED: &str = "this node was removed from the cluster as lost";
    const NO_MEMBER: &str = "start with an empty one";
    let builder = Cluster::builder("falsely-lost").shipped_timeouts().nodes(4).behind_proxies();
    let builder = builder.listed(&[REMOVED, NO_MEMBER]).set("moves.settle=1s");
    let mut cluster = builder.start()?;
    cluster.define(DEFINITIONS)?;
    cluster.define(&[
        "CREATE TABLE app.apart (k int PRIMARY KEY, v int) WITH sloppy_quorum = false",
    ])?;
    cluster.wait_settled(4)?;
    let mut chance = TestRng::asked_for("GROWTH_SEED", "the false loss")?;
    let load = Load::new(cluster.addresses()[..3].to_vec(), &mut chance);
    let host = admin::status(cluster.nodes()[3].address())?.host.to_string();
    let wrong = load.run_while(|| {
        cluster.links().part(&[&[0, 1, 2]]);
        wait::until_ok("the node to be marked down", MOVED_WITHIN, || {
            cluster.command(0, &["remove", &host]).map(|_| ())
        })?;
        let mut client = cluster.nodes()[3].client()?;
        for row in 0..10 {
            let insert = format!("INSERT INTO app.apart (k, v) VALUES ({row}, 1)");
            let written = client.run_at(&insert, Consistency::Quorum);
            ensure!(written.is_err(), "an isolated node acknowledged row {row} at QUORUM");
        }
        wait_settled_at(cluster.nodes()[..3].iter(), 3)?;
        cluster.links().heal();
        let ended = cluster.node(3).wait_end(ENDS_WITHIN)?;
        ensure!(
            ended.success() && cluster.node(3).log()?.contains(REMOVED),
            "it ended with {ended}"
        );
        // Its directory may have rows that were deleted and purged since.
        cluster.node(3).start()?;
        cluster.node(3).expect_exit(NO_MEMBER, 2)?;
        cluster.node(3).empty()?;
        cluster.node(3).start()?;
        cluster.wait_settled(4)
    })?;
    ensure!(wrong.is_empty(), "while a live node was removed: {wrong:#?}");
    cluster.wait_equal()?;
    load.check_settled(&cluster)?;
    cluster.finish()
}

#[test]
fn a_node_that_lost_its_disk_is_replaced_by_a_new_one_at_its_address() -> Result<()> {
    let builder = Cluster::builder("lost-node").shipped_timeouts().nodes(3);
    let mut cluster = builder.set("moves.settle=1s").start()?;
    cluster.define(DEFINITIONS)?;
    let mut chance = TestRng::asked_for("GROWTH_SEED", "the loss")?;
    let load = Load::new(cluster.addresses()[..2].to_vec(), &mut chance);
    let old = admin::status(cluster.nodes()[2].address())?.host.to_string();
    let wrong = load.run_while(|| {
        let refused = cluster.command(0, &["remove", &old]);
        ensure!(refused.is_err_and(|it| format!("{it:#}").contains("starling leave")), "it lives");
        cluster.node(2).kill()?;
        cluster.node(2).empty()?;
        cluster.node(2).start()?;
        cluster.node(2).wait_ready(MOVED_WITHIN)?;
        let advice = cluster.advice(0, &format!("remove {old}"))?;
        let (dry, begun) = (cluster.command(0, &["remove", "--dry-run", &old])?, wait::now());
        ensure!(dry.contains("about MiB") && dry.contains(&old), "{dry}");
        advice.follow()?;
        cluster.wait_settled(3)?;
        eprintln!("all copies are back {:.1?} after `starling remove`", begun.elapsed());
        Ok(())
    })?;
    ensure!(wrong.is_empty(), "while a node was replaced: {wrong:#?}");
    cluster.wait_equal()?;
    load.check_settled(&cluster)?;
    let mut client = cluster.node(2).client()?;
    for copies in [2, 3] {
        client.run(&format!(
            "ALTER KEYSPACE app WITH replication = \
             {{'class': 'SimpleStrategy', 'replication_factor': {copies}}}"
        ))?;
        cluster.wait_settled(3)?;
        load.check_settled(&cluster)?;
    }
    client.rows_at("SELECT k FROM app.latest", Consistency::All)?;
    client.run("TRUNCATE app.latest")?;
    cluster.finish()
}
