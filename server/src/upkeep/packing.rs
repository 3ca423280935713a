//! Starts to pack the blocks of narrow rows, once the cluster's upgrade is finished.
//!
//! The data directory gets its new format first, so that an older program refuses the directory
//! instead of reporting a failed disk.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;

use crate::cluster::Cluster;
use crate::store::commit::CommitHandle;
use crate::store::engine::Engine;

/// The pause after a failure, such as a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Runs until the task is dropped.
pub async fn start(cluster: Arc<Cluster>, commits: CommitHandle, engine: Arc<dyn Engine>) {
    let mut epochs = cluster.watch_epoch();
    while !cluster.is_upgraded() {
        // The sender lives as long as `cluster`.
        _ = epochs.changed().await;
    }
    while let Err(error) = try_start(&commits, Arc::clone(&engine)).await {
        tracing::info!(%error, "could not start to pack blocks, will retry");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    std::future::pending::<()>().await;
}

async fn try_start(commits: &CommitHandle, engine: Arc<dyn Engine>) -> anyhow::Result<()> {
    commits.raise_format().await?;
    Ok(spawn_blocking(move || engine.maintenance().start_packing()).await??)
}
