//! The endpoints that restore tables and rows.

use std::sync::Arc;

use api::{RestoreOutcome, RestoreTarget, RestoreTargets};
use async_trait::async_trait;
use axum::body::Bytes;
use axum::extract::{FromRequest, Query, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use schema::{ClusterMetadata, Order, TableEpoch, TableId};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::audited::Effect;
use super::status::AdminState;
use super::views::Views;
use crate::backup::{RestoreError, RestorePlan, Selection};
use crate::cluster::EventKind;
use crate::reports::{MissingMember, MissingReason, Report, Reporter};
use crate::store::engine::Family;

/// The header with which a sender declares that it can renumber columns.
const RENUMBERS: &str = "starling-renumbers-columns";

/// The limit of an event's subject. It exceeds the longest name of a table.
const SUBJECT_CHARS_MAX: usize = 300;

/// The ids of the queried tables of which a node has rows or tombstones.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OccupiedTables(Vec<u32>);

impl Report for OccupiedTables {
    const NAME: &'static str = "occupied/1";

    /// Table ids and table epochs.
    type Query = Vec<(u32, u32)>;
}

#[async_trait]
impl Reporter<OccupiedTables> for Views {
    async fn report(&self, tables: Vec<(u32, u32)>) -> Result<OccupiedTables, String> {
        let engine = Arc::clone(&self.engine);
        let occupied = move |(table, epoch)| {
            let range = TableEpoch { table, epoch }.range();
            let first = engine.rows(Family::Rows, &range, Order::Forward, 1);
            (!first.is_ok_and(|rows| rows.is_empty())).then_some(table)
        };
        let read = move || OccupiedTables(tables.into_iter().filter_map(occupied).collect());
        tokio::task::spawn_blocking(read).await.map_err(|error| error.to_string())
    }
}

/// A request body with the cluster metadata of a backup.
pub(super) struct StoredMetadata(pub(super) ClusterMetadata);

impl FromRequest<AdminState> for StoredMetadata {
    type Rejection = Response;

    async fn from_request(request: Request, state: &AdminState) -> Result<Self, Response> {
        let body = Bytes::from_request(request, state).await;
        let stored = ClusterMetadata::decode(&body.map_err(IntoResponse::into_response)?);
        let invalid = |error| (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response();
        stored.map(Self).map_err(invalid)
    }
}

pub(super) fn routes() -> Router<AdminState> {
    Router::new()
        .route("/api/restore/tables/check", post(check))
        .route("/api/restore/tables", post(begin))
        .route("/api/restore/rows", post(merge))
        .route("/api/restore/ended", post(end))
}

/// Reports which targets have data, and changes nothing. The request body is the backup's metadata.
async fn check(
    State(state): State<AdminState>,
    Query(selection): Query<Selection>,
    StoredMetadata(stored): StoredMetadata,
) -> Response {
    match state.restore.existing_targets(&stored, &selection) {
        Ok(tables) => Json(with_occupied(&state, &stored, tables, u32::MAX).await).into_response(),
        Err(error) => refused(&error),
    }
}

/// The query of `/api/restore/tables`, which selects the tables to restore. The request body is the
/// backup's metadata.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Tables {
    /// The command sends it for nodes of 0.1.7. This node checks the age with each page of rows.
    #[serde(rename = "taken_us")]
    _taken_us: i64,
    keyspace: Option<String>,
    table: Option<String>,
    into: Option<String>,
}

async fn begin(
    State(state): State<AdminState>,
    Query(wanted): Query<Tables>,
    headers: HeaderMap,
    StoredMetadata(stored): StoredMetadata,
) -> Response {
    let Tables { keyspace, table, into, .. } = wanted;
    let selection = Selection { keyspace, table, into };
    let first_new = state.cluster.snapshot().map_or(0, |it| it.value.schema.next_table);
    match state.restore.begin(&stored, &selection).await {
        // Such a sender would store values under the ids of other columns.
        Ok(plan)
            if !headers.contains_key(RENUMBERS)
                && plan.tables.iter().any(|table| table.columns.is_some()) =>
        {
            let refusal = "a table has other column ids than in the backup: use a newer \
                           `starling restore`\n";
            (StatusCode::CONFLICT, refusal).into_response()
        }
        Ok(RestorePlan { tables, warnings, grants_due, roles_missing }) => {
            let names =
                tables.iter().map(|it| format!("{}.{} into {}", it.keyspace, it.name, it.into));
            let effect = format!("ready to restore {}", names.collect::<Vec<_>>().join(", "));
            note_event(&state, &RestoreTarget::subject(&tables), "restore started".to_owned());
            let mut plan = with_occupied(&state, &stored, tables, first_new).await;
            plan.warnings.extend(warnings);
            plan.grants_due = grants_due;
            plan.roles_missing = Some(roles_missing);
            (Extension(Effect(effect)), Json(plan)).into_response()
        }
        Err(error) => refused(&error),
    }
}

/// Finds the tables that have data, among those with an id below `first_new`. All may have some if
/// a live node does not report.
async fn with_occupied(
    state: &AdminState,
    stored: &ClusterMetadata,
    tables: Vec<RestoreTarget>,
    first_new: u32,
) -> RestoreTargets {
    let existing = tables.iter().filter(|to| to.table < first_new);
    let existing: Vec<_> = existing.map(|to| (to.table, to.epoch)).collect();
    let gathered = state.reports.gather::<OccupiedTables>(&existing).await;
    let silent = gathered.missing.iter().find(|member| member.reason != MissingReason::Down);
    let silent = silent.filter(|_| !existing.is_empty());
    let warning = |member: &MissingMember| {
        format!("{member} has not reported, so all existing tables count as having rows")
    };
    let is_reported = |id: &u32| gathered.reports.iter().any(|(_, report)| report.0.contains(id));
    let ids = existing.iter().map(|(id, _)| *id);
    let snapshot = state.cluster.snapshot();
    let is_conditional_only = |id: &u32| {
        let table = snapshot.as_ref().and_then(|it| it.table_by_id(TableId(*id)));
        table.is_some_and(|table| table.is_conditional_only())
    };
    RestoreTargets {
        cluster_id: state.status().cluster_id,
        conditional_only: tables.iter().map(|to| to.table).filter(is_conditional_only).collect(),
        tables,
        warnings: silent.into_iter().map(warning).collect(),
        occupied: ids.filter(|id| silent.is_some() || is_reported(id)).collect(),
        with_transactions: stored.decision_groups.keyspaces().map(str::to_owned).collect(),
        ..RestoreTargets::default()
    }
}

async fn end(State(state): State<AdminState>, Json(outcome): Json<RestoreOutcome>) {
    let RestoreOutcome { subject, rows, error } = outcome;
    let description = match error {
        None => format!("restore completed with {rows} rows"),
        Some(error) => format!("restore failed after {rows} rows: {error}"),
    };
    note_event(&state, &subject, description);
}

fn note_event(state: &AdminState, subject: &str, description: String) {
    let event = (subject.chars().take(SUBJECT_CHARS_MAX).collect(), description);
    state.cluster.note_event(state.clock.wall_us(), EventKind::Backup, event, None);
}

/// The query of `/api/restore/rows`, which names the target table. The request body is the rows.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rows {
    table: u32,
    epoch: u32,
    /// When the backup was taken. Set only if the rows are restored into their original table.
    taken_us: Option<i64>,
}

async fn merge(State(state): State<AdminState>, Query(into): Query<Rows>, rows: Bytes) -> Response {
    let table_epoch = TableEpoch { table: into.table, epoch: into.epoch };
    match state.restore.merge(table_epoch, into.taken_us, rows).await {
        Ok(rows) => {
            let snapshot = state.cluster.snapshot();
            let table = snapshot.as_ref().and_then(|it| it.table_by_id(TableId(into.table)));
            let name = table.map_or_else(|| "a dropped table".to_owned(), |it| it.full_name());
            let effect = Effect(format!("restored {rows} rows into {name}"));
            (Extension(effect), Json(json!({ "rows": rows }))).into_response()
        }
        Err(error) => refused(&error),
    }
}

pub(super) fn refused(error: &RestoreError) -> Response {
    let status =
        if error.is_temporary() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::CONFLICT };
    (status, format!("{error}\n")).into_response()
}
