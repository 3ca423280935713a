//! The fence: keeps a store that may lack acknowledged writes from serving data.
//!
//! A store gets a new id after it was lost, damaged, restored or rolled back. The id of the last
//! store that recovered its rows through anti-entropy is on disk. The fence is up while that id
//! differs from the current one. The first store of a new node has nothing to recover.
//!
//! Invariant: while the fence is up, the replica accepts and acknowledges rows, but it serves no
//! reads, stamps no writes and does not propagate its rows.
//!
//! A store that was only offline needs no recovery, but only its peers can tell whether it was
//! rolled back. The fence is therefore also up after a start, until the peers have been queried,
//! even if none responds. `membership` queries them, and `upkeep/anti_entropy` lowers the
//! fence. A peer that reports a rollback later raises it again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use ring::{HostId, StoreId};

use crate::faults::{Faults, plant};
use crate::store::commit::{CommitError, CommitHandle};
use crate::store::engine::{Engine, EngineError};
use crate::store::records::recovered::{NoteRecovered, recovered_store};

/// Tracks whether this node's store has recovered its rows from its peers.
#[derive(Debug)]
pub struct Fence {
    commits: CommitHandle,
    exchanged: ArcSwapOption<StoreId>,
    /// Whether the peers have been queried about this store since the start.
    has_asked: AtomicBool,
    /// The replicas that were down when the recovery last found too few live ones.
    pub(crate) awaited: ArcSwap<BTreeSet<HostId>>,
}

impl Fence {
    /// Loads the fence from disk.
    ///
    /// # Errors
    /// The disk cannot be read. A damaged record is not an error, and leaves the fence up.
    pub fn load(engine: &dyn Engine, commits: CommitHandle) -> Result<Self, EngineError> {
        let exchanged = recovered_store(engine)?.map(Arc::new);
        let exchanged = ArcSwapOption::new(exchanged);
        let has_asked = AtomicBool::new(false);
        Ok(Self { commits, exchanged, has_asked, awaited: ArcSwap::default() })
    }

    /// Applies the planted bug that fences a new node.
    #[must_use]
    pub fn with_faults(self, faults: Faults) -> Self {
        plant!(faults, FenceNewNode, {
            if self.commits.store_identity().is_of_new_node() {
                self.exchanged.store(None);
            }
        });
        self
    }

    /// Whether the store may lack acknowledged writes.
    pub fn is_up(&self) -> bool {
        !self.is_exchanged() || self.is_unasked()
    }

    /// Whether the store has recovered its rows from its peers since it got its id.
    pub fn is_exchanged(&self) -> bool {
        let store = self.commits.store_identity().store;
        self.exchanged.load().as_deref() == Some(&store)
    }

    /// Whether the store predates this start and the peers have not been queried about a rollback.
    pub fn is_unasked(&self) -> bool {
        !self.has_asked.load(Ordering::Acquire) && !self.commits.store_identity().is_confirmed
    }

    /// Records that the peers were queried, whether or not any responded.
    pub fn note_asked(&self) {
        self.has_asked.store(true, Ordering::Release);
    }

    /// Records that `store` has recovered. The fence stays up if the store id has changed
    /// meanwhile.
    ///
    /// # Errors
    /// [`CommitError`]. The fence is unchanged.
    pub async fn lower(&self, store: StoreId) -> Result<(), CommitError> {
        self.commits.commit(NoteRecovered(store)).await?;
        self.exchanged.store(Some(Arc::new(store)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{open_counting, replica_of};
    use crate::store::commit::{CommitLoop, QueueLimits};
    use crate::store::simulated::MemoryDisk;

    /// Opens the store on `disk` and returns its fence and commit loop. New ids start after
    /// `drawn`.
    fn opened(disk: &MemoryDisk, drawn: u128) -> (Fence, CommitLoop) {
        let (replica, commit_loop) = replica_of(open_counting(disk, drawn), QueueLimits::default());
        (Fence::load(replica.engine().as_ref(), replica.commits().clone()).unwrap(), commit_loop)
    }

    #[tokio::test]
    async fn a_lowered_fence_stays_down_only_for_the_same_store_id() {
        let disk = MemoryDisk::new();
        drop(opened(&disk, 0));
        disk.remove_file("identity");
        let (fence, commit_loop) = opened(&disk, 10);
        assert!(fence.is_up(), "the node's second store");
        let store = fence.commits.store_identity().store;
        let lowering = async {
            fence.lower(store).await.unwrap();
            assert!(!fence.is_up());
            fence.commits.renew(StoreId(99)).await.unwrap();
            assert!(fence.is_up(), "the store id has changed");
            fence.lower(store).await.unwrap();
            assert!(fence.is_up(), "a different store has recovered");
            fence.lower(StoreId(99)).await.unwrap();
            fence.commits.stop();
        };
        let (ended, ()) = tokio::join!(commit_loop.run(), lowering);
        ended.unwrap();
        let (fence, _) = opened(&disk, 20);
        assert!(fence.is_exchanged() && fence.is_up(), "the peers were not queried yet");
        fence.note_asked();
        assert!(!fence.is_up(), "a restart changes nothing else");
        disk.remove_file("identity");
        assert!(opened(&disk, 30).0.is_up(), "a new store id");
    }

    #[test]
    fn a_new_node_has_nothing_to_recover_even_if_it_crashes_at_once() {
        let disk = MemoryDisk::new();
        assert!(!opened(&disk, 10).0.is_up());
        disk.crash(0);
        let (fence, _commit_loop) = opened(&disk, 20);
        fence.note_asked();
        assert!(fence.commits.store_identity().is_kept() && !fence.is_up());
    }
}
