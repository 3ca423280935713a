//! Finds the runs of deleted entries that slow searches down, and compacts them.
//!
//! RocksDB steps over a deleted key until a compaction drops it. An index that serves as a queue
//! gets such a *gap* before its first entry. Searches measure the gaps that they cross, so only the
//! ranges that are read get compacted, and a restart needs no stored state.

use std::cmp::Reverse;

use bytes::Bytes;
use parking_lot::Mutex;
use schema::{KeyRange, Order};
use tokio::sync::Notify;

use super::entry;
use crate::store::engine::{Engine, Family, RowSnapshot};

/// A shorter run of deleted keys costs less than reading the row of the next entry.
const GAP_KEYS_MIN: u64 = 8;

/// The gaps of a search count if they have this many keys together.
const SEARCH_KEYS_MIN: u64 = 256;

/// The number of gaps that are remembered, and the length of their bounds.
const GAPS_MAX: usize = 1_024;
const BOUND_BYTES_MAX: usize = 512;

/// Each step over a deleted key pays for compacting this many bytes.
const BYTES_PER_STEP: u64 = 256;

/// A compaction rewrites whole files on each level, so in a large store even a narrow range costs
/// about this much.
const COMPACTION_BYTES: u64 = 256 << 20;

/// In a small store it still costs a flush and its fsyncs.
const FLUSH_BYTES: u64 = 256 << 10;

/// Neighbouring gaps are compacted together up to this size.
const JOINED_BYTES_MAX: u64 = 32 << 20;

/// The gaps that the searches of one store have crossed.
#[derive(Debug, Default)]
pub struct Gaps {
    crossed: Mutex<Vec<Gap>>,
    added: Notify,
}

/// Measures the gaps of one walk over entries.
pub struct GapMeter<'a> {
    snapshot: &'a dyn RowSnapshot,
    /// The key at which the current step began, and the count of skipped keys then.
    position: Vec<u8>,
    skipped: u64,
    /// The bound towards which the walk moves.
    goal: Bytes,
    gaps: Vec<Gap>,
}

#[derive(Debug)]
struct Gap {
    start: Bytes,
    end: Bytes,
    /// How often searches have stepped over a deleted key in it.
    steps: u64,
}

impl Gaps {
    /// Waits until there may be work for [`Self::compact_worst`].
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Compacts the gap that has cost searches the most, if that is worthwhile. This is slow.
    pub fn compact_worst(&self, engine: &dyn Engine) {
        let crossed = std::mem::take(&mut *self.crossed.lock());
        let mut gaps = joined(crossed, engine);
        gaps.sort_by_key(|gap| Reverse(gap.steps));
        if gaps.len() > GAPS_MAX / 2 {
            gaps.truncate(GAPS_MAX / 2);
            // Gaps that are no longer crossed must not keep the new ones out.
            for gap in &mut gaps {
                gap.steps /= 2;
            }
        }
        let files = engine.maintenance();
        if let Some(worst) = gaps.first() {
            let range = KeyRange::between(worst.start.clone(), worst.end.clone());
            let bytes_min = files.bytes_of(Family::Derived, &entry::all()).min(COMPACTION_BYTES);
            let bytes = files.bytes_of(Family::Derived, &range).max(bytes_min).max(FLUSH_BYTES);
            if worst.steps.saturating_mul(BYTES_PER_STEP) >= bytes
                && engine.room().is_ok()
                && files.space().is_ok_and(|space| space.free_bytes / 2 > bytes)
            {
                files.compact_entries(&range);
                tracing::debug!(worst.steps, bytes, "compacted deleted index entries");
                gaps.remove(0);
                self.added.notify_one();
            }
        }
        self.crossed.lock().extend(gaps);
    }
}

impl<'a> GapMeter<'a> {
    /// Starts to measure a walk over `range`, which must have an end.
    pub fn new(snapshot: &'a dyn RowSnapshot, range: &KeyRange, order: Order) -> Self {
        let end = range.end().unwrap_or(range.start());
        let (origin, goal) = match order {
            Order::Forward => (range.start(), end),
            Order::Reverse => (end, range.start()),
        };
        Self {
            snapshot,
            position: origin.to_vec(),
            skipped: snapshot.skipped_keys(),
            goal: goal.clone(),
            gaps: Vec::new(),
        }
    }

