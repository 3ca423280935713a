//! A new replica streams a ring partition from a replica that has missed writes.
//!
//! ```text
//! 1. A B C have some rows. Later writes reach A and B, but not C, whose disk is full.
//! 2. A B C become A B D. D streams from C, which cannot accept the rows that it lacks.
//! 3. There are no hints, no reads and no daily pass, so the move alone must give D all rows.
//! ```

use anyhow::Result;
use server::store::simulated::Room;

use super::roles::Roles;
use super::{FETCHED_AFTER, Testbed, write};
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (Roles { partition, stays, unasked, leaves, comes, other }, change) = Roles::find(testbed)?;
    let rows = testbed.rows(partition, 2 * clients.len())?;
    let (streamed, missed) = rows.split_at(clients.len());
    Writer::pin_all(clients, stays);
    write(clients, streamed).await?;
    testbed.pause(FETCHED_AFTER).await;
    testbed.host(leaves).set_room(Room::ReserveOnly);
    write(clients, missed).await?;
    testbed.order(other, change);
    let moved = testbed.until_held(partition, &[stays, unasked, comes]).await;
    testbed.host(leaves).set_room(Room::Ample);
    moved
}
