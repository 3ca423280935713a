//! Statements that write: do the reads they need, write each CQL partition, and build the result.
//!
//! ```text
//! ChangesOp -> [reads] -> one write per CQL partition, concurrently -> warnings or an error
//!                         a LOGGED batch of several partitions: `coord/batch/drive/logged`
//! ```
//!
//! Invariants: after the first failure no further partition is started. The error never says that
//! nothing was written if some partition was. A client without SELECT gets no error or warning that
//! shows or tests a stored value. A write is divided only after a refusal for its size, and the
//! client is then warned.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use plan::{Changes, ChangesRead, PlanError, ResultFormat, WritePlan};
use repair::version::Guard;
use schema::{Order, PartitionWrite, RangeRead, RowCopy, RowKey, RowRead, Table};
use types::Consistency;
use wire::{ErrorKind, ErrorReply};

use super::request::{Done, InFlightRequest, Outcome};
use super::running::cancelled;
use super::static_row::Returning;
use super::{Front, errors, legacy};
use crate::coord::{
    Coordinator, ROWS_AT_ONCE, RangeDeleter, RowError, WriteError, WriteResult, WrittenRow,
};
use crate::heavy::TimeSlice;
use crate::network::PauseWatch;

/// How many CQL partitions of one request are written at once.
const WRITES_AT_ONCE: usize = 32;

/// The approximate memory of a write in flight, and of the read of a row before its stamp.
const WRITE_BYTES: usize = 2 << 10;
const READ_BYTES: usize = 6 << 10;

/// How long a DELETE may run in steps. Otherwise a client that keeps appending rows could prolong
/// it forever.
const STEPS_TIME_MAX: Duration = Duration::from_mins(10);

/// How many warnings one reply carries.
const WARNINGS_MAX: usize = 16;

/// The writes of a request that needs no more reads, and what its reply needs.
pub(super) struct ReadyWrites {
    writes: Vec<PartitionWrite>,
    is_logged: bool,
    has_counters: bool,
    level: Consistency,
    /// The row that `RETURNING` shows, and its format.
    returning: Option<(RowKey, ResultFormat)>,
    /// Set if `RETURNING` needs more than the one row that is written.
    extra_rows: Option<Returning>,
    warnings: Vec<String>,
    row_warnings: RowWarnings,
    /// The table of the first change, and whether all changes belong to it.
    table: Option<(Arc<Table>, bool)>,
}

/// The warnings about the rows that were written so far.
struct RowWarnings {
    /// Whether the client may learn what the rows contain.
    may_read: bool,
    texts: BTreeSet<String>,
    /// Whether a row has so many siblings that the client is warned.
    is_crowded: bool,
    /// Whether a write was executed in parts.
    is_divided: bool,
}

impl Front {
    pub(super) fn ready_writes(&self, plan: WritePlan) -> ReadyWrites {
        let WritePlan { changes, returning, may_read } = plan;
        let level = changes.level();
        let Changes { mut writes, warnings, is_logged } = changes.finish();
        let has_counters = writes.iter().any(PartitionWrite::has_counters);
        if !may_read {
            Self::hide_stored_values(&mut writes);
        }
        let is_checked = writes.iter().any(|write| write.is_guarded() || write.is_strict());
        if is_checked && !self.parts.cluster.is_upgraded() {
            legacy::remove_checks(&mut writes);
        }
        let rows: usize = writes.iter().map(|write| write.changes.len()).sum();
        self.counters.writes.add(rows as u64);
        let extra_rows = returning.as_ref().and_then(|shown| Returning::of(&writes, shown));
        let mut tables = writes.iter().flat_map(|write| &write.changes).map(|it| &it.table);
        let first = tables.next();
        let table = first.map(|first| (Arc::clone(first), tables.all(|it| it.id == first.id)));
        let row_warnings = RowWarnings::new(may_read);
        ReadyWrites {
            writes,
            is_logged,
            has_counters,
            level,
            returning,
            extra_rows,
            warnings,
            row_warnings,
            table,
        }
    }

