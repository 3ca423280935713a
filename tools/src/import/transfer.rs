//! One pass over a table: workers take token ranges, and read and write them page by page.
//!
//! Invariant: the checkpoint passes a page only after all its rows were acknowledged or refused.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use shell::common::clock::now;
use shell::common::progress::{Progress, Rate};
use shell::common::ranges::{TokenRange, TokenRanges};
use shell::common::retry::is_transient;

use super::error::ImportError;
use super::layout::Layout;
use super::reader::Reader;
use super::say;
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
        let (identity, mut checkpoint) = (layout.identity(), Checkpoint::start());
        if let Some(stored) = state.checkpoint(&identity).filter(|it| it.tally.rows > 0) {
            if has_first_rows(source, target).await? {
                checkpoint = stored.clone();
            } else {
                let table = layout.shown();
                say(&format!("{table}: starting over, because imported rows are missing"));
            }
        }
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

    /// Copies the remaining rows. Returns the counts of all runs, and the rate of this one.
    pub(super) async fn run(
        self,
        writer: &Writer<'_>,
        throttle: &Throttle,
    ) -> Result<(Tally, Rate), ImportError> {
        let ranges = RefCell::new(throttle.ranges(self.checkpoint.borrow().rest));
        let progress = Progress::new(Some(u64::MAX));
        let workers =
            (0..throttle.workers).map(|_| self.work(&ranges, writer, throttle, &progress));
        let outcome = try_join_all(workers).await;
        outcome.and(self.store())?;
        let tally = self.checkpoint.borrow().tally;
        Ok((tally, Rate { rows: tally.rows - self.earlier.rows, took: progress.took() }))
    }

    async fn work(
        &self,
        ranges: &RefCell<TokenRanges>,
        writer: &Writer<'_>,
        throttle: &Throttle,
        progress: &Progress,
    ) -> Result<(), ImportError> {
        while let Some(OpenRange { tokens, mut paging_state }) = self.take(ranges) {
            let (mut is_stored, mut rows) = (paging_state.is_some(), 0);
            loop {
                let began = now();
                let page = match self.source.page(tokens, paging_state.as_deref()).await {
                    // A stored paging state can expire, or be from another version of the source.
                    Err(ImportError::Source(error)) if is_stored && !is_transient(&error) => {
                        self.source.page(tokens, None).await?
                    }
                    page => page?,
                };
                let tally = writer.write(&page.rows).await?;
                (is_stored, paging_state) = (false, page.next);
                self.advance(tokens, paging_state.clone(), tally, progress)?;
                rows += page.rows.len() as u64;
                throttle.pay(page.rows.len(), began).await;
                if paging_state.is_none() {
                    break;
                }
            }
            ranges.borrow_mut().learn(tokens.width(), rows);
        }
        Ok(())
    }

    /// Returns the next range for a worker.
    fn take(&self, ranges: &RefCell<TokenRanges>) -> Option<OpenRange> {
        self.unfinished.borrow_mut().pop().or_else(|| {
            let range = OpenRange { tokens: ranges.borrow_mut().next()?, paging_state: None };
            let mut checkpoint = self.checkpoint.borrow_mut();
            checkpoint.rest.after = range.tokens.last;
            checkpoint.open.push(range.clone());
            Some(range)
        })
    }

    /// Records a page that was written. Without a paging state, its range is finished.
    fn advance(
        &self,
        tokens: TokenRange,
        paging_state: Option<Vec<u8>>,
        page: Tally,
        progress: &Progress,
    ) -> Result<(), ImportError> {
        let mut checkpoint = self.checkpoint.borrow_mut();
        checkpoint.open.retain(|range| range.tokens != tokens);
        if paging_state.is_some() {
            checkpoint.open.push(OpenRange { tokens, paging_state });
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

/// Whether the target has most of the first rows of the ring, which are imported first. A table
/// keeps its id when it is truncated, so only its rows show that a checkpoint no longer holds.
async fn has_first_rows(source: &Reader<'_>, target: &Reader<'_>) -> Result<bool, ImportError> {
    let mut page = source.page(TokenRange::RING, None).await?;
    while page.rows.is_empty() && page.next.is_some() {
        page = source.page(TokenRange::RING, page.next.as_deref()).await?;
    }
    let found = try_join_all(page.rows.iter().map(|row| target.row(&row.key))).await?;
    Ok(found.iter().flatten().count() * 2 > page.rows.len())
}
