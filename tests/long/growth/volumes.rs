//! `node.on_empty_disk`: nodes return with their names and without their data.

use std::fs;
use std::net::IpAddr;

use anyhow::{Result, ensure};
use harness::admin::{self, status};
use harness::cluster::{MOVED_WITHIN, settle, settle_true};
use harness::commands::{run_on, succeed};
use harness::cql::simple_keyspace;
use harness::{Advice, Cluster, Consistency, Node, wait};

use super::ENDS_WITHIN;
use super::application::{Application, DEFINITIONS};

const UNRECORDED: &str = "name is not recorded yet";
const ROWS: usize = 20;

/// Starts three named nodes. The fourth only reserves an address.
fn start(test: &str, mode: &str) -> Result<Cluster> {
    start_with_seeds(test, mode, 3)
}

fn start_with_seeds(test: &str, mode: &str, seeds: usize) -> Result<Cluster> {
    let mut builder = Cluster::builder(test)
        .nodes(4)
        .seeds(seeds)
        .shipped_timeouts()
        .set(&format!("node.on_empty_disk={mode}"))
        .set("moves.settle=200ms")
        .set("testing.replace_after_s=2")
        .listed(&["writes at ONE", "new store id", UNRECORDED]);
    for node in 0..3 {
        builder = builder.set_on(node, &format!("node.name=db-{node}"));
    }
    let cluster = builder.start_first(3)?;
    cluster.define(&[DEFINITIONS, &["CREATE TABLE app.t (k int PRIMARY KEY)"]].concat())?;
    let mut client = cluster.nodes()[0].client()?;
    for key in 0..ROWS {
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({key})"), Consistency::All)?;
    }
    Ok(cluster)
}

/// Checks that three members remain, and that each has all rows.
fn finish(cluster: Cluster) -> Result<()> {
    cluster.wait_settled(3)?;
    cluster.expect_rows("SELECT k FROM app.t", 0..ROWS)?;
    cluster.finish()
}

/// Kills a node, empties its directory, and returns its host id.
fn lose_volume(cluster: &mut Cluster, node: usize) -> Result<String> {
    let host = status(cluster.addresses()[node])?.host.to_string();
    cluster.node(node).kill()?;
    cluster.node(node).empty()?;
    Ok(host)
}

/// Stops a node and sets its directory aside, until [`Node::go_back`].
fn unmount(node: &mut Node) -> Result<()> {
    node.stop()?;
    node.back_up()?;
    node.empty()
}

/// Waits until a node gives `reason` for not being ready, and returns its whole response. Fails if
/// it is ready meanwhile.
fn wait_unready(node: IpAddr, reason: &str) -> Result<String> {
    wait::until(reason, MOVED_WITHIN, || {
        let Ok((code, text)) = admin::readiness(node) else { return Ok(None) };
        ensure!(code == 503, "expected {reason:?}, found {text:?}");
        Ok(text.contains(reason).then_some(text))
    })
}

/// Runs the first command that a waiting node advises, on the first node.
fn follow_removal(cluster: &Cluster, waiting: IpAddr) -> Result<()> {
    let text = wait_unready(waiting, "to replace it")?;
    let advice = Advice::find(text.split("to replace it").next().unwrap_or_default(), "remove")?;
    let advice = advice.on(cluster.addresses()[0]);
    settle("the removal", || advice.follow()).map(drop)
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
    // The fourth node is not a seed. It confirms the store of the restarted node.
    cluster.node(3).start()?;
    cluster.wait_settled(4)?;
    for node in 0..3 {
        cluster.node(node).stop()?;
    }
    let restart_offset = cluster.node(0).log()?.len();
    // One seed of three cannot change the metadata.
    cluster.node(0).set("node.on_empty_disk=replace");
    cluster.node(0).start()?;
    let log = log_before_readiness(cluster.node(0), restart_offset)?;
    assert_eq!(log.matches(UNRECORDED).count(), 1);

    // The name is recorded even while one member stays down.
    cluster.node(1).start()?;
    cluster.node(0).wait_logged("name in the metadata")?;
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
    follow_removal(&cluster, address)?;
    wait_replaced(&mut cluster, 2)?;
    cluster.expect_rows("SELECT k FROM app.t", 0..ROWS)?;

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
    client.run(&simple_keyspace("lone", 1))?;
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
    finish(cluster)
}

#[test]
fn replace_waits_for_a_recovering_replica_and_the_status_names_the_way_out() -> Result<()> {
    let mut cluster = start_with_seeds("volume-recovery", "replace", 1)?;
    let address = cluster.addresses()[2];
    cluster.node(1).stop()?;
    lose_volume(&mut cluster, 2)?;
    succeed(&["rolled-back", &cluster.node(1).data_dir().to_string_lossy()])?;
    (1..3).try_for_each(|node| cluster.node(node).start())?;
    let reason = wait_unready(address, "--accept-loss")?;
    ensure!(reason.contains("replacement waits") && reason.contains("recovering"), reason);
    // The result is the same as if the recovery had begun just after the removal.
    follow_removal(&cluster, address)?;
    cluster.advice(0, "remove")?.follow()?;
    cluster.wait_ready()?;
    finish(cluster)
}

