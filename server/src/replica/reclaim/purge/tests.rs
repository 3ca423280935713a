//! Tests of how tombstones are classified, and of when range tombstones are confirmed.

use std::collections::BTreeMap;
use std::sync::Arc;

use repair::cells::{Expiry, Row, WriteStamp};
use ring::StoreId;
use schema::RowKey;

use super::*;
use crate::faults::Faults;
use crate::replica::{Fence, StandInQuota};
use crate::store::commit::{QueueLimits, queue};
use crate::store::engine::{Batch, Durability};
use crate::store::memory::MemoryDisk;
use crate::store::open_in_memory;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 3, epoch: 0 };
const ALL: RangeInclusive<Token> = Token::MIN..=Token::MAX;
const AGE: i64 = 1_000;

/// A replica with its own in-memory store.
#[expect(clippy::disallowed_methods, reason = "the commit loop of the test")]
fn replica() -> Replica {
    let opened = open_in_memory(&MemoryDisk::new(), &mut || StoreId(1).0).unwrap();
    let engine = Arc::clone(&opened.engine);
    let (handle, commit_loop) = queue(opened, QueueLimits::default(), Faults::NONE).unwrap();
    tokio::spawn(commit_loop.run());
    Replica::new(engine, handle, StandInQuota::up_to(1 << 20))
}

/// The key of the row with this clustering key in the test's only CQL partition.
fn key(clustering: &[u8]) -> Bytes {
    RowKey::new(TABLE_EPOCH, Token::new(7), b"partition", clustering).into()
}

fn numbered(number: usize) -> Bytes {
    key(&u32::try_from(number).unwrap().to_be_bytes())
}

fn deleted(timestamp: i64) -> Bytes {
    let mut row = Row::default();
    row.delete(timestamp);
    row.encode().into()
}

fn living(timestamp: i64) -> Bytes {
    let mut row = Row::default();
    let stamp = WriteStamp { timestamp, operation: 1 };
    row.set(1, stamp, Expiry::Never, Some(Bytes::from_static(b"value")));
    row.encode().into()
}

/// A range tombstone that covers a whole CQL partition.
fn covering(timestamp: i64) -> Bytes {
    let mut ranges = Ranges::default();
    ranges.cover(Bytes::new(), None, timestamp);
    ranges.encode().into()
}

impl Replica {
    fn put(&self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) {
        let mut batch = Batch::default();
        rows.into_iter().for_each(|(key, value)| batch.put(Family::Rows, key, value));
        self.engine().commit(&batch, Durability::Unsynced).unwrap();
    }

    fn take_away(&self, key: Bytes) {
        let mut batch = Batch::default();
        batch.delete(Family::Rows, key);
        self.engine().commit(&batch, Durability::Unsynced).unwrap();
    }

    async fn removed_at(&self, now: i64) -> PurgeCandidates {
        self.removed(TABLE_EPOCH, &ALL, now, AGE, true).await.unwrap()
    }

    /// Stores confirmations that all replicas hold these rows.
    async fn confirm(&self, rows: &[(Bytes, Digest)], since: i64) {
        let note = |(key, digest): &(Bytes, Digest)| {
            (key.clone(), Some(PurgeConfirmation { digest: *digest, since }.encode().into()))
        };
        self.note_confirmed(rows.iter().map(note).collect()).await.unwrap();
    }

    fn noted(&self) -> BTreeMap<Bytes, Bytes> {
        let noted = self.engine().rows(Family::Marks, &KeyRange::all(), Order::Forward, usize::MAX);
        noted.unwrap().into_iter().collect()
    }
}

#[tokio::test]
async fn waiting_tombstones_do_not_block_later_ones() {
    let replica = replica();
    let count = 2 * TOGETHER_MAX + 10;
    replica.put((0..count).map(|number| (numbered(number), deleted(1))));
    for (round, (new, waiting)) in
        [(TOGETHER_MAX, 0), (TOGETHER_MAX, TOGETHER_MAX), (10, 2 * TOGETHER_MAX)]
            .into_iter()
            .enumerate()
    {
        let removed = replica.removed_at(0).await;
        assert_eq!((removed.new.len(), removed.waiting), (new, waiting), "round {round}");
        assert_eq!((removed.ripe.len(), removed.stale.len()), (0, 0), "round {round}");
        replica.confirm(&removed.new, 0).await;
    }
    let removed = replica.removed_at(AGE - 1).await;
    assert_eq!(removed, PurgeCandidates { waiting: count, ..PurgeCandidates::default() });
    let mut purged = 0;
    while purged < count {
        let removed = replica.removed_at(AGE).await;
        assert_eq!((removed.new.len(), removed.waiting), (0, 0));
        assert!(removed.ripe.len() <= TOGETHER_MAX);
        purged += replica.purge(removed.ripe.clone()).await.unwrap();
        let used = removed.ripe.into_iter().map(|(key, _)| (key, None));
        replica.note_confirmed(used.collect()).await.unwrap();
    }
    assert_eq!((purged, replica.noted().len()), (count, 0));
}

