//! Taking backups, and taking in the rows of one.
//!
//! What is asked for here writes to the disks of all nodes, and into all tables. So it is taken from this
//! machine only, like all changes; a node writes into a new folder and nowhere else; and what is long is
//! bounded before it is read.

use std::net::SocketAddr;

use axum::body::Bytes;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use schema::{ClusterMetadata, TableEpoch};
use serde::Deserialize;
use serde_json::json;

use super::http::refuse_stranger;
use super::status::AdminState;
use crate::backup::{BackupRequest, RestoreError, Selection};

/// A piece has about a megabyte, or one row, which may be as long as a frame between nodes.
const PIECE_BYTES_MAX: usize = 64 << 20;

/// What this file answers.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/backup", post(take))
        .route("/api/restore/tables", post(begin))
        .route("/api/restore/rows", post(merge))
        .layer(DefaultBodyLimit::max(PIECE_BYTES_MAX))
}

async fn take(
    State(state): State<AdminState>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    Json(request): Json<BackupRequest>,
) -> Response {
    if let Some(refusal) = refuse_stranger(from) {
        return refusal;
    }
    match state.backups.take(request).await {
        Ok(parts) => Json(json!({ "parts": parts })).into_response(),
        Err(error) => (StatusCode::CONFLICT, format!("{error}\n")).into_response(),
    }
}

/// Which tables of the backup whose metadata are the body.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Tables {
    taken_us: i64,
    keyspace: Option<String>,
    table: Option<String>,
    into: Option<String>,
}

async fn begin(
    State(state): State<AdminState>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    Query(wanted): Query<Tables>,
    metadata: Bytes,
) -> Response {
    if let Some(refusal) = refuse_stranger(from) {
        return refusal;
    }
    let stored = match ClusterMetadata::decode(&metadata) {
        Ok(stored) => stored,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response(),
    };
    let Tables { taken_us, keyspace, table, into } = wanted;
    let selection = Selection { keyspace, table, into };
    match state.restore.begin(&stored, taken_us, &selection).await {
        Ok(tables) => {
            let cluster = state.status().cluster_id;
            Json(json!({ "cluster_id": cluster, "tables": tables })).into_response()
        }
        Err(error) => refused(&error),
    }
}

/// Into which table the rows go that are the body.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rows {
    table: u32,
    epoch: u32,
    /// When they were copied, where that was from the very same table.
    taken_us: Option<i64>,
}

async fn merge(
    State(state): State<AdminState>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    Query(into): Query<Rows>,
    rows: Bytes,
) -> Response {
    if let Some(refusal) = refuse_stranger(from) {
        return refusal;
    }
    let table_epoch = TableEpoch { table: into.table, epoch: into.epoch };
    match state.restore.merge(table_epoch, into.taken_us, rows).await {
        Ok(rows) => Json(json!({ "rows": rows })).into_response(),
        Err(error) => refused(&error),
    }
}

fn refused(error: &RestoreError) -> Response {
    let status =
        if error.is_temporary() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::CONFLICT };
    (status, format!("{error}\n")).into_response()
}
