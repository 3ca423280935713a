//! Tests of one client connection, over an in-memory pipe.

mod allocations;

use std::net::{IpAddr, SocketAddr};

use arc_swap::ArcSwap;
use async_trait::async_trait;
use plan::{HintStats, LocalNode, RepairStats, TableSize};
use ring::register::{ChangeId, SeedList};
use ring::{HostId, StoreId};
use schema::testing::{create_keyspace, founded};
use schema::{ClusterMetadata, Snapshot};
use tokio::io::{DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::*;
use crate::auth::{Audit, Logins};
use crate::clock::{Clock, HybridClock, Random, SystemClock};
use crate::cluster::{Cluster, Phase};
use crate::config::Config;
use crate::coord::{Coordinator, CoordinatorParts, Timeouts};
use crate::fixture::{coordinator_parts, open_store, peers_of, replica_of};
use crate::front::events::tests::drop_keyspace;
use crate::front::{Coverage, FrontParts, NodeViews, ViewFailure};
use crate::network::SocketInput;
use crate::register::Proposals;
use crate::replica::Replica;
use crate::reports::Reports;
use crate::serial::{Serial, SerialLimits};
use crate::store::commit::QueueLimits;
use crate::store::simulated::MemoryDisk;
use crate::trace::{TraceLimits, Traces};

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);
const STARTUP: u8 = 0x01;
const READY: u8 = 0x02;
const OPTIONS: u8 = 0x05;
const QUERY: u8 = 0x07;
const REGISTER: u8 = 0x0b;
const EVENT: u8 = 0x0c;
const ERROR: u8 = 0x00;
const SUPPORTED: u8 = 0x06;
const RESULT: u8 = 0x08;

/// Views of a node without hints, anti-entropy or tables.
#[derive(Debug)]
struct NoViews;

#[async_trait]
impl NodeViews for NoViews {
    fn hints(&self) -> Vec<HintStats> {
        Vec::new()
    }

    async fn events(&self) -> (Vec<plan::ClusterEvent>, Coverage) {
        (Vec::new(), Coverage::default())
    }

    fn exchanges(&self) -> Vec<RepairStats> {
        Vec::new()
    }

    async fn repair_pairs(&self, _: Vec<Arc<schema::Table>>) -> (Vec<plan::RepairPair>, Coverage) {
        Default::default()
    }

    fn completeness(&self) -> repair::completeness::CompletenessByPeer {
        std::collections::BTreeMap::new()
    }

    async fn table_sizes(&self) -> Vec<TableSize> {
        Vec::new()
    }

    async fn dropped_tables(&self) -> Result<Vec<plan::DroppedTableStats>, ViewFailure> {
        Ok(Vec::new())
    }

    async fn change_logs(&self) -> Result<Vec<plan::ChangeLogStats>, ViewFailure> {
        Ok(Vec::new())
    }

    fn indexes(&self) -> Vec<plan::IndexStats> {
        Vec::new()
    }
}

/// The CQL server of a node that has no metadata yet.
fn front_of(replica: Replica) -> Arc<Front> {
    let me = HostId(Uuid::from_u128(1));
    let (cluster, config) = (Arc::new(Cluster::new(me)), Config::default());
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let peers = peers_of(&cluster, StoreId(1), ADDRESS);
    let timeouts = Timeouts { read: config.timeouts.read, write: config.timeouts.write };
    let parts = CoordinatorParts { timeouts, ..coordinator_parts(peers.clone(), replica, 1) };
    let cache = Arc::clone(&parts.metadata_cache);
    let commits = parts.replica.commits().clone();
    let seeds = SeedList::new(vec![ADDRESS.to_string()]).unwrap();
    let (proposals, _) = Proposals::new(peers.clone(), cache, commits, Random::seeded(1), seeds);
    let reports = Arc::new(Reports::new(peers));
    let local = LocalNode {
        host: me,
        cql: ADDRESS,
        internode: ADDRESS,
        listen: ADDRESS.ip(),
        datacenter: "dc".to_owned(),
        rack: "rack".to_owned(),
        generation: 1,
        version: "0".to_owned(),
    };
    let audit = Arc::new(Audit::new(Arc::clone(&clock)));
    let (random, cost) = (Random::seeded(1), security::password::Cost::Negligible);
    let logins = Logins::new(cluster.clone(), None, audit.clone(), clock.clone(), random, cost);
    let coordinator = Arc::new(Coordinator::new(parts));
    let write_clock = Arc::new(HybridClock::new(Arc::clone(&clock), 0, i64::MAX));
    let serial = Serial::new(coordinator.clone(), write_clock.clone(), SerialLimits::of(&config));
    Arc::new(Front::new(FrontParts {
        sizes: config.memory_sizes(crate::config::Machine::STANDARD),
        security: None,
        logins: Arc::new(logins),
        clients: Arc::default(),
        audit,
        config,
        cluster,
        coordinator,
        serial: Arc::new(serial),
        proposals: Arc::new(proposals),
        write_clock,
        random: Random::seeded(1),
        clock,
        phase: Arc::new(ArcSwap::from_pointee(Phase::Seeds { silent: Vec::new() })),
        local,
        traces: Arc::new(Traces::new(TraceLimits {
            sessions_max: 10,
            bytes_max: 1 << 20,
            age_max: Duration::from_mins(1),
        })),
        views: Arc::new(NoViews),
        reports,
    }))
}

