//! Reclaims disk space while writes are rejected because the disk is nearly full.
//!
//! No restart is needed. [`crate::store::engine::Maintenance::make_room`] does the work.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::store::directory::keep_space_for_next_start;
use crate::store::engine::Engine;

/// The interval between checks of the free space.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until the task is dropped.
pub async fn keep(engine: Arc<dyn Engine>, home: PathBuf) {
    // A start on a full disk has used up the space that was set aside for it.
    let mut has_start_space = false;
    loop {
        tokio::time::sleep(PAUSE).await;
        if engine.room().is_ok() {
            has_start_space =
                has_start_space || keep_start_space(Arc::clone(&engine), home.clone()).await;
            continue;
        }
        let engine = Arc::clone(&engine);
        let made = tokio::task::spawn_blocking(move || engine.maintenance().make_room()).await;
        if let Ok(Err(error)) = made {
            tracing::info!(%error, "could not free disk space yet, will retry");
        }
    }
}

async fn keep_start_space(engine: Arc<dyn Engine>, home: PathBuf) -> bool {
    let kept = tokio::task::spawn_blocking(move || {
        let space = engine.maintenance().space();
        space.is_ok_and(|space| keep_space_for_next_start(&home, space.free_bytes))
    });
    kept.await.unwrap_or(false)
}
