//! The garbage that is expected in each table and ring partition.
//!
//! The commit loop adds what it writes, after the commit. `upkeep/reclaim/visit` scans the ring
//! partitions that are due, and stores what it has found. [`repair::forecast`] has the rule.
//!
//! The record is kept only in memory, so every ring partition is scanned once after a start.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use parking_lot::{Mutex, MutexGuard};
use repair::forecast::{Forecast, Garbage, weight_of};
use ring::{PartitionId, Partitions, Token};
use schema::{RowKey, TableEpoch};

/// The records by table epoch and ring partition.
pub type Outlooks = BTreeMap<(TableEpoch, PartitionId), Outlook>;

/// The expected garbage of one store.
#[derive(Debug, Default)]
pub struct Backlog {
    ring: OnceLock<Partitions>,
    outlooks: Mutex<Outlooks>,
}

/// What is known about one table in one ring partition.
#[derive(Debug, Clone, Default)]
pub struct Outlook {
    /// The garbage that is known.
    pub forecast: Forecast,
    /// When a scan is due in any case, because there may be more. In microseconds since the Unix
    /// epoch.
    pub scan_at_us: Option<i64>,
    /// The tombstones that waited for their second confirmation at the last scan.
    pub waiting: u64,
    /// Whether that scan could not confirm tombstones.
    pub is_blocked: bool,
    /// No scan starts before this time, because the last one has failed.
    pub retry_at_us: i64,
    /// Since when garbage has waited for a successful scan.
    pub due_since_us: Option<i64>,
    /// Whether a scan is running.
    pub is_visited: bool,
}

/// The garbage in one written value.
#[derive(Debug, Clone, Copy)]
pub struct WrittenGarbage {
    table_epoch: TableEpoch,
    token: Token,
    garbage: Garbage,
    weight: u64,
}

impl WrittenGarbage {
    /// Returns `None` if the value, of `len` bytes, has no garbage.
    pub fn new(key: &[u8], len: usize, garbage: Option<Garbage>) -> Option<Self> {
        let garbage = garbage?;
        let (table_epoch, token) = (TableEpoch::of_key(key)?, RowKey::token_of(key)?);
        Some(Self { table_epoch, token, garbage, weight: weight_of(len) })
    }
}

impl Backlog {
    /// Starts to count. The rows that are committed before this call are not counted.
    pub fn start(&self, ring: Partitions) {
        self.ring.get_or_init(|| ring);
    }

    /// Adds the garbage of committed values.
    pub fn add(&self, written: &[WrittenGarbage]) {
        let Some(ring) = self.ring.get().filter(|_| !written.is_empty()) else { return };
        let mut outlooks = self.outlooks();
        for WrittenGarbage { table_epoch, token, garbage, weight } in written {
            let outlook = outlooks.entry((*table_epoch, ring.partition_of(*token))).or_default();
            outlook.forecast.add(*garbage, *weight);
        }
    }

    /// Locks the records. The commit loop waits meanwhile.
    pub fn outlooks(&self) -> MutexGuard<'_, Outlooks> {
        self.outlooks.lock()
    }
}
