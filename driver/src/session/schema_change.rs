//! Waits until the live nodes and this session have a schema change.
//!
//! `scylla` would wait for every node that the client reaches, even if a network partition keeps the
//! change from it. The coordinator's system tables show only the live nodes as behind.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use scylla::client::session::Session;
use scylla::errors::ExecutionError;
use scylla::policies::load_balancing::{NodeIdentifier, SingleTargetLoadBalancingPolicy};
use scylla::response::query_result::QueryResult;
use scylla::statement::unprepared::Statement;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

/// How long to wait for a live node that is slow.
const AGREEMENT_LIMIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Ends the schema change that has returned `result`.
pub(super) async fn finish(session: &Session, result: &QueryResult) -> Result<(), ExecutionError> {
    // The coordinator has waited for a few seconds, and warns of each node that may lack the change.
    if result.warnings().any(|warning| warning.starts_with("no confirmation")) {
        let agreement = async {
            while let Some(own) = schema_versions(session, result, "local").await
                && let Some(others) = schema_versions(session, result, "peers_v2").await
                && !others.is_subset(&own)
            {
                sleep(POLL_INTERVAL).await;
            }
        };
        _ = timeout(AGREEMENT_LIMIT, agreement).await;
    }
    Ok(session.refresh_metadata().await?)
}

/// Returns the schema versions in a system table of the coordinator of `result`.
async fn schema_versions(
    session: &Session,
    result: &QueryResult,
    table: &str,
) -> Option<BTreeSet<(Uuid,)>> {
    let node = NodeIdentifier::Node(Arc::clone(result.request_coordinator().node()));
    let mut select = Statement::new(format!("SELECT schema_version FROM system.{table}"));
    select.set_load_balancing_policy(Some(SingleTargetLoadBalancingPolicy::new(node, None)));
    let rows = session.query_unpaged(select, ()).await.ok()?.into_rows_result().ok()?;
    rows.rows().ok()?.collect::<Result<_, _>>().ok()
}
