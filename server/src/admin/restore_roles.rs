//! The endpoints that restore roles and grants. They are closed to anonymous callers.

use api::ReturnedGrant;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};

use super::audited::Effect;
use super::backup::BODY_BYTES_MAX;
use super::restore::{StoredMetadata, refused};
use super::status::AdminState;
use crate::backup::Selection;

pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/restore/roles/check", post(check))
        .route("/api/restore/roles", post(restore))
        .route("/api/restore/roles/grant", post(grant))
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
    StoredMetadata(stored): StoredMetadata,
) -> Response {
    match state.restore.roles(&stored, &selection).await {
        Ok(report) => {
            let effect = Effect(format!("created the roles [{}]", report.roles.join(", ")));
            (Extension(effect), Json(report)).into_response()
        }
        Err(error) => refused(&error),
    }
}

/// Returns one grant, so that no request outlasts its timeout. The request body is the backup's
/// metadata.
async fn grant(
    State(state): State<AdminState>,
    Query(selection): Query<Selection>,
    StoredMetadata(stored): StoredMetadata,
) -> Response {
    match state.restore.return_grant(&stored, &selection).await {
        Ok(statement) => {
            let effect = Effect(statement.as_deref().unwrap_or("no grant is due").to_owned());
            (Extension(effect), Json(ReturnedGrant { statement })).into_response()
        }
        Err(error) => refused(&error),
    }
}
