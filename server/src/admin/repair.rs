//! The anti-entropy endpoints: start a repair round, report its progress, and list this replica's
//! Merkle roots.

use api::{RepairStatus, RoundRequest, RoundStarted};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use ring::Token;
use schema::{Order, PartitionPrefix, TableEpoch};
use serde::Deserialize;
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

use super::status::AdminState;
use crate::faults::plant;
use crate::store::engine::{Batch, Durability, EngineError, Family};
use crate::upkeep::anti_entropy::RoundRefusal;

/// Returns the repair routes.
pub(super) fn routes(state: &AdminState) -> Router<AdminState> {
    let routes = Router::new()
        .route("/api/repair", get(show).post(ask))
        .route("/api/repair/pairs", get(pairs))
        .route("/api/digests", get(digests));
    plant!(state.faults, ForgetRows, return routes.route("/api/testing/forget", post(forget)));
    routes
}

/// The query of `GET /api/repair`.
#[derive(Debug, Deserialize)]
struct Shown {
    /// `false` leaves out the history, which has an entry per table, peer and ring partition.
    exchanges: Option<bool>,
    /// The id of a recent round to show instead of the last one.
    round: Option<u64>,
}

/// The query of `GET /api/repair/pairs`.
#[derive(Debug, Deserialize)]
struct PairsQuery {
    /// A table, as `keyspace.table`. `None` means all tables.
    table: Option<String>,
}

/// Serves `system_views.repair_pairs`, for one table or all.
async fn pairs(State(state): State<AdminState>, Query(query): Query<PairsQuery>) -> Response {
    let mut filters = Vec::new();
    if let Some(name) = &query.table {
        let snapshot = state.cluster.snapshot();
        let table = name.split_once('.').and_then(|(of, it)| snapshot.as_ref()?.table(of, it));
        let Some(table) = table else {
            let why = format!("there is no table {name}: expected KEYSPACE.TABLE\n");
            return (StatusCode::NOT_FOUND, why).into_response();
        };
        filters.push(("keyspace_name".to_owned(), vec![table.keyspace.clone()]));
        filters.push(("table_name".to_owned(), vec![table.name.clone()]));
    }
    match state.front.view_where("repair_pairs", &filters, None).await {
        Ok(view) => Json(view).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
    }
}

async fn show(State(state): State<AdminState>, Query(shown): Query<Shown>) -> Response {
    let all = &state.anti_entropy;
    let round = shown.round.map_or_else(|| all.last_round(), |id| all.round_numbered(id));
    let mut body = json!(RepairStatus { round });
    if shown.exchanges != Some(false) {
        body["exchanges"] = json!(all.exchanges_by_partition());
    }
    Json(body).into_response()
}

async fn digests(State(state): State<AdminState>) -> Response {
    let scan = state.upkeep.spawn(async move { state.anti_entropy.roots().await });
    match AbortOnDropHandle::new(scan).await {
        Ok(tables) => Json(json!({ "tables": tables })).into_response(),
        Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

async fn ask(State(state): State<AdminState>, Json(request): Json<RoundRequest>) -> Response {
    match state.anti_entropy.ask_round(request) {
        Ok(round) => Json(RoundStarted { round }).into_response(),
        Err(refusal) => {
            let status = match refusal {
                RoundRefusal::NoTable { .. } => StatusCode::NOT_FOUND,
                RoundRefusal::Busy | RoundRefusal::Fenced => StatusCode::CONFLICT,
            };
            (status, format!("{refusal}\n")).into_response()
        }
    }
}

/// The body of `/api/testing/forget`: CQL partitions that a test deletes to simulate silent data
/// loss.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Forget {
    keyspace: String,
    table: String,
    /// Serialized partition keys, in hexadecimal.
    keys: Vec<String>,
    /// The number of rows to delete from the start of each CQL partition.
    rows_each: usize,
}

async fn forget(State(state): State<AdminState>, Json(asked): Json<Forget>) -> Response {
    let snapshot = state.cluster.snapshot();
    let table = snapshot.as_ref().and_then(|it| it.table(&asked.keyspace, &asked.table));
    let keys: Option<Vec<_>> = asked.keys.iter().map(|digits| hex::decode(digits).ok()).collect();
    let (Some(table), Some(keys)) = (table, keys) else {
        return (StatusCode::BAD_REQUEST, "unknown table or invalid keys\n").into_response();
    };
    let table_epoch = table.table_epoch();
    match remove(&state, table_epoch, &keys, asked.rows_each) {
        Ok(rows) => Json(json!({ "rows": rows })).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

/// Deletes rows directly in the engine. This bypasses the commit loop, so cached digests are not
/// invalidated.
fn remove(
    state: &AdminState,
    table_epoch: TableEpoch,
    keys: &[Vec<u8>],
    rows_each: usize,
) -> Result<usize, EngineError> {
    let mut batch = Batch::default();
    for key in keys {
        let range = PartitionPrefix::new(table_epoch, Token::of_key(key), key).range();
        for (row, _) in state.engine.rows(Family::Rows, &range, Order::Forward, rows_each)? {
            batch.delete(Family::Rows, row);
        }
    }
    state.engine.commit(&batch, Durability::Synced)?;
    Ok(batch.len())
}
