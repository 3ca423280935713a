//! Tests of how tombstones are classified, and of when range tombstones are confirmed.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use repair::cells::{Expiry, WriteStamp};
use ring::{StoreId, Token};
use schema::{RowKey, TableEpoch};

use super::*;
use crate::fixture::{
    cell_bytes, commit_unsynced, deleted_row, open_store, range_tombstone, running_replica,
};
use crate::replica::Fence;
use crate::store::engine::{Batch, Durability};
use crate::store::simulated::MemoryDisk;
use crate::upkeep::anti_entropy::span_of;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 3, epoch: 0 };
const ALL: RangeInclusive<Token> = Token::MIN..=Token::MAX;
const AGE: i64 = 1_000;

/// A replica with its own in-memory store.
fn replica() -> Replica {
    running_replica(open_store(&MemoryDisk::new(), 1))
}

/// The key of the row with this clustering key in the test's only CQL partition.
fn key(clustering: &[u8]) -> Bytes {
    RowKey::new(TABLE_EPOCH, Token::new(7), b"partition", clustering).into()
}

fn numbered(number: usize) -> Bytes {
    key(&u32::try_from(number).unwrap().to_be_bytes())
}

fn deleted(timestamp: i64) -> Bytes {
    deleted_row(timestamp).encode().into()
}

fn living(timestamp: i64) -> Bytes {
    cell_bytes(1, timestamp, "value")
}

impl Replica {
    fn put(&self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) {
        let mut batch = Batch::default();
        rows.into_iter().for_each(|(key, value)| batch.put(Family::Rows, key, value));
        self.engine().commit(&batch, Durability::Unsynced).unwrap();
    }

    fn take_away(&self, key: Bytes) {
        commit_unsynced(self.engine().as_ref(), |batch| batch.delete(Family::Rows, key));
    }

    /// Surveys all rows. Returns the findings of all pieces, and the number of waiting confirmations.
    fn found_at(&self, now: i64) -> (Findings, u64) {
        let mut survey =
            Survey { now, expired_us: now, age: AGE, skips_waiting: true, ..Survey::default() };
        let mut all = Findings::default();
        let mut rest = Some(span_of(TABLE_EPOCH, &ALL));
        while let Some(span) = rest {
            let (piece, found) = self.survey(&span, &mut survey).unwrap();
            all.new.extend(found.new);
            all.ripe.extend(found.ripe);
            all.new_parts.extend(found.new_parts);
            all.covered.extend(found.covered);
            all.stale.extend(found.stale);
            rest = piece.rest;
        }
        (all, survey.waiting)
    }

    /// Stores confirmations at time 0 of all new dead rows, with up to `rows_max` rows in each.
    async fn confirm(&self, rows_max: usize) {
        let new = self.found_at(0).0.new;
        let stretches = new.iter().flat_map(|stretch| stretch.rows().chunks(rows_max));
        let notes = stretches.filter_map(|rows| PurgeConfirmation::encode(rows, 0));
        self.note_confirmed(notes.map(|(key, note)| (key, Some(note))).collect()).await.unwrap();
    }
}

/// The first key and the number of rows of each stretch.
fn outline(stretches: &[DeadRows]) -> Vec<(Bytes, usize)> {
    stretches.iter().map(|stretch| (stretch.rows()[0].0.clone(), stretch.rows().len())).collect()
}

#[tokio::test]
async fn waiting_stretches_are_not_read_and_ripe_ones_are_joined() {
    let replica = replica();
    replica.put((0..2_000).map(|number| (numbered(number), deleted(1))));
    replica.put([(numbered(1_500), living(2)), (numbered(2_000), living(2))]);
    replica.confirm(100).await;
    let read = || replica.engine().maintenance().stats().rows_read;
    let before = read();
    assert_eq!((replica.found_at(AGE - 1), read() - before), ((Findings::default(), 1_999), 2));
    let ripe = [(0, 1_024), (1_024, 476), (1_501, 499)].map(|(at, rows)| (numbered(at), rows));
    assert_eq!(outline(&replica.found_at(AGE).0.ripe), ripe);
}

#[tokio::test]
async fn changes_in_a_stretch_do_not_restart_the_wait_of_its_other_rows() {
    let replica = replica();
    replica.put((0..100).step_by(2).map(|number| (numbered(number), deleted(1))));
    replica.confirm(50).await;
    replica.take_away(numbered(0));
    replica.put([
        (numbered(21), living(2)),
        (numbered(41), deleted(1)),
        (numbered(60), deleted(2)),
    ]);
    let (found, _) = replica.found_at(AGE);
    let ripe = [(2, 10), (22, 10), (42, 9), (62, 19)].map(|(at, rows)| (numbered(at), rows));
    assert_eq!(outline(&found.ripe), ripe);
    assert_eq!(outline(&found.new), [(numbered(41), 1), (numbered(60), 1)]);
    let in_pieces = replica.in_pieces_of(Some(1)).found_at(AGE).0;
    assert_eq!((in_pieces.tombstones(), in_pieces.new), (50, found.new));
}

