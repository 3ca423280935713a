//! Tests of range reads with a stale local replica and two peers.

use repair::changes::Cause;
use schema::{KeyRange, Order, RangeRead};

use super::*;
use crate::coord::MergedPage;
use crate::fixture::{inserted_row, range_tombstone};

impl Restarted {
    /// Returns the key of a row at `token`.
    fn key_at(&self, token: i64, row: &[u8]) -> Bytes {
        RowKey::new(self.cells.table_epoch(), Token::new(token), b"p", row).into()
    }

    /// Stores rows across the ring, on the peers only.
    fn spread_rows(&self) -> Vec<Bytes> {
        let tokens = (-6..6).map(|step: i64| step * (i64::MAX / 7));
        let keys: Vec<Bytes> = tokens.map(|token| self.key_at(token, b"r")).collect();
        for (peer, key) in
            self.peers.iter().flat_map(|peer| keys.iter().map(move |key| (peer, key)))
        {
            peer.stored.lock().insert(key.clone(), inserted_row(5).encode().into());
        }
        keys
    }

    pub(super) async fn read_range(&self, read: &RangeRead) -> Result<MergedPage, ReadError> {
        self.coordinator.read_range(read, self.coordinator.read_deadline()).await
    }

    fn scan(&self, range: KeyRange, rows_max: u32) -> RangeRead {
        RangeRead {
            table: Arc::clone(&self.cells),
            tokens: Token::MIN..=Token::MAX,
            range,
            rows_max,
            order: Order::Forward,
            level: Consistency::Quorum,
        }
    }
}

#[tokio::test]
async fn a_paged_scan_returns_each_row_once_with_one_stale_and_one_failing_replica() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let keys = restarted.spread_rows();
    restarted.peers[0].refusal.set(Refusal::StoreFailed).unwrap();
    let mut range = restarted.cells.table_epoch().range();
    let mut shown = Vec::new();
    loop {
        let page = restarted.read_range(&restarted.scan(range.clone(), 5)).await;
        let page = page.unwrap();
        shown.extend(page.rows.into_iter().map(|(key, _)| key));
        let Some(last) = page.resume_after else { break };
        range = range.after(&last);
    }
    assert_eq!(shown, keys);
}

#[tokio::test]
async fn a_peer_sends_its_page_only_on_a_digest_mismatch() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let keys = restarted.spread_rows();
    let scan = restarted.scan(restarted.cells.table_epoch().range(), 99);
    let first = restarted.read_range(&scan).await.unwrap();
    let second = restarted.read_range(&scan).await.unwrap();
    let pages: usize = restarted.peers.iter().map(|peer| peer.pages.load(Ordering::Relaxed)).sum();
    let reads: usize = restarted.peers.iter().map(|peer| peer.reads.load(Ordering::Relaxed)).sum();
    assert_eq!(first.rows.len(), keys.len());
    assert_eq!(first, second);
    assert_eq!((pages, reads), (1, 3), "the first read repaired the local replica");
}

#[tokio::test]
async fn a_scan_that_too_few_replicas_answer_is_a_timeout_with_the_counts() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    for peer in &restarted.peers {
        peer.refusal.set(Refusal::StoreFailed).unwrap();
    }
    let scan = restarted.scan(restarted.cells.table_epoch().range(), 5);
    let timeout = ReadError::Timeout { level: scan.level, received: 1, required: 2 };
    assert_eq!(restarted.read_range(&scan).await, Err(timeout));
}

#[tokio::test]
async fn a_scan_with_too_few_live_replicas_sends_no_request() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    restarted.coordinator.cluster.set_alive(BTreeSet::new());
    let scan = restarted.scan(restarted.cells.table_epoch().range(), 5);
    let unavailable = ReadError::Unavailable { level: scan.level, required: 2, alive: 1 };
    assert_eq!(restarted.read_range(&scan).await, Err(unavailable));
    assert!(restarted.peers.iter().all(|peer| peer.reads.load(Ordering::Relaxed) == 0));
}

#[tokio::test]
async fn a_local_row_is_hidden_by_a_range_tombstone_on_the_peers() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    for row in [&b"a"[..], b"b"] {
        let key = restarted.key_at(0, row);
        let rows = vec![(key, inserted_row(5).encode().into())];
        restarted.coordinator.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    }
    let partition = RowKey::read(restarted.key_at(0, b"a")).unwrap().partition();
    let ranges = range_tombstone(b"b", None, 7);
    for peer in &restarted.peers {
        let head = (partition.as_bytes().clone(), ranges.encode().into());
        peer.stored.lock().extend([head]);
    }
    let tokens = Token::new(0)..=Token::new(0);
    let read = RangeRead { tokens, ..restarted.scan(partition.range(), 5) };
    let page = restarted.read_range(&read).await.unwrap();
    let lives = |row: &RowCopy| matches!(row, RowCopy::Cells(row) if row.is_living(0));
    let lives: Vec<bool> = page.rows.iter().map(|(_, row)| lives(row)).collect();
    assert_eq!(lives, [true, false]);
}