/// A client and the session that serves it.
struct Connected {
    front: Arc<Front>,
    reader: ReadHalf<DuplexStream>,
    writer: WriteHalf<DuplexStream>,
    session: JoinHandle<()>,
    input: SocketInput,
}

impl Connected {
    fn over_a_pipe_of(bytes: usize) -> Self {
        let (replica, _) = replica_of(open_store(&MemoryDisk::new(), 1), QueueLimits::default());
        Self::to(front_of(replica), bytes)
    }

    #[expect(clippy::disallowed_methods, reason = "the session under test")]
    fn to(front: Arc<Front>, pipe_bytes: usize) -> Self {
        let (near, far) = duplex(pipe_bytes);
        let (reader, writer) = split(far);
        let arrival = Arrival::from(ADDRESS);
        let input = arrival.input.clone();
        let session = tokio::spawn(Session::new(Arc::clone(&front), reader, writer, arrival).run());
        let (reader, writer) = split(near);
        Self { front, reader, writer, session, input }
    }

    /// A client of a single-node cluster that has registered for schema events.
    async fn registered_over_a_pipe_of(bytes: usize) -> (Self, ClusterMetadata) {
        let mut client = Self::over_a_pipe_of(bytes);
        let value = founded(1);
        client.front.parts.cluster.install(Snapshot::new(value.clone()).unwrap());
        client.front.parts.phase.store(Arc::new(Phase::Member));
        client.send(1, STARTUP, b"\0\x01\0\x0bCQL_VERSION\0\x053.0.0").await;
        assert_eq!(client.answer().await, (1, READY));
        client.send(2, REGISTER, b"\0\x01\0\x0dSCHEMA_CHANGE").await;
        assert_eq!(client.answer().await, (2, READY));
        (client, value)
    }

    /// Makes `count` schema changes, which create and drop the keyspaces `a` to `h` in turn.
    async fn change_schema(&self, value: &mut ClusterMetadata, count: u32) {
        for n in 0..count {
            let name = ["a", "b", "c", "d", "e", "f", "g", "h"][n as usize % 8];
            let is_there = value.schema.keyspaces.contains_key(name);
            let change = if is_there { drop_keyspace(name) } else { create_keyspace(name, 1) };
            *value = change.apply(value, ChangeId(u128::from(n) + 1_000)).unwrap();
            self.front.parts.cluster.install(Snapshot::new(value.clone()).unwrap());
            yield_now().await;
        }
    }

    async fn send(&mut self, stream: u8, opcode: u8, body: &[u8]) {
        let frame = frame(stream, opcode, body);
        self.writer.write_all(&frame).await.unwrap();
    }

    /// Returns the stream and opcode of the next reply.
    async fn answer(&mut self) -> (u8, u8) {
        self.reply().await.0
    }

    /// Like [`Self::answer`], but also returns the body.
    async fn reply(&mut self) -> ((u8, u8), Vec<u8>) {
        let mut head = [0; 9];
        self.reader.read_exact(&mut head).await.unwrap();
        let len = u32::from_be_bytes([head[5], head[6], head[7], head[8]]) as usize;
        let mut body = vec![0; len];
        self.reader.read_exact(&mut body).await.unwrap();
        ((head[3], head[4]), body)
    }

    /// Asserts that the session has closed the connection and ended.
    async fn ended(mut self) {
        assert_eq!(self.reader.read(&mut [0]).await.unwrap(), 0);
        drop((self.reader, self.writer));
        self.session.await.unwrap();
    }
}

