//! A node that stops or leaves answers every write that it has accepted, so no driver repeats one.
//! With `node.leave_on_stop`, it also leaves if it was still joining.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, anyhow, ensure};
use harness::cluster::{MOVED_WITHIN, READY_LIMIT};
use harness::python::{self, Python};
use harness::{Advice, Cluster, Node, admin, place, wait};
use serde_json::json;

/// Waits until a node has executed some of the client's writes.
fn wait_writing(cluster: &Cluster, node: usize) -> Result<()> {
    let mutations = || admin::counter(cluster.addresses()[node], admin::MUTATIONS);
    let before = mutations()?;
    wait::until_true("the client to write", READY_LIMIT, || Ok(mutations()? > before + 300))
}

fn leave_and_restart(cluster: &mut Cluster) -> Result<()> {
    wait_writing(cluster, 3)?;
    cluster.command(3, &["leave", "--wait"])?;
    ensure!(cluster.node(3).wait_end(READY_LIMIT)?.success());
    cluster.wait_settled(3)?;
    wait_writing(cluster, 2)?;
    cluster.node(2).stop()?;
    cluster.bring_up(2)?;
    wait::until_ok("all nodes to be up", READY_LIMIT, || {
        (0..3).try_for_each(|node| cluster.command(node, &["status"]).map(drop))
    })
}

#[test]
fn the_python_driver_writes_no_row_twice_while_nodes_leave_and_restart() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let builder = Cluster::builder("departures").shipped_timeouts().nodes(4);
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let directory = place::scratch("departures-client")?;
    let stop = directory.path().join("stop");
    let arguments = [cluster.addresses()[0].to_string(), stop.display().to_string()];
    thread::scope(|scope| {
        let client =
            scope.spawn(|| driver.run("departures.py", &arguments, Duration::from_mins(4)));
        let changed = leave_and_restart(&mut cluster);
        fs::write(&stop, "")?;
        let found = client.join().map_err(|_| anyhow!("the client panicked"))??;
        ensure!(found["duplicates"] == json!([]) && found["failed"] == 0, "{found}, {changed:?}");
        changed
    })?;
    cluster.finish()
}

/// The node proposes its last change itself, while it still takes every member for down.
#[test]
fn members_that_restart_during_the_last_step_learn_that_a_node_has_left() -> Result<()> {
    let mut cluster = Cluster::builder("last-step").shipped_timeouts().nodes(4).start()?;
    let leaver = cluster.addresses()[3];
    cluster.node(3).pause()?;
    cluster.command(0, &["leave", &leaver.to_string()])?;
    cluster.nodes()[1..3].iter().try_for_each(Node::pause)?;
    cluster.node(3).resume()?;
    wait::until_true("the node to start leaving", READY_LIMIT, || {
        Ok(admin::api(leaver, "status")?["members"][3]["role"] == "leaving")
    })?;
    (0..3).try_for_each(|node| cluster.node(node).kill())?;
    for member in &cluster.addresses()[..3] {
        cluster.nodes()[3].wait_logged(&format!("node {member} is down"))?;
    }
    (0..3).try_for_each(|node| cluster.node(node).start())?;
    ensure!(cluster.node(3).wait_end(READY_LIMIT)?.success());
    cluster.wait_settled(3)?;
    cluster.finish()
}

/// Pauses two of the three seeds, and starts a node whose join must wait for them.
fn start_joining(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.nodes()[1..3].iter().try_for_each(Node::pause)?;
    cluster.node(node).start()?;
    cluster.node(node).wait_logged("installed new cluster metadata")
}

/// As when a service is scaled down right after it was scaled up.
#[test]
fn a_node_that_is_stopped_during_its_join_leaves_no_member_behind() -> Result<()> {
    let builder = Cluster::builder("brief-member").nodes(5).set_on(3, "node.leave_on_stop=2min");
    let builder = builder.set("moves.settle=200ms").set_on(4, "node.leave_on_stop=100ms");
    let mut cluster =
        builder.listed(&["this node was paused", "before the join"]).start_first(3)?;
    cluster.define_app(3, &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let mut client = cluster.node(0).client()?;
    (0..20).try_for_each(|k| client.run(&format!("INSERT INTO app.t (k) VALUES ({k})")))?;
    start_joining(&mut cluster, 3)?;
    cluster.node(3).signal("TERM")?;
    cluster.nodes()[1..3].iter().try_for_each(Node::resume)?;
    ensure!(cluster.node(3).wait_end(MOVED_WITHIN)?.success());
    let output = cluster.node(3).log()?;
    ensure!(output.contains("streaming all rows to other nodes to leave"), "{output}");
    cluster.wait_settled(3)?;

    start_joining(&mut cluster, 4)?;
    cluster.node(4).stop()?;
    cluster.nodes()[1..3].iter().try_for_each(Node::resume)?;
    // Node 4 has warned that its join may still be chosen. A second start makes sure of that.
    let advice = Advice::find(&cluster.node(4).log()?, "remove")?.on(cluster.addresses()[0]);
    cluster.node(4).set("moves.settle=1h");
    cluster.bring_up(4)?;
    cluster.take_down(4)?;
    advice.follow()?;
    cluster.wait_settled(3)?;
    cluster.expect_rows("SELECT k FROM app.t", 0..20)?;
    cluster.finish()
}
