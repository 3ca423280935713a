//! A replica is removed with `--accept-loss`, although every write is still on another replica.
//!
//! ```text
//! 1. S, H and L are the replicas. S cannot reach the others, and misses a write.
//! 2. L loses its disk. The new replica pre-copies from S.
//! 3. The new replica must also stream from H, because it forms a quorum with S.
//! ```

use anyhow::{Context as _, Result};
use ring::Placement;

use super::roles::{agree, lists};
use super::{NotReached, STEP_MAX, Testbed, member_at, placement, read, write};
use crate::host::{NODES, Removal, SEEDS};
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let before = testbed.metadata()?;
    let lost = SEEDS + u8::try_from(testbed.random.below((NODES - SEEDS).into()))?;
    let host = member_at(&before, lost)?.host;
    // A ring partition with an even number is pre-copied from its first live replica.
    let even = before.ring.partitions().iter().filter(|it| it.index().is_multiple_of(2));
    let fit = even.filter_map(|partition| {
        let mut stay = lists(&before, partition)?.0;
        stay.retain(|node| *node != lost);
        let [stale, has] = stay[..] else { return None };
        let rest: Vec<u8> = (0..NODES).filter(|node| ![lost, has].contains(node)).collect();
        agree(&before, &rest).then_some((partition, stale, has))
    });
    let fit: Vec<_> = fit.collect();
    let (partition, stale, has) = testbed.pick(&fit)?;
    let rows = testbed.rows(partition, clients.len())?;
    Writer::pin_all(clients, has);
    testbed.part(&[stale], &[has, lost]);
    write(clients, &rows).await?;
    testbed.replace_node(lost, Removal::AcceptedLoss, STEP_MAX).await?;
    // The move begins once the failure detector has given up on L.
    testbed.pause(STEP_MAX / 2).await;
    let has_moved = |it: &Placement| !it.replicas(partition).contains(&host);
    let moved = testbed.until(|now| placement(now).is_some_and(has_moved)).await;
    moved.context(NotReached("the end of the move"))?;
    testbed.until_known(&[stale]).await?;
    Writer::pin_all(clients, stale);
    read(clients, &rows).await
}