#[tokio::test]
async fn confirmations_of_missing_or_changed_rows_are_stale() {
    let replica = replica();
    replica.put((0..6).map(|number| (numbered(number), deleted(1))));
    replica.confirm(1).await;
    assert_eq!(replica.found_at(AGE - 1), (Findings::default(), 6));
    replica.take_away(numbered(0));
    replica.put([(numbered(2), living(2)), (numbered(3), deleted(2))]);
    replica.take_away(numbered(5));
    let (removed, _) = replica.found_at(AGE);
    assert_eq!(removed.stale, [0, 2, 3, 5].map(numbered));
    assert_eq!(outline(&removed.new), [(numbered(3), 1)]);
    assert_eq!(outline(&removed.ripe), [(numbered(1), 1), (numbered(4), 1)]);
}

#[tokio::test]
async fn a_scan_handles_unequal_numbers_of_rows_and_confirmations() {
    let replica = replica().in_pieces_of(Some(1));
    replica.put((0..300).map(|number| (numbered(number), deleted(1))));
    replica.confirm(1).await;
    let others = || (0..300).filter(|number| number % 100 != 0).map(numbered);
    others().for_each(|key| replica.take_away(key));
    let (found, waiting) = replica.found_at(0);
    assert_eq!((waiting, &found.stale), (3, &others().collect()));
    replica.note_confirmed(others().map(|key| (key, None)).collect()).await.unwrap();
    replica.put(others().map(|key| (key, living(2))));
    assert_eq!(replica.found_at(0), (Findings::default(), 3));
}

#[tokio::test]
async fn dense_and_sparse_rows_are_held_only_with_their_digests() {
    let replica = replica();
    replica.put((0..5_000).map(|number| (numbered(number), deleted(1))));
    for step in [1, 7, 400] {
        let row = |number| {
            (
                numbered(number),
                Digest::of_row(&numbered(number), &deleted(1 + i64::from(number % 3 == 0))),
            )
        };
        let wanted: Vec<_> = (0..6_000).step_by(step).map(row).collect();
        let held =
            (0..5_000).step_by(step).filter(|number| number % 3 != 0).map(|number| row(number).1);
        assert_eq!(replica.holding_rows(&wanted, 0).await, Ok(held.collect()));
    }
}

#[tokio::test]
async fn only_data_that_a_range_tombstone_covers_is_folded_and_ends_its_confirmation() {
    let replica = replica();
    let head = key(b"");
    let ranges = Bytes::from(range_tombstone(b"", None, 5).encode());
    replica.put([(head.clone(), ranges.clone()), (key(b"b"), deleted(5)), (key(b"c"), living(9))]);
    // This CQL partition's tombstone does not cover a row of the next one.
    replica.put([(RowKey::new(TABLE_EPOCH, Token::new(8), b"next", b"a").into(), living(3))]);
    let (found, _) = replica.found_at(0);
    assert_eq!((found.new_parts, found.covered), (vec![(head.clone(), ranges.clone())], vec![]));
    let note = CellConfirmation { cells: ranges, since: 0 }.encode();
    replica.note_confirmed(vec![(head.clone(), Some(note.into()))]).await.unwrap();
    replica.put([(key(b"a"), living(5))]);
    let (found, _) = replica.found_at(0);
    assert_eq!((found.stale, &found.covered), (vec![head.clone()], &vec![(key(b"a"), 5)]));
    let covered = replica.covered_rows(&[(head..key(b"z"), 5)]).unwrap().unwrap();
    assert_eq!((covered.rows, covered.rest), (found.covered, None));
}

#[tokio::test]
async fn a_fenced_node_reports_that_it_may_have_hints() {
    let replica = replica();
    assert!(!replica.has_hints(TABLE_EPOCH, &ALL).unwrap());
    replica.commits.renew(StoreId(2)).await.unwrap();
    let fence = Arc::new(Fence::load(replica.engine().as_ref(), replica.commits.clone()).unwrap());
    let replica = replica.behind(Arc::clone(&fence));
    assert!(replica.has_hints(TABLE_EPOCH, &ALL).unwrap());
    fence.lower(replica.store_identity().store).await.unwrap();
    assert!(!replica.has_hints(TABLE_EPOCH, &ALL).unwrap());
}

#[tokio::test]
async fn a_replica_confirms_a_row_only_once_it_has_expired_by_its_own_clock() {
    let replica = replica();
    let mut row = Row::default();
    row.mark(WriteStamp { timestamp: 1, operation: 1 }, Expiry::At(100));
    replica.put([(key(b"a"), row.encode().into())]);
    let digest = Digest::of_row(&key(b"a"), &row.encode());
    for (now, held) in [(99, BTreeSet::new()), (100, BTreeSet::from([digest]))] {
        assert_eq!(replica.holding_rows(&[(key(b"a"), digest)], now).await.unwrap(), held);
        let stretch = replica.found_at(100).0.new[0].stretch();
        assert_eq!(replica.holding_stretches(&[stretch], now).await.unwrap().len(), held.len());
    }
}
