//! Map elements are deleted or expire while a replica that has them is unreachable.
//!
//! ```text
//! 1. All replicas have the elements. One node is then cut off.
//! 2. The elements are deleted, or overwritten by values that expire. The other replicas drop those
//!    values, but must keep the null cells.
//! 3. The node comes back, and the null cells are purged everywhere.
//! ```

use std::time::Duration;

use futures::future::join_all;
use schema::{Conflict, RowCopy};

use super::{PURGE_AGE, Testbed};
use crate::copies;
use crate::host::NODES;
use crate::writer::Writer;

/// How many elements each client adds and removes.
const ELEMENTS: usize = 2;

/// The time for the last replica to get a write.
const REPLICATED_AFTER: Duration = Duration::from_millis(200);

/// The time until an unreachable node is marked down.
const DOWN_AFTER: Duration = Duration::from_secs(4);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Option<()> {
    let mut rest: Vec<u8> = (0..NODES).collect();
    let apart = rest.swap_remove(testbed.random.below(rest.len()));
    for client in &mut *clients {
        client.speak_to(rest[testbed.random.below(rest.len())]);
    }
    for _ in 0..ELEMENTS {
        join_all(clients.iter_mut().map(Writer::add_element)).await;
    }
    testbed.pause(REPLICATED_AFTER).await;
    testbed.part(&[apart], &rest);
    testbed.pause(DOWN_AFTER).await;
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
    testbed.until_at_most(PURGE_AGE * 5, is_purged).await
}
