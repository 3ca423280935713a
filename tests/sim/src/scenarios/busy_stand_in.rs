//! A stand-in delivers its hints while later writes of the same rows wait for its disk.
//!
//! ```text
//! 1. A is the only replica. S is cut off, and takes A's writes on a slow disk.
//! 2. S reaches A and delivers the rows. It must keep those that were written meanwhile.
//! 3. S has dropped the rows, and is cut off again. Its next writes must not repeat its dots.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::{join, join_all};

use super::roles::lists;
use super::{ALL, DOWN_AFTER, NotReached, STEP_MAX, Testbed, write};
use crate::faults::SLOW_DISK;
use crate::host::NODES;
use crate::tables::Table;
use crate::writer::Writer;

/// The number of writes per client. They last until the stand-in has marked the replica live.
const WRITES: usize = 20;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let partition = testbed.pick_partition()?;
    let (replicas, _) = lists(&testbed.metadata()?, partition).context("no keyspace")?;
    let stand_in = (replicas[0] + 1) % NODES;
    let rows = testbed.rows_of(&[Table::Crowd], partition, clients.len())?;
    testbed.part(&[stand_in], &ALL);
    testbed.pause(DOWN_AFTER).await;
    testbed.slow_down(&[stand_in], SLOW_DISK);
    let writes = clients.iter_mut().zip(&rows).map(async |(client, row)| {
        client.speak_to(stand_in);
        for _ in 0..WRITES {
            client.write_to(*row).await;
        }
    });
    let heal = async {
        testbed.pause(SLOW_DISK * 3).await;
        testbed.join(&[stand_in], &ALL);
    };
    join(join_all(writes), heal).await;
    testbed.slow_down(&[stand_in], Duration::ZERO);
    let metadata = testbed.metadata()?;
    let is_delivered = || testbed.count_at(&metadata, stand_in, &rows) == 0;
    testbed.until_at_most(STEP_MAX, is_delivered).await.context(NotReached("the handoff"))?;
    testbed.part(&[stand_in], &ALL);
    testbed.pause(DOWN_AFTER).await;
    write(clients, &rows).await?;
    testbed.join(&[stand_in], &ALL);
    Ok(())
}
