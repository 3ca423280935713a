//! When each row was written and deleted, and what a restore to a time must therefore have.

use std::collections::{BTreeMap, BTreeSet};

use crate::host::{EPOCH_US, SKEW_MAX};

/// One statement, by the true time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) sent_us: i64,
    pub(super) acknowledged_us: Option<i64>,
    pub(super) is_at_quorum: bool,
}

/// The result of a restore.
#[derive(Debug)]
pub(super) struct Restored {
    /// The keys of the live rows.
    pub(super) keys: BTreeSet<usize>,
    /// Whether no log was lost. Otherwise only the writes at QUORUM are promised.
    pub(super) is_whole: bool,
}

/// The only write and the only delete of each row.
#[derive(Default)]
pub(super) struct History {
    writes: BTreeMap<usize, Attempt>,
    deletes: BTreeMap<usize, Attempt>,
}

/// The true time, from which each node's clock differs by at most [`SKEW_MAX`].
pub(super) fn now_us() -> i64 {
    let elapsed = turmoil::sim_elapsed().unwrap_or_default().as_micros();
    EPOCH_US + i64::try_from(elapsed).expect("a simulation is short")
}

impl History {
    pub(super) fn note_write(&mut self, key: usize, attempt: Attempt) {
        self.writes.insert(key, attempt);
    }

    pub(super) fn note_delete(&mut self, key: usize, attempt: Attempt) {
        self.deletes.insert(key, attempt);
    }

    /// Returns what is wrong with a restore to `until_us`.
    pub(super) fn check(&self, restored: &Restored, until_us: i64) -> Vec<String> {
        let skew_us = i64::try_from(SKEW_MAX.as_micros()).expect("it is short");
        let is_required = |attempt: &Attempt| {
            attempt.acknowledged_us.is_some_and(|at_us| at_us + skew_us <= until_us)
                && (attempt.is_at_quorum || restored.is_whole)
        };
        let is_allowed = |attempt: &Attempt| attempt.sent_us - skew_us <= until_us;
        let mut wrong = Vec::new();
        for (key, write) in &self.writes {
            let delete = self.deletes.get(key);
            if !restored.keys.contains(key) {
                if is_required(write) && !delete.is_some_and(is_allowed) {
                    wrong.push(format!("lacks row {key}"));
                }
            } else if !is_allowed(write) {
                wrong.push(format!("has row {key}, which was written later"));
            } else if delete.is_some_and(is_required) {
                wrong.push(format!("has row {key}, which was deleted"));
            }
        }
        wrong
    }
}
