//! Counts by subject, since the subject's first request and for a sliding window.
//!
//! Each thread counts in its own shard. [`Tally::collect`] moves the counts of all shards to the
//! node's entries.
//!
//! Invariant: the shards and the entries are bounded. A full shard is moved and emptied. If the
//! entries are full, the tenth with the least recent load is evicted, so a long history protects no
//! entry from a new and expensive subject.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use schema::TableId;
use serde::{Deserialize, Serialize};
use thread_local::ThreadLocal;
use tokio::time::Instant;

use super::counts::Counts;
use crate::clock::Clock;

/// The number of subjects that a node keeps in one tally.
pub(super) const ENTRIES_MAX: usize = 5_000;

/// The number of subjects that a thread keeps in one tally.
const SHARD_ENTRIES_MAX: usize = 2_048;

/// Identifies a subject on this node. It is cheaper to make and to compare than the subject.
pub(super) type SubjectId = (u64, u64);

/// What is counted. It is the same on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Subject {
    Statement { text: Arc<str>, role: Arc<str> },
    Table(TableId),
    Key { table: TableId, token: i64, text: Arc<str> },
}

/// The requests of one subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Usage {
    /// When the counting began, in microseconds since the Unix epoch.
    pub(super) since_us: i64,
    pub(super) total: Counts,
    pub(super) recent: Counts,
}

/// Which requests are recent: those of the current slot of time, and of `slots` slots before it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    pub(super) slot_s: u64,
    pub(super) slots: u64,
    /// Whether a subject without recent requests stays until it is evicted.
    pub(super) keeps_idle: bool,
}

#[derive(Debug)]
pub(super) struct Tally {
    window: Window,
    clock: Arc<dyn Clock>,
    started: Instant,
    /// A shard is locked before the entries.
    shards: ThreadLocal<Shard>,
    entries: Mutex<BTreeMap<SubjectId, Entry>>,
}

/// The counts of one thread since the last collection. It shares no cache line with another shard.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(Mutex<Uncollected>);

type Uncollected = BTreeMap<SubjectId, (Subject, Counts)>;

#[derive(Debug)]
struct Entry {
    subject: Subject,
    since_us: i64,
    total: Counts,
    /// The recent counts with the numbers of their slots, oldest first.
    slots: VecDeque<(u64, Counts)>,
    /// The slot of the latest request.
    last_slot: u64,
}

impl Tally {
    pub(super) fn new(window: Window, clock: &Arc<dyn Clock>) -> Self {
        let (clock, started) = (Arc::clone(clock), clock.now());
        Self { window, clock, started, shards: ThreadLocal::new(), entries: Mutex::default() }
    }

    /// Lets `count` update the counts of a subject in this thread's shard.
    pub(super) fn note(
        &self,
        id: SubjectId,
        subject: impl FnOnce() -> Subject,
        count: impl FnOnce(&mut Counts),
    ) {
        let mut shard = self.shards.get_or_default().0.lock();
        if shard.len() >= SHARD_ENTRIES_MAX && !shard.contains_key(&id) {
            self.collect_shard(&mut shard);
            shard.clear();
        }
        count(&mut shard.entry(id).or_insert_with(|| (subject(), Counts::default())).1);
    }

    /// Moves the counts of all threads to the entries, and drops the slots that are too old.
    pub(super) fn collect(&self) {
        let oldest = self.slot().saturating_sub(self.window.slots);
        self.entries.lock().retain(|_, entry| {
            entry.slots.retain(|(slot, _)| *slot >= oldest);
            self.window.keeps_idle || !entry.slots.is_empty()
        });
        for shard in &self.shards {
            self.collect_shard(&mut shard.0.lock());
        }
    }

    /// Returns the current usage of the wanted subjects.
    pub(super) fn usage(&self, is_wanted: impl Fn(&Subject) -> bool) -> Vec<(Subject, Usage)> {
        self.collect();
        let usage = |entry: &Entry| {
            let mut recent = Counts::default();
            entry.slots.iter().for_each(|(_, counts)| recent.add(counts));
            let usage = Usage { since_us: entry.since_us, total: entry.total.clone(), recent };
            (entry.subject.clone(), usage)
        };
        self.entries.lock().values().filter(|it| is_wanted(&it.subject)).map(usage).collect()
    }

