//! The backup endpoints. Those of a restore are in [`super::restore`].
//!
//! These requests can read all rows, write to the disk of every node and write into every table.
//! They all use POST, so `admin/access` requires a superuser or the admin token. A role with the
//! BACKUP permission may take, list and export backups. Until clients are secured, anonymous
//! callers on the node's own machine are accepted too.

use api::{BackupFailure, BackupRequest, FilesRequest};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use ring::HostId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::audited::Effect;
use super::status::AdminState;
use crate::backup::{BackupError, UploadOrder};

/// The limit on a request body. A chunk of restored rows is about 1 MiB, but a single row can be as
/// large as an internode frame.
pub(super) const BODY_BYTES_MAX: usize = 64 << 20;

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
        .route("/api/backup/export/failed", post(record_failure))
        .merge(super::restore::routes())
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}

async fn take(State(state): State<AdminState>, Json(request): Json<BackupRequest>) -> Response {
    attempt(&state, !request.this_node, state.backups.take(request)).await
}

async fn list(State(state): State<AdminState>, Json(request): Json<FilesRequest>) -> Response {
    respond(state.backups.list(request).await)
}

async fn delete(State(state): State<AdminState>, Json(request): Json<FilesRequest>) -> Response {
    respond(state.backups.delete(request).await)
}

async fn export(State(state): State<AdminState>, Json(request): Json<FilesRequest>) -> Response {
    let is_recorded = !request.this_node && request.folder.is_none();
    attempt(&state, is_recorded, state.backups.export(request)).await
}

/// Responds with the outcome of `work`. It is recorded if it takes a new backup of the cluster.
async fn attempt<T: Serialize>(
    state: &AdminState,
    is_recorded: bool,
    work: impl Future<Output = Result<T, BackupError>>,
) -> Response {
    if is_recorded {
        state.backups.record_attempt("backup started".to_owned()).await;
    }
    let outcome = work.await;
    if let Some(error) = outcome.as_ref().err()
        && is_recorded
    {
        state.backups.record_attempt(format!("backup failed: {error}")).await;
    }
    respond(outcome)
}

async fn record_failure(State(state): State<AdminState>, Json(failure): Json<BackupFailure>) {
    state.backups.record_attempt(format!("backup failed: {}", failure.error)).await;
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
    /// Whether the body is a list of the settings and the key of the repository.
    #[serde(default)]
    encrypted: bool,
}

async fn upload(
    State(state): State<AdminState>,
    Query(Destination { export, hosts, url, rate, encrypted }): Query<Destination>,
    body: Bytes,
) -> Response {
    let hosts: Result<Vec<_>, _> = hosts.split(',').map(|it| it.parse().map(HostId)).collect();
    let secrets = if encrypted {
        serde_json::from_slice(&body).map(|(settings, key)| (settings, Some(key)))
    } else {
        serde_json::from_slice(&body).map(|settings| (settings, None))
    };
    // The error of the JSON parser could quote a credential.
    let (Ok(hosts), Ok((settings, key))) = (hosts, secrets) else {
        return (StatusCode::BAD_REQUEST, "invalid hosts or settings\n").into_response();
    };
    let order = UploadOrder { url, rate, settings, key };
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
