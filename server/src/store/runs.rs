//! The runs of a store, which tell whether it still has a state that another node has seen.
//!
//! Each start draws a random run id. A [`RunPosition`] is a run and a durable sequence number. The
//! store *has* a place if it lists the run, and the run got that far. A sequence number alone would
//! not do, because a store that was rolled back uses the same numbers again.
//!
//! Invariant: a store has every place that it has reported, unless it has lost synced writes. No
//! clock takes part in that decision. Times only measure how much a store has lost.
//!
//! ```text
//! local: "run/1"   -> the current run                                  (postcard)
//!        "runs/1"  -> the earlier runs, with their last sequence numbers
//! ```

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ring::{PlaceReport, RunId, RunPosition, StoreId};
use serde::{Deserialize, Serialize};

use super::commit::WriteTxn;
use super::engine::{Batch, Engine, EngineError, Family, Recovery};
use super::records::{self, clock_bound};
use crate::faults::{Faults, plant};

const CURRENT: &str = "run/1";
const EARLIER: &str = "runs/1";

/// The number of earlier runs that a store lists. Older places are checked only by their numbers.
const RUNS_MAX: usize = 1_024;

/// How far a reported time may be ahead of the stored one. The time jumps after a downtime, and a
/// store that is damaged before it has stored the jump would otherwise seem to have lost all of it.
const UNSTORED_MAX_US: i64 = 60_000_000;

/// The runs of an open store.
#[derive(Debug)]
pub struct Runs {
    earlier: EarlierRuns,
    current: Mutex<CurrentRun>,
    stored_time_us: AtomicI64,
    follows_unlisted: bool,
}

