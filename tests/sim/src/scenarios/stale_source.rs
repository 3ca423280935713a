//! A new replica reaches only the old replica that has missed writes.
//!
//! ```text
//! 1. A B C are to become A B D. D streams from C, but cannot report that yet.
//! 2. Writes reach B and C, but not A, whose disk is full.
//! 3. C is cut off, and B reaches only D. D must not report completion after streaming only from A.
//! ```

use anyhow::{Context as _, Result};
use server::store::simulated::Room;

use super::roles::Roles;
use super::{FETCHED_AFTER, NotReached, SENT_AFTER, STEP_MAX, Testbed, read, write};
use crate::host::address;
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (Roles { partition, stays, unasked, leaves, comes, other }, change) = Roles::find(testbed)?;
    let mut rows = testbed.rows(partition, 2 * clients.len())?;
    let streamed = rows.split_off(clients.len());
    write(clients, &streamed).await?;
    testbed.part(&[comes], &[leaves]);
    testbed.agree(other, change).await?;
    testbed.until_known(&[comes, leaves]).await?;
    testbed.part(&[comes], &[stays, unasked, other]);
    testbed.join(&[comes], &[leaves]);
    let metadata = testbed.metadata()?;
    let has_streamed = || testbed.count_at(&metadata, comes, &streamed) == streamed.len();
    testbed.until_at_most(STEP_MAX, has_streamed).await.context(NotReached("the pre-copy"))?;
    testbed.pause(FETCHED_AFTER).await;
    testbed.part(&[comes], &[leaves]);
    Writer::pin_all(clients, unasked);
    testbed.host(stays).set_room(Room::ReserveOnly);
    write(clients, &rows).await?;
    testbed.pause(SENT_AFTER).await;
    testbed.host(stays).set_room(Room::Ample);
    testbed.part(&[unasked, leaves], &[stays, other]);
    // For its other ring partitions, D may need B, and must not wait long for C.
    testbed.fabric.break_between(address(comes), address(leaves));
    testbed.join(&[comes], &[stays, unasked, other]);
    testbed.finish_blocked_move(partition, &[stays, unasked, comes]).await?;
    Writer::pin_all(clients, stays);
    read(clients, &rows).await
}