fn frame(stream: u8, opcode: u8, body: &[u8]) -> Vec<u8> {
    let len = u32::try_from(body.len()).unwrap().to_be_bytes();
    [&[4, 0, 0, stream, opcode], &len[..], body].concat()
}

#[tokio::test(start_paused = true)]
async fn only_input_that_ends_inside_a_request_is_acknowledged_at_once() {
    for version in [4, 5] {
        let mut client = Connected::over_a_pipe_of(1 << 20);
        client.front.parts.cluster.install(Snapshot::new(founded(1)).unwrap());
        client.front.parts.phase.store(Arc::new(Phase::Member));
        let encode = |opcode, body: &[u8]| [&[version], &frame(1, opcode, body)[1..]].concat();
        let startup = encode(STARTUP, b"\0\x01\0\x0bCQL_VERSION\0\x053.0.0");
        client.writer.write_all(&startup).await.unwrap();
        assert_eq!(client.answer().await, (1, READY));
        let mut segments = wire::SegmentWriter::new(None);
        // The longest request takes two segments, and one piece ends exactly between them.
        for (body_bytes, piece_bytes) in [(0, 4_096), (0, 4), (6_000, 4_096), (140_000, 131_081)] {
            let mut request = encode(OPTIONS, &vec![0; body_bytes]);
            if version == 5 {
                let (mut sealed, mut taken) = (BytesMut::new(), 0);
                while taken < request.len() {
                    taken += segments.seal(&request[taken..], &mut sealed);
                }
                request = sealed.to_vec();
            }
            let mut left = request.len();
            for piece in request.chunks(piece_bytes) {
                left -= piece.len();
                // A socket clears the request with each read, so only the last read counts.
                let (start, end) = piece.split_at(piece.len() - 1);
                for part in [start, end] {
                    client.input.take_ack();
                    client.writer.write_all(part).await.unwrap();
                    // The paused clock advances only when the session waits.
                    sleep(Duration::from_millis(1)).await;
                }
                let case = format!("v{version}, {left} of {} bytes left", request.len());
                assert_eq!(client.input.take_ack(), left > 0, "{case}");
            }
        }
        assert!(!client.session.is_finished());
    }
}

#[tokio::test]
async fn a_half_closed_connection_still_gets_its_reply() {
    let mut client = Connected::over_a_pipe_of(1 << 16);
    client.send(1, OPTIONS, b"").await;
    client.writer.shutdown().await.unwrap();
    assert_eq!(client.answer().await, (1, SUPPORTED));
    client.ended().await;
}