/// What the identity knows about a start.
#[derive(Clone, Copy)]
pub(super) struct RunStart {
    pub(super) id: RunId,
    pub(super) store: StoreId,
    /// The start counter of the identity record before this start, if there was a record.
    pub(super) found_counter: Option<u64>,
    pub(super) counter: u64,
    /// Whether the operator has accepted rows that may predate a purge.
    pub(super) keeps_old_rows: bool,
    /// Whether the operator has allowed dropping such rows.
    pub(super) drops_old_rows: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Run {
    id: RunId,
    generation: u64,
    /// The store's first and last time in this run. `None` until it has reached its cluster.
    times_us: Option<(i64, i64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct CurrentRun {
    run: Run,
    store: StoreId,
    counter: u64,
    /// See [`PlaceReport::time_us`].
    time_us: i64,
    /// The wall clock at that time.
    wall_us: i64,
    is_refused: bool,
}

#[derive(PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct EarlierRuns {
    /// Each run with its last sequence number, oldest first.
    listed: VecDeque<(Run, u64)>,
    /// The last sequence number of the runs that have left the list.
    forgotten: Option<u64>,
}

impl Runs {
    /// Ends the previous run and records a new one in `batch`. Call this before the first commit.
    pub(super) fn begin(
        engine: &dyn Engine,
        start: RunStart,
        batch: &mut Batch,
    ) -> Result<Self, EngineError> {
        let previous: Option<CurrentRun> = records::read(engine, CURRENT)?;
        let mut earlier: EarlierRuns = records::read(engine, EARLIER)?.unwrap_or_default();
        let RunStart { id, store, counter, .. } = start;
        let run = Run::default();
        let is_refused = false;
        let first = CurrentRun { run, store, counter, time_us: 0, wall_us: 0, is_refused };
        let mut current = previous.unwrap_or(first);
        // After damage, the sequence number does not tell which writes are left.
        let is_whole = engine.maintenance().recovery() == Recovery::Whole;
        if previous.is_some() {
            earlier.push(current.run, if is_whole { engine.sequence() } else { 0 });
        }
        let follows_unlisted = previous.map(|run| run.counter) != start.found_counter;
        if follows_unlisted && let Some(bound_us) = clock_bound::own_bound(engine)? {
            // That run has reported no places, but its time tells the age of the rows.
            current.run = Run { generation: current.run.generation, ..Run::default() };
            current.advance(bound_us.saturating_sub(crate::clock::LEASE_US));
            earlier.push(current.run, 0);
        }
        let is_renewed = current.store != store;
        current.is_refused &= !start.drops_old_rows;
        if start.keeps_old_rows {
            (earlier, current.is_refused) = (EarlierRuns::default(), false);
        } else if !is_whole {
            // A salvage numbers the writes anew.
            earlier.forgotten = None;
        }
        let generation = current.run.generation.saturating_add(is_renewed.into());
        let run = Run { id, generation, times_us: None };
        let current = CurrentRun { run, store, counter, ..current };
        batch.put(Family::Local, CURRENT, records::encode(&current));
        batch.put(Family::Local, EARLIER, records::encode(&earlier));
        let stored_time_us = current.time_us.into();
        Ok(Self { earlier, current: Mutex::new(current), stored_time_us, follows_unlisted })
    }

    pub(super) fn forget(batch: &mut Batch) {
        batch.delete(Family::Local, CURRENT);
        batch.delete(Family::Local, EARLIER);
    }

    /// Whether the previous start was that of a release which lists no runs.
    pub fn follows_unlisted(&self) -> bool {
        self.follows_unlisted
    }

    /// Whether the store has rows of a known age. It has none if it began empty, or if the operator
    /// has accepted its old rows.
    pub fn has_history(&self) -> bool {
        self.earlier.listed.iter().any(|(run, _)| run.times_us.is_some())
    }

    /// Returns a place that covers every synced write which is readable now.
    pub fn report(&self, engine: &dyn Engine) -> PlaceReport {
        let sequence = engine.maintenance().synced_sequence();
        let CurrentRun { run, time_us, .. } = *self.current.lock();
        let time_us = time_us.min(self.report_max_us());
        PlaceReport {
            place: RunPosition { run: run.id, sequence },
            generation: run.generation,
            time_us,
        }
    }

    /// Whether the store has all writes up to `place`.
    pub fn has(&self, engine: &dyn Engine, place: RunPosition, faults: Faults) -> bool {
        plant!(faults, NumberWithoutRun, return place.sequence <= engine.sequence());
        if place.run == self.current.lock().run.id {
            return place.sequence <= engine.sequence();
        }
        match self.earlier.listed.iter().rfind(|(run, _)| run.id == place.run) {
            Some((_, last)) => {
                plant!(faults, RunWithoutNumber, return true);
                place.sequence <= *last
            }
            None => Some(place.sequence) <= self.earlier.forgotten,
        }
    }

    /// Whether the store has lost writes that it had when it sent `report`.
    pub fn lacks(&self, engine: &dyn Engine, report: &PlaceReport, faults: Faults) -> bool {
        // A later store may have begun empty, with numbers as low as those of forgotten runs.
        let is_of_later_store = report.generation > self.current.lock().run.generation
            && self.earlier.listed.iter().all(|(run, _)| run.id != report.place.run);
        is_of_later_store || !self.has(engine, report.place, faults)
    }

    /// Returns how long before a lost place the store's own history ends. It is zero for a store
    /// that began empty after that place.
    pub fn gap_before(&self, lost: &PlaceReport) -> Duration {
        let mut runs = self.earlier.listed.iter().map(|(run, _)| run);
        // The copy may have been started since. Those runs do not make its rows any younger.
        let began_before = |run: &&Run| {
            run.generation <= lost.generation
                && run.times_us.is_some_and(|(first_us, _)| first_us <= lost.time_us)
        };
        let same = runs.clone().find(|run| run.id == lost.place.run && run.times_us.is_some());
        let times_us = same.or_else(|| runs.rfind(began_before)).and_then(|run| run.times_us);
        let gap_us = times_us.map_or(0, |(_, last_us)| lost.time_us.saturating_sub(last_us));
        Duration::from_micros(gap_us.try_into().unwrap_or(0))
    }

    /// Returns a lower bound of the wall clock at the store's time `time_us`.
    pub fn wall_us_at(&self, time_us: i64) -> i64 {
        let current = self.current.lock();
        time_us.saturating_sub(current.time_us.saturating_sub(current.wall_us))
    }

    /// Records that the current store id is younger than all those up to `generation`.
    pub fn supersede(&self, generation: u64) {
        let run = &mut self.current.lock().run;
        run.generation = run.generation.max(generation.saturating_add(1));
    }

    /// Begins the next generation. If a crash loses this, the next start repeats it.
    pub(super) fn note_renewal(&self, store: StoreId) {
        let mut current = self.current.lock();
        current.store = store;
        current.run.generation = current.run.generation.saturating_add(1);
    }

    /// Advances the store's time.
    pub fn advance(&self, wall_us: i64) {
        self.current.lock().advance(wall_us);
    }

    /// Marks the rows as possibly older than a purge. Once this is stored, no start succeeds.
    pub fn refuse(&self) {
        self.current.lock().is_refused = true;
    }

    /// Whether the rows may be older than a purge.
    pub fn is_refused(&self) -> bool {
        self.current.lock().is_refused
    }

    /// Stores the current run, and returns its time for [`Self::note_stored`].
    pub fn stage(&self, txn: &mut WriteTxn<'_>) -> i64 {
        let current = *self.current.lock();
        txn.put(Family::Local, CURRENT, records::encode(&current));
        current.time_us
    }

    /// Called when the store's time is on disk.
    pub fn note_stored(&self, time_us: i64) {
        self.stored_time_us.fetch_max(time_us, Ordering::Relaxed);
    }

    /// Whether reports lack the store's time until it is stored again.
    pub fn is_report_behind(&self) -> bool {
        self.current.lock().time_us > self.report_max_us()
    }

    fn report_max_us(&self) -> i64 {
        self.stored_time_us.load(Ordering::Relaxed).saturating_add(UNSTORED_MAX_US)
    }
}

impl CurrentRun {
    fn advance(&mut self, wall_us: i64) {
        self.time_us = self.time_us.saturating_add(wall_us.saturating_sub(self.wall_us).max(0));
        self.wall_us = wall_us;
        let first_us = self.run.times_us.map_or(self.time_us, |(first_us, _)| first_us);
        self.run.times_us = Some((first_us, self.time_us));
    }
}

impl EarlierRuns {
    fn push(&mut self, run: Run, last_sequence: u64) {
        self.listed.push_back((run, last_sequence));
        if self.listed.len() > RUNS_MAX {
            // The last run with a time tells the age of the rows, however many starts fail.
            let is_kept =
                self.listed.iter().rposition(|(run, _)| run.times_us.is_some()) == Some(0);
            let last = self
                .listed
                .remove(is_kept.into())
                .filter(|(old, _)| old.generation == run.generation);
            self.forgotten = self.forgotten.max(last.map(|(_, last)| last));
        }
    }
}

#[cfg(test)]
mod tests;
