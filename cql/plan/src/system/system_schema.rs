//! The `system_schema` keyspace: keyspaces, tables, views, types, columns and indexes.
//!
//! Cassandra's storage options show their stored values, or else Cassandra's defaults.
//! Functions, aggregates and triggers are not supported. Their tables are empty, but exist because
//! drivers query them.

use std::collections::BTreeMap;

use ring::Strategy;
use types::Value;

use super::describe::{Described, DescribedColumn, DescribedIndex, id_of, of_table, stored};
use super::table::{
    Record, Rows, SystemColumn, SystemTable, View, clustering, none, partition, regular, text,
    text_map,
};
use crate::kept;
use crate::view::where_clause;

const LOCATOR: &str = "org.apache.cassandra.locator.";

/// The columns of the two tables that are named `columns`.
pub(super) const COLUMNS: &[SystemColumn] = &[
    partition("keyspace_name", "text"),
    clustering("table_name", "text"),
    clustering("column_name", "text"),
    regular("clustering_order", "text"),
    regular("column_name_bytes", "blob"),
    regular("kind", "text"),
    regular("position", "int"),
    regular("type", "text"),
];

/// Appends the option columns that `tables` and `views` share.
macro_rules! with_options {
    ($($column:expr),* $(,)?) => {
        &[
            $($column,)*
            regular("additional_write_policy", "text"),
            regular("allow_auto_snapshot", "boolean"),
            regular("bloom_filter_fp_chance", "double"),
            regular("caching", "frozen<map<text, text>>"),
            regular("cdc", "boolean"),
            regular("comment", "text"),
            regular("compaction", "frozen<map<text, text>>"),
            regular("compression", "frozen<map<text, text>>"),
            regular("crc_check_chance", "double"),
            regular("dclocal_read_repair_chance", "double"),
            regular("default_time_to_live", "int"),
            regular("extensions", "frozen<map<text, blob>>"),
            regular("gc_grace_seconds", "int"),
            regular("id", "uuid"),
            regular("incremental_backups", "boolean"),
            regular("max_index_interval", "int"),
            regular("memtable", "text"),
            regular("memtable_flush_period_in_ms", "int"),
            regular("min_index_interval", "int"),
            regular("read_repair", "text"),
            regular("read_repair_chance", "double"),
            regular("speculative_retry", "text"),
        ]
    };
}

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable {
        keyspace: "system_schema",
        name: "aggregates",
        comment: "user defined aggregate definitions",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("aggregate_name", "text"),
            clustering("argument_types", "frozen<list<text>>"),
            regular("final_func", "text"),
            regular("initcond", "text"),
            regular("return_type", "text"),
            regular("state_func", "text"),
            regular("state_type", "text"),
        ],
        rows: Rows::Of(none),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "columns",
        comment: "column definitions",
        columns: COLUMNS,
        rows: Rows::Of(columns),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "dropped_columns",
        comment: "dropped column registry",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            clustering("column_name", "text"),
            regular("dropped_time", "timestamp"),
            regular("kind", "text"),
            regular("type", "text"),
        ],
        rows: Rows::Of(none),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "functions",
        comment: "user defined function definitions",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("function_name", "text"),
            clustering("argument_types", "frozen<list<text>>"),
            regular("argument_names", "frozen<list<text>>"),
            regular("body", "text"),
            regular("called_on_null_input", "boolean"),
            regular("language", "text"),
            regular("return_type", "text"),
        ],
        rows: Rows::Of(none),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "indexes",
        comment: "secondary index definitions",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            clustering("index_name", "text"),
            regular("kind", "text"),
            regular("options", "frozen<map<text, text>>"),
        ],
        rows: Rows::Of(indexes),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "keyspaces",
        comment: "keyspace definitions",
        columns: &[
            partition("keyspace_name", "text"),
            regular("durable_writes", "boolean"),
            regular("replication", "frozen<map<text, text>>"),
        ],
        rows: Rows::Of(keyspaces),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "tables",
        comment: "table definitions",
        columns: with_options![
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            regular("conflict", "text"),
            regular("flags", "frozen<set<text>>"),
            regular("sloppy_quorum", "boolean"),
        ],
        rows: Rows::Of(table_rows),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "triggers",
        comment: "trigger definitions",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            clustering("trigger_name", "text"),
            regular("options", "frozen<map<text, text>>"),
        ],
        rows: Rows::Of(none),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "types",
        comment: "user defined type definitions",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("type_name", "text"),
            regular("field_names", "frozen<list<text>>"),
            regular("field_types", "frozen<list<text>>"),
        ],
        rows: Rows::Of(user_types),
    },
    SystemTable {
        keyspace: "system_schema",
        name: "views",
        comment: "view definitions",
        columns: with_options![
            partition("keyspace_name", "text"),
            clustering("view_name", "text"),
            regular("base_table_id", "uuid"),
            regular("base_table_name", "text"),
            regular("include_all_columns", "boolean"),
            regular("where_clause", "text"),
        ],
        rows: Rows::Of(view_rows),
    },
];

