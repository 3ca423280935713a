//! Stores the actors of this node's logged batches between a clean shutdown and their next use.
//!
//! ```text
//! local: "batch-actors" -> the saved state (`coord/batch/batch_dots/saved`)
//! ```

use bytes::Bytes;
use ring::StoreId;

use crate::replica::Replica;
use crate::store::commit::{CommitError, Mutation, WriteTxn};
use crate::store::engine::Family;

const KEY: &str = "batch-actors";

/// A mutation that replaces the record, and returns the old one if it is readable.
struct Swap(Option<Vec<u8>>);

impl Mutation for Swap {
    type Answer = Option<Bytes>;

    fn size(&self) -> usize {
        KEY.len() + self.0.as_ref().map_or(0, Vec::len)
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let before = txn.get(Family::Local, KEY.as_bytes()).ok().flatten();
        match self.0 {
            Some(saved) => txn.put(Family::Local, KEY, saved),
            None => txn.delete(Family::Local, KEY),
        }
        before
    }
}

impl Replica {
    /// The store's writer id as of its latest commit. Saved actors are valid only under that id.
    pub fn writer_id(&self) -> StoreId {
        self.commits.writer().id()
    }

    /// Replaces or deletes the saved actors, and returns the previous ones after the fsync.
    ///
    /// # Errors
    /// The store rejected the change, or may have lost it.
    pub async fn swap_batch_actors(
        &self,
        saved: Option<Vec<u8>>,
    ) -> Result<Option<Bytes>, CommitError> {
        self.commits.commit(Swap(saved)).await
    }
}
