//! Tests of replica ranking and of the speculative retry delay.

use proptest::prelude::*;
use schema::testing::host;

use super::*;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[expect(clippy::disallowed_methods, reason = "the test needs a start time")]
fn start() -> Instant {
    Instant::now()
}

/// Peers with 100 samples each. `took` pairs a peer with its latency in milliseconds.
fn peers(took: &[(u128, u64)], now: Instant) -> Latencies {
    let latencies = Latencies::default();
    for (number, took) in took {
        answer(&latencies, *number, ms(*took), 100, now);
    }
    latencies
}

/// Records `times` requests to a peer, and their responses.
fn answer(latencies: &Latencies, number: u128, took: Duration, times: usize, now: Instant) {
    for _ in 0..times {
        latencies.note_asked(host(number), now);
        latencies.note(host(number), Kind::Row, took, now);
    }
}

fn order(latencies: &Latencies, numbers: &[u128], now: Instant) -> Vec<u128> {
    let mut hosts: Vec<_> = numbers.iter().copied().map(host).collect();
    latencies.fast_first(&mut hosts, now);
    hosts.iter().map(|host| host.0.as_u128()).collect()
}

const P99: SpeculativeRetry = SpeculativeRetry::DEFAULT;

#[test]
fn a_slow_peer_comes_last_and_equal_peers_keep_their_order() {
    let now = start();
    let latencies = peers(&[(1, 300), (2, 2), (3, 1)], now);
    assert_eq!(order(&latencies, &[1, 2, 3], now), [2, 3, 1]);
    assert_eq!(order(&latencies, &[3, 1, 2], now), [3, 2, 1]);
    assert_eq!(order(&latencies, &[1, 3], now), [3, 1]);
    // A peer without samples counts as fast.
    assert_eq!(order(&latencies, &[9, 1, 2], now), [9, 2, 1]);
    assert_eq!(order(&Latencies::default(), &[3, 1, 2], now), [3, 1, 2]);
}

#[test]
fn an_unresponsive_peer_counts_as_slow_before_it_responds() {
    let now = start();
    let latencies = peers(&[(1, 1), (2, 1)], now);
    latencies.note_asked(host(1), now);
    assert_eq!(order(&latencies, &[1, 2], now + ms(2)), [1, 2]);
    assert_eq!(order(&latencies, &[1, 2], now + ms(10)), [2, 1]);
    latencies.note_asked(host(1), now + ms(10));
    latencies.note_refused(host(1), now + ms(11));
    assert_eq!(order(&latencies, &[1, 2], now + ms(12)), [1, 2], "it has just responded");
    latencies.note_refused(host(1), now + ms(20));
    assert_eq!(order(&latencies, &[1, 2], now + ms(100)), [1, 2], "no request is outstanding");
}

#[test]
fn a_slow_peer_is_probed_periodically() {
    let now = start();
    let latencies = peers(&[(1, 300), (2, 1)], now);
    let later = now + PROBE_INTERVAL;
    answer(&latencies, 2, ms(1), 100, later);
    assert_eq!(order(&latencies, &[2, 1], later), [1, 2], "it is due for a probe");
    latencies.note_asked(host(1), later);
    assert_eq!(order(&latencies, &[2, 1], later), [2, 1]);
}

#[test]
fn a_probed_peer_is_not_fast_and_some_peer_always_is() {
    let now = start();
    let latencies = peers(&[(1, 300), (2, 1)], now);
    let later = now + PROBE_INTERVAL;
    answer(&latencies, 2, ms(1), 100, later);
    let mut hosts = [host(2), host(1)];
    assert_eq!(latencies.rank(&mut hosts, later)[..], [host(2)]);
    assert_eq!(hosts, [host(1), host(2)]);
    latencies.note_asked(host(2), later);
    assert_eq!(latencies.rank(&mut hosts, later + ms(50))[..], [host(1), host(2)]);
}

#[test]
fn a_recovered_peer_counts_as_fast_again() {
    let now = start();
    let latencies = peers(&[(1, 300), (2, 1)], now);
    let later = now + 4 * HALF_LIFE;
    for number in [1, 2] {
        answer(&latencies, number, ms(1), 60, later);
    }
    assert_eq!(order(&latencies, &[1, 2], later), [1, 2]);
}

#[test]
fn the_retry_delay_is_the_percentile_of_the_fastest_peer() {
    let now = start();
    let latencies = peers(&[(1, 300), (2, 4)], now);
    let retry_delay = |retry, numbers: &[u128], kind| {
        let hosts: Vec<_> = numbers.iter().copied().map(host).collect();
        latencies.retry_delay(retry, &hosts, kind, ms(500), now)
    };
    let waits = retry_delay(P99, &[1, 2], Kind::Row).unwrap();
    assert!(ms(4) < waits && waits < ms(6), "{waits:?}");
    let waits = retry_delay(P99, &[1], Kind::Row).unwrap();
    assert!(ms(300) < waits && waits < ms(450), "{waits:?}");
    assert_eq!(retry_delay(P99, &[9], Kind::Row), Some(ms(500)), "no samples");
    assert_eq!(retry_delay(P99, &[2], Kind::Range), Some(ms(500)), "no range samples");
    assert_eq!(retry_delay(SpeculativeRetry::Never, &[2], Kind::Row), None);
    assert_eq!(retry_delay(SpeculativeRetry::Always, &[2], Kind::Row), Some(ms(0)));
    let after = SpeculativeRetry::After { ms: 50 };
    assert_eq!(retry_delay(after, &[2], Kind::Row), Some(ms(50)));
}

#[test]
fn speculative_requests_are_limited_to_a_fraction_of_the_reads() {
    let latencies = Latencies::default();
    let sent = |reads: usize| {
        (0..reads).filter(|_| {
            latencies.refill();
            latencies.try_acquire()
        })
    };
    let at_once = sent(1_000).count();
    let then = sent(10_000).count();
    assert!((100..=210).contains(&at_once), "{at_once}");
    assert_eq!(then, 1_000);
}

#[test]
fn old_samples_decay() {
    let now = start();
    let mut histogram = Histogram::new(now);
    (0..1_000).for_each(|_| histogram.note(ms(300), now));
    assert!(histogram.percentile(Percentile::of(50), now + HALF_LIFE).is_some());
    assert_eq!(histogram.percentile(Percentile::of(50), now + 20 * HALF_LIFE), None);
    assert_eq!(histogram.percentile(Percentile::of(50), now + Duration::from_hours(9_000)), None);
}

proptest! {
    /// A sorted list is the oracle; buckets are a quarter of their octave wide.
    #[test]
    fn percentiles_are_those_of_a_sorted_list(
        took in prop::collection::vec(64_u64..33_000_000, 20..200),
        part in 0_u32..100,
    ) {
        let now = start();
        let mut histogram = Histogram::new(now);
        for us in &took {
            histogram.note(Duration::from_micros(*us), now);
        }
        let mut sorted = took.clone();
        sorted.sort_unstable();
        let exact = sorted[took.len() * part as usize / 100];
        let found = histogram.percentile(Percentile::of(part), now).unwrap().as_micros();
        let found = u64::try_from(found).unwrap();
        prop_assert!(exact < found && found <= exact + exact / 4 + 1, "{exact} {found}");
    }
}
