//! Tests of LWW writes, and of requests whose replicas have newer metadata.

use repair::cells::RowPart;

use super::*;
use crate::fixture::inserted_row;

fn operand() -> Bytes {
    inserted_row(5).encode().into()
}

impl Restarted {
    fn cells_key(&self) -> RowKey {
        RowKey::new(self.cells.table_epoch(), Token::new(0), b"k", b"c")
    }

    async fn write_cells(&self, level: Consistency) -> Result<WriteResult, WriteError> {
        let changes = vec![RowChange::cells(Arc::clone(&self.cells), self.cells_key(), operand())];
        self.coordinator.write(PartitionWrite::new(Token::new(0), changes, level)).await
    }

    fn cells_here(&self) -> Option<RowCopy> {
        self.coordinator.replica.reader().fetch(Conflict::Lww, &self.cells_key()).unwrap()
    }

    /// How often each peer was sent rows to merge.
    pub(super) fn sent(&self) -> [usize; 2] {
        [0, 1].map(|at| self.peers[at].applied.lock().len())
    }

    /// Makes both peers refuse requests because their metadata says that the tables were dropped.
    fn drop_tables_at_the_peers(&self) {
        let mut value = self.coordinator.cluster.snapshot().unwrap().value.clone();
        for name in ["t", "cells"] {
            let keyspace = "app".to_owned();
            let name = name.to_owned();
            let change = MetadataChange::DropTable { keyspace, name, if_exists: false };
            value = change.apply(&value, ChangeId(value.epoch.into())).unwrap();
        }
        for peer in &self.peers {
            peer.refusal.set(Refusal::TableEnded { epoch: value.epoch }).unwrap();
            peer.metadata.set(value.encode()).unwrap();
        }
    }

    /// Gives both peers a newer metadata epoch, and returns it. They still serve requests. If
    /// `has_moved` is set, the replica sets have changed in that epoch.
    pub(super) fn go_ahead_at_the_peers(&self, has_moved: bool) -> u64 {
        let mut value = self.coordinator.cluster.snapshot().unwrap().value.clone();
        value.epoch += 1;
        if has_moved {
            value.partition_states.iter_mut().for_each(|plan| plan.since = value.epoch);
        }
        for peer in &self.peers {
            peer.metadata.set(value.encode()).unwrap();
            peer.epoch.store(value.epoch, Ordering::Relaxed);
        }
        value.epoch
    }
}

/// The result of an LWW write that this many replicas have acknowledged.
fn taken_by(replicas: u32) -> WriteResult {
    WriteResult { ack_count: AckCount { replicas, stand_ins: 0 }, ..WriteResult::default() }
}

#[tokio::test]
async fn cells_go_to_every_replica_without_a_read_or_a_stamp() {
    // This store may not mint dots yet, but cells need none.
    let restarted = Restarted::with_peers([true, true], 1).await;
    let written = restarted.write_cells(Consistency::All).await;
    assert_eq!(written, Ok(taken_by(3)));
    let row = (Bytes::from(restarted.cells_key()), operand());
    for peer in &restarted.peers {
        assert_eq!(*peer.applied.lock(), [vec![row.clone()]]);
        assert_eq!(peer.reads.load(Ordering::Relaxed), 0);
        assert_eq!(peer.writes.load(Ordering::Relaxed), 0, "nothing is forwarded");
    }
    let here = RowCopy::decode(Conflict::Lww, &operand()).unwrap();
    assert_eq!(restarted.cells_here(), Some(here));
}

#[tokio::test]
async fn cells_are_not_sent_if_too_few_replicas_are_live() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    restarted.coordinator.cluster.set_alive(BTreeSet::from([host(2)]));
    let level = Consistency::All;
    let outcome = restarted.write_cells(level).await;
    assert_eq!(outcome, Err(WriteError::Unavailable { level, required: 3, alive: 2 }));
    assert_eq!((restarted.sent(), restarted.cells_here()), ([0, 0], None));
}

