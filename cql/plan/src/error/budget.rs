//! The error of a statement that needs too much memory or work.

use std::fmt;

/// What a budget counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// The terms and selectors of a request, with their names and types.
    Plan,
    /// The values and keys that are bound, copied or computed.
    Values,
    /// The changes to all rows.
    Write,
    /// The result rows of one stored row, or the state of aggregates.
    Row,
}

/// A statement has exceeded one of its budgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub struct OverBudget {
    /// The exhausted budget.
    pub resource: Resource,
    /// Its limit, in bytes.
    pub max: usize,
}

impl fmt::Display for OverBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SETTING: &str = "guardrails.statement_bytes_max";
        let max = self.max;
        match self.resource {
            Resource::Plan => write!(
                f,
                "the terms of the request take more than {max} bytes with their names and types: \
                 split the request, or bind each collection to one marker"
            ),
            Resource::Values => write!(
                f,
                "the keys, values and intermediate results of the statement take more than {max} \
                 bytes (twice {SETTING}): split the statement, or compute less in it"
            ),
            Resource::Write => write!(
                f,
                "the changes to all rows take more than {max} bytes ({SETTING}), so nothing was \
                 written: split the statement"
            ),
            Resource::Row => write!(
                f,
                "a row of the result, with its siblings, takes more than {max} bytes ({SETTING}): \
                 select fewer or smaller values"
            ),
        }
    }
}
