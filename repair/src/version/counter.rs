//! Counters: one shard per actor with that actor's running total, and one reset per deleted shard.
//!
//! ```text
//! increment  the actor replaces its shard by: its total + delta
//! delete     each shard is replaced by a reset that names the shard's dot and total
//! value      the sum of total - reset total, over the shards that are newer than their reset
//! ```
//!
//! Invariant: only totals travel between replicas, so merging a row twice never counts twice. A
//! DELETE removes exactly the increments that it has seen.
//!
//! Source: Baquero et al., *The problem with embedded CRDT counters and a solution*.

use std::collections::BTreeMap;

use super::{Actor, CellContent, Dot, Version};

/// The shards and resets of a row, by column and actor.
#[derive(Debug, Default)]
pub(super) struct Counters(BTreeMap<(u32, Actor), Share>);

/// What one actor contributes to one counter.
#[derive(Debug, Clone, Copy, Default)]
struct Share {
    shard: Option<Shard>,
    /// The reset that has seen most. Of equal ones it is that with the greatest dot, so that two
    /// replicas never drop each other's.
    reset: Option<Reset>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shard {
    dot: Dot,
    total: i128,
    write_time: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Reset {
    shard: Dot,
    dot: Dot,
    total: i128,
}

/// The value of a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) value: i128,
    /// The time of the latest increment.
    pub(super) write_time: i64,
}

impl Counters {
    /// Takes note of a cell, unless it is not a part of a counter.
    pub(super) fn add(&mut self, version: &Version, column: u32, content: CellContent<'_>) {
        let Version { dot, write_time, .. } = *version;
        match content {
            CellContent::Shard { total } => {
                let share = self.0.entry((column, dot.actor)).or_default();
                share.shard = share.shard.max(Some(Shard { dot, total, write_time }));
            }
            CellContent::Reset { shard, total } => {
                let share = self.0.entry((column, shard.actor)).or_default();
                share.reset = share.reset.max(Some(Reset { shard, dot, total }));
            }
            CellContent::Value(_) | CellContent::Null | CellContent::Element { .. } => {}
        }
    }

    /// Returns the counters that are not null, by column.
    pub(super) fn counts(&self) -> BTreeMap<u32, Count> {
        let mut counts = BTreeMap::new();
        for ((column, _), share) in &self.0 {
            let Some(Shard { total, write_time, .. }) = share.counting() else { continue };
            let count = counts.entry(*column).or_insert(Count { value: 0, write_time });
            let removed = share.reset.map_or(0, |reset| reset.total);
            count.value = count.value.saturating_add(total.saturating_sub(removed));
            count.write_time = count.write_time.max(write_time);
        }
        counts
    }

    /// Returns the running total from which `actor` continues.
    pub(super) fn total(&self, column: u32, actor: Actor) -> i128 {
        let share = self.share(column, actor);
        let total = share.counting().map(|shard| shard.total);
        total.or(share.reset.map(|reset| reset.total)).unwrap_or(0)
    }

    /// Whether `actor` has increments that no DELETE has removed.
    pub(super) fn is_counting(&self, column: u32, actor: Actor) -> bool {
        self.share(column, actor).counting().is_some()
    }

    /// Whether the cell with `dot` is the reset of `actor` that counts.
    pub(super) fn is_latest_reset(&self, column: u32, actor: Actor, dot: Dot) -> bool {
        self.share(column, actor).reset.is_some_and(|reset| reset.dot == dot)
    }

    fn share(&self, column: u32, actor: Actor) -> Share {
        self.0.get(&(column, actor)).copied().unwrap_or_default()
    }
}

impl Share {
    /// Returns the shard, if it is newer than the reset.
    fn counting(&self) -> Option<Shard> {
        self.shard.filter(|shard| self.reset.is_none_or(|reset| reset.shard < shard.dot))
    }
}
