//! The old and the new replica set of a ring partition cannot reach each other.
//!
//! ```text
//! 1. A B C are becoming A B D. The partition turns joint, but B is cut off before it learns that.
//! 2. D has streamed from C and waits for A. C is then cut off from all nodes but B.
//! 3. D reaches A, so only the new set counts. Neither B nor C knows that.
//! 4. Clients write through B and read through A, and vice versa.
//!    B and C are a majority of the old set, but must not accept writes or serve reads.
//! ```

use futures::future::join;

use super::roles::Roles;
use super::{FETCHED_AFTER, Testbed, read, write};
use crate::writer::Writer;

/// How many rows are written on each side.
const ROWS: usize = 4;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Option<()> {
    let (roles, change) = Roles::find(testbed)?;
    let Roles { partition, stays, unasked, leaves, comes, other } = roles;
    let rows = testbed.rows(partition, 2 * ROWS)?;
    let (old_rows, new_rows) = rows.split_at(ROWS);
    let (old_side, new_side) = clients.split_at_mut(ROWS);
    for client in &mut *old_side {
        client.speak_to(unasked);
    }
    for client in &mut *new_side {
        client.speak_to(stays);
    }
    testbed.order(other, change);
    testbed.until_joint(partition).await?;
    testbed.part(&[unasked], &[stays, leaves, comes, other]);
    testbed.part(&[comes], &[stays]);
    testbed.pause(FETCHED_AFTER).await;
    testbed.part(&[leaves], &[stays, comes, other]);
    testbed.join(&[comes], &[stays]);
    testbed.until_held(partition, &[stays, unasked, comes]).await?;
    testbed.until_known(&[stays, comes]).await?;
    testbed.join(&[unasked], &[leaves]);
    join(write(old_side, old_rows), write(new_side, new_rows)).await;
    join(read(old_side, new_rows), read(new_side, old_rows)).await;
    Some(())
}
