//! Stamps the rows of a logged batch on the coordinator, before the batch is logged.
//!
//! Rows of last-write-wins tables need no stamp. Each other row is read, and the batch's
//! changes are applied to it with dots from `coord/batch/batch_dots`. As after any other stamp,
//! the whole resulting row is logged and sent. Nothing is on disk yet, so a failure here has no
//! effect.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream;
use repair::logged::LoggedWrite;
use repair::version::{
    Dot, Guard, Minter, Replaceable, RewrittenBytes, Siblings, StampError, VersionVector, Write,
    WriteWarning, WriteWarnings, stamp_after,
};
use ring::StoreId;
use schema::{PartitionWrite, ReplicaMutation, RowChange, RowKey, RowRead, Table};
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use super::LoggedBatches;
use crate::coord::batch::batch_dots::{Lane, Reservations};
use crate::coord::error::{BatchError, ReadError, RowError, WriteError};
use crate::coord::write::drive::read_first::{FirstRead, ReadPurpose};
use crate::coord::write::{WriteResult, WrittenRow};
use crate::faults::plant;
use crate::memory::Reservation;

/// How many rows of one batch are read at once.
const READS_AT_ONCE: usize = 256;

/// A stamped row is in memory this many times: decoded, encoded, in the log, and in its messages.
const COPIES: usize = 4;

/// How often a row is read from all replicas to find an actor that can be reused.
const SEARCHES_MAX: usize = 3;

/// A batch's changes to one row of a siblings or merge table, in statement order.
struct BatchRowChanges {
    table: Arc<Table>,
    key: RowKey,
    /// The changes, and whether each replaces what a read finds.
    writes: Vec<(Write, bool)>,
    level: Consistency,
}

impl BatchRowChanges {
    /// Returns the read of the row at the batch's level.
    fn read(&self) -> RowRead {
        let is_strict = self.writes.iter().any(|(write, _)| write.is_strict);
        RowRead { is_strict, ..RowRead::new(Arc::clone(&self.table), self.key.clone(), self.level) }
    }
}

/// The encoded row after the batch, and the result of each change. `row` is empty if the row has
/// never been written.
struct StampedBatchRow {
    table: Arc<Table>,
    key: Bytes,
    row: Bytes,
    written: Vec<WrittenRow>,
    warnings: WriteWarnings,
}

