//! The schema in metadata format 3, which the first releases read and write.

use std::collections::BTreeMap;

use ring::Strategy;
use serde::{Deserialize, Serialize};
use types::CqlType;

use super::speculative::SpeculativeRetry;
use super::tables::{Column, ColumnKind, Conflict, Keyspace, Schema, Table, TableId};

#[derive(Serialize, Deserialize)]
pub(super) struct SchemaV3 {
    keyspaces: BTreeMap<String, KeyspaceV3>,
    next_table: u32,
}

#[derive(Serialize, Deserialize)]
struct KeyspaceV3 {
    name: String,
    strategy: Strategy,
    durable_writes: bool,
    conflict: Option<Conflict>,
    sloppy_quorum: Option<bool>,
    tables: BTreeMap<String, TableV3>,
}

#[derive(Serialize, Deserialize)]
struct TableV3 {
    id: TableId,
    epoch: u32,
    keyspace: String,
    name: String,
    conflict: Conflict,
    sloppy_quorum: bool,
    speculative_retry: SpeculativeRetry,
    columns: Vec<Column>,
    comment: String,
    next_column: u32,
}

impl SchemaV3 {
    /// Converts a schema to format 3. Returns `None` if it uses features that the format lacks.
    pub(super) fn of(schema: &Schema) -> Option<Self> {
        Self::can_represent(schema).then(|| {
            let keyspaces = schema.keyspaces.iter();
            let keyspaces = keyspaces.map(|(name, keyspace)| (name.clone(), third(keyspace)));
            Self { keyspaces: keyspaces.collect(), next_table: schema.next_table }
        })
    }

    /// Returns whether a schema uses only features of format 3.
    pub(super) fn can_represent(schema: &Schema) -> bool {
        let is_plain = |table: &Table| {
            table.default_ttl == 0
                && table.options.is_empty()
                && table.columns.iter().all(|it| it.kind != ColumnKind::Static && is_known(&it.ty))
        };
        let is_plain = |it: &Keyspace| it.types.is_empty() && it.tables.values().all(is_plain);
        schema.keyspaces.values().all(is_plain) && !schema.uses_merge() && !schema.uses_indexes()
    }
}

fn third(keyspace: &Keyspace) -> KeyspaceV3 {
    let Keyspace { name, strategy, durable_writes, conflict, sloppy_quorum, tables, types: _ } =
        keyspace.clone();
    let tables = tables.into_iter().map(|(name, table)| (name, third_table(table))).collect();
    KeyspaceV3 { name, strategy, durable_writes, conflict, sloppy_quorum, tables }
}

fn third_table(table: Table) -> TableV3 {
    TableV3 {
        id: table.id,
        epoch: table.epoch,
        keyspace: table.keyspace,
        name: table.name,
        conflict: table.conflict,
        sloppy_quorum: table.sloppy_quorum,
        speculative_retry: table.speculative_retry,
        columns: table.columns,
        comment: table.comment,
        next_column: table.next_column,
    }
}

fn is_known(kind: &CqlType) -> bool {
    match kind {
        CqlType::User(_) | CqlType::Vector(..) => false,
        CqlType::List(of) | CqlType::Set(of) | CqlType::Frozen(of) => is_known(of),
        CqlType::Map(key, value) => is_known(key) && is_known(value),
        CqlType::Tuple(of) => of.iter().all(is_known),
        _ => true,
    }
}

impl From<SchemaV3> for Schema {
    fn from(schema: SchemaV3) -> Self {
        let keyspaces = schema.keyspaces.into_iter().map(|(name, of)| (name, of.into()));
        Self { keyspaces: keyspaces.collect(), next_table: schema.next_table, next_index: 0 }
    }
}

impl From<KeyspaceV3> for Keyspace {
    fn from(keyspace: KeyspaceV3) -> Self {
        let tables = keyspace.tables.into_iter().map(|(name, table)| (name, table.into()));
        Self {
            name: keyspace.name,
            strategy: keyspace.strategy,
            durable_writes: keyspace.durable_writes,
            conflict: keyspace.conflict,
            sloppy_quorum: keyspace.sloppy_quorum,
            tables: tables.collect(),
            types: BTreeMap::new(),
        }
    }
}

impl From<TableV3> for Table {
    fn from(table: TableV3) -> Self {
        Self {
            id: table.id,
            epoch: table.epoch,
            keyspace: table.keyspace,
            name: table.name,
            conflict: table.conflict,
            sloppy_quorum: table.sloppy_quorum,
            speculative_retry: table.speculative_retry,
            columns: table.columns,
            comment: table.comment,
            next_column: table.next_column,
            default_ttl: 0,
            indexes: Vec::new(),
            views: Vec::new(),
            view_of: None,
            options: BTreeMap::new(),
        }
    }
}
