//! A replica misses writes to tables that anti-entropy has found equal. No ring partition moves.
//!
//! ```text
//! 1. The cluster is idle, until every pair of replicas trusts each other.
//! 2. Rows are written again. That reaches A and B, but not C, whose disk is full. No hints are stored.
//! 3. Writes to other rows follow, enough to overflow a small journal.
//! 4. No client reads these rows, so anti-entropy alone must make the replicas converge.
//! ```

use std::time::Duration;

use server::store::simulated::Room;
use tokio::time::sleep;

use super::roles::lists;
use super::{Testbed, write};
use crate::writer::Writer;

/// Long enough for two rounds of anti-entropy.
const IDLE: Duration = Duration::from_secs(10);

/// How often the other rows are written.
const LATER_WRITES: usize = 30;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Option<()> {
    let metadata = testbed.metadata()?;
    let partitions: Vec<_> = metadata.ring.partitions().iter().collect();
    let partition = partitions[testbed.random.below(partitions.len())];
    let [ahead, _, behind] = lists(&metadata, partition)?.0.try_into().ok()?;
    let rows = testbed.rows(partition, 2 * clients.len())?;
    let (rows, others) = rows.split_at(clients.len());
    sleep(IDLE).await;
    for client in &mut *clients {
        client.speak_to(ahead);
    }
    write(clients, rows).await;
    testbed.host(behind).set_room(Room::ReserveOnly);
    write(clients, rows).await;
    for _ in 0..LATER_WRITES {
        write(clients, others).await;
    }
    testbed.pause(Duration::from_millis(500)).await;
    testbed.host(behind).set_room(Room::Ample);
    Some(())
}
