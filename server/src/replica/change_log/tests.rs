use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::changes::{Cursor, LogPage};
use schema::testing::{after, create_keyspace, formed, member};
use schema::{CDC, KeyRange, MetadataChange, Order};
use tokio::time::sleep;

use super::*;
use crate::clock::{Clock, ManualClock, SystemClock};
use crate::config::CdcConfig;
use crate::fixture::{
    cell_row, cluster_of, create_table_with, inserted_row, job_context, open_store, running_replica,
};
use crate::store::change_log::{LocalLogId, LogHead};
use crate::store::engine::Family;
use crate::store::simulated::{MemoryDisk, Room};
use crate::upkeep::JobContext;
use crate::upkeep::reclaim::change_logs::LogRetention;

/// A store with one logged table. Its node is not a replica of that table.
struct Lab {
    replica: Arc<Replica>,
    node: JobContext,
    log: LogId,
}

impl Lab {
    async fn open(disk: &MemoryDisk) -> Self {
        Self::with_clock(disk, Arc::new(SystemClock)).await
    }

    async fn with_clock(disk: &MemoryDisk, clock: Arc<dyn Clock>) -> Self {
        let table = create_table_with(|spec| drop(spec.options.insert(CDC.into(), "true".into())));
        let keyspace = create_keyspace("app", 3);
        let value = after(formed(), &[keyspace, MetadataChange::WithLog(Box::new(table))]);
        let log = value.change_logs.iter().next().unwrap().id;

        let replica = Arc::new(running_replica(open_store(disk, 77)));
        let commits = replica.commits();
        let cluster = cluster_of(commits.store_identity().host, value);
        commits.logs().follow(Arc::clone(&cluster), Arc::clone(&clock));
        commits.confirm().await.unwrap();
        Self { node: job_context(&cluster, Arc::clone(&replica), clock), replica, log }
    }

    async fn write(&self, tokens: impl IntoIterator<Item = i64>, cause: Cause) {
        let row = inserted_row(1);
        let key =
            |token| RowKey::new(TableEpoch { table: 0, epoch: 0 }, Token::new(token), b"k", b"");
        let rows = tokens.into_iter().map(|token| (key(token).into(), Bytes::from(row.encode())));
        self.replica.apply(rows.collect(), cause, &[]).await.unwrap();
    }

    fn query(&self, cursor: Cursor) -> LogQuery {
        LogQuery {
            log: self.log,
            store: self.replica.store_identity().store,
            cursor: Some(cursor),
            passed: BTreeMap::new(),
            tokens: (i64::MIN, i64::MAX),
            entries_max: 1_000,
            bytes_max: 1 << 20,
            now_us: 0,
            place: None,
        }
    }

    async fn page(&self, query: LogQuery) -> LogPage {
        match self.replica.read_log(query).await {
            Ok(LogAnswer::Page { page, .. }) => page,
            other => panic!("{other:?}"),
        }
    }

    /// Runs the retention job until `test` has ended.
    async fn retain(&self, retention: Duration, test: impl Future<Output = ()>) {
        let limits = CdcConfig { retention, ..CdcConfig::default() };
        let job = LogRetention { node: self.node.clone(), limits };
        futures::future::select(Box::pin(job.run()), Box::pin(test)).await;
    }

    async fn kept_after(&self, seconds: u64) -> Vec<i64> {
        sleep(Duration::from_secs(seconds)).await;
        tokens(&self.page(self.query(Cursor::after(self.head().1.trimmed))).await)
    }

    fn head(&self) -> (LocalLogId, LogHead) {
        let id = LocalLogId::new(self.log, self.replica.store_identity().store);
        (id, self.replica.commits.logs().head(id))
    }
}

fn tokens(page: &LogPage) -> Vec<i64> {
    page.entries.iter().map(|entry| RowKey::token_of(&entry.key).unwrap().value()).collect()
}

