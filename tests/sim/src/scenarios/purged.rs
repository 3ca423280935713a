//! A row is deleted and purged while a node that has pre-copied it is unreachable.
//!
//! ```text
//! 1. A B C are becoming A B D. D has pre-copied the rows and is cut off.
//! 2. The rows are deleted on A B C. The tombstones must stay until D reports that it has no copy.
//! 3. D comes back and becomes a replica.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result};

use super::roles::Roles;
use super::{NotReached, STEP_MAX, Testbed, read, write};
use crate::host::NODES;
use crate::writer::Writer;

/// The age at which tombstones are purged.
pub(crate) const PURGE_AGE: Duration = Duration::from_secs(4);

/// Maximum time until they are purged.
const PURGED_AFTER: Duration = Duration::from_secs(9);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (roles, change) = Roles::find(testbed)?;
    let Roles { partition, stays, unasked, leaves, comes, other } = roles;
    let rows = testbed.rows(partition, clients.len())?;
    Writer::pin_all(clients, stays);
    write(clients, &rows).await?;
    testbed.order(other, change);
    let metadata = testbed.metadata()?;
    let count_at = |node| testbed.count_at(&metadata, node, &rows);
    let is_copied = || count_at(comes) == rows.len();
    testbed.until_at_most(STEP_MAX, is_copied).await.context(NotReached("the pre-copy"))?;
    testbed.part(&[comes], &(0..NODES).collect::<Vec<_>>());
    for (client, row) in clients.iter_mut().zip(&rows) {
        client.erase(*row).await;
    }
    let holders = [stays, unasked, leaves];
    let is_purged = || holders.iter().all(|node| count_at(*node) == 0);
    // Correct replicas let this time pass. After an early purge, the reads find the deleted rows.
    testbed.until_at_most(PURGED_AFTER, is_purged).await;
    testbed.join(&[comes], &(0..NODES).collect::<Vec<_>>());
    testbed.until_held(partition, &[stays, unasked, comes]).await?;
    read(clients, &rows).await
}
