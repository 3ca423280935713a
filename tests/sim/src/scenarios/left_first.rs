//! A node leaves while another is down, and has the only copy of the writes that one missed.
//!
//! ```text
//! 1. A B D are the replicas. D is down, and L is its stand-in.
//! 2. L cannot reach A and B, and accepts writes alone. Its decommission begins.
//! 3. L reaches A and B again, and leaves before D is back.
//!    It must not leave or delete a row until A or B has that row.
//! 4. D comes back.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use schema::Leaving;

use super::roles::{agree, lists};
use super::{NotReached, Testbed, member_at, node_of, placement, write};
use crate::host::{NODES, Removal};
use crate::tables::Table;
use crate::writer::Writer;

/// Approximate time until an unreachable node is marked down.
const DEAD_AFTER: Duration = Duration::from_secs(5);

/// Minimum time for which the leaving node is cut off from both live replicas. After it, none of
/// its earlier messages can still arrive.
const APART: Duration = Duration::from_secs(5);

/// Time allowed for the decommission, in multiples of the step timeout.
const STEPS_TO_GO: usize = 4;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let metadata = testbed.metadata()?;
    let all: Vec<u8> = (0..NODES).collect();
    let host = |node| member_at(&metadata, node).ok().map(|member| member.host);
    let fit = metadata.ring.partitions().iter().flat_map(|partition| {
        let (old, _) = lists(&metadata, partition).unwrap_or_default();
        let roles = old.clone().into_iter().filter_map(|down| {
            let is_alive = |it| Some(it) != host(down);
            let placement = placement(&metadata)?;
            let stand_in = *placement.stand_ins(&metadata.goal, partition, is_alive).first()?;
            let living: Vec<u8> = old.iter().copied().filter(|node| *node != down).collect();
            let leaves = node_of(&metadata, stand_in.host);
            let rest: Vec<u8> = (0..NODES).filter(|it| ![down, leaves].contains(it)).collect();
            agree(&metadata, &rest).then_some((partition, down, leaves, living))
        });
        roles.collect::<Vec<_>>()
    });
    let fit: Vec<_> = fit.collect();
    let (partition, down, leaves, living) = testbed.pick(&fit)?;
    let tables =
        if testbed.is_merging { &[Table::Blend, Table::Tally][..] } else { &[Table::Drift] };
    let rows = testbed.rows_of(tables, partition, clients.len())?;
    testbed.part(&[down], &all);
    testbed.pause(DEAD_AFTER).await;
    Writer::pin_all(clients, leaves);
    if testbed.is_merging {
        // A stand-in stamps a write only if no node that it reaches can reach a replica.
        testbed.part(&[leaves], &all);
        testbed.pause(DEAD_AFTER).await;
        write(clients, &rows).await?;
        let others = all.iter().copied().filter(|node| *node != down && !living.contains(node));
        testbed.join(&[leaves], &others.collect::<Vec<_>>());
        testbed.pause(DEAD_AFTER).await;
    } else {
        testbed.part(&[leaves], &living);
        write(clients, &rows).await?;
    }
    testbed.host(leaves).request_removal(Removal::Decommission);
    let leaving = member_at(&metadata, leaves)?.host;
    let begun = testbed.until(|now| now.value.leaving.contains_key(&leaving)).await;
    begun.context(NotReached("the start of the decommission"))?;
    testbed.until_known(&[leaves]).await?;
    testbed.pause(APART).await;
    testbed.join(&[leaves], &living);
    Writer::pin_all(clients, living[0]);
    let hands_over = Some(&Leaving::Decommissioning);
    for _ in 0..STEPS_TO_GO {
        if testbed.until(|now| now.value.leaving.get(&leaving) != hands_over).await.is_some() {
            return Ok(());
        }
    }
    bail!(NotReached("the end of the decommission"))
}
