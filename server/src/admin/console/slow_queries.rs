//! `/api/console/slow_queries`: the latest entries of every node's slow query log.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use api::MissingNode;
use async_trait::async_trait;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use ring::HostId;
use serde::{Deserialize, Serialize};

use super::cache::Cached;
use crate::admin::status::AdminState;
use crate::durations::micros;
use crate::reports::{Report, Reporter};

/// The number of entries that each node contributes.
const ENTRIES_PER_NODE: usize = 25;
const LIFETIME: Duration = Duration::from_secs(4);

/// One node's latest slow queries.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SlowReport(Vec<Entry>);

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    started_ms: i64,
    duration_us: u64,
    level: String,
    client: String,
    /// The log has already shortened the statement and masked its passwords.
    statement: String,
}

impl Report for SlowReport {
    const NAME: &'static str = "console-slow-queries/1";

    /// The number of entries wanted.
    type Query = usize;
}

/// Reports this node's slow queries, and merges those of all nodes.
pub(super) struct SlowQueries {
    state: AdminState,
    cluster: Cached<Body>,
}

#[derive(Serialize)]
struct Body {
    /// Newest first.
    queries: Vec<Row>,
    missing: Vec<MissingNode>,
}

#[derive(Serialize)]
struct Row {
    host_id: HostId,
    #[serde(flatten)]
    entry: Entry,
}

pub(super) async fn serve(State(slow): State<Arc<SlowQueries>>) -> Response {
    let gather = async { (slow.gather().await, LIFETIME) };
    Json(slow.cluster.get(slow.state.clock.as_ref(), gather).await).into_response()
}

#[async_trait]
impl Reporter<SlowReport> for SlowQueries {
    async fn report(&self, entries_max: usize) -> Result<SlowReport, String> {
        let latest = self.state.front.slow_queries().into_iter().rev().take(entries_max);
        let entries = latest.map(|query| Entry {
            started_ms: query.started_us / 1_000,
            duration_us: micros(query.took),
            level: query.level.to_string(),
            client: query.client.to_canonical().to_string(),
            statement: query.statement,
        });
        Ok(SlowReport(entries.collect()))
    }
}

impl SlowQueries {
    pub(super) fn new(state: AdminState) -> Self {
        Self { state, cluster: Cached::default() }
    }

    async fn gather(&self) -> Body {
        let gathered = self.state.reports.gather::<SlowReport>(&ENTRIES_PER_NODE).await;
        let missing = gathered.missing.iter().map(MissingNode::from).collect();
        let rows = gathered.reports.into_iter().flat_map(|(member, SlowReport(entries))| {
            entries.into_iter().map(move |entry| Row { host_id: member.host, entry })
        });
        let mut queries: Vec<_> = rows.collect();
        queries.sort_by_key(|row| Reverse(row.entry.started_ms));
        Body { queries, missing }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_never_changes() {
        let [level, client, statement] = ["l", "c", "s"].map(str::to_owned);
        let entry = Entry { started_ms: 1, duration_us: 3, level, client, statement };
        let encoded = postcard::to_stdvec(&SlowReport(vec![entry])).unwrap();
        assert_eq!(encoded, [1, 2, 3, 1, b'l', 1, b'c', 1, b's']);
    }
}
