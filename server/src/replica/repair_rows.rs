//! Rows of this copy that cannot be read, mended with what another copy holds.
//!
//! Law: what came is merged into what can still be read, never put over it; a mended row of a siblings
//! table gets an entry of a fresh epoch, for nobody knows which own dots the lost bytes had. A failing
//! disk is no damage: nothing is mended while it fails.
//!
//! Callers: [`Apply`] for rows that it reads anyway, and exchanges, which read cells for this.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use repair::cells::{self, Kind, kind_of};
use repair::is_sound;
use repair::version::{ActorRule, SafeRule, Siblings};
use schema::RowKey;

use super::bulk::{MERGE_COST, yield_between_rows};
use super::{Apply, FetchFailure, Incoming, Missed, Replica, ReplicaCounters, WriteFailure};
use crate::faults::Fault;
use crate::store::commit::{Mutation, View};
use crate::store::engine::{EngineError, Family};

/// What this copy holds of a row that another copy is merged into.
pub(super) struct Local {
    /// What can be read of it.
    pub(super) row: Option<Siblings>,
    /// Whether there is more that cannot.
    pub(super) is_damaged: bool,
}

/// The local copy under the batch being built, as a cache may remember it.
///
/// # Errors
/// [`FetchFailure`] where the disk fails.
pub(super) fn local_row(
    view: &View<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Local, FetchFailure> {
    local(view.get(Family::Rows, key.as_ref()), key, counters)
}

/// The same as it is stored.
///
/// # Errors
/// [`FetchFailure`] where the disk fails.
pub(super) fn stored_row(
    view: &View<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Local, FetchFailure> {
    local(view.get_stored(Family::Rows, key.as_ref()), key, counters)
}

fn local(
    found: Result<Option<Bytes>, EngineError>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Local, FetchFailure> {
    match found {
        Ok(stored) => match stored.as_ref().map(Siblings::decode).transpose() {
            Ok(row) => Ok(Local { row, is_damaged: false }),
            Err(error) => Ok(damaged_row(key, counters, &error)),
        },
        Err(error @ EngineError::Corrupt { .. }) => Ok(damaged_row(key, counters, &error)),
        Err(error) => Err(counters.damaged(key.as_ref(), &error)),
    }
}

fn damaged_row(key: &RowKey, counters: &ReplicaCounters, why: &dyn std::fmt::Display) -> Local {
    note(counters, key.as_ref(), why);
    Local { row: None, is_damaged: true }
}

fn note(counters: &ReplicaCounters, key: &[u8], why: &dyn std::fmt::Display) {
    ReplicaCounters::count(&counters.repaired_rows, 1);
    tracing::warn!(key_len = key.len(), %why, "repaired a stored row that could not be read");
}

/// Rows of another copy, merged like those of [`Apply`], but that cells are read first. So they are mended where
/// they have to be, and a row that is new here is stored as a value, which no reader has to join.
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

    fn run(self, view: &mut View<'_>) -> Self::Answer {
        let Self { apply: Apply { rows, missed, rule, counters } } = self;
        let (mut merged, mut values) = (Vec::new(), BTreeMap::<Bytes, Bytes>::new());
        for incoming in rows {
            let Incoming::Cells { key, operand } = incoming else {
                merged.push(incoming);
                continue;
            };
            match values.entry(key) {
                // A long row comes in pieces.
                Entry::Occupied(mut value) => {
                    value.insert(cells::merge_encoded(Some(value.get()), [&operand[..]]).into());
                }
                Entry::Vacant(place) => match value_to_put(view, place.key(), &operand, &counters)?
                {
                    Some(value) => drop(place.insert(value)),
                    None if view.faults.on(Fault::OverwriteCells) => drop(place.insert(operand)),
                    None => merged.push(Incoming::Cells { key: place.into_key(), operand }),
                },
            }
        }
        Apply { rows: merged, missed, rule, counters }.run(view)?;
        for (key, value) in values {
            view.put(Family::Rows, key, value);
        }
        Ok(())
    }
}

/// The value to put under a key that has none, or one that cannot be read; none where the operand can be merged.
fn value_to_put(
    view: &View<'_>,
    key: &Bytes,
    operand: &Bytes,
    counters: &ReplicaCounters,
) -> Result<Option<Bytes>, FetchFailure> {
    match view.get_stored(Family::Rows, key) {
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

/// What can be read of `value`, with `operand` merged in: of the kind that the operand is of, for two
/// kinds never lie under one key.
fn salvaged(value: &[u8], operand: &Bytes) -> Bytes {
    let readable = cells::salvage(value);
    let readable = match kind_of(operand) {
        Some(Kind::Ranges) => readable.ranges.map(|ranges| ranges.encode()),
        _ => readable.row.map(|row| row.encode()),
    };
    cells::merge_encoded(readable.as_deref(), [operand.as_ref()]).into()
}

impl Replica {
    /// Merges rows of another copy as [`Replica::apply`] does, and mends those of this copy that
    /// cannot be read: for exchanges, which are about rows that differ.
    ///
    /// # Errors
    /// [`WriteFailure`]: the first of them may be merged all the same.
    pub async fn repair_rows(&self, rows: Vec<(Bytes, Bytes)>) -> Result<(), WriteFailure> {
        let rows = rows.into_iter().map(|(key, value)| {
            yield_between_rows();
            Incoming::read(key, value)
        });
        self.repair_decoded_rows(rows.collect::<Result<_, _>>()?).await
    }

    /// The same for rows that were read already.
    ///
    /// # Errors
    /// As [`Replica::repair_rows`].
    pub async fn repair_decoded_rows(&self, mut rows: Vec<Incoming>) -> Result<(), WriteFailure> {
        let piece_rows = self.piece_rows(MERGE_COST);
        if self.faults.on(Fault::SkipLastPiece) {
            rows.truncate(rows.len() - rows.len() % piece_rows);
        }
        let mut rest = rows.into_iter();
        while rest.len() > 0 {
            let (rows, counters) =
                (rest.by_ref().take(piece_rows).collect(), Arc::clone(&self.counters));
            let apply = Apply { rows, missed: Missed::new(), rule: SafeRule, counters };
            self.commits.commit(RepairRows { apply }).await??;
        }
        Ok(())
    }
}