    /// Makes refusals independent of the stored values, which a client could otherwise guess one by
    /// one. Increments may then exceed the range of `bigint`.
    fn hide_stored_values(writes: &mut [PartitionWrite]) {
        for write in writes.iter_mut().flat_map(PartitionWrite::versioned_mut) {
            if let Some(cells) = write.change.as_cells_mut() {
                cells.skip_range_checks();
            } else if write.guard != Guard::Off {
                write.guard = Guard::Rows;
            }
        }
    }

    /// Executes a write that must read first.
    pub(super) async fn read_and_write(
        &self,
        first: ChangesRead,
        plan: WritePlan,
        request: &InFlightRequest,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        let (level, mut deleted) = (plan.changes.level(), 0);
        let done = self.write_in_steps(first, plan, &mut deleted, request, coordinator).await;
        done.map_err(|error| match deleted {
            0 => error,
            rows => errors::of_unfinished_delete(&error, rows, level),
        })
    }

    /// Alternates between reads and the steps of a large DELETE, then writes the remaining changes.
    /// `deleted` counts the rows of the completed steps.
    async fn write_in_steps(
        &self,
        first: ChangesRead,
        mut plan: WritePlan,
        deleted: &mut usize,
        request: &InFlightRequest,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        let pauses = &request.context.client.pauses;
        let until = self.parts.clock.now() + STEPS_TIME_MAX;
        let (mut next, mut steps) = (Some(first), WriteResult::default());
        let mut slice = TimeSlice::new(self.parts.clock.now());
        let mut ranges = RangeDeleter::new(coordinator);
        while let Some(read) = next {
            slice.pause(self.parts.clock.as_ref()).await;
            read_for(read, &mut plan, &mut ranges, coordinator).await?;
            // Each step has its own deadline, so the read may have found much later writes.
            if pauses.was_paused() {
                return Err(errors::of_pause(plan.changes.level()));
            }
            if let Some(writes) = plan.changes.take_step() {
                let rows: usize = writes.iter().map(|write| write.changes.len()).sum();
                self.counters.writes.add(rows as u64);
                let changes = writes.iter().flat_map(|write| &write.changes);
                let bytes = changes.map(|it| size_of_val(it) + it.change.size()).sum();
                let _memory = self.memory.share(bytes)?;
                let mut ignored = RowWarnings::new(plan.may_read);
                steps.include(write_all(writes, &mut ignored, pauses, coordinator).await?);
                *deleted += rows;
                Box::pin(ranges.sweep()).await;
            }
            next = plan.changes.next_read();
            if next.is_some() && request.is_cancelled() {
                return Err(cancelled());
            } else if next.is_some() && self.is_dismissed() {
                return Err(ErrorReply::new(ErrorKind::Overloaded, "the node is stopping"));
            } else if next.is_some() && self.parts.clock.now() >= until {
                let text = "the statement has exceeded its time limit";
                return Err(ErrorReply::new(ErrorKind::Overloaded, text));
            }
        }
        let mut done = self.ready_writes(plan).execute(pauses, coordinator).await?;
        done.write_warnings.insert(steps.warnings);
        done.write_warnings.insert(Box::pin(ranges.sweep()).await);
        let warning = steps.ack_count.warning(&steps.stand_ins);
        done.warnings.extend(warning.filter(|it| !done.warnings.contains(it)));
        Ok(done)
    }
}

impl ReadyWrites {
    /// Estimates the memory that the coordinator needs while it executes the writes.
    pub(super) fn working_bytes(&self) -> usize {
        let at_once = if self.is_logged { usize::MAX } else { WRITES_AT_ONCE };
        let reads = |write: &PartitionWrite| {
            write.changes.iter().filter(|it| it.reads_first || it.reads_base()).count()
        };
        let reads: usize = self.writes.iter().take(at_once).map(reads).sum();
        self.writes.len().min(at_once) * WRITE_BYTES + reads.min(ROWS_AT_ONCE) * READ_BYTES
    }

