//! The fixture for coordinator tests (one real replica and two mock peers), and tests of writes on
//! a replica whose store is not confirmed yet.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use repair::cells::Ranges;
use repair::version::{Actor, Columns, Dot, Expiry, SiblingLimits, Siblings, VersionVector, Write};
use ring::register::ChangeId;
use ring::{StoreId, Token};
use schema::testing::{host, member};
use schema::{
    ClusterMetadata, Conflict, Member, MetadataChange, PartitionWrite, ReplicaMutation, RowChange,
    RowCopy, RowKey, RowRead, SpeculativeRetry, Table,
};
use tokio::sync::Notify;
use types::Consistency;

use super::*;
use crate::clock::SystemClock;
use crate::coord::write::drive::forward::{ForwardedRow, read_forwarded, to_forwarded};
use crate::coord::{
    AckCount, PageForm, ReadError, WriteError, WriteResult, WrittenRow, page_answer,
};
use crate::fixture::{
    WAIT, bind_listener, cluster_of, coordinator_parts, create_table_with, metadata_of, open_store,
    peers_of, replica_of,
};
use crate::peer::tests::FixedHello;
use crate::peer::{
    Handler, Hello, PeerAnswer, RangeRequest, ReceivedRequest, Refusal, RowList, encode,
};
use crate::replica::ReplicaPage;
use crate::store::commit::{CommitHandle, QueueLimits};
use crate::store::simulated::MemoryDisk;
use crate::trace::Trace;

mod batches;
mod cells;
mod deadlines;
mod merge;
mod ranges;
mod repairs;
mod rows;
mod sick_disks;

/// A mock replica. It accepts forwarded writes, or refuses them as not ready.
#[derive(Default)]
struct Peer {
    is_ready: bool,
    writes: AtomicUsize,
    /// The number of read requests that it has received.
    reads: AtomicUsize,
    /// The number of pages that it has sent.
    pages: AtomicUsize,
    /// The rows that it was asked to merge, one list per request.
    applied: Mutex<Vec<Vec<(Bytes, Bytes)>>>,
    /// Its data for range reads. Range tombstones are stored under their CQL partition's prefix.
    stored: Mutex<BTreeMap<Bytes, Bytes>>,
    /// If set, its response to merges and reads.
    refusal: OnceLock<Refusal>,
    /// If set, the outcome of forwarded writes.
    write_error: OnceLock<WriteError>,
    /// If set, its response to merges only.
    refusal_to_merge: OnceLock<Refusal>,
    /// The metadata epoch that it reports after it has received rows.
    epoch_when_sent: AtomicU64,
    /// Metadata that it has and the coordinator lacks.
    metadata: OnceLock<Bytes>,
    /// The metadata epoch that it reports.
    epoch: AtomicU64,
    /// Notified whenever it receives rows.
    was_sent: Notify,
    /// The row that it returns to point reads.
    row: OnceLock<Bytes>,
    /// The replica that answers the reads before writes.
    replica: OnceLock<Arc<Replica>>,
}

