//! Tests of receipts on a replica with a real commit loop.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use repair::version::{CellEdit, Change, RowEdit, Write};
use ring::{StoreId, Token};
use schema::testing::{formed, member};
use schema::{ReplicaMutation, TableEpoch};

use super::*;
use crate::clock::SystemClock;
use crate::fixture::{cluster_of, job_context, open_store, running_replica};
use crate::replica::reclaim::rewrite::Shrunk;
use crate::store::simulated::MemoryDisk;
use crate::upkeep::reclaim::receipts;

const STORE: StoreId = StoreId(1);
const HITS: u32 = 2;

fn replica() -> Replica {
    running_replica(open_store(&MemoryDisk::new(), STORE.0))
}

fn row() -> RowKey {
    RowKey::new(TableEpoch { table: 1, epoch: 0 }, Token::new(7), b"page", &[])
}

fn key(issued_us: i64) -> IdempotencyKey {
    IdempotencyKey { store: STORE, issued_us, nonce: 9 }
}

/// Increments the counter, and returns the value in the row that is sent to the other replicas.
async fn increment(replica: &Replica, key: IdempotencyKey, by: i128) -> Result<i64, ReceiptError> {
    let cells = CellWrite {
        edits: vec![(HITS, CellEdit::Add(by))],
        idempotency_key: Some(key),
        ..CellWrite::new(RowEdit::Update, true)
    };
    let write = Write::blind(Change::from(cells), 1);
    match replica.write(vec![ReplicaMutation::Versioned { key: row(), write }], &[]).await {
        Ok(stamped) => {
            let shown = Siblings::decode(&stamped.rows[0].1).unwrap().fold();
            Ok(shown.cell(HITS, 0).unwrap().value.clone().unwrap().get_i64())
        }
        Err(WriteFailure::Receipt(error)) => Err(error),
        Err(other) => panic!("{other:?}"),
    }
}

fn stored(replica: &Replica) -> Vec<Bytes> {
    replica.receipt_keys(&KeyRange::prefix(PREFIX), Order::Forward, usize::MAX).unwrap()
}

#[tokio::test]
async fn attempts_with_one_key_count_once_and_each_sends_the_row() {
    let replica = replica();
    let in_one_commit = join_all((0..3).map(|_| increment(&replica, key(10), 5))).await;
    assert_eq!(in_one_commit, [Ok(5); 3]);
    assert_eq!(increment(&replica, key(11), 5).await, Ok(10));
    assert_eq!(increment(&replica, key(10), 5).await, Ok(10));
    assert_eq!(increment(&replica, key(10), 6).await, Err(ReceiptError::Reused));
    assert_eq!(replica.counters.increments_repeated.get(), 3);
}

#[tokio::test]
async fn the_outcome_is_unknown_for_another_store_and_for_a_row_that_is_gone() {
    let replica = replica();
    let foreign = IdempotencyKey { store: StoreId(2), ..key(10) };
    assert_eq!(increment(&replica, foreign, 1).await, Err(ReceiptError::StoreGone));
    assert_eq!(increment(&replica, key(10), 1).await, Ok(1));
    let remove = |_: &[u8], _: &Bytes, (): &()| Some(Shrunk { value: None, count: 1 });
    assert_eq!(replica.rewrite(&[(row().into(), ())], remove, false).await, Ok(1));
    assert_eq!(increment(&replica, key(10), 1).await, Err(ReceiptError::StoreGone));
}

#[tokio::test]
async fn old_receipts_are_deleted_and_their_keys_never_count_again() {
    let replica = replica();
    let count = 10 * i64::try_from(PIECE).unwrap();
    for chunk in (0..count).collect::<Vec<_>>().chunks(500) {
        join_all(chunk.iter().map(|number| increment(&replica, key(2 * number), 1))).await;
    }
    let last = 2 * (count - 1);
    let from = replica.delete_receipts(i64::MIN, last).await.unwrap();
    assert_eq!((from, stored(&replica).len()), (last - 1, 1));
    for old in [0, 1, last - 2] {
        assert_eq!(increment(&replica, key(old), 1).await, Err(ReceiptError::Expired));
    }
    assert_eq!(increment(&replica, key(last), 1).await, Ok(count));
    // A clock that is far ahead deletes every receipt, but refuses no newer key.
    assert_eq!(replica.delete_receipts(from, i64::MAX).await.unwrap(), last + 1);
    let restarted = replica.delete_receipts(i64::MIN, i64::MAX).await.unwrap();
    assert_eq!(restarted, last + 1, "the next round skips the deleted receipts");
    assert_eq!(increment(&replica, key(last + 1), 1).await, Ok(count + 1));
    assert_eq!(replica.delete_receipts(last + 1, 0).await.unwrap(), last + 1);
}

#[tokio::test]
async fn the_stored_form_is_stable() {
    let replica = replica();
    increment(&replica, key(3), 1).await.unwrap();
    let [stored] = &stored(&replica)[..] else { panic!("one receipt") };
    let hash = blake3::hash(row().as_bytes());
    let start = b"receipt/\x80\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x09";
    assert_eq!(stored[..], [&start[..], &hash.as_bytes()[..16]].concat());
    let amounts = crc32fast::hash(&[&HITS.to_be_bytes()[..], &1_i128.to_be_bytes()].concat());
    let epoch = 1_u64.to_be_bytes();
    let counter = 1_u64.to_be_bytes();
    let earlier = [&[1][..], &amounts.to_be_bytes(), &epoch, &counter].concat();
    let value = [&earlier[..], &replica.writer_id().0.to_be_bytes()].concat();
    let writer = |value: &[u8]| decode(value, StoreId(5)).unwrap().1.actor.store;
    assert_eq!([writer(&earlier), writer(&value)], [StoreId(5), replica.writer_id()]);
    assert_eq!(replica.engine.get(Family::Local, stored), Ok(Some(value.into())));
    replica.delete_receipts(i64::MIN, 4).await.unwrap();
    let from = replica.engine.get(Family::Local, b"receipts-from");
    assert_eq!(from, Ok(Some(vec![1, 0, 0, 0, 0, 0, 0, 0, 4].into())));
}

#[tokio::test(start_paused = true)]
async fn a_receipt_stays_until_it_is_old_by_the_clock_of_another_member() {
    let replica = Arc::new(replica());
    let cluster = cluster_of(member(1).host, formed());
    assert_eq!(increment(&replica, key(10), 1).await, Ok(1));
    let age = Duration::from_secs(1);
    for (node, bound_us, left) in [(1, i64::MAX, 1), (2, 1_000_000, 1), (3, 2_000_000, 0)] {
        cluster.note_clock_bound(member(node).store, bound_us);
        let job = receipts::run(job_context(&cluster, replica.clone(), Arc::new(SystemClock)), age);
        tokio::time::timeout(age * 3, job).await.unwrap_err();
        assert_eq!(stored(&replica).len(), left);
    }
}