#[tokio::test]
async fn confirmations_of_missing_or_changed_rows_are_stale() {
    let replica = replica();
    replica.put((0..6).map(|number| (numbered(number), deleted(1))));
    replica.confirm(&replica.removed_at(0).await.new, 0).await;
    replica.take_away(numbered(0));
    replica.put([(numbered(2), living(2)), (numbered(3), deleted(2))]);
    replica.take_away(numbered(5));
    let removed = replica.removed_at(AGE).await;
    assert_eq!(removed.stale, [0, 2, 3, 5].map(numbered));
    let keys = |rows: &[(Bytes, Digest)]| rows.iter().map(|(key, _)| key.clone()).collect();
    let (new, ripe): (Vec<_>, Vec<_>) = (keys(&removed.new), keys(&removed.ripe));
    assert_eq!((new, ripe), (vec![numbered(3)], [1, 4].map(numbered).to_vec()));
}

#[tokio::test]
async fn a_confirmation_past_the_end_of_a_partial_scan_is_kept() {
    let replica = replica();
    let last = (numbered(TOGETHER_MAX + 5), deleted(1));
    replica.put([last.clone()]);
    replica.confirm(&replica.removed_at(0).await.new, 0).await;
    replica.put((0..TOGETHER_MAX).map(|number| (numbered(number), deleted(1))));
    let removed = replica.removed_at(0).await;
    assert_eq!((removed.new.len(), removed.stale), (TOGETHER_MAX, Vec::new()));
    assert!(replica.noted().contains_key(&last.0));
}

#[tokio::test]
async fn a_scan_handles_unequal_numbers_of_rows_and_confirmations() {
    let replica = replica();
    replica.put((0..3 * PIECE).map(|number| (numbered(number), deleted(1))));
    replica.confirm(&replica.removed_at(0).await.new, 0).await;
    (0..3 * PIECE)
        .filter(|number| number % 100 != 0)
        .for_each(|it| replica.take_away(numbered(it)));
    let removed = replica.removed_at(0).await;
    assert_eq!((removed.waiting, removed.stale.len()), (30, 3 * PIECE - 30));
    let stale = removed.stale.into_iter().map(|key| (key, None));
    replica.note_confirmed(stale.collect()).await.unwrap();
    replica.put((0..3 * PIECE).filter(|it| it % 100 != 0).map(|it| (numbered(it), living(2))));
    let removed = replica.removed_at(0).await;
    assert_eq!(removed, PurgeCandidates { waiting: 30, ..PurgeCandidates::default() });
}

#[tokio::test]
async fn a_range_tombstone_is_confirmed_only_if_all_covered_rows_carry_its_deletion() {
    let (replica, tombstone) = (replica(), (key(b""), covering(5)));
    let digest = Digest::of_row(&tombstone.0, &tombstone.1);
    let other = Digest::of_row(&key(b"b"), &deleted(5));
    let wanted = BTreeSet::from([digest, other]);
    replica.put([tombstone.clone(), (key(b"b"), deleted(5))]);
    let holding = async || replica.holding(TABLE_EPOCH, &ALL, &wanted).await.unwrap();
    assert_eq!(holding().await, wanted);
    assert_eq!(replica.removed_at(0).await.new, [(key(b"b"), other), (tombstone.0, digest)]);
    for covered in [living(3), living(9)] {
        replica.put([(key(b"a"), covered)]);
        assert_eq!(holding().await, BTreeSet::from([other]));
        let removed = replica.removed_at(0).await;
        assert_eq!(
            (removed.new, removed.covered),
            (vec![(key(b"b"), other)], vec![(key(b"a"), 5)])
        );
    }
    // This CQL partition's tombstone does not cover a row of the next one.
    replica.take_away(key(b"a"));
    let next = RowKey::new(TABLE_EPOCH, Token::new(8), b"next", b"a");
    replica.put([(next.into(), living(3))]);
    assert_eq!(holding().await, wanted);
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
async fn null_cells_that_cannot_be_purged_yet_do_not_hide_later_tombstones() {
    let (replica, mut row) = (replica(), Row::decode(&living(1)).unwrap());
    let stamp = WriteStamp { timestamp: 1, operation: 1 };
    row.set_element(2, vec![0; TOGETHER_BYTES_MAX].into(), stamp, Expiry::Never, None);
    replica.put([(numbered(1), row.encode().into()), (numbered(2), deleted(1))]);
    let removed = replica.removed(TABLE_EPOCH, &ALL, 0, AGE, false).await.unwrap();
    assert_eq!((removed.new.len(), removed.new_cells.len()), (1, 0));
    assert_eq!(replica.removed_at(0).await.new_cells.len(), 1);
}
