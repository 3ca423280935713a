//! A replica learns of a new replica set while a write waits for its disk.
//!
//! ```text
//! 1. A B C are becoming A B D. The partition is joint. B reaches only C, whose disk is slow.
//! 2. C has stored the joint state. B's writes wait for C's next commit.
//! 3. D streams from A and C and is complete, so only the new replica set counts.
//! 4. The writes reach the disks of B and C. C now knows the new set and must say so in its reply.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::{join, join_all};
use tokio::time::sleep;

use super::roles::{Roles, proposer};
use super::{NotReached, STEP_MAX, Testbed, read};
use crate::copies;
use crate::host::SEEDS;
use crate::writer::Writer;

/// Extra commit latency. One commit outlasts a move that waits for streaming sources, and two take
/// less than this scenario's write timeout.
const SLOW: Duration = Duration::from_millis(1_300);

/// Delay from the start of the move to the writes, so that the metadata reaches the disk first.
const NEWS: Duration = Duration::from_millis(80);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    // The slow disk must not delay a vote, and its node must reach the proposer.
    let proposer = proposer(&testbed.metadata()?).context("no proposer")?;
    let suits = |roles: &Roles| roles.leaves >= SEEDS && roles.comes != proposer;
    let (roles, change) = Roles::find_where(testbed, suits).or_else(|_| Roles::find(testbed))?;
    let Roles { partition, stays, unasked, leaves, comes, other } = roles;
    let rows = testbed.rows(partition, clients.len())?;
    Writer::pin_all(clients, unasked);
    testbed.order(other, change);
    testbed.until_joint(partition).await?;
    let joint_since = testbed.metadata()?.epoch();
    testbed.host(leaves).slow_down(SLOW);
    testbed.part(&[unasked], &[stays, comes, other]);
    // Otherwise the new replica's request would wait for the same commit as the writes.
    testbed.part(&[leaves], &[comes]);
    let writes = clients.iter_mut().zip(&rows).map(async |(client, row)| {
        sleep(NEWS + testbed.random.up_to(SLOW / 2)).await;
        client.write_to(*row).await;
    });
    let moved = async {
        let knows = || copies::epoch(testbed.host(leaves)) >= Some(joint_since);
        let is_stored = testbed.until_at_most(STEP_MAX, knows).await;
        testbed.join(&[leaves], &[comes]);
        let is_held = testbed.until_held(partition, &[stays, unasked, comes]).await;
        let is_known = testbed.until_known(&[stays, comes]).await;
        // Otherwise the old replica would pass the writes on to them.
        testbed.part(&[leaves], &[stays, comes, other]);
        is_stored.context(NotReached("the joint state on the slow disk")).and(is_held).and(is_known)
    };
    let (_, is_held) = join(join_all(writes), moved).await;
    testbed.host(leaves).slow_down(Duration::ZERO);
    is_held?;
    Writer::pin_all(clients, stays);
    read(clients, &rows).await
}
