//! Checks that a restore would keep the conditional writes of the backup and of its target.
//!
//! Simulated nodes have no checkpoints and no admin port. A restore is a merge of stored rows, so
//! this check takes the rows from the disks and merges them itself.

use anyhow::{Context as _, Result};
use schema::RowCopy;

use crate::copies;
use crate::scenarios::Testbed;
use crate::session::Session;
use crate::tables::KEYSPACE;

/// Writes one row in a new table, after a TRUNCATE, and after the table was created again. The
/// merge of the three rows must have the versions of all of them.
pub(super) async fn check(testbed: &Testbed) -> Result<()> {
    let mut session = Session::new(0, testbed);
    // One coordinator has seen all the schema changes.
    session.pinned = Some(0);
    for conflict in ["siblings", "merge"] {
        let name = format!("restored_{conflict}");
        let table = format!("{KEYSPACE}.{name}");
        let create = format!(
            "CREATE TABLE IF NOT EXISTS {table} (k int PRIMARY KEY, v int) \
             WITH conflict = '{conflict}'"
        );
        let (truncate, drop) =
            (format!("TRUNCATE {table}"), format!("DROP TABLE IF EXISTS {table}"));
        let mut rows = Vec::new();
        for (v, changes) in
            [vec![&create], vec![&truncate], vec![&drop, &create]].iter().enumerate()
        {
            let insert = format!("INSERT INTO {table} (k, v) VALUES (1, {v}) IF NOT EXISTS");
            for statement in changes.iter().copied().chain([&insert]) {
                session.define(statement).await?;
            }
            rows.push(stored_row(testbed, &name).with_context(|| format!("{table} has no row"))?);
        }
        let written: usize = rows.iter().map(count_versions).sum();
        let kept = join(rows.into_iter()).as_ref().map_or(0, count_versions);
        if kept != written {
            let wrong =
                format!("a restore of {table} keeps {kept} of {written} conditional versions");
            testbed.ledger.record_violation(wrong);
        }
    }
    Ok(())
}

/// Returns the only row of a table as a backup has it: merged from all disks.
fn stored_row(testbed: &Testbed, name: &str) -> Option<RowCopy> {
    let metadata = copies::metadata(&testbed.hosts)?;
    let table = metadata.table(KEYSPACE, name)?;
    let range = table.table_epoch().range();
    let stored = testbed.hosts.iter().flat_map(|host| copies::rows(host));
    let stored = stored.filter(|(key, _)| range.contains(key));
    join(stored.filter_map(|(_, row)| RowCopy::decode(table.conflict, &row).ok()))
}

fn join(rows: impl Iterator<Item = RowCopy>) -> Option<RowCopy> {
    rows.reduce(|mut joined, row| {
        joined.merge(&row);
        joined
    })
}

fn count_versions(row: &RowCopy) -> usize {
    row.as_siblings().map_or(0, |row| row.versions().len())
}
