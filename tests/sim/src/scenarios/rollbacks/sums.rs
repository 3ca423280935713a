//! Rows to which each write adds another power of two, so that their sums show which writes count.
//!
//! The number is a sibling, an element of a set, or an increment. If two writes got the same dot,
//! one is missing from the sum, or the replicas never converge.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use harness::{Consistency, Reply};
use tokio::time::sleep;

use crate::ledger::RowId;
use crate::scenarios::{ALL, Testbed};
use crate::session::Session;
use crate::tables::{KEYSPACE, Table, keyspace_definition};
use crate::writer::{TRIES_MAX, TRY_AGAIN};

/// The tables, and the types of their values.
const TABLES: [(Table, &str); 4] = [
    (Table::Flock, "bigint"),
    (Table::Latest, "set<bigint>"),
    (Table::Merged, "set<bigint>"),
    (Table::Hits, "counter"),
];

/// The maximum number of writes of a row: the positive powers of two in a `bigint`.
const WRITES_MAX: usize = 62;

/// The sum of some writes, by row.
pub(super) type Writes = BTreeMap<RowId, u64>;

/// The clients of a run, and what they have written.
pub(super) struct Sums<'a> {
    testbed: &'a Testbed,
    sessions: Vec<Session>,
    /// Unused keys of one ring partition.
    keys: Vec<usize>,
    /// The key that is written again and again.
    busy: usize,
    sent: Writes,
    acknowledged: Writes,
}

impl<'a> Sums<'a> {
    /// Creates the tables. Also returns the replicas of all rows.
    pub(super) async fn create(testbed: &'a Testbed) -> Result<(Self, [u8; 3])> {
        let sessions = (0..).map(|number| Session::new(number, testbed));
        let mut sessions: Vec<_> = sessions.take(2 * TABLES.len()).collect();
        sessions[0].define(&keyspace_definition(3)).await?;
        for (table, kind) in TABLES {
            let columns = format!("k int PRIMARY KEY, v {kind}");
            sessions[0].define(&table.definition_with(&columns)).await?;
        }
        testbed.until_known(&ALL).await.context("a node lacks the tables")?;
        let (partition, replicas) = testbed.any_partition()?;
        let rows = testbed.rows_of(&[Table::Flock], partition, WRITES_MAX)?;
        let mut keys: Vec<_> = rows.into_iter().map(|(_, key)| key).collect();
        let (busy, sent, acknowledged) = (keys.remove(0), Writes::new(), Writes::new());
        Ok((Self { testbed, sessions, keys, busy, sent, acknowledged }, replicas))
    }

    /// Writes the busy row of each table at QUORUM, and a row that no later write repairs. Returns
    /// whether all writes are acknowledged.
    pub(super) async fn add(&mut self, coordinator: u8) -> bool {
        let keys = [self.busy, self.next_key()];
        let rows = keys.into_iter().flat_map(|key| TABLES.map(|(table, _)| (table, key)));
        let writes = self.sessions.iter_mut().zip(rows).map(|(session, row)| {
            let sent = self.sent.entry(row).or_default();
            let value = *sent + 1;
            *sent += value;
            async move {
                // An earlier connection may lead to a process that has ended.
                session.disconnect();
                session.pinned = Some(coordinator);
                let (node, text) = (session.connect().await?, statement(row, value));
                let response = session.query(node, &text, Consistency::Quorum).await?;
                (response.reply == Reply::Void).then_some((row, value))
            }
        });
        let outcomes = join_all(writes).await;
        for (row, value) in outcomes.iter().flatten() {
            *self.acknowledged.entry(*row).or_default() += value;
            self.testbed.ledger.acknowledged.update(|count| count + 1);
        }
        outcomes.iter().all(Option::is_some)
    }

    pub(super) fn acknowledged(&self) -> Writes {
        self.acknowledged.clone()
    }

    /// Allows the loss of all writes so far but `kept`.
    pub(super) fn require_only(&mut self, kept: Writes) {
        self.acknowledged = kept;
    }

    /// Deletes all rows. None may return.
    pub(super) async fn delete_all(&mut self) -> Result<()> {
        for (table, key) in std::mem::take(&mut self.sent).into_keys() {
            self.at_all(&format!("DELETE FROM {KEYSPACE}.{} WHERE k = {key}", table.name()))
                .await?;
        }
        self.acknowledged.clear();
        self.busy = self.next_key();
        Ok(())
    }

    /// Checks that each row has all its acknowledged writes, and only writes that were sent.
    pub(super) async fn check(&mut self) -> Result<()> {
        let mut found: Writes = self.sent.keys().map(|row| (*row, 0)).collect();
        for (table, _) in TABLES {
            let select = format!("SELECT k, v FROM {KEYSPACE}.{}", table.name());
            let Reply::Rows(rows) = self.at_all(&select).await? else { bail!("no rows: {select}") };
            for line in rows.shown()? {
                let words = line.split(|it: char| !it.is_ascii_digit());
                let mut numbers = words.filter_map(|word| word.parse::<u64>().ok());
                let key = usize::try_from(numbers.next().context("a row has no key")?)?;
                *found.entry((table, key)).or_default() += numbers.sum::<u64>();
            }
        }
        for (row, sum) in found {
            let of_row = |writes: &Writes| writes.get(&row).copied().unwrap_or(0);
            let (lost, extra) = (of_row(&self.acknowledged) & !sum, sum & !of_row(&self.sent));
            if lost | extra != 0 {
                let violation = format!("{row:?} has lost {lost:#b}, and must not have {extra:#b}");
                self.testbed.ledger.record_violation(violation);
            }
        }
        Ok(())
    }

    pub(super) fn next_key(&mut self) -> usize {
        self.keys.pop().expect("no run writes a row that often")
    }

    /// Retries a statement until all replicas serve it.
    async fn at_all(&mut self, statement: &str) -> Result<Reply> {
        let session = &mut self.sessions[0];
        session.pinned = None;
        for _ in 0..TRIES_MAX {
            if let Some(node) = session.connect().await
                && let Some(response) = session.query(node, statement, Consistency::All).await
                && !matches!(response.reply, Reply::Refused(_))
            {
                return Ok(response.reply);
            }
            sleep(TRY_AGAIN).await;
        }
        bail!("all retries failed: {statement}; {:?}", self.testbed.ledger.wrong.borrow())
    }
}

fn statement((table, key): RowId, value: u64) -> String {
    let name = format!("{KEYSPACE}.{}", table.name());
    match table {
        Table::Flock => format!("INSERT INTO {name} (k, v) VALUES ({key}, {value})"),
        Table::Hits => format!("UPDATE {name} SET v = v + {value} WHERE k = {key}"),
        _ => format!("UPDATE {name} SET v = v + {{{value}}} WHERE k = {key}"),
    }
}
