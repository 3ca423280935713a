//! Tests of visits and their schedule, on a single node with the default `gc.age` and a paused clock.

use std::collections::BTreeSet;

use bytes::Bytes;
use repair::cells::{Expiry, Row, WriteStamp};
use repair::changes::Cause;
use repair::tombstone::ConfirmedPart;
use ring::{HostId, Token};
use schema::testing::{after, alter_table, create_keyspace, create_table, founded, member};
use schema::{Alteration, KeyRange, Order, RowKey, TableEpoch};

use super::*;
use crate::clock::{Clock, ManualClock, Random};
use crate::faults::Faults;
use crate::fixture::{
    cluster_of, deleted_row, job_context, open_store, range_tombstone, running_replica, with_table,
};
use crate::membership::witness::WitnessState;
use crate::replica::Fence;
use crate::store::engine::Family;
use crate::store::simulated::MemoryDisk;
use crate::upkeep::reclaim::counts::SAVE_PAUSE;

const AGE: Duration = Duration::from_hours(240);
const TWO_ROUNDS: Duration = Duration::from_hours(2);

/// The id of the table's only regular column.
const COLUMN: u32 = 2;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 0, epoch: 0 };

/// Starts the reclaimer of a single-node cluster.
async fn started() -> Arc<Reclaimer> {
    start_on(&MemoryDisk::new(), Arc::new(ManualClock::following_tokio()), AGE).await
}

#[expect(clippy::disallowed_methods, reason = "the tasks of the test")]
async fn start_on(disk: &MemoryDisk, clock: Arc<dyn Clock>, age: Duration) -> Arc<Reclaimer> {
    let replica = running_replica(open_store(disk, 1));
    let engine = replica.engine();
    let handle = replica.commits();
    let value = after(founded(1), &[create_keyspace("app", 1), create_table(false)]);
    let cluster = cluster_of(member(1).host, value);

    let witness = Arc::new(Witness {
        cluster: Arc::clone(&cluster),
        commits: handle.clone(),
        engine: Arc::clone(engine),
        fence: Arc::new(Fence::load(engine.as_ref(), handle.clone()).unwrap()),
        clock: Arc::clone(&clock),
        random: Random::seeded(2),
        gc_age: age,
        faults: Faults::NONE,
        state: WitnessState::default(),
    });
    let node = job_context(&cluster, Arc::new(replica), clock);
    let reclaimer = Arc::new(Reclaimer::new(node, witness, age));
    let running = Arc::clone(&reclaimer);
    tokio::spawn(async move { running.run().await });
    tokio::time::sleep(TICK_MAX * 2).await;
    reclaimer
}

/// The key of a row. All rows are in one ring partition.
fn key(partition: &[u8], clustering: &[u8]) -> Bytes {
    RowKey::new(TABLE_EPOCH, Token::new(7), partition, clustering).into()
}

/// Returns a row with one map element.
fn element(path: u32, expiry: Expiry, value: Option<Vec<u8>>) -> Row {
    let mut row = Row::default();
    let stamp = WriteStamp { timestamp: path.into(), operation: 1 };
    let path = path.to_be_bytes().to_vec().into();
    row.set_element(COLUMN, path, stamp, expiry, value.map(Bytes::from));
    row
}

impl Reclaimer {
    async fn write(&self, key: Bytes, value: Vec<u8>) {
        self.node.replica.apply(vec![(key, value.into())], Cause::Write, &[]).await.unwrap();
    }

    fn stored(&self, key: &[u8]) -> Bytes {
        self.node.replica.engine().get(Family::Rows, key).unwrap().unwrap()
    }

    /// Writes rows of 100 bytes into one CQL partition.
    async fn append(&self, numbers: std::ops::Range<u32>, expiry: Expiry) {
        let value = Bytes::from(element(1, expiry, Some(vec![7; 100])).encode());
        let rows = numbers.map(|it| (key(b"series", &it.to_be_bytes()), value.clone())).collect();
        self.node.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    }

