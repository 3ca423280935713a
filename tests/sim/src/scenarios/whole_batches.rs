//! A read of several parts of a CQL partition sees each batch completely or not at all.
//!
//! One client writes the same number into the static row and all rows, batch after batch. Another
//! one reads them in every way that has several parts. Each result must have a single number.
//! The same holds for one UPDATE of many rows.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use futures::future::join;
use harness::cql::Ask;
use harness::{Consistency, Reply};
use tokio::time::sleep;

use super::Testbed;
use crate::host::NODES;
use crate::session::Session;
use crate::tables::KEYSPACE;

const STATEMENTS: usize = 120;
const PAUSE_MAX: Duration = Duration::from_millis(3);

/// The columns, the end of the statement, and the number of rows.
const QUERIES: [(&str, &str, usize); 6] = [
    ("s, v", "AND c = 1", 1),
    ("s, v", "AND c > 0", 2),
    ("s, v", "ORDER BY c DESC LIMIT 2", 2),
    ("s, v", "AND c IN (0, 1, 2, 3) ORDER BY c DESC LIMIT 2", 2),
    ("v", "AND c IN (0, 2)", 2),
    ("s, v", "", 3),
];

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let [mut writer, mut reader] = [0, 1].map(|it| Session::new(it, testbed));
    for (name, conflict, more) in [("lww", "lww", 0), ("merge", "merge", 0), ("in", "merge", 100)] {
        let table = format!("{KEYSPACE}.as_{name}");
        let columns = "(k int, c int, s int STATIC, v int, PRIMARY KEY (k, c))";
        let create =
            format!("CREATE TABLE IF NOT EXISTS {table} {columns} WITH conflict = '{conflict}'");
        writer.define(&create).await?;
        testbed.until_known(&(0..NODES).collect::<Vec<_>>()).await?;
        write(testbed, &mut writer, &table, more, 0).await?;
        let writes = async {
            for number in 1..STATEMENTS {
                write(testbed, &mut writer, &table, more, number).await?;
            }
            Ok(())
        };
        let (written, read) = join(writes, read(testbed, &mut reader, &table, more)).await;
        written.and(read)?;
    }
    Ok(())
}

/// Writes the rows 0 to 2, and `more` rows before them.
async fn write(
    testbed: &Testbed,
    session: &mut Session,
    table: &str,
    more: usize,
    number: usize,
) -> Result<()> {
    let keys: Vec<_> = (1..=more).map(|it| format!("-{it}")).collect();
    let update = format!(
        "UPDATE {table} SET s = {number}, v = {number} WHERE k = 0 AND c IN (0, 1, 2, {})",
        keys.join(", ")
    );
    let batch = format!(
        "BEGIN BATCH UPDATE {table} SET s = {number} WHERE k = 0; \
         UPDATE {table} SET v = {number} WHERE k = 0 AND c IN (0, 1, 2); APPLY BATCH"
    );
    execute(testbed, session, if more == 0 { &batch } else { &update }).await.map(drop)
}

async fn read(testbed: &Testbed, session: &mut Session, table: &str, more: usize) -> Result<()> {
    for (columns, rest, count) in QUERIES.into_iter().cycle().take(STATEMENTS) {
        let count = if rest.is_empty() { count + more } else { count };
        let select = format!("SELECT {columns} FROM {table} WHERE k = 0 {rest}");
        let Reply::Rows(rows) = execute(testbed, session, &select).await? else {
            bail!("no rows: {select}")
        };
        let rows = rows.shown()?;
        let values = rows.iter().flat_map(|row| row.split(|it: char| !it.is_alphanumeric()));
        let values: BTreeSet<_> = values.filter(|it| !it.is_empty()).collect();
        if (rows.len(), values.len()) != (count, 1) {
            testbed
                .ledger
                .record_violation(format!("{select} has seen a part of a batch: {rows:?}"));
        }
    }
    Ok(())
}

/// At a lower level than ALL, a read could see the part of a batch that a read repair has copied.
pub(super) async fn execute(
    testbed: &Testbed,
    session: &mut Session,
    statement: &str,
) -> Result<Reply> {
    sleep(testbed.random.up_to(PAUSE_MAX)).await;
    session.execute(statement, &Ask::at(Consistency::All)).await
}
