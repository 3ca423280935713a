//! A read finds a stale replica that cannot be repaired. No ring partition moves.
//!
//! ```text
//! 1. A write reaches only A, because the disks of B and C are full. It is not acknowledged.
//! 2. C has space again. B's disk stays full, or hangs.
//! 3. A read goes to A and B. It must succeed, but only after C has the row.
//! 4. A is cut off, and a read goes to B and C.
//! ```

use std::time::Duration;

use anyhow::Result;
use server::store::simulated::Room;

use super::{Testbed, read, try_read, try_write};
use crate::writer::Writer;

/// Extra latency of a hanging disk, more than the read timeout.
const HANGS: Duration = Duration::from_secs(2);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, [ahead, broken, spare]) = testbed.any_partition()?;
    let rows = testbed.rows(partition, clients.len())?;
    Writer::pin_all(clients, ahead);
    for node in [broken, spare] {
        testbed.host(node).set_room(Room::ReserveOnly);
    }
    try_write(clients, &rows).await;
    testbed.host(spare).set_room(Room::Ample);
    if testbed.random.below(2) == 0 {
        testbed.host(broken).slow_down(HANGS);
    }
    if try_read(clients, &rows).await.contains(&false) {
        testbed.ledger.record_violation("a read was refused although two replicas work".to_owned());
    }
    testbed.part(&[ahead], &[broken, spare]);
    testbed.host(broken).slow_down(Duration::ZERO);
    testbed.host(broken).set_room(Room::Ample);
    Writer::pin_all(clients, spare);
    testbed.pause(HANGS).await;
    read(clients, &rows).await
}
