//! Finds the rows that a partition or range DELETE removes from a siblings or merge table.
//!
//! Each row is read and then deleted with the causal context of that read, so a concurrent write
//! survives. Rows that earlier statements of the same batch write into the ranges cannot be read
//! yet, and are deleted as well.
//!
//! A statement outside a batch deletes any number of rows, in steps of bounded size. A batch is
//! atomic, so it deletes no row if their number exceeds the limit.
//!
//! The steps can outlast the client's timeout. After the first step, the statement therefore keeps
//! versions that were written well after it began. It keeps none in a merge table, where clocks
//! must not decide what a DELETE removes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use repair::version::{
    CellWrite, Change, Origin, RowEdit, SiblingLimits, Siblings, VersionVector, Write,
};
use ring::Token;
use schema::{Conflict, KeyRange, RowKey};

use super::context::BindContext;
use super::error::{DamagedKey, PlanError};
use super::key::RowRange;
use super::page::Round;

/// The number of rows that one round requests.
const ROUND_ROWS: u32 = 1_000;

/// A step also ends once its keys have this many bytes.
const STEP_BYTES_MAX: usize = 4 << 20;

/// A version counts as written after the statement began if its write time is this much later. The
/// margin allows for clock skew.
const LATER_US: i64 = 1_000_000;

/// The deletion of one row, with the causal context that was read.
#[derive(Debug, Clone, PartialEq)]
pub struct Removal {
    /// The row's key.
    pub key: RowKey,
    /// The write that deletes the row.
    pub write: Write,
}

/// A state machine that collects the rows to delete from some ranges. It performs no I/O.
#[derive(Debug, Clone)]
pub struct RemoveOp {
    /// The unread part of each range.
    rest: VecDeque<(RangeInclusive<Token>, KeyRange)>,
    /// The limit of a batch, or the size of a step.
    rows_max: u32,
    is_batch: bool,
    /// The size of the keys in `removals`.
    key_bytes: usize,
    has_stepped: bool,
    /// Whether a version was kept because it was written after the statement began.
    has_kept: bool,
    now_us: i64,
    write_time_us: i64,
    limits: SiblingLimits,
    /// The change that deletes a row.
    change: Change,
    /// The complete ranges.
    ranges: Vec<KeyRange>,
    removals: Vec<Removal>,
}

impl RemoveOp {
    pub(super) fn new(row_ranges: &[RowRange], request: &BindContext<'_>, is_batch: bool) -> Self {
        Self {
            rest: row_ranges.iter().map(|it| (it.tokens(), it.range())).collect(),
            ranges: row_ranges.iter().map(RowRange::range).collect(),
            rows_max: request.limits.delete_rows_max,
            is_batch,
            key_bytes: 0,
            has_stepped: false,
            has_kept: false,
            now_us: request.now_us,
            write_time_us: request.write_time_us,
            limits: request.limits.siblings,
            change: Change::Remove,
            removals: Vec::new(),
        }
    }

    /// Sets the conflict mode of the table. The default is that of a siblings table.
    pub(super) fn of_table(mut self, conflict: Conflict, origin: Option<Origin>) -> Self {
        if conflict.is_merge() {
            let cells = CellWrite::new(RowEdit::Delete, conflict.has_counters());
            self.change = Change::from(CellWrite { has_context: true, origin, ..cells });
        }
        self
    }

    /// Returns the removal of only the cells that the DELETE overtakes, if it has an origin.
    pub(super) fn sweep(&self) -> Option<Write> {
        self.change.as_cells()?.origin.map(|_| self.removal(VersionVector::default()))
    }

    /// The ranges of stored keys to delete.
    pub(super) fn ranges(&self) -> &[KeyRange] {
        &self.ranges
    }

    /// The ranges that have yet to be read.
    pub(super) fn unread(&self) -> impl Iterator<Item = &KeyRange> {
        self.rest.iter().map(|(_, range)| range)
    }

    /// Returns the next forward read to run, or `None` once all rows are known.
    pub fn next_round(&self) -> Option<Round> {
        let (tokens, range) = self.rest.front()?.clone();
        Some(Round { tokens, range, rows_max: ROUND_ROWS.min(self.rows_max.saturating_add(1)) })
    }

