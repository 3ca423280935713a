//! The old and the new replica set of a ring partition cannot reach each other.
//!
//! ```text
//! 1. A B C are becoming A B D. The partition turns joint, but B is cut off before it learns that.
//! 2. D has streamed from C and waits for A. C is then cut off from all nodes but D.
//! 3. D reaches A, so only the new set counts. C is cut off before it learns that, and reaches B.
//! 4. Clients write through B and read through A, and vice versa.
//!    B and C are a majority of the old set, but must not accept writes or serve reads.
//! ```

use anyhow::{Result, ensure};
use futures::future::join;

use super::roles::Roles;
use super::{FETCHED_AFTER, NotReached, Testbed, read, try_read, try_write, write};
use crate::copies;
use crate::writer::Writer;

/// How many rows are written on each side.
const ROWS: usize = 4;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (roles, change) = Roles::find(testbed)?;
    let Roles { partition, stays, unasked, leaves, comes, other } = roles;
    let rows = testbed.rows(partition, 2 * ROWS)?;
    let (old_rows, new_rows) = rows.split_at(ROWS);
    let (old_side, new_side) = clients.split_at_mut(ROWS);
    Writer::pin_all(old_side, unasked);
    Writer::pin_all(new_side, stays);
    testbed.order(other, change);
    testbed.until_joint(partition).await?;
    testbed.part(&[unasked], &[stays, leaves, comes, other]);
    testbed.part(&[comes], &[stays]);
    testbed.pause(FETCHED_AFTER).await;
    testbed.part(&[leaves], &[stays, other]);
    testbed.join(&[comes], &[stays]);
    testbed.until_held(partition, &[stays, unasked, comes]).await?;
    // D has needed C until now, because half of the old set must list its Paxos groups.
    testbed.part(&[leaves], &[comes]);
    testbed.until_known(&[stays, comes]).await?;
    let is_behind = copies::epoch(testbed.host(leaves)) < copies::epoch(testbed.host(stays));
    testbed.join(&[unasked], &[leaves]);
    join(try_write(old_side, old_rows), write(new_side, new_rows)).await.1?;
    join(try_read(old_side, new_rows), read(new_side, old_rows)).await.1?;
    ensure!(is_behind, NotReached("an old replica with outdated metadata"));
    Ok(())
}
