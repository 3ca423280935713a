//! Fixtures that the unit tests share: rows, stores, replicas, metadata and peers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::cells::{Expiry, Ranges, Row, WriteStamp};
use repair::version::{
    CellEdit, CellWrite, Change, Minter, RowEdit, SafeRule, VersionColumn, Write, stamp,
};
use ring::{HostId, StoreId};
use schema::testing::{after, create_keyspace, create_table, formed, founded};
use schema::{ClusterMetadata, Member, MetadataChange, Snapshot, TableSpec};
use tokio::sync::Semaphore;

use crate::clock::{Clock, Random, SystemClock};
use crate::cluster::Cluster;
use crate::coord::{BACKGROUND_MAX, CoordinatorParts, ReplicaPlanCache, Timeouts};
use crate::faults::Faults;
use crate::network::TcpNetwork;
use crate::peer::tests::FixedHello;
use crate::peer::{Listener, Peers, Pool, PoolOptions};
use crate::register::MetadataCache;
use crate::replica::{Replica, StandInQuota};
use crate::store::commit::{CommitLoop, Committer, Mutation, QueueLimits, WriteTxn, queue};
use crate::store::engine::{Batch, Durability, Engine, Family};
use crate::store::rocks::{RocksEngine, RocksOptions};
use crate::store::simulated::MemoryDisk;
use crate::store::{OpenStore, open_in_memory};
use crate::upkeep::JobContext;

/// A timeout that is long enough even on a busy machine.
pub(crate) const WAIT: Duration = Duration::from_secs(20);

pub(crate) fn inserted_row(timestamp: i64) -> Row {
    let mut row = Row::default();
    row.mark(WriteStamp { timestamp, operation: 0 }, Expiry::Never);
    row
}

pub(crate) fn deleted_row(timestamp: i64) -> Row {
    let mut row = Row::default();
    row.delete(timestamp);
    row
}

/// A row with a value in one column.
pub(crate) fn cell_row(column: u32, timestamp: i64, value: impl Into<Bytes>) -> Row {
    let mut row = Row::default();
    row.set(column, WriteStamp { timestamp, operation: 1 }, Expiry::Never, Some(value.into()));
    row
}

pub(crate) fn cell_bytes(column: u32, timestamp: i64, value: impl Into<Bytes>) -> Bytes {
    cell_row(column, timestamp, value).encode().into()
}

/// How a table of each conflict mode stores its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RowFormat {
    Lww,
    Siblings,
    Merge,
}

impl RowFormat {
    pub(crate) const ALL: [Self; 3] = [Self::Lww, Self::Siblings, Self::Merge];
}

/// The encoded row of a time series' point, with one `double`.
pub(crate) fn point(format: RowFormat, number: u32) -> Bytes {
    let timestamp = 1_800_000_000_000_000 + i64::from(number) * 1_000;
    let value = f64::from(number.wrapping_mul(7_919) % 400) / 10.0;
    let value = Bytes::copy_from_slice(&value.to_be_bytes());
    let change = match format {
        RowFormat::Lww => return cell_bytes(1, timestamp, value),
        RowFormat::Siblings => {
            let columns = [VersionColumn { id: 1, value: &value, expiry: Expiry::Never }];
            Change::Insert { columns: columns.into_iter().collect(), marker: Expiry::Never }
        }
        RowFormat::Merge => {
            let edits = vec![(1, CellEdit::Value(Some(value)))];
            Change::from(CellWrite { edits, ..CellWrite::new(RowEdit::Insert, false) })
        }
    };
    let mut minter = Minter { store: StoreId(7), epochs: || u64::from(number), rule: SafeRule };
    stamp(None, &Write::blind(change, timestamp), &mut minter).unwrap().row.encode().into()
}

pub(crate) fn range_tombstone(start: &[u8], end: Option<&[u8]>, timestamp: i64) -> Ranges {
    let mut ranges = Ranges::default();
    ranges.cover(Bytes::copy_from_slice(start), end.map(Bytes::copy_from_slice), timestamp);
    ranges
}

pub(crate) fn open_rocks() -> (tempfile::TempDir, RocksEngine) {
    let folder = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(folder.path(), RocksOptions::default()).unwrap();
    (folder, engine)
}

/// Returns the paths in order.
pub(crate) fn files_with_extension(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect();
    found.sort();
    found
}

/// Returns the names in order.
pub(crate) fn file_names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

pub(crate) fn batch_of(fill: impl FnOnce(&mut Batch)) -> Batch {
    let mut batch = Batch::default();
    fill(&mut batch);
    batch
}

pub(crate) fn commit_synced(engine: &dyn Engine, fill: impl FnOnce(&mut Batch)) {
    engine.commit(&batch_of(fill), Durability::Synced).unwrap();
}

pub(crate) fn commit_unsynced(engine: &dyn Engine, fill: impl FnOnce(&mut Batch)) {
    engine.commit(&batch_of(fill), Durability::Unsynced).unwrap();
}

/// A mutation that runs a closure in the commit loop.
pub(crate) fn mutation<A: Send + 'static>(
    run: impl FnOnce(&mut WriteTxn<'_>) -> A + Send + 'static,
) -> impl Mutation<Answer = A> {
    Closure(run)
}

struct Closure<F>(F);

