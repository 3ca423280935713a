//! The endpoints that list, read and delete the rows of truncated and dropped tables.

use api::{DeleteDroppedRequest, DroppedMetadataRequest, DroppedRowsRequest};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use ring::StoreId;
use schema::TableEpoch;

use super::audited::Effect;
use super::status::AdminState;
use crate::backup::DroppedError;

pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/dropped", get(list))
        .route("/api/dropped/metadata", post(metadata))
        .route("/api/dropped/rows", post(rows))
        .route("/api/dropped/delete", post(delete))
}

async fn list(State(state): State<AdminState>) -> Response {
    state.dropped.list().await.map(Json).map_err(|error| refused(&error)).into_response()
}

async fn metadata(
    State(state): State<AdminState>,
    Json(request): Json<DroppedMetadataRequest>,
) -> Response {
    let metadata = state.dropped.metadata(request.number).await;
    metadata.map(|value| value.encode()).map_err(|error| refused(&error)).into_response()
}

async fn rows(
    State(state): State<AdminState>,
    Json(request): Json<DroppedRowsRequest>,
) -> Response {
    let DroppedRowsRequest { table, epoch, stores, from, columns } = request;
    let stores: Result<Vec<StoreId>, _> = stores.iter().map(|store| store.parse()).collect();
    let Some(stores) = stores.ok().filter(|stores| !stores.is_empty()) else {
        let why = "expected at least one store id, each of 32 hexadecimal digits\n";
        return (StatusCode::BAD_REQUEST, why).into_response();
    };
    let dropped = state.dropped;
    // The merge must not block a request thread.
    let page = state.upkeep.spawn(async move {
        let table_epoch = TableEpoch { table, epoch };
        let page = dropped.page(table_epoch, &stores, from.as_deref(), columns.as_ref()).await?;
        Ok((page.count, page.encode()))
    });
    match page.await.unwrap_or(Err(DroppedError::NotReady)) {
        Ok((count, body)) => {
            let effect = Effect(format!("read {count} dropped rows of table id {table}"));
            (Extension(effect), body).into_response()
        }
        Err(error) => refused(&error),
    }
}

async fn delete(
    State(state): State<AdminState>,
    Json(request): Json<DeleteDroppedRequest>,
) -> Response {
    if state.cluster.snapshot().is_none() {
        return refused(&DroppedError::NotReady);
    }
    let deleted = state.dropped.delete(request.table).await;
    let effect = Effect(format!("deleted the dropped rows of [{}]", deleted.tables.join(", ")));
    (Extension(effect), Json(deleted)).into_response()
}

fn refused(error: &DroppedError) -> Response {
    let status = match error {
        DroppedError::Unknown { .. } => StatusCode::NOT_FOUND,
        _ if error.is_temporary() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    };
    (status, format!("{error}\n")).into_response()
}
