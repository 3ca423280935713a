//! A durable upper bound on this node's write timestamps, which keeps its clock monotonic across
//! restarts.
//!
//! The bound is up to one lease in the future, and a write with such a timestamp would win against
//! later writes on other nodes. So a node starts at the bound only if the wall clock is behind the
//! time at which the bound was written. The cost is that a clock that was set back by less than a
//! lease is trusted, as another node's clock would be.
//!
//! Timestamps pass the bound while the disk cannot renew it. The bound falls when a clock that was
//! ahead has been corrected.
//!
//! The highest bound so far is announced to other nodes, once it is on disk as "told-bound". If a
//! store's record is below the bound that its peers remember, the store was rolled back.
//!
//! Invariant: the announced bound never falls, and a start does not raise it.
//!
//! ```text
//! local: "clock-bound"          -> version 1 (u8), Unix time in microseconds i64, crc32 u32
//!        "told-bound"           -> same layout: the bound that peers may know
//!        "peer-bound/" store id -> same layout: a peer store's bound, at most a minute behind
//! ```
//!
//! `node` calls [`boot`] and `upkeep` renews the bound. Times are passed in as arguments.

use bytes::Bytes;
use ring::StoreId;

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Batch, Durability, Engine, EngineError, Family};

const KEY: &str = "clock-bound";
const ANNOUNCED: &str = "told-bound";
const PEER: &[u8] = b"peer-bound/";

/// A peer's bound is written again only when it has risen by this many microseconds.
const PEER_STEP_US: i64 = 60_000_000;
const VERSION: u8 = 1;

/// The initial state of a hybrid clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockStart {
    /// The clock issues only timestamps above this.
    pub floor_us: i64,
    /// The bound on disk.
    pub bound_us: i64,
    /// The highest bound that may have been announced to peers.
    pub announced_us: i64,
}

/// Reads the bound and writes a new one, `lease_us` ahead of the first write timestamp. Runs before
/// the commit loop starts.
///
/// An unreadable record is logged and treated as missing, so the node relies on the wall clock.
///
/// # Errors
/// [`EngineError`]: the clock must not issue timestamps.
pub fn boot(engine: &dyn Engine, wall_us: i64, lease_us: i64) -> Result<ClockStart, EngineError> {
    let found = engine.get(Family::Local, KEY.as_bytes())?;
    let known = found.as_ref().map(|bytes| decode(bytes));
    if known == Some(None) {
        tracing::error!("the highest write time on disk cannot be read: relying on the wall clock");
    }
    let before_us = known.flatten().unwrap_or(i64::MIN);
    let was_set_back = wall_us < before_us.saturating_sub(lease_us);
    let floor_us = if was_set_back { before_us } else { before_us.min(wall_us) };
    let announced = engine.get(Family::Local, ANNOUNCED.as_bytes())?;
    let announced_us = announced.map_or(before_us, |bytes| decode(&bytes).unwrap_or(i64::MIN));
    let bound_us = floor_us.max(wall_us).saturating_add(lease_us);
    let mut batch = Batch::default();
    batch.put(Family::Local, KEY, encode(bound_us));
    engine.commit(&batch, Durability::Synced)?;
    Ok(ClockStart { floor_us, bound_us, announced_us })
}

/// Returns the bound that the previous run has left, if any.
pub(in crate::store) fn own_bound(engine: &dyn Engine) -> Result<Option<i64>, EngineError> {
    Ok(engine.get(Family::Local, KEY.as_bytes())?.and_then(|bytes| decode(&bytes)))
}

/// Returns the highest recorded bound of another node's store, if any.
///
/// # Errors
/// The disk cannot be read.
pub fn peer_bound(engine: &dyn Engine, store: StoreId) -> Result<Option<i64>, EngineError> {
    Ok(engine.get(Family::Local, &peer_key(store))?.and_then(|bytes| decode(&bytes)))
}

/// Writes a new bound.
#[derive(Debug, Clone)]
pub struct RenewBound {
    /// The bound.
    pub bound_us: i64,
    /// The latest known bounds of other stores.
    pub others: Vec<(StoreId, i64)>,
}

impl Mutation for RenewBound {
    /// The store id and the bound to announce. `None` until a peer has confirmed the store.
    type Answer = Option<(StoreId, i64)>;

