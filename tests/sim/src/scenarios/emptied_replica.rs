//! A replica loses its rows to a cleanup while its writes wait for their reads.
//!
//! ```text
//! 1. A B C are the replicas. B misses writes of a column, because its disk is full.
//! 2. A coordinates new writes of that column. The responses to their reads are delayed.
//! 3. The ring partition moves to B C D, and A removes its rows.
//! 4. B's responses arrive. They lack the earlier values, which the writes must still replace.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::join;
use server::store::simulated::Room;

use super::roles::Roles;
use super::{NotReached, STEP_MAX, Testbed, read, try_write, write};
use crate::host::address;
use crate::tables::Table;
use crate::writer::Writer;

/// The time for a request to reach all replicas, or for their responses to arrive.
const DELIVERED_AFTER: Duration = Duration::from_millis(100);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (roles, change) = Roles::find(testbed)?;
    let Roles { partition, stays, unasked: stale, leaves, other, .. } = roles;
    let rows = testbed.rows_of(&[Table::Merged], partition, clients.len())?;
    Writer::pin_all(clients, leaves);
    testbed.host(stale).set_room(Room::ReserveOnly);
    write(clients, &rows).await?;
    testbed.pause(DELIVERED_AFTER).await;
    testbed.host(stale).set_room(Room::Ample);

    let hold = |from, is_on| testbed.fabric.hold_responses(address(from), address(leaves), is_on);
    let metadata = testbed.metadata()?;
    hold(stale, true);
    hold(stays, true);
    let moved = async {
        testbed.pause(DELIVERED_AFTER).await;
        testbed.order(other, change);
        let is_emptied = || testbed.count_at(&metadata, leaves, &rows) == 0;
        let is_emptied = testbed.until_at_most(STEP_MAX, is_emptied).await;
        hold(stale, false);
        testbed.pause(DELIVERED_AFTER).await;
        hold(stays, false);
        is_emptied
    };
    let ((), is_emptied) = join(try_write(clients, &rows), moved).await;
    read(clients, &rows).await?;
    is_emptied.context(NotReached("the cleanup"))
}
