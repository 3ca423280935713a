//! Tests of logged batches: stamping ahead, log holders and replay.

use repair::changes::Cause;
use repair::logged::{BatchId, LoggedBatch};

use super::*;
use crate::clock::ManualClock;
use crate::coord::BatchError;
use crate::network::{PauseDetector, PauseWatch};

impl Restarted {
    /// Returns the local copy of the row.
    fn row(&self) -> Siblings {
        self.fetch(&[]).unwrap().into_siblings().unwrap()
    }

    async fn write_logged(&self) -> Result<WriteResult, BatchError> {
        self.coordinator.logged_batches().write(vec![self.write()], &PauseWatch::default()).await
    }

    async fn stamped(&self) -> LoggedBatch {
        self.stamped_of(self.write()).await
    }

    async fn stamped_of(&self, write: PartitionWrite) -> LoggedBatch {
        let batches = self.coordinator.logged_batches();
        let dots = batches.actors.dots.begin();
        let memory = &mut self.coordinator.memory().requests.empty();
        let stamped = batches.stamp_ahead(vec![write], &dots, memory).await;
        LoggedBatch { holders: Vec::new(), writes: stamped.unwrap().0 }
    }
}

#[tokio::test]
async fn a_replay_adds_no_sibling_and_resurrects_no_deleted_row() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let coordinator = &restarted.coordinator;
    let batch = restarted.stamped().await;
    assert_eq!(restarted.fetch(&[]), None, "nothing is written yet");
    coordinator.logged_batches().write_rows(&batch.writes[0]).await.unwrap();
    let written = restarted.row();
    assert_eq!(written.versions().len(), 1);
    coordinator.logged_batches().write_rows(&batch.writes[0]).await.unwrap();
    assert_eq!(restarted.row(), written);
    let removed = Siblings::from_parts(written.vector().clone(), Vec::new(), 5).unwrap();
    let removal = (restarted.key(&[]).as_bytes().clone(), removed.encode().into());
    coordinator.replica.apply(vec![removal], Cause::Write, &[]).await.unwrap();
    coordinator.logged_batches().write_rows(&batch.writes[0]).await.unwrap();
    assert_eq!(restarted.row(), removed);
}

#[tokio::test]
async fn concurrent_batches_leave_siblings_that_a_batch_with_their_context_resolves() {
    let restarted = Restarted::confirmed(1).await;
    let both = [restarted.stamped().await, restarted.stamped().await];
    for batch in &both {
        restarted.coordinator.logged_batches().write_rows(&batch.writes[0]).await.unwrap();
    }
    let row = restarted.row();
    assert_eq!((row.versions().len(), row.vector().len()), (2, 2));
    let mut resolved = restarted.write();
    if let ReplicaMutation::Versioned { write, .. } = &mut resolved.changes[0].change {
        write.context = row.vector().clone();
    }
    let stamped = restarted.stamped_of(resolved).await.writes;
    restarted.coordinator.logged_batches().write_rows(&stamped[0]).await.unwrap();
    let row = restarted.row();
    assert_eq!((row.versions().len(), row.vector().len()), (1, 2), "an actor is reused");
}

#[tokio::test]
async fn a_log_holder_replays_a_batch_and_deletes_its_log() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let coordinator = &restarted.coordinator;
    let me = restarted.coordinator.cluster.me();
    let id = BatchId::new(5, 7);
    let log = coordinator.replica.batch_log();
    log.keep(me, id, restarted.stamped().await.encode().into()).await.unwrap();
    let alive = coordinator.cluster.alive();
    coordinator.cluster.set_alive(BTreeSet::new());
    assert!(
        !coordinator.logged_batches().replay(id, WAIT).await,
        "no second node can store the log"
    );
    assert_eq!(restarted.fetch(&[]), None);
    coordinator.cluster.set_alive(BTreeSet::clone(&alive));
    assert!(coordinator.logged_batches().replay(id, WAIT).await);
    assert!(log.is_empty());
    assert_eq!(restarted.row().versions().len(), 1);
}

#[tokio::test]
async fn a_batch_that_cannot_be_logged_writes_nothing() {
    for (refusal, error) in [
        (Refusal::NoSpace, BatchError::NotLogged { needed: 2 }),
        // A peer may have stored the log, so the outcome is unknown.
        (Refusal::StoreFailed, BatchError::InDoubt { needed: 2 }),
    ] {
        let restarted = Restarted::with_peers([true, true], 1).await;
        for peer in &restarted.peers {
            peer.refusal.set(refusal.clone()).unwrap();
        }
        assert_eq!(restarted.write_logged().await, Err(error));
        assert_eq!((restarted.fetch(&[]), restarted.sent()), (None, [0, 0]));
        let is_withdrawn = restarted.coordinator.replica.batch_log().is_empty();
        assert!(is_withdrawn || refusal != Refusal::NoSpace, "the local copy is withdrawn");
    }
}

#[tokio::test]
async fn the_coordinator_stores_the_second_copy_if_only_one_peer_can() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    restarted.peers[0].refusal.set(Refusal::NoSpace).unwrap();
    let coordinator = &restarted.coordinator;
    let batch = restarted.stamped().await;
    let holders = coordinator.logged_batches().log_holders().unwrap();
    let keepers =
        coordinator.logged_batches().log_batch(BatchId::new(5, 7), &batch, &holders).await.unwrap();
    assert_eq!(BTreeSet::from_iter(keepers), BTreeSet::from([coordinator.cluster.me(), host(3)]));
    assert_eq!(coordinator.replica.batch_log().waiting().all, 1);
}

#[tokio::test]
async fn a_logged_batch_is_written_unless_its_coordinator_is_the_only_live_node() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let written = restarted.write_logged().await.unwrap();
    assert_eq!(written.written.len(), 1);
    assert_eq!(restarted.row().versions().len(), 1);
    restarted.coordinator.cluster.set_alive(BTreeSet::new());
    let alone = restarted.write_logged().await;
    assert_eq!((alone, restarted.row().versions().len()), (Err(BatchError::NoLogHolder), 1));
}

#[tokio::test]
async fn a_batch_of_an_older_store_is_not_discarded_by_one_clock() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let coordinator = &restarted.coordinator;
    let cluster = &restarted.coordinator.cluster;
    let id = BatchId::new(5, 7);
    let log = coordinator.replica.batch_log();
    log.keep(cluster.me(), id, restarted.stamped().await.encode().into()).await.unwrap();
    coordinator.replica.commits().renew(StoreId(4_711)).await.unwrap();
    for (bound_us, is_discarded) in [(6, false), (i64::MAX, true)] {
        for member in &cluster.snapshot().unwrap().value.members {
            cluster.note_clock_bound(member.store, bound_us);
        }
        assert_eq!(
            [coordinator.logged_batches().replay(id, WAIT).await, log.is_empty()],
            [is_discarded; 2]
        );
    }
}

#[tokio::test]
async fn a_batch_is_not_logged_after_a_pause() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let clock = Arc::new(ManualClock::default());
    let detector = PauseDetector::new(clock.clone(), WAIT);
    detector.beat();
    let pauses = detector.watch();
    clock.advance(WAIT * 2);
    let written =
        restarted.coordinator.logged_batches().write(vec![restarted.write()], &pauses).await;
    assert_eq!(written, Err(BatchError::Paused));
    assert_eq!(restarted.fetch(&[]), None);
}