    fn size(&self) -> usize {
        (2 + self.others.len()) * (KEY.len() + RECORD_BYTES)
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let read = |key: &str| txn.get(Family::Local, key.as_bytes()).ok();
        // Without a record of its own, the announced bound is the one that is replaced here.
        let announced = read(ANNOUNCED)?.or(read(KEY)?);
        let mut announced_us = announced.and_then(|bytes| decode(&bytes)).unwrap_or(i64::MIN);
        if txn.is_confirmed() {
            announced_us = announced_us.max(self.bound_us);
        }
        txn.put(Family::Local, ANNOUNCED, encode(announced_us));
        txn.put(Family::Local, KEY, encode(self.bound_us));
        for (store, bound_us) in self.others {
            let key = peer_key(store);
            let kept = txn.get(Family::Local, &key).ok().flatten().and_then(|bytes| decode(&bytes));
            if kept.is_none_or(|kept| bound_us.saturating_sub(kept) >= PEER_STEP_US) {
                txn.put(Family::Local, key, encode(bound_us));
            }
        }
        txn.is_confirmed().then(|| (txn.store(), announced_us))
    }
}

fn peer_key(store: StoreId) -> Vec<u8> {
    [PEER, &store.0.to_be_bytes()].concat()
}

const RECORD_BYTES: usize = 1 + 8 + 4;

fn encode(bound_us: i64) -> Bytes {
    let mut bytes = Vec::with_capacity(RECORD_BYTES);
    bytes.push(VERSION);
    bytes.extend_from_slice(&bound_us.to_be_bytes());
    repair::seal(&mut bytes);
    bytes.into()
}