    /// Moves the counts of one thread. A subject stays in the shard for as long as it has requests.
    fn collect_shard(&self, shard: &mut Uncollected) {
        shard.retain(|_, (_, counts)| !counts.is_empty());
        let mut entries = self.entries.lock();
        let (slot, since_us) = (self.slot(), self.clock.wall_us());
        for (id, (subject, counts)) in shard {
            if entries.len() >= ENTRIES_MAX && !entries.contains_key(id) {
                evict(&mut entries);
            }
            let entry = entries.entry(*id).or_insert_with(|| Entry {
                subject: subject.clone(),
                since_us,
                total: Counts::default(),
                slots: VecDeque::new(),
                last_slot: slot,
            });
            entry.total.add(counts);
            entry.last_slot = slot;
            match entry.slots.back_mut() {
                Some((latest, sum)) if *latest == slot => sum.add(counts),
                _ => entry.slots.push_back((slot, counts.clone())),
            }
            counts.clear();
        }
    }

    fn slot(&self) -> u64 {
        self.clock.now().saturating_duration_since(self.started).as_secs() / self.window.slot_s
    }
}

/// Removes the tenth of the entries with the least recent load. Among equals, the one that has been
/// idle for longest goes first.
fn evict(entries: &mut BTreeMap<SubjectId, Entry>) {
    let rank = |(id, entry): (&SubjectId, &Entry)| {
        let loads = entry.slots.iter().map(|(_, counts)| counts.load());
        let load = loads.fold((0, 0), |sum, it| (it.0.saturating_add(sum.0), it.1 + sum.1));
        (load, entry.last_slot, *id)
    };
    let mut ranks: Vec<_> = entries.iter().map(rank).collect();
    let (least, ..) = ranks.select_nth_unstable(entries.len() / 10);
    for (.., id) in &*least {
        entries.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::clock::SystemClock;

    fn tally(keeps_idle: bool) -> Tally {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        Tally::new(Window { slot_s: 60, slots: 5, keeps_idle }, &clock)
    }

    fn note(tally: &Tally, number: u32, calls: u64, took_us: u64) {
        let (subject, more) = (Subject::Table(TableId(number)), Counts::of_reads(calls, took_us));
        tally.note((number.into(), 0), || subject, |counts| counts.add(&more));
    }

    /// Returns the total and the recent calls of a subject.
    fn calls(tally: &Tally, number: u32) -> Option<(u64, u64)> {
        let (_, usage) = tally.usage(|it| *it == Subject::Table(TableId(number))).pop()?;
        Some((usage.total.stats().calls, usage.recent.stats().calls))
    }

    #[tokio::test(start_paused = true)]
    async fn requests_leave_the_window_and_stay_in_the_total() {
        for (keeps_idle, at_last) in [(true, Some((7, 0))), (false, None)] {
            let tally = tally(keeps_idle);
            note(&tally, 1, 3, 10);
            assert_eq!(calls(&tally, 1), Some((3, 3)));
            tokio::time::sleep(Duration::from_mins(5)).await;
            note(&tally, 1, 4, 10);
            assert_eq!(calls(&tally, 1), Some((7, 7)));
            tokio::time::sleep(Duration::from_mins(1)).await;
            assert_eq!(calls(&tally, 1), Some((7, 4)));
            tokio::time::sleep(Duration::from_mins(5)).await;
            assert_eq!(calls(&tally, 1), at_last);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_slow_subject_survives_a_long_history_and_a_flood_of_others() {
        let tally = tally(true);
        (0..10_000).for_each(|number| note(&tally, number, 1, 1_000_000_000));
        tally.collect();
        tokio::time::sleep(Duration::from_hours(1)).await;
        tally.collect();
        note(&tally, 20_000, 2, 50_000);
        (100_000..200_000).for_each(|number| note(&tally, number, 1, 100));
        assert!(tally.shards.iter().all(|shard| shard.0.lock().len() <= SHARD_ENTRIES_MAX));
        assert!(tally.usage(|_| true).len() <= ENTRIES_MAX);
        assert_eq!(calls(&tally, 20_000), Some((2, 2)));
    }

    #[test]
    fn no_request_of_any_thread_is_lost_while_the_counts_are_collected() {
        let tally = tally(true);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..9_000).for_each(|call| note(&tally, call % 3_000, 1, 10)));
            }
            (0..20).for_each(|_| tally.collect());
        });
        let usage = tally.usage(|_| true);
        assert_eq!(usage.len(), 3_000);
        assert!(usage.iter().all(|(_, it)| it.total.stats().calls == 12));
    }
}