#[tokio::test]
async fn writes_and_repairs_are_logged_and_survive_a_crash() {
    let disk = MemoryDisk::new();
    let lab = Lab::open(&disk).await;
    for (token, cause) in (1..).zip([Cause::Write, Cause::Copy, Cause::Upkeep, Cause::Repair]) {
        lab.write([token], cause).await;
    }
    let head = lab.head();
    disk.crash(0);
    let lab = Lab::open(&disk).await;
    let page = lab.page(lab.query(Cursor::START)).await;
    assert_eq!((tokens(&page), page.until, lab.head()), (vec![1, 4], head.1.last, head));
    assert_eq!(page.entries.iter().map(|entry| entry.is_repair).collect::<Vec<_>>(), [false, true]);
    let beyond = lab.replica.read_log(lab.query(Cursor::after(page.until + 1))).await;
    assert_eq!(beyond, Ok(LogAnswer::RolledBack));
}

#[tokio::test]
async fn a_page_obeys_its_tokens_and_limits() {
    let lab = Lab::open(&MemoryDisk::new()).await;
    lab.write(1..=9, Cause::Write).await;
    let query = |cursor| LogQuery { tokens: (3, 7), entries_max: 3, ..lab.query(cursor) };
    let first = lab.page(query(Cursor::START)).await;
    let second = lab.page(query(Cursor::after(first.until))).await;
    assert_eq!((tokens(&first), first.has_more), (vec![3, 4, 5], true));
    assert_eq!((tokens(&second), second.has_more), (vec![6, 7], false));
    let small = LogQuery { bytes_max: 1, ..query(Cursor::START) };
    let Ok(LogAnswer::Page { page, next_bytes, .. }) = lab.replica.read_log(small).await else {
        panic!()
    };
    assert!(page.entries.is_empty() && page.has_more && page.until < first.entries[0].number);
    assert_eq!(
        tokens(&lab.page(LogQuery { bytes_max: next_bytes, ..query(Cursor::START) }).await),
        [3]
    );
}

#[tokio::test]
async fn trimming_by_size_keeps_the_most_entries_that_fit_and_refuses_older_cursors() {
    let lab = Lab::open(&MemoryDisk::new()).await;
    lab.write(0..50, Cause::Write).await;
    let all = lab.page(lab.query(Cursor::START)).await;
    let entry_bytes = lab.head().1.bytes() / 50;
    for kept in [49, 30, 29, 1, 0_usize] {
        let bytes = kept as u64 * entry_bytes;
        let point = lab.replica.entry_before_last_bytes(lab.head(), bytes + 1).unwrap();
        assert_eq!(point.0, all.entries[49 - kept].number);
        lab.replica.trim_log(lab.head().0, Some(point)).await.unwrap();
        let oldest_us = all.entries.get(50 - kept).map(|entry| entry.number);
        assert_eq!(lab.replica.change_log_stats(lab.log), Ok(LogStats { bytes, oldest_us }));
        assert_eq!(lab.page(lab.query(Cursor::after(point.0))).await.entries.len(), kept);
        let older = lab.replica.read_log(lab.query(Cursor::after(point.0 - 1))).await;
        assert_eq!(older, Ok(LogAnswer::Trimmed));
    }
}

#[tokio::test]
async fn a_new_store_id_begins_an_empty_log_and_the_old_one_can_be_removed() {
    let lab = Lab::open(&MemoryDisk::new()).await;
    lab.write([1], Cause::Write).await;
    let old = lab.query(Cursor::START);
    let (old_id, _) = lab.head();
    lab.replica.renew_store(StoreId(78)).await.unwrap();
    lab.write([2], Cause::Write).await;
    assert_eq!(lab.replica.read_log(old).await, Err(LogUnavailable));
    assert_eq!(tokens(&lab.page(lab.query(Cursor::START)).await), [2]);
    lab.replica.trim_log(old_id, None).await.unwrap();
    assert_eq!(lab.replica.commits.logs().all(), [lab.head()]);
    let stored = lab.replica.engine.rows(Family::Changes, &KeyRange::all(), Order::Forward, 9);
    assert_eq!(stored.unwrap().len(), 1);
}