impl Handler for Peer {
    async fn handle(&self, _: Arc<Hello>, received: ReceivedRequest) -> Option<(PeerAnswer, Body)> {
        if let PeerRequest::ReadNewer { .. }
        | PeerRequest::ReadRow { .. }
        | PeerRequest::ReadRange(_) = received.request
        {
            self.reads.fetch_add(1, Ordering::Relaxed);
            if let Some(refusal) = self.refusal.get() {
                return Some((PeerAnswer::Refused(refusal.clone()), Body::new()));
            }
        }
        match received.request {
            PeerRequest::Write { .. } | PeerRequest::LegacyWrite { .. } => {}
            PeerRequest::ReadNewer { .. } => return Some(self.newer_rows(&received.body)),
            PeerRequest::ReadRow { digest, .. } => {
                if digest {
                    return Some((PeerAnswer::Digest(self.digest()), Body::new()));
                }
                return Some((PeerAnswer::Row, self.row.get().cloned().into_iter().collect()));
            }
            PeerRequest::ReadRange(RangeRequest { start_len, rows_max, digest, .. }) => {
                let page = self.page(&received, start_len, rows_max as usize);
                self.pages.fetch_add(usize::from(!digest), Ordering::Relaxed);
                return Some(page_answer(&(&page).into(), digest, PageForm::Stored));
            }
            PeerRequest::Metadata | PeerRequest::MetadataDelta { .. } => {
                let body = self.metadata.get().cloned().into_iter().collect();
                return Some((PeerAnswer::Metadata, body));
            }
            _ => {
                self.applied.lock().extend(RowList::read(received.body));
                self.was_sent.notify_one();
                let epoch = self.epoch_when_sent.load(Ordering::Relaxed);
                self.epoch.fetch_max(epoch, Ordering::Relaxed);
                let refusal = self.refusal.get().or(self.refusal_to_merge.get());
                let refusal = refusal.cloned().map(PeerAnswer::Refused);
                return Some((refusal.unwrap_or(PeerAnswer::Applied), Body::new()));
            }
        }
        self.writes.fetch_add(1, Ordering::Relaxed);
        if let Some(error) = self.write_error.get() {
            return Some((PeerAnswer::Written, Body::from_iter([encode(&Err::<(), _>(error))])));
        }
        if !self.is_ready {
            return Some((PeerAnswer::Refused(Refusal::NotReady), Body::new()));
        }
        let row = Siblings::default().encode().into();
        let outcome =
            ForwardedRow { row, replaced: 7, has_equal_sibling: false, is_crowded: false };
        let warnings = repair::version::WriteWarnings::default();
        let outcome = Ok::<_, WriteError>((vec![outcome], AckCount::default(), warnings));
        Some((PeerAnswer::Written, Body::from_iter([encode(&outcome)])))
    }

    fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Relaxed)
    }
}

impl Peer {
    /// Returns the digest of its row, which belongs to a siblings table.
    fn digest(&self) -> [u8; 16] {
        let row =
            self.row.get().map_or_else(Siblings::default, |row| Siblings::decode(row).unwrap());
        RowCopy::Siblings(row).digest().0
    }

    /// Returns the page for a range request, in forward order.
    fn page(&self, received: &ReceivedRequest, start_len: u32, rows_max: usize) -> ReplicaPage {
        let (start, end) = received.split_body(start_len).unwrap();
        let stored = self.stored.lock();
        let mut page = ReplicaPage::default();
        for (key, value) in stored.range(start..).filter(|(key, _)| end.is_empty() || **key < end) {
            if let Ok(ranges) = Ranges::decode(value) {
                page.heads.push((key.clone(), ranges));
            } else if page.rows.len() < rows_max {
                page.rows.push((key.clone(), RowCopy::decode(Conflict::Lww, value).unwrap()));
            } else {
                page.has_more = true;
            }
        }
        page
    }
}

#[expect(clippy::disallowed_methods, reason = "the test's mock peer")]
async fn serve(number: u128, is_ready: bool) -> (Arc<Peer>, SocketAddr) {
    let peer = Arc::new(Peer { is_ready, ..Peer::default() });
    let (listener, address) = bind_listener(1 << 20).await;
    let hello = Arc::new(FixedHello(host(number), StoreId(1), address));
    tokio::spawn(listener.serve(hello, Arc::clone(&peer), Arc::default()));
    (peer, address)
}

/// Metadata with replication factor 3, and the tables `t` (siblings), `cells` (LWW) and `merged`.
fn metadata(members: &[(HostId, SocketAddr); 3]) -> ClusterMetadata {
    let members = members.map(|(host, internode)| {
        let store = StoreId(host.0.as_u128());
        Member { host, store, internode, cql: internode, ..member(1) }
    });
    let table = |(name, conflict): (&str, Conflict)| {
        create_table_with(|spec| {
            spec.name = name.to_owned();
            spec.conflict = Some(conflict);
            spec.sloppy_quorum = Some(false);
        })
    };
    let tables = [("t", Conflict::Siblings), ("cells", Conflict::Lww), ("merged", Conflict::Merge)];
    metadata_of(&members, &tables.map(table))
}

/// A replica that has just restarted, and its two peers.
struct Restarted {
    coordinator: Coordinator,
    commits: CommitHandle,
    peers: [Arc<Peer>; 2],
    table: Arc<Table>,
    cells: Arc<Table>,
    /// The commit loop starts when this is notified.
    may_commit: Arc<Notify>,
    /// How many milliseconds each commit takes.
    commit_ms: Arc<AtomicU64>,
}

