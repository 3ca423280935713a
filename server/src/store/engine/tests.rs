//! Tests of write batches.

use super::*;
use crate::fixture::{cell_bytes, cell_row};

#[test]
fn batch_counts_the_bytes_of_what_it_keeps() {
    let mut batch = Batch::default();
    batch.put(Family::Rows, &b"key"[..], &b"longer value"[..]);
    batch.put(Family::Rows, &b"key"[..], &b"v"[..]);
    batch.delete(Family::Derived, &b"gone"[..]);
    assert_eq!((batch.len(), batch.bytes()), (2, 4 + 4));
    assert_eq!(batch.get(Family::Rows, b"key"), Some(&StoreOp::Put(Bytes::from_static(b"v"))));
    assert_eq!(batch.get(Family::Derived, b"gone"), Some(&StoreOp::Delete));
    assert_eq!(batch.get(Family::Hints, b"key"), None);
}

#[test]
fn merges_are_folded_into_the_pending_change() {
    let older = cell_bytes(1, 1, "old");
    let newer = cell_bytes(1, 2, "new");
    let mut both = cell_row(1, 1, "old");
    both.merge(&cell_row(1, 2, "new"));
    let both = Bytes::from(both.encode());
    let change = |fill: &dyn Fn(&mut Batch)| {
        let mut batch = Batch::default();
        fill(&mut batch);
        batch.merge(Family::Rows, "k", older.clone());
        assert_eq!((batch.len(), batch.unreadable()), (1, 0));
        let change = batch.get(Family::Rows, b"k").unwrap().clone();
        assert_eq!(batch.bytes(), 1 + change.bytes().len());
        change
    };
    assert_eq!(change(&|_| ()), StoreOp::Merge(older.clone()));
    let merge = |batch: &mut Batch| batch.merge(Family::Rows, "k", newer.clone());
    assert_eq!(change(&merge), StoreOp::Merge(both.clone()));
    let put = |batch: &mut Batch| batch.put(Family::Rows, "k", newer.clone());
    assert_eq!(change(&put), StoreOp::Put(both));
    let delete = |batch: &mut Batch| batch.delete(Family::Rows, "k");
    assert_eq!(change(&delete), StoreOp::Put(older.clone()));
}

#[test]
fn operands_that_cannot_be_read_are_counted_when_they_are_folded() {
    let mut batch = Batch::default();
    batch.merge(Family::Rows, "k", "?");
    assert_eq!(batch.unreadable(), 0, "it has not been decoded yet");
    batch.merge(Family::Rows, "k", cell_bytes(1, 1, "x"));
    assert_eq!(batch.unreadable(), 1);
}

#[test]
fn a_range_deletion_replaces_earlier_changes_in_the_range() {
    let mut batch = Batch::default();
    batch.put(Family::Rows, "a1", "v");
    batch.put(Family::Rows, "b1", "v");
    batch.remove_range(Family::Rows, KeyRange::prefix("a"));
    assert_eq!((batch.len(), batch.bytes()), (2, 3 + 2));
    for key in [b"a1", b"a2"] {
        assert_eq!(batch.get(Family::Rows, key), Some(&StoreOp::Delete));
        assert_eq!(batch.get(Family::Derived, key), None);
    }
    assert_eq!(batch.get(Family::Rows, b"b2"), None);
}
