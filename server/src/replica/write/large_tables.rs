//! Keeps the writes of large rows from holding up the others.
//!
//! A stamp learns in the commit loop that its row is large, and all writes wait while the loop
//! reads that row. So after one such stamp, the next ones of its table read their rows beforehand.
//! The reads before these stamps also move to the threads for expensive requests.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use bytes::Bytes;
use schema::{RowKey, TableEpoch, TableId};

use crate::replica::Replica;

/// Tables whose ids are equal modulo this number count as one.
const SLOTS: usize = 64;

/// The rows of a table are read beforehand until this many stamps in a row have found small ones.
const CHECKS: u8 = 64;

/// How often a large write checks whether the store is still congested.
const CONGESTION_PAUSE: Duration = Duration::from_millis(5);

/// How many more stamps of each table check the size of their rows.
pub(in crate::replica) struct LargeTables([AtomicU8; SLOTS]);

impl Default for LargeTables {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU8::new(0)))
    }
}

impl LargeTables {
    /// Records that a stamp of a table has exceeded its limit.
    pub(super) fn note(&self, table: u32) {
        self.0[table as usize % SLOTS].store(CHECKS, Ordering::Relaxed);
    }

    /// Whether the next stamp of a table should check its rows.
    pub(super) fn take_check(&self, table: u32) -> bool {
        let left = &self.0[table as usize % SLOTS];
        left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |count| count.checked_sub(1))
            .is_ok()
    }
}

impl Replica {
    /// Records that a write has met a large row in a table.
    pub fn note_large_row(&self, table: TableId) {
        self.large_tables.note(table.0);
    }

    /// Whether the next write of a table is likely to meet a large row.
    pub fn expects_large_row(&self, table: TableId) -> bool {
        self.large_tables.take_check(table.0)
    }

    /// Returns the size of a row if it is large and can be read without waiting for a slow disk.
    pub fn large_size_of(&self, key: &RowKey) -> Option<usize> {
        let bytes = self.read_now(|reader| Some(reader.get(key.as_bytes()).ok()??.len()))??;
        (bytes > self.memory.large_bytes).then_some(bytes)
    }

    /// Waits until the store can take large rows without stalling all writes. The caller sets a
    /// timeout.
    pub async fn wait_for_flushes(&self) {
        while self.engine.maintenance().is_congested() {
            tokio::time::sleep(CONGESTION_PAUSE).await;
        }
    }
}

/// Returns the id of the table of a write's first key.
pub(super) fn table_of(key: Option<&Bytes>) -> u32 {
    key.and_then(|key| TableEpoch::of_key(key)).map_or(0, |table_epoch| table_epoch.table)
}
