//! Secondary indexes and vector search on real nodes.

mod filtering;
mod lifecycle;
mod vectors;

use anyhow::{Result, ensure};
use starling_tests::cluster::settle;
use starling_tests::{Cluster, admin};

const KEYSPACE: &str =
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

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

/// Returns the number of searches that the indexes of the running nodes have served.
fn searches(cluster: &Cluster) -> Result<u64> {
    let served = |node| {
        let declined = admin::counter(node, "starling_index_searches_declined_total")?;
        anyhow::Ok(admin::counter(node, "starling_index_searches_total")? - declined)
    };
    cluster.running().map(|node| served(node.address())).sum()
}
