//! The storage side of tombstone purging: confirms tombstones for the first replica, and deletes them.
//!
//! [`repair::tombstone`] defines the rule, and `upkeep/reclaim/purge` drives it.
//!
//! Invariant: a row is purged only if it still equals the row that all replicas confirmed
//! (compare-and-delete inside the commit loop).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use repair::PlainRow;
use repair::cells::Row;
use repair::compare::Span;
use repair::hint::Hint;
use repair::merkle::Digest;
use repair::tombstone::{STRETCH_BYTES_MAX, STRETCH_ROWS_MAX, Stretch, is_removed};
use ring::{HostId, Token};
use schema::{KeyRange, Order, TableEpoch};
use serde::{Deserialize, Serialize};

use super::rewrite::{REST, Shrunk};
use crate::faults::plant;
use crate::replica::{Replica, ReplicaCounters};
use crate::row_list::chunked;
use crate::store::commit::{CommitError, Mutation, PurgeStretches, WriteTxn, has_stretch};
use crate::store::engine::{EngineError, Family};

/// The number of rows read between two yields, and the maximum number of confirmations or
/// unthrottled deletions in one commit.
pub(in crate::replica) const PIECE: usize = 1_000;

/// A shorter stretch is not worth a seek, so its rows are read, sent and deleted one by one.
const LONG_STRETCH_ROWS: usize = 16;

/// The same in the simulation, which has few rows.
const LONG_STRETCH_ROWS_SIMULATED: usize = 2;

/// The key of a row with data that a range tombstone covers, and the timestamp of that deletion.
pub type CoveredRow = (Bytes, i64);

/// The covered rows in the first part of some spans.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CoveredRows {
    /// The rows, in key order.
    pub rows: Vec<CoveredRow>,
    /// The first key that was not examined, if any.
    pub rest: Option<Bytes>,
}

/// A mutation that stores confirmations. `None` deletes the key's confirmation.
struct StoreConfirmations(Vec<(Bytes, Option<Bytes>)>);

impl Mutation for StoreConfirmations {
    type Answer = ();

    fn size(&self) -> usize {
        self.0.iter().map(|(key, note)| key.len() + note.as_ref().map_or(0, Bytes::len)).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        for (key, confirmed) in self.0 {
            match confirmed {
                Some(confirmed) => txn.put(Family::Derived, key, confirmed),
                None => txn.delete(Family::Derived, key),
            }
        }
    }
}

impl Replica {
    /// The number of rows from which a stretch is skipped, sent and deleted as a whole.
    pub fn long_stretch_rows(&self) -> usize {
        self.piece_rows.map_or(LONG_STRETCH_ROWS, |_| LONG_STRETCH_ROWS_SIMULATED)
    }

    /// Returns the digests of those stretches that are stored, and have no live data at `now`.
    ///
    /// # Errors
    /// The rows cannot be read.
    pub async fn holding_stretches(
        &self,
        wanted: &[Stretch],
        now: i64,
    ) -> Result<BTreeSet<Digest>, EngineError> {
        let mut found = BTreeSet::new();
        for stretch in wanted {
            let mut is_dead = true;
            let check = |_: &[u8], value: &[u8]| {
                let mut plain = PlainRow::default();
                is_dead &= match plain.read_lww(value) {
                    Some(()) => plain.expiry(&[]).is_over(now),
                    None => is_removed(&Bytes::copy_from_slice(value), now),
                };
            };
            let is_stored = has_stretch(self.engine.as_ref(), stretch, check)?;
            plant!(self.faults, PurgeByOneClock, is_dead = true);
            if is_stored && is_dead {
                found.insert(stretch.digest);
            }
            tokio::task::yield_now().await;
        }
        Ok(found)
    }

    /// Deletes the stretches that have not changed. A commit takes as much as the longest stretch.
    ///
    /// # Errors
    /// The store failed. Some stretches may have been deleted anyway.
    pub async fn purge_stretches(&self, stretches: Vec<Stretch>) -> Result<(), CommitError> {
        let cost = |stretch: &Stretch| {
            stretch.bytes.max(stretch.rows * STRETCH_BYTES_MAX / STRETCH_ROWS_MAX)
        };
        let commits = chunked(stretches, (PIECE, STRETCH_BYTES_MAX), cost);
        for (number, stretches) in commits.into_iter().enumerate() {
            if number > 0 {
                tokio::time::sleep(REST).await;
            }
            for (stretch, is_range) in self.commits.commit(PurgeStretches(stretches)).await? {
                let garbage = if is_range { &self.range_garbage } else { &*self.garbage };
                garbage.add_stretch(&stretch, is_range);
                self.counters.purged_rows.add(stretch.rows as u64);
                self.counters.purged_stretches.increment();
            }
        }
        Ok(())
    }

    /// Returns the digests of those of the ascending rows that are stored with these digests, and
    /// have no live data at `now`.
    ///
    /// # Errors
    /// The rows cannot be read.
    pub async fn holding_rows(
        &self,
        wanted: &[(Bytes, Digest)],
        now: i64,
    ) -> Result<BTreeSet<Digest>, EngineError> {
        let mut found = BTreeSet::new();
        let keep = |index: usize, value: &Bytes| {
            let (key, digest) = &wanted[index];
            let mut is_dead = is_removed(value, now);
            plant!(self.faults, PurgeByOneClock, is_dead = true);
            found.extend((is_dead && Digest::of_row(key, value) == *digest).then_some(*digest));
        };
        self.visit_rows(wanted, keep).await?;
        Ok(found)
    }

