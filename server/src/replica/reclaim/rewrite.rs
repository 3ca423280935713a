//! Removes stored rows, or replaces them by smaller ones, inside the commit loop.
//!
//! Purging, cleanup and expiry use this. The rows are read outside the commit loop, which reads one
//! again only if it may have changed since. So a concurrent write is never lost. The new value is
//! stored whole, not as a merge operand, so that reads no longer touch the old one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::purge::PIECE;
use crate::replica::bulk::REMOVE_COST;
use crate::replica::{Replica, ReplicaCounters};
use crate::store::cache::write_tracker::WriteTracker;
use crate::store::commit::{CommitError, Mutation, WriteTxn};
use crate::store::engine::Family;

/// The pause between two commits, which leaves the commit loop to clients. It lasts until the next
/// timer tick, about a millisecond.
pub(super) const REST: Duration = Duration::from_micros(1);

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
    /// The change of each row, by the value that it had after the commit numbered `finished`.
    prepared: Vec<Option<Change>>,
    finished: u64,
    rule: Rule<A>,
    counters: Arc<ReplicaCounters>,
}

/// A change, and the size of the value that it replaces.
type Change = (Shrunk, usize);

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

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Self { rows, prepared, finished, rule, counters } = self;
        let rewrite = |((key, argument), prepared): ((Bytes, A), Option<Change>)| {
            let current = prepared.filter(|_| txn.is_unwritten_since(&key, finished));
            let (Shrunk { value, count }, stored_len) = current.or_else(|| {
                let stored = txn.get(Family::Rows, &key);
                let stored = stored.map_err(|error| counters.damaged(&key, &error)).ok()??;
                Some((rule(&key, &stored, &argument)?, stored.len()))
            })?;
            let freed_bytes = stored_len.saturating_sub(value.as_ref().map_or(0, Vec::len));
            let is_deleted = value.is_none();
            match value {
                Some(value) => txn.put(Family::Rows, key.clone(), value),
                None => txn.delete(Family::Rows, key.clone()),
            }
            Some(Rewritten { key, freed_bytes, is_deleted, count })
        };
        rows.into_iter().zip(prepared).filter_map(rewrite).collect()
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
            let finished = self.write_tracker().map_or(0, WriteTracker::finished);
            let mut prepared: Vec<_> = piece.iter().map(|_| None).collect();
            let prepare = |index: usize, value: &Bytes| {
                let (key, argument) = &piece[index];
                prepared[index] =
                    rule(key, value, argument).map(|rewritten| (rewritten, value.len()));
            };
            // After an error the commit loop fails in the same way, and reports it.
            _ = self.visit_rows(piece, prepare).await;
            let rows = piece.to_vec();
            let counters = Arc::clone(&self.counters);
            let rewrite = Rewrite { rows, prepared, finished, rule, counters };
            for row in self.commits.commit(rewrite).await? {
                self.garbage.add(&row.key, row.freed_bytes, row.is_deleted);
                total += row.count;
            }
        }
        Ok(total)
    }
}

#[cfg(test)]
mod tests {
    use repair::merkle::Digest;
    use ring::Token;
    use schema::{RowKey, TableEpoch};

    use super::*;
    use crate::faults::Faults;
    use crate::fixture::{deleted_row, inserted_row, open_counting, replica_of};
    use crate::store::commit::QueueLimits;
    use crate::store::simulated::MemoryDisk;

    #[tokio::test]
    async fn a_row_that_is_written_after_it_was_read_is_not_purged() {
        let key =
            |token| RowKey::new(TableEpoch { table: 1, epoch: 0 }, Token::new(token), b"k", b"");
        let [deleted, live] =
            [deleted_row(1), inserted_row(2)].map(|row| Bytes::from(row.encode()));
        // The write is in the group of the purge, or in the one before.
        for group_max in [1, 2] {
            let mut opened = open_counting(&MemoryDisk::new(), 0);
            opened.add_cache(1 << 20, Faults::NONE);
            let limits = QueueLimits { group_max, ..QueueLimits::default() };
            let (replica, mut commit_loop) = replica_of(opened, limits);
            let engine = replica.engine();
            let write = |token, row: &Bytes| {
                let rows = vec![(key(token).into(), row.clone())];
                replica.apply_with_callback(rows, repair::changes::Cause::Write, &[], drop);
            };
            (1..=3).for_each(|token| write(token, &deleted));
            while commit_loop.step().unwrap() {}
            write(2, &live);
            let digested =
                |token| (key(token).into(), Digest::of_row(key(token).as_ref(), &deleted));
            let commit = async {
                while replica.commits.queued() < 2 {
                    tokio::task::yield_now().await;
                }
                while commit_loop.step().unwrap() {}
            };
            let (purged, ()) = tokio::join!(replica.purge((1..=3).map(digested).collect()), commit);
            let is_stored =
                |token| engine.get(Family::Rows, key(token).as_ref()).unwrap().is_some();
            assert_eq!((purged, [1, 2, 3].map(is_stored)), (Ok(2), [false, true, false]));
        }
    }
}
