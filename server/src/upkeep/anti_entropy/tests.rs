//! Anti-entropy tests with in-process nodes, in-memory stores and real connections.

mod cleanup;
mod empty;
mod journal;
mod trees;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use api::{Round, RoundRequest};
use bytes::Bytes;
use repair::cells::Expiry;
use repair::changes::Cause;
use repair::compare::{Header, Mode, Request};
use repair::version::{Change as RowChange, Columns, Write};
use ring::register::ChangeId;
use ring::{HostId, StoreId, Token};
use schema::testing::member;
use schema::{
    ClusterMetadata, Conflict, KeyRange, Order, ReplicaMutation, RowKey, Snapshot, TableEpoch,
};

use super::session::SessionFailure;
use super::*;
use crate::clock::{Clock, Random, SystemClock};
use crate::cluster::Cluster;
use crate::fixture::{
    bind_listener, cell_bytes, cluster_of, create_table_with, job_context, metadata_of,
    open_counting, peers_of, running_replica,
};
use crate::peer::tests::FixedHello;
use crate::peer::{
    Body, Handler, Hello, Listener, PeerAnswer, PeerRequest, ReceivedRequest, Refusal, RowList,
};
use crate::replica::{DigestOptions, Missed, Replica};
use crate::store::commit::CommitHandle;
use crate::store::engine::{Batch, Durability, Engine, Family};
use crate::store::records::suspect_ranges;
use crate::store::simulated::MemoryDisk;

/// A timeout that is long enough for every request here, even on a busy machine.
const ANSWER_WAIT: Duration = Duration::from_mins(1);

const JOURNAL_BYTES: u64 = 256 << 10;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 0, epoch: 0 };

/// The handler of a test node's internode requests.
struct TestHandler {
    service: Arc<AntiEntropy>,
    /// Counts the comparison requests down. The kept trees expire before the last one.
    loses_trees_at: Arc<AtomicUsize>,
}

impl Handler for TestHandler {
    async fn handle(
        &self,
        from: Arc<Hello>,
        received: ReceivedRequest,
    ) -> Option<(PeerAnswer, Body)> {
        let outcome = match received.request {
            PeerRequest::Compare { created_us } => {
                if self.loses_trees_at.fetch_sub(1, Ordering::Relaxed) == 1 {
                    self.service
                        .trees
                        .expire(self.service.node.clock.now() + Duration::from_mins(1));
                }
                let answer = self.service.answer(from.host, created_us, &received.body).await;
                answer.map(|(is_fenced, it)| {
                    (PeerAnswer::Exchanged { is_fenced }, Body::from_iter([it.into()]))
                })
            }
            PeerRequest::Recall => {
                let recalls = self.service.recall(from.host, received.body).await;
                recalls.map(|it| (PeerAnswer::Recall, Body::from_iter([Bytes::from(it)])))
            }
            PeerRequest::Turn(request) => {
                let is_granted = crate::peer::encode(&self.service.grant_turn(from.host, request));
                Ok((PeerAnswer::Applied, Body::from_iter([is_granted])))
            }
            _ => Err(Refusal::Damaged),
        };
        Some(outcome.unwrap_or_else(|refusal| (PeerAnswer::Refused(refusal), Body::new())))
    }

    fn epoch(&self) -> u64 {
        0
    }
}

/// A test node.
struct Node {
    service: Arc<AntiEntropy>,
    cluster: Arc<Cluster>,
    replica: Arc<Replica>,
    commits: CommitHandle,
    engine: Arc<dyn Engine>,
    host: HostId,
    loses_trees_at: Arc<AtomicUsize>,
}

/// A test node that has no cluster metadata yet.
struct PendingNode {
    listener: Listener,
    commits: CommitHandle,
    replica: Replica,
    address: SocketAddr,
    datacenter: &'static str,
    piece_rows: Option<usize>,
}

async fn unborn(number: u128) -> PendingNode {
    let replica = running_replica(open_counting(&MemoryDisk::new(), number << 64));
    let commits = replica.commits().clone();
    let (listener, address) = bind_listener(16 << 20).await;
    PendingNode { listener, commits, replica, address, datacenter: "dc1", piece_rows: None }
}

