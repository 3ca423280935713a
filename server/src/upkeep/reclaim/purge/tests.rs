//! Tests of purge rounds on a single node and of the digest encoding.

use repair::cells::{Expiry, Ranges, Row, WriteStamp};
use ring::{StoreId, Strategy, Token};
use schema::testing::{after, create_table, founded, keyspace, member};
use schema::{KeyRange, MetadataChange, Order, RowKey};

use super::*;
use crate::clock::SystemClock;
use crate::network::TcpNetwork;
use crate::peer::{Handshake, Hello, PoolOptions};
use crate::replica::StandInQuota;
use crate::store::commit::{QueueLimits, queue};
use crate::store::engine::{Batch, Durability, Family};
use crate::store::memory::MemoryDisk;
use crate::store::open_in_memory;
use crate::upkeep::reclaim::expiry::ExpiryWorker;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 0, epoch: 0 };

/// The identity of a node without peers.
struct Alone;

impl Handshake for Alone {
    fn hello(&self, _: Class) -> Hello {
        unreachable!("a single node has no peers")
    }

    fn met(&self, _: &Hello) {}
}

/// Creates the worker of a single-node cluster, with no minimum time between confirmations.
#[expect(clippy::disallowed_methods, reason = "the commit loop of the test")]
fn worker() -> PurgeWorker {
    let opened = open_in_memory(&MemoryDisk::new(), &mut || StoreId(1).0).unwrap();
    let engine = Arc::clone(&opened.engine);
    let (handle, commit_loop) = queue(opened, QueueLimits::default(), Faults::NONE).unwrap();
    tokio::spawn(commit_loop.run());
    let keyspace = keyspace("app", Strategy::Simple { replication_factor: 1 });
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    let cluster = Arc::new(Cluster::new(member(1).host));
    let value = after(founded(1), &[create, create_table(false)]);
    cluster.install(Snapshot::new(value).unwrap());
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let pool_options = PoolOptions {
        connect_timeout: Duration::from_secs(1),
        frame_bytes_max: 16 << 20,
        queue_max: 1,
        check_interval: Duration::from_secs(1),
        clock: Arc::clone(&clock),
        network: Arc::new(TcpNetwork::default()),
    };
    PurgeWorker {
        cluster,
        pool: Arc::new(Pool::new(Arc::new(Alone), pool_options)),
        replica: Arc::new(Replica::new(engine, handle, StandInQuota::up_to(1 << 20))),
        clock,
        random: Random::seeded(1),
        age: Duration::ZERO,
        counters: Arc::default(),
        faults: Faults::NONE,
    }
}

fn key(partition: &[u8], clustering: &[u8]) -> Bytes {
    RowKey::new(TABLE_EPOCH, Token::of_key(partition), partition, clustering).into()
}

#[tokio::test]
async fn a_range_tombstone_is_purged_after_its_deletion_is_folded_into_the_rows() {
    let worker = worker();
    let (mut deleted, mut covered, mut ranges) =
        (Row::default(), Row::default(), Ranges::default());
    deleted.delete(1);
    let stamp = WriteStamp { timestamp: 3, operation: 1 };
    covered.set(1, stamp, Expiry::Never, Some(Bytes::from_static(b"value")));
    ranges.cover(Bytes::new(), None, 5);
    let mut batch = Batch::default();
    batch.put(Family::Rows, key(b"one", b"a"), deleted.encode());
    batch.put(Family::Rows, key(b"two", b""), ranges.encode());
    batch.put(Family::Rows, key(b"two", b"a"), covered.encode());
    let engine = worker.replica.engine();
    engine.commit(&batch, Durability::Unsynced).unwrap();
    let count = |family| engine.rows(family, &KeyRange::all(), Order::Forward, 9).unwrap().len();
    let snapshot = worker.cluster.snapshot().unwrap();
    // First the deletion is folded into the row under it, then both are confirmed twice.
    for (rows, noted) in [(3, 1), (2, 2), (0, 0)] {
        worker.round(&snapshot).await;
        let waiting = worker.counters.waiting.load(Ordering::Relaxed);
        assert_eq!(
            (count(Family::Rows), count(Family::Marks), waiting),
            (rows, noted, noted as u64)
        );
    }
    assert_eq!(worker.counters.blocked.load(Ordering::Relaxed), 0);
}

/// Returns a row with one map element.
fn element(path: u32, expiry: Expiry, value: Option<Vec<u8>>) -> Row {
    let (mut row, stamp) = (Row::default(), WriteStamp { timestamp: path.into(), operation: 1 });
    row.set_element(1, path.to_be_bytes().to_vec().into(), stamp, expiry, value.map(Bytes::from));
    row
}

