//! Tracks the read latency of other nodes, to rank replicas and to time speculative retries. The
//! ranking corresponds to Cassandra's dynamic snitch.
//!
//! Each peer has one histogram for each kind of read. The counts are halved every few seconds, so
//! recent samples weigh most and old ones disappear. A peer with outstanding requests is
//! at least as slow as the time for which it has not responded.
//!
//! ```text
//! 1 ms, 1.2 ms     equally fast: the two peers share the reads
//! 1 ms, 300 ms     the slow peer is ranked last, and is probed with an occasional read
//! ```
//!
//! Invariants:
//! - A slow peer gets few reads but is never excluded. After a brief slowdown it gets its share
//!   again within seconds.
//! - Speculative retries that a latency percentile triggers are a bounded fraction of all reads.
//!   (`read/drive/speculation` exempts reads that have waited for a tenth of their timeout.)
//!
//! This module reads no clock; callers pass the time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use ring::{HOSTS_INLINE, HostId};
use schema::{Percentile, SpeculativeRetry};
use smallvec::SmallVec;

use crate::coord::read::gather::Hosts;
use crate::counter::Counter;
use crate::durations::{BUCKETS, bucket_of, end_of, micros};

/// The half-life of a latency sample.
const HALF_LIFE: Duration = Duration::from_secs(5);

/// The minimum number of samples for a percentile.
const ANSWERS_MIN: u32 = 20;

/// A peer that has had no request for this long is ranked first once, as a probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// A peer is slow if its latency exceeds twice that of the fastest peer plus this margin.
const SLACK: Duration = Duration::from_millis(2);

/// The minimum delay before a speculative retry, which is the timer resolution.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(1);

/// The percentile by which peers are ranked.
const TYPICAL: Percentile = Percentile::of(90);

/// The retry budget grows by one speculative request per this many reads.
const READS_PER_RETRY: i64 = 10;

/// The capacity of the retry budget, which is the largest burst of speculative requests.
const SPARES_MAX: i64 = 100;

/// The maximum number of tracked peers.
const PEERS_MAX: usize = 4_096;

/// The latency class of a read request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// One row.
    Row,
    /// A range of rows, which takes longer.
    Range,
    /// A search of an index.
    Search,
}

impl Kind {
    /// Whether an outstanding request counts as the peer's silence. A search takes long even on a
    /// healthy peer, and would move point reads away from it.
    pub(in crate::coord) fn affects_ranking(self) -> bool {
        self != Self::Search
    }
}

/// The read latencies of all peers, and the budget for speculative retries.
#[derive(Debug)]
pub struct Latencies {
    peers: ArcSwap<BTreeMap<HostId, Arc<Mutex<Peer>>>>,
    /// A token bucket. Each read adds one token, and a speculative request costs [`READS_PER_RETRY`].
    budget: AtomicI64,
    /// The number of speculative requests sent.
    pub spares: Counter,
    /// The number of speculative requests whose response arrived before their read finished.
    pub spares_won: Counter,
}

#[derive(Debug)]
struct Peer {
    asked_at: Instant,
    /// The number of outstanding requests.
    open: u32,
    /// The time of the last response, or of the first request after an idle period.
    silent_since: Instant,
    /// One histogram for each [`Kind`].
    latencies: [Histogram; 3],
}

/// What a ranking needs of a peer. Most reads rank their replicas, so each is locked only once.
#[derive(Default)]
struct Speed {
    typical: Option<Duration>,
    /// How long it has had outstanding requests without responding.
    silence: Duration,
    is_due_for_probe: bool,
}

impl Speed {
    /// Returns the latency of a slow peer, or zero if it is about as fast as `best`.
    fn slowness(&self, best: Duration) -> Duration {
        let took = self.typical.unwrap_or_default().max(self.silence);
        if took > 2 * best + SLACK { took } else { Duration::ZERO }
    }
}

impl Peer {
    fn new(now: Instant) -> Self {
        let latencies = std::array::from_fn(|_| Histogram::new(now));
        Self { asked_at: now, open: 0, silent_since: now, latencies }
    }

    fn ask(&mut self, now: Instant) {
        self.asked_at = now;
        if self.open == 0 {
            self.silent_since = now;
        }
        self.open = self.open.saturating_add(1);
    }

