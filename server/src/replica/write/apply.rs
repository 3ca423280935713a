//! Merges rows from other replicas into the local store.

use std::sync::Arc;

use bytes::Bytes;
use repair::cells::{self, Kind, kind_of};
use repair::changes::Cause;
use repair::forecast::Garbage;
use repair::version::{
    ActorRule, EncodedRow, Minter, SafeRule, Skipped, VersionVector, adopts, apply,
};
use ring::HostId;
use schema::{RowKey, removes_only};
use tokio::sync::oneshot;

use super::row_slots::RowSlots;
use super::stamp::{Epochs, NewRow};
use crate::faults::plant;
use crate::replica::change_log::log_row;
use crate::replica::faults::{Rule, is_unlucky, static_row_tombstones};
use crate::replica::repair::hints::{Missed, put_hints};
use crate::replica::repair::repair_rows::{Local, damaged_row, local_row, stored_row};
use crate::replica::{Replica, ReplicaCounters, WriteFailure};
use crate::store::commit::{CommitError, Mutation, Route, WriteTxn};
use crate::store::engine::Family;
use crate::store::identity::EpochError;
use crate::store::records::lone_writes;

/// Another replica's value for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IncomingRow {
    /// A row of a siblings table or a merge table, to be merged after a read.
    Siblings {
        /// The row's key.
        key: RowKey,
        /// The other replica's row.
        row: EncodedRow,
    },
    /// A row of a last-write-wins table, or range tombstones, to be merged without a read.
    Cells {
        /// The row's key, or the CQL partition's prefix.
        key: Bytes,
        /// The value in its stored encoding.
        operand: Bytes,
        /// The garbage in the value.
        garbage: Option<Garbage>,
    },
}

/// A mutation that atomically merges rows from another replica.
#[derive(Debug)]
pub struct Apply<R = SafeRule> {
    /// The rows.
    pub rows: Vec<IncomingRow>,
    /// Why they are merged.
    pub cause: Cause,
    /// The replicas that have missed the rows and need hints.
    pub missed: Missed,
    /// The actor rule. Tests substitute unsafe rules.
    pub rule: R,
    /// Where damage and duplicates are counted.
    pub counters: Arc<ReplicaCounters>,
}

impl<R: ActorRule + Send + 'static> Mutation for Apply<R> {
    type Answer = Result<(), WriteFailure>;

    fn size(&self) -> usize {
        self.rows.iter().map(IncomingRow::size).sum()
    }

    fn may_use_reserve(&self) -> bool {
        self.rows.iter().all(IncomingRow::is_removal)
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        if !txn.is_open() {
            return Err(WriteFailure::Epoch(EpochError::Leaving));
        }
        let Self { rows, mut cause, missed, rule, counters } = self;
        plant!(txn.faults, OnlyStamperLogs, {
            if cause == Cause::Write {
                cause = Cause::Upkeep;
            }
        });
        txn.charge_rows(rows.len());
        let hinted = if missed.is_empty() { &[][..] } else { &rows[..] };
        let keys: Vec<Bytes> = hinted.iter().map(|row| row.key().clone()).collect();
        let mut merged = RowSlots::<(&RowKey, NewRow)>::of(keys_to_read(&rows));
        let mut logged = Vec::new();
        // One seek may show that no row exists, which saves a read of each.
        let are_new = txn.are_absent(keys_to_read(&rows));
        for (nth, (key, row)) in rows.iter().filter_map(IncomingRow::as_siblings).enumerate() {
            // A message may have a key twice, and the first result is not in the batch yet.
            let slot = merged.slot(nth);
            let local = match &*slot {
                Some((_, row)) => Local { row: Some(row.encoded.clone()), is_damaged: false },
                None if are_new => Local { row: None, is_damaged: false },
                None => local_row(txn, key, &counters)?,
            };
            let mut changed = merge(txn, key, &local, row, &rule, &counters)?;
            if changed.is_none() && slot.is_none() {
                // The row cache may hold a row that is no longer on disk.
                let stored = stored_row(txn, key, &counters)?;
                if stored.row != local.row {
                    changed = merge(txn, key, &stored, row, &rule, &counters)?;
                }
            }
            if txn.log_of(key.as_ref()).is_some() {
                logged.push((key.clone(), row.as_bytes().clone(), changed.is_some()));
            }
            if let Some(row) = changed {
                *slot = Some((key, row));
            }
        }
        // Nothing can fail after this point, so the mutation is atomic.
        for (key, row) in merged.into_values() {
            row.put(txn, key.clone(), &counters);
        }
        for (key, encoded, is_changed) in logged {
            log_row(txn, cause, key.as_ref(), &encoded, is_changed);
        }
        for incoming in rows {
            let IncomingRow::Cells { key, operand, garbage } = incoming else { continue };
            log_row(txn, cause, &key, &operand, true);
            txn.note_garbage(&key, operand.len(), garbage);
            txn.merge(Family::Rows, key, operand);
        }
        if cause == Cause::Write {
            lone_writes::note_write(txn);
        }
        put_hints(txn, keys.iter().map(AsRef::as_ref), &missed);
        Ok(())
    }
}

