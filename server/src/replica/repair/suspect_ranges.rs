//! Finds old rows in a store that was damaged or rolled back, and answers the peers' queries about
//! such rows. The other replicas may have purged them since.
//!
//! [`repair::tombstone::Recall`] defines the rule, and `upkeep/anti_entropy/suspect_ranges` drives
//! it.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::merkle::Digest;
use repair::tombstone::{Recall, is_removed, written_us};
use ring::HostId;
use schema::{KeyRange, Order, RowKey, TableEpoch};

use crate::replica::Replica;
use crate::store::commit::CommitError;
use crate::store::engine::{EngineError, Family};
use crate::store::records::exchanged::NoteExchangeTimes;
use crate::store::records::suspect_ranges::suspect_ranges;

/// This many rows are read at a time.
const PIECE: usize = 1_000;

/// A piece ends with the row that takes it to this size.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// A row that may have been purged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldRow {
    /// The row's key.
    pub key: Bytes,
    /// The digest of the row when it was scanned.
    pub digest: Digest,
    /// The time of its latest write, in microseconds since the Unix epoch.
    pub written_us: i64,
}

impl Replica {
    /// Returns the key ranges that may contain rows that other replicas have purged.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn suspect_ranges(&self) -> Result<Vec<KeyRange>, EngineError> {
        suspect_ranges(self.engine().as_ref())
    }

    /// Scans the next piece of `range`. Returns the rows that are live at `now` and were written
    /// before `time`, both in microseconds, and the rest of the range.
    ///
    /// # Errors
    /// The rows cannot be read.
    pub fn old_rows(
        &self,
        range: &KeyRange,
        now: i64,
        time: i64,
    ) -> Result<(Vec<OldRow>, Option<KeyRange>), EngineError> {
        let mut old = Vec::new();
        let mut seen = 0;
        let mut bytes = 0;
        let mut last = None;
        self.engine().scan(Family::Rows, range, Order::Forward, &mut |key, value| {
            let value = Bytes::copy_from_slice(value);
            if let Some(written_us) = written_us(&value).filter(|written_us| *written_us < time)
                && !is_removed(&value, now)
            {
                let key = Bytes::copy_from_slice(key);
                let digest = Digest::of_row(&key, &value);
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

    /// Reports the local state of a row that another replica has recovered from a damaged store.
    /// `had_it` says whether this replica held all of that replica's rows at some time after the
    /// row was written.
    pub fn recall(&self, key: &RowKey, had_it: bool) -> Recall {
        match self.engine().get(Family::Rows, key.as_ref()) {
            Ok(None) if had_it => Recall::Purged,
            Ok(None) => Recall::Unsure,
            // An unreadable row counts as present.
            Ok(Some(_)) | Err(_) => Recall::Held,
        }
    }

    /// Stores when each table was last synchronized with each peer by anti-entropy.
    ///
    /// # Errors
    /// The store rejected the times, or may have lost them.
    pub async fn note_exchange_times(
        &self,
        times: Vec<(TableEpoch, HostId, Option<i64>)>,
    ) -> Result<(), CommitError> {
        self.commits.commit(NoteExchangeTimes(times)).await
    }
}
