//! Rows and map elements are removed while a replica that has them is unreachable.
//!
//! ```text
//! 1. All replicas have the rows and the elements. One node is then cut off.
//! 2. The elements are deleted, or overwritten by values that expire. The other replicas drop those
//!    values, but must keep the null cells. The rows are deleted, and their tombstones must stay.
//! 3. The node comes back, and the null cells are purged everywhere.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::join_all;
use schema::{Conflict, RowCopy};

use super::{DOWN_AFTER, PURGE_AGE, Testbed, write};
use crate::copies;
use crate::host::NODES;
use crate::writer::Writer;

/// How many elements each client adds and removes.
const ELEMENTS: usize = 2;

/// The time for the last replica to get a write.
const REPLICATED_AFTER: Duration = Duration::from_millis(200);

/// The time limit of the purge. Without hints, it may have to wait for a round of anti-entropy.
const PURGED_MAX: Duration = Duration::from_mins(1);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    // The first replica purges.
    let (partition, [.., apart]) = testbed.any_partition()?;
    let deleted = testbed.rows(partition, clients.len())?;
    let rest: Vec<u8> = (0..NODES).filter(|node| *node != apart).collect();
    for client in &mut *clients {
        client.speak_to(rest[testbed.random.below(rest.len())]);
    }
    for _ in 0..ELEMENTS {
        join_all(clients.iter_mut().map(Writer::add_element)).await;
    }
    write(clients, &deleted).await?;
    testbed.pause(REPLICATED_AFTER).await;
    testbed.part(&[apart], &rest);
    testbed.pause(DOWN_AFTER).await;
    join_all(clients.iter_mut().zip(&deleted).map(|(client, row)| client.erase(*row))).await;
    for _ in 0..ELEMENTS {
        join_all(clients.iter_mut().map(Writer::remove_element)).await;
    }
    testbed.pause(PURGE_AGE).await;
    testbed.join(&[apart], &rest);
    let has_null_cells = |row| {
        let row = RowCopy::decode(Conflict::Lww, &row).ok().and_then(RowCopy::into_cells);
        row.is_some_and(|row| row.null_cells().is_some())
    };
    let rows = || testbed.hosts.iter().flat_map(|host| copies::rows(host).into_values());
    let is_purged = || !rows().any(has_null_cells);
    testbed.until_at_most(PURGED_MAX, is_purged).await.context("null cells are not purged")
}
