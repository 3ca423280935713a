//! `/api/console/events`, `statements` and `table_stats`: views that all pages share.
//!
//! Every caller of these routes has SELECT on `system_views`, and so may see all their rows. Hot
//! keys differ by role, so the page reads them from `/api/view`.

use std::sync::Arc;
use std::time::Duration;

use api::View;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use wire::ErrorReply;

use super::cache::Cached;
use crate::admin::status::AdminState;

const LIFETIME: Duration = Duration::from_secs(4);

/// A view of `system_views` with its latest result.
pub(super) struct SharedView {
    state: AdminState,
    name: &'static str,
    latest: Cached<Result<Option<View>, ErrorReply>>,
}

impl SharedView {
    pub(super) fn new(state: &AdminState, name: &'static str) -> Arc<Self> {
        Arc::new(Self { state: state.clone(), name, latest: Cached::default() })
    }
}

pub(super) async fn serve(State(shared): State<Arc<SharedView>>) -> Response {
    let SharedView { state, name, latest } = &*shared;
    let read = async { (state.front.view(name, None).await, LIFETIME) };
    match &*latest.get(state.clock.as_ref(), read).await {
        Ok(view) => Json(view).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
    }
}