impl LoggedBatches<'_> {
    /// Returns the rows that the replicas must merge, grouped by CQL partition, and the result of
    /// each stamped change. `memory` grows with the rows.
    ///
    /// Each row has its own deadline, like each CQL partition of any batch. The first failure ends
    /// all reads.
    pub(in crate::coord) async fn stamp_ahead(
        &self,
        writes: Vec<PartitionWrite>,
        dots: &Reservations<'_>,
        memory: &mut Reservation,
    ) -> Result<(Vec<LoggedWrite>, WriteResult), BatchError> {
        let mut changed: BTreeMap<Bytes, BatchRowChanges> = BTreeMap::new();
        let mut all = Vec::with_capacity(writes.len());
        for PartitionWrite { changes, level, .. } in writes {
            let mut rows = Vec::new();
            for RowChange { table, reads_first, change } in changes {
                match change {
                    ReplicaMutation::Cells { key, operand } => rows.push((key, operand)),
                    ReplicaMutation::Versioned { key, write } => {
                        let plan = key.as_bytes().clone();
                        let row = changed.entry(plan.clone()).or_insert_with(|| {
                            rows.push((plan, Bytes::new()));
                            BatchRowChanges { table, key, writes: Vec::new(), level }
                        });
                        row.writes.push((write, reads_first));
                    }
                }
            }
            all.push(LoggedWrite { level, rows });
        }
        let rewritten = RewrittenBytes::default();
        let stamped = changed.into_values().map(|row| self.stamp_row_ahead(row, &rewritten, dots));
        let stamped: Vec<_> = stamped.collect();
        let mut stamped = stream::iter(stamped).buffer_unordered(READS_AT_ONCE);
        let mut rows = BTreeMap::new();
        let mut result = WriteResult::default();
        let mut bytes = 0;
        while let Some(row) = stamped.next().await {
            let row = row?;
            bytes += COPIES * row.row.len();
            if !memory.resize(bytes) {
                return Err(BatchError::Refused {
                    error: WriteError::Overloaded,
                    table: row.table,
                });
            }
            rows.insert(row.key, row.row);
            result.written.extend(row.written);
            result.warnings.insert(row.warnings);
        }
        for write in &mut all {
            for (key, row) in &mut write.rows {
                if let Some(stamped) = rows.remove(key) {
                    *row = stamped;
                }
            }
            // A DELETE that found no row has nothing to write.
            write.rows.retain(|(_, row)| !row.is_empty());
        }
        Ok((all, result))
    }

    async fn stamp_row_ahead(
        &self,
        changed: BatchRowChanges,
        rewritten: &RewrittenBytes,
        dots: &Reservations<'_>,
    ) -> Result<StampedBatchRow, BatchError> {
        let deadline = self.coordinator.clock.now() + self.coordinator.timeouts.write;
        let refused = |error| BatchError::Refused { error, table: Arc::clone(&changed.table) };
        let FirstRead { row: mut before, replaceable, mut warnings, has_failed, .. } =
            self.read_ahead(&changed, deadline).await.map_err(refused)?;
        let lane = self.reserve_actor(&changed, &mut before, dots, deadline).await;
        let mut row = before.clone();
        let mut own = Vec::<Dot>::new();
        let mut written = Vec::new();
        for (write, reads_first) in &changed.writes {
            let mut write = write.clone();
            if *reads_first {
                write.context = before.vector().clone();
            }
            if has_failed {
                write.guard = Guard::Off;
            }
            if let Some(cells) = write.change.as_cells_mut() {
                cells.replaceable = replaceable.clone();
            }
            // A lane already has its actor, so it takes no epoch.
            let mut minter = Minter { store: lane.store(), epochs: || 0, rule: &lane };
            let stamped = stamp_after(Some(&row), &write, &own, &mut minter)
                .and_then(|stamped| rewritten.count(&write, &stamped).map(|()| stamped))
                .map_err(|error| refused(of_stamp(&error, changed.level)))?;
            own.extend(stamped.dot);
            warnings.insert(stamped.warnings);
            row = stamped.row.clone();
            written.push(WrittenRow::from(stamped));
        }
        // A change to a merge table has a dot for each cell.
        let last =
            own.last().and_then(|own| row.vector().dots().find(|dot| dot.actor == own.actor));
        dots.minted(&lane, last);
        let key = changed.key.as_bytes().clone();
        let row = if row.is_unwritten() { Bytes::new() } else { row.encode().into() };
        Ok(StampedBatchRow { table: Arc::clone(&changed.table), key, row, written, warnings })
    }

    /// Reserves the actor under which the batch writes a row. To avoid a new actor, it may read the
    /// row from all replicas and merge the result into `row`.
    async fn reserve_actor<'a>(
        &self,
        changed: &BatchRowChanges,
        row: &mut Siblings,
        dots: &Reservations<'a>,
        deadline: Instant,
    ) -> Lane<'a> {
        self.open_actors(deadline).await;
        let start = || self.actors.dots.read_start();
        // A slow replica must not use up the deadline, and then costs only a new actor.
        let now = self.coordinator.clock.now();
        let until = now + deadline.saturating_duration_since(now) / 2;
        let mut of_all = None;
        plant!(self.coordinator.faults, ReuseBatchActor, of_all = Some(start()));
        for search in 0..=SEARCHES_MAX {
            let snapshot = self.coordinator.metadata();
            self.actors.dots.note_metadata(snapshot.epoch(), !snapshot.value.is_settled());
            if let Some(lane) = dots.reuse(row.vector(), of_all) {
                return lane;
            }
            if search == SEARCHES_MAX || !self.actors.dots.may_find_actor(row.vector()) {
                break;
            }
            of_all = Some(start());
            let table = Arc::clone(&changed.table);
            let key = changed.key.clone();
            let read = RowRead::new(table, key, Consistency::All);
            match Box::pin(self.coordinator.read_row_by(&read, until)).await {
                Ok(found) if found.ack_count.stand_ins == 0 => {
                    row.merge(&found.row.into_siblings().unwrap_or_default());
                }
                _ => break,
            }
        }
        dots.fresh(|| self.new_batch_store())
    }

    fn new_batch_store(&self) -> StoreId {
        self.coordinator
            .replica
            .store_identity()
            .store
            .writer_id(self.coordinator.random.next_u64())
    }

    /// Takes over the actors that the last run has saved, unless that has happened already. If it
    /// fails, the batch gets actors for a single use.
    async fn open_actors(&self, deadline: Instant) {
        let open = self.actors.is_open.get_or_try_init(async || {
            // The first commit after the confirmation decides whether the writer id is kept.
            self.coordinator.replica.store_identity().is_confirmed.then_some(()).ok_or(())?;
            let saved = self.coordinator.replica.swap_batch_actors(None).await.map_err(drop)?;
            self.actors.dots.open(
                saved.as_deref(),
                self.coordinator.replica.writer_id(),
                self.new_batch_store(),
            );
            Ok::<(), ()>(())
        });
        let _ = timeout_at(deadline, open).await;
    }

    /// Saves the actors of logged batches for the next run. Call this when the node stops.
    pub async fn save_actors(&self) {
        let Some(saved) = self.actors.dots.close(self.coordinator.replica.writer_id()) else {
            return;
        };
        if let Err(error) = self.coordinator.replica.swap_batch_actors(Some(saved)).await {
            tracing::debug!(%error, "could not save the actors of logged batches");
        }
    }

    /// Reads the row to which the changes apply.
    ///
    /// The row must cover the contexts of the UPDATE statements, and those that spare siblings. In a
    /// siblings table, the other changes can do without the row if no replica is live, apart from a
    /// DELETE without a context. That costs a new actor, so a timeout fails the batch instead.
    async fn read_ahead(
        &self,
        changed: &BatchRowChanges,
        deadline: Instant,
    ) -> Result<FirstRead, WriteError> {
        let is_merge = changed.table.conflict.is_merge();
        let writes = changed.writes.iter().map(|(write, _)| write);
        let builds_on_context = |write: &&Write| {
            is_merge || !write.spared.is_empty() || write.change.changes_to_base().is_some()
        };
        let updates: Vec<_> = writes.filter(builds_on_context).collect();
        let seen: VersionVector = updates.iter().flat_map(|write| write.context.dots()).collect();
        if is_merge || changed.writes.iter().any(|(_, reads_first)| *reads_first) {
            let row = self.read_first_ahead(changed, seen, deadline).await;
            return row.map_err(|error| of_read(&error));
        }
        let mut warnings = WriteWarnings::default();
        let mut has_failed = false;
        if updates.iter().any(|write| write.builds_on_newest()) {
            let until = self.coordinator.halfway_to(deadline);
            match self.read_first_ahead(changed, seen.clone(), until).await {
                Ok(found) => return Ok(found),
                Err(error) => {
                    warnings.insert(WriteWarning::IncompleteRead);
                    has_failed = !self.coordinator.has_reached_half(&changed.read(), &error);
                }
            }
        }
        let read = RowRead::new(Arc::clone(&changed.table), changed.key.clone(), Consistency::One);
        let read = RowRead { at_least: (!seen.is_empty()).then_some(seen), ..read };
        match Box::pin(self.coordinator.read_row_by(&read, deadline)).await {
            Ok(found) => {
                let row = found.row.into_siblings().unwrap_or_default();
                Ok(FirstRead { row, warnings, has_failed, ..FirstRead::default() })
            }
            Err(ReadError::Outdated) => Err(WriteError::Outdated),
            Err(ReadError::Unavailable { .. }) if updates.is_empty() => Ok(FirstRead::default()),
            Err(error) => Err(of_read(&error)),
        }
    }

    /// Reads the row like a single write that replaces what it finds. The row must cover `seen`.
    async fn read_first_ahead(
        &self,
        changed: &BatchRowChanges,
        seen: VersionVector,
        deadline: Instant,
    ) -> Result<FirstRead, ReadError> {
        let read = changed.read();
        let mut found =
            self.coordinator.read_first(&read, ReadPurpose::StampAhead, deadline).await?;
        if !found.row.vector().includes(&seen) {
            let read = RowRead { level: Consistency::One, at_least: Some(seen), ..read.clone() };
            let history = Box::pin(self.coordinator.read_row_by(&read, deadline)).await?;
            found.row.merge(&history.row.into_siblings().unwrap_or_default());
        }
        if changed.writes.iter().any(|(write, _)| write.is_contested_in(&found.row)) {
            let read = (read, ReadPurpose::StampAhead);
            return Box::pin(self.coordinator.read_contested(read, found, deadline)).await;
        }
        Ok(FirstRead { replaceable: Replaceable::Covered(found.row.vector().clone()), ..found })
    }
}

/// Converts the error of a read into that of the write which depends on it.
fn of_read(error: &ReadError) -> WriteError {
    match *error {
        ReadError::Unavailable { level, required, alive } => {
            WriteError::Unavailable { level, required, alive }
        }
        ReadError::Timeout { level, received, required }
        | ReadError::Behind { level, received, required } => {
            WriteError::Timeout { level, received: received.min(required - 1), required }
        }
        ReadError::Outdated | ReadError::Building { .. } | ReadError::SameViewKey => {
            WriteError::Outdated
        }
        ReadError::Overloaded | ReadError::OverLimit { .. } | ReadError::Unreadable => {
            WriteError::Overloaded
        }
        ReadError::TooLarge { bytes } => RowError::TooLong { bytes: bytes as usize }.into(),
    }
}

fn of_stamp(error: &StampError, level: Consistency) -> WriteError {
    match RowError::of(error) {
        Some(refused) => WriteError::Invalid(refused),
        None => WriteError::Timeout { level, received: 0, required: 1 },
    }
}