impl<A: Send + 'static, F: FnOnce(&mut WriteTxn<'_>) -> A + Send + 'static> Mutation
    for Closure<F>
{
    type Answer = A;

    fn size(&self) -> usize {
        1
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> A {
        self.0(txn)
    }
}

pub(crate) fn put_row(key: Bytes, value: &'static str) -> impl Mutation<Answer = ()> {
    mutation(move |txn| txn.put(Family::Rows, key, value))
}

/// Opens the store on `disk`. A new store draws `id` for its ids.
pub(crate) fn open_store(disk: &MemoryDisk, id: u128) -> OpenStore {
    open_in_memory(disk, &mut || id).unwrap()
}

/// Like [`open_store`], but each new id is different. They start after `drawn`.
pub(crate) fn open_counting(disk: &MemoryDisk, mut drawn: u128) -> OpenStore {
    let mut draw = || {
        drawn += 1;
        drawn
    };
    open_in_memory(disk, &mut draw).unwrap()
}

pub(crate) fn open_committer(disk: &MemoryDisk, id: u128) -> Committer {
    Committer::new(open_store(disk, id), Faults::NONE).unwrap()
}

/// A replica, and its commit loop, which is not running yet.
pub(crate) fn replica_of(opened: OpenStore, limits: QueueLimits) -> (Replica, CommitLoop) {
    let engine = Arc::clone(&opened.engine);
    let (commits, commit_loop) = queue(opened, limits, Faults::NONE).unwrap();
    (Replica::new(engine, commits, StandInQuota::up_to(1 << 20)), commit_loop)
}

#[expect(clippy::disallowed_methods, reason = "the commit loop of the test")]
pub(crate) fn running_replica(opened: OpenStore) -> Replica {
    let (replica, commit_loop) = replica_of(opened, QueueLimits::default());
    tokio::spawn(commit_loop.run());
    replica
}

/// A cluster of three members with the table `app.t`.
pub(crate) fn with_table(replication_factor: u8) -> ClusterMetadata {
    after(formed(), &[create_keyspace("app", replication_factor), create_table(false)])
}

/// A cluster of these members, with these tables in `app` at replication factor 3.
pub(crate) fn metadata_of(members: &[Member], tables: &[MetadataChange]) -> ClusterMetadata {
    let mut value = founded(1);
    value.members = vec![members[0].clone()];
    for owners in &mut value.layouts[0].owners {
        owners.hosts.fill(members[0].host);
    }
    let joins: Vec<_> = members[1..].iter().cloned().map(MetadataChange::Join).collect();
    after(value, &[&joins[..], &[create_keyspace("app", 3)], tables].concat())
}

/// Creates a variant of the table `app.t`.
pub(crate) fn create_table_with(edit: impl FnOnce(&mut TableSpec)) -> MetadataChange {
    let mut change = create_table(false);
    if let MetadataChange::CreateTable { spec, .. } = &mut change {
        edit(spec);
    }
    change
}

pub(crate) fn truncate_table() -> MetadataChange {
    MetadataChange::Truncate { keyspace: "app".to_owned(), name: "t".to_owned() }
}

pub(crate) fn cluster_of(me: HostId, value: ClusterMetadata) -> Arc<Cluster> {
    let cluster = Arc::new(Cluster::new(me));
    cluster.install(Snapshot::new(value).unwrap());
    cluster
}

/// Listens on a free loopback port.
pub(crate) async fn bind_listener(frame_bytes_max: usize) -> (Listener, SocketAddr) {
    let network = TcpNetwork::default();
    let any_port = ([127, 0, 0, 1], 0).into();
    let listener = Listener::bind(&network, any_port, frame_bytes_max).await.unwrap();
    let address = listener.address().unwrap();
    (listener, address)
}

pub(crate) fn pool_options() -> PoolOptions {
    PoolOptions {
        connect_timeout: WAIT,
        frame_bytes_max: 16 << 20,
        queue_max: 1_000,
        check_interval: Duration::from_millis(500),
        clock: Arc::new(SystemClock),
        network: Arc::new(TcpNetwork::default()),
    }
}

/// The outgoing connections of a node with this store id and internode address.
pub(crate) fn peers_of(cluster: &Arc<Cluster>, store: StoreId, address: SocketAddr) -> Peers {
    let pool = Pool::new(Arc::new(FixedHello(cluster.me(), store, address)), pool_options());
    Peers { cluster: Arc::clone(cluster), pool: Arc::new(pool), clock: Arc::new(SystemClock) }
}

/// The context of a job on a node without peers.
pub(crate) fn job_context(
    cluster: &Arc<Cluster>,
    replica: Arc<Replica>,
    clock: Arc<dyn Clock>,
) -> JobContext {
    let address = ([127, 0, 0, 1], 0).into();
    let peers = peers_of(cluster, replica.store_identity().store, address);
    let peers = Peers { clock: Arc::clone(&clock), ..peers };
    let cluster = Arc::clone(cluster);
    JobContext { cluster, peers, replica, clock, random: Random::seeded(1), faults: Faults::NONE }
}

pub(crate) fn coordinator_parts(peers: Peers, replica: Replica, seed: u64) -> CoordinatorParts {
    let cache = MetadataCache::new(peers.clone(), replica.commits().clone(), Random::seeded(seed));
    CoordinatorParts {
        cluster: peers.cluster,
        pool: peers.pool,
        replica: Arc::new(replica),
        metadata_cache: Arc::new(cache),
        clock: peers.clock,
        random: Random::seeded(seed),
        timeouts: Timeouts { read: WAIT, write: WAIT },
        hint_window: WAIT,
        counters: Arc::default(),
        background: Arc::new(Semaphore::new(BACKGROUND_MAX)),
        latencies: Arc::default(),
        plans: ReplicaPlanCache::default(),
        heavy: None,
        faults: Faults::NONE,
    }
}
