//! A replica misses writes to tables that anti-entropy has found equal. No ring partition moves.
//!
//! ```text
//! 1. The cluster is idle, until every pair of replicas compares all tables with one digest.
//! 2. Writes reach A and B, but not C, whose disk is full. No hints are stored.
//! 3. No client reads these rows, so anti-entropy alone must make the replicas converge.
//! ```

use std::time::Duration;

use server::store::memory::Room;
use tokio::time::sleep;

use super::roles::lists;
use super::{Testbed, write};
use crate::writer::Writer;

/// Long enough for two rounds of anti-entropy.
const IDLE: Duration = Duration::from_secs(10);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Option<()> {
    let metadata = testbed.metadata()?;
    let partitions: Vec<_> = metadata.ring.partitions().iter().collect();
    let partition = partitions[testbed.random.below(partitions.len())];
    let [ahead, _, behind] = lists(&metadata, partition)?.0.try_into().ok()?;
    let rows = testbed.rows(partition, clients.len())?;
    sleep(IDLE).await;
    for client in &mut *clients {
        client.speak_to(ahead);
    }
    testbed.host(behind).set_room(Room::ReserveOnly);
    write(clients, &rows).await;
    testbed.pause(Duration::from_millis(500)).await;
    testbed.host(behind).set_room(Room::Ample);
    Some(())
}
