//! One pass over a table: workers take token ranges, and read and write them page by page.
//!
//! Invariant: the checkpoint passes a page only after all its rows were acknowledged or refused.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use shell::common::clock::now;
use shell::common::print::count_of_rows;
use shell::common::progress::{Progress, Rate};
use shell::common::ranges::{TokenRange, TokenRanges};

use super::error::ImportError;
use super::layout::Layout;
use super::reader::Reader;
use super::say;
use super::scan::{Page, Scan};
use super::state::{Checkpoint, ImportState, OpenRange, Tally};
use super::throttle::Throttle;
use super::writer::Writer;

/// The time between two stored checkpoints.
const STORE_EVERY: Duration = Duration::from_millis(500);

/// How many refused rows of one table end a run.
const REFUSED_MAX: u64 = 1_000;

/// A pass that is in progress.
pub(super) struct Transfer<'a> {
    identity: String,
    source: &'a Reader<'a>,
    state: RefCell<&'a mut ImportState>,
    checkpoint: RefCell<Checkpoint>,
    /// The ranges that an earlier run has begun, and that no worker has taken yet.
    unfinished: RefCell<Vec<OpenRange>>,
    /// The counts of earlier runs.
    earlier: Tally,
    stored_at: Cell<Instant>,
}

impl<'a> Transfer<'a> {
    /// Continues at the stored checkpoint if that still holds, and otherwise starts over.
    pub(super) async fn resume(
        layout: &Layout,
        (source, target): (&'a Reader<'a>, &Reader<'_>),
        state: &'a mut ImportState,
    ) -> Result<Self, ImportError> {
        let (identity, truncations) = (layout.identity(), layout.target.truncations);
        let start_over = |why: &str| {
            say(&format!("{}: starting over, because {why}", layout.shown()));
            state.start(truncations)
        };
        let checkpoint = match state.checkpoint(&identity) {
            Ok(Some(stored)) if stored.tally.rows == 0 => state.start(truncations),
            Ok(Some(stored)) if stored.truncations != truncations => {
                start_over("the table was truncated")
            }
            Ok(Some(stored)) if has_first_rows(source, target).await? => {
                state.announce(layout, stored);
                stored.clone()
            }
            Ok(Some(_)) => start_over("imported rows are missing"),
            Ok(None) => state.start(truncations),
            Err(why) => start_over(&why),
        };
        Ok(Self {
            identity,
            source,
            state: RefCell::new(state),
            unfinished: RefCell::new(checkpoint.open.clone()),
            earlier: checkpoint.tally,
            checkpoint: RefCell::new(checkpoint),
            stored_at: Cell::new(now()),
        })
    }

    /// Copies the remaining rows, and prints their number. Returns the counts of all runs.
    pub(super) async fn run(
        self,
        writer: &Writer<'_>,
        throttle: &Throttle,
    ) -> Result<Tally, ImportError> {
        // After a kill, the checkpoint shows that the table's rows are this import's own.
        self.store()?;
        let ranges = RefCell::new(throttle.ranges(self.checkpoint.borrow().rest));
        let progress = Progress::new(Some(u64::MAX));
        let workers =
            (0..throttle.workers).map(|_| self.work(&ranges, writer, throttle, &progress));
        let outcome = try_join_all(workers).await;
        outcome.and(self.store())?;
        let tally = self.checkpoint.borrow().tally;
        let rate = Rate { rows: tally.rows - self.earlier.rows, took: progress.took() };
        drop(progress);
        let earlier = match self.earlier.rows {
            0 => String::new(),
            rows => format!(", and {} in earlier runs", count_of_rows(rows)),
        };
        say(&format!("{}: imported {rate}{earlier}", self.source.layout.shown()));
        Ok(tally)
    }

    async fn work(
        &self,
        ranges: &RefCell<TokenRanges>,
        writer: &Writer<'_>,
        throttle: &Throttle,
        progress: &Progress,
    ) -> Result<(), ImportError> {
        while let Some(range) = self.take(ranges) {
            let (width, mut count) = (range.tokens.width(), 0);
            let mut scan = Scan::new(self.source, range);
            while !scan.is_finished() {
                let began = now();
                let Page { mut rows, unreadable } = scan.next_page().await?;
                let read = rows.len();
                rows.retain(|row| !self.source.layout.is_partial(&row.key));
                let tally = Tally {
                    partial_keys: (read - rows.len()) as u64,
                    unreadable: unreadable.inspect(|it| say(&it.message)).is_some().into(),
                    ..writer.write(&rows).await?
                };
                self.advance(&scan, tally, progress)?;
                count += read as u64;
                throttle.pay(read, began).await;
            }
            ranges.borrow_mut().learn(width, count);
        }
        Ok(())
    }

    /// Returns the next range for a worker.
    fn take(&self, ranges: &RefCell<TokenRanges>) -> Option<OpenRange> {
        self.unfinished.borrow_mut().pop().or_else(|| {
            let range = OpenRange::from(ranges.borrow_mut().next()?);
            let mut checkpoint = self.checkpoint.borrow_mut();
            checkpoint.rest.after = range.tokens.last;
            checkpoint.open.push(range.clone());
            Some(range)
        })
    }

    /// Records a page that was written.
    fn advance(
        &self,
        scan: &Scan<'_>,
        page: Tally,
        progress: &Progress,
    ) -> Result<(), ImportError> {
        let mut checkpoint = self.checkpoint.borrow_mut();
        checkpoint.open.retain(|range| range.tokens.last != scan.rest.tokens.last);
        if !scan.is_finished() {
            checkpoint.open.push(scan.rest.clone());
        }
        checkpoint.tally = checkpoint.tally.plus(page);
        progress.at(checkpoint.tokens_done(), checkpoint.tally.rows - self.earlier.rows);
        let refused = checkpoint.tally.refused - self.earlier.refused;
        drop(checkpoint);
        if refused >= REFUSED_MAX {
            return Err(ImportError::TooManyRefused { rows: refused });
        }
        if self.stored_at.get().elapsed() >= STORE_EVERY { self.store() } else { Ok(()) }
    }

    fn store(&self) -> Result<(), ImportError> {
        self.stored_at.set(now());
        self.state.borrow_mut().store(&self.identity, self.checkpoint.borrow().clone())
    }
}

/// Whether the target has most of the first rows of the ring, which are imported first. This
/// detects a target that has lost its data, or that does not count its truncations.
async fn has_first_rows(source: &Reader<'_>, target: &Reader<'_>) -> Result<bool, ImportError> {
    let (mut scan, mut rows) = (Scan::new(source, TokenRange::RING.into()), Vec::new());
    while rows.is_empty() && !scan.is_finished() {
        rows = scan.next_response().await?.rows;
        rows.retain(|row| !source.layout.is_partial(&row.key));
    }
    let found = try_join_all(rows.iter().map(|row| target.row(&row.key))).await?;
    Ok(found.iter().flatten().count() * 2 > rows.len())
}
