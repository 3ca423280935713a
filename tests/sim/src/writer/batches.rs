//! Checks that logged batches over several CQL partitions are atomic.
//!
//! ```text
//! flock, latest    rows shared with other clients: a batch has the guarantees of any write
//! left, right      one unique row in each table: in the end both rows exist, or neither
//! ```

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use tests::cql::blob_literal;
use tests::promise::WriteOutcome;
use tests::{Consistency, Reply};

use super::{AHEAD_MAX, Writer, elapsed, insert};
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
        let key = i64::from(self.me) * 10_000 + i64::from(self.written);
        let mut statements = vec![insert(shared, &name, &using)];
        let is_latest = self.ledger.latest(latest, |row| row.begin(time, Some(name.clone())));
        if is_latest {
            statements.push(insert(latest, &name, &format!(" USING TIMESTAMP {time}")));
        }
        // The same key in two tables would count as one partition.
        statements.extend(HALVES.iter().zip([key, -key]).map(|((table, _), key)| {
            format!("INSERT INTO {KEYSPACE}.{table} (k, v) VALUES ({key}, '{name}')")
        }));
        let batch = format!("BEGIN BATCH {}; APPLY BATCH", statements.join("; "));
        self.ledger.sibling(shared, |row| row.begin(&name, covers, false));
        let fate = self.write(shared, &batch).await;
        self.ledger.sibling(shared, |row| row.end(&name, fate));
        if is_latest {
            self.ledger.latest(latest, |row| row.end(time, fate));
        }
        self.ledger.batches.borrow_mut().insert(name, fate);
        Ok(())
    }

    /// Checks that each batch wrote both halves or neither, consistently with its outcome.
    pub(super) async fn check_batches(&mut self) -> Result<()> {
        let mut halves = Vec::new();
        for (table, _) in HALVES {
            let select = format!("SELECT v FROM {KEYSPACE}.{table}");
            let Reply::Rows(rows) = self.insist(&select, Consistency::All).await? else {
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
            self.ledger.is_wrong(format!(
                "torn batches: {count} and {other} halves, {only_left:?} and {only_right:?} alone"
            ));
        }
        for (name, fate) in self.ledger.batches.borrow().iter() {
            match (fate, left.contains(name)) {
                (WriteOutcome::Acknowledged, false) => {
                    self.ledger.is_wrong(format!("lost batch {name}"));
                }
                (WriteOutcome::Refused, true) => {
                    self.ledger.is_wrong(format!("phantom batch {name}"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
