//! A node drops a whole ring partition and becomes its replica again a moment later.
//!
//! ```text
//! 1. A B C become A B. C hands its rows over, then drops them as one range.
//! 2. A B become A B C. No journal may still trust C, because its rows are gone.
//! ```

use anyhow::{Context as _, Result};

use super::roles::lists;
use super::{NotReached, STEP_MAX, Testbed, copies_of_all, read, write};
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let fewer = copies_of_all(2);
    let after = testbed.after(&[&fewer])?;
    let partitions: Vec<_> = after.ring.partitions().iter().collect();
    let partition = partitions[testbed.random.below(partitions.len())];
    let (all, stay) = lists(&after, partition).context("no keyspace")?;
    let drops = all.iter().copied().find(|node| !stay.contains(node)).context("all stay")?;
    let rows = testbed.rows(partition, clients.len())?;
    Writer::pin_all(clients, drops);
    write(clients, &rows).await?;
    let metadata = testbed.metadata()?;
    let count = || testbed.count_at(&metadata, drops, &rows);
    let had = count();
    testbed.agree(drops, fewer).await?;
    testbed.until_at_most(STEP_MAX, || count() == 0).await.context(NotReached("the cleanup"))?;
    testbed.agree(drops, copies_of_all(3)).await?;
    testbed.until(|now| now.value.is_settled()).await.context(NotReached("a settled ring"))?;
    testbed.until_held(partition, &all).await?;
    if count() < had {
        testbed
            .ledger
            .record_violation("a replica did not regain the rows that it dropped".to_owned());
    }
    read(clients, &rows).await
}