#[tokio::test]
async fn too_few_acknowledgements_of_cells_are_a_timeout_with_the_counts() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    restarted.peers[0].refusal.set(Refusal::StoreFailed).unwrap();
    let level = Consistency::All;
    let outcome = restarted.write_cells(level).await;
    assert_eq!(outcome, Err(WriteError::Timeout { level, received: 2, required: 3 }));
    assert_eq!(restarted.write_cells(Consistency::Quorum).await, Ok(taken_by(2)));
}

#[tokio::test]
async fn cells_reach_the_remaining_replicas_after_the_answer() {
    let restarted = Restarted::on_a_hanging_disk([true, true], 1).await;
    let written = restarted.write_cells(Consistency::One).await;
    assert_eq!(written, Ok(taken_by(1)), "one peer has acknowledged");
    for peer in &restarted.peers {
        tokio::time::timeout(WAIT, peer.was_sent.notified()).await.expect("the cells are sent");
    }
    restarted.may_commit.notify_one();
    let written = async {
        while restarted.cells_here().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT, written).await.expect("the local replica merges them too");
}

#[tokio::test]
async fn a_write_to_an_ended_table_epoch_is_outdated() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    restarted.drop_tables_at_the_peers();
    let level = Consistency::Quorum;
    let outcome = restarted.write_cells(level).await;
    assert_eq!(outcome, Err(WriteError::Outdated));
    assert_eq!(restarted.sent(), [1, 1], "it is not sent again");
    let snapshot = restarted.coordinator.cluster.snapshot().unwrap();
    assert!(snapshot.table("app", "cells").is_none(), "the newer metadata was fetched");
}

#[tokio::test]
async fn a_write_is_sent_again_if_the_replica_set_has_changed() {
    for (has_moved, sent) in [(true, [2, 2]), (false, [1, 1])] {
        let restarted = Restarted::with_peers([true, true], 1).await;
        let epoch = restarted.go_ahead_at_the_peers(has_moved);
        let written = restarted.write_cells(Consistency::All).await;
        assert_eq!((written, restarted.sent()), (Ok(taken_by(3)), sent));
        assert_eq!(restarted.coordinator.cluster.epoch(), epoch);
    }
}

#[tokio::test]
async fn a_read_is_repeated_if_the_replica_set_has_changed() {
    for (has_moved, reads) in [(true, 2), (false, 1)] {
        let restarted = Restarted::with_peers([true, true], 1).await;
        restarted.go_ahead_at_the_peers(has_moved);
        let table = Arc::clone(&restarted.table);
        let key = restarted.key(b"r");
        let read = RowRead::new(table, key, Consistency::All);
        assert!(restarted.coordinator.read_row(read).await.is_ok());
        let asked = restarted.peers.iter().map(|peer| peer.reads.load(Ordering::Relaxed)).max();
        assert_eq!(asked, Some(reads));
    }
}

#[tokio::test]
async fn a_read_of_an_ended_table_epoch_is_outdated() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    restarted.drop_tables_at_the_peers();
    let table = Arc::clone(&restarted.cells);
    let key = restarted.cells_key();
    let read = RowRead::new(table, key, Consistency::Quorum);
    assert_eq!(restarted.coordinator.read_row(read).await, Err(ReadError::Outdated));
}

#[tokio::test]
async fn a_write_ends_at_its_deadline() {
    let mut restarted = Restarted::on_a_hanging_disk([true, true], 1).await;
    restarted.coordinator.parts_mut().timeouts.write = Duration::from_millis(300);
    let level = Consistency::All;
    let outcome = restarted.write_cells(level).await;
    assert_eq!(outcome, Err(WriteError::Timeout { level, received: 2, required: 3 }));
}

#[tokio::test]
async fn a_local_read_contacts_at_most_one_other_replica() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let coordinator = &restarted.coordinator;
    let key = restarted.cells_key();
    let read = |level| coordinator.read_locally(&restarted.cells, &key, level, &RowPart::default());
    assert!(read(Consistency::One).is_some_and(|read| read.unwrap().digest_request.is_none()));
    assert!(read(Consistency::Quorum).is_some_and(|read| read.unwrap().digest_request.is_some()));
    assert!(read(Consistency::All).is_none(), "two others are needed");
    coordinator.cluster.set_alive(BTreeSet::from([host(2)]));
    assert!(read(Consistency::Quorum).is_none(), "a replica is down");
}