    /// Finds the first rows with data that is not newer than the deletion of their span. The spans are
    /// ascending. Returns `None` if one of their rows is unreadable.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn covered_rows(&self, spans: &[(Span, i64)]) -> Result<Option<CoveredRows>, EngineError> {
        let mut found = CoveredRows::default();
        let mut left = Some(self.piece_size());
        for (span, deletion) in spans {
            let Some(size) = left else {
                found.rest = Some(span.start.clone());
                break;
            };
            let piece = self.read_piece(span, size)?;
            if piece.has_unreadable {
                return Ok(None);
            }
            let covered = piece.rows().filter(|(_, value)| {
                let oldest = Row::decode(value).ok().and_then(|row| row.oldest_timestamp());
                oldest.is_some_and(|oldest| oldest <= *deletion)
            });
            found.rows.extend(covered.map(|(key, _)| (key, *deletion)));
            left = size.without(&piece);
            if let Some(rest) = piece.rest {
                found.rest = Some(rest.start);
                break;
            }
        }
        Ok(Some(found))
    }

    /// Whether this node may hold a hint, and so possibly a stand-in row, for a row in the range.
    ///
    /// Returns `true` while the replica is fenced, because hints lost to damage are recreated only
    /// when the fence is lowered. Also returns `true` while a logged batch is late, because its
    /// replay may write rows in any range.
    ///
    /// # Errors
    /// Hints cannot be read.
    pub fn has_hints(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
    ) -> Result<bool, EngineError> {
        if self.is_fenced() || self.batch_log.has_late() {
            return Ok(true);
        }
        let rows = table_epoch.range_of_tokens(tokens);
        for host in self.commits.hints().hosts() {
            if self.has_hints_for(host, &rows)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether `host` has a hint for any row in the range.
    pub(super) fn has_hints_for(&self, host: HostId, rows: &KeyRange) -> Result<bool, EngineError> {
        let prefix = Hint::prefix(host);
        let first = Bytes::from([&prefix[..], rows.start()].concat());
        let range = match rows.end() {
            Some(end) => KeyRange::between(first, [&prefix[..], end].concat()),
            None => KeyRange::from(first).within(&KeyRange::prefix(prefix.to_vec())),
        };
        Ok(!self.engine().rows(Family::Hints, &range, Order::Forward, 1)?.is_empty())
    }

    /// Whether the range contains any row.
    ///
    /// # Errors
    /// The range cannot be read.
    pub fn has_rows(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
    ) -> Result<bool, EngineError> {
        let range = table_epoch.range_of_tokens(tokens);
        Ok(!self.engine().rows(Family::Rows, &range, Order::Forward, 1)?.is_empty())
    }

    /// Stores encoded purge confirmations. `None` deletes the key's confirmation.
    ///
    /// # Errors
    /// The store rejected the changes, or may have lost them. Some may have been stored anyway.
    pub async fn note_confirmed(
        &self,
        notes: Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<(), CommitError> {
        for piece in notes.chunks(PIECE) {
            self.commits.commit(StoreConfirmations(piece.to_vec())).await?;
        }
        Ok(())
    }

    /// Deletes all confirmations in a range.
    ///
    /// # Errors
    /// The store failed.
    pub async fn forget_confirmations(&self, mut range: KeyRange) -> Result<(), CommitError> {
        loop {
            // Unreadable confirmations stay until the store has been salvaged.
            let notes = self.engine.rows(Family::Derived, &range, Order::Forward, PIECE);
            let notes = notes.unwrap_or_default();
            let Some((last, _)) = notes.last() else { return Ok(()) };
            range = range.after(last);
            self.note_confirmed(notes.into_iter().map(|(key, _)| (key, None)).collect()).await?;
        }
    }

    /// Deletes the rows that still have the confirmed digest, and returns how many were deleted.
    ///
    /// # Errors
    /// The store failed. Some rows may have been deleted anyway.
    pub async fn purge(&self, rows: Vec<(Bytes, Digest)>) -> Result<usize, CommitError> {
        self.drop_unchanged(&rows, false, true).await
    }

    pub(super) async fn drop_unchanged(
        &self,
        rows: &[(Bytes, Digest)],
        are_given: bool,
        serves_clients: bool,
    ) -> Result<usize, CommitError> {
        let if_unchanged = |key: &[u8], value: &Bytes, digest: &Digest| {
            (Digest::of_row(key, value) == *digest).then_some(Shrunk { value: None, count: 1 })
        };
        let gone = self.rewrite(rows, if_unchanged, serves_clients).await?;
        let ReplicaCounters { cleaned_up_rows, purged_rows, .. } = self.counters.as_ref();
        let counter = if are_given { cleaned_up_rows } else { purged_rows };
        counter.add(gone as u64);
        Ok(gone)
    }
}
