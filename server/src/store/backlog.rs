//! The garbage that is expected in each table and ring partition.
//!
//! The commit loop adds what it writes, after the commit. `upkeep/reclaim/visit` scans the ring
//! partitions that are due, and stores what it has found. [`repair::forecast`] has the rule.
//!
//! The counts are stored periodically, and a restart loads them. The first garbage after that
//! marks the stored record as *open*, in the batch of its row. An open record may lack garbage.
//! Wrong counts only delay a purge until the daily pass.
//!
//! ```text
//! local: "backlog/1"                                        -> `CountedTables`  (postcard)
//!        "outlook/1", table id, table epoch, ring partition -> `Record`         (postcard)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use repair::expiry::ExpiryRules;
use repair::forecast::{Forecast, Garbage, weight_of};
use ring::{PartitionId, Partitions, StoreId, Token};
use schema::{KeyRange, Order, RowKey, TableEpoch};
use serde::{Deserialize, Serialize};

use super::engine::{Batch, Engine, EngineError, Family};
use super::records;

const TABLES: &str = "backlog/1";
const OUTLOOKS: &[u8] = b"outlook/1";

/// The rows of one table in one ring partition.
pub type TablePartition = (TableEpoch, PartitionId);

/// What is known about each place.
pub type Outlooks = BTreeMap<TablePartition, Outlook>;

/// The expected garbage of one store.
#[derive(Debug, Default)]
pub struct Backlog {
    ring: OnceLock<Partitions>,
    outlooks: Mutex<Outlooks>,
    unsaved: Mutex<BTreeSet<TablePartition>>,
}

/// What is known about one table in one ring partition.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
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
    /// Whether the forecast may include garbage that the visits of another node have removed.
    pub is_overcounted: bool,
    /// Whether a scan is running.
    pub is_visited: bool,
    /// Whether the stored record is open.
    pub is_open: bool,
    /// Whether it was open at the start, and the forecast does not allow for that yet.
    pub was_open: bool,
}

/// The tables whose garbage is counted, or for which a scan is scheduled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedTables {
    /// The store that has counted.
    pub store: StoreId,
    /// The number of ring partitions.
    pub partitions: usize,
    /// The tables by id and epoch.
    pub tables: BTreeMap<(u32, u32), CountedTable>,
}

/// What the counts of a table depend on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedTable {
    /// Its expiry rules.
    pub rules: ExpiryRules,
    /// The time between two confirmations.
    pub wait: Duration,
    /// The ascending numbers of the ring partitions whose first replica is this node.
    pub led: Vec<u16>,
}

/// The stored part of an [`Outlook`].
#[derive(Serialize, Deserialize)]
struct Record {
    forecast: Forecast,
    scan_at_us: Option<i64>,
    waiting: u64,
    is_open: bool,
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
        let table_epoch = TableEpoch::of_key(key)?;
        let token = RowKey::token_of(key)?;
        Some(Self { table_epoch, token, garbage, weight: weight_of(len) })
    }
}

impl CountedTables {
    /// Returns the stored record, if any.
    pub fn load(engine: &dyn Engine) -> Result<Option<Self>, EngineError> {
        records::read(engine, TABLES)
    }

    pub(super) fn save(&self, batch: &mut Batch) {
        batch.put(Family::Local, TABLES, records::encode(self));
    }
}

