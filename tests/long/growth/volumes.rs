//! `node.on_empty_disk`: nodes return with their names and without their data.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use harness::admin::{self, status};
use harness::cluster::{MOVED_WITHIN, settle};
use harness::{Cluster, Node, wait};

use super::ENDS_WITHIN;
use super::application::{Application, DEFINITIONS};

const UNRECORDED: &str = "name is not recorded yet";

/// Starts three named nodes. The fourth only reserves an address.
fn start(test: &str, mode: &str) -> Result<Cluster> {
    let mut builder = Cluster::builder(test)
        .nodes(4)
        .shipped_timeouts()
        .set(&format!("node.on_empty_disk={mode}"))
        .set("moves.settle=200ms")
        .set("testing.replace_after_s=2")
        .listed(&["writes at ONE", UNRECORDED]);
    for node in 0..3 {
        builder = builder.set_on(node, &format!("node.name=db-{node}"));
    }
    let cluster = builder.start_first(3)?;
    cluster.define(DEFINITIONS)?;
    Ok(cluster)
}

/// Kills a node, empties its directory, and returns its host id.
fn lose_volume(cluster: &mut Cluster, node: usize) -> Result<String> {
    let host = status(cluster.addresses()[node])?.host.to_string();
    cluster.node(node).kill()?;
    cluster.node(node).empty()?;
    Ok(host)
}

/// Waits until a node gives `reason` for not being ready. Fails if it is ready meanwhile.
fn wait_unready(node: IpAddr, reason: &str) -> Result<()> {
    wait::until(reason, MOVED_WITHIN, || {
        let Ok((code, text)) = admin::readiness(node) else { return Ok(None) };
        ensure!(code == 503, "expected {reason:?}, found {text:?}");
        Ok(text.contains(reason).then_some(()))
    })
}

/// Waits until a node logs its readiness after the offset `from`, and returns the text between.
fn log_before_readiness(node: &Node, from: usize) -> Result<String> {
    wait::until("the readiness", MOVED_WITHIN, || {
        Ok(node.log()?[from..].split_once("ready: clients").map(|(before, _)| before.to_owned()))
    })
}

/// Waits until a node is ready, and checks that it has then replaced a member.
fn wait_replaced(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.node(node).wait_ready(MOVED_WITHIN)?;
    let address = cluster.addresses()[node];
    assert_eq!(admin::states(address)?.len(), 3);
    let mut stores = Vec::new();
    for node in cluster.running() {
        stores.push(status(node.address())?.store);
    }
    stores.sort();
    assert_eq!(status(address)?.acceptors, stores);
    Ok(())
}

#[test]
fn a_new_node_records_its_name_before_it_is_ready() -> Result<()> {
    // In about every second formation, a proposal precedes the gossip of some member.
    for _ in 0..8 {
        let cluster = start("volume-names", "replace")?;
        for node in cluster.running() {
            let log = log_before_readiness(node, 0)?;
            ensure!(log.contains("name in the metadata"), log);
        }
        cluster.finish()?;
    }
    Ok(())
}

#[test]
fn a_node_that_is_ready_without_a_recorded_name_warns() -> Result<()> {
    let mut cluster = start("volume-unrecorded", "join")?;
    for node in 0..3 {
        cluster.node(node).stop()?;
    }
    let restart_offset = cluster.node(0).log()?.len();
    // The restarted nodes cannot know whether the third one can read names.
    cluster.node(0).set("node.on_empty_disk=replace");
    cluster.node(0).start()?;
    cluster.node(1).start()?;
    let log = log_before_readiness(cluster.node(0), restart_offset)?;
    assert_eq!(log.matches(UNRECORDED).count(), 1);

    cluster.node(2).start()?;
    wait::until("the name to be recorded", MOVED_WITHIN, || {
        Ok(cluster.node(0).log()?.contains("name in the metadata").then_some(()))
    })?;
    cluster.finish()
}

