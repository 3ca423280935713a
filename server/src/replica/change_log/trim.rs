//! Removes the oldest entries of a change log, and reports what is left.

use std::ops::ControlFlow;

use schema::{KeyRange, LogId, Order};

use crate::replica::Replica;
use crate::store::change_log::{LocalLogId, LogHead, StoredEntry};
use crate::store::commit::{CommitError, TrimLog};
use crate::store::engine::{EngineError, Family};

/// Fewer removed bytes are not worth a search for whole `SSTables`, which takes an fsync.
const FILE_BYTES_MIN: u64 = 1 << 20;

/// What a store has of a table's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogStats {
    /// The size of its entries, before compression.
    pub bytes: u64,
    /// When its oldest entry was logged, in microseconds since the Unix epoch.
    pub oldest_us: Option<u64>,
}

/// The number and the end of the last entry to remove.
pub type TrimPoint = (u64, u64);

impl Replica {
    /// Returns the size and the age of a log.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn change_log_stats(&self, log: LogId) -> Result<LogStats, EngineError> {
        let id = LocalLogId::new(log, self.store_identity().store);
        let head = self.commits.logs().head(id);
        let oldest = self.first_entry(&id.range(head.trimmed, head.last), Order::Forward)?;
        Ok(LogStats { bytes: head.bytes(), oldest_us: oldest.map(|(number, _)| number) })
    }

    /// Finds the last entry up to `number`.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn last_entry_until(
        &self,
        (id, head): (LocalLogId, LogHead),
        number: u64,
    ) -> Result<Option<TrimPoint>, EngineError> {
        self.first_entry(&id.range(head.trimmed, number.min(head.last)), Order::Reverse)
    }

    /// Finds the first entry after which the log has at most `bytes`, by bisecting the numbers.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn entry_before_last_bytes(
        &self,
        (id, head): (LocalLogId, LogHead),
        bytes: u64,
    ) -> Result<TrimPoint, EngineError> {
        let mut after = head.trimmed;
        let mut until = head.last;
        let mut found = (head.last, head.end);
        while after < until {
            let middle = after.midpoint(until);
            match self.first_entry(&id.range(middle, until), Order::Forward)? {
                Some((number, end)) if head.end - end > bytes => after = number,
                entry => (until, found) = (middle, entry.unwrap_or(found)),
            }
        }
        Ok(found)
    }

    /// Removes the entries of a log up to a point. `None` removes a log that has ended.
    ///
    /// # Errors
    /// [`CommitError`].
    pub async fn trim_log(
        &self,
        id: LocalLogId,
        through: Option<TrimPoint>,
    ) -> Result<(), CommitError> {
        let head = self.commits.logs().head(id);
        self.commits.commit(TrimLog { id, through }).await?;
        let (number, end) = through.unwrap_or((u64::MAX, head.end));
        let range = id.range(0, number);
        if end.saturating_sub(head.start) >= FILE_BYTES_MIN
            && let Err(error) = self.engine.maintenance().reclaim_range(Family::Changes, &range)
        {
            tracing::debug!(%error, "could not delete the files of a change log");
        }
        // Otherwise later entries cause the compactions that free the rest.
        if through.is_none() || self.engine.room().is_err() {
            self.garbage.add_emptied(Family::Changes, range);
        }
        Ok(())
    }

    fn first_entry(
        &self,
        range: &KeyRange,
        order: Order,
    ) -> Result<Option<TrimPoint>, EngineError> {
        let mut found = None;
        self.engine.scan_once(Family::Changes, range, order, &mut |key, value| {
            found = Some(StoredEntry::decode(key, value).map(|entry| (entry.number, entry.end)));
            ControlFlow::Break(())
        })?;
        found.transpose()
    }
}