    /// Takes the write out if it is the only one and nothing can follow it. Its result then goes
    /// to [`Self::finish_single`].
    pub(super) fn take_single(&mut self) -> Option<PartitionWrite> {
        let is_single = self.writes.len() == 1 && !self.is_logged && self.extra_rows.is_none();
        self.writes.pop_if(|write| is_single && !write.is_divisible)
    }

    pub(super) fn finish_single(
        self,
        result: Result<WriteResult, WriteError>,
    ) -> Result<Done, ErrorReply> {
        let result = result.map_err(|error| {
            let (table, _) = self.table.as_ref().expect("a write has at least one change");
            let Self { level, has_counters, .. } = self;
            let may_read = self.row_warnings.may_read;
            let progress =
                errors::Progress { level, done: 0, partitions: 1, has_counters, may_read };
            errors::of_write(&error, table, progress)
        })?;
        self.finish(result)
    }

    /// Writes all partitions and waits for them.
    pub(super) async fn execute(
        mut self,
        pauses: &PauseWatch,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        let writes = std::mem::take(&mut self.writes);
        if self.is_logged {
            let result = Box::pin(coordinator.logged_batches().write(writes, pauses)).await;
            let may_read = self.row_warnings.may_read;
            let result = result.map_err(|error| errors::of_batch(&error, self.level, may_read))?;
            return self.finish(result);
        }
        let mut result = write_all(writes, &mut self.row_warnings, pauses, coordinator).await?;
        if let (Some(extra_rows), Some(shown)) = (self.extra_rows.take(), &mut self.returning) {
            let settled = Box::pin(extra_rows.settle(&mut result, shown, coordinator)).await;
            settled.map_err(|it| errors::of_unread_write(&it, self.level, self.has_counters))?;
        }
        self.finish(result)
    }

    fn finish(self, result: WriteResult) -> Result<Done, ErrorReply> {
        let WriteResult { written, ack_count, stand_ins, warnings: write_warnings } = result;
        let Self { returning, mut warnings, mut row_warnings, table, is_logged, .. } = self;
        warnings.extend(ack_count.warning(&stand_ins));
        row_warnings.add(&written);
        let RowWarnings { texts, is_crowded, is_divided, .. } = row_warnings;
        if is_divided {
            let cause = WriteError::TooLarge;
            let rows = PartitionWrite::PART_ROWS;
            warnings.push(format!("{cause}: they were written {rows} at a time, not atomically"));
        }
        warnings.extend(texts.into_iter().take(WARNINGS_MAX));
        let collects = table.and_then(|(table, is_only)| (is_only && is_crowded).then_some(table));
        let outcome = match (returning, written.into_iter().next()) {
            (Some((key, answer)), Some(WrittenRow { row, .. })) => {
                let row = row.into_siblings().ok_or_else(errors::of_unreadable_row);
                let row =
                    row.map_err(|it| errors::of_unread_write(&it, self.level, self.has_counters))?;
                Outcome::Row { answer, key, row: RowCopy::Siblings(row) }
            }
            _ => Outcome::Void,
        };
        Ok(Done { outcome, warnings, write_warnings, collects, is_final: is_logged, _memory: None })
    }
}

/// Returns the error of a long read that a pause of this node has stopped.
pub(super) fn paused() -> ErrorReply {
    ErrorReply::new(ErrorKind::Overloaded, WriteError::Paused.to_string())
}

/// Executes a read that the statements need before they can write.
async fn read_for(
    read: ChangesRead,
    WritePlan { changes, may_read, .. }: &mut WritePlan,
    ranges: &mut RangeDeleter<'_>,
    coordinator: &Coordinator,
) -> Result<(), ErrorReply> {
    let level = changes.level();
    match read {
        ChangesRead::Row { table, key } => {
            let read = RowRead::new(table, key, level);
            let row = coordinator.read_row(read).await;
            match changes.on_row(&row.map_err(|error| errors::of_read(&error))?.row) {
                Ok(()) => Ok(()),
                Err(PlanError::ListIndex { index, .. }) if !*may_read => {
                    Err(ErrorReply::new(ErrorKind::Invalid, errors::of_withheld_list(index)))
                }
                Err(error) => Err(error.into()),
            }
        }
        ChangesRead::Rows { table, round, sweep } => {
            let read = RangeRead {
                table,
                tokens: round.tokens,
                range: round.range,
                rows_max: round.rows_max,
                order: Order::Forward,
                level,
            };
            if let Some(count) = ranges.ranges_wanted() {
                let unread = changes.unread_ranges(&read.table, count);
                Box::pin(ranges.read_ahead(&read, unread)).await;
            }
            let page = ranges.read(read, sweep).await;
            let page = page.map_err(|error| errors::of_read(&error))?;
            Ok(changes.on_rows(page.rows, page.resume_after)?)
        }
    }
}

