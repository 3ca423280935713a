//! `/api/erase`: begins an erasure, and shows how far each member is.

use api::{EraseRequest, EraseStatus};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};

use super::audited::Effect;
use super::status::AdminState;
use crate::upkeep::reclaim::erase::EraseRefusal;

pub(super) fn routes() -> Router<AdminState> {
    Router::new().route("/api/erase", get(show).post(begin))
}

async fn show(State(state): State<AdminState>) -> Json<EraseStatus> {
    Json(state.eraser.status().await)
}

async fn begin(State(state): State<AdminState>, Json(request): Json<EraseRequest>) -> Response {
    match state.eraser.begin(request.table).await {
        Ok(started) => {
            let number = started.erasure.number;
            let outcome = if started.is_new { "has begun" } else { "is unfinished" };
            let effect = Effect(format!("erasure {number} {outcome}"));
            (Extension(effect), Json(started)).into_response()
        }
        Err(refusal) => {
            let status = match refusal {
                EraseRefusal::NoTable(..) => StatusCode::NOT_FOUND,
                EraseRefusal::NotReady => StatusCode::SERVICE_UNAVAILABLE,
                EraseRefusal::NotUpgraded | EraseRefusal::Missing(_) => StatusCode::CONFLICT,
            };
            (status, format!("{refusal}\n")).into_response()
        }
    }
}
