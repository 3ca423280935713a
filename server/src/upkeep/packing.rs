//! Starts to pack the blocks of narrow rows, once the cluster's upgrade is finished. It then keeps
//! the sizes of the levels fit for the rows that arrive.
//!
//! The data directory gets its new format first, so that an older program refuses the directory
//! instead of reporting a failed disk.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::store::commit::CommitHandle;
use crate::store::engine::Engine;

/// The pause after a failure, such as a full disk, and between two looks at the levels.
const PAUSE: Duration = Duration::from_secs(5);

/// Runs until the task is dropped.
pub async fn run(cluster: Arc<Cluster>, commits: CommitHandle, engine: Arc<dyn Engine>) {
    let mut epochs = cluster.watch_epoch();
    while !cluster.is_upgraded() {
        // The sender lives as long as `cluster`.
        _ = epochs.changed().await;
    }
    while let Err(error) = try_start(&commits, Arc::clone(&engine)).await {
        tracing::info!(%error, "could not start to pack blocks, will retry");
        sleep(PAUSE).await;
    }
    loop {
        sleep(PAUSE).await;
        if let Err(error) = try_fit_levels(Arc::clone(&engine)).await {
            tracing::debug!(%error, "could not resize the levels, will retry");
        }
    }
}

async fn try_start(commits: &CommitHandle, engine: Arc<dyn Engine>) -> anyhow::Result<()> {
    commits.raise_format().await?;
    Ok(spawn_blocking(move || engine.maintenance().start_packing()).await??)
}

async fn try_fit_levels(engine: Arc<dyn Engine>) -> anyhow::Result<()> {
    // RocksDB writes its options to a file.
    engine.room()?;
    Ok(spawn_blocking(move || engine.maintenance().fit_levels()).await??)
}
