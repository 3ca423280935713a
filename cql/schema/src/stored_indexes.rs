//! The secondary indexes in metadata format 7, which follow the fields of format 6.
//!
//! Tables keep their earlier encoding, so metadata without indexes keeps its bytes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::index::Index;
use super::tables::{Schema, TableId};

/// The parts of a [`Schema`] that its own serialization skips.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredIndexes {
    next_index: u32,
    /// Only the tables that have indexes.
    tables: BTreeMap<TableId, Vec<Index>>,
}

impl StoredIndexes {
    /// Returns `None` if no index was ever created.
    pub(super) fn of(schema: &Schema) -> Option<Self> {
        schema.uses_indexes().then(|| {
            let tables = schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
            let indexed = tables.filter(|table| !table.indexes.is_empty());
            let tables = indexed.map(|table| (table.id, table.indexes.clone())).collect();
            Self { next_index: schema.next_index, tables }
        })
    }

    /// Adds the indexes to a decoded schema. Returns `None` if they are inconsistent with it.
    pub(super) fn add_to(mut self, schema: &mut Schema) -> Option<()> {
        schema.next_index = self.next_index;
        let mut ids = BTreeSet::new();
        for keyspace in schema.keyspaces.values_mut() {
            let mut names = BTreeSet::new();
            for table in keyspace.tables.values_mut() {
                let indexes = self.tables.remove(&table.id).unwrap_or_default();
                let is_valid = |index: &Index| {
                    index.id.0 < self.next_index
                        && ids.insert(index.id)
                        && names.insert(index.name.clone())
                        && table.fits(index)
                };
                if !indexes.iter().all(is_valid) || !indexes.is_sorted_by_key(|it| &it.name) {
                    return None;
                }
                table.indexes = indexes;
            }
        }
        (self.tables.is_empty() && schema.uses_indexes()).then_some(())
    }
}