    /// Accepts the rows of a round. `resume_after` is the key after which the next round starts, or
    /// `None` at the end of the range.
    ///
    /// # Errors
    /// Returns [`PlanError::TooManyRows`] in a batch, in which case no row is deleted, or
    /// [`PlanError::Damaged`] for a corrupt key.
    pub fn on_rows(
        &mut self,
        rows: Vec<(Bytes, Siblings)>,
        resume_after: Option<Bytes>,
    ) -> Result<(), PlanError> {
        for (key, row) in rows.into_iter().filter(|(_, row)| has_data(row)) {
            if self.is_batch && self.removals.len() >= self.rows_max as usize {
                return Err(PlanError::TooManyRows { max: self.rows_max });
            }
            let Some(context) = self.context_of(&row) else { continue };
            self.key_bytes += key.len();
            // The key is copied, because a slice would keep the whole response in memory.
            let damaged = DamagedKey { len: key.len() };
            let key = RowKey::read(Bytes::copy_from_slice(&key)).map_err(|_| damaged)?;
            self.removals.push(Removal { key, write: self.removal(context) });
        }
        let Some((tokens, range)) = self.rest.pop_front() else { return Ok(()) };
        let rest = resume_after.map(|key| range.after(&key)).filter(|rest| !rest.is_empty());
        if let Some(rest) = rest {
            self.rest.push_front((tokens, rest));
        }
        Ok(())
    }

    /// Returns the context that covers the versions to delete, or `None` if there are none.
    fn context_of(&mut self, row: &Siblings) -> Option<VersionVector> {
        let until = self.write_time_us.saturating_add(LATER_US);
        let ignores_clocks = self.change != Change::Remove;
        if ignores_clocks
            || !self.has_stepped
            || row.versions().iter().all(|it| it.write_time <= until)
        {
            return Some(row.vector().clone());
        }
        self.has_kept = true;
        let earlier = row.versions().iter().filter(|it| it.write_time <= until);
        Some(earlier.map(|it| it.dot).collect::<VersionVector>()).filter(|it| !it.is_empty())
    }

    /// Returns a warning for the client if later writes were kept.
    pub(super) fn warning(&self) -> Option<String> {
        self.has_kept.then(|| "the DELETE has kept rows that were written while it ran".to_owned())
    }

    /// Takes the deletions out if they fill a step and more rows remain to be read.
    pub(super) fn take_step(&mut self) -> Option<Vec<Removal>> {
        let is_full = self.removals.len() >= self.rows_max.max(1) as usize
            || self.key_bytes >= STEP_BYTES_MAX;
        (is_full && !self.is_batch && !self.rest.is_empty()).then(|| {
            (self.key_bytes, self.has_stepped) = (0, true);
            std::mem::take(&mut self.removals)
        })
    }

    /// Deletes the rows in `written` that lie in the ranges, and removes them from `written`. It
    /// holds the rows that the batch has written so far.
    pub(super) fn take_written(&mut self, written: &mut BTreeMap<Bytes, RowKey>) {
        for range in std::mem::take(&mut self.ranges) {
            let behind = written.range::<Bytes, _>(range.start()..).map(|(key, _)| key);
            let inside: Vec<Bytes> = behind.take_while(|it| range.contains(it)).cloned().collect();
            for key in inside.iter().filter_map(|key| written.remove(key)) {
                // An empty context suffices: a change supersedes earlier ones of the same batch.
                let write = self.removal(VersionVector::default());
                self.removals.push(Removal { key, write });
            }
        }
    }

    /// Returns the deletions.
    pub fn finish(self) -> Vec<Removal> {
        self.removals
    }

    fn removal(&self, context: VersionVector) -> Write {
        Write {
            context,
            now: self.now_us,
            limits: self.limits,
            ..Write::blind(self.change.clone(), self.write_time_us)
        }
    }
}

/// Whether a row has something to delete. Expired data counts, because a node with a slower clock
/// may still see it as live.
pub(super) fn has_data(row: &Siblings) -> bool {
    !row.is_unwritten() && !row.is_removal()
}