impl Restarted {
    async fn with_peers(are_ready: [bool; 2], seed: u64) -> Self {
        let restarted = Self::on_a_hanging_disk(are_ready, seed).await;
        restarted.may_commit.notify_one();
        restarted
    }

    /// A replica that may mint dots, and two peers that are ready.
    async fn confirmed(seed: u64) -> Self {
        let confirmed = Self::with_peers([true, true], seed).await;
        confirmed.commits.confirm().await.unwrap();
        confirmed
    }

    #[expect(clippy::disallowed_methods, reason = "the commit loop of the test")]
    async fn on_a_hanging_disk(are_ready: [bool; 2], seed: u64) -> Self {
        let disk = MemoryDisk::new();
        drop(open_store(&disk, 1));
        let limits = QueueLimits { queue_max: 1 << 15, ..QueueLimits::default() };
        let (replica, commit_loop) = replica_of(open_store(&disk, 1), limits);
        let commits = replica.commits().clone();
        let may_commit = Arc::new(Notify::new());
        let hanging = Arc::clone(&may_commit);
        let commit_ms = Arc::new(AtomicU64::new(0));
        let pace = Arc::clone(&commit_ms);
        tokio::spawn(async move {
            hanging.notified().await;
            commit_loop.run_paced(move || Duration::from_millis(pace.load(Ordering::Relaxed))).await
        });
        let me = commits.store_identity().host;
        let (one, one_at) = serve(2, are_ready[0]).await;
        let (other, other_at) = serve(3, are_ready[1]).await;
        let members = [(me, one_at), (host(2), one_at), (host(3), other_at)];
        let cluster = cluster_of(me, metadata(&members));
        cluster.set_alive(BTreeSet::from(members.map(|(host, _)| host)));
        let table = |name| Arc::clone(cluster.snapshot().unwrap().table("app", name).unwrap());
        let cells = table("cells");
        let table = table("t");
        let peers = peers_of(&cluster, StoreId(1), one_at);
        let coordinator = Coordinator::new(coordinator_parts(peers, replica, seed));
        Self { coordinator, commits, peers: [one, other], table, cells, may_commit, commit_ms }
    }

    fn key(&self, row: &[u8]) -> RowKey {
        RowKey::new(self.table.table_epoch(), Token::new(0), b"k", row)
    }

    /// An INSERT of one row into the test's CQL partition.
    fn insert(&self, row: &[u8]) -> RowChange {
        let change =
            repair::version::Change::Insert { columns: Columns::default(), marker: Expiry::Never };
        RowChange::versioned(Arc::clone(&self.table), self.key(row), Write::blind(change, 0), false)
    }

    fn write(&self) -> PartitionWrite {
        write_of(vec![self.insert(&[])])
    }

    fn fetch(&self, row: &[u8]) -> Option<RowCopy> {
        self.coordinator.replica.reader().fetch(Conflict::Siblings, &self.key(row)).unwrap()
    }

    /// Writes a row and returns the number of replaced versions: 7 if a peer stamped it, 0 if this
    /// node did.
    async fn replaced(&self) -> Result<usize, WriteError> {
        self.coordinator.write(self.write()).await.map(|done| replaced(&done.written))
    }

    /// Executes a write that the first peer has forwarded.
    async fn receive(&self, wait: Duration) -> Result<Bytes, Refusal> {
        let rows = to_forwarded(&self.write()).changes;
        let placed = |(key, body)| (Arc::clone(&self.table), RowKey::read(key).unwrap(), body);
        let changes = rows.into_iter().map(placed).collect();
        let limits = SiblingLimits::default();
        self.coordinator.write_forwarded(changes, false, Consistency::One, wait, limits).await
    }

    /// How many writes were forwarded to each peer.
    fn forwarded(&self) -> [usize; 2] {
        [0, 1].map(|at| self.peers[at].writes.load(Ordering::Relaxed))
    }
}

fn write_of(changes: Vec<RowChange>) -> PartitionWrite {
    PartitionWrite::new(Token::new(0), changes, Consistency::One)
}

fn replaced(written: &[WrittenRow]) -> usize {
    written.iter().map(|written| written.replaced).sum()
}