#[tokio::test]
async fn a_client_that_never_pauses_does_not_keep_the_node_from_stopping() {
    let mut client = Connected::over_a_pipe_of(1 << 16);
    client.send(1, OPTIONS, b"").await;
    client.front.draining.cancel();
    let (mut reader, mut writer) = (client.reader, client.writer);
    let sending = async {
        let frames = frame(1, OPTIONS, b"").repeat(100);
        while writer.write_all(&frames).await.is_ok() {}
    };
    let reading = async { tokio::io::copy(&mut reader, &mut tokio::io::sink()).await };
    let stopping = async { tokio::join!(sending, reading, client.session) };
    let ((), _, session) = timeout(Duration::from_secs(20), stopping).await.unwrap();
    session.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_no_replies_gets_backpressure() {
    let mut client = Connected::over_a_pipe_of(1 << 10);
    let frames = frame(1, OPTIONS, b"").repeat(10);
    let mut sent = 0;
    let wait_max = Duration::from_millis(500);
    while let Ok(written) = timeout(wait_max, client.writer.write_all(&frames)).await {
        written.unwrap();
        sent += frames.len();
        assert!(sent < OUT_MAX, "answers are longer than requests");
    }
    assert_eq!(client.answer().await, (1, SUPPORTED));
}

#[tokio::test(start_paused = true)]
async fn without_a_free_slot_a_statement_waits_and_is_then_refused() {
    let (mut client, _) = Connected::registered_over_a_pipe_of(1 << 16).await;
    let pool = Arc::clone(&client.front.parts.coordinator.memory().in_flight);
    let others = std::iter::repeat_with(|| pool.empty());
    let mut others: Vec<_> = others.map_while(|mut it| it.take(1).then_some(it)).collect();
    let query = b"\0\0\0\x1cSELECT key FROM system.local\0\x01\0";
    client.send(1, OPTIONS, b"").await;
    client.send(2, QUERY, query).await;
    assert_eq!([client.answer().await, client.answer().await], [(1, SUPPORTED), (2, ERROR)]);
    client.send(3, QUERY, query).await;
    client.send(4, QUERY, query).await;
    assert!(timeout(Duration::from_millis(500), client.answer()).await.is_err());
    others.pop();
    assert_eq!([client.answer().await, client.answer().await], [(3, RESULT), (4, RESULT)]);
    assert!(pool.empty().take(1), "an idle connection has no slot");
    for _ in 0..2_000 {
        client.send(5, QUERY, query).await;
    }
    sleep(Duration::from_secs(1)).await;
    assert!(!pool.empty().take(1), "an unsent reply keeps its slot");
}

#[tokio::test]
async fn events_come_as_whole_frames_between_answers() {
    let (mut client, mut value) = Connected::registered_over_a_pipe_of(1 << 16).await;
    for stream in 1..=100 {
        client.send(stream, OPTIONS, b"").await;
        client.change_schema(&mut value, 1).await;
    }
    let (mut answers, mut events) = (Vec::new(), 0);
    while answers.len() < 100 || events < 100 {
        match client.answer().await {
            (stream, SUPPORTED) => answers.push(stream),
            (0xff, EVENT) => events += 1,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(answers, (1..=100).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn events_for_a_client_that_does_not_read_are_coalesced() {
    let (mut client, mut value) = Connected::registered_over_a_pipe_of(1 << 10).await;
    client.change_schema(&mut value, 5_001).await;
    let mut bytes = Vec::new();
    let wait_max = Duration::from_millis(200);
    while let Ok(read) = timeout(wait_max, client.reader.read_buf(&mut bytes)).await {
        assert_ne!(read.unwrap(), 0, "the connection stays open");
    }
    assert!(bytes.len() < EVENT_BACKLOG_MAX + (4 << 10), "{} bytes of events", bytes.len());
    let created = bytes.windows(7).filter(|window| window == b"CREATED").count();
    let dropped = bytes.windows(7).filter(|window| window == b"DROPPED").count();
    assert_eq!(created - dropped, value.schema.keyspaces.len());
}

#[tokio::test]
async fn only_a_traced_request_gets_a_trace_and_its_id() {
    let (mut client, _) = Connected::registered_over_a_pipe_of(1 << 16).await;
    let statement = b"SELECT key FROM system.local";
    let body = [&[0, 0, 0, 28][..], statement, b"\0\x01\0"].concat();
    client.send(3, QUERY, &body).await;
    assert_eq!(client.answer().await, (3, RESULT));
    let now = client.front.parts.clock.now();
    assert!(client.front.parts.traces.all(now).is_empty(), "the request was not traced");
    let mut traced = frame(4, QUERY, &body);
    traced[1] = 0x02;
    client.writer.write_all(&traced).await.unwrap();
    let mut head = [0; 9 + 16];
    client.reader.read_exact(&mut head).await.unwrap();
    assert_eq!((head[1], head[3], head[4]), (0x02, 4, RESULT));
    let id = Uuid::from_slice(&head[9..]).unwrap();
    let kept = client.front.parts.traces.find(id, now).unwrap().show();
    assert!(kept.duration_us.is_some(), "the trace ends before the reply is sent");
    let asked = kept.asked.unwrap();
    assert_eq!((asked.client, asked.request.as_str()), (ADDRESS.ip(), "Execute CQL3 query"));
    let query = ("query".to_owned(), String::from_utf8(statement.to_vec()).unwrap());
    assert!(asked.parameters.contains(&query), "{:?}", asked.parameters);
    let activities: Vec<&str> = kept.events.iter().map(|event| event.activity.as_str()).collect();
    assert_eq!(activities[1], "Parsed");
    assert!(activities.last().is_some_and(|last| last.starts_with("Answering")), "{activities:?}");
}

#[tokio::test]
async fn a_trace_keeps_no_password() {
    let (mut client, _) = Connected::registered_over_a_pipe_of(1 << 16).await;
    let statement = b"CREATE ROLE r WITH PASSWORD = 'secret'";
    let body = [&[0, 0, 0, 38][..], statement, b"\0\x01\0"].concat();
    let mut traced = frame(4, QUERY, &body);
    traced[1] = 0x02;
    client.writer.write_all(&traced).await.unwrap();
    assert_eq!(client.answer().await, (4, ERROR));
    let now = client.front.parts.clock.now();
    let kept: Vec<_> = client.front.parts.traces.all(now).iter().map(|it| it.show()).collect();
    assert_eq!(kept.len(), 1);
    assert!(!format!("{kept:?}").contains("secret"), "{kept:?}");
}
