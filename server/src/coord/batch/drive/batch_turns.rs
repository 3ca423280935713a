//! Limits how many logged batches of one coordinator write the same siblings row at a time.
//!
//! Each such batch needs its own actor in the row's version vector (`batch_dots`), so this
//! limit bounds the vector. Rows share a fixed number of semaphores by hash. A batch acquires them
//! in ascending order, so batches cannot deadlock.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use schema::{PartitionWrite, ReplicaMutation};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::coord::batch::batch_dots::ACTORS_MAX;
use crate::coord::error::BatchError;

/// The number of semaphores. It is large enough that unrelated batches rarely wait for each other.
const STRIPES: usize = 8_192;

/// The semaphores, which the first batch on a siblings table allocates.
#[derive(Debug, Default)]
pub(super) struct BatchTurns(OnceLock<Box<[Semaphore]>>);

impl BatchTurns {
    /// Waits until a batch may write its rows. Its turn ends when the permits are dropped.
    ///
    /// # Errors
    /// [`BatchError::Contended`] at the deadline.
    pub(super) async fn wait(
        &self,
        writes: &[PartitionWrite],
        deadline: Instant,
    ) -> Result<Vec<SemaphorePermit<'_>>, BatchError> {
        let changes = writes.iter().flat_map(|write| &write.changes);
        let stripes: BTreeSet<usize> = changes
            .filter_map(|row| match &row.change {
                ReplicaMutation::Versioned { key, .. } => Some(crc32fast::hash(key.as_bytes())),
                ReplicaMutation::Cells { .. } => None,
            })
            .map(|hash| hash as usize % STRIPES)
            .collect();
        let mut permits = Vec::with_capacity(stripes.len());
        for stripe in stripes {
            let all =
                self.0.get_or_init(|| (0..STRIPES).map(|_| Semaphore::new(ACTORS_MAX)).collect());
            let permit = timeout_at(deadline, all[stripe].acquire()).await;
            permits.push(permit.ok().and_then(Result::ok).ok_or(BatchError::Contended)?);
        }
        Ok(permits)
    }
}