#[tokio::test]
async fn a_write_is_forwarded_if_merging_its_missing_history_needs_an_actor_epoch() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let actor = Actor { store: restarted.commits.store_identity().store, epoch: 1 };
    let lost = VersionVector::from_iter([Dot::first_of(actor)]);
    let row = Siblings::from_parts(lost.clone(), Vec::new(), 0).unwrap();
    for peer in &restarted.peers {
        peer.row.set(row.encode().into()).unwrap();
    }
    let mut update = restarted.write();
    if let ReplicaMutation::Versioned { write, .. } = &mut update.changes[0].change {
        write.context = lost;
        write.change = repair::version::Change::Update([].into());
    }
    let written = restarted.coordinator.write(update).await;
    assert_eq!(written.map(|done| replaced(&done.written)), Ok(7));
}

#[tokio::test]
async fn a_write_that_one_replica_refuses_goes_to_the_next() {
    let mut refusals = BTreeSet::new();
    for seed in 0..16 {
        let restarted = Restarted::with_peers([false, true], seed).await;
        assert_eq!(restarted.replaced().await, Ok(7));
        let [refused, taken] = restarted.forwarded();
        assert_eq!(taken, 1);
        assert_eq!(restarted.fetch(&[]), None);
        refusals.insert(refused);
    }
    assert_eq!(refusals, BTreeSet::from([0, 1]), "each peer is tried first with some seed");
}

#[tokio::test]
async fn a_write_fails_as_not_ready_if_no_replica_may_mint() {
    let restarted = Restarted::with_peers([false, false], 1).await;
    assert_eq!(restarted.replaced().await, Err(WriteError::NotReady));
    assert_eq!(restarted.forwarded(), [1, 1]);
}

#[tokio::test]
async fn a_forwarded_write_is_refused_instead_of_forwarded_again() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    assert_eq!(restarted.receive(WAIT).await, Err(Refusal::NotReady));
    assert_eq!(restarted.forwarded(), [0, 0]);
}

#[tokio::test]
async fn a_write_that_times_out_in_the_commit_queue_is_not_stamped() {
    let mut restarted = Restarted::on_a_hanging_disk([true, true], 1).await;
    restarted.coordinator.parts_mut().timeouts.write = Duration::from_millis(100);
    let handle = restarted.commits.clone();
    let confirming = handle.confirm();
    tokio::pin!(confirming);
    let outcome = tokio::select! {
        biased;
        _ = &mut confirming => panic!("nothing is committed yet"),
        outcome = restarted.replaced() => outcome,
    };
    let level = Consistency::One;
    assert_eq!(outcome, Err(WriteError::Timeout { level, received: 0, required: 1 }));
    restarted.may_commit.notify_one();
    confirming.await.unwrap();
    let change = restarted.write().changes.remove(0).change;
    let next = restarted.coordinator.replica.write(vec![change], &[]).await.unwrap();
    assert_eq!(Siblings::decode(&next.rows[0].1).unwrap().versions().len(), 1);
}

/// A coordinator that is itself a stand-in must ignore the hint window. Without the hint, it would
/// never hand the row off.
#[tokio::test]
async fn a_stand_in_ignores_the_hint_window() {
    let mut restarted = Restarted::with_peers([true, true], 1).await;
    restarted.coordinator.parts_mut().hint_window = Duration::ZERO;
    let coordinator = &restarted.coordinator;
    let tables = [restarted.table.as_ref()];
    let plan = coordinator.replica_plan(tables, Token::new(0), Consistency::One).unwrap();
    assert!(
        coordinator.hints_to_store_with_row(&plan, &[host(2)]).is_empty(),
        "a replica stores none"
    );
    assert!(coordinator.admits(&plan, [2 << 20]), "a replica has no quota");
    let mut plan = ReplicaPlan::clone(&plan);
    plan.targets.replicas.retain(|host| *host != coordinator.cluster.me());
    assert_eq!(coordinator.hints_to_store_with_row(&plan, &[host(2)])[..], [host(2)]);
    assert!(coordinator.admits(&plan, [1 << 19]));
    assert!(!coordinator.admits(&plan, [1 << 20]), "half of the quota is already used");
}
