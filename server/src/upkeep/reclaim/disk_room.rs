//! Reclaims disk space while writes are rejected because the disk is nearly full.
//!
//! No restart is needed. [`crate::store::engine::Maintenance::make_room`] does the work.

use std::sync::Arc;
use std::time::Duration;

use crate::store::engine::Engine;

/// The interval between checks of the free space.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until the task is dropped.
pub async fn keep(engine: Arc<dyn Engine>) {
    loop {
        tokio::time::sleep(PAUSE).await;
        if engine.room().is_ok() {
            continue;
        }
        let engine = Arc::clone(&engine);
        let made = tokio::task::spawn_blocking(move || engine.maintenance().make_room()).await;
        if let Ok(Err(error)) = made {
            tracing::info!(%error, "could not free disk space yet, will retry");
        }
    }
}
