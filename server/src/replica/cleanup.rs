//! Rows that other nodes hold now, and their end here.
//!
//! ```text
//! many rows, no hints    note their mark ─> the owners get what they lack ─> all go at once, if the mark is the same
//! else                   digest each     ─> the owners get what they lack ─> each goes, if its digest is the same
//! ```
//!
//! Law: what was written since the owners were asked stays, and so does what is kept for one of them by a hint.
//! Caller: `upkeep/moves`.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;
use repair::merkle::Digest;
use ring::{HostId, Token};
use schema::{KeyRange, Order, TableEpoch};

use super::bulk::yield_between_rows;
use super::purge::{PIECE, TOGETHER_BYTES_MAX, TOGETHER_MAX};
use super::{Replica, ReplicaCounters};
use crate::store::commit::{CommitError, Removal};
use crate::store::engine::{EngineError, Family};

/// Fewer rows than this go one by one: reads pay for each removed range until it is compacted.
const AT_ONCE_MIN: u64 = 1_000;

/// The same on a simulated host, which has few rows and is to take both ways.
const AT_ONCE_MIN_SIMULATED: u64 = 2;

/// Keys and digests of rows that other nodes hold now.
pub type UnownedRows = Vec<(Bytes, Digest)>;

impl Replica {
    /// The removal of all rows of some tokens, of which there are `count`, for when `owners` have them; none where
    /// they are to go one by one.
    ///
    /// # Errors
    /// Hints cannot be read.
    pub fn to_give_at_once(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        count: u64,
        owners: &[HostId],
    ) -> Result<Option<Removal>, EngineError> {
        if count < self.piece_rows.map_or(AT_ONCE_MIN, |_| AT_ONCE_MIN_SIMULATED) {
            return Ok(None);
        }
        // Read first: a row that comes with its hint after the look for hints raises it.
        let mark = self.commits.marks().newest(table_epoch, tokens);
        for owner in owners {
            if self.has_hints_for(*owner, &table_epoch.range_of_tokens(tokens))? {
                return Ok(None);
            }
        }
        Ok(Some(Removal { table_epoch, tokens: tokens.clone(), mark }))
    }

    /// Takes these `count` rows away, which other nodes hold now and have; whether they went. None does where
    /// one has changed since they were given.
    ///
    /// # Errors
    /// The store failed: they may be gone all the same.
    pub async fn drop_at_once(&self, removal: Removal, count: u64) -> Result<bool, CommitError> {
        let are_gone = self.commits.commit(removal).await?;
        if are_gone {
            let count = usize::try_from(count).unwrap_or(usize::MAX);
            ReplicaCounters::count(&self.counters.cleaned_up_rows, count);
        }
        Ok(are_gone)
    }

    /// The next rows of a range that other nodes hold now, with their digests, and what is left of the range; without
    /// those that this node keeps for one of these `owners`. At most `TOGETHER_MAX` rows, but for the last ones.
    ///
    /// # Errors
    /// Rows or hints cannot be read.
    pub async fn to_give(
        &self,
        range: &KeyRange,
        owners: &[HostId],
    ) -> Result<(UnownedRows, Option<KeyRange>), EngineError> {
        let (mut rows, mut bytes, mut rest) = (UnownedRows::new(), 0, Some(range.clone()));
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
            // Mostly there are no hints: that takes one look for each owner, not one for each row.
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

    /// Takes these rows away, which other nodes hold now and have; answers how many went. What has changed since
    /// it was given stays. A copy that `serves_clients` takes its time.
    ///
    /// # Errors
    /// The store failed, or a row cannot be read: some may be gone all the same.
    pub async fn drop_given(
        &self,
        rows: &UnownedRows,
        serves_clients: bool,
    ) -> Result<usize, CommitError> {
        self.drop_unchanged(rows, true, serves_clients).await
    }
}
