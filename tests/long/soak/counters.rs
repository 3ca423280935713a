//! A hot row with one counter per client. Each client increments its counter with idempotency keys
//! and deletes it regularly, so it always knows the exact value.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cql::blob_literal;

use super::Workload;
use super::session::Session;

pub(super) const TABLE: &str =
    "CREATE TABLE soak.counters (id int PRIMARY KEY, w0 counter, w1 counter, w2 counter)";

/// The counter is deleted when it has reached this value.
const COUNT_MAX: i64 = 20;

/// The client of one counter.
pub(super) struct Counter {
    writer: usize,
    /// The value of the counter once the pending statement has succeeded.
    count: i64,
    /// A statement that was not acknowledged. It is repeated before any other.
    pending: Option<String>,
}

impl Counter {
    pub(super) fn new(writer: usize) -> Self {
        Self { writer, count: 0, pending: None }
    }

    fn next_statement(&self, session: &mut Session<'_>) -> Result<String> {
        let writer = self.writer;
        if self.count == COUNT_MAX {
            session.measure_row("counters")?;
            return Ok(format!("DELETE w{writer} FROM soak.counters WHERE id = 0"));
        }
        let key = session.read("SELECT idempotency_key() FROM soak.counters WHERE id = 0")?;
        let key = blob_literal(key.bytes(0, "idempotency_key()")?);
        Ok(format!(
            "UPDATE soak.counters USING IDEMPOTENCY KEY {key} SET w{writer} += 1 WHERE id = 0"
        ))
    }
}

impl Workload for Counter {
    fn period(&self) -> Duration {
        Duration::from_millis(250)
    }

    fn step(&mut self, session: &mut Session<'_>) -> Result<()> {
        if self.pending.is_none() {
            self.pending = Some(self.next_statement(session)?);
            self.count = (self.count + 1) % (COUNT_MAX + 1);
        }
        self.verify(session)
    }

    fn verify(&mut self, session: &mut Session<'_>) -> Result<()> {
        if let Some(statement) = &self.pending {
            session.write(statement)?;
            self.pending = None;
        }
        let select = format!("SELECT w{} FROM soak.counters WHERE id = 0", self.writer);
        let row = session.read(&select)?;
        let is_null = row.cells.first().is_none_or(|cells| cells[0].is_none());
        let count = if is_null { 0 } else { row.integer_at(0, 0)? };
        ensure!(count == self.count, "the counter is {count} instead of {}", self.count);
        Ok(())
    }
}
