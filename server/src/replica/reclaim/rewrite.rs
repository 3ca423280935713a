//! Removes stored rows, or replaces them by smaller ones, inside the commit loop.
//!
//! Purging, cleanup and expiry use this. Each row is read and changed in one mutation, so a
//! concurrent write is never lost. The new value is stored whole, not as a merge operand, so that
//! reads no longer touch the old one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::purge::PIECE;
use crate::replica::bulk::REMOVE_COST;
use crate::replica::{Replica, ReplicaCounters};
use crate::store::commit::{CommitError, Mutation, View};
use crate::store::engine::Family;

/// The pause between two commits, which leaves the commit loop to clients. It lasts until the next
/// timer tick, about a millisecond.
const REST: Duration = Duration::from_micros(1);

/// A thousand rows take at most this many commits. Each waits for a group of client writes, which
/// can leave hundreds of dead rows.
const COMMITS_MAX: usize = 4;

/// A change to a stored row.
pub(in crate::replica) struct Shrunk {
    /// The new value. `None` deletes the row.
    pub(in crate::replica) value: Option<Vec<u8>>,
    /// What the change counts as, in the caller's unit.
    pub(in crate::replica) count: usize,
}

/// Decides how to change the row with this key and value. `None` leaves it alone.
pub(in crate::replica) type Rule<A> = fn(&[u8], &Bytes, &A) -> Option<Shrunk>;

/// A mutation that applies a rule to rows, each with its own argument.
struct Rewrite<A> {
    rows: Vec<(Bytes, A)>,
    rule: Rule<A>,
    counters: Arc<ReplicaCounters>,
}

/// A row that was changed.
struct Rewritten {
    key: Bytes,
    freed_bytes: usize,
    is_deleted: bool,
    count: usize,
}

impl<A: Send + 'static> Mutation for Rewrite<A> {
    type Answer = Vec<Rewritten>;

    fn size(&self) -> usize {
        self.rows.iter().map(|(key, _)| key.len() + 32).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, view: &mut View<'_>) -> Self::Answer {
        let Self { rows, rule, counters } = self;
        let rewrite = |(key, argument): (Bytes, A)| {
            let stored = view.get(Family::Rows, &key);
            let stored = stored.map_err(|error| counters.damaged(&key, &error)).ok()??;
            let Shrunk { value, count } = rule(&key, &stored, &argument)?;
            let freed_bytes = stored.len().saturating_sub(value.as_ref().map_or(0, Vec::len));
            let is_deleted = value.is_none();
            match value {
                Some(value) => view.put(Family::Rows, key.clone(), value),
                None => view.delete(Family::Rows, key.clone()),
            }
            Some(Rewritten { key, freed_bytes, is_deleted, count })
        };
        rows.into_iter().filter_map(rewrite).collect()
    }
}

impl Replica {
    /// Applies `rule` to the rows that exist and are readable, and returns the sum of its counts.
    /// If the node `serves_clients`, the work is split into short commits.
    ///
    /// # Errors
    /// The store failed. Some rows may have been changed anyway.
    pub(in crate::replica) async fn rewrite<A: Clone + Send + Sync + 'static>(
        &self,
        rows: &[(Bytes, A)],
        rule: Rule<A>,
        serves_clients: bool,
    ) -> Result<usize, CommitError> {
        let mut total = 0;
        let piece_rows = match (serves_clients, self.piece_rows) {
            (false, _) => PIECE,
            (true, Some(rows)) => rows,
            (true, None) => self.piece_rows(REMOVE_COST).max(rows.len().min(PIECE) / COMMITS_MAX),
        };
        for (number, piece) in rows.chunks(piece_rows).enumerate() {
            if serves_clients && number > 0 {
                tokio::time::sleep(REST).await;
            }
            if self.disk_pool.is_some() {
                // The commit loop then finds the rows in a cache, and does not wait for the disk.
                for (key, _) in piece {
                    _ = self.engine.get_stored(Family::Rows, key);
                }
            }
            let (rows, counters) = (piece.to_vec(), Arc::clone(&self.counters));
            for row in self.commits.commit(Rewrite { rows, rule, counters }).await? {
                self.garbage.add(&row.key, row.freed_bytes, row.is_deleted);
                total += row.count;
            }
        }
        Ok(total)
    }
}
