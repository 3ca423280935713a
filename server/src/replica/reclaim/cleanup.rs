//! Cleanup: removes rows that other nodes own now.
//!
//! ```text
//! many rows, no hints   read the write mark ─> send missing rows to the owners
//!                       ─> delete the whole range if the mark is unchanged
//! otherwise             digest each row ─> send missing rows to the owners
//!                       ─> delete each row whose digest is unchanged
//! ```
//!
//! Invariant: cleanup keeps any row that was written after the comparison with the owners, and any
//! row that has a hint for an owner. `upkeep/moves` drives the steps.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use repair::compare::Span;
use repair::merkle::Digest;
use ring::{HostId, Token};
use schema::{KeyRange, Order, TableEpoch};

use super::purge::PIECE;
use crate::replica::Replica;
use crate::replica::bulk::yield_between_rows;
use crate::store::commit::{CommitError, Removal};
use crate::store::engine::{EngineError, Family};

/// Fewer rows than this are deleted one by one, because a range deletion slows reads until it is
/// compacted.
const AT_ONCE_MIN: u64 = 1_000;

/// The threshold in the simulation, which has few rows and must exercise both paths.
const AT_ONCE_MIN_SIMULATED: u64 = 2;

/// The rows that are handed over at a time, if they are deleted one by one, and the size of their keys.
const TOGETHER_MAX: usize = 16_384;
const TOGETHER_BYTES_MAX: usize = 4 << 20;

/// Keys and digests of rows that other nodes own now.
pub type UnownedRows = Vec<(Bytes, Digest)>;

impl Replica {
    /// Counts the rows of a span. Returns `None` if some are unreadable.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub async fn count_rows(&self, span: Span) -> Result<Option<u64>, EngineError> {
        let mut rest = Some(span);
        let mut count = 0;
        while let Some(span) = rest {
            let piece = self.read_piece(&span, self.piece_size())?;
            if piece.has_unreadable {
                return Ok(None);
            }
            count += piece.len() as u64;
            rest = piece.rest;
            tokio::task::yield_now().await;
        }
        Ok(Some(count))
    }

    /// Prepares a range deletion of the `count` rows in `tokens`, to be committed once `owners`
    /// have them. Returns `None` if the rows must be deleted one by one.
    ///
    /// # Errors
    /// Hints cannot be read.
    pub fn prepare_range_cleanup(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        count: u64,
        owners: &[HostId],
    ) -> Result<Option<Removal>, EngineError> {
        if count < self.piece_rows.map_or(AT_ONCE_MIN, |_| AT_ONCE_MIN_SIMULATED) {
            return Ok(None);
        }
        // Read the mark first: a row and hint that are written after the hint check will raise it.
        let mark = self.commits.marks().total(table_epoch, tokens);
        for owner in owners {
            if self.has_hints_for(*owner, &table_epoch.range_of_tokens(tokens))? {
                return Ok(None);
            }
        }
        Ok(Some(Removal { table_epoch, tokens: tokens.clone(), mark }))
    }

    /// Commits a range deletion of `count` rows that their new owners have received. Returns
    /// `false`, and deletes nothing, if any row has changed since the deletion was prepared.
    ///
    /// # Errors
    /// The store failed. The rows may have been deleted anyway.
    pub async fn delete_unowned_range(
        &self,
        removal: Removal,
        count: u64,
    ) -> Result<bool, CommitError> {
        let are_gone = self.commits.commit(removal).await?;
        if are_gone {
            self.counters.cleaned_up_rows.add(count);
        }
        Ok(are_gone)
    }

    /// Returns the next unowned rows of `range` with their digests, and the rest of the range.
    /// Skips rows that have a hint for one of `owners`. Stops after the piece that reaches
    /// `TOGETHER_MAX` rows or `TOGETHER_BYTES_MAX` bytes of keys.
    ///
    /// # Errors
    /// Rows or hints cannot be read.
    pub async fn next_unowned_rows(
        &self,
        range: &KeyRange,
        owners: &[HostId],
    ) -> Result<(UnownedRows, Option<KeyRange>), EngineError> {
        let mut rows = UnownedRows::new();
        let mut bytes = 0;
        let mut rest = Some(range.clone());
        while let Some(range) =
            rest.take_if(|_| rows.len() < TOGETHER_MAX && bytes < TOGETHER_BYTES_MAX)
        {
            let mut piece = UnownedRows::new();
            self.engine().scan(Family::Rows, &range, Order::Forward, &mut |key, row| {
                piece.push((Bytes::copy_from_slice(key), Digest::of_row(key, row)));
                yield_between_rows();
                if piece.len() < PIECE { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            rest = piece.last().filter(|_| piece.len() == PIECE).map(|(last, _)| range.after(last));
            // There are usually no hints, and this finds that out with one lookup per owner instead
            // of one per row.
            let mut hinted = Vec::new();
            for owner in owners.iter().filter(|_| !piece.is_empty()) {
                hinted.extend(self.has_hints_for(*owner, &range)?.then_some(*owner));
            }
            for (key, digest) in piece {
                if !self.keeps_hint(&key, &hinted)? {
                    bytes += key.len();
                    rows.push((key, digest));
                }
            }
            tokio::task::yield_now().await;
        }
        Ok((rows, rest))
    }

    /// Deletes rows that their new owners have received, and returns how many were deleted. Rows
    /// whose digest has changed are kept. With `serves_clients`, the deletion is throttled.
    ///
    /// # Errors
    /// The store failed, or a row cannot be read. Some rows may have been deleted anyway.
    pub async fn delete_unowned_rows(
        &self,
        rows: &UnownedRows,
        serves_clients: bool,
    ) -> Result<usize, CommitError> {
        self.drop_unchanged(rows, true, serves_clients).await
    }
}
