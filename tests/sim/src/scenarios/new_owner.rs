//! A new node gets a ring partition before it has reached all members, and another replica is lost.
//!
//! ```text
//! 1. A node leaves, and the new node N starts at its address. N cannot reach A.
//! 2. N becomes a replica of a ring partition, together with L.
//! 3. L loses its disk, and A is back.
//!    N has lost nothing, so the removal of L must end without the operator accepting a loss.
//! ```

use anyhow::{Context as _, Result};
use ring::PartitionId;
use schema::Snapshot;

use super::{NotReached, STEP_MAX, Testbed, node_of, placement};
use crate::host::{NODES, Removal};

/// Time allowed for the decommission, in multiples of the step timeout.
const STEPS_TO_LEAVE: u32 = 4;

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let mut rest: Vec<u8> = (0..NODES).collect();
    let [new, away] = [(); 2].map(|()| rest.swap_remove(testbed.random.below(rest.len())));
    testbed.replace_node(new, Removal::Decommission, STEPS_TO_LEAVE * STEP_MAX).await?;
    testbed.part(&[away], &[new]);
    testbed.part(&[away], &rest);
    let moved = testbed.until(|now| other_replica(now, new).is_some()).await;
    moved.context(NotReached("a move to the new node"))?;
    let lost = other_replica(&testbed.metadata()?, new).context("no other replica")?;
    testbed.replace_node(lost, Removal::LostDisk, STEP_MAX).await
}

/// Returns another replica of a ring partition that has finished moving to `node`.
fn other_replica(metadata: &Snapshot, node: u8) -> Option<u8> {
    let placement = placement(metadata)?;
    let other = |partition: PartitionId| {
        let mut nodes = placement.replicas(partition).iter().map(|host| node_of(metadata, *host));
        let has_moved = !placement.is_moving(partition) && nodes.clone().any(|it| it == node);
        nodes.find(|it| has_moved && *it != node)
    };
    metadata.ring.partitions().iter().find_map(other)
}
