//! Counts the rows of a filtered `DELETE` or `UPDATE`, or of its undo, by their outcome.

use std::collections::BTreeMap;

use crate::common::print::count_of_rows;
use crate::common::screen::{note, warn};

/// What became of a row that matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Applied,
    /// A write got no response, and may have been applied.
    Unknown,
    Failed,
    /// The row was changed or deleted after the scan had read it.
    Changed,
    SiblingsDiffer,
    /// A copied value has parts with different expiries, which its new column cannot store.
    PartsDiffer,
    /// The row had an expiry, and was gone before the write.
    Expired,
    /// The result stands for a CQL partition that has static values, but no row.
    OnlyStatics,
    /// The row has a value that is neither the saved one nor that of the statement.
    Edited,
    /// The row was changed between each read of the undo and its write.
    Busy,
    /// The row was deleted or has expired after the statement.
    Gone,
}

/// The counts. It prints them when it is dropped, as Ctrl-C does too.
pub(super) struct Tally {
    verb: &'static str,
    counts: BTreeMap<Outcome, u64>,
    is_finished: bool,
}

impl Tally {
    pub(super) fn new(verb: &'static str) -> Self {
        Self { verb, counts: BTreeMap::new(), is_finished: false }
    }

    pub(super) fn add(&mut self, outcome: Outcome) {
        *self.counts.entry(outcome).or_default() += 1;
    }

    pub(super) fn remove(&mut self, outcome: Outcome) {
        *self.counts.entry(outcome).or_default() -= 1;
    }

    pub(super) fn count(&self, outcome: Outcome) -> u64 {
        self.counts.get(&outcome).copied().unwrap_or(0)
    }

    pub(super) fn total(&self) -> u64 {
        self.counts.values().sum()
    }

    /// Prints the counts of a statement that has reached the end of its scan. Returns whether it
    /// has changed all its rows.
    pub(super) fn finish(mut self) -> bool {
        self.is_finished = true;
        self.problems().next().is_none()
    }

    /// Describes the rows that are not known to be changed.
    fn problems(&self) -> impl Iterator<Item = String> {
        self.counts.iter().filter(|(_, count)| **count > 0).filter_map(|(outcome, count)| {
            let rows = count_of_rows(*count);
            Some(match outcome {
                Outcome::Applied | Outcome::Expired | Outcome::OnlyStatics | Outcome::Gone => {
                    return None;
                }
                Outcome::Failed => format!("{rows} failed"),
                Outcome::Unknown => format!("{rows} may have been {} too", self.verb),
                Outcome::Changed => format!("skipped {rows} that changed after the scan"),
                Outcome::Edited => format!("skipped {rows} that changed again after the statement"),
                Outcome::Busy => {
                    format!("skipped {rows} that kept changing: run the command again")
                }
                Outcome::SiblingsDiffer => {
                    format!("skipped {rows} whose siblings differ: SHOW CONFLICTS lists them")
                }
                Outcome::PartsDiffer => format!(
                    "skipped {rows} whose elements expire at different times, which a frozen \
                     column cannot store: give USING TTL seconds"
                ),
            })
        })
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        for problem in self.problems() {
            warn(&problem);
        }
        if !self.is_finished {
            let rows = count_of_rows(self.count(Outcome::Applied));
            note(&format!("stopped: {} {rows}; the statement is safe to repeat", self.verb));
        }
    }
}
