//! A replica loses power after it has replicated writes that are not on its own disk.
//!
//! ```text
//! 1. A stamps writes. Its disk then hangs, so its DELETEs are stored only on B and C.
//! 2. A loses power. It restarts on a full disk, so its peers cannot send the DELETEs back.
//! 3. A stamps new writes of the same rows. They must not get the dots of the DELETEs.
//! ```

use anyhow::Result;
use futures::future::{join, join_all};
use server::store::simulated::Room;

use super::{HANGS, RESTARTED_AFTER, SENT_AFTER, Testbed, read, write};
use crate::tables::Table;
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, replicas @ [stamper, ..]) = testbed.any_partition()?;
    let rows = testbed.rows_of(&[Table::Flock], partition, clients.len())?;
    Writer::pin_all(clients, stamper);
    write(clients, &rows).await?;
    testbed.pause(SENT_AFTER).await;
    testbed.slow_down(&[stamper], HANGS);
    let crash = async {
        testbed.pause(SENT_AFTER).await;
        testbed.cut_power(&[stamper]).await?;
        // If only its own disk had just been full, A would let the others stamp.
        for replica in replicas {
            testbed.host(replica).set_room(Room::ReserveOnly);
        }
        testbed.pause(RESTARTED_AFTER).await;
        anyhow::Ok(())
    };
    let deletes = clients.iter_mut().zip(&rows).map(|(client, row)| client.erase(*row));
    join(join_all(deletes), crash).await.1?;
    for replica in replicas {
        testbed.host(replica).set_room(Room::Ample);
    }
    write(clients, &rows).await?;
    read(clients, &rows).await
}
