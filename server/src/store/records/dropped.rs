//! Records the ended table epochs whose rows a store keeps, for undoing a TRUNCATE or DROP.
//!
//! `register/metadata_cache` writes a record, `upkeep/reclaim/dropped_rows` deletes it and then its
//! rows, and `backup/dropped` reads the rows.
//!
//! ```text
//! local: "dropped/1"                      -> store id, start counter, the records    (postcard)
//!        "dropped-metadata/" number u64   -> the definitions, grants and members of one record
//! ```
//!
//! Invariant: while a table epoch has a record under the current store id, the store has all rows
//! that it had when it learned of the end. A record is therefore written in the batch of that
//! metadata, and is deleted before its rows.

mod definitions;

use std::collections::BTreeSet;

use bytes::Bytes;
use ring::StoreId;
use schema::{ClusterMetadata, Order, Table, TableEpoch};
use serde::{Deserialize, Serialize};

pub use self::definitions::retain_tables;
use super::recovered::is_recovered;
use crate::faults::{Faults, plant};
use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Batch, Engine, EngineError, Family, Space};

const KEY: &str = "dropped/1";
const METADATA: &[u8] = b"dropped-metadata/";

/// The table option with which a table keeps no rows.
const ALLOW_AUTO_SNAPSHOT: &str = "allow_auto_snapshot";

/// A store that is smaller than this counts as this large in [`headroom_bytes`].
const STORE_BYTES_MIN: u64 = 1 << 30;

/// All records of a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedRecords {
    /// The store id under which they were written.
    store: StoreId,
    /// The last start that has kept their rows.
    start_counter: u64,
    /// Oldest first.
    pub records: Vec<DroppedRecord>,
}

/// The table epochs that one new metadata value has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedRecord {
    /// The metadata epoch after the last one in which this node saw the tables.
    pub number: u64,
    /// The metadata epoch of the new value. It is higher than `number` if the node has missed some.
    pub learned_epoch: u64,
    /// When the node learned it, by the wall clock.
    pub dropped_us: i64,
    /// Never empty.
    pub tables: Vec<EndedTable>,
}

/// A table epoch that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedTable {
    /// The table id.
    pub id: u32,
    /// The table epoch.
    pub epoch: u32,
    /// The keyspace.
    pub keyspace: String,
    /// The name of the table.
    pub name: String,
    /// Whether the table still exists.
    pub is_truncated: bool,
}

/// Deletes records. The sweep then deletes their rows.
#[derive(Debug)]
pub struct ForgetDropped(Forgotten);

#[derive(Debug)]
enum Forgotten {
    All,
    Table(String, String),
    Numbers(BTreeSet<u64>),
}

/// Returns the free space below which a store gives up dropped rows.
pub fn free_bytes_min(space: Space) -> u64 {
    headroom_bytes(space).max(space.reserved_bytes)
}

/// Returns the free space that a store needs to serve them. It is higher, because a restore would
/// otherwise evict its own source.
pub fn free_bytes_to_serve(space: Space) -> u64 {
    free_bytes_min(space).saturating_add(headroom_bytes(space) / 5)
}

/// Returns a tenth of the disk. A small store on a large, shared disk needs only its own size.
fn headroom_bytes(space: Space) -> u64 {
    (space.disk_bytes / 10).min(space.used_bytes.max(STORE_BYTES_MIN))
}

impl DroppedRecords {
    /// Reads the records, even those of another store id.
    pub fn load(engine: &dyn Engine) -> Result<Option<Self>, EngineError> {
        super::read(engine, KEY)
    }

    /// Whether the store with this id has the rows. One with a new id may have gone back.
    pub fn are_of(&self, store: StoreId, faults: Faults) -> bool {
        plant!(faults, KeepAfterRollback, return true);
        self.store == store
    }

    /// Returns all recorded table epochs.
    pub fn table_epochs(&self) -> BTreeSet<TableEpoch> {
        let tables = self.records.iter().flat_map(|record| &record.tables);
        tables.map(EndedTable::table_epoch).collect()
    }

    /// Returns the encoded metadata of a record.
    pub fn metadata(engine: &dyn Engine, number: u64) -> Result<Option<Bytes>, EngineError> {
        engine.get(Family::Local, &metadata_key(number))
    }

    /// Records the table epochs of `old` that its descendant `new` has ended. A store that is still
    /// recovering records none, because it may lack writes or have deleted rows.
    pub fn add(txn: &mut WriteTxn<'_>, old: &ClusterMetadata, new: &ClusterMetadata, now_us: i64) {
        let all_tables =
            old.schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
        let tables: Vec<_> = all_tables.filter_map(|table| EndedTable::of(table, new)).collect();
        if tables.is_empty() {
            return;
        }
        let mut is_complete = is_recovered(txn);
        plant!(txn.faults, KeepAfterRollback, is_complete = true);
        let Ok(stored) = Self::read(txn) else { return };
        if !is_complete {
            return;
        }
        let mut records = Vec::new();
        match stored {
            Some(stored) if stored.are_of(txn.store(), txn.faults) => records = stored.records,
            Some(stored) => stored.metadata_keys().for_each(|key| txn.delete(Family::Local, key)),
            None => {}
        }
        let number = old.epoch + 1;
        let metadata = definitions::of_tables(old, new, &tables);
        txn.put(Family::Local, metadata_key(number), metadata.encode());
        records.push(DroppedRecord {
            number,
            learned_epoch: new.epoch,
            dropped_us: now_us,
            tables,
        });
        let all = Self { store: txn.store(), start_counter: txn.start_counter(), records };
        txn.put(Family::Local, KEY, super::encode(&all));
    }

