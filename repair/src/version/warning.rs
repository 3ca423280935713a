//! The reasons why a successful write may not have the effect that its client expects.

use serde::{Deserialize, Serialize};

/// A reason to warn the client of a write. Nodes send the discriminants, so only append variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteWarning {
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
    /// The stamping node has reached no peer since its start, so its disk may be an old copy.
    StampedAlone,
    /// The write only removes values, and has no context that names them.
    NoEffect,
}

/// A set of [`WriteWarning`]s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WriteWarnings(u32);

impl WriteWarnings {
    /// Whether `warning` is in the set.
    pub fn contains(self, warning: WriteWarning) -> bool {
        self.0 & Self::from(warning).0 != 0
    }

    /// Adds one warning or several.
    pub fn insert(&mut self, more: impl Into<Self>) {
        self.0 |= more.into().0;
    }
}

impl From<WriteWarning> for WriteWarnings {
    fn from(warning: WriteWarning) -> Self {
        Self(1 << warning as u32)
    }
}

impl<T: Into<Self>> FromIterator<T> for WriteWarnings {
    fn from_iter<I: IntoIterator<Item = T>>(warnings: I) -> Self {
        Self(warnings.into_iter().fold(0, |all, warning| all | warning.into().0))
    }
}
