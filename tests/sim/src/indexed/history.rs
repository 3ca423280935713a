//! The writes of a run, and what they imply for the result of a query.
//!
//! Each row has one writer, so its writes are ordered, except for those with an unknown outcome.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use harness::checkers::WriteOutcome;

use super::query::{NEAREST, Query, Version};
use crate::tables::Table;

/// The number of a write's start or acknowledgement, in the order of these events.
pub(super) type Moment = u64;

/// The writes of each row, in order.
pub(super) struct History {
    table: Table,
    rows: BTreeMap<(i32, i32), Vec<Write>>,
    last_id: i32,
    now: Moment,
}

struct Write {
    /// `None` for a DELETE.
    version: Option<Version>,
    outcome: WriteOutcome,
    ended: Moment,
}

impl History {
    pub(super) fn new(table: Table) -> Self {
        Self { table, rows: BTreeMap::new(), last_id: 0, now: 0 }
    }

    pub(super) fn now(&self) -> Moment {
        self.now
    }

    pub(super) fn last_id(&self) -> i32 {
        self.last_id
    }

    /// Records the start of a write, and returns its id. Without `values`, it is a DELETE.
    pub(super) fn begin(&mut self, (k, c): (i32, i32), values: Option<(i32, i32)>) -> i32 {
        self.last_id += 1;
        let version = values.map(|(a, b)| Version { k, c, id: self.last_id, a, b });
        let write = Write { version, outcome: WriteOutcome::Open, ended: Moment::MAX };
        self.rows.entry((k, c)).or_default().push(write);
        self.last_id
    }

    /// Records the outcome of a row's last write.
    pub(super) fn end(&mut self, row: (i32, i32), outcome: WriteOutcome) {
        self.now += 1;
        if let Some(write) = self.rows.get_mut(&row).and_then(|writes| writes.last_mut()) {
            (write.outcome, write.ended) = (outcome, self.now);
        }
    }

    /// Checks the result of a query that began at `begun` and ends now. `is_current` tells for which
    /// partition keys a read must see every acknowledged write.
    pub(super) fn check(
        &self,
        query: Query,
        begun: Moment,
        shown: &[Version],
        is_current: impl Fn(i32) -> bool,
    ) -> Result<()> {
        ensure!(shown.is_sorted_by_key(|it| query.place(*it)), "{shown:?} are out of order");
        let mut unexplained = BTreeSet::new();
        for version in shown {
            ensure!(query.passes(*version), "{version:?} does not match");
            ensure!(unexplained.insert(*version), "{version:?} is shown twice");
        }
        let is_cut = shown.len() >= NEAREST;
        let farthest = shown.iter().filter_map(|it| query.distance(*it)).max().filter(|_| is_cut);
        for writes in self.rows.values() {
            for (number, write) in writes.iter().enumerate() {
                let Some(version) = write.version else { continue };
                let is_shown =
                    write.outcome != WriteOutcome::Refused && unexplained.remove(&version);
                if !is_current(version.k) {
                    continue;
                }
                if is_shown {
                    ensure!(!self.was_replaced(writes, number, begun), "{version:?} is stale");
                } else if query.passes(version)
                    && (farthest.is_none() || query.distance(version) < farthest)
                {
                    ensure!(!self.has_stayed(writes, number, begun), "{version:?} is missing");
                }
            }
        }
        ensure!(unexplained.is_empty(), "{unexplained:?} were never written");
        Ok(())
    }

    /// Whether a write certainly was replaced before `begun`.
    fn was_replaced(&self, writes: &[Write], number: usize, begun: Moment) -> bool {
        // Without timestamps, a write with an unknown outcome may arrive after later ones.
        let is_ordered =
            self.has_timestamps() || writes[number].outcome == WriteOutcome::Acknowledged;
        let replaces = |later: &Write| later.is_acknowledged_by(begun) && self.may_replace(later);
        is_ordered && writes[number + 1..].iter().any(replaces)
    }

    /// Whether a write certainly was visible from `begun` until now.
    fn has_stayed(&self, writes: &[Write], number: usize, begun: Moment) -> bool {
        let is_late = |it: &&Write| !self.has_timestamps() && it.outcome == WriteOutcome::Open;
        let mut rivals = writes[..number].iter().filter(is_late).chain(&writes[number + 1..]);
        writes[number].is_acknowledged_by(begun)
            && !rivals.any(|it| it.outcome != WriteOutcome::Refused && self.may_replace(it))
    }

    /// An INSERT without a context replaces nothing in a siblings table.
    fn may_replace(&self, write: &Write) -> bool {
        write.version.is_none() || !self.table.keeps_siblings()
    }

    /// Whether the table orders writes by their timestamps, which are their ids.
    pub(super) fn has_timestamps(&self) -> bool {
        !self.table.keeps_siblings() && !self.table.merges()
    }
}

impl Write {
    fn is_acknowledged_by(&self, moment: Moment) -> bool {
        self.outcome == WriteOutcome::Acknowledged && self.ended <= moment
    }
}
