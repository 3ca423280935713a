//! Checks range deletes: no deleted row returns, and no newer row in a deleted range is hidden.
//!
//! Each client has one CQL partition of a strict last-write-wins table. Timestamps are slightly
//! ahead of the clock, so they are not in the order of the statements.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context as _, Result, bail};
use harness::checkers::latest::LatestRow;
use harness::checkers::{WriteOutcome, refusals};
use harness::{Consistency, Reply};

use super::{AHEAD_MAX, Writer, elapsed};
use crate::tables::KEYSPACE;

/// One action in this many works on ranges.
pub(super) const RANGES_EVERY: usize = 6;

/// The rows of a partition. They are enough for replicas to index it and to abridge its pages.
const ROWS: usize = 128;

/// The history of a client's partition, by clustering key.
pub(super) type RangeRows = BTreeMap<usize, LatestRow>;

/// Returns the statement that creates the table.
pub(super) fn definition() -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {KEYSPACE}.wide (k int, c int, v text, PRIMARY KEY (k, c)) \
         WITH conflict = 'lww' AND sloppy_quorum = false"
    )
}

impl Writer {
    /// Deletes ranges, reads the partition, writes one row, and reads it again.
    pub(super) async fn change_ranges(&mut self) -> Result<()> {
        if self.range_rows.is_empty() || self.random.below(4) == 0 {
            self.write_rows(0..ROWS).await?;
        }
        if self.random.below(3) == 0 {
            let odd = self.random.below(2);
            let single = (odd..ROWS).step_by(2).map(|row| row..row + 1);
            self.delete_ranges(single.collect()).await?;
        } else {
            let wide = self.random.below(20)..ROWS - self.random.below(20);
            self.delete_ranges(Vec::from([wide])).await?;
        }
        self.read_slice().await?;
        let row = self.random.below(ROWS);
        self.write_rows(row..row + 1).await?;
        self.read_slice().await
    }

    /// Checks the whole partition after healing.
    pub(super) async fn check_ranges(&mut self) -> Result<()> {
        let select = format!("SELECT k, c, v FROM {KEYSPACE}.wide WHERE k = {}", self.me);
        let reply = self.retry_until_ok(&select, Consistency::All).await?;
        let found = self.own_rows(reply)?;
        for (row, history) in &self.range_rows {
            if let Some(wrong) = history.check_settled(found.get(row).map(String::as_str)) {
                self.ledger.record_violation(format!("wide {} {row}: {wrong}", self.me));
            }
        }
        Ok(())
    }

    async fn write_rows(&mut self, rows: Range<usize>) -> Result<()> {
        let (name, me) = (self.name(), self.me);
        let list = rows.clone().map(|row| row.to_string()).collect::<Vec<_>>().join(", ");
        let update = |time| {
            format!(
                "UPDATE {KEYSPACE}.wide USING TIMESTAMP {time} SET v = '{name}' \
                 WHERE k = {me} AND c IN ({list})"
            )
        };
        self.change_rows(rows.collect(), Some(&name), update).await
    }

    async fn delete_ranges(&mut self, ranges: Vec<Range<usize>>) -> Result<()> {
        let me = self.me;
        let delete = |Range { start, end }: &Range<usize>| {
            format!("DELETE FROM {KEYSPACE}.wide WHERE k = {me} AND c >= {start} AND c < {end}")
        };
        let deletes = ranges.iter().map(delete).collect::<Vec<_>>().join("; ");
        let batch = |time| format!("BEGIN BATCH USING TIMESTAMP {time} {deletes}; APPLY BATCH");
        self.change_rows(ranges.into_iter().flatten().collect(), None, batch).await
    }

    /// Executes the statement for a fresh timestamp, and records it in the history of `rows`.
    async fn change_rows(
        &mut self,
        rows: Vec<usize>,
        value: Option<&str>,
        statement: impl FnOnce(i64) -> String,
    ) -> Result<()> {
        let time = i64::try_from((elapsed() + self.random.up_to(AHEAD_MAX / 4)).as_micros())?;
        // The last three digits make the timestamp unique.
        self.written += 1;
        let time = time / 1_000 * 1_000 + i64::from(self.written % 1_000);
        let reply = self.ask(&statement(time), Consistency::Quorum).await;
        let fate = reply.map_or(WriteOutcome::Open, |reply| refusals::fate(&reply));
        for row in rows {
            let history = self.range_rows.entry(row).or_default();
            history.begin(time, value.map(str::to_owned));
            history.end(time, fate);
        }
        Ok(())
    }

    /// Reads one row, a slice in either direction, several partitions or all, and checks the result.
    async fn read_slice(&mut self) -> Result<()> {
        let mut rows = self.random.below(20)..ROWS - self.random.below(20);
        let slice = format!("WHERE k = {} AND c >= {} AND c < {}", self.me, rows.start, rows.end);
        let (kind, limit) = (self.random.below(8), [1, 3, ROWS][self.random.below(3)]);
        let clause = match kind {
            0..3 => format!("{slice} LIMIT {limit}"),
            3..6 => format!("{slice} ORDER BY c DESC LIMIT {limit}"),
            6 => {
                let row = self.random.below(ROWS);
                rows = row..row + 1;
                format!("WHERE k = {} AND c = {row}", self.me)
            }
            _ if limit == 1 => format!("WHERE k IN (0, 1, 2, {})", self.me),
            _ => String::new(),
        };
        let select = format!("SELECT k, c, v FROM {KEYSPACE}.wide {clause}");
        let reply = self.ask(&select, Consistency::Quorum).await?;
        let found = self.own_rows(reply)?;
        // A full result says nothing about the rows after its last one.
        match (kind, found.keys().next(), found.keys().next_back()) {
            (0..3, _, Some(last)) if found.len() == limit => rows.end = last + 1,
            (3..6, Some(last), _) if found.len() == limit => rows.start = *last,
            _ => {}
        }
        for row in rows {
            let history = self.range_rows.entry(row).or_default();
            let (owed, found) = (history.owed(), found.get(&row).map(String::as_str));
            if let Some(wrong) = history.check(owed, found) {
                self.ledger.record_violation(format!("wide {} {row}: {wrong}", self.me));
            }
            history.remember(owed, found);
        }
        Ok(())
    }

    /// Returns the values of this client's rows in a result, by clustering key.
    fn own_rows(&self, reply: Reply) -> Result<BTreeMap<usize, String>> {
        let Reply::Rows(rows) = reply else { bail!("a SELECT did not return a row set") };
        let mut own = BTreeMap::new();
        for (cells, value) in rows.cells.iter().zip(rows.texts("v")?) {
            let number = |column: usize| -> Result<usize> {
                let cell = cells[column].as_deref().context("a key is null")?;
                Ok(usize::try_from(i32::from_be_bytes(cell.try_into()?))?)
            };
            if number(0)? == usize::from(self.me) {
                own.insert(number(1)?, value);
            }
        }
        Ok(own)
    }
}
