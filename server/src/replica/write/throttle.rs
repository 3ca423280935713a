//! Slows down the writes that create garbage faster than this node removes it.
//!
//! `upkeep/reclaim/schedule` sets the rate, and the coordinator delays its clients' writes before
//! they have any effect. A replica delays nothing: it would fall behind and get hints, and hints
//! block purging.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use repair::version::{Change, ColumnChange, Expiry};
use schema::{PartitionWrite, ReplicaMutation, RowChange, TableId};
use tokio::time::Instant;

use crate::counter::Counter;
use crate::pacer::Pacer;
use crate::replica::IncomingRow;

/// The lowest rate, in rows a second.
const RATE_MIN: u32 = 200;

/// The rate grows by one part in this many for each period in which purging keeps up.
const GROWTH_DIVISOR: u64 = 16;

/// Writes may use the allowance of this much past time at once.
const BURST: Duration = Duration::from_millis(100);

/// The limit on the rows that expire or are deletions.
#[derive(Debug, Default)]
pub struct GarbageThrottle {
    is_on: AtomicBool,
    state: Mutex<State>,
    /// The writes that were delayed or refused.
    pub delayed: Counter,
}

#[derive(Debug, Default)]
struct State {
    tables: BTreeSet<TableId>,
    /// The limit in rows, if there is one.
    pacer: Option<Pacer>,
    /// Whether a write was delayed since the rate was last changed.
    has_delayed: bool,
}

impl GarbageThrottle {
    /// Limits these tables, in addition to those that are limited already.
    pub fn limit(&self, tables: impl IntoIterator<Item = TableId>, rows_per_second: u32) {
        let mut state = self.state.lock();
        state.tables.extend(tables);
        let rate = rows_per_second.max(RATE_MIN).into();
        state.pacer.get_or_insert_with(|| Pacer::new(rate, BURST)).rate = rate;
        state.has_delayed = false;
        self.is_on.store(true, Ordering::Relaxed);
    }

    /// Raises the rate, or ends the limit if it has not delayed a write since the last change.
    pub fn relax(&self) {
        let mut state = self.state.lock();
        if std::mem::take(&mut state.has_delayed)
            && let Some(pacer) = &mut state.pacer
        {
            pacer.rate = pacer.rate.saturating_add(pacer.rate / GROWTH_DIVISOR);
        } else {
            *state = State::default();
            self.is_on.store(false, Ordering::Relaxed);
        }
    }

    /// Returns how long a write must wait, or `None` if that is longer than `wait_max`.
    pub fn delay(
        &self,
        write: &PartitionWrite,
        now: Instant,
        wait_max: Duration,
    ) -> Option<Duration> {
        // The throttle is usually off, and then costs no lock.
        if !self.is_on.load(Ordering::Relaxed) {
            return Some(Duration::ZERO);
        }
        let tables = self.state.lock().tables.clone();
        let counts =
            |row: &&RowChange| tables.contains(&row.table.id) && leaves_garbage(&row.change);
        self.delay_rows(write.changes.iter().filter(counts).count(), now, wait_max)
    }

    fn delay_rows(&self, rows: usize, now: Instant, wait_max: Duration) -> Option<Duration> {
        let State { pacer, has_delayed, .. } = &mut *self.state.lock();
        let Some(pacer) = pacer.as_ref().filter(|_| rows > 0) else { return Some(Duration::ZERO) };
        let wait = pacer.delay(now);
        if !wait.is_zero() {
            *has_delayed = true;
            self.delayed.increment();
        }
        (wait <= wait_max).then(|| {
            pacer.charge(rows, now);
            wait
        })
    }
}

fn leaves_garbage(change: &ReplicaMutation) -> bool {
    let expires =
        |column: &ColumnChange| matches!(column, ColumnChange::Set { expiry: Expiry::At(_), .. });
    match change {
        ReplicaMutation::Cells { key, operand } => {
            IncomingRow::read(key.clone(), operand.clone()).is_ok_and(|row| row.garbage().is_some())
        }
        ReplicaMutation::Versioned { write, .. } => match &write.change {
            Change::Insert { marker, .. } | Change::Upsert { marker, .. } => {
                *marker != Expiry::Never
            }
            Change::Update(changes) => changes.values().any(expires),
            Change::Remove => true,
            Change::Cells(cells) => cells.expiry != Expiry::Never || cells.is_removal(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::{Clock, SystemClock};

    #[test]
    fn writes_wait_for_the_rate_and_are_refused_beyond_their_patience() {
        let throttle = GarbageThrottle::default();
        let now = SystemClock.now();
        let wait_ms = |rows| {
            let wait = throttle.delay_rows(rows, now, Duration::from_millis(250));
            wait.map(|wait| wait.as_millis())
        };
        assert_eq!([9_999, 9_999].map(wait_ms), [Some(0); 2]);
        throttle.limit([TableId(1)], 1_000);
        let expected = [Some(0), Some(0), Some(100), Some(200), None, Some(0)];
        assert_eq!([100, 100, 100, 100, 100, 0].map(wait_ms), expected);
        throttle.relax();
        assert_eq!(throttle.state.lock().pacer.as_ref().unwrap().rate, 1_062);
        throttle.relax();
        assert_eq!(wait_ms(100), Some(0), "the limit has ended");
    }
}
