//! A replica misses writes to tables that anti-entropy has found equal. No ring partition moves.
//!
//! ```text
//! 1. The cluster is idle, until every pair of replicas trusts each other.
//! 2. Rows are written again. That reaches A and B, but not C, whose disk is full.
//! 3. Writes to other rows reach all three, and overflow a small journal.
//! 4. There are no hints and no reads, so anti-entropy alone must make the replicas converge.
//! ```

use std::time::Duration;

use anyhow::Result;
use server::store::simulated::Room;
use tokio::time::sleep;

use super::{SENT_AFTER, Testbed, write};
use crate::writer::Writer;

/// Long enough for two rounds of anti-entropy.
const IDLE: Duration = Duration::from_secs(10);

/// How often the other rows are written.
const LATER_WRITES: usize = 30;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, [ahead, _, behind]) = testbed.any_partition()?;
    let rows = testbed.rows(partition, 2 * clients.len())?;
    let (rows, others) = rows.split_at(clients.len());
    sleep(IDLE).await;
    Writer::pin_all(clients, ahead);
    write(clients, rows).await?;
    testbed.host(behind).set_room(Room::ReserveOnly);
    write(clients, rows).await?;
    testbed.pause(SENT_AFTER).await;
    testbed.host(behind).set_room(Room::Ample);
    for _ in 0..LATER_WRITES {
        write(clients, others).await?;
    }
    Ok(())
}