/// Builds metadata for `nodes` with a table `app.t` at replication factor 3.
fn metadata(nodes: &[PendingNode], conflict: Conflict) -> ClusterMetadata {
    let members = nodes.iter().map(|node| {
        let store_identity = node.commits.store_identity();
        let host = store_identity.host;
        let store = store_identity.store;
        let internode = node.address;
        schema::Member { host, store, internode, datacenter: node.datacenter.into(), ..member(1) }
    });
    let members: Vec<_> = members.collect();
    metadata_of(&members, &[create_table_with(|spec| spec.conflict = Some(conflict))])
}

#[expect(clippy::disallowed_methods, reason = "the listeners of the test")]
fn born(unborn: PendingNode, value: &ClusterMetadata) -> Node {
    let PendingNode { listener, commits, replica, address, piece_rows, .. } = unborn;
    let engine = Arc::clone(replica.engine());
    let store_identity = commits.store_identity();
    let cluster = cluster_of(store_identity.host, value.clone());
    cluster.set_alive(value.members.iter().map(|member| member.host).collect());
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let local = Arc::new(FixedHello(store_identity.host, store_identity.store, address));
    let peers = peers_of(&cluster, store_identity.store, address);
    let metadata_cache =
        Arc::new(MetadataCache::new(peers.clone(), commits.clone(), Random::seeded(1)));
    let fence = Arc::new(Fence::load(engine.as_ref(), commits.clone()).unwrap());
    let replica = Arc::new(replica.behind(Arc::clone(&fence)).in_pieces_of(piece_rows));
    let digests = Arc::new(Digests::new(
        Arc::clone(&engine),
        Arc::clone(commits.marks()),
        Arc::clone(&clock),
        DigestOptions { trusted_for: Duration::from_hours(1), host: store_identity.host },
    ));
    let scrub = Scrub::new(Arc::clone(&engine), Arc::clone(&clock), false);
    let node = JobContext { peers, ..job_context(&cluster, Arc::clone(&replica), clock) };
    let options = AntiEntropyOptions {
        interval: Duration::from_hours(1),
        settle: Duration::ZERO,
        concurrency: 2,
        journal_bytes: Some(JOURNAL_BYTES),
        memory_bytes: 256 << 10,
        bytes_per_second: 1 << 30,
        moves_bytes_per_second: 1 << 30,
        age_max: Duration::from_mins(1),
        answer_wait: ANSWER_WAIT,
    };
    let service = AntiEntropy::new(node, metadata_cache, digests, fence, scrub, None, options);
    let service = Arc::new(service);
    let loses_trees_at = Arc::new(AtomicUsize::new(usize::MAX));
    let handler =
        TestHandler { service: Arc::clone(&service), loses_trees_at: Arc::clone(&loses_trees_at) };
    tokio::spawn(listener.serve(local, Arc::new(handler), Arc::default()));
    Node { service, cluster, replica, commits, engine, host: store_identity.host, loses_trees_at }
}

/// Starts `count` fenced nodes, sorted by host id.
async fn fenced(count: u128, conflict: Conflict) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 1..=count {
        let node = unborn(number).await;
        // A new node is never fenced, so give it a second store id.
        node.commits.renew(StoreId(number << 96)).await.unwrap();
        nodes.push(node);
    }
    nodes.sort_by_key(|node| node.commits.store_identity().host);
    let value = metadata(&nodes, conflict);
    nodes.into_iter().map(|node| born(node, &value)).collect()
}

/// Like [`fenced`], but lowers the fences.
async fn cluster(count: u128, conflict: Conflict) -> Vec<Node> {
    let nodes = fenced(count, conflict).await;
    for node in &nodes {
        node.free().await;
    }
    nodes
}

async fn write_to_all(nodes: &[Node], numbers: std::ops::Range<u64>, timestamp: i64) {
    for node in nodes {
        node.write(numbers.clone(), timestamp).await;
    }
}

