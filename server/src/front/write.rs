//! Carrying out statements that write: read what they need, write partition by partition, answer.
//!
//! ```text
//! ChangesOp -> [reads] -> one write a partition, side by side -> warnings, or what went wrong
//!                         a LOGGED batch of several: all or nothing, `coord/drive/logged`
//! ```
//!
//! Law: what has begun is finished, for a write that is stamped has still to be sent; after the
//! first failure nothing more is begun. Of several partitions the answer never says that nothing
//! was done where something was.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use plan::{self, Changes, ChangesOp, ChangesRead, PlanError, Prepared, ResultFormat, WritePlan};
use schema::{Order, PartitionWrite, RangeRead, RowCopy, RowKey, RowRead, Snapshot, Table};
use types::Consistency;
use wire::{Batch, ErrorKind, ErrorReply, QueryParams, Values, WriteType};

use super::execute::{Done, Outcome};
use super::session::{ClientReply, RequestContext};
use super::statement::{parse, unprepared};
use super::static_row::Returning;
use super::truncate::{ATTEMPTS_MAX, truncated_repeatedly};
use super::{Front, FrontCounters, errors};
use crate::coord::{AckCount, Coordinator, RowError, WriteError, WriteResult, WrittenRow};

/// How many partitions of one request are written at once.
const WRITES_AT_ONCE: usize = 32;

/// How many warnings one answer carries.
const WARNINGS_MAX: usize = 16;

impl Front {
    /// Answers BATCH.
    pub(super) async fn batch(&self, batch: Batch, context: RequestContext) -> ClientReply {
        let count = batch.statements.len();
        let params = QueryParams {
            consistency: batch.consistency,
            values: Values::default(),
            skip_metadata: false,
            page_size: None,
            paging_state: None,
            serial_consistency: batch.serial_consistency,
            timestamp_us: batch.timestamp_us,
            overrides: batch.overrides.clone(),
        };
        context.note_batch(count, &params);
        let done = self.retry_batch_if_truncated(&batch, &params, &context).await;
        self.note_slow(self.since(context.begun), &context, batch.consistency, || {
            let first = batch.statements.first().map(|first| match &first.statement {
                wire::Statement::Text(text) => text.to_string(),
                wire::Statement::Prepared(id) => self.text_of(id),
            });
            format!("a batch of {count} statements, the first: {}", first.unwrap_or_default())
        });
        self.reply(done, &context)
    }

    /// Carries a batch out on rows that are still those of its tables when it is done.
    async fn retry_batch_if_truncated(
        &self,
        batch: &Batch,
        params: &QueryParams,
        context: &RequestContext,
    ) -> Result<Done, ErrorReply> {
        let (count, max) = (batch.statements.len(), self.limits.batch_statements_max);
        if count > max as usize {
            return Err(PlanError::BatchTooLong { count, max }.into());
        }
        for _ in 0..ATTEMPTS_MAX {
            let snapshot = self.snapshot()?;
            let statements = batch.statements.iter().map(|one| {
                let prepared = self.statement_of_batch(&one.statement, &snapshot, context)?;
                Ok((prepared, one.values.clone()))
            });
            let statements = statements.collect::<Result<Vec<_>, ErrorReply>>()?;
            let peer_metadata = self.parts.cluster.peer_metadata();
            let request = self.request(params, &snapshot, &peer_metadata);
            let plan = plan::bind_batch(batch.kind, &statements, &request)?;
            let done = self.run(plan, self.coordinator(context), context.begun).await;
            let is_current = statements.iter().all(|(prepared, _)| self.is_current(prepared));
            if is_current || is_logged(&done) {
                return done;
            }
        }
        Err(truncated_repeatedly())
    }

