//! Tests of read repair for a row that this node has and its two peers lack.

use repair::cells::RowPart;
use repair::changes::Cause;
use schema::{Order, RangeRead};

use super::*;
use crate::coord::DigestListener;

/// How the row is read.
#[derive(Debug, Clone, Copy)]
enum By {
    Key,
    Range,
}

impl Restarted {
    async fn ahead(seed: u64) -> Self {
        let ahead = Self::confirmed(seed).await;
        let seen = VersionVector::from_iter([Dot::first_of(Actor { store: StoreId(2), epoch: 1 })]);
        let row = Siblings::from_parts(seen, Vec::new(), 0).unwrap().encode().into();
        let rows = vec![(ahead.key(b"a").into(), row)];
        ahead.coordinator.replica.apply(rows, Cause::Write, &[]).await.unwrap();
        ahead
    }

    async fn read_at_quorum(&self, by: By) -> Result<RowCopy, ReadError> {
        let table = Arc::clone(&self.table);
        let key = self.key(b"a");
        let level = Consistency::Quorum;
        if let By::Key = by {
            let read = RowRead::new(table, key, level);
            return self.coordinator.read_row(read).await.map(|found| found.row);
        }
        let tokens = key.token()..=key.token();
        let range = key.partition().range();
        let read = RangeRead { table, tokens, range, rows_max: 5, order: Order::Forward, level };
        self.read_range(&read).await.map(|mut page| page.rows.remove(0).1)
    }

    /// How often each peer was sent the row.
    fn repairs(&self) -> [usize; 2] {
        let row = (self.key(b"a").into(), self.fetch(b"a").unwrap().encode().into());
        let is_the_row = |rows: &&Vec<(Bytes, Bytes)>| rows[..] == *std::slice::from_ref(&row);
        [0, 1].map(|at| self.peers[at].applied.lock().iter().filter(is_the_row).count())
    }
}

#[tokio::test]
async fn a_failed_read_repair_goes_to_a_replica_that_was_not_read() {
    for by in [By::Key, By::Range] {
        let mut repairs = BTreeSet::new();
        for seed in 0..8 {
            let ahead = Restarted::ahead(seed).await;
            ahead.peers[0].refusal_to_merge.set(Refusal::StoreFailed).unwrap();
            assert_eq!(ahead.read_at_quorum(by).await.ok(), ahead.fetch(b"a"), "{by:?}");
            repairs.insert(ahead.repairs());
        }
        assert_eq!(repairs, [[0, 1], [1, 1]].into(), "each peer is read with some seed");
    }
}

#[tokio::test]
async fn a_read_times_out_if_all_read_repairs_fail() {
    for by in [By::Key, By::Range] {
        let ahead = Restarted::ahead(1).await;
        for peer in &ahead.peers {
            peer.refusal_to_merge.set(Refusal::StoreFailed).unwrap();
        }
        let timeout = ReadError::Timeout { level: Consistency::Quorum, received: 1, required: 2 };
        assert_eq!(ahead.read_at_quorum(by).await, Err(timeout), "{by:?}");
        assert_eq!(ahead.repairs(), [1, 1]);
    }
}

#[tokio::test]
async fn a_read_restarts_if_a_repair_reports_a_new_replica_set() {
    for by in [By::Key, By::Range] {
        let ahead = Restarted::ahead(1).await;
        let epoch = ahead.go_ahead_at_the_peers(true);
        for peer in &ahead.peers {
            peer.epoch_when_sent.store(peer.epoch.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        }
        assert_eq!(ahead.read_at_quorum(by).await.ok(), ahead.fetch(b"a"), "{by:?}");
        assert_eq!(ahead.coordinator.cluster.epoch(), epoch);
        assert_eq!(ahead.repairs().iter().sum::<usize>(), 2, "the first one did not count");
    }
}

#[tokio::test]
async fn a_read_continues_after_a_digest_mismatch_without_asking_for_the_digest_again() {
    struct Mismatch(Notify);
    impl DigestListener for Mismatch {
        fn on_digest(self: Arc<Self>, is_confirmed: bool) {
            assert!(!is_confirmed);
            self.0.notify_one();
        }
    }
    let ahead = Restarted::ahead(1).await;
    let key = ahead.key(b"a");
    let level = Consistency::Quorum;
    let table = Arc::new(Table {
        speculative_retry: SpeculativeRetry::Never,
        ..Table::clone(&ahead.table)
    });
    let local =
        ahead.coordinator.read_locally(&table, &key, level, &RowPart::default()).unwrap().unwrap();
    let request = local.digest_request.unwrap();
    let mismatch = Arc::new(Mismatch(Notify::new()));
    let listener = Arc::downgrade(&mismatch);
    ahead.coordinator.request_digest(&request, &key, listener);
    tokio::time::timeout(WAIT, mismatch.0.notified()).await.unwrap();
    let read = RowRead::new(table, key, level);
    let found = ahead.coordinator.continue_read(read, local.row, request).await.unwrap();
    assert_eq!(Some(found.row), ahead.fetch(b"a"));
    let mut reads = ahead.peers.each_ref().map(|peer| peer.reads.load(Ordering::Relaxed));
    reads.sort_unstable();
    assert_eq!(reads, [0, 2], "one digest and one row, from the same replica");
    assert_eq!(ahead.repairs().iter().sum::<usize>(), 1);
}
