//! The wall clocks of the other nodes, from handshakes and from `membership/clock_probes`.
//!
//! They give the skew gauge, and tell the write clock whether it is ahead of most members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ring::HostId;
use tokio::time::Instant;

use super::{Cluster, TRACKED_MAX};
use crate::clock::{Clock, ClockReading, HybridClock};
use crate::durations::micros;

/// How long a reading counts if its node is not live. A handshake precedes the first heartbeat.
const READING_AGE_MAX: Duration = Duration::from_secs(10);

/// The last reading of each peer's wall clock.
#[derive(Debug)]
pub struct Skews {
    cluster: Arc<Cluster>,
    clock: Arc<dyn Clock>,
    write_clock: Arc<HybridClock>,
    skew_warn: Duration,
    peers: Mutex<BTreeMap<HostId, PeerClock>>,
}

#[derive(Debug)]
struct PeerClock {
    reading: ClockReading,
    is_skewed: bool,
}

impl Skews {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        clock: Arc<dyn Clock>,
        write_clock: Arc<HybridClock>,
        skew_warn: Duration,
    ) -> Self {
        Self { cluster, clock, write_clock, skew_warn, peers: Mutex::default() }
    }

    /// Returns each peer's skew in microseconds. It is positive if the peer's clock is ahead.
    pub fn all(&self) -> BTreeMap<HostId, i64> {
        let now = self.clock.now();
        let own_us = self.clock.wall_us();
        let times = self.times_at(now).into_iter();
        times.map(|(host, wall_us)| (host, wall_us.saturating_sub(own_us))).collect()
    }

    /// Records a wall time that a peer has read between `asked` and now.
    pub(crate) fn note(&self, host: HostId, read_us: i64, asked: Instant) {
        let at = self.clock.now();
        let own_us = self.clock.wall_us();
        // The least skew that explains the response is taken, so that a delay looks like none.
        let latest_us = ClockReading { wall_us: read_us, at: asked }.wall_us_at(at);
        let wall_us = own_us.clamp(read_us, latest_us);
        let skew_us = wall_us.saturating_sub(own_us);
        let is_skewed = skew_us.unsigned_abs() > micros(self.skew_warn);
        let mut peers = self.peers.lock();
        if peers.len() >= TRACKED_MAX {
            let alive = self.cluster.alive();
            peers.retain(|host, _| alive.contains(host));
        }
        let before =
            peers.insert(host, PeerClock { reading: ClockReading { wall_us, at }, is_skewed });
        drop(peers);
        if is_skewed && !before.is_some_and(|it| it.is_skewed) {
            tracing::warn!(peer = %host, skew_us, "the clocks of two nodes differ");
        }
        self.write_clock.note_majority(self.majority_at(at));
    }

    /// Returns the earliest time that enough peers do not exceed to form a majority with this node.
    /// A lone node has no such time.
    fn majority_at(&self, at: Instant) -> Option<ClockReading> {
        let members = &self.cluster.snapshot()?.value.members;
        let known = self.times_at(at);
        let mut times: Vec<_> =
            members.iter().filter_map(|it| known.get(&it.host).copied()).collect();
        times.sort_unstable();
        let wall_us = *times.get((members.len() / 2).checked_sub(1)?)?;
        Some(ClockReading { wall_us, at })
    }

    fn times_at(&self, now: Instant) -> BTreeMap<HostId, i64> {
        let alive = self.cluster.alive();
        let is_recent = |peer: &PeerClock| now < peer.reading.at + READING_AGE_MAX;
        let peers = self.peers.lock();
        let current = peers.iter().filter(|(host, peer)| alive.contains(*host) || is_recent(peer));
        current.map(|(host, peer)| (*host, peer.reading.wall_us_at(now))).collect()
    }
}

#[cfg(test)]
mod tests {
    use schema::testing::{after, formed, member};
    use schema::{MetadataChange, Snapshot};

    use super::*;
    use crate::clock::ManualClock;

    const HOUR_US: i64 = 3_600_000_000;

    /// The first of five members, whose write clock is an hour ahead.
    fn skews() -> (Arc<ManualClock>, Skews) {
        let cluster = Arc::new(Cluster::new(member(1).host));
        let joins = [4, 5].map(|node| MetadataChange::Join(member(node)));
        cluster.install(Snapshot::new(after(formed(), &joins)).unwrap());
        let clock = Arc::new(ManualClock::default());
        let write_clock = Arc::new(HybridClock::new(clock.clone(), HOUR_US, HOUR_US));
        (clock.clone(), Skews::new(cluster, clock, write_clock, Duration::from_secs(1)))
    }

    #[test]
    fn the_write_clock_returns_when_most_members_are_behind_it() {
        let (clock, skews) = skews();
        for (node, wall_us, returns) in
            [(2, 0, false), (9, 0, false), (3, HOUR_US, false), (4, 0, true)]
        {
            skews.note(member(node).host, wall_us, clock.now());
            assert_eq!(skews.write_clock.tick_us() < HOUR_US, returns, "node {node}");
        }
    }

    #[test]
    fn a_step_is_a_skew_but_a_slow_response_or_a_node_that_is_down_is_not() {
        let (clock, skews) = skews();
        let peer = member(2).host;
        let asked = clock.now();
        clock.advance(Duration::from_secs(1));
        skews.note(peer, 100, asked);
        clock.advance(Duration::from_secs(1));
        assert_eq!(skews.all()[&peer], 0);
        clock.set_wall_us(clock.wall_us() + HOUR_US);
        assert_eq!(skews.all()[&peer], -HOUR_US);
        clock.advance(READING_AGE_MAX);
        assert!(skews.all().is_empty());
    }
}
