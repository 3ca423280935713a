//! Tests of the descent in a piece's Merkle tree, and of the comparisons without one.

use super::*;

const ROWS: u64 = 8_000;

/// Repairs one piece with three differences, after `prepare` has run. Returns how often each node
/// has read the piece, and the bytes that they have exchanged.
async fn repair_piece(prepare: impl FnOnce(&[Node])) -> ([u64; 2], u64) {
    let nodes = cluster(2, Conflict::Lww).await;
    nodes[0].write(0..ROWS, 1).await;
    nodes[1].write(1..=ROWS, 1).await;
    nodes[1].write([7], 2).await;
    prepare(&nodes);
    let read = |index: usize| nodes[index].engine.maintenance().stats().rows_read;
    let before = [0, 1].map(read);
    let outcome = nodes[0].run_session(&nodes[1], Mode::Repair).await;
    let scans = [0, 1].map(|index| (read(index) - before[index]).div_ceil(ROWS));
    assert_eq!((outcome.failure, outcome.found.differences), (None, 3));
    assert!(nodes[0].rows() == nodes[1].rows(), "the replicas differ");
    (scans, outcome.sent + outcome.received)
}

#[tokio::test]
async fn a_differing_piece_is_read_once_on_each_side() {
    let (scans, bytes) = repair_piece(|_| {}).await;
    assert_eq!(scans, [1, 1]);
    assert!(bytes < 5_000, "{bytes}");
}

#[tokio::test]
async fn a_piece_is_compared_row_by_row_if_its_tree_is_lost_at_any_step() {
    for step in [2, 3] {
        let lose = |nodes: &[Node]| nodes[1].loses_trees_at.store(step, Ordering::Relaxed);
        assert_eq!(repair_piece(lose).await.0, [1, 2]);
    }
}
