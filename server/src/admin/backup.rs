//! The backup and restore endpoints.
//!
//! These requests can read all rows, write to the disk of every node and write into every table.
//! They all use POST, so `admin/access` requires a superuser or the admin token. A role with the
//! BACKUP permission may take, list and export backups. Until clients are secured, anonymous
//! callers on the node's own machine are accepted too.

use api::{BackupRequest, FilesRequest, RestoreTargets};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use ring::HostId;
use schema::{ClusterMetadata, TableEpoch, TableId};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use super::audited::Effect;
use super::status::AdminState;
use crate::backup::{BackupError, RestoreError, RestorePlan, Selection, UploadOrder};

/// The limit on a request body. A chunk of restored rows is about 1 MiB, but a single row can be as
/// large as an internode frame.
pub(super) const BODY_BYTES_MAX: usize = 64 << 20;

/// The header with which a sender declares that it can renumber columns.
const RENUMBERS: &str = "starling-renumbers-columns";

/// Returns the backup and restore routes.
pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/backup", post(take))
        .route("/api/backup/list", post(list))
        .route("/api/backup/delete", post(delete))
        .route("/api/backup/export", post(export))
        .route("/api/backup/export/read", post(read))
        .route("/api/backup/export/renew", post(renew))
        .route("/api/backup/export/upload", post(upload))
        .route("/api/backup/export/progress", post(progress))
        .route("/api/backup/export/succeeded", post(succeeded))
        .route("/api/backup/export/release", post(release))
        .route("/api/restore/tables", post(begin))
        .route("/api/restore/rows", post(merge))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}

async fn take(State(state): State<AdminState>, Json(request): Json<BackupRequest>) -> Response {
    respond(state.backups.take(request).await)
}

async fn list(State(state): State<AdminState>, Json(request): Json<FilesRequest>) -> Response {
    respond(state.backups.list(request).await)
}

async fn delete(State(state): State<AdminState>, Json(request): Json<FilesRequest>) -> Response {
    respond(state.backups.delete(request).await)
}

async fn export(State(state): State<AdminState>, Json(request): Json<FilesRequest>) -> Response {
    respond(state.backups.export(request).await)
}

/// The body of `/api/backup/export/read`. The response is the next chunk of the file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Chunk {
    export: Uuid,
    /// The node that has the file.
    host: Uuid,
    /// The index of the file in that node's part.
    file: u32,
    offset: u64,
}

async fn read(State(state): State<AdminState>, Json(chunk): Json<Chunk>) -> Response {
    match state.backups.read(chunk.export, HostId(chunk.host), chunk.file, chunk.offset).await {
        Ok(bytes) => bytes.into_response(),
        Err(error) => failed(&error),
    }
}

/// The body of the requests that renew, watch and release an export.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Lease {
    export: Uuid,
    /// The nodes that have parts in the export.
    hosts: Vec<Uuid>,
}

async fn renew(State(state): State<AdminState>, Json(lease): Json<Lease>) {
    let hosts: Vec<_> = lease.hosts.into_iter().map(HostId).collect();
    state.backups.renew(lease.export, &hosts).await;
}

async fn release(State(state): State<AdminState>, Json(lease): Json<Lease>) {
    let hosts: Vec<_> = lease.hosts.into_iter().map(HostId).collect();
    state.backups.release(lease.export, &hosts).await;
}

/// The query of `/api/backup/export/upload`. The body has the settings for the store, or `null`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Destination {
    export: Uuid,
    /// The nodes that have parts in the export, separated by commas.
    hosts: String,
    url: String,
    /// The limit of each node, in bytes per second.
    rate: Option<u64>,
}

async fn upload(
    State(state): State<AdminState>,
    Query(Destination { export, hosts, url, rate }): Query<Destination>,
    settings: Bytes,
) -> Response {
    let hosts: Result<Vec<_>, _> = hosts.split(',').map(|it| it.parse().map(HostId)).collect();
    // The error of the JSON parser could quote a credential.
    let (Ok(hosts), Ok(settings)) = (hosts, serde_json::from_slice(&settings)) else {
        return (StatusCode::BAD_REQUEST, "invalid hosts or settings\n").into_response();
    };
    let order = UploadOrder { url, rate, settings };
    let effect = Effect(match &order.settings {
        Some(settings) => format!("uploading with the caller's key to {:?}", settings.endpoints()),
        None => "uploading with the nodes' credentials".to_owned(),
    });
    (Extension(effect), respond(state.backups.upload(export, &hosts, order).await)).into_response()
}

async fn progress(State(state): State<AdminState>, Json(lease): Json<Lease>) -> Response {
    let hosts: Vec<_> = lease.hosts.into_iter().map(HostId).collect();
    respond(state.backups.progress(lease.export, &hosts).await)
}

/// The body of `/api/backup/export/succeeded`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Success {
    taken_us: i64,
}

async fn succeeded(State(state): State<AdminState>, Json(success): Json<Success>) {
    state.backups.record_success(success.taken_us).await;
}

fn respond(outcome: Result<impl Serialize, BackupError>) -> Response {
    outcome.map_or_else(|error| failed(&error), |body| Json(body).into_response())
}

fn failed(error: &BackupError) -> Response {
    let status = match error {
        BackupError::Unreachable { .. } => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    };
    (status, format!("{error}\n")).into_response()
}

/// The query of `/api/restore/tables`, which selects the tables to restore. The request body is the
/// backup's metadata.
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
    Query(wanted): Query<Tables>,
    headers: HeaderMap,
    metadata: Bytes,
) -> Response {
    let stored = match ClusterMetadata::decode(&metadata) {
        Ok(stored) => stored,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response(),
    };
    let Tables { taken_us, keyspace, table, into } = wanted;
    let selection = Selection { keyspace, table, into };
    let can_renumber = headers.contains_key(RENUMBERS);
    match state.restore.begin(&stored, taken_us, &selection, can_renumber).await {
        Ok(RestorePlan { tables, warnings }) => {
            let cluster_id = state.status().cluster_id;
            let names =
                tables.iter().map(|it| format!("{}.{} into {}", it.keyspace, it.name, it.into));
            let effect = format!("ready to restore {}", names.collect::<Vec<_>>().join(", "));
            let plan = RestoreTargets { cluster_id, tables, warnings };
            (Extension(Effect(effect)), Json(plan)).into_response()
        }
        Err(error) => refused(&error),
    }
}

/// The query of `/api/restore/rows`, which names the target table. The request body is the rows.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rows {
    table: u32,
    epoch: u32,
    /// When the backup was taken. Set only if the rows are restored into their original table.
    taken_us: Option<i64>,
}

async fn merge(State(state): State<AdminState>, Query(into): Query<Rows>, rows: Bytes) -> Response {
    let table_epoch = TableEpoch { table: into.table, epoch: into.epoch };
    match state.restore.merge(table_epoch, into.taken_us, rows).await {
        Ok(rows) => {
            let snapshot = state.cluster.snapshot();
            let table = snapshot.as_ref().and_then(|it| it.table_by_id(TableId(into.table)));
            let name = table.map_or_else(|| "a dropped table".to_owned(), |it| it.full_name());
            let effect = Effect(format!("restored {rows} rows into {name}"));
            (Extension(effect), Json(json!({ "rows": rows }))).into_response()
        }
        Err(error) => refused(&error),
    }
}

pub(super) fn refused(error: &RestoreError) -> Response {
    let status =
        if error.is_temporary() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::CONFLICT };
    (status, format!("{error}\n")).into_response()
}
