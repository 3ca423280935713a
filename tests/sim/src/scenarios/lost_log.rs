//! A coordinator of logged batches reaches only one other node, and one of the two loses its disk.
//!
//! ```text
//! 1. C and H are cut off from the other nodes, but still regard them as live.
//! 2. Clients send logged batches to C. Their logs can reach only C and H.
//! 3. C or H loses its disk before any replay, and the network heals later.
//!    Each batch must end up whole or absent, and as its error has promised.
//! ```
//!
//! Random faults rarely lose a disk in the few seconds for which it has the only copy of a log.

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;

use super::{STEP_MAX, Testbed};
use crate::host::{NODES, Removal};
use crate::writer::Writer;

/// The time after which the writes that wait behind a cut are no longer delivered.
const UNDELIVERED_AFTER: Duration = Duration::from_secs(5);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let mut rest: Vec<u8> = (0..NODES).collect();
    let pair = [(); 2].map(|()| rest.swap_remove(testbed.random.below(rest.len())));
    Writer::pin_all(clients, pair[0]);
    testbed.part(&pair, &rest);
    join_all(clients.iter_mut().map(Writer::write_pair)).await;
    let lost = pair[usize::from(testbed.random.below(4) > 0)];
    testbed.replace_node(lost, Removal::LostDisk, STEP_MAX).await?;
    testbed.pause(UNDELIVERED_AFTER).await;
    Ok(())
}
