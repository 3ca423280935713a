//! The fence: keeps a store that may lack acknowledged writes from serving data.
//!
//! A store gets a new id after it was lost, damaged, restored or rolled back. The id of the last
//! store that recovered its rows through anti-entropy is on disk. The fence is up while that id
//! differs from the current one.
//!
//! Invariant: while the fence is up, the replica accepts and acknowledges rows, but it serves no
//! reads, stamps no writes and does not propagate its rows.
//!
//! A store that was only offline needs no recovery, but only its peers can tell whether it was
//! rolled back. The fence is therefore also up after a start, until the peers have been queried,
//! even if none responds. `upkeep/membership` queries them, and `upkeep/anti_entropy` lowers the
//! fence.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use ring::StoreId;

use crate::store::commit::{CommitError, CommitHandle, Mutation, View};
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::suspect_ranges;

const KEY: &[u8] = b"exchanged";
const VERSION: u8 = 1;

/// Tracks whether this node's store has recovered its rows from its peers.
#[derive(Debug)]
pub struct Fence {
    commits: CommitHandle,
    exchanged: ArcSwapOption<StoreId>,
    /// Whether the peers have been queried about this store since the start.
    has_asked: AtomicBool,
}

impl Fence {
    /// Loads the fence from disk.
    ///
    /// # Errors
    /// The disk cannot be read. A damaged record is not an error, and leaves the fence up.
    pub fn load(engine: &dyn Engine, commits: CommitHandle) -> Result<Self, EngineError> {
        let record = engine.get(Family::Local, KEY)?;
        let exchanged = record.as_deref().and_then(decode).map(Arc::new);
        let (exchanged, has_asked) = (ArcSwapOption::new(exchanged), AtomicBool::new(false));
        Ok(Self { commits, exchanged, has_asked })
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
        self.commits.commit(NoteExchanged(store)).await?;
        self.exchanged.store(Some(Arc::new(store)));
        Ok(())
    }
}

struct NoteExchanged(StoreId);

impl Mutation for NoteExchanged {
    type Answer = ();

    fn size(&self) -> usize {
        KEY.len() + 17
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, view: &mut View<'_>) {
        // If the store id has changed meanwhile, the recovery says nothing about the new store.
        if view.store() == self.0 {
            view.put(Family::Local, KEY, encode(self.0));
            suspect_ranges::forget(view);
        }
    }
}

fn encode(store: StoreId) -> Bytes {
    [&[VERSION][..], &store.0.to_be_bytes()].concat().into()
}

fn decode(record: &[u8]) -> Option<StoreId> {
    let (version, store) = record.split_first()?;
    let store = u128::from_be_bytes(store.try_into().ok()?);
    (*version == VERSION).then_some(StoreId(store))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Faults;
    use crate::store::commit::{CommitLoop, QueueLimits, queue};
    use crate::store::memory::MemoryDisk;
    use crate::store::open_in_memory;

    /// Opens the store on `disk` and returns its fence and commit loop. New ids start after
    /// `drawn`.
    fn opened(disk: &MemoryDisk, drawn: u128) -> (Fence, CommitLoop) {
        let mut drawn = drawn;
        let opened = open_in_memory(disk, &mut || {
            drawn += 1;
            drawn
        });
        let opened = opened.unwrap();
        let engine = Arc::clone(&opened.engine);
        let (handle, commit_loop) = queue(opened, QueueLimits::default(), Faults::NONE).unwrap();
        (Fence::load(engine.as_ref(), handle).unwrap(), commit_loop)
    }

    #[tokio::test]
    async fn a_lowered_fence_stays_down_only_for_the_same_store_id() {
        let disk = MemoryDisk::new();
        let (fence, commit_loop) = opened(&disk, 10);
        assert!(fence.is_up(), "a new store");
        let store = fence.commits.store_identity().store;
        let lowering = async {
            fence.lower(store).await.unwrap();
            assert!(!fence.is_up());
            fence.commits.renew(StoreId(99)).await.unwrap();
            assert!(fence.is_up(), "the store id has changed");
            fence.lower(store).await.unwrap();
            assert!(fence.is_up(), "a different store has recovered");
            fence.lower(StoreId(99)).await.unwrap();
            fence.commits.stop().await;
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
    fn the_record_format_is_stable_and_other_formats_are_rejected() {
        let record = encode(StoreId(0x0102));
        assert_eq!(record.as_ref(), [&[1][..], &[0; 14], &[1, 2]].concat());
        assert_eq!(decode(&record), Some(StoreId(0x0102)));
        assert_eq!(decode(&record[1..]), None);
        assert_eq!(decode(&[&[2][..], &[0; 16]].concat()), None);
    }
}
