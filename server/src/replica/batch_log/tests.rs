//! What is kept over restarts, when it is due, and what is not taken any more.

use super::*;
use crate::faults::Faults;
use crate::store::commit::{QueueLimits, queue};
use crate::store::memory::MemoryDisk;
use crate::store::open_in_memory;

fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

fn id(number: i64) -> BatchId {
    BatchId::new(number, 7)
}

/// A batch that these are asked to keep.
fn batch(holders: &[u128]) -> Bytes {
    let holders = holders.iter().copied().map(host).collect();
    LoggedBatch { holders, writes: Vec::new() }.encode().into()
}

#[expect(clippy::disallowed_methods, reason = "the commit loop of the test")]
fn log(disk: &MemoryDisk) -> BatchLog {
    let opened = open_in_memory(disk, &mut || 1).unwrap();
    let engine = Arc::clone(&opened.engine);
    let (handle, commit_loop) = queue(opened, QueueLimits::default(), Faults::NONE).unwrap();
    tokio::spawn(commit_loop.run());
    BatchLog::load(engine, handle, host(1))
}

/// The rounds in which the batches are due, up to the 40th.
fn due(log: &BatchLog) -> Vec<(u64, BatchId)> {
    (1..=40).flat_map(|round| log.next_round().into_iter().map(move |id| (round, id))).collect()
}

#[tokio::test]
async fn the_first_holder_replays_first_and_what_fails_comes_again_later() {
    let log = log(&MemoryDisk::new());
    log.keep(host(1), id(1), batch(&[1, 2])).await.unwrap();
    log.keep(host(1), id(2), batch(&[2, 1])).await.unwrap();
    assert_eq!(due(&log).into_iter().find(|(_, it)| *it == id(1)), Some((5, id(1))));
    log.forget(id(1), false).await.unwrap();
    log.put_off(id(2));
    log.put_off(id(2));
    assert_eq!(due(&log).first(), Some(&(10, id(2))), "five rounds later, then ten");
}

#[tokio::test]
async fn a_batch_that_stays_is_late_and_then_nothing_may_be_purged() {
    let log = log(&MemoryDisk::new());
    log.keep(host(1), id(1), batch(&[1])).await.unwrap();
    log.next_round();
    assert_eq!((log.waiting(), log.has_late()), (BatchesWaiting { all: 1, late: 0 }, false));
    log.next_round();
    assert_eq!((log.waiting(), log.has_late()), (BatchesWaiting { all: 1, late: 1 }, true));
    log.forget(id(1), false).await.unwrap();
    assert!(log.is_empty() && !log.has_late());
    assert_eq!(log.read(id(1)), Ok(None));
}

#[tokio::test]
async fn a_batch_outlives_the_process_and_is_late_at_once() {
    let disk = MemoryDisk::new();
    let kept = batch(&[1]);
    log(&disk).keep(host(1), id(1), kept.clone()).await.unwrap();
    disk.crash(0);
    let log = log(&disk);
    assert!(log.has_late());
    assert_eq!(log.read(id(1)), Ok(Some((StoreId(1), kept))));
    assert_eq!(due(&log).first(), Some(&(5, id(1))));
}

#[tokio::test]
async fn what_was_withdrawn_is_not_taken_when_it_comes_late() {
    let log = log(&MemoryDisk::new());
    log.forget(id(1), true).await.unwrap();
    assert_eq!(log.keep(host(1), id(1), batch(&[1])).await, Err(WriteFailure::Overloaded));
    assert!(log.is_empty());
    let damaged = Bytes::from_static(b"no batch");
    assert_eq!(log.keep(host(1), id(2), damaged).await, Err(WriteFailure::Damaged));
}

#[tokio::test]
async fn a_batch_that_comes_just_behind_the_word_to_forget_it_is_known_to_be_on_disk() {
    let log = log(&MemoryDisk::new());
    let (forget, keep) = (log.forget(id(1), false), log.keep(host(1), id(1), batch(&[1])));
    assert_eq!(futures::future::join(forget, keep).await, (Ok(()), Ok(())));
    assert!(log.read(id(1)).unwrap().is_some());
    assert_eq!(due(&log).first(), Some(&(5, id(1))));
}

#[test]
fn a_kept_batch_has_its_bytes() {
    assert_eq!(key(id(1)).len(), PREFIX.len() + 16);
    assert_eq!(read_key(&key(id(1))), Some(id(1)));
    let value = stored(StoreId(7), b"batch");
    assert_eq!(value, [&[1][..], &[0; 15], &[7], b"batch"].concat());
    assert_eq!(read_stored(&value), Some((StoreId(7), Bytes::from_static(b"batch"))));
    assert_eq!(read_stored(&value.slice(..16)), None);
}
