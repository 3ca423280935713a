//! Tests of the pool and the listener over loopback connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use ring::{HostId, StoreId};
use schema::testing::host;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use uuid::Uuid;

use super::*;
use crate::clock::{Clock, SystemClock};
use crate::fixture::{bind_listener, pool_options};
use crate::trace::{Component, Trace};

mod golden;

const READ: PeerRequest = PeerRequest::ReadRow { as_stand_in: false, digest: false };

/// The handshake of a test node with this host id, store id and internode address.
pub(crate) struct FixedHello(pub(crate) HostId, pub(crate) StoreId, pub(crate) SocketAddr);

impl Handshake for FixedHello {
    fn hello(&self, class: Class) -> Hello {
        Hello {
            protocol: PROTOCOL,
            cluster_name: "flock".to_owned(),
            cluster_id: None,
            host: self.0,
            store: self.1,
            internode: self.2,
            epoch: 0,
            wall_us: 0,
            class,
            is_previous_release: false,
        }
    }

    fn met(&self, _: &Hello) {}
}

struct Local {
    name: &'static str,
    host: HostId,
    cluster_id: Option<Uuid>,
}

impl Handshake for Local {
    fn hello(&self, class: Class) -> Hello {
        let fixed = FixedHello(self.host, StoreId(1), ([127, 0, 0, 1], 1).into()).hello(class);
        Hello { cluster_name: self.name.to_owned(), cluster_id: self.cluster_id, ..fixed }
    }

    fn met(&self, _: &Hello) {}
}

/// Responds to reads with the request's body and a trace event, and ignores pings.
struct Echo;

/// Responds to pings immediately, and counts the other requests.
#[derive(Default)]
struct Counting {
    count: AtomicUsize,
    /// Whether it blocks each of those until the test notifies `finish`.
    is_slow: bool,
    begun: Notify,
    finish: Notify,
    finished: Notify,
}

impl Handler for Counting {
    async fn handle(&self, _: Arc<Hello>, received: ReceivedRequest) -> Option<(PeerAnswer, Body)> {
        if received.request == PeerRequest::Ping {
            return Some((PeerAnswer::Pong, Body::new()));
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        if self.is_slow {
            self.begun.notify_one();
            self.finish.notified().await;
            self.finished.notify_one();
        }
        Some((PeerAnswer::Applied, Body::new()))
    }

    fn epoch(&self) -> u64 {
        42
    }
}

impl Handler for Echo {
    async fn handle(&self, _: Arc<Hello>, received: ReceivedRequest) -> Option<(PeerAnswer, Body)> {
        received.trace.note(Component::Replica, || "reading".to_owned());
        (received.request == READ).then(|| (PeerAnswer::Row, Body::from_iter([received.body])))
    }

    fn epoch(&self) -> u64 {
        42
    }

