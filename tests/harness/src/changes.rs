//! A consumer of the change stream of a table in the keyspace `app`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::cql::blob_literal;
use crate::cql::code::INVALID;
use crate::{Client, wait};

/// How long an event may take on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

/// A query and its position.
#[derive(Debug, Clone)]
pub struct Consumer {
    /// The table.
    pub table: String,
    /// The selected columns.
    pub columns: String,
    /// A WHERE clause, or nothing.
    pub bounds: String,
    /// The position, as a CQL literal.
    pub position: String,
}

/// One row of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The value of `change_is_repair()`.
    pub is_repair: bool,
    /// The kind and the selected columns, such as `upsert | 1 | a`.
    pub text: String,
}

impl Consumer {
    /// Returns a consumer that has no position yet.
    pub fn new(table: &str, columns: &str) -> Self {
        let (table, columns) = (table.to_owned(), columns.to_owned());
        Self { table, columns, bounds: String::new(), position: "null".to_owned() }
    }

    /// Takes a position.
    pub fn start(mut self, client: &mut Client) -> Result<Self> {
        let events = self.page(client)?;
        ensure!(events.is_empty(), "events before the first position: {events:?}");
        Ok(self)
    }

    /// Reads one page, and advances the position.
    pub fn page(&mut self, client: &mut Client) -> Result<Vec<Event>> {
        let rows = client.rows(&self.statement())?;
        let last = rows.count().checked_sub(1).context("the page has no rows")?;
        ensure!(rows.text(last, "kind")? == "position" && rows.paging_state.is_none(), "{rows:?}");
        self.position = blob_literal(rows.bytes(last, "next")?);
        let event = |row: &String| {
            let parts = row.strip_prefix("null | ").and_then(|rest| rest.split_once(" | "));
            let (is_repair, text) = parts.context("an event has a position")?;
            Ok(Event { is_repair: is_repair.parse()?, text: text.to_owned() })
        };
        rows.shown()?[..last].iter().map(event).collect()
    }

    /// Reads to the end of the stream. Apart from repairs and duplicates, the events must be
    /// exactly `expected`, in any order.
    pub fn expect(&mut self, client: &mut Client, expected: &[impl AsRef<str>]) -> Result<()> {
        let expected: BTreeSet<_> = expected.iter().map(|it| it.as_ref().to_owned()).collect();
        let mut found = BTreeSet::new();
        let waited = wait::until("the events", LIMIT, || {
            let events = self.page(client)?;
            let is_at_end = events.is_empty();
            found.extend(events.into_iter().filter(|it| !it.is_repair).map(|it| it.text));
            Ok((is_at_end && found.len() >= expected.len()).then_some(()))
        });
        let differences = found.symmetric_difference(&expected);
        let differences: Vec<_> = differences.map(|text| format!("{text:.100}")).collect();
        let summary = format!("{}: missing or unexpected: {differences:?}", self.table);
        waited.context(summary.clone())?;
        ensure!(differences.is_empty(), summary);
        Ok(())
    }

    /// Checks that the query is invalid, with a message that begins with `start`.
    pub fn expect_refusal(&self, client: &mut Client, start: &str) -> Result<()> {
        let refusal = client.refusal(&self.statement())?;
        ensure!(refusal.code == INVALID && refusal.message.starts_with(start), "{refusal:?}");
        Ok(())
    }

    fn statement(&self) -> String {
        let Self { table, columns, bounds, position } = self;
        format!(
            "SELECT change_position() AS next, change_is_repair(), change_kind() AS kind, \
             {columns} FROM app.{table} USING CHANGES AFTER {position} {bounds} LIMIT 20"
        )
    }
}
