//! The materialized views in metadata format 11, which follow the fields of format 10.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::tables::{Schema, Table, TableId};
use super::view::MaterializedView;

/// The views of the tables that have some.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredViews(BTreeMap<TableId, Vec<MaterializedView>>);

impl Schema {
    /// Whether the schema needs metadata format 11, which release 0.1.4 cannot read.
    pub fn needs_views_format(&self) -> bool {
        tables(self).any(|table| !table.views.is_empty() || table.is_compact())
    }
}

impl StoredViews {
    pub(super) fn of(schema: &Schema) -> Self {
        let bases = tables(schema).filter(|table| !table.views.is_empty());
        Self(bases.map(|table| (table.id, table.views.clone())).collect())
    }

    /// Adds the views to a decoded schema. Returns `None` if they are inconsistent with it.
    pub(super) fn add_to(mut self, schema: &mut Schema) -> Option<()> {
        let indexes = tables(schema).flat_map(|table| &table.indexes);
        let mut ids: BTreeSet<_> = indexes.map(|index| index.id).collect();
        let next_index = schema.next_index;
        for keyspace in schema.keyspaces.values_mut() {
            let mut names: BTreeSet<_> = keyspace.tables.keys().cloned().collect();
            for table in keyspace.tables.values_mut() {
                let views = self.0.remove(&table.id).unwrap_or_default();
                let is_valid = |view: &MaterializedView| {
                    view.id.0 < next_index
                        && ids.insert(view.id)
                        && names.insert(view.name.clone())
                        && view.fits(table)
                };
                if !views.iter().all(is_valid) {
                    return None;
                }
                table.views = views;
            }
        }
        self.0.is_empty().then_some(())
    }
}

fn tables(schema: &Schema) -> impl Iterator<Item = &Table> {
    schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values())
}
