//! Counts the messages of the read before a write to a merge table.

use repair::changes::Cause;
use repair::version::{CellEdit, CellWrite, Change, RowEdit};

use super::*;

impl Peer {
    /// Each row that it sends counts as a page.
    pub(super) fn newer_rows(&self, known: &[u8]) -> (PeerAnswer, Body) {
        let rows = self.replica.get().map(|replica| replica.reader().newer_rows(known).unwrap());
        let rows = rows.unwrap_or_default();
        self.pages.fetch_add(RowList::entries(&rows).count(), Ordering::Relaxed);
        (PeerAnswer::NewerRows, Body::from_iter([rows]))
    }
}

async fn merging_node(seed: u64) -> Restarted {
    let mut node = Restarted::confirmed(seed).await;
    let cluster = &node.coordinator.cluster;
    let mut table = Table::clone(cluster.snapshot().unwrap().table("app", "merged").unwrap());
    table.speculative_retry = SpeculativeRetry::Never;
    node.table = Arc::new(table);
    node
}

/// Sets a column in some rows. Returns the read requests, the fetched rows and the replaced cells.
async fn update(node: &Restarted, rows: std::ops::Range<u8>, level: Consistency) -> [usize; 3] {
    let change = |row| {
        let mut change = RowChange { reads_first: true, ..node.insert(&[row]) };
        if let ReplicaMutation::Versioned { write, .. } = &mut change.change {
            let edits = vec![(1, CellEdit::Value(Some("v".into())))];
            let cells = CellWrite { edits, ..CellWrite::new(RowEdit::Update, false) };
            write.change = Change::from(cells);
        }
        change
    };
    let write = PartitionWrite { level, ..write_of(rows.map(change).collect()) };
    let written = node.coordinator.write(write).await.unwrap().written;
    let reads = node.peers.iter().map(|peer| peer.reads.swap(0, Ordering::Relaxed)).sum();
    let fetched = node.peers.iter().map(|peer| peer.pages.swap(0, Ordering::Relaxed)).sum();
    [reads, fetched, replaced(&written)]
}

#[tokio::test]
async fn each_replica_gets_one_request_and_sends_only_newer_rows() {
    for (level, asked) in [(Consistency::Quorum, 1), (Consistency::All, 2), (Consistency::One, 2)] {
        let node = merging_node(1).await;
        let other = merging_node(1).await;
        for peer in &node.peers {
            peer.replica.get_or_init(|| Arc::clone(&other.coordinator.replica));
        }
        update(&other, 0..50, Consistency::All).await;
        let rows = other.peers[0].applied.lock().remove(0);
        node.coordinator.replica.apply(rows, Cause::Write, &[]).await.unwrap();
        update(&other, 48..51, Consistency::All).await;
        assert_eq!(update(&node, 0..60, level).await, [asked, 3 * asked, 51], "{level}");
        assert_eq!(update(&node, 0..60, level).await, [asked, 0, 60], "{level}");
        assert_eq!(update(&node, 0..1, level).await, [asked, 0, 1], "{level}");
    }
}

#[tokio::test]
async fn appended_rows_take_no_point_reads() {
    let node = merging_node(1).await;
    let other = merging_node(1).await;
    let replicas = [&node, &other].map(|node| &node.coordinator.replica);
    for peer in &node.peers {
        peer.replica.get_or_init(|| Arc::clone(replicas[1]));
    }
    for rows in [50..100, 150..200, 100..150] {
        assert_eq!(update(&node, rows, Consistency::All).await, [2, 0, 0]);
        let rows = node.peers[0].applied.lock().remove(0);
        replicas[1].apply(rows, Cause::Write, &[]).await.unwrap();
    }
    assert_eq!(replicas.map(|replica| replica.store_stats().reads), [0, 0]);
    for rows in [0..51, 199..250] {
        assert_eq!(update(&node, rows, Consistency::All).await, [2, 0, 1]);
    }
}

#[tokio::test]
async fn a_replica_that_refuses_is_replaced() {
    let mut requests = BTreeSet::new();
    for seed in 0..16 {
        let node = merging_node(seed).await;
        node.peers[0].refusal.set(Refusal::Fenced).unwrap();
        requests.insert(update(&node, 0..50, Consistency::Quorum).await[0]);
    }
    assert_eq!(requests, BTreeSet::from([1, 2]));
}