/// Executes the writes. If there are several, the result holds no rows: only their warnings are
/// kept, because the rows can be much larger than the request.
async fn write_all(
    writes: Vec<PartitionWrite>,
    warnings: &mut RowWarnings,
    pauses: &PauseWatch,
    coordinator: &Coordinator,
) -> Result<WriteResult, ErrorReply> {
    let write = |write: PartitionWrite| async {
        let (level, table) = (write.level, Arc::clone(&write.changes[0].table));
        let rows = write.changes.len();
        // A guard must refuse all rows of a CQL partition or none, so such a write stays whole.
        let copy = (write.is_divisible && !write.is_guarded()).then(|| write.clone());
        // Each partition has its own deadline.
        let outcome = if pauses.was_paused() {
            Err(WriteError::Paused)
        } else {
            coordinator.write(write).await
        };
        (rows, copy, outcome.map_err(|error| (error, (level, table))))
    };
    let mut partitions = writes.len();
    let has_counters = writes.iter().any(PartitionWrite::has_counters);
    let mut waiting = VecDeque::from(writes);
    let mut running = FuturesUnordered::new();
    let mut running_rows = 0;
    let mut all = WriteResult::default();
    let (mut done, mut failed) = (0, None);
    loop {
        while failed.is_none()
            && running.len() < WRITES_AT_ONCE
            && running_rows < ROWS_AT_ONCE
            && let Some(next) = waiting.pop_front()
        {
            running_rows += next.changes.len();
            running.push(write(next));
        }
        let Some((rows, copy, outcome)) = running.next().await else { break };
        running_rows -= rows;
        match (outcome, copy) {
            (Ok(mut result), _) => {
                done += 1;
                if partitions == 1 {
                    all.written = std::mem::take(&mut result.written);
                } else {
                    warnings.add(&result.written);
                }
                all.include(result);
            }
            (Err((WriteError::TooLarge, _)), Some(whole)) => {
                let parts = whole.into_parts();
                partitions += parts.len() - 1;
                waiting.extend(parts);
                warnings.is_divided = true;
            }
            (Err(failure), _) => errors::keep_decisive(&mut failed, failure),
        }
    }
    match failed {
        None => Ok(all),
        Some((error, (level, table))) => Err(errors::of_write(
            &error,
            &table,
            errors::Progress { level, done, partitions, has_counters, may_read: warnings.may_read },
        )),
    }
}

impl RowWarnings {
    fn new(may_read: bool) -> Self {
        Self { may_read, texts: BTreeSet::new(), is_crowded: false, is_divided: false }
    }

    fn add(&mut self, written: &[WrittenRow]) {
        self.texts.extend(written.iter().flat_map(|row| warnings_of(row, self.may_read)));
        self.is_crowded |= written.iter().any(|row| row.is_crowded);
    }
}

/// Returns the client's warnings for one written row.
fn warnings_of(written: &WrittenRow, may_read: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if written.is_crowded {
        let siblings = written.row.clone().into_siblings().map_or(0, |row| row.versions().len());
        // Use the text of the error that follows if the siblings keep accumulating.
        warnings.push(RowError::TooManySiblings { siblings }.to_string());
    }
    if written.has_equal_sibling && may_read {
        warnings.push(
            "the row has a sibling of equal content: this write was probably sent twice".to_owned(),
        );
    }
    warnings
}
