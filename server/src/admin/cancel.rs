//! `POST /api/cancel`: stops a running statement, on whichever node coordinates it.

use api::Cancelled;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::status::AdminState;
use crate::front::Cancellation;

/// The id is the one in `system_views.statements`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cancel {
    id: String,
}

pub(super) async fn serve(State(state): State<AdminState>, Json(asked): Json<Cancel>) -> Response {
    let gathered = state.reports.gather::<Cancellation>(&asked.id).await;
    match gathered.reports.iter().find(|(_, report)| *report != Cancellation::Unknown) {
        Some((member, Cancellation::Cancelled)) => {
            Json(Cancelled { id: asked.id, node: member.internode }).into_response()
        }
        Some(_) => {
            let why = "this statement cannot be cancelled: it ends within its timeout\n";
            (StatusCode::CONFLICT, why).into_response()
        }
        None => {
            let missing = gathered.warning().map(|it| format!(". {it}")).unwrap_or_default();
            let why = format!("no statement with this id is running{missing}\n");
            (StatusCode::NOT_FOUND, why).into_response()
        }
    }
}
