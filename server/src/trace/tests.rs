//! Tests of tracing. Those that check times use tokio's paused clock.

use std::time::Duration;

use uuid::Uuid;

use super::*;
use crate::clock::SystemClock;

/// Returns the runtime's clock, which tests can pause and advance.
fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock)
}

fn node(last: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, last], 7000))
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn limits() -> TraceLimits {
    TraceLimits { sessions_max: 3, bytes_max: 1 << 20, age_max: Duration::from_mins(1) }
}

fn begin(traces: &Traces, id: u128) -> Arc<TracedSession> {
    let clock = clock();
    let now = clock.now();
    traces.begin(Uuid::from_u128(id), Trace::begin(clock, node(1)), node(1), 5, now)
}

fn ids(traces: &Traces) -> Vec<u128> {
    traces.all(clock().now()).iter().map(|session| session.id.as_u128()).collect()
}

#[test]
fn an_untraced_request_formats_no_text() {
    let trace = Trace::default();
    trace.note(Component::Coord, || unreachable!("the request is not traced"));
    assert!(!trace.is_on());
    assert_eq!((trace.events(), trace.part(), trace.bytes()), (Vec::new(), None, 0));
    assert_eq!(size_of::<Trace>(), size_of::<usize>(), "a trace is one pointer");
}

#[tokio::test(start_paused = true)]
async fn peer_events_are_centered_between_request_and_response() {
    let trace = Trace::begin(clock(), node(1));
    tokio::time::advance(ms(10)).await;
    let asked_us = trace.elapsed_us();
    trace.note(Component::Coord, || "asking".to_owned());
    tokio::time::advance(ms(3)).await;
    let part = Trace::begin(clock(), node(2));
    tokio::time::advance(ms(4)).await;
    part.note(Component::Replica, || "reading".to_owned());
    let part = part.part().unwrap();
    tokio::time::advance(ms(3)).await;
    trace.absorb(&part, asked_us);
    trace.note(Component::Coord, || "heard".to_owned());
    let activities: Vec<_> = trace
        .events()
        .into_iter()
        .map(|event| (event.at_us, event.source, event.source_elapsed_us, event.activity))
        .collect();
    assert_eq!(
        activities,
        [
            (10_000, node(1), 10_000, "asking".to_owned()),
            (17_000, node(2), 4_000, "reading".to_owned()),
            (20_000, node(1), 20_000, "heard".to_owned()),
        ]
    );
}

#[test]
fn a_malformed_part_is_ignored() {
    let trace = Trace::begin(clock(), node(1));
    trace.absorb(&[255; 7], 0);
    assert_eq!(trace.events(), []);
}

#[test]
fn events_and_their_bytes_are_bounded_and_the_rest_is_counted() {
    let trace = Trace::begin(clock(), node(1));
    for step in 0..EVENTS_MAX + 5 {
        trace.note(Component::Coord, || format!("step {step}"));
    }
    let events = trace.events();
    assert_eq!(events.len(), EVENTS_MAX + 1);
    assert_eq!(events.last().unwrap().activity, "5 further events were not kept");
    let long = Trace::begin(clock(), node(1));
    for _ in 0..EVENTS_MAX {
        long.note(Component::Front, || "é".repeat(1 << 20));
    }
    assert!(long.bytes() <= EVENT_BYTES_MAX, "{}", long.bytes());
    assert!(long.events()[0].activity.len() < ACTIVITY_BYTES_MAX + 8);
}

#[test]
fn the_oldest_traces_are_evicted_first() {
    let traces = Traces::new(limits());
    for id in 1..=4 {
        begin(&traces, id);
    }
    assert_eq!(ids(&traces), [2, 3, 4]);
    let traces = Traces::new(TraceLimits { bytes_max: 100 << 10, ..limits() });
    for id in 1..=3 {
        let session = begin(&traces, id);
        for _ in 0..60 {
            session.trace.note(Component::Front, || "x".repeat(1 << 10));
        }
        traces.finish(&session, clock().now());
    }
    assert_eq!(ids(&traces), [3]);
}

#[tokio::test(start_paused = true)]
async fn a_trace_expires_after_the_maximum_age() {
    let traces = Traces::new(limits());
    begin(&traces, 1);
    tokio::time::advance(ms(59_000)).await;
    begin(&traces, 2);
    assert_eq!(ids(&traces), [1, 2]);
    tokio::time::advance(ms(2_000)).await;
    assert_eq!(ids(&traces), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_session_has_a_duration_when_its_client_is_answered() {
    let traces = Traces::new(limits());
    let session = begin(&traces, 7);
    let asked =
        TraceRequest { client: node(9).ip(), request: "QUERY".to_owned(), parameters: Vec::new() };
    session.note_asked(asked.clone());
    assert_eq!(session.show().duration_us, None);
    tokio::time::advance(ms(12)).await;
    traces.finish(&session, clock().now());
    session.trace.note(Component::Coord, || "late".to_owned());
    let shown = traces.find(Uuid::from_u128(7), clock().now()).unwrap().show();
    assert_eq!((shown.duration_us, shown.asked, shown.started_us), (Some(12_000), Some(asked), 5));
    assert_eq!(shown.events.len(), 1, "a late event is added");
    assert!(traces.find(Uuid::from_u128(8), clock().now()).is_none());
}

#[test]
fn a_trace_round_trips_and_garbage_decodes_to_none() {
    let traces = Traces::new(limits());
    let session = begin(&traces, 1);
    session.trace.note(Component::Replica, || "é".to_owned());
    traces.finish(&session, clock().now());
    let kept = session.show();
    assert_eq!(decode_trace(&encode_trace(&kept)), Some(kept));
    assert_eq!(decode_trace(&[]), None);
    assert_eq!(decode_trace(&[255; 9]), None);
}
