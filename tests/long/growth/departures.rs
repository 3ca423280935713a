//! A node that stops or leaves answers every write that it has accepted, so no driver repeats one.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, anyhow, ensure};
use harness::cluster::READY_LIMIT;
use harness::python::{self, Python};
use harness::{Cluster, admin, log, place, wait};
use serde_json::json;

/// Waits until a node has executed some of the client's writes.
fn wait_writing(cluster: &Cluster, node: usize) -> Result<()> {
    let mutations = || admin::counter(cluster.addresses()[node], admin::MUTATIONS);
    let before = mutations()?;
    wait::until("the client to write", READY_LIMIT, || {
        Ok((mutations()? > before + 300).then_some(()))
    })
}

fn leave_and_restart(cluster: &mut Cluster) -> Result<()> {
    wait_writing(cluster, 3)?;
    cluster.command(3, &["leave", "--wait"])?;
    ensure!(cluster.node(3).wait_end(READY_LIMIT)?.success());
    cluster.wait_settled(3)?;
    wait_writing(cluster, 2)?;
    cluster.node(2).stop()?;
    cluster.node(2).start()?;
    cluster.wait_ready()?;
    wait::until_ok("all nodes to be up", READY_LIMIT, || {
        (0..3).try_for_each(|node| cluster.command(node, &["status"]).map(drop))
    })
}

#[test]
fn the_python_driver_writes_no_row_twice_while_nodes_leave_and_restart() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let builder =
        Cluster::builder("departures").shipped_timeouts().nodes(4).set("cluster.nodes_min=4");
    let mut cluster =
        builder.listed(log::PEER_LOSS).start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let directory = place::scratch("departures-client")?;
    let stop = directory.path().join("stop");
    let arguments = [cluster.addresses()[0].to_string(), stop.display().to_string()];
    let found = thread::scope(|scope| {
        let client =
            scope.spawn(|| driver.run("departures.py", &arguments, Duration::from_mins(4)));
        let changed = leave_and_restart(&mut cluster);
        fs::write(&stop, "")?;
        let found = client.join().map_err(|_| anyhow!("the client panicked"))?;
        changed.and(found)
    })?;
    ensure!(found["duplicates"] == json!([]) && found["failed"] == 0, "{found}");
    cluster.finish()
}