fn keyspaces(view: &View<'_>) -> Vec<Record> {
    let record = |name: &str, durable_writes, replication| {
        vec![
            ("keyspace_name", text(name)),
            ("durable_writes", Value::Boolean(durable_writes)),
            ("replication", replication),
        ]
    };
    let local = || text_map([("class", format!("{LOCATOR}LocalStrategy"))]);
    let mut own: Vec<&str> =
        view.own_tables().filter(|table| !table.is_virtual()).map(|table| table.keyspace).collect();
    own.dedup();
    let own = own.into_iter().map(|name| record(name, true, local()));
    let users = view.snapshot.keyspaces.values().map(|entry| {
        let keyspace = &entry.keyspace;
        record(&keyspace.name, keyspace.durable_writes, replication(&keyspace.strategy))
    });
    own.chain(users).collect()
}

fn user_types(view: &View<'_>) -> Vec<Record> {
    let texts = |texts: Vec<String>| Value::List(texts.into_iter().map(text).collect());
    let type_name = |kind: &types::CqlType| view.type_name(&kind.to_string());
    let types = view.snapshot.keyspaces.values().flat_map(|entry| entry.keyspace.types.values());
    let record = |user: &types::UserType| {
        vec![
            ("keyspace_name", text(&user.keyspace)),
            ("type_name", text(&user.name)),
            ("field_names", texts(user.names.clone())),
            ("field_types", texts(user.kinds.iter().map(type_name).collect())),
        ]
    };
    types.map(record).collect()
}

fn indexes(view: &View<'_>) -> Vec<Record> {
    let record = |index: DescribedIndex<'_>| {
        let options = index.options.iter().map(|(name, value)| (name.as_str(), value.clone()));
        let options: BTreeMap<_, _> = options.chain([("target", index.target.clone())]).collect();
        vec![
            ("keyspace_name", text(index.keyspace)),
            ("table_name", text(index.table)),
            ("index_name", text(index.name)),
            ("kind", text(if index.class().is_some() { "CUSTOM" } else { "COMPOSITES" })),
            ("options", text_map(options)),
        ]
    };
    let tables = view.snapshot.keyspaces.values().flat_map(|entry| entry.keyspace.tables.values());
    tables.flat_map(DescribedIndex::all).map(record).collect()
}

/// Formats a replication map. For `NetworkTopologyStrategy`, drivers treat every key except `class`
/// as a data center.
fn replication(strategy: &Strategy) -> Value {
    match strategy {
        Strategy::Simple { replication_factor } => text_map([
            ("class", format!("{LOCATOR}SimpleStrategy")),
            ("replication_factor", replication_factor.to_string()),
        ]),
        Strategy::NetworkTopology(factors) => {
            let named = factors.iter().filter(|(_, factor)| **factor > 0);
            let named = named.map(|(name, factor)| (name.as_str(), factor.to_string()));
            let class = ("class", format!("{LOCATOR}NetworkTopologyStrategy"));
            text_map([class].into_iter().chain(named))
        }
    }
}

