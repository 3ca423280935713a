//! The replication factor drops and rises, and a remaining replica is missing a write.
//!
//! ```text
//! 1. A B C are the replicas. Only B and C accept a write, because A's disk is full.
//! 2. A B are the new replicas. B is complete. A cannot reach C and must not report completion.
//! 3. B D E are the new replicas. D and E stream only from A, which is leaving and is half the set.
//! 4. A read goes to D and E.
//! ```

use anyhow::{Context as _, Result};
use ring::PartitionId;
use schema::{MetadataChange, Snapshot};
use server::store::simulated::Room;

use super::roles::{lists, proposer};
use super::{NotReached, Testbed, copies_of_all, member_at, read, write};
use crate::host::{NODES, address};
use crate::writer::Writer;

/// The role of each node.
#[derive(Debug, Clone, Copy)]
struct Roles {
    partition: PartitionId,
    /// The node that misses the write and is later streamed from.
    lacks: u8,
    has: u8,
    leaves: u8,
    come: [u8; 2],
}

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let fewer = copies_of_all(2);
    let after = testbed.after(&[&fewer])?;
    let fitting = after.ring.partitions().iter().filter_map(|it| roles_in(&after, it));
    let fitting: Vec<Roles> = fitting.collect();
    let Roles { partition, lacks, has, leaves, come } = testbed.pick(&fitting)?;
    let rows = testbed.rows(partition, clients.len())?;
    Writer::pin_all(clients, has);
    testbed.host(lacks).set_room(Room::ReserveOnly);
    write(clients, &rows).await?;
    testbed.host(lacks).set_room(Room::Ample);
    testbed.part(&[lacks], &[leaves]);
    testbed.order(has, fewer);
    let has_reports = |now: &Snapshot| {
        let state = &now.value.partition_states[partition.index()];
        state.joint.is_some() && !state.reported_by.is_empty()
    };
    testbed.until(has_reports).await.context(NotReached("the first report"))?;
    // Drop its pending request, so that it has to retry.
    testbed.fabric.break_between(address(lacks), address(leaves));
    testbed.finish_blocked_move(partition, &[lacks, has]).await?;
    for node in [lacks, leaves] {
        let metadata = testbed.metadata()?;
        let host = member_at(&metadata, node)?.host;
        testbed.agree(has, MetadataChange::SetWeight { host, weight: 0 }).await?;
    }
    testbed.agree(has, copies_of_all(3)).await?;
    testbed.until_held(partition, &[has, come[0], come[1]]).await?;
    testbed.until_known(&come).await?;
    testbed.part(&come, &[lacks, has, leaves]);
    Writer::pin_all(clients, come[0]);
    read(clients, &rows).await
}

fn roles_in(metadata: &Snapshot, partition: PartitionId) -> Option<Roles> {
    let (old, new) = lists(metadata, partition)?;
    let [first, second] = new[..] else { return None };
    let leaves = old.iter().copied().find(|node| !new.contains(node))?;
    let come: Vec<u8> = (0..NODES).filter(|node| !old.contains(node)).collect();
    // Adjacent ring partitions are streamed from different nodes.
    let (lacks, has) =
        if partition.index().is_multiple_of(2) { (first, second) } else { (second, first) };
    let is_fit = proposer(metadata) != Some(leaves);
    is_fit.then_some(Roles { partition, lacks, has, leaves, come: come.try_into().ok()? })
}
