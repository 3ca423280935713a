//! Short operation ids, which let the stamps of LWW cells compress.
//!
//! An operation id only has to differ between statements with equal timestamps. Nearly all requests
//! can therefore have the same one:
//!
//! ```text
//! 40 bits, random per start | 8 bits, the count of earlier ids | 16 bits, the position in a batch
//!                           |         with this timestamp      |          (set by `plan`)
//! ```
//!
//! A timestamp's remainder selects a slot. The slot remembers only its highest timestamp, and how
//! many ids that has had. A lower timestamp gets no short id, so its request keeps the random one.
//!
//! Invariant: one start never issues the same timestamp and id twice.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use repair::cells::WriteStamp;

use crate::clock::Random;
use crate::faults::{Faults, plant};

/// A prime, so that timestamps in whole milliseconds use all slots. The slots take 512 KiB of the
/// memory that `config/sizes` leaves for what is not counted.
const SLOTS: u16 = 65_521;

const POSITION_BITS: u32 = 16;
const COUNT_BITS: u32 = 8;
const IDS_PER_TIMESTAMP: u64 = 1 << COUNT_BITS;

/// Issues the short operation ids of one start of a node.
#[derive(Debug)]
pub(super) struct OperationIds {
    /// The id with count and position 0.
    first: u64,
    /// Each slot has the quotient of its highest timestamp, and below it nine bits for the number
    /// of issued ids. A slot only grows. The first write to an LWW table allocates the slots.
    slots: OnceLock<Box<[AtomicU64]>>,
    faults: Faults,
}

impl OperationIds {
    pub(super) fn new(random: &Random, faults: Faults) -> Self {
        let first = random.next_u64() << (COUNT_BITS + POSITION_BITS);
        Self { first, slots: OnceLock::new(), faults }
    }

    /// Returns a new stamp with this timestamp. Returns `None` if the slot has had a higher
    /// timestamp, or if all ids of this one are taken.
    pub(super) fn issue(&self, timestamp: i64) -> Option<WriteStamp> {
        let slots = self.slots.get_or_init(|| (0..SLOTS).map(|_| AtomicU64::new(0)).collect());
        let unsigned = timestamp.abs_diff(i64::MIN);
        let slot = &slots[usize::try_from(unsigned % u64::from(SLOTS)).ok()?];
        let unused = (unsigned / u64::from(SLOTS)) << (COUNT_BITS + 1);
        let count_in = |state: u64| state.saturating_sub(unused);
        let take = |state: u64| {
            let count = count_in(state);
            (count < IDS_PER_TIMESTAMP).then(|| unused + count + 1)
        };
        let mut count = count_in(slot.fetch_update(Relaxed, Relaxed, take).ok()?);
        plant!(self.faults, RepeatOperationId, count = 0);
        Some(WriteStamp { timestamp, operation: self.first | (count << POSITION_BITS) })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    const NOW_US: i64 = 1_800_000_000_000_000;
    const ROUND_US: i64 = SLOTS as i64;

    fn start(seed: u64) -> OperationIds {
        OperationIds::new(&Random::seeded(seed), Faults::NONE)
    }

    fn count(ids: &OperationIds, timestamp: i64) -> Option<u64> {
        let stamp = ids.issue(timestamp)?;
        assert_eq!(stamp.timestamp, timestamp);
        assert_eq!(stamp.operation & !0xFF_0000, ids.first);
        Some((stamp.operation >> 16) & 0xFF)
    }

    /// Draws timestamps that often repeat and share slots, from clocks that rise and are skewed.
    fn skewed(seed: u64) -> impl Iterator<Item = i64> {
        let random = Random::seeded(seed);
        (0..20_000).map(move |step: i64| {
            let below = |bound| i64::try_from(random.below(bound)).unwrap();
            NOW_US + (step / 2_000 - below(2) * below(3)) * ROUND_US + below(4)
        })
    }

    #[test]
    fn rising_timestamps_have_one_id_that_differs_between_starts() {
        let ids = start(1);
        for step in 0..3 * ROUND_US {
            assert_eq!(count(&ids, NOW_US + step * 7), Some(0));
        }
        assert_eq!(ids.first & 0xFF_FFFF, 0);
        assert_ne!(ids.first, start(2).first);
    }

    #[test]
    fn a_timestamp_has_256_ids_and_none_after_a_higher_one_in_its_slot() {
        for timestamp in [i64::MIN, -ROUND_US, -1, 0, NOW_US, i64::MAX - 2 * ROUND_US] {
            let ids = start(1);
            for wanted in 0..256 {
                assert_eq!(count(&ids, timestamp), Some(wanted));
            }
            assert_eq!(count(&ids, timestamp), None);
            assert_eq!(count(&ids, timestamp + 2 * ROUND_US), Some(0));
            assert_eq!(count(&ids, timestamp + ROUND_US), None);
            assert_eq!(count(&ids, timestamp), None);
            assert_eq!(count(&ids, timestamp + 2 * ROUND_US), Some(1));
        }
    }

    #[test]
    fn clocks_in_whole_milliseconds_get_short_ids_although_they_are_a_minute_apart() {
        let ids = start(1);
        for now_ms in 0..70_000 {
            for skew_ms in [0, 0, -5, -60_000] {
                assert!(ids.issue(NOW_US + (now_ms + skew_ms) * 1_000).is_some(), "{now_ms}");
            }
        }
    }

    #[test]
    fn skewed_and_repeated_timestamps_get_the_counts_of_a_model() {
        let ids = start(1);
        let mut issued = BTreeMap::<i64, u64>::new();
        for timestamp in skewed(1) {
            let mut higher = issued.range(timestamp + 1..).map(|(other, _)| other - timestamp);
            let is_overtaken = higher.any(|ahead_us| ahead_us % ROUND_US == 0);
            let earlier = issued.entry(timestamp).or_default();
            let wanted = (!is_overtaken && *earlier < 256).then_some(*earlier);
            assert_eq!(count(&ids, timestamp), wanted);
            *earlier += 1;
        }
        assert!(issued.values().any(|requests| *requests > 256));
    }

    #[test]
    fn threads_never_get_the_same_stamp() {
        let ids = &start(1);
        let barrier = &std::sync::Barrier::new(4);
        let issue_all = |seed| {
            let timestamps: Vec<_> = skewed(seed).collect();
            let mut stamps = Vec::new();
            for chunk in timestamps.chunks(1_000) {
                barrier.wait();
                stamps.extend(chunk.iter().filter_map(|timestamp| ids.issue(*timestamp)));
            }
            stamps
        };
        let stamps: Vec<_> = std::thread::scope(|scope| {
            let threads = [1, 2, 3, 4].map(|seed| scope.spawn(move || issue_all(seed)));
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        assert!(stamps.len() >= 10 * 4 * 256, "{}", stamps.len());
        assert_eq!(stamps.iter().collect::<BTreeSet<_>>().len(), stamps.len());
    }
}
