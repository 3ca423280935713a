//! Repairs unreadable local rows with data from another replica.
//!
//! [`Apply`] repairs rows of siblings tables, which it reads anyway. Anti-entropy uses
//! [`RepairRows`], which also reads and repairs cells.
//!
//! Invariant: incoming data is merged with whatever is still readable, and never overwrites it. A
//! repaired row of a siblings table gets a fresh actor epoch in its version vector, because the
//! lost bytes may have held unknown dots of this store. An I/O error does not count as corruption,
//! so nothing is repaired while the disk fails.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use repair::cells::{self, Kind, kind_of};
use repair::is_sound;
use repair::version::{ActorRule, SafeRule};
use schema::RowKey;

use crate::faults::plant;
use crate::replica::bulk::{MERGE_COST, yield_between_rows};
use crate::replica::change_log::log_row;
use crate::replica::{
    Apply, FetchFailure, IncomingRow, Missed, Replica, ReplicaCounters, WriteFailure,
};
use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{EngineError, Family};

/// The local state of a row that another replica's row is merged into.
pub(in crate::replica) struct Local {
    /// The encoded row, unless it is missing or corrupt.
    pub(in crate::replica) row: Option<Bytes>,
    /// Whether the stored row is corrupt.
    pub(in crate::replica) is_damaged: bool,
}

/// Reads the local row through the pending batch and the row cache.
///
/// # Errors
/// [`FetchFailure`] on an I/O error.
pub(in crate::replica) fn local_row(
    txn: &WriteTxn<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Local, FetchFailure> {
    local(txn.get(Family::Rows, key.as_ref()), key, counters)
}

/// Like [`local_row`], but bypasses the row cache.
///
/// # Errors
/// [`FetchFailure`] on an I/O error.
pub(in crate::replica) fn stored_row(
    txn: &WriteTxn<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Local, FetchFailure> {
    local(txn.get_stored(Family::Rows, key.as_ref()), key, counters)
}

fn local(
    found: Result<Option<Bytes>, EngineError>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Local, FetchFailure> {
    match found {
        Ok(row) => Ok(Local { row, is_damaged: false }),
        Err(error @ EngineError::Corrupt { .. }) => Ok(damaged_row(key, counters, &error)),
        Err(error) => Err(counters.damaged(key.as_ref(), &error)),
    }
}

/// Counts and logs a row that is about to be repaired.
pub(in crate::replica) fn damaged_row(
    key: &RowKey,
    counters: &ReplicaCounters,
    why: &dyn std::fmt::Display,
) -> Local {
    note(counters, key.as_ref(), why);
    Local { row: None, is_damaged: true }
}

fn note(counters: &ReplicaCounters, key: &[u8], why: &dyn std::fmt::Display) {
    counters.repaired_rows.increment();
    tracing::warn!(key_len = key.len(), %why, "repaired a stored row that could not be read");
}

/// Like [`Apply`], but reads the stored cells first. Damaged cells are repaired, and a row that is
/// new to this replica is stored as a plain value, which readers do not have to merge.
#[derive(Debug)]
pub struct RepairRows<R = SafeRule> {
    /// The rows.
    pub apply: Apply<R>,
}

impl<R: ActorRule + Send + 'static> Mutation for RepairRows<R> {
    type Answer = Result<(), WriteFailure>;

    fn size(&self) -> usize {
        self.apply.size()
    }

    fn may_use_reserve(&self) -> bool {
        self.apply.may_use_reserve()
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        let Self { apply: Apply { rows, cause, missed, rule, counters } } = self;
        let mut merged = Vec::new();
        let mut values = BTreeMap::<Bytes, Bytes>::new();
        for incoming in rows {
            let IncomingRow::Cells { key, operand, garbage } = incoming else {
                merged.push(incoming);
                continue;
            };
            txn.note_garbage(&key, operand.len(), garbage);
            match values.entry(key) {
                // A long row arrives in pieces.
                Entry::Occupied(mut value) => {
                    value.insert(cells::merge_encoded(Some(value.get()), [&operand[..]]).into());
                }
                Entry::Vacant(place) => {
                    let mut value = value_to_put(txn, place.key(), &operand, &counters)?;
                    plant!(txn.faults, OverwriteCells, value = value.or(Some(operand.clone())));
                    match value {
                        Some(value) => drop(place.insert(value)),
                        None => merged.push(IncomingRow::Cells {
                            key: place.into_key(),
                            operand,
                            garbage: None,
                        }),
                    }
                }
            }
        }
        Apply { rows: merged, cause, missed, rule, counters }.run(txn)?;
        for (key, value) in values {
            log_row(txn, cause, &key, &value, true);
            txn.put(Family::Rows, key, value);
        }
        Ok(())
    }
}

/// Returns the value to store if the key is missing or its value is unreadable. Returns `None` if
/// the operand can be merged normally.
fn value_to_put(
    txn: &WriteTxn<'_>,
    key: &Bytes,
    operand: &Bytes,
    counters: &ReplicaCounters,
) -> Result<Option<Bytes>, FetchFailure> {
    match txn.get_stored(Family::Rows, key) {
        Ok(None) => Ok(Some(operand.clone())),
        Ok(Some(value)) if is_sound(&value) => Ok(None),
        Ok(Some(value)) => {
            note(counters, key, &"a change that was merged into it cannot be read");
            Ok(Some(salvaged(&value, operand)))
        }
        Err(error @ EngineError::Corrupt { .. }) => {
            note(counters, key, &error);
            Ok(Some(operand.clone()))
        }
        Err(error) => Err(counters.damaged(key, &error)),
    }
}

/// Merges `operand` into the readable part of `value`. Only the part of the operand's kind is kept,
/// because one key never holds both a row and range tombstones.
fn salvaged(value: &[u8], operand: &Bytes) -> Bytes {
    let readable = cells::salvage(value);
    let readable = match kind_of(operand) {
        Some(Kind::Ranges) => readable.ranges.map(|ranges| ranges.encode()),
        _ => readable.row.map(|row| row.encode()),
    };
    cells::merge_encoded(readable.as_deref(), [operand.as_ref()]).into()
}

impl Replica {
    /// Like [`Replica::apply`], but also repairs unreadable local rows, and commits in pieces.
    /// Anti-entropy uses it for rows that differ. Rows that cannot be decoded are skipped.
    ///
    /// # Errors
    /// [`WriteFailure`]. The earlier pieces may have been merged anyway.
    pub async fn repair_readable_rows(
        &self,
        rows: Vec<(Bytes, Bytes)>,
    ) -> Result<(), WriteFailure> {
        let unreadable = self.unreadable_among(&rows);
        let rows = rows.into_iter().filter_map(|(key, value)| {
            yield_between_rows();
            IncomingRow::read(key, value).ok()
        });
        let mut rows: Vec<_> = rows.collect();
        let piece_rows = self.piece_rows(MERGE_COST);
        plant!(self.faults, SkipLastPiece, rows.truncate(rows.len() - rows.len() % piece_rows));
        let mut rest = rows.into_iter();
        while rest.len() > 0 {
            let rows = rest.by_ref().take(piece_rows).collect();
            let counters = Arc::clone(&self.counters);
            let cause = self.cause_of_copies();
            let apply = Apply { rows, cause, missed: Missed::new(), rule: SafeRule, counters };
            self.commits.commit(RepairRows { apply }).await??;
        }
        self.recheck_unreadable(unreadable);
        Ok(())
    }
}