    fn statement_of_batch(
        &self,
        statement: &wire::Statement,
        snapshot: &Snapshot,
        context: &RequestContext,
    ) -> Result<Arc<Prepared>, ErrorReply> {
        match statement {
            wire::Statement::Text(text) => {
                let syntax = parse(text)?;
                Ok(Arc::new(plan::prepare(&syntax, context.keyspace.as_deref(), snapshot)?))
            }
            wire::Statement::Prepared(id) => {
                self.statements.find(id).ok_or_else(|| unprepared(id))?.under(snapshot)
            }
        }
    }

    /// Carries out what writes.
    pub(super) async fn write(
        &self,
        plan: WritePlan,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        let WritePlan { mut changes, mut returning } = plan;
        // Most writes need nothing read.
        if let Some(first) = changes.next_read() {
            Box::pin(Self::read_for(first, &mut changes, coordinator)).await?;
        }
        let level = changes.level();
        let Changes { writes, warnings, is_logged } = changes.finish();
        let rows = writes.iter().map(|write| write.changes.len()).sum();
        FrontCounters::add(&self.counters.writes, rows);
        let table = only_table(&writes);
        if is_logged {
            let carried = Box::pin(coordinator.write_logged(writes)).await;
            let carried = carried.map_err(|error| errors::of_batch(&error, level))?;
            return Ok(Done { is_logged, ..answered(carried, returning, warnings, table) });
        }
        let unsettled = returning.as_ref().and_then(|shown| Returning::of(&writes, shown));
        let mut carried = Self::write_all(writes, coordinator).await?;
        if let (Some(unsettled), Some(shown)) = (unsettled, &mut returning) {
            Box::pin(unsettled.settle(&mut carried, shown, coordinator)).await?;
        }
        Ok(answered(carried, returning, warnings, table))
    }

    /// Reads what has to be known before anything is written.
    async fn read_for(
        first: ChangesRead,
        changes: &mut ChangesOp,
        coordinator: &Coordinator,
    ) -> Result<(), ErrorReply> {
        let level = changes.level();
        let mut next = Some(first);
        while let Some(read) = next {
            match read {
                ChangesRead::Row { table, key } => {
                    let read = RowRead { table, key, level, at_least: None };
                    let row = coordinator.read_row(read).await;
                    changes.on_row(&row.map_err(|error| errors::of_read(&error))?.row)?;
                }
                ChangesRead::Rows { table, round } => {
                    let read = RangeRead {
                        table,
                        tokens: round.tokens,
                        range: round.range,
                        rows_max: round.rows_max,
                        order: Order::Forward,
                        level,
                    };
                    let page = coordinator.read_range(&read, coordinator.read_deadline()).await;
                    let page = page.map_err(|error| errors::of_read(&error))?;
                    changes.on_rows(page.rows, page.resume_after)?;
                }
            }
            next = changes.next_read();
        }
        Ok(())
    }

    async fn write_all(
        writes: Vec<PartitionWrite>,
        coordinator: &Coordinator,
    ) -> Result<WriteResult, ErrorReply> {
        let partitions = writes.len();
        let write = |write: PartitionWrite| async {
            let (level, first) = (write.level, Arc::clone(&write.changes[0].table));
            let outcome = coordinator.write(write).await;
            outcome.map_err(|error| (error, level, first))
        };
        let writes = match <[PartitionWrite; 1]>::try_from(writes) {
            Ok([only]) => {
                return write(only).await.map_err(|(error, level, table)| {
                    let progress = errors::Progress { level, done: 0, partitions };
                    errors::of_write(&error, &table, progress)
                });
            }
            Err(writes) => writes,
        };
        Box::pin(Self::write_side_by_side(writes, write)).await
    }

