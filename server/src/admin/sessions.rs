//! `starling sessions`: lists and ends the CQL connections of a role on all nodes.
//!
//! Sessions end by a change of the metadata. A node that is cut off therefore ends them as soon as
//! it is reachable again.

use std::time::Duration;

use api::{EndedSessions, View};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use schema::MetadataChange;
use schema::access::{AccessError, SecureStep};
use serde::Deserialize;

use super::http::CHANGE_WAIT;
use super::status::AdminState;

/// How long the members have to confirm that they have the change.
const CONFIRM_WAIT: Duration = Duration::from_secs(2);

type Outcome<T> = Result<Json<T>, (StatusCode, String)>;

/// The query of `GET /api/sessions`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    role: Option<String>,
}

/// The body of `POST /api/sessions/end`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EndRequest {
    role: String,
}

pub(super) fn routes() -> Router<AdminState> {
    Router::new().route("/api/sessions", get(list)).route("/api/sessions/end", post(end))
}

async fn list(State(state): State<AdminState>, Query(query): Query<ListQuery>) -> Outcome<View> {
    sessions_of(&state, query.role).await.map(Json)
}

async fn end(
    State(state): State<AdminState>,
    Json(EndRequest { role }): Json<EndRequest>,
) -> Outcome<EndedSessions> {
    // This node may lag, so only the register decides whether the role exists.
    let sessions = sessions_of(&state, Some(role.clone())).await.map_or(0, |it| it.rows.len());
    let change = MetadataChange::Secure(SecureStep::EndSessions { role: role.clone() });
    let proposed = state.proposals.propose(change, state.clock.now() + CHANGE_WAIT).await;
    proposed.map_err(|error| (StatusCode::CONFLICT, format!("{error}\n")))?;
    let spread = state.proposals.spread(state.cluster.epoch(), state.clock.now() + CONFIRM_WAIT);
    let warning = spread.await.err().zip(state.cluster.snapshot()).map(|(lacking, snapshot)| {
        let nodes = snapshot.node_names(lacking);
        format!("no confirmation from {nodes}: the sessions there end when the change arrives")
    });
    let warnings = Vec::from_iter(warning);
    Ok(Json(EndedSessions { role, sessions, warnings }))
}

async fn sessions_of(
    state: &AdminState,
    role: Option<String>,
) -> Result<View, (StatusCode, String)> {
    if let (Some(role), Some(snapshot)) = (role.clone(), state.cluster.snapshot())
        && !snapshot.value.access.roles.contains_key(&role)
    {
        return Err((StatusCode::NOT_FOUND, format!("{}\n", AccessError::NoRole { role })));
    }
    let filters = Vec::from_iter(role.map(|role| ("username".to_owned(), vec![role])));
    let view = state.front.view_where("cluster_clients", &filters, None).await;
    let view = view.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")))?;
    Ok(view.expect("cluster_clients is a view"))
}