impl Backlog {
    /// Continues to count, if an earlier run has stored its tables.
    pub(super) fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let backlog = Self::default();
        if let Some(ring) =
            CountedTables::load(engine)?.and_then(|counted| Partitions::new(counted.partitions))
        {
            backlog.start(ring, engine)?;
        }
        Ok(backlog)
    }

    /// Loads the stored counts and starts to count, unless it has started. The rows that are
    /// committed before are not counted.
    pub fn start(&self, ring: Partitions, engine: &dyn Engine) -> Result<(), EngineError> {
        if self.ring.get().is_none() {
            let range = KeyRange::prefix(OUTLOOKS);
            let stored = engine.rows(Family::Local, &range, Order::Forward, usize::MAX)?;
            self.outlooks()
                .extend(stored.iter().filter_map(|(key, value)| decode(ring, key, value)));
            self.ring.get_or_init(|| ring);
        }
        Ok(())
    }

    /// Opens the records of the places in which a batch leaves garbage.
    pub(super) fn stage(&self, written: &[WrittenGarbage], batch: &mut Batch) {
        self.for_each(written, |place, outlook, _| {
            if !std::mem::replace(&mut outlook.is_open, true) {
                batch.put(Family::Local, key_of(place), encode(outlook));
                self.note_changed(place);
            }
        });
    }

    /// Adds the garbage of committed values.
    pub fn add(&self, written: &[WrittenGarbage]) {
        self.for_each(written, |place, outlook, written| {
            outlook.forecast.add(written.garbage, written.weight);
            // The rows of an ingested file are in no batch.
            if !outlook.is_open {
                self.note_changed(place);
            }
        });
    }

    /// Locks the outlooks. The commit loop waits meanwhile.
    pub fn outlooks(&self) -> MutexGuard<'_, Outlooks> {
        self.outlooks.lock()
    }

    /// Records that the outlook of a place was changed or removed.
    pub fn note_changed(&self, place: TablePartition) {
        self.unsaved.lock().insert(place);
    }

    /// Returns the places that have changed since the last call. The caller must save them.
    pub fn take_changed(&self) -> Vec<TablePartition> {
        std::mem::take(&mut *self.unsaved.lock()).into_iter().collect()
    }

    pub(super) fn save(&self, places: &[TablePartition], batch: &mut Batch) {
        let mut outlooks = self.outlooks();
        for place in places {
            match outlooks.get_mut(place) {
                Some(outlook) => {
                    outlook.is_open = false;
                    batch.put(Family::Local, key_of(*place), encode(outlook));
                }
                None => batch.delete(Family::Local, key_of(*place)),
            }
        }
    }

    fn for_each(
        &self,
        written: &[WrittenGarbage],
        mut visit: impl FnMut(TablePartition, &mut Outlook, &WrittenGarbage),
    ) {
        let Some(ring) = self.ring.get().filter(|_| !written.is_empty()) else { return };
        let mut outlooks = self.outlooks();
        for written in written {
            let place = (written.table_epoch, ring.partition_of(written.token));
            visit(place, outlooks.entry(place).or_default(), written);
        }
    }
}

fn key_of((TableEpoch { table, epoch }, partition): TablePartition) -> Vec<u8> {
    [OUTLOOKS, &table.to_be_bytes(), &epoch.to_be_bytes(), &partition.number().to_be_bytes()]
        .concat()
}

fn encode(outlook: &Outlook) -> Vec<u8> {
    records::encode(&Record {
        forecast: outlook.forecast.clone(),
        // A running scan has taken the counts, so a restart must repeat it.
        scan_at_us: if outlook.is_visited { Some(0) } else { outlook.scan_at_us },
        waiting: outlook.waiting,
        is_open: outlook.is_open || outlook.was_open,
    })
}

fn decode(ring: Partitions, key: &[u8], record: &[u8]) -> Option<(TablePartition, Outlook)> {
    let (table, number) = key.strip_prefix(OUTLOOKS)?.split_last_chunk()?;
    let place = (TableEpoch::of_key(table)?, ring.numbered(u16::from_be_bytes(*number))?);
    let Record { forecast, scan_at_us, waiting, is_open } = postcard::from_bytes(record).ok()?;
    Some((
        place,
        Outlook { forecast, scan_at_us, waiting, was_open: is_open, ..Outlook::default() },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_formats_are_stable() {
        let ring = Partitions::new(4).unwrap();
        let place = (TableEpoch { table: 1, epoch: 2 }, ring.numbered(3).unwrap());
        let mut outlook =
            Outlook { waiting: 5, is_open: true, is_visited: true, ..Outlook::default() };
        outlook.forecast.rows = 9;
        outlook.forecast.add(Garbage::Deleted, 6);
        outlook.forecast.add(Garbage::At(0), 7);
        let key = b"outlook/1\0\0\0\x01\0\0\0\x02\0\x03";
        let record = [9, 0, 6, 1, 0, 7, 1, 0, 5, 1];
        assert_eq!((key_of(place), encode(&outlook)), (key.to_vec(), record.to_vec()));
        let (at, read) = decode(ring, key, &record).unwrap();
        assert_eq!((at, encode(&read)), (place, record.to_vec()));
        let rules = ExpiryRules { dropped: vec![8], is_indexed: true };
        let table = CountedTable { rules, wait: Duration::from_secs(9), led: vec![3] };
        let tables =
            CountedTables { store: StoreId(7), partitions: 4, tables: [((1, 2), table)].into() };
        assert_eq!(records::encode(&tables), [7, 4, 1, 1, 2, 1, 8, 1, 9, 0, 1, 3]);
    }
}