/// Returns the keys whose local rows a merge needs.
fn keys_to_read(rows: &[IncomingRow]) -> impl Iterator<Item = &Bytes> {
    rows.iter().filter_map(IncomingRow::as_siblings).map(|(key, _)| key.as_bytes())
}

/// Merges `incoming` into the local row. Returns `None` if that changes nothing.
fn merge<R: ActorRule>(
    txn: &mut WriteTxn<'_>,
    key: &RowKey,
    local: &Local,
    incoming: &EncodedRow,
    rule: &R,
    counters: &ReplicaCounters,
) -> Result<Option<NewRow>, WriteFailure> {
    let store = txn.writer_id();
    if local.row.is_none() && !local.is_damaged {
        let vector = incoming.vector();
        if adopts(&vector, store, rule) {
            return Ok(Some(as_received(incoming, &vector)));
        }
    }
    // Cells that the merge cannot affect stay encoded.
    let parts = Skipped::for_merge(local.row.as_ref(), incoming);
    let (own, theirs, skipped) = match &parts {
        Ok(parts) => parts,
        Err(error) => {
            // The incoming row replaces a local one that is unreadable.
            return merge(txn, key, &damaged_row(key, counters, error), incoming, rule, counters);
        }
    };
    let mut minter = Minter { store, epochs: Epochs::of(txn), rule };
    let applied = apply(own.as_ref(), theirs, local.is_damaged, &mut minter);
    if let Some(error) = minter.epochs.failure {
        return Err(WriteFailure::Epoch(error));
    }
    if applied.duplicate_dots > 0 {
        counters.duplicate_dots.add(applied.duplicate_dots as u64);
        tracing::error!(
            count = applied.duplicate_dots,
            "same dot with different contents: kept both versions"
        );
    }
    if !applied.changed {
        return Ok(None);
    }
    let row = rule.kept(applied.row);
    plant!(txn.faults, DropSkipped, return Ok(Some(NewRow::of(&row, &Skipped::default()))));
    let mut equals_incoming = row == *theirs;
    plant!(txn.faults, StoreIncomingBytes, equals_incoming = true);
    if !equals_incoming {
        return Ok(Some(NewRow::of(&row, skipped)));
    }
    // This is the usual case, and it needs no new encoding.
    Ok(Some(as_received(incoming, row.vector())))
}

/// Returns `incoming`, whose version vector is `vector`, as the row to store.
fn as_received(incoming: &EncodedRow, vector: &VersionVector) -> NewRow {
    let encoded = incoming.as_bytes().clone();
    NewRow { encoded, garbage: incoming.garbage(), has_long_vector: vector.is_long() }
}

impl IncomingRow {
    /// Decodes a value that another replica sent for `key`. The first byte identifies its kind.
    ///
    /// # Errors
    /// [`WriteFailure::Damaged`] if it cannot be decoded. This keeps corruption from spreading.
    pub fn read(key: Bytes, value: Bytes) -> Result<Self, WriteFailure> {
        let damaged = WriteFailure::Damaged;
        match kind_of(&value) {
            Some(Kind::Siblings) => {
                let key = RowKey::read(key).map_err(|_| damaged.clone())?;
                Ok(Self::Siblings { key, row: EncodedRow::check(value).map_err(|_| damaged)? })
            }
            Some(Kind::Row) => {
                let garbage = Garbage::of_encoded(&value).map_err(|_| damaged)?;
                Ok(Self::Cells { key, operand: value, garbage })
            }
            Some(Kind::Ranges) if cells::Ranges::decode(&value).is_ok() => {
                Ok(Self::Cells { key, operand: value, garbage: Some(Garbage::OF_RANGES) })
            }
            _ => Err(damaged),
        }
    }

