//! A coordinator of logged batches reads a replica that has missed its last batch.
//!
//! ```text
//! 1. A B X are the replicas. C coordinates a batch, which all of them store.
//! 2. X misses a second batch: its disk is full, and A and B cannot send it their hints.
//! 3. C reaches only X, and coordinates a third batch without a context.
//!    Its dot must not cover that of the second batch, which it has not seen.
//! ```

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use server::store::simulated::Room;

use super::{Testbed, non_replica};
use crate::ledger::RowId;
use crate::tables::Table;
use crate::writer::Writer;

/// The time for the last replica to get a write.
const REPLICATED_AFTER: Duration = Duration::from_millis(100);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, replicas @ [one, other, stale]) = testbed.any_partition()?;
    let coordinator = non_replica(replicas);
    let rows = testbed.rows_of(&[Table::Flock], partition, clients.len())?;
    Writer::pin_all(clients, coordinator);
    write_batches(testbed, clients, &rows).await;
    testbed.part(&[stale], &[one, other]);
    testbed.host(stale).set_room(Room::ReserveOnly);
    write_batches(testbed, clients, &rows).await;
    testbed.host(stale).set_room(Room::Ample);
    testbed.part(&[coordinator], &[one, other]);
    write_batches(testbed, clients, &rows).await;
    Ok(())
}

async fn write_batches(testbed: &Testbed, clients: &mut [Writer], rows: &[RowId]) {
    join_all(clients.iter_mut().zip(rows).map(|(client, row)| client.batch_on(*row))).await;
    testbed.pause(REPLICATED_AFTER).await;
}
