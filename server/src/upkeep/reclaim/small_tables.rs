//! Joins the small `SSTables` that a restore or streaming has ingested.
//!
//! The job finds its work in the store, so it continues after a restart. It uses at most a quarter
//! of a core.

use std::sync::Arc;
use std::time::Duration;

use schema::KeyRange;
use tokio::task::spawn_blocking;

use crate::clock::Clock;
use crate::pacer::Pacer;
use crate::store::engine::{Engine, Family};

/// The pause between two searches.
const INTERVAL: Duration = Duration::from_secs(30);

/// Runs until the task is dropped.
pub async fn join(engine: Arc<dyn Engine>, clock: Arc<dyn Clock>) {
    let pacer = Pacer::one_in(4);
    loop {
        let searched = Arc::clone(&engine);
        let found = spawn_blocking(move || searched.maintenance().fragmented_ranges()).await;
        for range in found.ok().and_then(Result::ok).unwrap_or_default() {
            let engine = Arc::clone(&engine);
            let begun = clock.now();
            if spawn_blocking(move || compact(engine.as_ref(), &range)).await.is_err() {
                return;
            }
            pacer.rest(begun, clock.now()).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Compacts a range if the disk has room. Otherwise a later search finds it again.
fn compact(engine: &dyn Engine, range: &KeyRange) {
    let files = engine.maintenance();
    let free_bytes = files.space().unwrap_or_default().free_bytes;
    if engine.room().is_ok() && free_bytes / 2 > files.bytes_of(Family::Rows, range) {
        files.compact(range);
    }
}
