//! Decides which ring partitions are visited for their garbage, and reports the backlog.
//!
//! ```text
//! every few seconds   where an eighth of the rows has expired, or has a ripe confirmation
//! every round         where tombstones count towards that eighth too
//! once                after a move or a change of the table, to learn what is there (`counts`)
//! ```
//!
//! A table without deletes and TTLs is otherwise read only by the daily pass. The visits take a tenth
//! of a core. They do not pause where half of the rows are dead. If that is so in a whole table, and
//! they never catch up, the writes that create its garbage are slowed down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use schema::{Snapshot, TableId};
use tokio::time::sleep_until;

use super::counts::Counts;
use crate::counter::Counter;
use crate::durations::signed_micros;
use crate::faults::plant;
use crate::membership::witness::Witness;
use crate::pacer::Pacer;
use crate::store::backlog::TablePartition;
use crate::upkeep::JobContext;
use crate::upkeep::steady_time::SteadyTime;

/// A value is dropped this long after its expiry at the earliest, to allow for clock skew.
pub(super) const GRACE_US: i64 = 2_000_000;

/// The longest time between two looks at the forecasts.
const TICK_MAX: Duration = Duration::from_secs(5);

/// The number of concurrent visits. Each waits for commits and for peers most of the time.
const VISITS_MAX: usize = 4;

/// The visits work for one part in this many of the time.
const VISITING_DIVISOR: u32 = 10;

/// A smaller table is never throttled.
const THROTTLED_ROWS_MIN: u64 = 20_000;

/// Throttled writes may create this many dead rows for each thousand that visits handle. It is less
/// than half, so that the backlog shrinks.
const ADMITTED_PER_1000: u128 = 450;

/// Purging is behind if a ring partition has been due for two rounds, and for at least this time.
const BEHIND_MIN: Duration = Duration::from_mins(1);

/// Purges tombstones, and drops expired values.
pub struct Reclaimer {
    pub(super) node: JobContext,
    /// Knows the places of the other members.
    pub(super) witness: Arc<Witness>,
    /// `gc.age`, the longest wait of any table.
    pub(super) age: Duration,
    pub(super) time: Mutex<SteadyTime>,
    counters: PurgeCounters,
    /// The dead rows that visits have processed since the last tick. A purge takes two visits.
    pub(super) handled: AtomicU64,
}

/// Purge counters, for metrics. They cover the ring partitions that this node visits.
#[derive(Debug, Default)]
pub struct PurgeCounters {
    /// Rounds started.
    pub rounds: Counter,
    /// Tombstones waiting for their second confirmation, as of the last visits.
    pub waiting: AtomicU64,
    /// Ring partitions that could not be confirmed in their last visit, for example because a member
    /// did not respond or keeps hints for them.
    pub blocked: AtomicU64,
    /// The estimated dead rows that wait for a visit.
    pub backlog: AtomicU64,
    /// The longest time for which a ring partition has been due, in seconds.
    pub overdue_s: AtomicU64,
}

impl Reclaimer {
    /// Creates the service. [`Self::run`] starts the work.
    pub fn new(node: JobContext, witness: Arc<Witness>, age: Duration) -> Self {
        let time = Mutex::new(SteadyTime::new(node.clock.as_ref()));
        let counters = PurgeCounters::default();
        Self { node, witness, age, time, counters, handled: AtomicU64::new(0) }
    }

    /// Returns the counters.
    pub fn counters(&self) -> &PurgeCounters {
        &self.counters
    }

    /// Describes the backlog for an operator, if purging is behind.
    pub fn problem(&self) -> Option<String> {
        let PurgeCounters { blocked, backlog, overdue_s, .. } = &self.counters;
        let [blocked, backlog, overdue_s] =
            [blocked, backlog, overdue_s].map(|it| it.load(Ordering::Relaxed));
        let overdue = Duration::from_secs(overdue_s);
        (overdue >= BEHIND_MIN.max(self.interval() * 2)).then(|| {
            let time = humantime::format_duration(overdue);
            let why = if blocked == 0 {
                String::new()
            } else {
                format!(
                    "; {blocked} ring partitions wait for a node that is down or has hints, or \
                     for the clocks to agree"
                )
            };
            format!(
                "purging is behind: about {backlog} dead rows have waited for up to {time}{why}"
            )
        })
    }

    /// Runs until the task is dropped.
    pub async fn run(&self) {
        let JobContext { clock, random, replica, faults, .. } = &self.node;
        let jittered = |pause: Duration| clock.now() + pause / 2 + random.up_to(pause);
        let pacer = Pacer::one_in(VISITING_DIVISOR);
        let mut tick = self.round_interval().min(TICK_MAX);
        let mut visits = FuturesUnordered::new();
        let mut counts = Counts::resume(&self.node, self.age);
        let mut due = Vec::new();
        let mut next_tick = jittered(tick);
        let mut next_round = jittered(self.interval());
        let mut aged_at = clock.now();
        let mut busy_since = None;
        loop {
            while visits.len() < VISITS_MAX
                && let Some(place) = due.pop()
            {
                visits.push(self.visit(place, &pacer, None));
            }
            busy_since.take_if(|_| visits.is_empty());
            tokio::select! {
                biased;
                () = sleep_until(next_tick) => next_tick = jittered(tick),
                Some(_) = visits.next() => continue,
            }
            plant!(faults, LoseJob, return);
            if clock.now() >= aged_at + tick.max(TICK_MAX / 10) {
                aged_at = clock.now();
                replica.age_recent_purges();
            }
            self.times();
            let Some(snapshot) = counts.follow().await else { continue };
            counts.save().await;
            let interval = self.round_interval();
            // A table may have got a shorter wait.
            (tick, next_round) =
                (interval.min(TICK_MAX), next_round.min(clock.now() + interval * 3 / 2));
            let is_round = clock.now() >= next_round;
            let urgent;
            (due, urgent) = self.due(&snapshot, is_round);
            let busy_for = busy_since.replace(clock.now()).map(|since| clock.now() - since);
            self.throttle(urgent, busy_for);
            if is_round {
                next_round = jittered(interval);
                self.counters.rounds.increment();
                self.problem().inspect(|problem| tracing::warn!(problem, "purging is behind"));
            }
        }
    }

