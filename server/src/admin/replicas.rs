//! `GET /api/replicas`: where a row lives, and which versions each node stores.
//!
//! Invariant: the response has no column values, because an open cluster serves GET requests to
//! every client that can reach the admin port.

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use plan::{CopyEntry, NodeCopy};
use serde::Deserialize;
use serde_json::{Value, json};
use wire::ErrorKind;

use super::access::CallerRole;
use super::status::AdminState;
use crate::front::RowReplicas;

/// The query string.
#[derive(Deserialize)]
struct RowName {
    /// The table, as `keyspace.table`.
    table: String,
    /// The key, as comma-separated CQL constants.
    key: String,
}

pub(super) fn routes() -> Router<AdminState> {
    Router::new().route("/api/replicas", get(replicas))
}

async fn replicas(
    State(state): State<AdminState>,
    Extension(CallerRole(role)): Extension<CallerRole>,
    Query(row): Query<RowName>,
) -> Response {
    match state.front.replicas(role.as_ref(), &row.table, &row.key).await {
        Ok(RowReplicas { lookup, nodes, warnings }) => Json(json!({
            "keyspace": lookup.table.keyspace,
            "table": lookup.table.name,
            "conflict": lookup.table.conflict.name(),
            // JavaScript's numbers cannot hold 64 bits.
            "token": lookup.key.token().value().to_string(),
            "partition": lookup.partition.index(),
            "warnings": warnings,
            "nodes": nodes.iter().map(node_json).collect::<Vec<_>>(),
        }))
        .into_response(),
        Err(error) => {
            let status = match error.kind {
                ErrorKind::Unauthorized => StatusCode::FORBIDDEN,
                ErrorKind::IsBootstrapping => StatusCode::SERVICE_UNAVAILABLE,
                _ => StatusCode::BAD_REQUEST,
            };
            (status, format!("{}\n", error.message)).into_response()
        }
    }
}

fn node_json(node: &NodeCopy) -> Value {
    let without_values = |entries: &[CopyEntry], name: &str| -> Vec<Value> {
        entries.iter().map(|it| json!({ name: it.name, "written_us": it.written_us })).collect()
    };
    json!({
        "node": node.name,
        "host": node.host,
        "address": node.address,
        "role": node.role,
        "state": node.state,
        "stands_in_for": node.stands_in_for,
        "copy": node.copy,
        "bytes": node.bytes,
        "digest": node.digest,
        "hints_for": node.hints_for,
        "version_vector": node.content.version_vector,
        "versions": without_values(&node.content.versions, "dot"),
        "cells": without_values(&node.content.cells, "column"),
        "deleted_us": node.content.deleted_us,
        "omitted": node.content.omitted,
    })
}
