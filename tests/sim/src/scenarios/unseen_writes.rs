//! A replica stamps writes to rows whose other writes it has not received.
//!
//! ```text
//! 1. A B C are the replicas. A misses writes of a column and increments, because its disk is full.
//! 2. A stamps writes of that column, writes of another column, and deletes.
//!    Each statement must replace the earlier values of its cells, and no others.
//! 3. A and B cannot reach each other, and C's disk is slow. A deletes counters while B increments
//!    them. B's new total must not bring back the increments that A has deleted.
//! ```

use std::time::Duration;

use anyhow::Result;
use futures::future::{join, join_all};
use server::store::simulated::Room;

use super::{Testbed, read, write};
use crate::ledger::RowId;
use crate::tables::Table;
use crate::writer::{Content, Writer};

/// The time for the last replica to get a write, or to refuse it.
const REPLICATED_AFTER: Duration = Duration::from_millis(100);

/// Extra latency of C's disk. The deletes have read the row before C has synced the increments.
const SLOW_DISK: Duration = Duration::from_millis(300);

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (partition, [stale, fresh, slow]) = testbed.any_partition()?;
    let (at_stale, at_fresh) = clients.split_at_mut(clients.len() / 2);
    for (one, other) in at_stale.iter_mut().zip(&mut *at_fresh) {
        one.speak_to(stale);
        other.speak_to(fresh);
    }
    let tables = [Table::Merged, Table::Merged, Table::Merged, Table::Hits];
    let rows @ [replaced, beside, deleted, counter] =
        <[RowId; 4]>::try_from(&testbed.rows_of(&tables, partition, tables.len())?[..])?;
    testbed.host(stale).set_room(Room::ReserveOnly);
    write(at_fresh, &rows).await?;
    testbed.pause(REPLICATED_AFTER).await;
    testbed.host(stale).set_room(Room::Ample);
    let client = &mut at_stale[0];
    client.set_column(replaced, "a", Content::Value).await;
    client.set_column(beside, "b", Content::Value).await;
    client.erase(deleted).await;
    client.erase(counter).await;
    read(at_fresh, &rows).await?;

    let rows = testbed.rows_of(&[Table::Hits], partition, at_fresh.len())?;
    write(at_fresh, &rows).await?;
    testbed.pause(REPLICATED_AFTER).await;
    testbed.part(&[stale], &[fresh]);
    testbed.slow_down(&[slow], SLOW_DISK);
    let deletes = at_stale.iter_mut().zip(&rows).map(|(client, row)| client.erase(*row));
    join(join_all(deletes), write(at_fresh, &rows)).await.1?;
    testbed.slow_down(&[slow], Duration::ZERO);
    read(at_fresh, &rows).await
}
