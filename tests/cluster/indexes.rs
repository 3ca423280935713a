//! Secondary indexes and vector search on real nodes.

mod applications;
mod filtering;
mod lifecycle;
mod materialized_views;
mod vectors;

use anyhow::{Result, ensure};
use harness::cluster::{settle, settle_at};
use harness::{Client, Cluster, admin};

const UNREPLICATED: &str =
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

/// Waits until every running node has built `count` indexes.
fn wait_built(cluster: &Cluster, count: usize) -> Result<()> {
    settle("the indexes to be built", || {
        cluster.running().try_for_each(|node| {
            let built = node.client()?.rows("SELECT index_name FROM system.\"IndexInfo\"")?;
            ensure!(built.count() == count, "{:?} are built", built.shown()?);
            Ok(())
        })
    })
}

/// Waits until an index of the client's node has `count` entries, or vectors in memory.
fn wait_entries(client: &mut Client, index: &str, count: i64) -> Result<()> {
    let select = format!(
        "SELECT entry_count FROM system_views.indexes \
         WHERE keyspace_name = 'app' AND index_name = '{index}'"
    );
    settle_at("the entries of the index", count, || client.rows(&select)?.integer_at(0, 0))
}

/// Returns the number of searches that the indexes of the running nodes have served.
fn searches(cluster: &Cluster) -> Result<u64> {
    let served = |node| {
        let declined = admin::counter(node, "starling_index_searches_declined_total")?;
        anyhow::Ok(admin::counter(node, "starling_index_searches_total")? - declined)
    };
    cluster.running().map(|node| served(node.address())).sum()
}
