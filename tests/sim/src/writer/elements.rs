//! Checks that map elements stay removed when their dead cells are dropped and purged.
//!
//! Clients add elements with unique names to a few shared rows that stay alive. Each element is
//! later deleted, overwritten by a value that expires at once, or left alone.

use anyhow::{Result, bail};
use harness::checkers::WriteOutcome;
use harness::{Consistency, Reply};

use super::Writer;
use crate::tables::{KEYSPACE, Table};

/// The number of shared rows.
const ROWS: usize = 8;

/// One action in this many adds or removes an element.
pub(super) const ELEMENT_EVERY: usize = 3;

/// An element that a client has added, with its row.
pub(super) type Element = (usize, String);

/// Returns the statement that creates the table.
pub(super) fn definition() -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {KEYSPACE}.maps (k int PRIMARY KEY, m map<text, text>) \
         WITH conflict = 'lww' AND sloppy_quorum = false AND default_time_to_live = 86400"
    )
}

impl Writer {
    /// Adds an element, or removes one that this client has added.
    pub(super) async fn change_element(&mut self) {
        if self.elements.is_empty() || self.random.below(2) == 0 {
            self.add_element().await;
        } else {
            self.remove_element().await;
        }
    }

    /// Adds an element.
    pub(crate) async fn add_element(&mut self) {
        let (row, name) = (self.random.below(ROWS), self.name());
        let update = format!(
            "UPDATE {KEYSPACE}.maps USING TIMESTAMP 1 \
             SET m['{name}'] = '{name}', m['stays'] = '' WHERE k = {row}"
        );
        if self.write((Table::Latest, row), &update).await == WriteOutcome::Acknowledged {
            self.ledger.elements.borrow_mut().insert(name.clone(), true);
            self.elements.push((row, name));
        }
    }

    /// Removes the newest element that this client has added and not removed, if there is one.
    pub(crate) async fn remove_element(&mut self) {
        let Some((row, name)) = self.elements.pop() else { return };
        let removal = if self.random.below(2) == 0 {
            format!("DELETE m['{name}'] FROM {KEYSPACE}.maps USING TIMESTAMP 2 WHERE k = {row}")
        } else {
            format!(
                "UPDATE {KEYSPACE}.maps USING TIMESTAMP 2 AND TTL 1 \
                 SET m['{name}'] = 'expires' WHERE k = {row}"
            )
        };
        match self.write((Table::Latest, row), &removal).await {
            WriteOutcome::Acknowledged => self.ledger.elements.borrow_mut().insert(name, false),
            WriteOutcome::Open => self.ledger.elements.borrow_mut().remove(&name),
            WriteOutcome::Refused => None,
        };
    }

    /// Checks that every element with a known outcome is present or absent as it should be.
    pub(super) async fn check_elements(&mut self) -> Result<()> {
        let select = format!("SELECT toJson(m) AS m FROM {KEYSPACE}.maps");
        let Reply::Rows(rows) = self.retry_until_ok(&select, Consistency::All).await? else {
            bail!("a SELECT did not return a row set");
        };
        let maps = rows.texts("m")?.concat();
        for (name, is_present) in self.ledger.elements.borrow().iter() {
            // An element's name appears twice while it has its first value.
            match (is_present, maps.matches(&format!("\"{name}\"")).count() == 2) {
                (true, false) => self.ledger.record_violation(format!("lost element {name}")),
                (false, true) => {
                    self.ledger.record_violation(format!("element {name} has returned"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
