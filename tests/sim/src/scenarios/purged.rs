//! A row is deleted and purged while a node that has pre-copied it is unreachable.
//!
//! ```text
//! 1. A B C are becoming A B D. D has pre-copied the rows and is cut off.
//! 2. The rows are deleted on A B C. The tombstones must stay until D reports that it has no copy.
//! 3. D comes back and becomes a replica.
//! ```

use std::time::Duration;

use super::roles::Roles;
use super::{STEP_MAX, Testbed, read, write};
use crate::host::NODES;
use crate::writer::Writer;

/// The age at which tombstones are purged.
pub(crate) const PURGE_AGE: Duration = Duration::from_secs(4);

/// Maximum time until they are purged.
const PURGED_AFTER: Duration = Duration::from_secs(9);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Option<()> {
    let (roles, change) = Roles::find(testbed)?;
    let Roles { partition, stays, unasked, leaves, comes, other } = roles;
    let rows = testbed.rows(partition, clients.len())?;
    for client in &mut *clients {
        client.speak_to(stays);
    }
    write(clients, &rows).await;
    testbed.order(other, change);
    let metadata = testbed.metadata()?;
    let count_at = |node| testbed.count_at(&metadata, node, &rows);
    testbed.until_at_most(STEP_MAX, || count_at(comes) == rows.len()).await?;
    testbed.part(&[comes], &(0..NODES).collect::<Vec<_>>());
    for (client, row) in clients.iter_mut().zip(&rows) {
        client.erase(*row).await;
    }
    let holders = [stays, unasked, leaves];
    let is_purged = || holders.iter().all(|node| count_at(*node) == 0);
    let purged = testbed.until_at_most(PURGED_AFTER, is_purged).await;
    testbed.join(&[comes], &(0..NODES).collect::<Vec<_>>());
    purged?;
    testbed.until_held(partition, &[stays, unasked, comes]).await?;
    read(clients, &rows).await;
    Some(())
}
