//! Old rows of a store that went back, here or there: some of them may have been purged since.
//!
//! The rule is [`repair::tombstone::Recall`], the loop `upkeep/anti_entropy/suspect_ranges`.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::merkle::Digest;
use repair::tombstone::{Recall, is_removed, written_us};
use ring::HostId;
use schema::{KeyRange, Order, RowKey, TableEpoch};

use super::Replica;
use crate::store::commit::CommitError;
use crate::store::engine::{EngineError, Family};
use crate::store::exchanged::NoteExchangeTimes;
use crate::store::suspect_ranges::suspect_ranges;

/// This many rows are read at a time.
const PIECE: usize = 1_000;

/// No more bytes of rows are read at a time, but for the last one.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// A row that may have been purged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldRow {
    /// Its key.
    pub key: Bytes,
    /// It as it was found.
    pub digest: Digest,
    /// When the newest of it was written, in microseconds since the Unix epoch.
    pub written_us: i64,
}

impl Replica {
    /// The ranges in which such rows may lie.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn suspect_ranges(&self) -> Result<Vec<KeyRange>, EngineError> {
        suspect_ranges(self.engine().as_ref())
    }

    /// Which of the next rows of `range` are to be seen at `now` and were written before `time`, both in
    /// microseconds; and what is left of the range.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn old_rows(
        &self,
        range: &KeyRange,
        now: i64,
        time: i64,
    ) -> Result<(Vec<OldRow>, Option<KeyRange>), EngineError> {
        let (mut old, mut seen, mut bytes, mut last) = (Vec::new(), 0, 0, None);
        self.engine().scan(Family::Rows, range, Order::Forward, &mut |key, value| {
            let value = Bytes::copy_from_slice(value);
            if let Some(written_us) = written_us(&value).filter(|it| *it < time)
                && !is_removed(&value, now)
            {
                let (key, digest) = (Bytes::copy_from_slice(key), Digest::of_row(key, &value));
                old.push(OldRow { key, digest, written_us });
            }
            (seen, bytes) = (seen + 1, bytes + key.len() + value.len());
            if seen < PIECE && bytes < PIECE_BYTES_MAX {
                return ControlFlow::Continue(());
            }
            last = Some(Bytes::copy_from_slice(key));
            ControlFlow::Break(())
        })?;
        Ok((old, last.map(|last| range.after(&last))))
    }

    /// What this copy knows of a row that another one has read from beneath damage. `had_it` says whether
    /// this copy held all that the other held at some time after the row was written.
    pub fn recall(&self, key: &RowKey, had_it: bool) -> Recall {
        match self.engine().get(Family::Rows, key.as_ref()) {
            Ok(None) if had_it => Recall::Purged,
            Ok(None) => Recall::Unsure,
            // What cannot be read is there.
            Ok(Some(_)) | Err(_) => Recall::Held,
        }
    }

    /// Keeps on disk when tables were exchanged with peers.
    ///
    /// # Errors
    /// The store took them not, or may have lost them.
    pub async fn note_exchange_times(
        &self,
        times: Vec<(TableEpoch, HostId, Option<i64>)>,
    ) -> Result<(), CommitError> {
        self.commits.commit(NoteExchangeTimes(times)).await
    }
}