#[tokio::test]
async fn inherited_entries_keep_their_ids_and_are_skipped_up_to_the_cursor_of_their_store() {
    let leaving = Lab::open(&MemoryDisk::new()).await;
    let heir = Lab::open(&MemoryDisk::new()).await;
    leaving.write(1..=3, Cause::Write).await;
    let entries = leaving.page(leaving.query(Cursor::START)).await.entries;
    let store = StoreId(5);
    let handed = HandedEntries { log: leaving.log, store, entries: entries.clone() };
    heir.replica.inherit(handed).await.unwrap();
    let passed = [(store, entries[1].number)].into();
    let page = heir.page(LogQuery { passed, ..heir.query(Cursor::START) }).await;
    let found: Vec<_> = page.entries.iter().map(|entry| (entry.id, entry.is_inherited)).collect();
    assert_eq!(found, [(entries[2].id, true)]);
}

#[tokio::test(start_paused = true)]
async fn an_entry_stays_until_it_is_old_by_the_clock_of_another_member() {
    let lab = Lab::open(&MemoryDisk::new()).await;
    lab.write([1], Cause::Write).await;
    for (bound_us, is_kept) in [(1, true), (i64::MAX, false)] {
        lab.node.cluster.note_clock_bound(member(2).store, bound_us);
        lab.retain(Duration::ZERO, sleep(Duration::from_secs(3))).await;
        assert_eq!(lab.head().1.bytes() > 0, is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn entries_expire_at_their_age_even_after_the_clock_was_a_year_ahead() {
    const YEAR_US: i64 = 365 * 86_400_000_000;
    for jump_us in [0, YEAR_US] {
        let clock = Arc::new(ManualClock::following_tokio());
        clock.set_wall_us(YEAR_US);
        let lab = Lab::with_clock(&MemoryDisk::new(), clock.clone()).await;
        lab.node.cluster.note_clock_bound(member(2).store, i64::MAX);
        let test = async {
            sleep(Duration::from_secs(200)).await;
            lab.write([1], Cause::Write).await;
            assert_eq!(lab.kept_after(30).await, [1]);
            clock.set_wall_us(clock.wall_us() + jump_us);
            lab.write([2], Cause::Write).await;
            assert_eq!(lab.kept_after(10).await, [1, 2]);
            clock.set_wall_us(clock.wall_us() - jump_us);
            assert_eq!(lab.kept_after(55).await, [1, 2]);
            lab.write([3], Cause::Write).await;
            for (seconds, kept) in [(30, &[2, 3][..]), (30, &[3]), (35, &[3]), (20, &[])] {
                assert_eq!(lab.kept_after(seconds).await, kept, "{jump_us}");
            }
        };
        lab.retain(Duration::from_secs(100), test).await;
        assert_eq!(lab.replica.read_log(lab.query(Cursor::START)).await, Ok(LogAnswer::Trimmed));
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_halves_the_log_in_steps_and_keeps_its_newest_entries() {
    let disk = MemoryDisk::new();
    let lab = Lab::open(&disk).await;
    let row = cell_row(1, 1, vec![0; 1 << 20]);
    let key = RowKey::new(TableEpoch { table: 0, epoch: 0 }, Token::new(1), b"k", b"");
    for _ in 0..40 {
        let rows = std::iter::once((key.clone().into(), Bytes::from(row.encode())));
        lab.replica.apply(rows.collect(), Cause::Write, &[]).await.unwrap();
    }
    let test = async {
        for (seconds, mib) in [(60, 40), (10, 20), (30, 10), (300, 10)] {
            sleep(Duration::from_secs(seconds)).await;
            assert_eq!(lab.head().1.bytes() >> 20, mib);
            disk.set_room(Room::ReserveOnly);
        }
    };
    lab.retain(Duration::from_hours(24), test).await;
    assert_eq!(disk.content(Family::Changes).len(), 10);
    assert_eq!(lab.replica.read_log(lab.query(Cursor::START)).await, Ok(LogAnswer::Trimmed));
}
