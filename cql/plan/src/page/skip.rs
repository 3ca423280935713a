//! Lets the replicas pass a long run of dead rows without sending them.
//!
//! Skipped rows count for the guardrails like rows that were sent. An ordinary round follows each
//! skip, and moves the resume position.

use super::{PageOp, Round};
use crate::error::PlanError;

/// A skip costs a round trip, so it is tried only after this many consecutive dead rows.
const DEAD_ROWS_MIN: usize = 8;

impl PageOp {
    /// Returns the rest of the current slice if it probably begins with many dead rows.
    pub fn next_skip(&self) -> Option<Round> {
        if self.dead_run < DEAD_ROWS_MIN || self.sparse == 0 {
            return None;
        }
        let mut round = self.next_round()?;
        round.range = round.range.within(&self.partition()?.range());
        (!round.range.is_empty()).then_some(round)
    }

    /// Accepts that the range of [`Self::next_skip`] has only `count` dead rows before the key
    /// `next`, or in all if that is `None`.
    ///
    /// # Errors
    /// A guardrail refuses that many rows, or [`Self::on_rows`] would fail at the end of the range.
    pub fn on_skipped(&mut self, count: usize, next: Option<&[u8]>) -> Result<(), PlanError> {
        self.rows_read += count as u64;
        self.deleted += count;
        self.guard.count(self.row_ranges.front(), count, [])?;
        self.guard.check_deleted(self.deleted)?;
        self.dead_run = 0;
        // Another skip is then cheaper than the largest round.
        if count >= self.round_rows_max {
            self.sparse = 0;
        }
        let Some(next) = next else { return self.on_rows(Vec::new(), None) };
        self.rest = self.rest.split_at(next, self.order).1;
        Ok(())
    }
}
