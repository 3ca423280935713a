//! The keyspaces that drivers treat as virtual.
//!
//! `system_virtual_schema` lists them. `system_views.tables` shows the table options that only
//! Starling has. The other `system_views` tables are in `views` and `activity`.

use types::Value;

use super::describe::virtuals;
use super::system_schema::{COLUMNS, column_rows};
use super::table::{
    Record, Rows, SystemTable, View, appended, clustering, partition, regular, text,
};

pub(super) const VIEWS: &[SystemTable] = &[SystemTable {
    keyspace: "system_views",
    name: "tables",
    comment: "conflict mode and sloppy quorum of each table",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("table_name", "text"),
        regular("conflict", "text"),
        regular("sloppy_quorum", "boolean"),
        appended("conditional_only", "boolean"),
    ],
    rows: Rows::Of(conflict_modes),
}];

pub(super) const SCHEMA: &[SystemTable] = &[
    SystemTable {
        keyspace: "system_virtual_schema",
        name: "columns",
        comment: "virtual column definitions",
        columns: COLUMNS,
        rows: Rows::Of(|view| column_rows(&virtuals(view))),
    },
    SystemTable {
        keyspace: "system_virtual_schema",
        name: "keyspaces",
        comment: "virtual keyspace definitions",
        columns: &[partition("keyspace_name", "text")],
        rows: Rows::Of(keyspaces),
    },
    SystemTable {
        keyspace: "system_virtual_schema",
        name: "tables",
        comment: "virtual table definitions",
        columns: &[
            partition("keyspace_name", "text"),
            clustering("table_name", "text"),
            regular("comment", "text"),
        ],
        rows: Rows::Of(table_rows),
    },
];

fn conflict_modes(view: &View<'_>) -> Vec<Record> {
    let tables = view.snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
    let record = |table: &schema::Table| {
        vec![
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("conflict", text(table.conflict.name())),
            ("sloppy_quorum", Value::Boolean(table.sloppy_quorum)),
            ("conditional_only", Value::Boolean(table.is_conditional_only())),
        ]
    };
    tables.map(|table| record(table)).collect()
}

fn keyspaces(view: &View<'_>) -> Vec<Record> {
    let mut names: Vec<_> = virtuals(view).iter().map(|table| table.keyspace.to_owned()).collect();
    names.dedup();
    names.into_iter().map(|name| vec![("keyspace_name", text(name))]).collect()
}

fn table_rows(view: &View<'_>) -> Vec<Record> {
    let record = |table: &super::describe::Described<'_>| {
        vec![
            ("keyspace_name", text(table.keyspace)),
            ("table_name", text(table.name)),
            ("comment", text(table.comment)),
        ]
    };
    virtuals(view).iter().map(record).collect()
}
