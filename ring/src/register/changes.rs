//! The ids of recent changes, which the value stores to deduplicate retries.
//!
//! A proposer that does not know the outcome of a change retries it with the same id. If the value
//! still has that id, it gives the metadata epoch at which the change was applied. Only the newest
//! [`CHANGES_MAX`] ids are kept, so a retry after that many other changes counts as a new change.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::ChangeId;

/// The number of change ids that a value keeps.
pub const CHANGES_MAX: usize = 1_000;

/// The recent changes of a value, each with the metadata epoch that it produced.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Changes(VecDeque<(ChangeId, u64)>);

/// Whether one value has all changes of another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lineage {
    /// It has them.
    Descends,
    /// It lacks at least the last one.
    Diverged,
    /// It no longer records the changes of that time.
    Unknown,
}

impl Changes {
    /// Returns whether the value with these changes derives from the value with `earlier`.
    pub fn lineage(&self, earlier: &Self) -> Lineage {
        let Some(last) = earlier.0.back() else { return Lineage::Descends };
        if self.0.contains(last) {
            Lineage::Descends
        } else if self.len() >= CHANGES_MAX && self.0[0].1 > last.1 {
            Lineage::Unknown
        } else {
            Lineage::Diverged
        }
    }

    /// Records that `change` produced `epoch`, and drops the oldest entry if the list is full.
    pub fn remember(&mut self, change: ChangeId, epoch: u64) {
        self.0.push_back((change, epoch));
        let surplus = self.0.len().saturating_sub(CHANGES_MAX);
        self.0.drain(..surplus);
    }

    /// Returns the epoch that `change` produced, if it is still recorded.
    ///
    /// Cost: a linear scan, newest first.
    pub fn epoch_of(&self, change: ChangeId) -> Option<u64> {
        self.0.iter().rev().find(|(name, _)| *name == change).map(|(_, epoch)| *epoch)
    }

    /// The number of recorded changes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no change is recorded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fork_is_recognized_until_its_changes_are_forgotten() {
        let mut copy = Changes::default();
        copy.remember(ChangeId(1), 1);
        let mut live = copy.clone();
        live.remember(ChangeId(0), 2);
        assert_eq!(live.lineage(&Changes::default()), Lineage::Descends);
        assert_eq!(live.lineage(&copy), Lineage::Descends);
        for epoch in 2..=1_002 {
            assert_eq!(copy.lineage(&live), Lineage::Diverged);
            copy.remember(ChangeId(u128::from(epoch)), epoch);
        }
        assert_eq!(copy.lineage(&live), Lineage::Unknown);
    }

    #[test]
    fn the_last_thousand_changes_are_remembered() {
        let mut changes = Changes::default();
        assert!(changes.is_empty());
        for epoch in 1..=1_001 {
            changes.remember(ChangeId(u128::from(epoch)), epoch);
        }
        assert_eq!(changes.len(), CHANGES_MAX);
        assert_eq!(changes.epoch_of(ChangeId(1)), None);
        assert_eq!(changes.epoch_of(ChangeId(2)), Some(2));
        assert_eq!(changes.epoch_of(ChangeId(1_001)), Some(1_001));
    }
}
