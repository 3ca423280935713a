//! Keeps the rows of tables that the metadata lacks, although nobody has dropped them.
//!
//! The node has either adopted a reform without these tables, or lost the metadata that had them.
//! In the second case they are *orphans*: only the keys of their rows show that they existed.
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
use ring::StoreId;
use ring::register::RegisterValue as _;
use schema::{EpochState, Snapshot, TableEpoch, TableId};
use serde::{Deserialize, Serialize};

use super::LoadError;
use super::adoption::may_lack_changes;
use crate::peer::{decode, encode};
use crate::store::engine::{Batch, Durability, Engine, EngineError, Family};
use crate::store::occupied::{occupied_tables, remove_table_epoch};

const KEPT: &[u8] = b"kept/1";
const SUPERSEDED: &[u8] = b"superseded/";

/// The kept tables of a store.
pub(super) struct KeptTables {
    pub(super) engine: Arc<dyn Engine>,
    tables: Mutex<BTreeSet<KeptTable>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct KeptTable {
    id: u32,
    table_epoch: u32,
    name: String,
    /// The epoch of the last value that had the table, or 0 for an orphan.
    metadata_epoch: u64,
}

impl std::fmt::Debug for KeptTables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.tables.fmt(f)
    }
}

impl KeptTables {
    pub(super) fn load(engine: Arc<dyn Engine>) -> Result<Self, LoadError> {
        Ok(Self { tables: Mutex::new(read(engine.as_ref())?), engine })
    }

    /// Returns the table id above all that have rows. Cost: one seek per table epoch.
    pub(super) fn first_free_id(&self) -> Result<u32, EngineError> {
        let occupied = occupied_tables(self.engine.as_ref())?;
        Ok(occupied.last().map_or(0, |last| last.table.saturating_add(1)))
    }

    pub(super) fn table_epochs(&self) -> BTreeSet<TableEpoch> {
        self.tables.lock().iter().map(KeptTable::table_epoch).collect()
    }

    /// Returns the names of the kept tables that `snapshot` does not serve.
    pub(super) fn names(&self, snapshot: &Snapshot) -> Vec<String> {
        let tables = self.tables.lock();
        let unserved = tables.iter().filter(|table| !table.is_in(snapshot));
        let mut names: Vec<_> = unserved.map(|table| table.name.clone()).collect();
        // A table can have several table epochs.
        names.dedup();
        names
    }