    /// The garbage in the value.
    pub(in crate::replica) fn garbage(&self) -> Option<Garbage> {
        match self {
            Self::Siblings { row, .. } => row.garbage(),
            Self::Cells { garbage, .. } => *garbage,
        }
    }

    fn as_siblings(&self) -> Option<(&RowKey, &EncodedRow)> {
        match self {
            Self::Siblings { key, row } => Some((key, row)),
            Self::Cells { .. } => None,
        }
    }

    /// The storage key.
    fn key(&self) -> &Bytes {
        match self {
            Self::Siblings { key, .. } => key.as_bytes(),
            Self::Cells { key, .. } => key,
        }
    }

    fn is_removal(&self) -> bool {
        match self {
            Self::Siblings { row, .. } => row.is_removal(),
            Self::Cells { operand, .. } => removes_only(operand),
        }
    }

    fn size(&self) -> usize {
        match self {
            Self::Cells { key, operand, .. } => key.len() + operand.len(),
            Self::Siblings { key, row } => key.as_bytes().len() + row.as_bytes().len(),
        }
    }
}

impl Replica {
    /// Atomically merges another replica's rows and range tombstones, given in their stored
    /// encoding, and returns after the fsync. Hints for the `missed` replicas are stored in the
    /// same batch.
    ///
    /// # Errors
    /// [`WriteFailure`].
    pub async fn apply(
        &self,
        rows: Vec<(Bytes, Bytes)>,
        cause: Cause,
        missed: &[HostId],
    ) -> Result<(), WriteFailure> {
        let (sender, receiver) = oneshot::channel();
        self.apply_with_callback(rows, cause, missed, |outcome| drop(sender.send(outcome)));
        receiver.await.unwrap_or(Err(WriteFailure::Store))
    }

    /// Like [`Self::apply`], but passes the outcome to `then`. The callback runs on the commit
    /// loop's thread, or immediately if the rows are rejected before they are queued.
    pub fn apply_with_callback(
        &self,
        rows: Vec<(Bytes, Bytes)>,
        cause: Cause,
        missed: &[HostId],
        then: impl FnOnce(Result<(), WriteFailure>) + Send + 'static,
    ) {
        let bytes: usize = rows.iter().map(|(key, value)| key.len() + value.len()).sum();
        let route =
            Route::of_rows(rows.iter().map(|(key, _)| key), bytes > self.memory.large_bytes);
        let apply = match self.to_apply(rows, cause, missed) {
            Ok(Some(apply)) => apply,
            Ok(None) => return then(Ok(())),
            Err(refused) => return then(Err(refused)),
        };
        let listener = move |applied: Result<_, CommitError>| {
            then(applied.unwrap_or_else(|error| Err(error.into())));
        };
        // A read from disk inside the commit loop would hold up the other writes.
        let Some(prefetch) = self.prefetch(keys_to_read(&apply.rows)) else {
            return self.commits.submit_with_callback(route, apply, listener);
        };
        let commits = self.commits.clone();
        prefetch.then(apply.size(), move || commits.submit_with_callback(route, apply, listener));
    }

    /// Builds the mutation for the commit loop. Returns `None` if an injected fault drops the
    /// write.
    pub(in crate::replica) fn to_apply(
        &self,
        mut rows: Vec<(Bytes, Bytes)>,
        cause: Cause,
        missed: &[HostId],
    ) -> Result<Option<Apply<Rule>>, WriteFailure> {
        plant!(self.faults, AcknowledgeUnmade, {
            if is_unlucky(&rows) {
                return Ok(None);
            }
        });
        plant!(self.faults, RangeTakesStatic, rows.extend(static_row_tombstones(&rows)));
        // A peer that has not purged yet would otherwise bring the garbage back.
        self.recent_purges.strip(&mut rows);
        let mut checked = Vec::with_capacity(rows.len());
        for (key, value) in rows {
            checked.push(IncomingRow::read(key, value)?);
        }
        let missed = missed.into();
        let counters = Arc::clone(&self.counters);
        Ok(Some(Apply { rows: checked, cause, missed, rule: Rule(self.faults), counters }))
    }
}
