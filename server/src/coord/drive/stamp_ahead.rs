//! Rows of a logged batch, stamped before anybody is asked to write them.
//!
//! Rows of last-write-wins tables come with all that it takes. Those of siblings tables are read,
//! and get what the batch makes of them with dots of its own (`coord/batch_dots`); what is logged
//! and sent is the whole row, as after any other stamp. Nothing is on any disk yet, so whatever
//! fails here has done nothing.
//!
//! Caller: `logged`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream;
use repair::logged::LoggedWrite;
use repair::version::{
    Change, Dot, Minter, Siblings, StampError, VersionVector, Write, stamp_after,
};
use schema::{PartitionWrite, ReplicaMutation, RowChange, RowKey, RowRead, Table};
use tokio::time::Instant;
use types::Consistency;

use super::Coordinator;
use crate::coord::batch_dots::NoEpochs;
use crate::coord::error::{BatchError, ReadError, RowError, WriteError};
use crate::coord::write::WrittenRow;

/// How many rows of one batch are read at once.
const READS_AT_ONCE: usize = 32;

/// What a batch does to one row of a siblings table, in the order of its statements.
struct Changed {
    table: Arc<Table>,
    key: RowKey,
    /// The changes, and whether each is a DELETE without context.
    writes: Vec<(Write, bool)>,
    level: Consistency,
}

/// The row as the batch leaves it, no bytes where nobody has ever written it, and what became of
/// each change.
struct Stamped {
    key: Bytes,
    row: Bytes,
    written: Vec<WrittenRow>,
}

impl Coordinator {
    /// The rows of a batch as they are to be merged by every copy, partition by partition.
    pub(super) async fn stamp_ahead(
        &self,
        writes: Vec<PartitionWrite>,
        deadline: Instant,
    ) -> Result<(Vec<LoggedWrite>, Vec<WrittenRow>), BatchError> {
        let mut changed: BTreeMap<Bytes, Changed> = BTreeMap::new();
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
                            Changed { table, key, writes: Vec::new(), level }
                        });
                        row.writes.push((write, reads_first));
                    }
                }
            }
            all.push(LoggedWrite { level, rows });
        }
        let stamped = changed.into_values().map(|row| self.stamp_row_ahead(row, deadline));
        let stamped: Vec<_> = stamped.collect();
        let mut stamped = stream::iter(stamped).buffer_unordered(READS_AT_ONCE);
        let (mut rows, mut written) = (BTreeMap::new(), Vec::new());
        while let Some(row) = stamped.next().await {
            let row = row?;
            rows.insert(row.key, row.row);
            written.extend(row.written);
        }
        for write in &mut all {
            for (key, row) in &mut write.rows {
                if let Some(stamped) = rows.remove(key) {
                    *row = stamped;
                }
            }
            // Of a removal that has found no row there is nothing to write.
            write.rows.retain(|(_, row)| !row.is_empty());
        }
        Ok((all, written))
    }

    async fn stamp_row_ahead(
        &self,
        changed: Changed,
        deadline: Instant,
    ) -> Result<Stamped, BatchError> {
        let refused = |error| BatchError::Refused { error, table: Arc::clone(&changed.table) };
        let before = self.read_ahead(&changed, deadline).await.map_err(refused)?;
        let name = || self.replica.store_identity().store.of_batches(self.random.next_u64());
        let rule = self.batch_dots.of(&changed.key, name);
        let (mut row, mut own, mut written) = (before.clone(), Vec::<Dot>::new(), Vec::new());
        for (write, reads_first) in &changed.writes {
            let mut write = write.clone();
            if *reads_first {
                write.context = before.vector().clone();
            }
            let mut minter = Minter { store: rule.store, epochs: NoEpochs, rule };
            let stamped = stamp_after(Some(&row), &write, &own, &mut minter)
                .map_err(|error| refused(of_stamp(&error, changed.level)))?;
            own.extend(stamped.dot);
            row = stamped.row.clone();
            written.push(WrittenRow::from(stamped));
        }
        let key = changed.key.as_bytes().clone();
        let row = if row.is_unwritten() { Bytes::new() } else { row.encode().into() };
        Ok(Stamped { key, row, written })
    }

    /// The row as the changes need it: what the contexts name, and at the level of the batch what a
    /// DELETE without one removes. An INSERT needs nothing that cannot be had.
    async fn read_ahead(
        &self,
        changed: &Changed,
        deadline: Instant,
    ) -> Result<Siblings, WriteError> {
        let reads_first = changed.writes.iter().any(|(_, reads_first)| *reads_first);
        let updates =
            changed.writes.iter().filter(|(it, _)| matches!(it.change, Change::Update(_)));
        let (mut seen, mut needs_row) = (VersionVector::default(), reads_first);
        for (update, _) in updates {
            seen.join(&update.context);
            needs_row = true;
        }
        let read = RowRead {
            table: Arc::clone(&changed.table),
            key: changed.key.clone(),
            level: if reads_first { changed.level } else { Consistency::One },
            at_least: (!seen.is_empty()).then_some(seen),
        };
        match self.read_row_by(&read, deadline).await {
            Ok(found) => Ok(found.row.into_siblings().unwrap_or_default()),
            Err(ReadError::Outdated) => Err(WriteError::Outdated),
            Err(_) if !needs_row => Ok(Siblings::default()),
            Err(error) => Err(of_read(&error)),
        }
    }
}

/// What a read that did not succeed means for the write that needs it.
fn of_read(error: &ReadError) -> WriteError {
    match *error {
        ReadError::Unavailable { level, required, alive } => {
            WriteError::Unavailable { level, required, alive }
        }
        ReadError::Timeout { level, received, required }
        | ReadError::Behind { level, received, required } => {
            WriteError::Timeout { level, received: received.min(required - 1), required }
        }
        ReadError::Outdated => WriteError::Outdated,
    }
}

fn of_stamp(error: &StampError, level: Consistency) -> WriteError {
    match RowError::of(error) {
        Some(refused) => WriteError::Invalid(refused),
        None => WriteError::Timeout { level, received: 0, required: 1 },
    }
}
