//! The evidence that each background job has worked. A run without it has not tested that job.

use anyhow::Result;
use harness::{Cluster, Consistency, Node, admin};

use super::operations::retry;

/// Some jobs report their work only in the debug log.
pub(super) const LOG_LEVELS: &str = "RUST_LOG=info,starling_server::upkeep::scrub=debug,\
    starling_server::upkeep::pass=debug,starling_server::upkeep::reclaim::compaction=debug";

#[derive(Debug, Clone, Copy)]
enum Evidence {
    /// This counter is above zero.
    Metric(&'static str),
    /// The log contains this text.
    Log(&'static str),
    /// This query returns a number above zero.
    Query(&'static str),
}

const JOBS: [(&str, Evidence); 17] = [
    ("hinted handoff", Evidence::Metric("starling_hints_delivered_total")),
    ("anti-entropy", Evidence::Metric("starling_repair_rows_sent_total")),
    ("streaming", Evidence::Metric("starling_moved_bytes_total")),
    ("batch replay", Evidence::Metric("starling_logged_batches_replayed_total")),
    ("purge of rows", Evidence::Metric("starling_purged_rows_total")),
    ("purge of stretches", Evidence::Metric("starling_purged_stretches_total")),
    ("removal of expired values", Evidence::Metric("starling_expired_bytes_total")),
    ("removal of receipts", Evidence::Metric("starling_receipts_deleted_total")),
    ("change log retention", Evidence::Metric("starling_change_log_evicted_bytes_total")),
    ("failure detection", Evidence::Metric("starling_nodes_taken_for_dead_total")),
    ("cleanup", Evidence::Metric("starling_moved_rows_given_total")),
    ("removal of dropped tables", Evidence::Log("removed data of dropped or truncated tables")),
    ("compaction after purges", Evidence::Log("compacted a range with purged or expired rows")),
    ("daily pass", Evidence::Log("the daily pass has read all data")),
    ("scrub", Evidence::Log("scrub finished")),
    ("index build", Evidence::Log("the index is built")),
    ("index cleanup", Evidence::Query("SELECT stale_entries_removed FROM system_views.indexes")),
];

/// The jobs that have not worked yet.
pub(super) struct IdleJobs(Vec<(&'static str, Evidence)>);

impl IdleJobs {
    pub(super) fn all() -> Self {
        Self(JOBS.to_vec())
    }

    /// Call this often, because a restart resets a node's counters.
    pub(super) fn update(&mut self, cluster: &Cluster) -> Result<()> {
        for node in cluster.running() {
            for (name, evidence) in std::mem::take(&mut self.0) {
                if !retry(|| evidence.is_on(node))? {
                    self.0.push((name, evidence));
                }
            }
        }
        Ok(())
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.0.iter().map(|(name, _)| (*name).to_owned()).collect()
    }
}

impl Evidence {
    fn is_on(self, node: &Node) -> Result<bool> {
        Ok(match self {
            Self::Metric(name) => admin::counter(node.address(), name)? > 0,
            Self::Log(text) => node.log()?.contains(text),
            Self::Query(select) => {
                let rows = node.client()?.rows_at(select, Consistency::One)?;
                (0..rows.count()).any(|row| rows.integer_at(row, 0).is_ok_and(|count| count > 0))
            }
        })
    }
}