    /// Prepares the store for the replacement of `known` with `next`.
    pub(super) fn follow(&self, known: &Snapshot, next: &Snapshot) -> Result<(), EngineError> {
        if !may_lack_changes(&known.value, &next.value) {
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

    /// Deletes the rows of the table epochs that have ended in `known`, but not in `next`.
    pub(super) fn delete_revived(
        &self,
        known: &Snapshot,
        next: &Snapshot,
    ) -> Result<(), EngineError> {
        for table_epoch in occupied_tables(self.engine.as_ref())? {
            let has_ended = |snapshot: &Snapshot| {
                snapshot.epoch_state(TableId(table_epoch.table), table_epoch.epoch)
                    == EpochState::Ended
            };
            if has_ended(known) && !has_ended(next) {
                remove_table_epoch(self.engine.as_ref(), table_epoch)?;
            }
        }
        Ok(())
    }

    /// Keeps the rows that neither `known` nor `next` accounts for, if `store` has voted for `next`
    /// in a formation or a reform. Any other value may only be behind the metadata of those rows.
    pub(super) fn keep_orphans(
        &self,
        known: Option<&Snapshot>,
        next: &Snapshot,
        store: StoreId,
    ) -> Result<(), EngineError> {
        let generation = |snapshot: &Snapshot| snapshot.value.version().generation;
        let is_new_generation = known.map(generation) != Some(generation(next));
        if !is_new_generation || !next.value.acceptors.now().contains(store) {
            return Ok(());
        }
        let mut tables = self.tables.lock();
        let all = with_orphans(self.engine.as_ref(), tables.clone(), known, next)?;
        self.store(&mut tables, all, Batch::default())?;
        drop(tables);
        if has_only_foreign_rows(known, next) {
            // Another seed has chosen the ids, and this node has missed the first values.
            self.delete(|table| table.is_in(next))?;
        }
        Ok(())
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
            remove_table_epoch(self.engine.as_ref(), table.table_epoch())?;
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

/// Adds to `batch` that the store keeps the rows which a clone's `first` value does not know.
pub(super) fn keep_in_clone(
    engine: &dyn Engine,
    first: &Snapshot,
    batch: &mut Batch,
) -> Result<(), LoadError> {
    let all = with_orphans(engine, read(engine)?, Some(first), first)?;
    batch.put(Family::Register, KEPT, encode(&all));
    Ok(())
}

fn read(engine: &dyn Engine) -> Result<BTreeSet<KeptTable>, LoadError> {
    let record = engine.get(Family::Register, KEPT)?;
    let tables = record.map(|record| decode(&record)).transpose();
    Ok(tables.map_err(|_| LoadError::KeptTables)?.unwrap_or_default())
}

/// Whether an acceptor of `next` has formed that cluster and learned nothing since. Its rows are
/// then those of an earlier cluster.
fn has_only_foreign_rows(known: Option<&Snapshot>, next: &Snapshot) -> bool {
    known.is_none() && next.value.acceptors.since().epoch == 1
}

/// Adds the table epochs that have rows, are newer than `known`, and do not belong to `next`.
fn with_orphans(
    engine: &dyn Engine,
    mut tables: BTreeSet<KeptTable>,
    known: Option<&Snapshot>,
    next: &Snapshot,
) -> Result<BTreeSet<KeptTable>, EngineError> {
    let is_foreign = has_only_foreign_rows(known, next);
    let listed: BTreeSet<_> = tables.iter().map(KeptTable::table_epoch).collect();
    for &TableEpoch { table: id, epoch } in occupied_tables(engine)?.difference(&listed) {
        let state = |snapshot: &Snapshot| snapshot.epoch_state(TableId(id), epoch);
        let is_unknown = known.is_none_or(|known| state(known) == EpochState::Future);
        if is_foreign || (is_unknown && state(next) != EpochState::Current) {
            let table = next.table_by_id(TableId(id)).filter(|_| !is_foreign);
            let name = table.map_or_else(|| format!("table id {id}"), |table| table.full_name());
            tables.insert(KeptTable { id, table_epoch: epoch, name, metadata_epoch: 0 });
        }
    }
    Ok(tables)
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
    use schema::testing::{after, create_table, drop_table};

    use super::*;
    use crate::fixture::{commit_synced, truncate_table, with_table};
    use crate::store::simulated::MemoryDisk;

    fn store_with_rows(table_epochs: &[(u32, u32)]) -> Arc<dyn Engine> {
        let engine = MemoryDisk::new().open();
        for &(table, epoch) in table_epochs {
            let key = [&TableEpoch { table, epoch }.range().start()[..], &[7; 9]].concat();
            commit_synced(&engine, |batch| batch.put(Family::Rows, key, "row"));
        }
        Arc::new(engine)
    }

    #[test]
    fn a_store_keeps_orphans_only_for_a_generation_that_it_has_begun() {
        let first = Snapshot::new(with_table(3)).unwrap();
        let acceptor = first.value.acceptors.now().as_slice()[0];
        let kept = KeptTables::load(store_with_rows(&[(0, 0), (0, 2), (9, 0)])).unwrap();
        assert_eq!(kept.first_free_id(), Ok(10));
        kept.keep_orphans(None, &first, StoreId(u128::MAX)).unwrap();
        kept.keep_orphans(Some(&first), &first, acceptor).unwrap();
        assert!(kept.table_epochs().is_empty(), "newer metadata may have these tables");
        kept.keep_orphans(None, &first, acceptor).unwrap();
        assert_eq!(kept.names(&first), ["table id 0", "table id 9"]);
        let left = occupied_tables(kept.engine.as_ref()).unwrap();
        assert_eq!(left, kept.table_epochs(), "`app.t` has no rows of the earlier cluster");
    }

    #[test]
    fn a_new_table_of_a_clone_gets_no_orphaned_rows() {
        let first = Snapshot::new(after(with_table(3), &[drop_table(false)])).unwrap();
        let engine = store_with_rows(&[(0, 0), (1, 0)]);
        let reset = crate::register::reset(engine.as_ref(), &first.value).unwrap();
        engine.commit(&reset, Durability::Synced).unwrap();
        let kept = KeptTables::load(Arc::clone(&engine)).unwrap();
        assert_eq!(kept.names(&first), ["table id 1"]);
        let next = create_table(false).apply(&first.value, ChangeId(901)).unwrap();
        kept.follow(&first, &Snapshot::new(next).unwrap()).unwrap();
        assert_eq!(kept.first_free_id(), Ok(1), "only the dropped table has rows");
    }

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