fn decode(bytes: &[u8]) -> Option<i64> {
    let content = repair::unseal(bytes).ok()?;
    let (&[VERSION], bound) = content.split_first_chunk()? else { return None };
    Some(i64::from_be_bytes(bound.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::clock::{Clock, ClockReading, HybridClock, LEASE_US, ManualClock};
    use crate::faults::Faults;
    use crate::fixture::{commit_synced, open_store};
    use crate::store::commit::Committer;
    use crate::store::simulated::MemoryDisk;

    const HOUR_US: i64 = 3_600_000_000;

    /// A node's clock and the store that holds its bound.
    struct Node {
        wall: Arc<ManualClock>,
        disk: MemoryDisk,
        clock: HybridClock,
        committer: Committer,
    }

    impl Node {
        fn start(wall: Arc<ManualClock>, disk: MemoryDisk) -> Self {
            let opened = open_store(&disk, 7);
            let start = boot(opened.engine.as_ref(), wall.wall_us(), LEASE_US).unwrap();
            let ticking: Arc<dyn Clock> = Arc::<ManualClock>::clone(&wall);
            let clock = HybridClock::new(ticking, start.floor_us, start.bound_us);
            let committer = Committer::new(opened, Faults::NONE).unwrap();
            Self { wall, disk, clock, committer }
        }

        /// Cuts the power and starts again.
        fn crash(self) -> Self {
            let Self { wall, disk, clock, committer } = self;
            drop((clock, committer));
            disk.crash(0);
            Self::start(wall, disk)
        }

        fn pass(&self, us: i64) {
            self.wall.set_wall_us(self.wall.wall_us() + us);
        }

        fn renew(&mut self) {
            if let Some(bound_us) = self.clock.wanted_bound_us() {
                self.committer.run(renewal(bound_us)).unwrap();
                self.clock.note_bound(bound_us);
            }
        }
    }

    fn renewal(bound_us: i64) -> RenewBound {
        RenewBound { bound_us, others: Vec::new() }
    }

    fn node(wall_us: i64) -> Node {
        let wall = Arc::new(ManualClock::default());
        wall.set_wall_us(wall_us);
        Node::start(wall, MemoryDisk::new())
    }

    #[test]
    fn timestamps_keep_rising_after_a_restart_with_the_clock_set_back_an_hour() {
        let mut node = node(10 * HOUR_US);
        assert_eq!(node.clock.tick_us(), 10 * HOUR_US);
        node.pass(LEASE_US / 2 + 1);
        node.renew();
        let last = node.clock.tick_us();
        node.pass(-HOUR_US);
        let mut node = node.crash();
        let next = node.clock.tick_us();
        assert!(next > last && next < last + 2 * LEASE_US, "{next} after {last}");
        let times: Vec<_> = (0..1_000).map(|_| node.clock.tick_us()).collect();
        assert!(next < times[0] && times.is_sorted_by(|one, other| one < other));
        node.renew();
        node.pass(2 * HOUR_US);
        node.renew();
        assert_eq!(node.clock.tick_us(), node.wall.wall_us(), "it follows the wall clock again");
    }

    #[test]
    fn timestamps_are_not_in_the_future_after_quick_restarts() {
        let mut node = node(HOUR_US);
        for _ in 0..100 {
            node = node.crash();
            node.pass(100_000);
            node.renew();
            assert_eq!(node.clock.tick_us(), node.wall.wall_us());
        }
    }

    #[test]
    fn a_correction_lowers_the_bound_but_not_the_announced_one() {
        let mut node = node(HOUR_US);
        node.pass(HOUR_US);
        node.renew();
        node.pass(-HOUR_US);
        let mut node = node.crash();
        assert!(node.clock.tick_us() > 2 * HOUR_US);
        node.clock.note_majority(Some(ClockReading { wall_us: HOUR_US, at: node.wall.now() }));
        node.renew();
        let mut node = node.crash();
        assert_eq!(node.clock.tick_us(), HOUR_US + 1);
        node.committer.confirm();
        let announced = node.committer.run(renewal(HOUR_US)).unwrap();
        assert_eq!(announced, Some((StoreId(7), 2 * HOUR_US + LEASE_US)));
    }

    #[test]
    fn any_flipped_bit_is_detected_and_the_bound_counts_as_missing() {
        let bytes = encode(HOUR_US);
        assert_eq!(decode(&bytes), Some(HOUR_US));
        assert_eq!(bytes[..9], [1, 0, 0, 0, 0, 0xd6, 0x93, 0xa4, 0]);
        for bit in 0..bytes.len() * 8 {
            let mut spoilt = bytes.to_vec();
            spoilt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&spoilt), None);
        }
        assert_eq!(decode(&[]), None);
        let disk = MemoryDisk::new();
        commit_synced(&disk.open(), |batch| batch.put(Family::Local, KEY, &b"?"[..]));
        let start = boot(&disk.open(), 5, 10).unwrap();
        assert_eq!(start, ClockStart { floor_us: i64::MIN, bound_us: 15, announced_us: i64::MIN });
        let start = boot(&disk.open(), 4, 10).unwrap();
        assert_eq!(start, ClockStart { floor_us: 15, bound_us: 25, announced_us: 15 });
    }

    #[test]
    fn the_announced_bound_is_durable_and_unchanged_by_a_restart() {
        let disk = MemoryDisk::new();
        let start = || {
            let opened = open_store(&disk, 7);
            let start = boot(opened.engine.as_ref(), 0, LEASE_US).unwrap();
            (start.announced_us, Committer::new(opened, Faults::NONE).unwrap())
        };
        let (_, mut committer) = start();
        assert_eq!(committer.run(renewal(9_000_000)).unwrap(), Some((StoreId(7), 9_000_000)));
        for _ in 0..2 {
            let (announced_us, mut committer) = start();
            assert_eq!(announced_us, 9_000_000);
            assert_eq!(
                committer.run(renewal(99_000_000)).unwrap(),
                None,
                "the store is not confirmed"
            );
        }
        let (_, mut committer) = start();
        committer.confirm();
        assert_eq!(committer.run(renewal(99_000_000)).unwrap(), Some((StoreId(7), 99_000_000)));
        assert_eq!(start().0, 99_000_000);
    }

    #[test]
    fn stored_peer_bounds_lag_by_at_most_a_minute() {
        let disk = MemoryDisk::new();
        let opened = open_store(&disk, 7);
        let engine = Arc::clone(&opened.engine);
        let mut committer = Committer::new(opened, Faults::NONE).unwrap();
        let peer = StoreId(9);
        for (announced, kept) in
            [(5, 5), (PEER_STEP_US + 4, 5), (PEER_STEP_US + 5, PEER_STEP_US + 5)]
        {
            committer.run(RenewBound { bound_us: 1, others: vec![(peer, announced)] }).unwrap();
            assert_eq!(peer_bound(engine.as_ref(), peer), Ok(Some(kept)));
        }
        assert_eq!(peer_bound(engine.as_ref(), StoreId(10)), Ok(None));
    }

    /// Mixes ticks, clock jumps in both directions, late renewals, and crashes after a renewal.
    #[test]
    fn times_rise_unless_a_start_finds_the_wall_clock_set_back_by_less_than_a_lease() {
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let mut node = node(100 * HOUR_US);
            let mut last = i64::MIN;
            for _ in 0..300 {
                match random.next_u32() % 16 {
                    0 => {
                        node.renew();
                        node = node.crash();
                        let wall_us = node.wall.wall_us();
                        if last < wall_us + LEASE_US {
                            last = last.min(wall_us);
                        }
                    }
                    1 => node.pass(i64::from(random.next_u32()) - i64::from(random.next_u32())),
                    2..5 => node.renew(),
                    _ => {
                        node.pass(i64::from(random.next_u32() % 1_000_000));
                        let next = node.clock.tick_us();
                        assert!(next > last, "seed {seed}: {next} after {last}");
                        last = next;
                    }
                }
            }
        }
    }
}
