//! A proposer is cut off with proposals that only it has, and returns after another term.
//!
//! ```text
//! 1. A stores proposals, which B's and C's full disks refuse. A is cut off. Its clock is ahead.
//! 2. B establishes a term with C, reads the keys and writes some of them.
//! 3. In one variant, C loses the end of its WAL, which holds all records of B's term. In
//!    another, these records are damaged.
//! 4. A reaches all nodes but B, and starts a term. It must not recover its old proposals.
//! ```

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use server::store::engine::Family;
use server::store::simulated::Room;

use super::{ALL, CLOCK_AHEAD_US, Script, reset_connections};
use crate::conditional::Contender;

/// The time for a new store to register and to fetch its rows.
const REFILLED_AFTER: Duration = Duration::from_millis(1_500);

/// The time in which a node must find and replace its damaged Paxos records.
const REPLACED_WITHIN: Duration = Duration::from_secs(20);

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    supersede_proposals(script).await?;
    rejoin(script);
    script.read_and_write_some(script.replicas[0]).await
}

pub(super) async fn run_with_rollback(script: &mut Script<'_>) -> Result<()> {
    let host = script.testbed.host(script.replicas[2]);
    let earlier = host.disk().copy();
    supersede_proposals(script).await?;
    host.request_rollback(earlier);
    rejoin_after_restart(script).await
}

pub(super) async fn run_with_damage(script: &mut Script<'_>) -> Result<()> {
    let (testbed, c) = (script.testbed, script.replicas[2]);
    let (disk, damage) = (testbed.host(c).disk(), Bytes::from("damage"));
    supersede_proposals(script).await?;
    for key in disk.content(Family::Local).keys().filter(|key| key.starts_with(b"serial/")) {
        disk.overwrite(Family::Local, key, &damage);
    }
    testbed.host(c).note_damage();
    testbed.host(c).request_power_cut();
    rejoin_after_restart(script).await?;
    let is_replaced = || disk.content(Family::Local).values().all(|value| *value != damage);
    if testbed.until_at_most(REPLACED_WITHIN, is_replaced).await.is_none() {
        testbed.ledger.record_violation(format!("node {c} keeps a damaged Paxos record"));
    }
    script.read_and_write_some(c).await
}

/// Waits for the requested restart of C, and lets A return.
async fn rejoin_after_restart(script: &mut Script<'_>) -> Result<()> {
    let (testbed, [a, b, c]) = (script.testbed, script.replicas);
    testbed.until_restarted(c).await?;
    rejoin(script);
    testbed.pause(REFILLED_AFTER).await;
    // C may need both other replicas to lift its fence, and one of them may run that term.
    script.through(a, async |client| client.read_serial().await).await;
    testbed.join(&[a], &[b]);
    script.read_and_write_some(a).await
}

async fn supersede_proposals(script: &mut Script<'_>) -> Result<()> {
    let (testbed, [a, b, c]) = (script.testbed, script.replicas);
    testbed.host(a).jump(CLOCK_AHEAD_US);
    script.write_all(a).await?;
    let set_room = |room| [b, c].map(|node| testbed.host(node).set_room(room));
    set_room(Room::ReserveOnly);
    script.through(a, Contender::write).await;
    testbed.part(&[a], &ALL);
    set_room(Room::Ample);
    script.read_and_write_some(b).await
}

/// Connects A to all nodes but B.
fn rejoin(script: &Script<'_>) {
    let (testbed, [a, b, _]) = (script.testbed, script.replicas);
    reset_connections(testbed, &[a], &ALL);
    testbed.join(&[a], &ALL);
    testbed.part(&[a], &[b]);
}
