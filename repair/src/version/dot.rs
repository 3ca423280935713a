//! Dots, which uniquely identify the writes to a row, and the actors that mint them.

use std::num::NonZeroU64;

use ring::StoreId;
use serde::{Deserialize, Serialize};

/// The writer that a version vector entry refers to: one store, in one actor epoch of a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Actor {
    /// The [writer id](StoreId::writer_id). It is the store id itself in some stored rows.
    pub store: StoreId,
    /// The actor epoch. It increases whenever the writer starts a new actor for any row.
    pub epoch: u64,
}

/// Identifies one write: the `counter`-th that `actor` stamped for its row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Dot {
    /// The actor that stamped the write.
    pub actor: Actor,
    /// The write's sequence number. It starts at 1, so a dot always refers to a write.
    pub counter: NonZeroU64,
}

impl Dot {
    /// The first dot of `actor`.
    pub fn first_of(actor: Actor) -> Self {
        Self { actor, counter: NonZeroU64::MIN }
    }

    /// Returns the dot of `actor` that follows `counter`.
    ///
    /// # Errors
    /// [`CounterOverflow`] if `counter` is `u64::MAX`.
    pub fn after(actor: Actor, counter: u64) -> Result<Self, CounterOverflow> {
        let counter = counter.checked_add(1).and_then(NonZeroU64::new);
        counter.map(|counter| Self { actor, counter }).ok_or(CounterOverflow { actor })
    }
}

/// An actor has used up its counter for a row. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the counter of store {} overflowed in actor epoch {}", actor.store, actor.epoch)]
pub struct CounterOverflow {
    /// The actor that cannot stamp this row any more.
    pub actor: Actor,
}