fn table_rows(view: &View<'_>) -> Vec<Record> {
    stored(view).iter().map(table_row).collect()
}

fn view_rows(view: &View<'_>) -> Vec<Record> {
    let tables = view.snapshot.keyspaces.values().flat_map(|entry| entry.views.values());
    let records = tables.filter_map(|table| {
        let source = table.view_of.as_deref()?;
        let mut record = table_row(&of_table(view.snapshot, table));
        record.retain(|(column, _)| !matches!(*column, "table_name" | "flags"));
        record.extend([
            ("view_name", text(&table.name)),
            ("base_table_id", Value::Uuid(id_of(view.snapshot, &source.base))),
            ("base_table_name", text(&source.base.name)),
            ("include_all_columns", Value::Boolean(source.view.selected.is_none())),
            ("where_clause", text(where_clause(source))),
        ]);
        Some(record)
    });
    records.collect()
}

fn table_row(table: &Described<'_>) -> Record {
    let default_ttl = i32::try_from(table.default_ttl).unwrap_or(i32::MAX);
    let mut record = vec![
        ("keyspace_name", text(table.keyspace)),
        ("table_name", text(table.name)),
        ("comment", text(table.comment)),
        ("default_time_to_live", Value::Int(default_ttl)),
        ("flags", flags(table)),
        ("id", Value::Uuid(table.id)),
        ("speculative_retry", text(table.speculative_retry.to_string())),
    ];
    if let Some(handling) = &table.handling {
        record.push(("conflict", text(handling.conflict.name())));
        record.push(("sloppy_quorum", Value::Boolean(handling.sloppy_quorum)));
    }
    record.append(&mut kept::shown(table.options));
    record
}

/// A table with COMPACT STORAGE and no clustering columns gets the flags of a regular table. With
/// neither `compound` nor `dense`, drivers would hide its regular columns.
fn flags(table: &Described<'_>) -> Value {
    let clustering = table.columns.iter().filter(|column| column.kind == "clustering").count();
    let is_dense = table.is_compact() && clustering > 0;
    let has_counters = table.handling.as_ref().is_some_and(|it| it.conflict.has_counters());
    let flags =
        [("compound", !is_dense || clustering > 1), ("counter", has_counters), ("dense", is_dense)];
    Value::Set(flags.into_iter().filter(|flag| flag.1).map(|flag| text(flag.0)).collect())
}

fn columns(view: &View<'_>) -> Vec<Record> {
    let mut tables = stored(view);
    let views = view.snapshot.keyspaces.values().flat_map(|entry| entry.views.values());
    tables.extend(views.map(|table| of_table(view.snapshot, table)));
    tables.sort_by_key(|table| (table.keyspace, table.name));
    for column in tables.iter_mut().flat_map(|table| &mut table.columns) {
        column.ty = view.type_name(&column.ty);
    }
    column_rows(&tables)
}

/// Returns a row for each column of these tables.
pub(super) fn column_rows(tables: &[Described<'_>]) -> Vec<Record> {
    let rows = |table: &Described<'_>| {
        let mut columns: Vec<_> = table.columns.iter().collect();
        columns.sort_by_key(|column| column.name);
        columns.into_iter().map(|column| column_row(table, column)).collect::<Vec<_>>()
    };
    tables.iter().flat_map(rows).collect()
}

fn column_row(table: &Described<'_>, column: &DescribedColumn<'_>) -> Record {
    vec![
        ("keyspace_name", text(table.keyspace)),
        ("table_name", text(table.name)),
        ("column_name", text(column.name)),
        ("clustering_order", text(column.order)),
        ("column_name_bytes", Value::Blob(column.name.as_bytes().to_vec().into())),
        ("kind", text(column.kind)),
        ("position", Value::Int(column.position)),
        ("type", text(&column.ty)),
    ]
}
