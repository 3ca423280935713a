//! The response to a forwarded increment is lost after the replica has stamped it.
//!
//! ```text
//! 1. C is not a replica, and forwards increments. The replicas' disks are slow.
//! 2. C's connections to one replica are reset while the increments wait for the disks.
//!    C must not forward them again, because they would count twice.
//! 3. The same happens with each other replica, because C may have chosen any of them.
//! ```

use std::time::Duration;

use anyhow::Result;
use futures::future::join;

use super::{Testbed, non_replica, read, try_write};
use crate::host::address;
use crate::tables::Table;
use crate::writer::Writer;

/// Extra latency of the replicas' disks. Two stamps in sequence still meet the write timeout.
const SLOW_DISK: Duration = Duration::from_millis(120);

/// The time for an increment to reach the replica that stamps it.
const FORWARDED_AFTER: Duration = Duration::from_millis(70);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, replicas) = testbed.any_partition()?;
    let coordinator = non_replica(replicas);
    let rows = testbed.rows_of(&[Table::Hits], partition, clients.len())?;
    Writer::pin_all(clients, coordinator);
    for replica in replicas {
        read(clients, &rows).await?;
        testbed.slow_down(&replicas, SLOW_DISK);
        let reset = async {
            testbed.pause(FORWARDED_AFTER).await;
            testbed.fabric.break_between(address(coordinator), address(replica));
        };
        join(try_write(clients, &rows), reset).await;
        testbed.slow_down(&replicas, Duration::ZERO);
        testbed.pause(SLOW_DISK * 3).await;
    }
    read(clients, &rows).await
}