    fn answer(&mut self, now: Instant) {
        self.open = self.open.saturating_sub(1);
        self.silent_since = now;
    }

    fn speed(&mut self, now: Instant) -> Speed {
        let silence = now.saturating_duration_since(self.silent_since);
        Speed {
            typical: self.of(Kind::Row).percentile(TYPICAL, now),
            silence: if self.open == 0 { Duration::ZERO } else { silence },
            is_due_for_probe: now.saturating_duration_since(self.asked_at) >= PROBE_INTERVAL,
        }
    }

    fn of(&mut self, kind: Kind) -> &mut Histogram {
        &mut self.latencies[kind as usize]
    }
}

impl Default for Latencies {
    fn default() -> Self {
        Self {
            peers: ArcSwap::default(),
            budget: AtomicI64::new(SPARES_MAX * READS_PER_RETRY),
            spares: Counter::default(),
            spares_won: Counter::default(),
        }
    }
}

impl Latencies {
    /// Records that a request is sent to a peer.
    pub fn note_asked(&self, host: HostId, now: Instant) {
        self.with(host, now, |peer| peer.ask(now));
    }

    /// Records that a request got its response, or failed, after `took`.
    pub fn note(&self, host: HostId, kind: Kind, took: Duration, now: Instant) {
        self.with(host, now, |peer| {
            if kind.affects_ranking() {
                peer.answer(now);
            }
            peer.of(kind).note(took, now);
        });
    }

    /// Records a refusal. It ends a request but adds no latency sample.
    pub fn note_refused(&self, host: HostId, now: Instant) {
        self.with(host, now, |peer| peer.answer(now));
    }

    /// Moves the slow hosts behind the fast ones, which keep their order. A host that is due for a
    /// probe moves to the front.
    pub fn fast_first(&self, hosts: &mut [HostId], now: Instant) {
        if hosts.len() > 1 {
            self.rank(hosts, now);
        }
    }

    /// Like [`Self::fast_first`]. Also returns the hosts that are not slow, or all of them if every
    /// one is slow.
    pub fn rank(&self, hosts: &mut [HostId], now: Instant) -> Hosts {
        let peers = self.peers.load();
        let speed_of =
            |host| peers.get(&host).map(|peer| peer.lock().speed(now)).unwrap_or_default();
        let mut speeds: SmallVec<[(HostId, Speed); HOSTS_INLINE]> =
            hosts.iter().map(|host| (*host, speed_of(*host))).collect();
        let best = speeds.iter().filter_map(|(_, speed)| speed.typical).min().unwrap_or_default();
        let fast = speeds.iter().filter(|(_, speed)| speed.slowness(best).is_zero());
        let mut fast: Hosts = fast.map(|(host, _)| *host).collect();
        if fast.is_empty() {
            fast.extend_from_slice(hosts);
        }
        speeds.sort_by_key(|(_, speed)| speed.slowness(best));
        // If it were merely ranked among the fast hosts, it would be probed only by chance.
        if let Some(at) = speeds.iter().position(|(_, speed)| speed.is_due_for_probe) {
            speeds[..=at].rotate_right(1);
        }
        for (place, (host, _)) in hosts.iter_mut().zip(&speeds) {
            *place = *host;
        }
        fast
    }

    /// Returns how long a read waits for these peers before a speculative retry, or `None` if the
    /// table disables it.
    ///
    /// `usual` is the upper limit of a percentile delay, and its value while there are too few
    /// samples.
    pub fn retry_delay(
        &self,
        retry: SpeculativeRetry,
        hosts: &[HostId],
        kind: Kind,
        usual: Duration,
        now: Instant,
    ) -> Option<Duration> {
        match retry {
            SpeculativeRetry::Never => None,
            SpeculativeRetry::Always => Some(Duration::ZERO),
            SpeculativeRetry::After { ms } => Some(Duration::from_millis(ms.into())),
            SpeculativeRetry::Percentile(part) => {
                // Use the fastest peer's percentile. A higher one may belong to a peer that is
                // itself slow, which is just when a retry helps.
                let known = hosts.iter().filter_map(|host| self.percentile(*host, kind, part, now));
                Some(
                    known.min().unwrap_or(usual).clamp(RETRY_DELAY_MIN, usual.max(RETRY_DELAY_MIN)),
                )
            }
        }
    }

