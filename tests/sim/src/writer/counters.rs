//! The workload of counter tables: increments with and without idempotency keys, and deletes.
//!
//! The increments of a counter are distinct powers of three. Its value therefore shows which of
//! them were counted, and whether twice. Clients move on to another row when a counter is full.

use std::time::Duration;

use anyhow::{Result, bail};
use harness::Reply;
use harness::checkers::WriteOutcome;
use harness::checkers::merged::{Effect, WriteId};
use harness::checkers::refusals::{self, RequestKind};
use harness::cql::blob_literal;
use tokio::time::sleep;

use super::Writer;
use super::merged::{Content, Edit};
use crate::ledger::RowId;
use crate::tables::KEYSPACE;

/// The name of the counter column.
pub(super) const COUNTER: &str = "n";

/// Maximum number of consecutive attempts of an increment with a key, and the pause between them.
const ATTEMPTS_MAX: usize = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);

/// An increment with an idempotency key, which may be repeated at any time.
pub(super) struct KeyedIncrement {
    row: RowId,
    id: WriteId,
    text: String,
    /// The combined outcome of all attempts.
    outcome: WriteOutcome,
}

/// Returns the sign of a row's increments. Odd rows count down.
pub(super) fn sign((_, key): RowId) -> i64 {
    if key % 2 == 0 { 1 } else { -1 }
}

impl Writer {
    /// Performs one random action on the first row at or after `row` whose counter is not full.
    pub(super) async fn act_on_counter(&mut self, mut row: RowId) -> Result<()> {
        while self.ledger.merged(row, |row| row.increments_left() < 2) {
            row.1 += self.plan.rows(row.0);
        }
        match self.random.below(24) {
            0..7 => self.read_cells(row).await?,
            7..13 => self.increment(row).await,
            13 => {
                let edits = [(); 2].into_iter().filter_map(|()| self.increment_edit(row, ""));
                let edits = edits.collect();
                self.apply_edits("COUNTER BATCH", edits).await;
            }
            14..19 => _ = self.increment_with_key(row).await?,
            19 | 20 => _ = self.repeat_increment().await,
            21 => self.set_column(row, "a", Content::Value).await,
            22 => self.delete_cells(row, COUNTER).await,
            _ => self.delete_cells(row, "").await,
        }
        Ok(())
    }

    /// Increments a counter once, without a key.
    pub(crate) async fn increment(&mut self, row: RowId) {
        if let Some(edit) = self.increment_edit(row, "") {
            self.apply_edits("COUNTER BATCH", vec![edit]).await;
        }
    }

    /// Takes a key and increments a counter with it. Returns whether that was acknowledged.
    pub(crate) async fn increment_with_key(&mut self, row: RowId) -> Result<bool> {
        let (table, key) = (row.0.name(), row.1);
        let select = format!("SELECT idempotency_key() FROM {KEYSPACE}.{table} WHERE k = {key}");
        let level = row.0.read_level(&self.random);
        let using = match self.ask(&select, level).await? {
            Reply::Rows(rows) => {
                let key = rows.bytes(0, "idempotency_key()");
                let key = key.inspect_err(|error| self.ledger.wrong(row, error))?;
                format!(" USING IDEMPOTENCY KEY {}", blob_literal(key))
            }
            reply => {
                if !refusals::concerns_key(&reply) {
                    self.look_at_refusal(row, RequestKind::Read, level, &reply);
                }
                bail!("{select}: {reply:?}");
            }
        };
        let Some(Edit { name, text, changes, .. }) = self.increment_edit(row, &using) else {
            return Ok(false);
        };
        let id = self.ledger.merged(row, |row| row.begin(&name, changes));
        self.keyed = Some(KeyedIncrement { row, id, text, outcome: WriteOutcome::Refused });
        Ok(self.repeat_increment().await)
    }

    /// Sends the client's last increment with a key until an attempt is acknowledged, even if an
    /// earlier one was. Returns whether that happened within a few attempts.
    pub(crate) async fn repeat_increment(&mut self) -> bool {
        let Some(mut keyed) = self.keyed.take() else { return false };
        let mut is_acknowledged = false;
        for _ in 0..ATTEMPTS_MAX {
            is_acknowledged = self.attempt(&mut keyed).await == WriteOutcome::Acknowledged;
            if is_acknowledged {
                break;
            }
            sleep(ATTEMPT_PAUSE).await;
        }
        self.keyed = Some(keyed);
        is_acknowledged
    }

    /// Sends an increment with a key through a newly picked coordinator.
    async fn attempt(&mut self, keyed: &mut KeyedIncrement) -> WriteOutcome {
        let KeyedIncrement { row, id, .. } = *keyed;
        let level = row.0.write_level(&self.random);
        self.connected = None;
        self.ledger.merged(row, |row| row.end(id, WriteOutcome::Open));
        let reply = self.ask(&keyed.text, level).await.ok();
        if let Some(reply) = reply.as_ref().filter(|reply| !refusals::concerns_key(reply)) {
            self.note_write(row, level, reply);
        }
        let outcome = reply.as_ref().map_or(WriteOutcome::Open, refusals::fate);
        if outcome != WriteOutcome::Refused && keyed.outcome != WriteOutcome::Acknowledged {
            keyed.outcome = outcome;
        }
        self.ledger.merged(row, |row| row.end(id, keyed.outcome));
        outcome
    }

    /// Returns the next increment of a row, or `None` if its counter is full. In random workloads,
    /// some also write the ordinary column, and therefore read the row first.
    fn increment_edit(&mut self, row: RowId, using: &str) -> Option<Edit> {
        let (delta, change) = self.ledger.merged(row, |row| row.next_increment(COUNTER))?;
        let (name, operator) = (self.name(), if sign(row) > 0 { '+' } else { '-' });
        let mut assignments = vec![format!("{COUNTER} = {COUNTER} {operator} {delta}")];
        let mut changes = vec![change];
        if !self.plan.is_scenario() && self.random.below(6) == 0 {
            assignments.push(format!("a = '{name}'"));
            changes.push(("a".to_owned(), Effect::Value(name.clone())));
        }
        Some(Edit::update(row, name, using, &assignments.join(", "), changes))
    }
}