#[test]
fn three_nodes_lose_their_volumes_in_turn() -> Result<()> {
    let mut cluster = start("volumes", "replace")?;
    let addresses = cluster.addresses();
    let application = Application::connect(addresses[0])?;
    application.run_while(|| {
        // A new address, a recycled one, and the node's own.
        for (node, address) in [(2, 3), (1, 2), (0, 0)] {
            lose_volume(&mut cluster, node)?;
            cluster.node(node).replace_address(addresses[address]);
            cluster.node(node).start()?;
            wait_replaced(&mut cluster, node)?;
        }
        Ok(())
    })?;
    application.check()?;
    cluster.finish()
}

#[test]
fn a_node_waits_for_the_removal_and_the_old_disk_is_kept() -> Result<()> {
    let mut cluster = start("volume-waits", "wait")?;
    let address = cluster.addresses()[2];
    let old = status(address)?.host.to_string();
    cluster.node(2).stop()?;
    cluster.node(2).back_up()?;
    // The second standby supersedes the first, and continues after a restart.
    for is_empty in [true, true, false] {
        if is_empty {
            cluster.node(2).empty()?;
        }
        cluster.node(2).start()?;
        wait_unready(address, &format!("`starling remove {old}`"))?;
        assert_eq!(admin::states(address)?.len(), 4);
        cluster.node(2).kill()?;
    }
    cluster.node(2).start()?;
    settle("the removal", || cluster.command(0, &["remove", &old]))?;
    wait_replaced(&mut cluster, 2)?;

    cluster.node(2).stop()?;
    cluster.node(2).go_back()?;
    cluster.node(2).set("node.leave_on_stop=1min");
    cluster.node(2).start()?;
    cluster.node(2).wait_end(ENDS_WITHIN)?;
    ensure!(cluster.node(2).log()?.contains("the only copy of writes at ONE"));
    ensure!(cluster.node(2).data_dir().join("rows/CURRENT").exists());
    cluster.finish()
}

#[test]
fn replace_waits_while_a_replacement_is_not_safe() -> Result<()> {
    let mut cluster = start("volume-unsafe", "replace")?;
    let address = cluster.addresses()[2];
    lose_volume(&mut cluster, 2)?;
    cluster.node(2).set("node.name=stranger");
    cluster.node(2).start()?;
    wait_unready(address, "has not recorded this node's name")?;

    cluster.node(2).kill()?;
    let mut client = cluster.node(0).client()?;
    client.run(
        "CREATE KEYSPACE lone WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 1}",
    )?;
    cluster.node(2).set("node.name=db-2");
    cluster.node(2).start()?;
    wait_unready(address, "--accept-loss")?;

    cluster.node(2).kill()?;
    client.run("DROP KEYSPACE lone")?;
    cluster.node(1).kill()?;
    cluster.node(2).start()?;
    wait_unready(address, "needs all other members")?;
    cluster.node(1).start()?;
    wait_replaced(&mut cluster, 2)?;
    cluster.finish()
}

#[test]
fn without_recorded_names_replace_waits_and_join_warns() -> Result<()> {
    let mut cluster = start("volume-unnamed", "join")?;
    let addresses = cluster.addresses();
    settle("the name to be known", || {
        ensure!(cluster.command(0, &["status"])?.contains("db-2"));
        Ok(())
    })?;
    let old = lose_volume(&mut cluster, 2)?;
    cluster.node(2).replace_address(addresses[3]);
    cluster.node(2).start()?;
    cluster.wait_ready()?;
    settle("the warning", || {
        ensure!(cluster.node(2).log()?.contains("joined as an additional member"));
        Ok(())
    })?;
    cluster.node(2).stop()?;
    cluster.node(2).set("node.on_empty_disk=replace");
    cluster.node(2).start()?;
    wait_unready(addresses[3], &format!("`starling remove {old}`"))?;
    settle("the removal", || cluster.command(0, &["remove", &old]))?;
    wait_replaced(&mut cluster, 2)?;
    cluster.finish()
}
