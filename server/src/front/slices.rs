//! Joins the rounds of a page that read the same CQL partition.
//!
//! The planner asks for the static row and for each slice of an `IN` in rounds of their own. A
//! batch could be committed between two of them, so one read answers them all.

use std::sync::Arc;

use plan::{PageOp, PlanError};
use ring::Token;
use schema::{KeyRange, RangeRead, RowKey};
use tokio::time::Instant;

use crate::coord::{Coordinator, MergedPage, ReadError};

/// The maximum number of slices that are read at one instant.
const SLICES_MAX: usize = 256;

/// Joins the rounds of one page.
pub(super) struct RoundJoiner {
    has_pushdown: bool,
    /// Whether a round has asked for a static row. All later rows are then read with theirs.
    needs_static: bool,
    /// The token whose remaining rounds are not joined.
    separate: Option<Token>,
    /// The ranges of the read whose result the page has yet to get, if that read was joined.
    joined: Option<Arc<[KeyRange]>>,
}

impl RoundJoiner {
    pub(super) fn new(has_pushdown: bool) -> Self {
        Self { has_pushdown, needs_static: false, separate: None, joined: None }
    }

    /// Reads `next`, which is the next round of `page`, together with the later rounds of its CQL
    /// partition. Returns `None` if it must be read alone.
    pub(super) async fn read(
        &mut self,
        page: &mut PageOp,
        next: &RangeRead,
        coordinator: &Coordinator,
        deadline: Instant,
    ) -> Option<Result<MergedPage, ReadError>> {
        let token = Some(*next.tokens.start());
        let partition = page.partition().filter(|_| self.separate != token)?;
        self.needs_static |= RowKey::is_of_static_row(next.range.start());
        let is_slice =
            |it: &KeyRange| !it.is_empty() && it.start().starts_with(partition.as_bytes());
        let slices = page.unread_ranges().take_while(is_slice).take(SLICES_MAX);
        // A joined read has at least two parts.
        page.unread_ranges().take_while(is_slice).nth(usize::from(!self.needs_static))?;
        let of_static = self.needs_static.then(|| partition.static_range());
        let ranges: Arc<[_]> = of_static.into_iter().chain(slices).collect();
        let (range, rows_max) = (partition.range_with_static(), page.rows_wanted());
        let read = RangeRead { range, rows_max, ..next.clone() };
        let found = Box::pin(coordinator.read_slices(&read, Arc::clone(&ranges), deadline));
        let found = found.await.transpose();
        // A joined read has no pushdown, which long slices need.
        self.separate = token.filter(|_| found.is_none() || self.has_pushdown);
        self.joined = found.is_some().then_some(ranges);
        found
    }

    /// Gives `page` the result of the last read, in as many rounds as that read covers.
    pub(super) fn answer(
        &mut self,
        page: &mut PageOp,
        merged: MergedPage,
    ) -> Result<(), PlanError> {
        let MergedPage { rows, resume_after, omitted } = merged;
        let Some(ranges) = self.joined.take() else {
            page.on_omitted(&omitted);
            return page.on_rows(rows, resume_after);
        };
        let mut rows = rows.into_iter();
        for range in ranges.iter() {
            if page.next_round().is_none_or(|round| round.range != *range) {
                // If the page has a static row already, it gets the newer one with the first slice.
                if RowKey::is_of_static_row(range.start()) {
                    continue;
                }
                break;
            }
            let is_own = |key: &[u8]| range.contains(key) || RowKey::is_of_static_row(key);
            let count = rows.as_slice().partition_point(|(key, _)| is_own(key));
            let cut = resume_after.as_ref().filter(|key| range.contains(key));
            page.on_rows(rows.by_ref().take(count).collect(), cut.cloned())?;
            if cut.is_some() {
                break;
            }
        }
        Ok(())
    }
}
