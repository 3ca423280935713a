//! Paging for GROUP BY.
//!
//! A group is written when the first row of the next group arrives, or when the rows end. LIMIT
//! counts groups, and PER PARTITION LIMIT counts the groups of one CQL partition. If a page's
//! deadline expires inside a group, the partial group is stored in the paging state and the next
//! page continues it.

use bytes::Bytes;
use schema::RowCopy;

use super::{PAGE_BYTES_MAX, PageOp, RowOutcome, State};
use crate::answer::Group;
use crate::error::PlanError;

/// The GROUP BY state of a page.
#[derive(Debug, Clone)]
pub(super) struct Groups {
    /// The group that rows are currently added to.
    pub(super) open: Option<Group>,
    /// Whether only the first result row of each partition counts.
    pub(super) is_distinct: bool,
}

/// A larger group is not stored in the paging state. It is read to its end instead.
const CARRIED_BYTES_MAX: usize = 1 << 20;

impl Groups {
    /// Encodes the open group for the paging state. Returns `None` if it is too large.
    pub(super) fn carried(&self) -> Option<Vec<u8>> {
        let state = self.open.as_ref().map(Group::encode).unwrap_or_default();
        (state.len() <= CARRIED_BYTES_MAX).then_some(state)
    }
}

impl PageOp {
    /// Adds the next stored row to its group.
    pub(super) fn take_grouped(
        &mut self,
        key: &Bytes,
        row: &RowCopy,
    ) -> Result<RowOutcome, PlanError> {
        if self.answer.count(key, row)? == 0 {
            self.pause_behind(key);
            let is_living = self.answer.living(row) > 0;
            return Ok(if is_living { RowOutcome::Passed } else { RowOutcome::Deleted });
        }
        let own = self.answer.group_of(key)?;
        let open = self.groups.as_ref().and_then(|groups| groups.open.as_ref());
        if !open.is_some_and(|open| open.is_same(&own)) && !self.begin_group(key, own)? {
            return Ok(RowOutcome::Passed);
        }
        self.pause_behind(key);
        let Some(groups) = &mut self.groups else { return Ok(RowOutcome::Passed) };
        let takes_first = groups.is_distinct || !self.answer.has_aggregates();
        let most = if self.answer.has_aggregates() { usize::MAX } else { 1 };
        if let Some(limit) = self.of_partition.as_mut().filter(|_| groups.is_distinct) {
            limit.has_refused = true;
        }
        let Some(open) = groups.open.as_mut().filter(|open| !takes_first || open.is_empty()) else {
            return Ok(RowOutcome::Passed);
        };
        self.answer.add_to(open, key, row, most)?;
        Ok(RowOutcome::Shown)
    }

    /// Opens the next group. Returns whether it belongs to this page.
    fn begin_group(&mut self, key: &Bytes, group: Group) -> Result<bool, PlanError> {
        self.close_group()?;
        if self.left == Some(0) {
            self.state = State::Ended;
            return Ok(false);
        }
        let is_long = self.cells.bytes() >= PAGE_BYTES_MAX && self.whole_bytes_max.is_none();
        if self.shown > 0 && (is_long || self.shown >= self.page_rows) {
            self.state = State::Full;
            return Ok(false);
        }
        if let Some(limit) = &mut self.of_partition {
            limit.enter(key)?;
            if !limit.admits_group() {
                self.pause_behind(key);
                return Ok(false);
            }
        }
        self.cells.begin_row(key)?;
        if let Some(groups) = &mut self.groups {
            groups.open = Some(group);
        }
        Ok(true)
    }

    /// At the end of the rows, writes the open group if it fills the page.
    pub(super) fn close_last_group(&mut self) -> Result<(), PlanError> {
        let is_open = self.groups.as_ref().is_some_and(|groups| groups.open.is_some());
        if is_open && self.state == State::Reading && self.shown + 1 >= self.page_rows {
            self.close_group()?;
            self.end_at_limit();
        }
        Ok(())
    }

    /// Writes the open group, which is complete.
    pub(super) fn close_group(&mut self) -> Result<(), PlanError> {
        let Some(group) = self.groups.as_mut().and_then(|groups| groups.open.take()) else {
            return Ok(());
        };
        self.answer.write_group(&mut self.cells, &group)?;
        self.check_bytes()?;
        self.shown += 1;
        self.left = self.left.map(|left| left.saturating_sub(1));
        Ok(())
    }
}
