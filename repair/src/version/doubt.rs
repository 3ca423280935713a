//! The reasons why a successful write may not have the effect that its client expects.

use serde::{Deserialize, Serialize};

/// A reason to warn the client of a write. Nodes send the discriminants, so only append variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// A write from the same address has overtaken this one, which may have been sent later.
    Overtaken,
    /// Two writes from one address were not ordered, because the clock of one seems behind.
    ClockBehind,
    /// The read before the write has continued without a live replica.
    IncompleteRead,
    /// The write has replaced contested cells that no quorum was known to have.
    Unconfirmed,
    /// A range delete could not remove the earlier writes of its client from every live replica.
    Unswept,
}

/// A set of [`Doubt`]s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Doubts(u32);

impl Doubts {
    /// Whether `doubt` is in the set.
    pub fn contains(self, doubt: Doubt) -> bool {
        self.0 & Self::from(doubt).0 != 0
    }

    /// Adds one doubt or several.
    pub fn insert(&mut self, more: impl Into<Self>) {
        self.0 |= more.into().0;
    }
}

impl From<Doubt> for Doubts {
    fn from(doubt: Doubt) -> Self {
        Self(1 << doubt as u32)
    }
}

impl<T: Into<Self>> FromIterator<T> for Doubts {
    fn from_iter<I: IntoIterator<Item = T>>(doubts: I) -> Self {
        Self(doubts.into_iter().fold(0, |all, doubt| all | doubt.into().0))
    }
}
