//! The routes of the admin port.

use std::sync::Arc;
use std::time::Duration;

use api::{AdoptMetadata, ReformSeeds, ReplaceSeed, Ring, ViewList, ViewSummary};
use axum::Extension;
use axum::Json;
use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use ring::{HostId, StoreId};
use schema::{Leaving, MetadataChange};
use serde_json::json;

use super::access::{CallerRole, check_access};
use super::console::Console;
use super::guard::guard_browsers;
use super::metrics::render;
use super::status::AdminState;
use crate::clock::{Clock, SystemClock};
use crate::register::MetadataCache;

/// The timeout for a metadata change that an operator requests.
pub(super) const CHANGE_WAIT: Duration = Duration::from_secs(10);

/// Returns all routes, behind the browser guard and the access check.
pub(super) fn router(state: AdminState, console: Console) -> Router {
    let guard = middleware::from_fn_with_state(Arc::clone(&state.names), guard_browsers);
    Router::new()
        .route("/api/view", get(list_views))
        .route("/api/view/{name}", get(view))
        .route("/live", get(async || "alive\n"))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .route("/api/status", get(status))
        .route("/api/ring", get(ring))
        .route("/api/epochs", get(epochs))
        .route("/api/hints", get(super::hints::serve))
        .route("/api/cancel", post(super::cancel::serve))
        .route("/api/seed/replace", post(replace_seed))
        .route("/api/seed/reform", post(reform_seeds))
        .route("/api/seed/adopt", post(adopt_metadata))
        .route("/api/seed/discard", post(discard_kept_tables))
        .merge(super::repair::routes(&state))
        .merge(console.routes())
        .merge(super::erase::routes())
        .merge(super::members::routes())
        .merge(super::replicas::routes())
        .merge(super::backup::routes())
        .merge(super::dropped::routes())
        .merge(super::restore_roles::routes())
        .merge(super::secure::routes())
        .merge(super::sessions::routes())
        .layer(middleware::from_fn_with_state(state.clone(), check_access))
        .layer(guard)
        .with_state(state)
}

async fn ready(State(state): State<AdminState>) -> Response {
    if let Some(why) = state.unready_reason() {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response();
    }
    let snapshot = state.cluster.snapshot();
    match state.remark(snapshot.as_deref()) {
        Some(remark) => format!("ready: {remark}\n").into_response(),
        None => "ready\n".into_response(),
    }
}

async fn status(State(state): State<AdminState>) -> Response {
    Json(state.status_with_obstacles().await).into_response()
}

/// Lists the tables of `system_views`.
async fn list_views() -> Response {
    let mut views: Vec<_> = plan::views().map(|(name, about, _)| (name, about)).collect();
    views.sort_unstable();
    let views =
        views.iter().map(|&(name, about)| ViewSummary { name: name.into(), about: about.into() });
    Json(ViewList { views: views.collect() }).into_response()
}

async fn view(
    State(state): State<AdminState>,
    Extension(CallerRole(role)): Extension<CallerRole>,
    Path(name): Path<String>,
) -> Response {
    match state.front.view(&name, role.as_ref()).await {
        Ok(Some(view)) => Json(view).into_response(),
        Ok(None) => {
            let why = "there is no such view: GET /api/view lists them\n";
            (StatusCode::NOT_FOUND, why).into_response()
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
    }
}

async fn metrics(State(state): State<AdminState>) -> Response {
    let kind = [("content-type", "application/openmetrics-text; version=1.0.0; charset=utf-8")];
    (kind, render(&state).await).into_response()
}

async fn ring(State(state): State<AdminState>) -> Response {
    Json(Ring { partitions: state.ring() }).into_response()
}

async fn epochs(State(state): State<AdminState>) -> Response {
    match MetadataCache::history(state.engine.as_ref()) {
        Ok(records) => Json(json!({ "epochs": records })).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

async fn replace_seed(State(state): State<AdminState>, Json(asked): Json<ReplaceSeed>) -> Response {
    let (Ok(old), Ok(new)) = (asked.old.parse(), asked.new.parse()) else {
        return malformed();
    };
    let deadline = SystemClock.now() + CHANGE_WAIT;
    let lost = lost_member(&state, old, new);
    let outcome =
        state.proposals.propose(MetadataChange::ReplaceAcceptor { old, new }, deadline).await;
    if let (Ok(_), Some(host)) = (&outcome, lost) {
        // The old member has lost its rows as well as its vote.
        let leaving = Some(Leaving::Lost { accepts_loss: false });
        let change = MetadataChange::SetLeaving { host, leaving };
        if let Err(error) = state.proposals.propose(change, deadline).await {
            let why = format!(
                "the vote has moved, but `starling remove {host}` must still remove the old node: \
                 {error}\n"
            );
            return (StatusCode::CONFLICT, why).into_response();
        }
    }
    changed(&state, outcome)
}

/// Returns the member that owned the lost store `old`, if a different member with store `new` now
/// has its address. The old member then cannot return.
fn lost_member(state: &AdminState, old: StoreId, new: StoreId) -> Option<HostId> {
    let snapshot = state.cluster.snapshot()?;
    let member_of = |store| snapshot.value.members.iter().find(|member| member.store == store);
    let (old, new) = (member_of(old)?, member_of(new)?);
    (old.host != new.host && old.internode == new.internode).then_some(old.host)
}

async fn reform_seeds(State(state): State<AdminState>, Json(asked): Json<ReformSeeds>) -> Response {
    let stores: Result<Vec<StoreId>, _> = asked.stores.iter().map(|store| store.parse()).collect();
    let Ok(stores) = stores else {
        return malformed();
    };
    let listed = asked.stores.join(",");
    tracing::warn!(stores = %listed, "replacing all seeds, as an operator asked (seed reform)");
    let deadline = SystemClock.now() + CHANGE_WAIT;
    changed(&state, state.proposals.reform(&stores, deadline).await)
}

async fn adopt_metadata(
    State(state): State<AdminState>,
    Json(asked): Json<AdoptMetadata>,
) -> Response {
    changed(&state, state.proposals.metadata_cache().adopt(&asked.id).await)
}

async fn discard_kept_tables(State(state): State<AdminState>) -> Response {
    let cache = Arc::clone(state.proposals.metadata_cache());
    match state.upkeep.spawn(async move { cache.discard_kept() }).await {
        Ok(outcome) => changed(&state, outcome),
        failed => changed(&state, failed),
    }
}

fn malformed() -> Response {
    let why = "a store id has 32 hexadecimal digits\n";
    (StatusCode::BAD_REQUEST, why).into_response()
}

fn changed<T>(state: &AdminState, outcome: Result<T, impl std::fmt::Display>) -> Response {
    match outcome {
        Ok(_) => Json(state.status()).into_response(),
        Err(error) => (StatusCode::CONFLICT, format!("{error}\n")).into_response(),
    }
}
