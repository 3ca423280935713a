//! A batch of mostly new rows keeps the other cells of the one row that exists.
//!
//! One client sets a column of a random row. Another one sets a second column in all rows of that
//! CQL partition, afterwards or at the same time.

use anyhow::{Result, bail};
use futures::future::join;
use harness::Reply;

use super::Testbed;
use super::whole_batches::execute;
use crate::host::NODES;
use crate::session::Session;
use crate::tables::KEYSPACE;

const PARTITIONS: usize = 24;

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let [mut one, mut other] = [0, 1].map(|it| Session::new(it, testbed));
    let table = format!("{KEYSPACE}.overlapping");
    let columns = "(k int, c int, v int, w int, PRIMARY KEY (k, c))";
    let create = format!("CREATE TABLE IF NOT EXISTS {table} {columns} WITH conflict = 'merge'");
    one.define(&create).await?;
    testbed.until_known(&(0..NODES).collect::<Vec<_>>()).await?;
    for k in 0..PARTITIONS {
        let row = format!("k = {k} AND c = {}", testbed.random.below(3));
        let single = format!("UPDATE {table} SET v = 1 WHERE {row}");
        let batch = format!("UPDATE {table} SET w = 2 WHERE k = {k} AND c IN (0, 1, 2)");
        let (first, second) =
            (execute(testbed, &mut one, &single), execute(testbed, &mut other, &batch));
        let replies =
            if k % 2 == 0 { (first.await, second.await) } else { join(first, second).await };
        replies.0.and(replies.1)?;
        let select =
            format!("SELECT c FROM {table} WHERE {row} AND v = 1 AND w = 2 ALLOW FILTERING");
        let Reply::Rows(rows) = execute(testbed, &mut one, &select).await? else {
            bail!("no rows: {select}")
        };
        if rows.shown()?.len() != 1 {
            testbed
                .ledger
                .record_violation(format!("the row with {row} in {table} has lost a cell"));
        }
    }
    Ok(())
}
