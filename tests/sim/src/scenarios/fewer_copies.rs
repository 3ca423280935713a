//! The replication factor drops, and the remaining replica is missing a write.
//!
//! ```text
//! 1. A was once the only replica, and reported completion then.
//! 2. A B C are the replicas. Only B and C accept a write, because A's disk is full.
//! 3. A has space again but cannot reach B and C. It is to become the only replica.
//! 4. A must not report completion until it has streamed from both.
//! ```

use anyhow::{Context as _, Result};
use server::store::simulated::Room;

use super::roles::{agree, lists};
use super::{NotReached, Testbed, copies_of_all, read, write};
use crate::host::NODES;
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    for copies in [1, 3] {
        testbed.agree(0, copies_of_all(copies)).await?;
        testbed.until(|now| now.value.is_settled()).await.context(NotReached("a settled ring"))?;
    }
    let change = copies_of_all(1);
    let after = testbed.after(&[&change])?;
    let fit = after.ring.partitions().iter().filter_map(|partition| {
        let (old, new) = lists(&after, partition)?;
        let [stays] = new[..] else { return None };
        let leave: [u8; 2] =
            old.into_iter().filter(|node| *node != stays).collect::<Vec<_>>().try_into().ok()?;
        let rest: Vec<u8> = (0..NODES).filter(|node| !leave.contains(node)).collect();
        agree(&after, &rest).then_some((partition, stays, leave))
    });
    let fit: Vec<_> = fit.collect();
    let (partition, stays, leave) = testbed.pick(&fit)?;
    let rows = testbed.rows(partition, clients.len())?;
    Writer::pin_all(clients, leave[0]);
    testbed.host(stays).set_room(Room::ReserveOnly);
    write(clients, &rows).await?;
    testbed.host(stays).set_room(Room::Ample);
    testbed.part(&[stays], &leave);
    testbed.order(stays, change);
    testbed.finish_blocked_move(partition, &[stays]).await?;
    Writer::pin_all(clients, stays);
    read(clients, &rows).await
}
