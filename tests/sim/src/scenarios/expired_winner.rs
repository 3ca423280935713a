//! A value that expires, or a null, wins against a concurrent value.
//!
//! ```text
//! 1. A B C are the replicas. A and B cannot reach each other, and C's disk is slow.
//!    A and B therefore stamp the same column concurrently. B has the later clock, and wins.
//! 2. A read goes to A and C, and finds A's value hidden.
//! 3. In every other run, a read also gives B that value.
//! 4. The winner expires, and the expiry job runs. The value must stay hidden, unless B lacks it
//!    and drops the expired winner. A null is never dropped.
//! ```

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use harness::checkers::merged::MergedRow;

use super::{PURGE_AGE, Testbed, read};
use crate::tables::Table;
use crate::writer::{Content, Writer};

/// Extra latency of C's disk. Both writes have read the row before C has synced either.
const SLOW_DISK: Duration = Duration::from_millis(300);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, mut replicas) = testbed.any_partition()?;
    replicas.sort_by_key(|node| testbed.host(*node).wall_us());
    let [loser, slow, winner] = replicas;
    let (losers, winners) = clients.split_at_mut(clients.len() / 2);
    let rows = testbed.rows_of(&[Table::Merged], partition, losers.len())?;
    for (one, other) in losers.iter_mut().zip(&mut *winners) {
        one.speak_to(loser);
        other.speak_to(winner);
    }
    // The other column gives the expiry job something to drop in each row.
    let writes = losers.iter_mut().zip(&rows);
    join_all(writes.map(|(it, row)| it.set_column(*row, "a", Content::Expiring))).await;
    testbed.part(&[loser], &[winner]);
    testbed.slow_down(&[slow], SLOW_DISK);
    let contents = [Content::Expiring, Content::Null].into_iter().cycle();
    let hidden = losers.iter_mut().zip(&rows).map(|write| (write, Content::Value));
    let writes = hidden.chain(winners.iter_mut().zip(&rows).zip(contents));
    join_all(writes.map(|((it, row), content)| it.set_column(*row, "b", content))).await;
    testbed.slow_down(&[slow], Duration::ZERO);
    read(losers, &rows).await?;
    if testbed.random.below(2) == 0 {
        testbed.join(&[loser], &[winner]);
        for (client, row) in winners.iter_mut().zip(&rows) {
            if client.read_of(*row).await {
                testbed.ledger.merged(*row, MergedRow::note_replicated);
            }
        }
    }
    testbed.pause(PURGE_AGE * 3 / 2).await;
    read(winners, &rows).await
}