#[test]
fn a_volume_that_returns_leaves_no_standby_behind() -> Result<()> {
    let mut cluster = start("volume-returns", "wait")?;
    let addresses = cluster.addresses();
    let data_dir = cluster.node(2).data_dir();
    let copy_of = |standby: IpAddr| data_dir.with_file_name(standby.to_string());
    // The standby starts at another address, and then at the node's own.
    for address in [addresses[3], addresses[2]] {
        let node = cluster.node(2);
        unmount(node)?;
        node.replace_address(address);
        node.start()?;
        wait_unready(address, "to replace it")?;
        node.stop()?;
        node.copy_to(&copy_of(address))?;
        node.go_back()?;
        node.replace_address(addresses[2]);
        node.start()?;
        cluster.wait_ready()?;
        cluster.wait_settled(3)?;
    }
    cluster.define(&["TRUNCATE app.last"])?;

    let node = cluster.node(2);
    unmount(node)?;
    fs::rename(copy_of(addresses[2]), &data_dir)?;
    node.start()?;
    node.wait_end(ENDS_WITHIN)?;
    ensure!(node.log()?.contains("mount this node's volume"));

    // The volume returns after the removal, while the successor has the vote and no rows.
    node.empty()?;
    node.set("moves.settle=1h");
    node.start()?;
    follow_removal(&cluster, addresses[2])?;
    cluster.node(2).stop()?;
    cluster.node(2).go_back()?;
    cluster.node(2).start()?;
    let stay = cluster.advice(0, "stay")?;
    let shown = run_on(addresses[0], &["status"])?.stdout;
    ensure!(!shown.contains("starling remove"), shown);
    stay.follow()?;
    cluster.wait_settled(3)?;
    wait_replaced(&mut cluster, 2)?;
    finish(cluster)
}

#[test]
fn a_successor_that_has_joined_is_removed_after_the_volume_returns() -> Result<()> {
    let mut cluster = start("volume-joined", "join")?;
    unmount(cluster.node(2))?;
    cluster.node(2).set("moves.settle=1h");
    cluster.bring_up(2)?;
    cluster.advice(0, "remove")?.follow()?;
    cluster.node(2).stop()?;
    cluster.node(2).go_back()?;
    cluster.node(2).set("moves.settle=200ms");
    cluster.node(2).start()?;
    cluster.advice(0, "stay")?.follow()?;
    cluster.advice(0, "remove")?.follow()?;
    finish(cluster)
}

#[test]
fn without_recorded_names_replace_waits_and_join_warns() -> Result<()> {
    let mut cluster = start("volume-unnamed", "join")?;
    let addresses = cluster.addresses();
    settle_true("the name to be known", || Ok(cluster.command(0, &["status"])?.contains("db-2")))?;
    let old = lose_volume(&mut cluster, 2)?;
    cluster.node(2).replace_address(addresses[3]);
    cluster.bring_up(2)?;
    cluster.node(2).wait_logged("joined as an additional member")?;
    cluster.node(2).stop()?;
    cluster.node(2).set("node.on_empty_disk=replace");
    cluster.node(2).start()?;
    wait_unready(addresses[3], &format!("`starling remove {old}`"))?;
    follow_removal(&cluster, addresses[3])?;
    wait_replaced(&mut cluster, 2)?;
    finish(cluster)
}

#[test]
fn a_standby_in_another_data_center_gets_a_share_when_its_predecessor_is_removed() -> Result<()> {
    let mut cluster = Cluster::builder("volume-elsewhere")
        .nodes(3)
        .seeds(1)
        .set("node.on_empty_disk=wait")
        .set_on(0, "node.datacenter=east")
        .set_on(1, "node.datacenter=west")
        .set_on(2, "node.datacenter=west")
        .set_on(2, "node.name=db-2")
        .listed(&["writes at ONE", "new store id", UNRECORDED])
        .start()?;
    cluster.define(&["CREATE KEYSPACE app WITH replication = \
                      {'class': 'NetworkTopologyStrategy', 'east': 1}"])?;
    cluster.node(2).wait_logged("name in the metadata")?;
    lose_volume(&mut cluster, 2)?;
    cluster.node(2).set("node.datacenter=east");
    cluster.node(2).start()?;
    follow_removal(&cluster, cluster.addresses()[2])?;
    // The removal changes only the ring of the other data center.
    cluster.wait_settled(3)?;
    cluster.finish()
}
