//! Checks that logged batches over several CQL partitions are atomic.
//!
//! ```text
//! flock, latest    rows shared with other clients: a batch has the guarantees of any write
//! left, right      one unique row in each table: in the end both rows exist, or neither
//! ```

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use harness::checkers::{WriteOutcome, refusals};
use harness::cql::blob_literal;
use harness::{Consistency, Reply};

use super::{AHEAD_MAX, Writer, elapsed, insert};
use crate::ledger::RowId;
use crate::tables::{KEYSPACE, Table};

/// The two tables of paired rows, with their conflict modes.
const HALVES: [(&str, &str); 2] = [("left", "siblings"), ("right", "lww")];

/// One action in this many is a batch.
pub(super) const BATCH_EVERY: usize = 4;

/// Returns the statements that create the tables.
pub(super) fn definitions() -> [String; 2] {
    HALVES.map(|(name, conflict)| {
        format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.{name} (k int PRIMARY KEY, v text) \
             WITH conflict = '{conflict}' AND sloppy_quorum = false"
        )
    })
}

impl Writer {
    /// Writes four CQL partitions in one batch. Half of the batches replace siblings read first.
    pub(super) async fn batch(&mut self) -> Result<()> {
        let shared = (Table::Flock, self.random.below(self.plan.rows(Table::Flock)));
        let latest = (Table::Latest, self.random.below(self.plan.rows(Table::Latest)));
        let (covers, using) = if self.random.below(2) == 0 {
            let seen = self.read_siblings(shared).await?;
            let using = format!(" USING CONTEXT {}", blob_literal(&seen.context));
            (seen.names.into_iter().collect(), using)
        } else {
            (BTreeSet::new(), String::new())
        };
        let time = i64::try_from((elapsed() + self.random.up_to(AHEAD_MAX)).as_micros())?;
        let name = self.name();
        let mut statements = vec![insert(shared, &name, &using)];
        let is_latest = self.ledger.latest(latest, |row| row.begin(time, Some(name.clone())));
        if is_latest {
            statements.push(insert(latest, &name, &format!(" USING TIMESTAMP {time}")));
        }
        statements.extend(self.halves(&name));
        let batch = format!("BEGIN BATCH {}; APPLY BATCH", statements.join("; "));
        self.ledger.sibling(shared, |row| row.begin(&name, covers, false));
        let reply = self.send_write(shared, &batch).await;
        let fate = reply.as_ref().map_or(WriteOutcome::Open, refusals::fate);
        self.ledger.sibling(shared, |row| row.end(&name, fate));
        if is_latest {
            self.ledger.latest(latest, |row| row.end(time, fate));
        }
        self.note_batch(name, reply.as_ref());
        Ok(())
    }

    /// Writes a batch of the paired rows and of a new sibling in `row`.
    pub(crate) async fn batch_on(&mut self, row: RowId) {
        let name = self.name();
        let halves = self.halves(&name).join("; ");
        let batch = format!("BEGIN BATCH {}; {halves}; APPLY BATCH", insert(row, &name, ""));
        self.ledger.sibling(row, |row| row.begin(&name, BTreeSet::new(), false));
        let reply = self.send_write(row, &batch).await;
        let fate = reply.as_ref().map_or(WriteOutcome::Open, refusals::fate);
        self.ledger.sibling(row, |row| row.end(&name, fate));
        self.note_batch(name, reply.as_ref());
    }

    /// Writes a batch of only the paired rows.
    pub(crate) async fn write_pair(&mut self) {
        let name = self.name();
        let batch = format!("BEGIN BATCH {}; APPLY BATCH", self.halves(&name).join("; "));
        let reply = self.send_write((Table::Flock, 0), &batch).await;
        self.note_batch(name, reply.as_ref());
    }

    /// Returns the statements that write the paired rows of the client's latest name.
    fn halves(&self, name: &str) -> Vec<String> {
        let key = i64::from(self.me) * 10_000 + i64::from(self.written);
        // The same key in two tables would count as one partition.
        let halves = HALVES.iter().zip([key, -key]).map(|((table, _), key)| {
            format!("INSERT INTO {KEYSPACE}.{table} (k, v) VALUES ({key}, '{name}')")
        });
        halves.collect()
    }

    /// Records a batch's outcome. A promise to finish the batch counts as an acknowledgement.
    fn note_batch(&self, name: String, reply: Option<&Reply>) {
        let fate = match reply {
            Some(Reply::Refused(it)) if it.message.contains("will be finished") => {
                WriteOutcome::Acknowledged
            }
            reply => reply.map_or(WriteOutcome::Open, refusals::fate),
        };
        self.ledger.batches.borrow_mut().insert(name, fate);
    }

    /// Checks that each batch wrote both halves or neither, consistently with its outcome.
    pub(super) async fn check_batches(&mut self) -> Result<()> {
        let mut halves = Vec::new();
        for (table, _) in HALVES {
            let select = format!("SELECT v FROM {KEYSPACE}.{table}");
            let Reply::Rows(rows) = self.retry_until_ok(&select, Consistency::All).await? else {
                bail!("a SELECT did not return a row set");
            };
            let mut names = rows.texts("v")?;
            names.sort();
            halves.push(names);
        }
        let [left, right] = halves.try_into().expect("there are two tables");
        if left != right {
            let lacks = |some: &[String], other: &[String]| {
                let lacking = some.iter().filter(|name| !other.contains(name));
                lacking.cloned().collect::<Vec<_>>()
            };
            let [only_left, only_right] = [lacks(&left, &right), lacks(&right, &left)];
            let (count, other) = (left.len(), right.len());
            self.ledger.record_violation(format!(
                "torn batches: {count} and {other} halves, {only_left:?} and {only_right:?} alone"
            ));
        }
        for (name, fate) in self.ledger.batches.borrow().iter() {
            match (fate, left.contains(name)) {
                (WriteOutcome::Acknowledged, false) => {
                    self.ledger.record_violation(format!("lost batch {name}"));
                }
                (WriteOutcome::Refused, true) => {
                    self.ledger.record_violation(format!("phantom batch {name}"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
