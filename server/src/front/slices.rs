//! Reads several rounds of a page at once, and gives the page their rows round by round.
//!
//! Invariant: the page gets only the rows of the range that it asks for next. Anything else that
//! was read is discarded, so the order and the limits are those of separate rounds.

use std::sync::Arc;

use plan::{JoinedRound, PageOp, PlanError};
use ring::Token;
use schema::{KeyRange, PartitionPrefix, Pushdown, RangeRead, RowKey};
use tokio::time::Instant;

use crate::coord::{Coordinator, RangePage, ReadError, SlicesRead};

/// The maximum number of CQL partitions in one read.
const PARTITIONS_MAX: usize = 128;

/// Joins the rounds of one page.
pub(super) struct RoundJoiner {
    pushdown: Option<Arc<dyn Pushdown>>,
    /// The number of CQL partitions in the next read. It shrinks while most are read in vain.
    width: usize,
    /// The token whose remaining rounds are not joined.
    separate: Option<Token>,
    /// The joined read whose result the page has yet to get, and all its pages but the first.
    joined: Option<(JoinedRound, Vec<RangePage>)>,
}

impl RoundJoiner {
    pub(super) fn new(pushdown: Option<Arc<dyn Pushdown>>) -> Self {
        Self { pushdown, width: PARTITIONS_MAX, separate: None, joined: None }
    }

    /// Reads `next`, which is the next round of `page`, together with later rounds. Returns the rows
    /// of the first CQL partition, or `None` if `next` must be read alone.
    pub(super) async fn read(
        &mut self,
        page: &mut PageOp,
        next: &RangeRead,
        rows_max: u32,
        coordinator: &Coordinator,
        deadline: Instant,
    ) -> Option<Result<RangePage, ReadError>> {
        let token = Some(*next.tokens.start());
        let round = (self.separate != token).then(|| page.joined_round(self.width))??;
        let read = RangeRead { rows_max: round.rows_max.min(rows_max), ..next.clone() };
        let slices = SlicesRead {
            read: &read,
            partitions: &round.slices,
            total_rows_max: round.total_rows_max.min(rows_max),
            pushdown: self.pushdown.as_ref(),
        };
        let found = Box::pin(coordinator.read_slices(&slices, deadline)).await;
        self.width = round.slices.len().div_ceil(2);
        if found.as_ref().is_ok_and(Vec::is_empty) {
            self.separate = token;
            return None;
        }
        Some(found.map(|mut pages| {
            let first = pages.remove(0);
            self.joined = Some((round, pages));
            first
        }))
    }

    /// The number of rows that the last read has found after its first CQL partition.
    pub(super) fn later_rows(&self) -> usize {
        self.joined.iter().flat_map(|(_, pages)| pages).map(|it| it.rows.len()).sum()
    }

    /// Whether the last read has ended before one of its CQL partitions.
    pub(super) fn is_partial(&self) -> bool {
        self.joined.as_ref().is_some_and(|(round, later)| 1 + later.len() < round.slices.len())
    }

    /// Gives `page` the result of the last read, in as many rounds as that read covers. Calls
    /// `on_partition` for each CQL partition after the first.
    pub(super) fn answer(
        &mut self,
        page: &mut PageOp,
        merged: RangePage,
        mut on_partition: impl FnMut(&PartitionPrefix),
    ) -> Result<(), PlanError> {
        let Some((round, later)) = self.joined.take() else {
            page.on_omitted(&merged.omitted);
            return page.on_page(merged.rows, merged.resume_after);
        };
        for (at, merged) in std::iter::once(merged).chain(later).enumerate() {
            let partition = &round.partitions[at];
            if page.is_complete() || page.partition() != Some(partition) {
                break;
            } else if at > 0 {
                on_partition(partition);
            }
            answer_slices(page, &round.slices[at], merged)?;
            self.width = self.width.max(4 * (at + 1)).min(PARTITIONS_MAX);
        }
        Ok(())
    }
}

/// Gives `page` the rows of its current CQL partition.
fn answer_slices(
    page: &mut PageOp,
    ranges: &[KeyRange],
    merged: RangePage,
) -> Result<(), PlanError> {
    let RangePage { rows, resume_after, omitted } = merged;
    page.on_omitted(&omitted);
    if ranges.len() == 1 {
        return page.on_page(rows, resume_after);
    }
    let mut rows = rows.decode()?.into_iter();
    for range in ranges {
        // The ends identify the slices. A round may also start earlier, at the static row.
        if page.next_round().is_none_or(|round| round.range.end() != range.end()) {
            // A page that does not ask for the static row gets it with the first slice.
            if RowKey::is_of_static_row(range.start()) {
                continue;
            }
            break;
        }
        let is_own = |key: &[u8]| range.contains(key) || RowKey::is_of_static_row(key);
        let count = rows.as_slice().partition_point(|(key, _)| is_own(key));
        let cut = resume_after.as_ref().filter(|key| range.contains(key));
        page.on_rows(rows.by_ref().take(count).collect::<Vec<_>>(), cut.cloned())?;
        if cut.is_some() {
            break;
        }
    }
    Ok(())
}
