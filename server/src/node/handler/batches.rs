//! Batch log requests: this node stores other coordinators' logged batches until they complete.

use bytes::Bytes;
use repair::logged::{BatchId, LoggedBatch};
use uuid::Uuid;

use super::{Outcome, PeerHandler, refusal};
use crate::peer::{Body, PeerAnswer};

impl PeerHandler {
    /// Stores a batch. It is subject to the same age limit as any row.
    pub(super) async fn keep_batch(&self, id: Uuid, batch: Bytes) -> Outcome {
        let id = BatchId(id);
        let decoded = LoggedBatch::decode(&batch).ok();
        self.refuse_old(id.created_us(), decoded.iter().flat_map(LoggedBatch::keys))?;
        let kept = self.replica.batch_log().keep(self.cluster.me(), id, batch).await;
        kept.map_err(|failure| refusal(&failure))?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// Deletes a batch that has completed or was withdrawn.
    pub(super) async fn forget_batch(&self, id: Uuid, is_withdrawn: bool) -> Outcome {
        let forgotten = self.replica.batch_log().forget(BatchId(id), is_withdrawn).await;
        forgotten.map_err(|failure| refusal(&failure))?;
        Ok((PeerAnswer::Applied, Body::new()))
    }
}
