//! Tests of the batch log: durability, the replay schedule and withdrawal.

use std::time::Duration;

use schema::testing::host;
use tokio::time::timeout;

use super::*;
use crate::clock::{Clock as _, SystemClock};
use crate::fixture::{open_store, running_replica};
use crate::row_list::RowList;
use crate::store::simulated::MemoryDisk;

fn id(number: i64) -> BatchId {
    BatchId::new(number, 7)
}

/// An empty batch with these holders.
fn batch(holders: &[u128]) -> Bytes {
    let holders = holders.iter().copied().map(host).collect();
    LoggedBatch { holders, writes: Vec::new() }.encode().into()
}

fn log(disk: &MemoryDisk) -> BatchLog {
    let replica = running_replica(open_store(disk, 1));
    BatchLog::load(Arc::clone(replica.engine()), replica.commits().clone(), host(1))
}

/// Runs 40 rounds and returns the batches that are due in each.
fn due(log: &BatchLog) -> Vec<(u64, BatchId)> {
    (1..=40).flat_map(|round| log.next_round().into_iter().map(move |id| (round, id))).collect()
}

#[tokio::test]
async fn the_first_holder_replays_first_and_failed_replays_back_off() {
    let log = log(&MemoryDisk::new());
    log.keep(host(1), id(1), batch(&[1, 2])).await.unwrap();
    log.keep(host(1), id(2), batch(&[2, 1])).await.unwrap();
    assert_eq!(due(&log).into_iter().find(|(_, batch_id)| *batch_id == id(1)), Some((5, id(1))));
    log.forget(id(1), false).await.unwrap();
    log.put_off(id(2));
    log.put_off(id(2));
    assert_eq!(due(&log).first(), Some(&(10, id(2))), "five rounds later, then ten");
}

#[tokio::test]
async fn a_pending_batch_becomes_late_and_blocks_purging() {
    let log = log(&MemoryDisk::new());
    log.keep(host(1), id(1), batch(&[1])).await.unwrap();
    log.next_round();
    assert_eq!((log.waiting(), log.has_late()), (BatchesWaiting { all: 1, late: 0 }, false));
    log.next_round();
    assert_eq!((log.waiting(), log.has_late()), (BatchesWaiting { all: 1, late: 1 }, true));
    log.keep(host(1), id(1), batch(&[1])).await.unwrap();
    assert_eq!(log.waiting(), BatchesWaiting { all: 1, late: 1 }, "stored again, it stays late");
    log.forget(id(1), false).await.unwrap();
    assert!(log.is_empty() && !log.has_late());
    assert_eq!(log.read(id(1)), Ok(None));
}