    /// Records that the walk has reached `key`, or is about to seek it.
    pub fn move_to(&mut self, key: &[u8]) {
        let before = std::mem::replace(&mut self.skipped, self.snapshot.skipped_keys());
        let steps = self.skipped.saturating_sub(before);
        if steps >= GAP_KEYS_MIN && self.gaps.len() < GAPS_MAX {
            let cut = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(BOUND_BYTES_MAX)]);
            let start = cut(key.min(self.position.as_slice()));
            let last = key.max(self.position.as_slice());
            let end = if last.len() > BOUND_BYTES_MAX {
                KeyRange::prefix(cut(last)).end().cloned()
            } else {
                Some(cut(last))
            };
            self.gaps.extend(end.map(|end| Gap { start, end, steps }));
        }
        key.clone_into(&mut self.position);
    }

    /// Ends the walk, and reports its gaps.
    pub fn finish(mut self, all: &Gaps) {
        let goal = self.goal.clone();
        self.move_to(&goal);
        if self.gaps.iter().map(|gap| gap.steps).sum::<u64>() < SEARCH_KEYS_MIN {
            return;
        }
        let mut crossed = all.crossed.lock();
        self.gaps.truncate(GAPS_MAX.saturating_sub(crossed.len()));
        crossed.append(&mut self.gaps);
        all.added.notify_one();
    }
}

/// Joins the gaps that overlap, or are close enough to share files.
fn joined(mut gaps: Vec<Gap>, engine: &dyn Engine) -> Vec<Gap> {
    gaps.sort_by(|one, other| one.start.cmp(&other.start));
    gaps.dedup_by(|next, last| {
        let both = KeyRange::between(last.start.clone(), next.end.clone());
        let joins = next.start <= last.end
            || engine.maintenance().bytes_of(Family::Derived, &both) <= JOINED_BYTES_MAX;
        if joins {
            last.end = last.end.clone().max(next.end.clone());
            last.steps += next.steps;
        }
        joins
    });
    gaps
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use schema::IndexId;

    use super::*;
    use crate::fixture::open_rocks;
    use crate::store::engine::{Batch, Durability, Tier};

    #[test]
    fn a_long_gap_is_compacted_after_a_walk_has_crossed_it() {
        let key = |job: u32| entry::key_of_view(IndexId(1), Some(&job.to_be_bytes()), &[]);
        let range = entry::range(IndexId(1));
        for (deleted, order, left) in [
            (0..2_000_u32, Order::Forward, 0),
            (0..2_000, Order::Reverse, 0),
            (1_000..3_000, Order::Forward, 0),
            (500..1_000, Order::Forward, 500),
        ] {
            let (_folder, engine) = open_rocks();
            let mut batch = Batch::default();
            (0..3_000).for_each(|job| batch.put(Family::Derived, key(job), Bytes::new()));
            engine.commit(&batch, Durability::Unsynced).unwrap();
            engine.flush().unwrap();
            let mut batch = Batch::default();
            deleted.clone().for_each(|job| batch.delete(Family::Derived, key(job)));
            engine.commit(&batch, Durability::Unsynced).unwrap();
            let gaps = Gaps::default();
            let walk = || {
                let snapshot = engine.snapshot(Tier::Disk).unwrap();
                let before = snapshot.skipped_keys();
                let mut meter = GapMeter::new(snapshot.as_ref(), &range, order);
                let mut entries = 0;
                let walked = snapshot.scan_derived(&range, order, &mut |key, _| {
                    meter.move_to(key);
                    entries += 1;
                    ControlFlow::Continue(())
                });
                meter.finish(&gaps);
                assert_eq!((walked, entries), (Ok(()), 3_000 - deleted.len()));
                snapshot.skipped_keys() - before
            };
            assert_eq!(walk(), deleted.len() as u64);
            gaps.compact_worst(&engine);
            assert_eq!(walk(), left);
        }
    }
}
