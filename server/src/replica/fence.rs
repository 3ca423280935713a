//! The fence of a store that may lack what was acknowledged: it gives nothing before it has all.
//!
//! A store with a new id was lost, damaged, restored or rolled back. Law: until it has been exchanged
//! with its peers it takes rows in and acknowledges them, but answers no read, stamps nothing and
//! spreads nothing. Which store was exchanged is on disk; the fence is up while that is not the one
//! that this node has now. A store that was merely away needs no fence. But whether it was can only its peers
//! say: after a start it is up until they were asked, or until nobody has answered.
//!
//! Callers: the replica asks; `upkeep/anti_entropy` lowers, `upkeep/membership` asks the peers.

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

/// Whether this node's store has been exchanged with its peers.
#[derive(Debug)]
pub struct Fence {
    commits: CommitHandle,
    exchanged: ArcSwapOption<StoreId>,
    /// Whether peers were asked since the start what they know of this store.
    has_asked: AtomicBool,
}

impl Fence {
    /// The fence as the disk has it.
    ///
    /// # Errors
    /// Where the disk cannot be read. A record that is damaged leaves the fence up.
    pub fn load(engine: &dyn Engine, commits: CommitHandle) -> Result<Self, EngineError> {
        let record = engine.get(Family::Local, KEY)?;
        let exchanged = record.as_deref().and_then(decode).map(Arc::new);
        let (exchanged, has_asked) = (ArcSwapOption::new(exchanged), AtomicBool::new(false));
        Ok(Self { commits, exchanged, has_asked })
    }

    /// Whether this copy may lack what was acknowledged.
    pub fn is_up(&self) -> bool {
        !self.is_exchanged() || self.is_unasked()
    }

    /// Whether the store was exchanged with its peers since it was new.
    pub fn is_exchanged(&self) -> bool {
        let store = self.commits.store_identity().store;
        self.exchanged.load().as_deref() == Some(&store)
    }

    /// Whether the store is from before this start, and no peer was asked yet whether it was rolled back.
    pub fn is_unasked(&self) -> bool {
        !self.has_asked.load(Ordering::Acquire) && !self.commits.store_identity().is_confirmed
    }

    /// Notes that the peers were asked, whether or not one has answered.
    pub fn note_asked(&self) {
        self.has_asked.store(true, Ordering::Release);
    }

    /// Notes that `store` has been exchanged; the fence stays up if this node has another one by now.
    ///
    /// # Errors
    /// [`CommitError`]: the fence is as it was.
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
        // Of another store, which may have taken its place, nothing is known.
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

    /// The fence of the store on a disk, beside its commit loop. New ids count up from `drawn`.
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
    async fn a_fence_that_was_lowered_stays_so_for_that_store_alone() {
        let disk = MemoryDisk::new();
        let (fence, commit_loop) = opened(&disk, 10);
        assert!(fence.is_up(), "a new store");
        let store = fence.commits.store_identity().store;
        let lowering = async {
            fence.lower(store).await.unwrap();
            assert!(!fence.is_up());
            fence.commits.renew(StoreId(99)).await.unwrap();
            assert!(fence.is_up(), "the store is another one now");
            fence.lower(store).await.unwrap();
            assert!(fence.is_up(), "what was exchanged is not this store");
            fence.lower(StoreId(99)).await.unwrap();
            fence.commits.stop().await;
        };
        let (ended, ()) = tokio::join!(commit_loop.run(), lowering);
        ended.unwrap();
        let (fence, _) = opened(&disk, 20);
        assert!(fence.is_exchanged() && fence.is_up(), "who knows what it lacks");
        fence.note_asked();
        assert!(!fence.is_up(), "a restart changes nothing else");
        disk.remove_file("identity");
        assert!(opened(&disk, 30).0.is_up(), "a new store id");
    }

    #[test]
    fn record_has_its_bytes_for_ever_and_no_other_is_read() {
        let record = encode(StoreId(0x0102));
        assert_eq!(record.as_ref(), [&[1][..], &[0; 14], &[1, 2]].concat());
        assert_eq!(decode(&record), Some(StoreId(0x0102)));
        assert_eq!(decode(&record[1..]), None);
        assert_eq!(decode(&[&[2][..], &[0; 16]].concat()), None);
    }
}
