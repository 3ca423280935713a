//! Disk snapshots of a running member: one starts beside it, and one replaces its disk.

use std::thread;

use anyhow::{Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::commands::succeed;
use harness::{Cluster, Node, admin, log};

use super::faults::FAULT_DURATION;

/// The warnings that a snapshot explains.
pub(super) const WARNINGS: [&str; 5] = [
    log::ROLLED_BACK,
    "are dropped only if most of their replicas are intact",
    "one data directory is a copy",
    "a logged batch of an older store",
    // A snapshot from between a join and its cleanup has rows of ranges that have moved away.
    "restoring lost hints",
];

/// Starts a snapshot of `original` on the machine `spare`. It must exit, and change nothing.
pub(super) fn start_twin(cluster: &mut Cluster, original: usize, spare: usize) -> Result<()> {
    let node = &cluster.nodes()[original];
    let address = node.address();
    let store = admin::status(address)?.store;
    node.pause()?;
    node.copy_to(&cluster.nodes()[spare].data_dir())?;
    node.resume()?;
    cluster.wait_alive()?;
    let twin = cluster.node(spare);
    twin.start()?;
    let status = twin.wait_end(READY_LIMIT)?;
    ensure!(status.code() == Some(1), "the copy ended with {status}");
    ensure!(log::tail(&twin.log()?, 3).contains("starling clone"), "the copy names no way out");
    ensure!(admin::status(address)?.store == store, "the original has lost its store id");
    twin.empty()
}

/// Takes a snapshot of a member, and later starts the member from it, as the manual says.
pub(super) fn roll_back(cluster: &mut Cluster, victim: usize) -> Result<()> {
    let node = cluster.node(victim);
    let before = admin::status(node.address())?;
    node.pause()?;
    node.back_up()?;
    node.resume()?;
    // This is close to the limit of the expiring table, so some snapshots are refused.
    thread::sleep(FAULT_DURATION);
    node.kill()?;
    node.go_back()?;
    if let Err(error) = start_marked(node, &[]) {
        ensure!(log::tail(&node.log()?, 3).contains("--drop-old-rows"), error);
        eprintln!("         the snapshot may predate a purge");
        start_marked(node, &["--drop-old-rows"])?;
    }
    let store = admin::status(node.address())?.store;
    if before.acceptors.contains(&before.store) {
        let replace = ["seed", "replace", &before.store, &store];
        settle("the vote to be restored", || cluster.command(victim, &replace))?;
    }
    cluster.wait_alive()
}

fn start_marked(node: &mut Node, options: &[&str]) -> Result<()> {
    succeed(&[&["rolled-back", &node.data_dir().to_string_lossy()], options].concat())?;
    node.start()?;
    node.wait_ready(READY_LIMIT)
}
