//! Takes the rows of a round from the buffers in which the replicas have read them.
//!
//! Invariant: the page and its paging state equal those for the decoded rows.

use bytes::Bytes;
use schema::{Conflict, PagePart, PageRows, RowCopy, RowList};

use super::{PageOp, RoundCounts, RowOutcome, State};
use crate::answer::PlainCursor;
use crate::error::PlanError;

impl PageOp {
    /// Like [`Self::on_rows`], but decodes only the rows that need it.
    ///
    /// # Errors
    /// Those of [`Self::on_rows`], or [`PlanError::UnreadableRow`].
    pub fn on_page(
        &mut self,
        rows: PageRows,
        resume_after: Option<Bytes>,
    ) -> Result<(), PlanError> {
        let are_independent =
            self.statics.is_ignored() && self.of_partition.is_none() && !self.cells.is_sorted();
        if !are_independent || !self.answer.is_plain() {
            return self.on_rows(rows.decode()?, resume_after);
        }
        let mut counts = self.begin_round(rows.len());
        for part in rows.into_parts() {
            match part {
                PagePart::Encoded(conflict, it) => self.take_encoded(conflict, &it, &mut counts)?,
                PagePart::Decoded(rows) => self.take_decoded(rows, &mut counts)?,
            }
        }
        self.end_round(counts, resume_after)
    }

    fn take_encoded(
        &mut self,
        conflict: Conflict,
        list: &Bytes,
        counts: &mut RoundCounts,
    ) -> Result<(), PlanError> {
        let (mut cursor, mut rows, mut bytes) = (PlainCursor::default(), 0, 0);
        // The last plain row, until the resume position has moved behind it.
        let mut last = None;
        for (key, row) in RowList::entries(list).flatten() {
            if self.is_complete() {
                break;
            }
            rows += 1;
            let Some(is_live) = self.answer.read_plain(&mut cursor, key, row) else {
                if let Some(last) = last.take() {
                    self.pause_behind(&list.slice_ref(last));
                }
                let row = RowCopy::decode(conflict, &list.slice_ref(row))?;
                bytes += key.len() + row.bytes();
                self.take_counted(&list.slice_ref(key), row, counts)?;
                continue;
            };
            bytes += key.len() + cursor.row_bytes();
            self.count(if is_live { RowOutcome::Shown } else { RowOutcome::Deleted }, counts);
            if is_live {
                if !self.has_room_for(1) {
                    self.state = State::Full;
                    break;
                }
                self.answer.write_plain(&mut self.cells, &cursor)?;
                self.count_shown(1)?;
            }
            last = Some(key);
        }
        if let Some(last) = last {
            self.pause_behind(&list.slice_ref(last));
        }
        self.guard.count(self.row_ranges.front(), rows, [bytes])
    }
}