    fn rows_read(&self) -> u64 {
        self.node.replica.engine().maintenance().stats().rows_read
    }

    /// The numbers of rows and of confirmations.
    fn counts(&self) -> [usize; 2] {
        let engine = self.node.replica.engine();
        let all = KeyRange::all();
        [Family::Rows, Family::Derived]
            .map(|it| engine.rows(it, &all, Order::Forward, usize::MAX).unwrap().len())
    }

    fn install(&self, change: impl FnOnce(schema::ClusterMetadata) -> schema::ClusterMetadata) {
        let value = change(self.node.cluster.snapshot().unwrap().value.clone());
        assert!(self.node.cluster.install(Snapshot::new(value).unwrap()));
    }
}

/// Lets `gc.age` pass at once.
async fn age() {
    tokio::time::advance(AGE).await;
}

#[tokio::test(start_paused = true)]
async fn an_expired_row_of_a_time_series_is_read_three_times_and_never_rewritten() {
    let clock = Arc::new(ManualClock::following_tokio());
    let reclaimer = start_on(&MemoryDisk::new(), clock, TWO_ROUNDS).await;
    for first in [0, 2_000] {
        reclaimer.append(first..first + 2_000, Expiry::At(5)).await;
        tokio::time::sleep(Duration::from_mins(1)).await;
    }
    tokio::time::sleep(TWO_ROUNDS).await;
    let counters = reclaimer.node.replica.counters();
    let counted = [&counters.purged_rows, &counters.purged_stretches, &counters.expired_bytes];
    assert_eq!(counted.map(Counter::get), [4_000, 4, 0]);
    assert_eq!((reclaimer.rows_read(), reclaimer.counts()), (3 * 4_000, [0; 2]));
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_no_row_is_read_before_its_time_and_all_garbage_is_purged() {
    for is_saved in [true, false] {
        let disk = MemoryDisk::new();
        let clock = Arc::new(ManualClock::following_tokio());
        let expiry = Expiry::At(clock.wall_us() + signed_micros(2 * TWO_ROUNDS));
        let first = start_on(&disk, clock.clone(), AGE).await;
        first.append(0..100, expiry).await;
        if is_saved {
            tokio::time::sleep(2 * SAVE_PAUSE).await;
        }
        disk.crash(0);
        let second = start_on(&disk, clock, AGE).await;
        tokio::time::sleep(TWO_ROUNDS).await;
        assert_eq!(second.rows_read(), if is_saved { 0 } else { 100 });
        tokio::time::sleep(2 * TWO_ROUNDS).await;
        assert_eq!(second.counts(), [100, 1]);
        age().await;
        tokio::time::sleep(3 * SAVE_PAUSE).await;
        let engine = second.node.replica.engine();
        let outlooks = KeyRange::prefix("outlook/");
        let left = engine.rows(Family::Local, &outlooks, Order::Forward, 1).unwrap();
        assert_eq!((second.counts(), left.len()), ([0; 2], 0));
    }
}

/// `PURGED_ROWS` sets the number of rows.
#[expect(clippy::disallowed_methods, reason = "the environment sets the test size")]
#[tokio::test(start_paused = true)]
async fn all_dead_rows_of_a_ring_partition_are_purged_within_two_rounds_of_their_time() {
    let count: usize = std::env::var("PURGED_ROWS").map_or(30_000, |it| it.parse().unwrap());
    let reclaimer = started().await;
    let deleted = deleted_row(1);
    let row = |number: usize| (key(&number.to_be_bytes(), b""), Bytes::from(deleted.encode()));
    for first in (0..count).step_by(10_000) {
        let rows = (first..count.min(first + 10_000)).map(row).collect();
        reclaimer.node.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    }
    let counters = || {
        [&reclaimer.counters.backlog, &reclaimer.counters.waiting]
            .map(|it| it.load(Ordering::Relaxed))
    };
    tokio::time::sleep(TICK_MAX * 2).await;
    assert_eq!(counters(), [count as u64, 0]);
    tokio::time::sleep(TWO_ROUNDS).await;
    assert_eq!((reclaimer.counts(), counters()), ([count; 2], [0, count as u64]));
    let before = reclaimer.rows_read();
    tokio::time::sleep(TWO_ROUNDS).await;
    assert_eq!(reclaimer.rows_read(), before, "waiting tombstones are not read");
    age().await;
    tokio::time::sleep(Duration::from_mins(1)).await;
    assert_eq!((reclaimer.counts(), counters()), ([0; 2], [0; 2]));
}

#[tokio::test(start_paused = true)]
async fn range_tombstones_are_purged_from_a_partition_that_keeps_getting_new_ones() {
    let reclaimer = started().await;
    let head = key(b"queue", b"");
    let deleted = |number: u8| range_tombstone(&[number], Some(&[number, 9]), 100).encode();
    for number in 0..3 {
        let row = element(1, Expiry::Never, Some(vec![7])).encode();
        reclaimer.write(key(b"queue", &[number]), row).await;
        reclaimer.write(head.clone(), deleted(number)).await;
        tokio::time::sleep(TWO_ROUNDS).await;
        age().await;
    }
    reclaimer.write(head.clone(), deleted(3)).await;
    tokio::time::sleep(TWO_ROUNDS).await;
    assert_eq!(reclaimer.stored(&head), deleted(3));
    age().await;
    tokio::time::sleep(TWO_ROUNDS).await;
    assert_eq!(reclaimer.counts(), [0; 2]);
}

#[tokio::test(start_paused = true)]
async fn expired_elements_lose_their_values_and_are_purged_from_a_row_that_keeps_changing() {
    let reclaimer = started().await;
    let key = key(b"map", b"");
    let mut live = element(0, Expiry::At(i64::MAX), Some(vec![7; 100]));
    reclaimer.write(key.clone(), live.encode()).await;
    for path in 1..=100 {
        reclaimer
            .write(key.clone(), element(path, Expiry::At(5), Some(vec![7; 10_000])).encode())
            .await;
    }
    tokio::time::sleep(TICK_MAX * 2).await;
    assert!(reclaimer.stored(&key).len() < 3_000);
    let added = element(101, Expiry::Never, Some(vec![1]));
    reclaimer.write(key.clone(), added.encode()).await;
    live.merge(&added);
    age().await;
    tokio::time::sleep(TWO_ROUNDS).await;
    assert_eq!(reclaimer.node.replica.counters().purged_cells.get(), 100);
    assert_eq!((reclaimer.stored(&key), reclaimer.counts()), (live.encode().into(), [1, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_live_row_is_not_read_until_its_column_is_dropped() {
    let reclaimer = started().await;
    let key = key(b"map", b"");
    reclaimer.write(key.clone(), element(1, Expiry::Never, Some(vec![7; 10])).encode()).await;
    tokio::time::sleep(TWO_ROUNDS).await;
    assert_eq!(reclaimer.rows_read(), 0);
    let alteration = Alteration::Drop { columns: vec!["v".to_owned()], if_exists: false };
    reclaimer.install(|it| after(it, &[alter_table("t", alteration)]));
    tokio::time::sleep(TICK_MAX * 2).await;
    assert_eq!(reclaimer.stored(&key), element(1, Expiry::Never, None).encode());
}

#[tokio::test(start_paused = true)]
async fn a_read_repair_right_after_a_purge_does_not_restore_the_cells() {
    let reclaimer = started().await;
    let key = key(b"map", b"");
    let live = element(0, Expiry::Never, Some(vec![7]));
    let removed = element(1, Expiry::Never, None);
    let mut both = live.clone();
    both.merge(&removed);
    reclaimer.write(key.clone(), both.encode()).await;
    let replica = &reclaimer.node.replica;
    replica.purge_cells(vec![(key.clone(), ConfirmedPart::Cells(removed))]).await.unwrap();
    for expected in [&live, &live, &both] {
        reclaimer.write(key.clone(), both.encode()).await;
        assert_eq!(reclaimer.stored(&key), expected.encode());
        replica.age_recent_purges();
    }
}

#[tokio::test(start_paused = true)]
async fn while_a_member_is_down_nothing_is_dropped_and_the_backlog_is_reported() {
    let reclaimer = started().await;
    let key = key(b"map", b"");
    let with = |members: Vec<_>| {
        |it: schema::ClusterMetadata| schema::ClusterMetadata { epoch: it.epoch + 1, members, ..it }
    };
    reclaimer.install(with(vec![member(1), member(2)]));
    let expired = element(1, Expiry::At(5), Some(vec![7; 100])).encode();
    reclaimer.write(key.clone(), expired.clone()).await;
    tokio::time::sleep(TWO_ROUNDS * 2).await;
    assert_eq!(reclaimer.stored(&key), expired, "no other node has confirmed the time");
    let problem = reclaimer.problem().unwrap();
    assert!(problem.contains("1 ring partitions wait for a node"), "{problem}");
    reclaimer.install(with(vec![member(1)]));
    tokio::time::sleep(TWO_ROUNDS).await;
    assert_eq!(reclaimer.stored(&key), element(1, Expiry::Never, None).encode());
    assert_eq!(reclaimer.problem(), None);
}

/// Starts a node that is not the first of the three replicas of many expired rows. Returns all
/// members too, which are live.
async fn started_as_later_replica() -> (Arc<Reclaimer>, BTreeSet<HostId>) {
    let reclaimer = started().await;
    reclaimer.install(|_| with_table(3));
    let members = BTreeSet::from([1, 2, 3].map(|number| member(number).host));
    reclaimer.node.cluster.set_alive(members.clone());
    let snapshot = reclaimer.node.cluster.snapshot().unwrap();
    let ring = snapshot.ring.partitions();
    let foreign =
        ring.iter().find(|it| reclaimer.replicas_of(&snapshot, (TABLE_EPOCH, *it)).is_none());
    let token = *ring.tokens_of(foreign.unwrap()).end();
    let value = Bytes::from(element(1, Expiry::At(5), Some(vec![7])).encode());
    let row = |number: u64| {
        (RowKey::new(TABLE_EPOCH, token, b"series", &number.to_be_bytes()).into(), value.clone())
    };
    let rows = (0..THROTTLED_ROWS_MIN / 2).map(row).collect();
    reclaimer.node.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    tokio::time::sleep(TICK_MAX * 2).await;
    (reclaimer, members)
}

#[tokio::test(start_paused = true)]
async fn the_time_between_two_outages_of_the_first_replica_is_not_overdue() {
    let (reclaimer, members) = started_as_later_replica().await;
    for _ in 0..2 {
        reclaimer.node.cluster.set_alive(BTreeSet::new());
        tokio::time::sleep(Duration::from_mins(1)).await;
        let overdue_s = reclaimer.counters.overdue_s.load(Ordering::Relaxed);
        assert!((1..=60).contains(&overdue_s), "{overdue_s}");
        reclaimer.node.cluster.set_alive(members.clone());
        tokio::time::sleep(TWO_ROUNDS).await;
    }
}

#[tokio::test(start_paused = true)]
async fn garbage_that_another_node_may_have_purged_throttles_no_table() {
    let (reclaimer, _) = started_as_later_replica().await;
    reclaimer.node.cluster.set_alive(BTreeSet::new());
    let (due, urgent) = reclaimer.due(&reclaimer.node.cluster.snapshot().unwrap(), false);
    assert_eq!((due.len(), urgent.len()), (1, 0));
}