    async fn write_side_by_side<F>(
        writes: Vec<PartitionWrite>,
        write: impl Fn(PartitionWrite) -> F,
    ) -> Result<WriteResult, ErrorReply>
    where
        F: Future<Output = Result<WriteResult, (WriteError, Consistency, Arc<Table>)>>,
    {
        let partitions = writes.len();
        let mut waiting = writes.into_iter();
        let mut running: FuturesUnordered<_> =
            waiting.by_ref().take(WRITES_AT_ONCE).map(&write).collect();
        let mut all = WriteResult { written: Vec::new(), ack_count: AckCount::default() };
        let (mut done, mut failed) = (0, None);
        while let Some(outcome) = running.next().await {
            match outcome {
                Ok(WriteResult { written, ack_count }) => {
                    done += 1;
                    all.written.extend(written);
                    all.ack_count = all.ack_count.and(ack_count);
                    if failed.is_none() {
                        running.extend(waiting.next().map(&write));
                    }
                }
                Err(failure) => failed = failed.or(Some(failure)),
            }
        }
        match failed {
            None => Ok(all),
            Some((error, level, table)) => {
                let progress = errors::Progress { level, done, partitions };
                Err(errors::of_write(&error, &table, progress))
            }
        }
    }
}

/// Whether a batch was logged, so that it must not be carried out again: what belongs to tables
/// that were truncated meanwhile is gone, as if it had come first.
pub(super) fn is_logged(done: &Result<Done, ErrorReply>) -> bool {
    match done {
        Ok(done) => done.is_logged,
        Err(error) => {
            matches!(error.kind, ErrorKind::WriteTimeout { write_type: WriteType::Batch, .. })
        }
    }
}

/// What is still to be known of a write of one partition, to answer its client.
pub(super) struct Writing {
    /// The row that is shown after the write, and how.
    pub(super) returning: Option<(RowKey, ResultFormat)>,
    pub(super) warnings: Vec<String>,
    pub(super) level: Consistency,
    pub(super) table: Arc<Table>,
}

/// What a client is told of the write of one partition.
pub(super) fn written(
    outcome: Result<WriteResult, WriteError>,
    writing: Writing,
) -> Result<Done, ErrorReply> {
    let Writing { returning, warnings, level, table } = writing;
    match outcome {
        Ok(carried) => Ok(answered(carried, returning, warnings, Some(table))),
        Err(error) => {
            let progress = errors::Progress { level, done: 0, partitions: 1 };
            Err(errors::of_write(&error, &table, progress))
        }
    }
}

fn answered(
    carried: WriteResult,
    returning: Option<(RowKey, ResultFormat)>,
    mut warnings: Vec<String>,
    table: Option<Arc<Table>>,
) -> Done {
    let WriteResult { written, ack_count } = carried;
    warnings.extend(ack_count.warning());
    let of_rows: BTreeSet<String> = written.iter().flat_map(warnings_of).collect();
    warnings.extend(of_rows.into_iter().take(WARNINGS_MAX));
    let collects = table.filter(|_| written.iter().any(|row| row.is_crowded));
    let outcome = match (returning, written.into_iter().next()) {
        (Some((key, answer)), Some(WrittenRow { row, .. })) => {
            Outcome::Row { answer, key, row: RowCopy::Siblings(row) }
        }
        _ => Outcome::Void,
    };
    Done { outcome, warnings, collects, is_logged: false, _memory: None }
}

/// The table of all changes; none of a batch of several.
fn only_table(writes: &[PartitionWrite]) -> Option<Arc<Table>> {
    let mut tables = writes.iter().flat_map(|write| &write.changes).map(|change| &change.table);
    let first = tables.next()?;
    tables.all(|table| table.id == first.id).then(|| Arc::clone(first))
}

/// What the client is warned of after a write of a row.
fn warnings_of(written: &WrittenRow) -> Vec<String> {
    let mut warnings = Vec::new();
    if written.is_crowded {
        let siblings = written.row.versions().len();
        // In the words of the refusal that comes where nobody heeds this.
        warnings.push(RowError::TooManySiblings { siblings }.to_string());
    }
    if written.has_equal_sibling {
        warnings.push(
            "the row has a sibling of equal content: this write was probably sent twice".to_owned(),
        );
    }
    warnings
}