    fn trace(&self) -> Trace {
        Trace::begin(Arc::new(SystemClock), ([127, 0, 0, 9], 7000).into())
    }
}

/// A silent connection is closed after ten of these intervals.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

fn local(name: &'static str, number: u128, cluster_id: Option<u128>) -> Arc<dyn Handshake> {
    Arc::new(Local { name, host: host(number), cluster_id: cluster_id.map(Uuid::from_u128) })
}

fn pool(local: Arc<dyn Handshake>) -> Pool {
    pool_of(local, 1_000)
}

fn pool_of(local: Arc<dyn Handshake>, queue_max: usize) -> Pool {
    let frame_bytes_max = 1 << 20;
    let check_interval = CHECK_INTERVAL;
    Pool::new(local, PoolOptions { frame_bytes_max, queue_max, check_interval, ..pool_options() })
}

#[expect(clippy::disallowed_methods, reason = "the server task of the test")]
async fn serve(local: Arc<dyn Handshake>, handler: Arc<impl Handler>) -> SocketAddr {
    let (listener, address) = bind_listener(1 << 20).await;
    tokio::spawn(listener.serve(local, handler, Arc::default()));
    address
}

/// Starts an [`Echo`] as node 2. Returns the pool of node 1, and a target that expects `host`.
async fn echo_and_pool(host: Option<HostId>) -> (Pool, Target) {
    let address = serve(local("c", 2, None), Arc::new(Echo)).await;
    (pool(local("c", 1, None)), Target { address, host })
}

async fn ask(
    pool: &Pool,
    to: Target,
    request: PeerRequest,
    body: &'static str,
) -> Result<PeerReply, CallError> {
    let deadline = SystemClock.now() + Duration::from_secs(if body.is_empty() { 1 } else { 20 });
    let body = Body::from_iter([Bytes::from(body)]);
    pool.call(to, Class::Rows, 7, request, body, deadline).await
}

fn read(
    pool: &Pool,
    to: Target,
    body: Bytes,
) -> impl Future<Output = Result<PeerReply, CallError>> {
    let deadline = SystemClock.now() + Duration::from_mins(1);
    pool.call(to, Class::Rows, 7, READ, Body::from_iter([body]), deadline)
}

#[tokio::test]
async fn concurrent_requests_get_their_own_responses() {
    let (pool, to) = echo_and_pool(Some(host(2))).await;
    let asked = (0..100).map(|number| read(&pool, to, number.to_string().into()));
    let replies = futures::future::join_all(asked).await;
    for (number, reply) in replies.into_iter().enumerate() {
        let reply = reply.unwrap();
        assert_eq!((reply.answer, reply.epoch), (PeerAnswer::Row, 42));
        assert_eq!(reply.body, Bytes::from(number.to_string()));
        assert_eq!(reply.from.host, host(2));
    }
}

#[tokio::test]
async fn a_request_to_an_unreachable_peer_fails_as_not_sent() {
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let to = Target { address, host: None };
    let outcome = ask(&pool(local("c", 1, None)), to, READ, "x").await;
    let nobody = matches!(outcome, Err(CallError::NotSent { nobody_listens: true, .. }));
    assert!(nobody, "{outcome:?}");
}

#[tokio::test]
async fn a_request_without_a_response_is_lost_at_its_deadline() {
    let (pool, to) = echo_and_pool(None).await;
    let outcome = ask(&pool, to, PeerRequest::Ping, "").await;
    assert_eq!(outcome.unwrap_err(), CallError::Lost);
}

#[tokio::test]
async fn a_broken_connection_loses_in_flight_requests_and_is_redialled() {
    let far = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let to = Target { address: far.local_addr().unwrap(), host: None };
    let pool = pool(local("c", 1, None));
    for _ in 0..2 {
        let breaking = async { drop(greeted(&far).await) };
        let (outcome, ()) = tokio::join!(ask(&pool, to, READ, "x"), breaking);
        assert_eq!(outcome.unwrap_err(), CallError::Lost);
    }
}

/// Accepts a connection, completes the handshake and reads the first request.
async fn greeted(far: &TcpListener) -> tokio::net::TcpStream {
    let (mut stream, _) = far.accept().await.unwrap();
    let mut sink = [0; 4096];
    assert!(stream.read(&mut sink).await.unwrap() > 0);
    let mut out = bytes::BytesMut::new();
    let hello = local("c", 2, None).hello(Class::Rows);
    codec::write(&Head::Hello(hello), &Body::from_iter([Bytes::from_static(&[8])]), &mut out);
    stream.write_all(&out).await.unwrap();
    assert!(stream.read(&mut sink).await.unwrap() > 0);
    stream
}

#[tokio::test]
async fn a_request_is_not_sent_to_a_node_with_another_host_id() {
    let (pool, to) = echo_and_pool(Some(host(3))).await;
    let outcome = ask(&pool, to, READ, "x").await;
    assert!(matches!(outcome, Err(CallError::NotSent { .. })), "{outcome:?}");
}

#[tokio::test]
async fn clusters_do_not_mix() {
    let cases = [
        (local("one", 1, None), local("two", 2, None), "belongs to"),
        (local("c", 1, Some(1)), local("c", 2, Some(2)), "different clusters"),
    ];
    for (near, far, phrase) in cases {
        let address = serve(far, Arc::new(Echo)).await;
        let to = Target { address, host: None };
        match ask(&pool(near), to, READ, "x").await {
            Err(CallError::NotSent { why, .. }) => assert!(why.contains(phrase), "{why}"),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn an_in_flight_request_finishes_after_its_connection_breaks() {
    let slow = Arc::new(Counting { is_slow: true, ..Counting::default() });
    let address = serve(local("c", 2, None), Arc::clone(&slow)).await;
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let mut out = bytes::BytesMut::new();
    let hello = local("c", 1, None).hello(Class::Rows);
    codec::write(&Head::Hello(hello), &Body::from_iter([Bytes::from_static(&[8])]), &mut out);
    let request = PeerRequest::Write { level: types::Consistency::One, as_stand_in: false };
    let head = Head::Request { id: 1, epoch: 0, wait_ms: 1_000, request };
    codec::write(&head, &Body::new(), &mut out);
    stream.write_all(&out).await.unwrap();
    assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
    slow.begun.notified().await;
    drop(stream);
    tokio::time::sleep(Duration::from_millis(50)).await;
    slow.finish.notify_one();
    let finished = tokio::time::timeout(Duration::from_secs(20), slow.finished.notified());
    finished.await.expect("the request finishes without its connection");
}

#[tokio::test]
async fn an_oversized_request_is_not_sent_and_the_connection_stays_usable() {
    let (pool, to) = echo_and_pool(None).await;
    let outcome = read(&pool, to, vec![0; 1 << 20].into()).await;
    assert!(matches!(outcome, Err(CallError::NotSent { .. })), "{outcome:?}");
    assert_eq!(ask(&pool, to, READ, "x").await.unwrap().body, Bytes::from("x"));
}

#[tokio::test]
async fn a_full_queue_rejects_requests_immediately() {
    // The kernel accepts connections on this socket, but nothing ever responds.
    let far = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let pool = pool_of(local("c", 1, None), 2);
    let to = Target { address: far.local_addr().unwrap(), host: None };
    let call = || read(&pool, to, Bytes::new());
    let mut calls = [call(), call(), call(), call()].map(Box::pin);
    let refused = calls.iter_mut().filter_map(|call| call.as_mut().now_or_never());
    let refused: Vec<_> = refused.map(|outcome| outcome.map(|reply| reply.answer)).collect();
    assert!(refused.len() >= 2, "two may wait, and {refused:?} were refused");
    assert!(refused.iter().all(|outcome| matches!(outcome, Err(CallError::NotSent { .. }))));
}

/// Sends a row request and drops its future.
fn leave(pool: &Pool, address: SocketAddr, body: Bytes) {
    drop(read(pool, Target { address, host: None }, body));
}

#[tokio::test]
async fn a_flush_waits_until_the_peer_has_read_requests_without_callers() {
    let counting = Arc::new(Counting::default());
    let address = serve(local("c", 2, None), Arc::clone(&counting)).await;
    for queue_max in [100, 1_000] {
        // With the shorter queue, the flush must wait for room for its own ping.
        let pool = pool_of(local("c", 1, None), queue_max);
        let before = counting.count.load(Ordering::Relaxed);
        (0..100).for_each(|_| leave(&pool, address, Bytes::from(vec![0; 100_000])));
        pool.flush(SystemClock.now() + Duration::from_secs(20)).await;
        assert_eq!(counting.count.load(Ordering::Relaxed) - before, 100);
        assert_eq!(pool.counters().lost.get(), 0);
    }
}

#[tokio::test]
async fn a_flush_skips_unreachable_peers_and_counts_their_requests() {
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let pool = pool(local("c", 1, None));
    (0..10).for_each(|_| leave(&pool, address, Bytes::new()));
    let wait_max = Duration::from_secs(20);
    let flushed = pool.flush(SystemClock.now() + wait_max);
    tokio::time::timeout(wait_max / 2, flushed).await.unwrap();
    assert!(pool.counters().not_sent.get() >= 10);
}

#[tokio::test]
async fn a_flush_ends_at_its_deadline_if_the_peer_does_not_respond() {
    let (pool, Target { address, .. }) = echo_and_pool(None).await;
    leave(&pool, address, Bytes::new());
    let flushed = pool.flush(SystemClock.now() + Duration::from_millis(100));
    tokio::time::timeout(Duration::from_secs(20), flushed).await.unwrap();
}

/// Starts a proxy to `address` that applies `change` to the bytes sent there.
#[expect(clippy::disallowed_methods, reason = "the proxy tasks of the test")]
async fn carry(address: SocketAddr, change: fn(&mut [u8])) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let carrier = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let far = tokio::net::TcpStream::connect(address).await.unwrap();
            let ((mut near_reads, mut near_writes), (mut far_reads, mut far_writes)) =
                (near.into_split(), far.into_split());
            tokio::spawn(async move {
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = near_reads.read(&mut bytes).await {
                    change(&mut bytes[..count]);
                    far_writes.write_all(&bytes[..count]).await.unwrap();
                }
            });
            tokio::spawn(async move { tokio::io::copy(&mut far_reads, &mut near_writes).await });
        }
    });
    carrier
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the server task of the test")]
async fn a_corrupted_request_is_counted_and_closes_the_connection_without_running() {
    let handler = Arc::new(Counting::default());
    let counters = Arc::<PeerCounters>::default();
    let (listener, address) = bind_listener(1 << 20).await;
    let far: Arc<dyn Handshake> = local("c", 2, None);
    tokio::spawn(listener.serve(far, Arc::clone(&handler), Arc::clone(&counters)));
    // The handshake passes unchanged, and one bit of the request's body is flipped.
    let change = |bytes: &mut [u8]| {
        if let Some(at) = bytes.windows(6).position(|some| some == b"secret") {
            bytes[at] ^= 1;
        }
    };
    let to = Target { address: carry(address, change).await, host: None };
    let pool = pool(local("c", 1, None));
    assert_eq!(ask(&pool, to, READ, "secret").await.unwrap_err(), CallError::Lost);
    assert_eq!(handler.count.load(Ordering::Relaxed), 0);
    assert_eq!(counters.corrupt.get(), 1);
    ask(&pool, to, READ, "public").await.unwrap();
    assert_eq!(handler.count.load(Ordering::Relaxed), 1);
}

/// The peer keeps the connection open but sends nothing after the handshake.
#[tokio::test]
async fn an_unresponsive_connection_is_closed_and_redialled() {
    let far = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let to = Target { address: far.local_addr().unwrap(), host: None };
    let pool = pool(local("c", 1, None));
    let mut kept = Vec::new();
    for round in 1..=2 {
        let asked = read(&pool, to, Bytes::new());
        let (outcome, stream) = tokio::join!(asked, greeted(&far));
        kept.push(stream);
        assert_eq!(outcome.unwrap_err(), CallError::Lost);
        assert_eq!(pool.counters().silent.get(), round);
    }
}

#[tokio::test]
async fn a_connection_to_a_slow_peer_stays_open() {
    let slow = Arc::new(Counting { is_slow: true, ..Counting::default() });
    let address = serve(local("c", 2, None), Arc::clone(&slow)).await;
    let pool = pool(local("c", 1, None));
    let to = Target { address, host: None };
    let asked = read(&pool, to, Bytes::new());
    let finishing = async {
        slow.begun.notified().await;
        tokio::time::sleep(50 * CHECK_INTERVAL).await;
        slow.finish.notify_one();
    };
    let (outcome, ()) = tokio::join!(asked, finishing);
    assert_eq!(outcome.unwrap().answer, PeerAnswer::Applied);
    assert_eq!(pool.counters().silent.get(), 0);
}

#[tokio::test]
async fn a_traced_request_returns_the_events_of_the_peer() {
    let (pool, to) = echo_and_pool(Some(host(2))).await;
    let untraced = ask(&pool, to, READ, "x").await.unwrap();
    assert_eq!((untraced.part, untraced.body), (None, Bytes::from("x")));
    let trace = Trace::begin(Arc::new(SystemClock), ([127, 0, 0, 1], 7000).into());
    let deadline = SystemClock.now() + Duration::from_secs(20);
    let body = Body::from_iter([Bytes::from("y")]);
    let reply = pool.call_traced((to, Class::Rows), 7, READ, body, deadline).await.unwrap();
    assert_eq!((reply.answer, reply.epoch, reply.body), (PeerAnswer::Row, 42, Bytes::from("y")));
    trace.absorb(&reply.part.unwrap(), 0);
    let events = trace.events();
    let [event] = &events[..] else { panic!("{events:?}") };
    assert_eq!(event.source, ([127, 0, 0, 9], 7000).into());
    assert_eq!((event.component, event.activity.as_str()), (Component::Replica, "reading"));
}

#[tokio::test]
async fn a_link_reconnects_after_a_response_callback_panics() {
    struct Panicking(Notify);

    impl OnReply for Panicking {
        fn on_reply(self: Arc<Self>, _: HostId, _: Result<PeerReply, CallError>) {
            self.0.notify_one();
            panic!("a bug in a callback");
        }
    }

    let (pool, Target { address, .. }) = echo_and_pool(None).await;
    let callback = Arc::new(Panicking(Notify::new()));
    let deadline = SystemClock.now() + Duration::from_secs(20);
    pool.ask_for(callback.clone(), (host(2), address, Class::Rows), 7, READ, Body::new(), deadline);
    callback.0.notified().await;
    let reply = ask(&pool, Target { address, host: Some(host(2)) }, READ, "again").await;
    assert_eq!(reply.unwrap().body, "again");
}

/// Stalls on reads, and responds with the time that the request had left.
struct Stalling;

impl Handler for Stalling {
    async fn handle(&self, _: Arc<Hello>, received: ReceivedRequest) -> Option<(PeerAnswer, Body)> {
        if received.request == READ {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Some((PeerAnswer::Row, Body::from_iter([Bytes::from(received.wait_ms.to_string())])))
    }

    fn epoch(&self) -> u64 {
        42
    }
}

#[tokio::test]
async fn a_forwarded_write_loses_the_time_that_it_has_waited_in_the_socket() {
    use futures::StreamExt;
    let address = serve(local("c", 2, None), Arc::new(Stalling)).await;
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let mut out = bytes::BytesMut::new();
    let hello = local("c", 1, None).hello(Class::LargeRows);
    codec::write(&Head::Hello(hello), &Body::from_iter([Bytes::from_static(&[8])]), &mut out);
    let write = PeerRequest::Write { level: types::Consistency::One, as_stand_in: false };
    for (id, request) in (1..).zip([READ; 32].into_iter().chain([write])) {
        let head = Head::Request { id, epoch: 0, wait_ms: 100, request };
        codec::write(&head, &Body::new(), &mut out);
    }
    stream.write_all(&out).await.unwrap();
    let decoder = codec::FrameDecoder { bytes_max: 1 << 20 };
    let mut frames = tokio_util::codec::FramedRead::new(stream, decoder);
    let left_ms = loop {
        let frame = frames.next().await.unwrap().unwrap();
        if matches!(frame.head, Head::Answer { id: 33, .. }) {
            break frame.body;
        }
    };
    assert_eq!(left_ms, "0");
}
