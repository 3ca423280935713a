//! A replica loses power while its increments wait for the disk.
//!
//! ```text
//! 1. A B C are the replicas. A stamps increments with idempotency keys.
//! 2. A's disk hangs, and A stamps more of them. A is cut off, and a read goes to B and C.
//! 3. A loses power and restarts. The increments with keys are repeated, and must count once.
//! 4. A stamps new increments. No peer may have their dots already.
//! ```

use anyhow::Result;
use futures::future::{join, join_all};

use super::{HANGS, RESTARTED_AFTER, SENT_AFTER, Testbed, read, write};
use crate::tables::Table;
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, [stamper, one, other]) = testbed.any_partition()?;
    let (writers, readers) = clients.split_at_mut(clients.len() / 2);
    let rows = testbed.rows_of(&[Table::Hits], partition, writers.len())?;
    for (writer, reader) in writers.iter_mut().zip(&mut *readers) {
        writer.speak_to(stamper);
        reader.speak_to(one);
    }
    join_all(writers.iter_mut().zip(&rows).map(|(it, row)| it.increment_with_key(*row))).await;
    testbed.slow_down(&[stamper], HANGS);
    let cut_power = async {
        testbed.pause(SENT_AFTER).await;
        testbed.part(&[stamper], &[one, other]);
        read(readers, &rows).await?;
        testbed.cut_power(&[stamper]).await
    };
    // The other clients keep their first keys, whose receipts must outlast the crash.
    let hanging = writers.iter_mut().zip(&rows).step_by(2);
    join(join_all(hanging.map(|(it, row)| it.increment_with_key(*row))), cut_power).await.1?;
    testbed.pause(RESTARTED_AFTER).await;
    writers.iter_mut().for_each(Writer::speak_to_all);
    if join_all(writers.iter_mut().map(Writer::repeat_increment)).await.contains(&false) {
        testbed
            .ledger
            .record_violation("a repeated increment failed although all nodes work".to_owned());
    }
    Writer::pin_all(writers, stamper);
    write(writers, &rows).await?;
    read(readers, &rows).await
}