    /// Adds one read's token to the retry budget.
    pub fn refill(&self) {
        let full = SPARES_MAX * READS_PER_RETRY;
        if self.budget.load(Ordering::Relaxed) < full {
            self.budget.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Takes one speculative request from the budget. Returns `false` if it is used up.
    pub fn try_acquire(&self) -> bool {
        let paid = |budget: i64| (budget >= READS_PER_RETRY).then_some(budget - READS_PER_RETRY);
        self.budget.fetch_update(Ordering::Relaxed, Ordering::Relaxed, paid).is_ok()
    }

    /// Returns a percentile of a peer's latency, or `None` if there are too few samples.
    fn percentile(
        &self,
        host: HostId,
        kind: Kind,
        part: Percentile,
        now: Instant,
    ) -> Option<Duration> {
        let peers = self.peers.load();
        peers.get(&host)?.lock().of(kind).percentile(part, now)
    }

    fn with(&self, host: HostId, now: Instant, act: impl FnOnce(&mut Peer)) {
        if let Some(peer) = self.peers.load().get(&host) {
            return act(&mut peer.lock());
        }
        self.peers.rcu(|peers| {
            let mut peers = BTreeMap::clone(peers);
            if peers.len() < PEERS_MAX {
                peers.entry(host).or_insert_with(|| Arc::new(Mutex::new(Peer::new(now))));
            }
            peers
        });
        if let Some(peer) = self.peers.load().get(&host) {
            act(&mut peer.lock());
        }
    }
}

/// A latency histogram whose counts decay, with the buckets of [`crate::durations`].
#[derive(Debug)]
struct Histogram {
    counts: [u32; BUCKETS],
    total: u32,
    halved_at: Instant,
    /// The last two computed percentiles and their times. Every read needs them, and they change
    /// slowly.
    known: [Option<(Percentile, Instant, Option<Duration>)>; 2],
}

/// How long a computed percentile is reused.
const KNOWN_FOR: Duration = Duration::from_millis(20);

/// All latencies below this count as equal.
const RESOLUTION_US: u64 = 64;

impl Histogram {
    fn new(now: Instant) -> Self {
        Self { counts: [0; BUCKETS], total: 0, halved_at: now, known: [None; 2] }
    }

    fn note(&mut self, took: Duration, now: Instant) {
        self.forget(now);
        let count = &mut self.counts[bucket_of(micros(took).max(RESOLUTION_US - 1))];
        *count = count.saturating_add(1);
        self.total = self.total.saturating_add(1);
    }

    fn percentile(&mut self, part: Percentile, now: Instant) -> Option<Duration> {
        let is_good = |known: &&(Percentile, Instant, Option<Duration>)| {
            known.0 == part && now.saturating_duration_since(known.1) < KNOWN_FOR
        };
        if let Some((_, _, took)) = self.known.iter().flatten().find(is_good) {
            return *took;
        }
        let took = self.compute(part, now);
        self.known.rotate_right(1);
        self.known[0] = Some((part, now, took));
        took
    }

    fn compute(&mut self, part: Percentile, now: Instant) -> Option<Duration> {
        self.forget(now);
        if self.total < ANSWERS_MIN {
            return None;
        }
        let mut below = part.below(self.total.into());
        for (bucket, count) in self.counts.iter().enumerate() {
            match below.checked_sub(u64::from(*count)) {
                Some(rest) => below = rest,
                None => return Some(end_of(bucket)),
            }
        }
        Some(end_of(BUCKETS - 1))
    }

    /// Halves the counts once for each half-life that has passed.
    fn forget(&mut self, now: Instant) {
        let halvings = now.saturating_duration_since(self.halved_at).as_millis();
        let halvings = u32::try_from(halvings / HALF_LIFE.as_millis()).unwrap_or(u32::MAX);
        if halvings == 0 {
            return;
        }
        for count in &mut self.counts {
            *count = count.checked_shr(halvings).unwrap_or(0);
        }
        self.total = self.counts.iter().fold(0, |total, count| total.saturating_add(*count));
        self.halved_at += HALF_LIFE * halvings;
    }
}

#[cfg(test)]
mod tests;