    /// The mean time between rounds.
    pub(super) fn round_interval(&self) -> Duration {
        let cluster = &self.node.cluster;
        interval_of(cluster.snapshot().map_or(self.age, |it| it.shortest_wait(self.age)))
    }

    /// The mean time between rounds if no table has a shorter wait than `gc.age`.
    fn interval(&self) -> Duration {
        interval_of(self.age)
    }

    /// Returns the wall clock time, and the time at which values count as expired.
    pub(super) fn times(&self) -> (i64, i64) {
        let steady_us = self.time.lock().advance(self.node.clock.as_ref());
        let wall_us = self.node.clock.wall_us();
        (wall_us, steady_us.min(wall_us) - GRACE_US)
    }

    /// Limits the garbage of the `urgent` tables to what the visits have handled, if they have been
    /// busy since the last tick.
    fn throttle(&self, urgent: Vec<TableId>, busy_for: Option<Duration>) {
        let handled = self.handled.swap(0, Ordering::Relaxed);
        let throttle = self.node.replica.throttle();
        match busy_for {
            Some(time) if !urgent.is_empty() => {
                let rate = u128::from(handled) * ADMITTED_PER_1000 / time.as_millis().max(1);
                throttle.limit(urgent, u32::try_from(rate).unwrap_or(u32::MAX));
            }
            _ => throttle.relax(),
        }
    }

    /// Returns the places that are due, with the most urgent last, and the tables in which half of
    /// the rows are dead and could be purged. Updates the counters.
    fn due(&self, snapshot: &Snapshot, is_round: bool) -> (Vec<TablePartition>, Vec<TableId>) {
        let now = self.node.clock.wall_us();
        let age = signed_micros(self.age);
        let backlog = self.node.replica.commits().backlog();
        let places: Vec<_> = backlog.outlooks().keys().copied().collect();
        let is_fenced = self.node.replica.is_fenced();
        let mut due = Vec::new();
        let mut sums = [0; 3];
        let mut since = now;
        let mut tables = BTreeMap::<_, (u64, u64)>::new();
        for place in places {
            let is_led = self.replicas_of(snapshot, place).is_some();
            let mut outlooks = backlog.outlooks();
            let Some(outlook) = outlooks.get_mut(&place) else { continue };
            if !is_led {
                // This node does not learn what the visits of another one remove.
                outlook.due_since_us = None;
                outlook.is_overcounted |= !is_fenced;
                continue;
            }
            let forecast = &outlook.forecast;
            let at = now - GRACE_US;
            let dead = forecast.dead(at, true);
            if is_round && (forecast.is_due(at, age, true) || outlook.is_blocked) {
                outlook.scan_at_us = Some(now);
            }
            // A clock that was set back must not postpone a visit.
            let is_over =
                |at: i64| !(now + 1..=now + 2 * signed_micros(self.interval())).contains(&at);
            let is_due = outlook.scan_at_us.is_some_and(is_over) || forecast.is_due(at, age, false);
            if is_due && !outlook.is_visited && is_over(outlook.retry_at_us) {
                due.push((dead.saturating_mul(1_024) / forecast.rows.max(1), place));
            }
            if dead > 0 && (is_due || outlook.is_blocked) {
                since = since.min(*outlook.due_since_us.get_or_insert(now));
            }
            let (rows, purgeable) = tables.entry(TableId(place.0.table)).or_default();
            *rows += forecast.rows;
            *purgeable +=
                if is_due && !outlook.is_blocked && !outlook.is_overcounted { dead } else { 0 };
            let own = [outlook.waiting, outlook.is_blocked.into(), dead];
            sums = std::array::from_fn(|index| sums[index] + own[index]);
        }
        let PurgeCounters { waiting, blocked, backlog, overdue_s, .. } = &self.counters;
        for (counter, sum) in [waiting, blocked, backlog].into_iter().zip(sums) {
            counter.store(sum, Ordering::Relaxed);
        }
        overdue_s.store(now.abs_diff(since) / 1_000_000, Ordering::Relaxed);
        due.sort_unstable();
        tables.retain(|_, (rows, dead)| 2 * *dead >= THROTTLED_ROWS_MIN.max(*rows));
        (due.into_iter().map(|(_, place)| place).collect(), tables.into_keys().collect())
    }
}

/// A tenth of a wait, and at most an hour.
pub(super) fn interval_of(wait: Duration) -> Duration {
    (wait / 10).clamp(Duration::from_millis(100), Duration::from_hours(1))
}

#[cfg(test)]
mod tests;
