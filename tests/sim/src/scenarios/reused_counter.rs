//! Deleted counters are used again while their resets are being purged.
//!
//! ```text
//! 1. All replicas stamp increments, and the rows are deleted.
//! 2. One replica's disk is slow, so it purges the rows later than the others.
//! 3. As soon as one replica has purged a row, all of them stamp new increments.
//!    No deleted increment may count again, and no reset may be subtracted from a new total.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::join_all;

use super::{NotReached, PURGE_AGE, Testbed, read, write};
use crate::ledger::RowId;
use crate::tables::Table;
use crate::writer::Writer;

/// Extra latency of the slow disk.
const SLOW_DISK: Duration = Duration::from_millis(300);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, replicas) = testbed.any_partition()?;
    let rows = testbed.rows_of(&[Table::Hits], partition, clients.len() / replicas.len())?;
    for (client, node) in clients.iter_mut().zip(replicas.into_iter().cycle()) {
        client.speak_to(node);
    }
    let at_each: Vec<RowId> = rows.iter().flat_map(|row| replicas.map(|_| *row)).collect();
    write(clients, &at_each).await?;
    join_all(clients.iter_mut().zip(&rows).map(|(client, row)| client.erase(*row))).await;
    testbed.pause(SLOW_DISK).await;
    let slow = [replicas[testbed.random.below(replicas.len())]];
    testbed.slow_down(&slow, SLOW_DISK);
    let metadata = testbed.metadata()?;
    let has_purged = |node: &u8| testbed.count_at(&metadata, *node, &rows) < rows.len();
    let purged = testbed.until_at_most(PURGE_AGE * 3, || replicas.iter().any(has_purged)).await;
    for _ in 0..2 {
        write(clients, &at_each).await?;
        read(clients, &at_each).await?;
    }
    testbed.slow_down(&slow, Duration::ZERO);
    purged.context(NotReached("the purge"))
}