    /// Carries the records over to the start `counter`, in `batch`. They end if the start before it
    /// has not done so: that was one of a release which deletes the rows, and leaves the records.
    pub(in crate::store) fn resume(
        engine: &dyn Engine,
        counter: u64,
        batch: &mut Batch,
    ) -> Result<(), EngineError> {
        let Some(stored) = Self::load(engine)? else { return Ok(()) };
        if stored.start_counter + 1 == counter {
            let resumed = Self { start_counter: counter, ..stored };
            batch.put(Family::Local, KEY, super::encode(&resumed));
        } else {
            stored.metadata_keys().for_each(|key| batch.delete(Family::Local, key));
            batch.delete(Family::Local, KEY);
        }
        Ok(())
    }

    fn read(txn: &WriteTxn<'_>) -> Result<Option<Self>, EngineError> {
        let stored = txn.get(Family::Local, KEY.as_bytes())?;
        Ok(stored.and_then(|bytes| postcard::from_bytes(&bytes).ok()))
    }

    fn metadata_keys(&self) -> impl Iterator<Item = Vec<u8>> {
        self.records.iter().map(|record| metadata_key(record.number))
    }
}

impl EndedTable {
    /// Returns `None` if `new` has the table epoch, or the table keeps no rows.
    fn of(table: &Table, new: &ClusterMetadata) -> Option<Self> {
        let keyspace = new.schema.keyspaces.get(&table.keyspace);
        let named = keyspace.and_then(|keyspace| keyspace.tables.get(&table.name));
        let same = named.filter(|named| named.id == table.id);
        let has_ended = same.is_none_or(|same| same.epoch > table.epoch);
        let is_kept = table.options.get(ALLOW_AUTO_SNAPSHOT).is_none_or(|value| value != "false");
        (has_ended && is_kept).then(|| Self {
            id: table.id.0,
            epoch: table.epoch,
            keyspace: table.keyspace.clone(),
            name: table.name.clone(),
            is_truncated: same.is_some(),
        })
    }

    /// The table id with the table epoch.
    pub fn table_epoch(&self) -> TableEpoch {
        TableEpoch { table: self.id, epoch: self.epoch }
    }

    /// Returns `keyspace.table`.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.keyspace, self.name)
    }

    /// Estimates the size of its rows. It is 0 only if there are none.
    pub fn measure(&self, engine: &dyn Engine) -> Result<u64, EngineError> {
        let range = self.table_epoch().range();
        let (in_memtables, _) = engine.maintenance().memtable_bytes_of(self.table_epoch());
        let bytes =
            in_memtables.saturating_add(engine.maintenance().bytes_of(Family::Rows, &range));
        let is_empty = engine.rows(Family::Rows, &range, Order::Forward, 1)?.is_empty();
        Ok(if is_empty { 0 } else { bytes.max(1) })
    }
}

impl ForgetDropped {
    /// Selects the tables with this keyspace and name, or all.
    pub fn of_table(table: Option<(String, String)>) -> Self {
        Self(table.map_or(Forgotten::All, |(keyspace, name)| Forgotten::Table(keyspace, name)))
    }

    /// Selects whole records.
    pub fn numbered(numbers: BTreeSet<u64>) -> Self {
        Self(Forgotten::Numbers(numbers))
    }

    fn selects(&self, number: u64, table: &EndedTable) -> bool {
        match &self.0 {
            Forgotten::All => true,
            Forgotten::Table(keyspace, name) => table.keyspace == *keyspace && table.name == *name,
            Forgotten::Numbers(numbers) => numbers.contains(&number),
        }
    }
}

impl Mutation for ForgetDropped {
    /// The qualified names of the affected tables, sorted.
    type Answer = Result<Vec<String>, EngineError>;

    fn size(&self) -> usize {
        KEY.len()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Some(mut all) = DroppedRecords::read(txn)? else { return Ok(Vec::new()) };
        let mut names = BTreeSet::new();
        for DroppedRecord { number, tables, .. } in &mut all.records {
            let forgotten = tables.extract_if(.., |table| self.selects(*number, table));
            names.extend(forgotten.map(|table| table.full_name()));
            if tables.is_empty() {
                txn.delete(Family::Local, metadata_key(*number));
            }
        }
        all.records.retain(|record| !record.tables.is_empty());
        if all.records.is_empty() {
            txn.delete(Family::Local, KEY);
        } else if !names.is_empty() {
            txn.put(Family::Local, KEY, super::encode(&all));
        }
        Ok(names.into_iter().collect())
    }
}

fn metadata_key(number: u64) -> Vec<u8> {
    [METADATA, &number.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests;
