//! Keeps the rows of tables that adopted metadata lacks, although nobody has dropped them.
//!
//! ```text
//! register: "kept/1"                -> table id, table epoch and name of each    (postcard)
//!           "superseded/" epoch u64 -> the replaced value, which has their definitions
//! ```
//!
//! Invariant: a table is on disk as kept before the value that lacks it. Every snapshot then
//! reports its table epoch as unknown instead of ended, so no background job deletes its data.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use schema::{EpochState, Snapshot, TableEpoch, TableId};
use serde::{Deserialize, Serialize};

use super::adoption::may_lack_changes;
use crate::peer::{decode, encode};
use crate::store::engine::{Batch, Durability, Engine, EngineError, Family};

const KEPT: &[u8] = b"kept/1";
const SUPERSEDED: &[u8] = b"superseded/";

/// The kept tables of a store.
pub(super) struct KeptTables {
    engine: Arc<dyn Engine>,
    tables: Mutex<BTreeSet<KeptTable>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct KeptTable {
    id: u32,
    table_epoch: u32,
    name: String,
    /// The epoch of the last value that had the table.
    metadata_epoch: u64,
}

impl std::fmt::Debug for KeptTables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.tables.fmt(f)
    }
}

impl KeptTables {
    pub(super) fn load(engine: Arc<dyn Engine>) -> Result<Self, super::LoadError> {
        let record = engine.get(Family::Register, KEPT)?;
        let tables = record.map(|record| decode(&record)).transpose();
        let tables = tables.map_err(|_| super::LoadError::KeptTables)?;
        Ok(Self { engine, tables: Mutex::new(tables.unwrap_or_default()) })
    }

    pub(super) fn table_epochs(&self) -> BTreeSet<TableEpoch> {
        self.tables.lock().iter().map(KeptTable::table_epoch).collect()
    }

    /// Returns the names of the kept tables that `snapshot` does not serve.
    pub(super) fn names(&self, snapshot: &Snapshot) -> Vec<String> {
        let tables = self.tables.lock();
        tables.iter().filter(|it| !it.is_in(snapshot)).map(|it| it.name.clone()).collect()
    }

    /// Prepares the store for the replacement of `known` with `next`.
    pub(super) fn follow(&self, known: &Snapshot, next: &Snapshot) -> Result<(), EngineError> {
        if !may_lack_changes(known, next) {
            // A TRUNCATE can reach the table epoch of a lost TRUNCATE. The table must be empty then.
            return self.delete(|table| !table.is_in(known) && table.is_in(next));
        }
        let own = known.value.schema.keyspaces.values().flat_map(|it| it.tables.values());
        let own = own.map(|table| KeptTable {
            id: table.id.0,
            table_epoch: table.epoch,
            name: table.full_name(),
            metadata_epoch: known.epoch(),
        });
        let mut tables = self.tables.lock();
        let lacking: BTreeSet<_> =
            own.chain(tables.iter().cloned()).filter(|table| !table.is_in(next)).collect();
        let mut batch = Batch::default();
        if let Some(table) = lacking.difference(&tables).next() {
            batch.put(Family::Register, table.superseded_key(), known.value.encode());
        }
        self.store(&mut tables, lacking, batch)
    }

    /// Deletes the rows of the kept tables that `snapshot` does not serve.
    pub(super) fn discard(&self, snapshot: &Snapshot) -> Result<(), EngineError> {
        self.delete(|table| !table.is_in(snapshot))
    }

    fn delete(&self, is_selected: impl Fn(&KeptTable) -> bool) -> Result<(), EngineError> {
        let mut tables = self.tables.lock();
        let (deleted, rest): (BTreeSet<_>, BTreeSet<_>) =
            tables.iter().cloned().partition(is_selected);
        let mut batch = Batch::default();
        for table in deleted {
            let range = table.table_epoch().range();
            self.engine.remove_range(Family::Derived, &range)?;
            self.engine.remove_range(Family::Rows, &range)?;
            self.engine.maintenance().reclaim_range(Family::Rows, &range)?;
            if rest.iter().all(|other| other.metadata_epoch != table.metadata_epoch) {
                batch.delete(Family::Register, table.superseded_key());
            }
        }
        self.store(&mut tables, rest, batch)
    }

    fn store(
        &self,
        tables: &mut BTreeSet<KeptTable>,
        next: BTreeSet<KeptTable>,
        mut batch: Batch,
    ) -> Result<(), EngineError> {
        if *tables != next {
            batch.put(Family::Register, KEPT, encode(&next));
            self.engine.commit(&batch, Durability::Synced)?;
            *tables = next;
        }
        Ok(())
    }
}

impl KeptTable {
    fn table_epoch(&self) -> TableEpoch {
        TableEpoch { table: self.id, epoch: self.table_epoch }
    }

    fn is_in(&self, snapshot: &Snapshot) -> bool {
        snapshot.epoch_state(TableId(self.id), self.table_epoch) == EpochState::Current
    }

    fn superseded_key(&self) -> Vec<u8> {
        [SUPERSEDED, &self.metadata_epoch.to_be_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;

    use super::*;
    use crate::fixture::{commit_synced, truncate_table, with_table};
    use crate::store::simulated::MemoryDisk;

    #[test]
    fn rows_after_a_lost_truncate_are_kept_until_the_next_truncate() {
        let old = Snapshot::new(with_table(3)).unwrap();
        let truncated =
            |id| Snapshot::new(truncate_table().apply(&old.value, ChangeId(id)).unwrap());
        let lost = truncated(901).unwrap();
        let engine: Arc<dyn Engine> = Arc::new(MemoryDisk::new().open());
        let key = [&TableEpoch { table: 0, epoch: 1 }.range().start()[..], &[7; 9]].concat();
        commit_synced(engine.as_ref(), |batch| batch.put(Family::Rows, key.clone(), "row"));

        KeptTables::load(Arc::clone(&engine)).unwrap().follow(&lost, &old).unwrap();
        let record = engine.get(Family::Register, KEPT).unwrap().unwrap();
        assert_eq!(record, [b"\x01\0\x01\x05app.t", &encode(&lost.epoch())[..]].concat());
        let kept = KeptTables::load(Arc::clone(&engine)).unwrap();
        assert_eq!(kept.names(&old), ["app.t"]);
        assert!(engine.get(Family::Rows, &key).unwrap().is_some());

        kept.follow(&old, &truncated(902).unwrap()).unwrap();
        assert_eq!(engine.get(Family::Rows, &key), Ok(None));
        assert!(kept.table_epochs().is_empty());
    }
}
