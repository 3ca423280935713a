//! The endpoints of `starling restore --roles`.

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use schema::ClusterMetadata;

use super::audited::Effect;
use super::backup::BODY_BYTES_MAX;
use super::restore::refused;
use super::status::AdminState;
use crate::backup::Selection;

pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/restore/roles/check", post(check))
        .route("/api/restore/roles", post(restore))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}

/// The command asks this first, so that it sends no password hash to a cluster that is not secured.
async fn check(State(state): State<AdminState>) -> Response {
    state.restore.require_roles().map_err(|error| refused(&error)).into_response()
}

/// The request body is the backup's metadata, with the password hashes.
async fn restore(
    State(state): State<AdminState>,
    Query(selection): Query<Selection>,
    metadata: Bytes,
) -> Response {
    let stored = match ClusterMetadata::decode(&metadata) {
        Ok(stored) => stored,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response(),
    };
    match state.restore.roles(&stored, &selection).await {
        Ok(report) => {
            let effect = Effect(format!("created the roles [{}]", report.roles.join(", ")));
            (Extension(effect), Json(report)).into_response()
        }
        Err(error) => refused(&error),
    }
}
