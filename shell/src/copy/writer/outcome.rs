//! What is known about a unit's rows before and after their write.

use driver::ExecuteError;

use super::is_fatal;

/// Whether rows may already be in the table before they are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::copy) enum PriorWrites {
    /// They are not.
    None,
    /// They may be, from acknowledged writes.
    Old,
    /// They may be, from a COPY write that got no response.
    Unanswered,
}

/// The outcome of writing a unit.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(in crate::copy) struct UnitOutcome {
    /// How many rows were written.
    pub(in crate::copy) rows: usize,
    /// How many were already in the table.
    pub(in crate::copy) there: usize,
    /// Whether the rows became siblings of existing versions because their context was rejected.
    pub(in crate::copy) is_beside: bool,
    /// Whether a write left the row with siblings.
    pub(in crate::copy) has_siblings: bool,
    /// Whether rows were written after a write that got no response and may still be applied.
    pub(in crate::copy) is_again: bool,
    /// The index in the unit and the reason for each failed row.
    pub(in crate::copy) failed: Vec<(usize, String)>,
    /// An error that ends the import, because all rows would fail.
    pub(in crate::copy) fatal: Option<ExecuteError>,
}

impl UnitOutcome {
    /// The outcome of a unit whose rows all failed for one reason.
    pub(in crate::copy) fn failure(rows: usize, why: &str) -> Self {
        Self { failed: (0..rows).map(|row| (row, why.to_owned())).collect(), ..Self::default() }
    }

    /// The outcome of a single row that failed because of `error`.
    pub(in crate::copy) fn failure_of(error: &ExecuteError, why: &str) -> Self {
        Self { fatal: is_fatal(error).then(|| error.clone()), ..Self::failure(1, why) }
    }
}
