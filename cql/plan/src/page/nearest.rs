//! The page of an ANN ordering.
//!
//! All rounds are read to their end, and `output` keeps only the best result rows. They form one
//! page without a paging state. Rows with equal scores are in key order, and the siblings of one
//! row newest first.

use bytes::Bytes;
use repair::version::Version;
use schema::RowCopy;

use super::output::Output;
use super::{PageOp, row_key};
use crate::error::PlanError;

const SIGN: u32 = 1 << 31;

impl PageOp {
    /// Returns the score of the last result row of an ANN ordering. A row with a lower score cannot
    /// enter the result. Returns `None` while there are fewer result rows than LIMIT, and for any
    /// other statement.
    pub fn lowest_score(&self) -> Option<f32> {
        self.ranking.as_ref()?;
        let sorts_as = u32::from_be_bytes(*self.cells.last_key_if_full()?.first_chunk()?);
        Some(f32::from_bits(descending(sorts_as)))
    }

    /// Adds the result rows of a stored row that are among the best so far.
    pub(super) fn rank(&mut self, key: &Bytes, row: &RowCopy) -> Result<(), PlanError> {
        let Some(ranking) = &self.ranking else { return Ok(()) };
        let (shown, defers) = (row_key(key.clone())?, self.answer.may_spare(row));
        let admits = |cells: &mut Output, score: f32, version: Option<&Version>| {
            let sorts_as = [&descending(score.to_bits()).to_be_bytes()[..], key].concat();
            let is_kept = cells.begin_row_at(sorts_as);
            if let Some(version) = version.filter(|_| is_kept && defers) {
                cells.defer((&shown, row), version.clone(), &self.answer);
            }
            is_kept && !defers
        };
        self.answer.write_ranked(&mut self.cells, (&shown, row), ranking, admits)?;
        self.check_bytes()
    }
}

/// Maps the bits of a float to a number that is lower for a greater float. It is its own inverse.
fn descending(bits: u32) -> u32 {
    if bits & SIGN == 0 { bits ^ !SIGN } else { bits }
}