impl PurgeWorker {
    async fn write(&self, row: &Row) {
        self.replica.apply(vec![(key(b"map", b""), row.encode().into())], &[]).await.unwrap();
    }

    fn stored(&self) -> Row {
        let stored = self.replica.engine().get(Family::Rows, &key(b"map", b""));
        Row::decode(&stored.unwrap().unwrap()).unwrap()
    }

    /// Returns a second worker of the same node.
    fn twin(&self) -> Self {
        Self {
            cluster: Arc::clone(&self.cluster),
            pool: Arc::clone(&self.pool),
            replica: Arc::clone(&self.replica),
            clock: Arc::clone(&self.clock),
            random: self.random.clone(),
            counters: Arc::default(),
            ..*self
        }
    }
}

#[tokio::test]
async fn expired_elements_lose_their_values_and_are_purged_from_a_row_that_keeps_changing() {
    let worker = worker();
    let snapshot = worker.cluster.snapshot().unwrap();
    let mut live = element(0, Expiry::At(i64::MAX), Some(vec![7; 100]));
    worker.write(&live).await;
    for path in 1..=100 {
        worker.write(&element(path, Expiry::At(5), Some(vec![7; 10_000]))).await;
    }
    // The table has no default TTL, so the purge scan must discover it first.
    worker.round(&snapshot).await;
    ExpiryWorker::new(worker.twin()).round(&snapshot).await;
    assert!(worker.stored().encode().len() < 3_000);
    for (path, purged) in [(101, 0), (102, 100)] {
        let added = element(path, Expiry::Never, Some(vec![1]));
        worker.write(&added).await;
        live.merge(&added);
        worker.round(&snapshot).await;
        assert_eq!(worker.replica.counters().purged_cells.load(Ordering::Relaxed), purged);
    }
    assert_eq!(worker.stored(), live);
    let marks = worker.replica.engine().rows(Family::Marks, &KeyRange::all(), Order::Forward, 9);
    assert_eq!(marks, Ok(Vec::new()));
}

#[tokio::test]
async fn a_read_repair_right_after_a_purge_does_not_restore_the_cells() {
    let worker = worker();
    let (live, removed) =
        (element(0, Expiry::Never, Some(vec![7])), element(1, Expiry::Never, None));
    let mut both = live.clone();
    both.merge(&removed);
    worker.write(&both).await;
    worker.replica.purge_cells(vec![(key(b"map", b""), removed)]).await.unwrap();
    for expected in [&live, &live, &both] {
        worker.write(&both).await;
        assert_eq!(worker.stored(), *expected);
        worker.replica.age_recent_purges();
    }
}

#[tokio::test]
async fn a_value_is_not_dropped_unless_another_node_confirms_the_time() {
    let worker = worker();
    let mut value = worker.cluster.snapshot().unwrap().value.clone();
    value.members.push(member(2));
    let snapshot = Snapshot::new(value).unwrap();
    let expired = element(1, Expiry::At(5), Some(vec![7; 100]));
    worker.write(&expired).await;
    worker.replica.removed(TABLE_EPOCH, &(Token::MIN..=Token::MAX), 0, 1, true).await.unwrap();
    ExpiryWorker::new(worker.twin()).round(&snapshot).await;
    assert_eq!(worker.stored(), expired);
    ExpiryWorker::new(worker.twin()).round(&worker.cluster.snapshot().unwrap()).await;
    assert_eq!(worker.stored(), element(1, Expiry::Never, None));
}

#[tokio::test]
async fn a_round_visits_only_the_ring_partitions_with_rows_or_confirmations() {
    let worker = worker();
    let snapshot = worker.cluster.snapshot().unwrap();
    assert_eq!(worker.duties(&snapshot).await.len(), 0);
    let mut batch = Batch::default();
    for (family, token) in [(Family::Rows, Token::MIN), (Family::Marks, Token::MAX)] {
        batch.put(family, RowKey::new(TABLE_EPOCH, token, b"k", b""), "value");
    }
    worker.replica.engine().commit(&batch, Durability::Unsynced).unwrap();
    let duties = worker.duties(&snapshot).await;
    assert_eq!(duties.iter().map(|duty| duty.partition.number()).collect::<Vec<_>>(), [0, 7]);
}

#[test]
fn digests_round_trip() {
    let digests = BTreeSet::from([Digest::of_row(b"a", b""), Digest::of_row(b"b", b"")]);
    let body = digests_body(&digests);
    assert_eq!(read_digests(body.clone()), Some(digests));
    assert_eq!(read_digests(body.slice(1..)), None);
    assert_eq!(read_digests(Bytes::new()), Some(BTreeSet::new()));
}
