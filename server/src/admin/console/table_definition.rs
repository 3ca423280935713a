//! `/api/console/tables/{keyspace}/{table}`: a table's columns and key.
//!
//! Every role may read the whole schema with CQL, so the access check of the port is sufficient.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use schema::{Column, ColumnKind};
use serde::Serialize;
use types::Order;

use crate::admin::status::AdminState;

#[derive(Serialize)]
struct Definition<'a> {
    keyspace: &'a str,
    table: &'a str,
    conflict: &'static str,
    /// The partition key in order, then the clustering key in order, then the other columns.
    columns: Vec<ColumnRow<'a>>,
}

/// A column in the words of `system_schema.columns`.
#[derive(Serialize)]
struct ColumnRow<'a> {
    name: &'a str,
    r#type: String,
    kind: &'static str,
    clustering_order: &'static str,
}

pub(super) async fn serve(
    State(state): State<AdminState>,
    Path((keyspace, name)): Path<(String, String)>,
) -> Response {
    let snapshot = state.cluster.snapshot();
    let Some(table) = snapshot.as_ref().and_then(|known| known.table(&keyspace, &name)) else {
        return (StatusCode::NOT_FOUND, format!("there is no table {keyspace}.{name}\n"))
            .into_response();
    };
    let definition = Definition {
        keyspace: &table.keyspace,
        table: &table.name,
        conflict: table.conflict.name(),
        columns: table.columns.iter().map(row).collect(),
    };
    Json(definition).into_response()
}

fn row(column: &Column) -> ColumnRow<'_> {
    let (kind, clustering_order) = match column.kind {
        ColumnKind::Partition(_) => ("partition_key", "none"),
        ColumnKind::Clustering(_, Order::Ascending) => ("clustering", "asc"),
        ColumnKind::Clustering(_, Order::Descending) => ("clustering", "desc"),
        ColumnKind::Static => ("static", "none"),
        ColumnKind::Regular => ("regular", "none"),
    };
    ColumnRow { name: &column.name, r#type: column.ty.to_string(), kind, clustering_order }
}