fn key(number: u64) -> RowKey {
    let key = number.to_be_bytes();
    RowKey::new(TABLE_EPOCH, Token::of_key(&key), &key, &[])
}

impl Node {
    async fn free(&self) {
        self.service.fence.lower(self.commits.store_identity().store).await.unwrap();
    }

    /// Writes an LWW row with `timestamp` under each key.
    async fn write(&self, numbers: impl IntoIterator<Item = u64>, timestamp: i64) {
        let row = |number| (key(number).into(), cell_bytes(1, timestamp, "value"));
        let rows = numbers.into_iter().map(row).collect();
        self.replica.apply(rows, Cause::Write, &[]).await.unwrap();
    }

    /// Writes rows of a siblings table, stamped by this node.
    async fn stamp(&self, numbers: impl IntoIterator<Item = u64>, write_time: i64) {
        for number in numbers {
            let change = RowChange::Insert { columns: Columns::default(), marker: Expiry::Never };
            let write = Write::blind(change, write_time);
            let stamp = ReplicaMutation::Versioned { key: key(number), write };
            self.replica.write(vec![stamp], &Missed::new()).await.unwrap();
        }
    }

    /// Writes or deletes rows directly in the engine, bypassing the commit loop and its marks.
    fn behind_its_back(&self, numbers: impl IntoIterator<Item = u64>, value: Option<&Bytes>) {
        let mut batch = Batch::default();
        for number in numbers {
            match value {
                Some(value) => batch.put(Family::Rows, key(number), value.clone()),
                None => batch.delete(Family::Rows, key(number)),
            }
        }
        self.engine.commit(&batch, Durability::Synced).unwrap();
    }