#[tokio::test]
async fn a_batch_survives_a_crash_and_is_late_immediately() {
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
async fn a_withdrawn_batch_is_rejected_when_it_arrives_late() {
    let log = log(&MemoryDisk::new());
    log.forget(id(1), true).await.unwrap();
    assert_eq!(log.keep(host(1), id(1), batch(&[1])).await, Err(WriteFailure::Overloaded));
    assert!(log.is_empty());
    let damaged = Bytes::from_static(b"no batch");
    assert_eq!(log.keep(host(1), id(2), damaged).await, Err(WriteFailure::Damaged));
}

#[tokio::test]
async fn a_batch_stored_right_after_its_deletion_stays_in_the_index() {
    let log = log(&MemoryDisk::new());
    let forget = log.forget(id(1), false);
    let keep = log.keep(host(1), id(1), batch(&[1]));
    assert_eq!(futures::future::join(forget, keep).await, (Ok(true), Ok(())));
    assert!(log.read(id(1)).unwrap().is_some());
    assert_eq!(due(&log).first(), Some(&(5, id(1))));
}

fn ids_in(cut: &CutRecords) -> Vec<BatchId> {
    cut.records.iter().map(|(key, value)| BatchRecord::decode(key, value).unwrap().id).collect()
}

#[tokio::test(start_paused = true)]
async fn a_cut_has_the_pending_and_the_retained_batches_and_no_withdrawn_one() {
    let log = log(&MemoryDisk::new());
    let keep = async |number| log.keep(host(1), id(number), batch(&[1])).await.unwrap();
    let finish = async |number| log.forget(id(number), false).await.unwrap();
    keep(1).await;
    keep(2).await;
    finish(1).await;
    let mut retention = log.retain(1 << 20, BTreeSet::new());
    for number in 3..=7 {
        keep(number).await;
    }
    finish(2).await;
    finish(3).await;
    log.forget(id(4), true).await.unwrap();
    assert_eq!(log.waiting().all, 3, "a retained batch is not pending");
    retention.cut(SystemClock.now());
    finish(5).await;
    log.forget(id(6), true).await.unwrap();
    keep(8).await;
    finish(8).await;
    let cut = retention.into_records().unwrap();
    assert_eq!((ids_in(&cut), cut.has_gaps), ([2, 3, 5, 7].map(id).to_vec(), false));
    assert_eq!(log.state.kept.lock().retained[0].strong_count(), 0, "the memory is freed");
}

#[tokio::test(start_paused = true)]
async fn each_of_two_retentions_has_its_batches_and_its_pause() {
    const SECOND: Duration = Duration::from_secs(1);
    let log = log(&MemoryDisk::new());
    let mut retentions = [(); 2].map(|()| log.retain(1 << 20, BTreeSet::new()));
    log.keep(host(1), id(1), batch(&[1])).await.unwrap();
    log.forget(id(1), false).await.unwrap();
    for retention in &mut retentions {
        retention.cut(SystemClock.now() + 9 * SECOND);
    }
    let mut keep = std::pin::pin!(log.keep(host(1), id(2), batch(&[1])));
    for retention in retentions {
        assert!(timeout(SECOND, &mut keep).await.is_err());
        assert_eq!(ids_in(&retention.into_records().unwrap()), [id(1)]);
    }
    timeout(SECOND, keep).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn batches_beyond_the_limit_of_a_retention_are_reported() {
    let log = log(&MemoryDisk::new());
    let mut retention = log.retain(2 * (HEAD_BYTES + batch(&[1]).len()), BTreeSet::new());
    for number in 1..=3 {
        log.keep(host(1), id(number), batch(&[1])).await.unwrap();
        log.forget(id(number), false).await.unwrap();
    }
    retention.cut(SystemClock.now());
    let cut = retention.into_records().unwrap();
    assert_eq!((ids_in(&cut), cut.has_gaps), (vec![id(1), id(2)], true));
}

#[tokio::test(start_paused = true)]
async fn after_a_cut_no_batch_is_acknowledged_until_the_pause_ends() {
    const SECOND: Duration = Duration::from_secs(1);
    let log = log(&MemoryDisk::new());
    for (ending, seconds) in [("resume", 1), ("drop", 1), ("deadline", 3)] {
        let mut retention = log.retain(1 << 20, BTreeSet::new());
        let begun = SystemClock.now();
        retention.cut(begun + 3 * SECOND);
        let mut keep = std::pin::pin!(log.keep(host(1), id(1), batch(&[1])));
        assert!(timeout(SECOND, &mut keep).await.is_err(), "{ending}");
        match ending {
            "resume" => retention.resume(),
            "drop" => drop(retention),
            _ => {}
        }
        keep.await.unwrap();
        assert_eq!((SystemClock.now() - begun).as_secs(), seconds, "{ending}");
    }
}

fn retain_app(log: &BatchLog) -> Retention {
    log.retain(1 << 20, BTreeSet::from(["app".to_owned()]))
}

fn row_list(key: &'static str) -> Bytes {
    RowList::from_iter([(key, "row")]).into_body()
}

#[tokio::test(start_paused = true)]
async fn conditional_writes_are_retained_as_batches_of_this_store_only_in_the_named_keyspaces() {
    let log = log(&MemoryDisk::new());
    let mut plain = log.retain(1 << 20, BTreeSet::new());
    assert!(!log.retains_conditional("app"));
    let mut retention = retain_app(&log);
    assert!(log.retains_conditional("app") && !log.retains_conditional("other"));
    let begun = SystemClock.now();
    plain.cut(begun + Duration::from_secs(9));
    log.retain_conditional("app", id(1), &[row_list("a"), Bytes::new(), row_list("b")]).await;
    log.retain_conditional("app", id(2), &[Bytes::new()]).await;
    log.retain_conditional("other", id(3), &[row_list("c")]).await;
    assert_eq!(SystemClock.now(), begun, "the pause of another retention does not apply");
    plain.cut(begun);
    assert!(plain.into_records().unwrap().records.is_empty() && log.is_empty());
    retention.cut(begun);
    let cut = retention.into_records().unwrap();
    assert_eq!((ids_in(&cut), cut.has_gaps), (vec![id(1)], false));
    let record = BatchRecord::decode(&cut.records[0].0, &cut.records[0].1).unwrap();
    assert_eq!(record.store, StoreId(1));
    assert!(record.batch.keys().cloned().eq(["a", "b"].map(Bytes::from)));
    assert!(!log.retains_conditional("app"));
}

#[tokio::test(start_paused = true)]
async fn a_conditional_write_waits_after_a_cut_and_is_in_a_repeated_cut() {
    const SECOND: Duration = Duration::from_secs(1);
    let log = log(&MemoryDisk::new());
    let rows = [row_list("a")];
    for repeats in [false, true] {
        let mut retention = retain_app(&log);
        retention.cut(SystemClock.now() + 9 * SECOND);
        let mut write = std::pin::pin!(log.retain_conditional("app", id(1), &rows));
        assert!(timeout(SECOND, &mut write).await.is_err());
        if repeats {
            retention.cut(SystemClock.now() + 9 * SECOND);
        }
        assert_eq!(retention.into_records().unwrap().records.len(), usize::from(repeats));
        timeout(SECOND, write).await.unwrap();
    }
}

#[tokio::test]
async fn a_malformed_conditional_write_is_a_gap() {
    let log = log(&MemoryDisk::new());
    let retention = retain_app(&log);
    log.retain_conditional("app", id(1), &[row_list("a").slice(..3)]).await;
    assert!(retention.into_records().unwrap().has_gaps);
}

#[tokio::test]
async fn a_batch_cannot_be_withdrawn_once_its_replay_may_have_begun() {
    let disk = MemoryDisk::new();
    let first = log(&disk);
    for number in 1..=3 {
        first.keep(host(1), id(number), batch(&[1])).await.unwrap();
    }
    assert!(first.begin_replay(id(1)));
    assert_eq!(first.forget(id(1), true).await, Ok(false));
    assert_eq!(first.forget(id(2), true).await, Ok(true));
    assert!(!first.begin_replay(id(2)));
    disk.crash(0);
    let restarted = log(&disk);
    assert_eq!(restarted.forget(id(3), true).await, Ok(false));
    assert_eq!(restarted.waiting().all, 2);
}

#[test]
fn the_record_format_is_stable() {
    assert_eq!(key(id(1)).len(), PREFIX.len() + 16);
    assert_eq!(read_key(&key(id(1))), Some(id(1)));
    let value = stored(StoreId(7), b"batch");
    assert_eq!(value, [&[1][..], &[0; 15], &[7], b"batch"].concat());
    assert_eq!(read_stored(&value), Some((StoreId(7), Bytes::from_static(b"batch"))));
    assert_eq!(read_stored(&value.slice(..16)), None);
}
