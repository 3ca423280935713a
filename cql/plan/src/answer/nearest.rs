//! Scores the result rows of a stored row, for an ANN ordering.

use repair::version::Version;
use schema::{RowCopy, RowKey, decode_vector};

use super::ResultFormat;
use crate::error::PlanError;
use crate::nearest::Ranking;
use crate::project::ValueSource;

impl ResultFormat {
    /// Makes the column that `ranking` reads available, even if it is not selected.
    pub(crate) fn ranked(mut self, ranking: &Ranking) -> Self {
        self.execution.shows_key |= !matches!(ranking.source, ValueSource::Regular(_));
        self
    }

    /// Scores each result row, and appends it if `admits` accepts the score. A result row without a
    /// vector or without a score is left out. In a siblings table, `admits` also gets the version.
    pub(crate) fn write_ranked<W: wire::CellWriter>(
        &self,
        out: &mut W,
        (key, row): (&RowKey, &RowCopy),
        ranking: &Ranking,
        admits: impl Fn(&mut W, f32, Option<&Version>) -> bool,
    ) -> Result<(), PlanError> {
        let cells = self.returned_cells(key, row, usize::MAX)?;
        let (size, mut vector) = (self.row_budget(), Vec::new());
        for line in self.lines(&cells, row) {
            let line = line?;
            let Some(value) = line.cell(&ranking.source)? else { continue };
            decode_vector(&value, &mut vector);
            let score = ranking.similarity.score(&ranking.search.query, &vector);
            if score.is_some_and(|score| admits(out, score, line.version.sibling())) {
                self.write_line(out, &line, &size)?;
            }
        }
        Ok(())
    }
}