    fn rows(&self) -> Vec<(Bytes, Bytes)> {
        self.engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, usize::MAX).unwrap()
    }

    fn share(&self, peer: &Self) -> SharedRanges {
        let snapshot = self.cluster.snapshot().unwrap();
        shares(&snapshot, self.host).into_iter().find(|share| share.peer == peer.host).unwrap()
    }

    async fn run_session(&self, peer: &Self, mode: Mode) -> SessionOutcome {
        self.service.run_session(&self.share(peer), mode).await
    }

    /// Runs background rounds with each peer, until one is complete or has failed.
    async fn round(&self) {
        let until = self.service.node.clock.now() + Duration::from_mins(1);
        for peer in self.cluster.alive().iter().filter(|it| **it != self.host) {
            let settle = Duration::ZERO;
            while self.service.round_with(*peer, settle, until).await {}
        }
    }

    /// Requests a round and waits until it finishes.
    async fn asked_round(&self, preview: bool) -> Round {
        let id = self.service.ask_round(RoundRequest { table: None, preview }).unwrap();
        let wait = async {
            loop {
                let round = self.service.last_round().unwrap();
                if round.id == id && round.is_done {
                    return round;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::select! {
            biased;
            () = self.service.run_rounds() => panic!("the task never returns"),
            round = wait => round,
        }
    }
}

#[tokio::test]
async fn two_replicas_converge_in_one_session_and_the_next_finds_no_differences() {
    let nodes = cluster(2, Conflict::Lww).await;
    write_to_all(&nodes, 0..300, 1).await;
    nodes[0].write([3, 400], 2).await;
    nodes[1].write([5, 500, 501], 2).await;
    let outcome = nodes[0].run_session(&nodes[1], Mode::Repair).await;
    assert_eq!(outcome.failure, None);
    let found = outcome.found;
    assert_eq!((found.differences, found.pulled, found.pushed), (5, 4, 2));
    assert_eq!(nodes[0].rows(), nodes[1].rows());
    assert_eq!(nodes[0].rows().len(), 303);
    assert_eq!(nodes[0].service.roots().await, nodes[1].service.roots().await);
    let again = nodes[1].run_session(&nodes[0], Mode::Repair).await;
    assert_eq!((again.failure, again.found), (None, repair::compare::ExchangeStats::default()));
    assert!(again.sent + again.received < 1_000, "{} {}", again.sent, again.received);
}

#[tokio::test]
async fn rows_that_vanish_without_a_write_are_found_by_a_round_that_reads_the_disk() {
    let nodes = cluster(3, Conflict::Lww).await;
    write_to_all(&nodes, 0..2_000, 1).await;
    nodes[0].round().await;
    nodes[1].behind_its_back((0..2_000).step_by(20), None);
    nodes[0].round().await;
    assert_eq!(nodes[1].rows().len(), 1_900, "the peer is trusted");
    let preview = nodes[0].asked_round(true).await;
    assert_eq!((preview.differences, preview.mended_there), (100, 0), "{preview:?}");
    let round = nodes[0].asked_round(false).await;
    assert_eq!((round.differences, round.mended_here, round.mended_there), (100, 0, 100));
    assert_eq!((round.partitions, round.partitions_done), (16, 16));
    assert_eq!((round.rows_compared, &round.failures), (4_000, &Vec::new()));
    assert_eq!(nodes[0].rows(), nodes[1].rows());
    let again = nodes[2].asked_round(false).await;
    assert_eq!((again.differences, again.mended_here, again.mended_there), (0, 0, 0));
    let sent: Vec<_> = again.peers.values().map(|it| it.bytes_sent + it.bytes_received).collect();
    assert!(sent.iter().all(|bytes| *bytes < 64 << 10), "{sent:?}");
}

#[tokio::test]
async fn rows_larger_than_a_frame_are_repaired_in_both_directions() {
    let nodes = cluster(2, Conflict::Lww).await;
    write_to_all(&nodes, 0..10, 1).await;
    for (number, node) in (5..).zip(&nodes) {
        for column in 1..=2 {
            let row = (key(number).into(), cell_bytes(column, 1, vec![7; 10 << 20]));
            node.replica.apply(vec![row], Cause::Write, &Missed::new()).await.unwrap();
        }
    }
    let outcome = nodes[0].run_session(&nodes[1], Mode::Repair).await;
    assert_eq!(outcome.failure, None);
    assert!(nodes[0].rows() == nodes[1].rows(), "both rows are at both nodes");
    assert_eq!(nodes[1].run_session(&nodes[0], Mode::Repair).await.found.differences, 0);
    nodes[1].behind_its_back(0..10, None);
    let share = nodes[1].share(&nodes[0]);
    assert_eq!(nodes[1].service.run_session(&share, Mode::Pull).await.failure, None);
    assert!(nodes[0].rows() == nodes[1].rows(), "they are streamed too");
}

#[tokio::test]
async fn entries_of_fresh_epochs_reach_all_replicas_within_one_round() {
    let nodes = cluster(3, Conflict::Siblings).await;
    nodes[1].stamp(0..60, 0).await;
    let round = nodes[0].asked_round(false).await;
    assert_eq!(round.differences, 120, "all 60 rows differ with each of two peers: {round:?}");
    assert!(nodes[0].rows() == nodes[1].rows() && nodes[1].rows() == nodes[2].rows());
    // The node that stamped the rows loses them. When they come back, it detects the loss.
    nodes[1].behind_its_back(0..60, None);
    let round = nodes[0].asked_round(false).await;
    assert!(round.mended_there >= 60 && round.mended_here >= 60, "{round:?}");
    assert!(nodes[0].rows() == nodes[1].rows() && nodes[1].rows() == nodes[2].rows());
    assert_eq!(nodes[2].asked_round(false).await.differences, 0);
}

#[tokio::test]
async fn unreadable_rows_are_counted_and_repaired() {
    for conflict in [Conflict::Lww, Conflict::Siblings] {
        let nodes = cluster(2, conflict).await;
        if conflict == Conflict::Lww {
            nodes[0].write(0..50, 1).await;
        } else {
            nodes[0].stamp(0..50, 0).await;
        }
        nodes[0].run_session(&nodes[1], Mode::Repair).await;
        assert_eq!(nodes[0].rows(), nodes[1].rows());
        for (bad, good) in [(0, 1), (1, 0)] {
            let bad: &Node = &nodes[bad];
            let good: &Node = &nodes[good];
            bad.behind_its_back([7, 8], Some(&Bytes::from_static(b"\x01 no row")));
            let round = bad.asked_round(true).await;
            assert_eq!((round.differences, bad.service.unreadable()), (2, 2), "{round:?}");
            let round = good.asked_round(false).await;
            assert_eq!(round.failures, Vec::<String>::new());
            assert_eq!(bad.replica.counters().repaired_rows.get(), 2);
            assert_eq!(good.rows(), bad.rows());
            bad.asked_round(false).await;
            assert_eq!(bad.service.unreadable(), 0);
        }
    }
}

#[tokio::test]
async fn stale_or_malformed_requests_other_stores_and_unknown_table_epochs_are_rejected() {
    let nodes = cluster(2, Conflict::Lww).await;
    let [to, from] = [&nodes[0], &nodes[1]].map(|node| node.commits.store_identity().store);
    let service = &nodes[0].service;
    let header = Header { from, to, is_fenced: false, only_gives: false };
    let ask = async |header: Header, table_epoch, age_us: i64| {
        let request = Request::Digests(vec![span_of(table_epoch, &(Token::MIN..=Token::MAX))]);
        let body = postcard::to_stdvec(&(header, request)).unwrap();
        service.answer(nodes[1].host, service.node.clock.wall_us() - age_us, &body).await.map(drop)
    };
    assert_eq!(ask(header, TABLE_EPOCH, 0).await, Ok(()));
    assert!(matches!(ask(header, TABLE_EPOCH, 61_000_000).await, Err(Refusal::Stale { .. })));
    for other in [Header { to: from, ..header }, Header { from: to, ..header }] {
        assert_eq!(ask(other, TABLE_EPOCH, 0).await, Err(Refusal::NotReady));
    }
    let unborn = TableEpoch { table: 0, epoch: 1 };
    assert_eq!(ask(header, unborn, 0).await, Err(Refusal::UnknownTable { table: 0 }));
    let malformed = service.answer(nodes[1].host, service.node.clock.wall_us(), b"\xff").await;
    assert_eq!(malformed, Err(Refusal::Damaged));
}

#[tokio::test]
async fn a_fenced_store_sends_no_rows_until_it_has_recovered() {
    let nodes = fenced(3, Conflict::Lww).await;
    let new = &nodes[0];
    let old = &nodes[1..];
    for node in old {
        node.free().await;
    }
    old[0].write(0..100, 1).await;
    old[1].write(50..150, 1).await;
    new.write([1_000], 1).await;
    assert!(
        new.replica.reader().fetch(Conflict::Lww, &key(1_000)).is_err(),
        "a fenced node rejects reads"
    );
    let refused = old[0].run_session(new, Mode::Repair).await.failure;
    assert_eq!(refused, Some(SessionFailure::Refused(Refusal::Fenced)));
    assert_eq!(new.service.ask_round(RoundRequest::default()), Err(RoundRefusal::Fenced));
    let mut recovery = Recovery::new(&new.service);
    new.cluster.set_alive(BTreeSet::new());
    assert!(!recovery.attempt().await, "no peer is live");
    new.cluster.set_alive(old.iter().map(|node| node.host).collect());
    assert!(recovery.attempt().await);
    assert_eq!(new.rows().len(), 151);
    assert_eq!((old[0].rows().len(), old[1].rows().len()), (100, 100), "it sent no rows");
    assert!(new.replica.reader().fetch(Conflict::Lww, &key(1_000)).unwrap().is_some());
    new.round().await;
    old[0].round().await;
    assert!(new.rows() == old[0].rows() && new.rows() == old[1].rows());
}

#[tokio::test]
async fn stores_that_are_all_fenced_recover_from_each_other() {
    let nodes = fenced(3, Conflict::Lww).await;
    for (number, node) in (0..).zip(&nodes) {
        node.write(number * 10..number * 10 + 20, 1).await;
    }
    for node in &nodes {
        let mut recovery = Recovery::new(&node.service);
        assert!(recovery.attempt().await);
        assert_eq!(node.rows().len(), 40);
        let keyspaces = Vec::from_iter(recovery.unproven.keyspaces);
        assert_eq!(keyspaces, ["app"], "a peer that has recovered first is no proof");
    }
    // A later loss of one store has nothing to do with that one.
    nodes[0].commits.renew(StoreId(4_711)).await.unwrap();
    register(&nodes, &nodes[0]);
    let mut recovery = Recovery::new(&nodes[0].service);
    assert!(recovery.attempt().await);
    assert_eq!(recovery.unproven.keyspaces, BTreeSet::new());
}

#[tokio::test]
async fn recovery_pulls_from_a_fenced_peer_if_too_few_are_unfenced() {
    let nodes = fenced(3, Conflict::Lww).await;
    nodes[2].free().await;
    nodes[1].write(0..10, 1).await;
    nodes[2].write(5..20, 1).await;
    assert!(Recovery::new(&nodes[0].service).attempt().await);
    assert_eq!(nodes[0].rows().len(), 20);
}

/// The new store may have acknowledged a write together with the replica that is down, and the live
/// replica may have missed that write.
#[tokio::test]
async fn a_new_store_waits_for_as_many_replicas_as_overlap_every_quorum() {
    let nodes = fenced(3, Conflict::Lww).await;
    let new = &nodes[0];
    let missed = &nodes[1];
    let away = &nodes[2];
    missed.free().await;
    away.free().await;
    away.write([7], 1).await;
    let mut recovery = Recovery::new(&new.service);
    new.cluster.set_alive([new.host, missed.host].into());
    let shares = shares(&new.cluster.snapshot().unwrap(), new.host);
    let has_all = recovery.fetch_all(&shares).await;
    assert!(!has_all, "a read of both would miss the row");
    new.cluster.set_alive(nodes.iter().map(|node| node.host).collect());
    assert!(recovery.fetch_all(&shares).await);
    assert_eq!(new.rows().len(), 1);
}

#[tokio::test]
async fn a_store_without_peers_lowers_its_fence_once_it_is_registered() {
    let nodes = fenced(1, Conflict::Lww).await;
    let node = &nodes[0];
    let mut recovery = Recovery::new(&node.service);
    let store = node.commits.store_identity().store;
    node.commits.renew(StoreId(4_711)).await.unwrap();
    assert!(!recovery.attempt().await, "the metadata lists another store id");
    node.commits.renew(store).await.unwrap();
    assert!(recovery.attempt().await);
}

#[tokio::test]
async fn a_fenced_node_gets_from_another_data_center_only_what_its_own_lacks() {
    for (near, far) in [(1, 2), (2, 1)] {
        let mut pending = [unborn(1).await, unborn(2).await, unborn(3).await];
        pending[0].commits.renew(StoreId(1 << 32)).await.unwrap();
        pending[far].datacenter = "dc2";
        let value = metadata(&pending, Conflict::Lww);
        let nodes = pending.map(|node| born(node, &value));
        for (node, rows) in [(&nodes[near], 0..500), (&nodes[far], 0..501)] {
            node.free().await;
            node.write(rows, 1).await;
        }
        let reads = || nodes[far].engine.maintenance().stats().reads;
        let before = reads();
        assert!(Recovery::new(&nodes[0].service).attempt().await);
        assert_eq!((nodes[0].rows().len(), reads() - before), (501, 1), "one row is fetched");
    }
}

#[tokio::test]
async fn a_stream_of_many_pages_brings_each_row_once() {
    let pending = [unborn(1).await, PendingNode { piece_rows: Some(3), ..unborn(2).await }];
    let value = metadata(&pending, Conflict::Lww);
    let [new, old] = pending.map(|node| born(node, &value));
    old.free().await;
    old.write(0..3_000, 1).await;
    let outcome = new.run_session(&old, Mode::Pull).await;
    assert_eq!((outcome.failure, outcome.found.pulled), (None, 3_000));
    assert!(new.rows() == old.rows(), "the replicas differ");
}

#[tokio::test]
async fn lost_hints_of_stand_in_rows_are_restored_before_the_fence_is_lowered() {
    let nodes = fenced(4, Conflict::Lww).await;
    let new = &nodes[0];
    let old = &nodes[1..];
    for node in old {
        node.free().await;
    }
    let snapshot = new.cluster.snapshot().unwrap();
    let owners = |number: &u64| {
        let partition = snapshot.ring.partition_of(key(*number).token());
        snapshot.keyspaces["app"].placement.replicas(partition)
    };
    let (own, others): (Vec<u64>, Vec<u64>) =
        (0..100).partition(|number| owners(number).contains(&new.host));
    assert!(!own.is_empty() && others.len() > 1, "three of four nodes hold a row");
    new.write(0..100, 1).await;
    // One row still has a hint, and that hint is not for the first owner.
    let kept = (others[0], owners(&others[0])[1]);
    new.replica.keep_hints(vec![key(kept.0).into()], &[kept.1]).await.unwrap();
    assert!(Recovery::new(&new.service).attempt().await);
    let hints = new.engine.rows(Family::Hints, &KeyRange::all(), Order::Forward, 999).unwrap();
    let found: BTreeSet<Bytes> = hints.into_iter().map(|(hint, _)| hint).collect();
    let lost = others[1..].iter().map(|number| (*number, owners(number)[0]));
    let hint = |(number, host)| {
        let row = key(number);
        Bytes::from(repair::hint::Hint { host, row: row.as_ref(), sequence: 0 }.key())
    };
    assert_eq!(found, lost.chain([kept]).map(hint).collect());
}

#[tokio::test]
async fn resurrected_rows_are_removed_before_the_fence_is_lowered() {
    let nodes = cluster(3, Conflict::Siblings).await;
    let found = 0..30;
    let purged = 10..20;
    let unspread = 30;
    nodes[0].stamp(found.clone(), 1).await;
    for node in nodes.iter().chain(&nodes) {
        node.round().await;
    }
    assert!(nodes[0].rows() == nodes[1].rows() && nodes[1].rows() == nodes[2].rows());
    // The last node was rolled back. It has rows that the others have purged, and one recent row
    // that no other node has.
    let old = &nodes[..2];
    let new = &nodes[2];
    for node in old {
        node.behind_its_back(purged.clone(), None);
    }
    new.stamp([unspread], new.service.node.clock.wall_us()).await;
    new.commits.renew(StoreId(4_711)).await.unwrap();
    register(&nodes, new);
    assert!(Recovery::new(&new.service).attempt().await);
    let left: BTreeSet<Bytes> = new.rows().into_iter().map(|(key, _)| key).collect();
    let kept = found.filter(|number| !purged.contains(number)).chain([unspread]);
    assert_eq!(left, kept.map(|number| key(number).into()).collect());
    assert_eq!(
        suspect_ranges::suspect_ranges(new.engine.as_ref()),
        Ok(Vec::new()),
        "the suspect ranges are cleared too"
    );
}

#[tokio::test]
async fn a_repair_by_a_clock_that_is_ahead_does_not_make_a_later_row_count_as_purged() {
    let nodes = cluster(2, Conflict::Siblings).await;
    let ahead = &nodes[0];
    let damaged = &nodes[1];
    let true_us = 1_000;
    ahead.cluster.note_clock_bound(damaged.commits.store_identity().store, true_us);
    let outcome = ahead.run_session(damaged, Mode::Repair).await;
    ahead.service.note(&ahead.share(damaged), &outcome);
    damaged.stamp([1], true_us + 1).await;
    damaged.commits.renew(StoreId(4_711)).await.unwrap();
    register(&nodes, damaged);
    assert!(Recovery::new(&damaged.service).attempt().await);
    assert_eq!(damaged.rows().len(), 1);
}

/// Registers a node's current store id in the metadata of all nodes.
fn register(nodes: &[Node], node: &Node) {
    let mut value = node.cluster.snapshot().unwrap().value.clone();
    value.epoch += 1;
    let member = value.members.iter_mut().find(|member| member.host == node.host).unwrap();
    member.store = node.commits.store_identity().store;
    for node in nodes {
        node.cluster.install(Snapshot::new(value.clone()).unwrap());
    }
}
