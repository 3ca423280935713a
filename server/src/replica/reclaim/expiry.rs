//! The storage side of expiry: finds rows with expired values, and drops those values.
//!
//! [`repair::expiry`] defines the rule, and `upkeep/reclaim/expiry` drives it.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use repair::expiry::{drop_expired, worth_dropping_at};
use ring::Token;
use schema::{KeyRange, Order, Table, TableEpoch};

use super::purge::{PIECE, TOGETHER_BYTES_MAX};
use super::rewrite::{Rule, Shrunk};
use crate::faults::Fault;
use crate::replica::bulk::yield_between_rows;
use crate::replica::{Replica, ReplicaCounters};
use crate::store::commit::CommitError;
use crate::store::engine::{EngineError, Family};

/// The tables in which the purge scan has seen values that expire.
#[derive(Default)]
pub(in crate::replica) struct ExpiringTables(Mutex<BTreeSet<TableEpoch>>);

impl ExpiringTables {
    pub(super) fn add(&self, table_epoch: TableEpoch) {
        self.tables().insert(table_epoch);
    }

    fn tables(&self) -> MutexGuard<'_, BTreeSet<TableEpoch>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The result of scanning one piece of a key range for expired values.
#[derive(Debug, Default)]
pub struct ExpiredRows {
    /// The keys of the rows that have expired values worth dropping.
    pub keys: Vec<Bytes>,
    /// The size of those rows.
    pub expired_bytes: usize,
    /// The size of all rows in the piece.
    pub bytes: usize,
    /// The earliest time at which another row will have such values.
    pub next_us: Option<i64>,
    /// The part of the range that remains to be scanned.
    pub rest: Option<KeyRange>,
}

impl Replica {
    /// Returns those `tables` that have a default TTL, or in which values with a TTL have been
    /// seen. Any other table is forgotten.
    pub fn expiring_tables<'a>(&self, tables: impl Iterator<Item = &'a Table>) -> Vec<&'a Table> {
        let mut seen = self.expiring.tables();
        let epoch_of = |table: &Table| TableEpoch { table: table.id.0, epoch: table.epoch };
        let expiring = tables.filter(|it| it.default_ttl > 0 || seen.contains(&epoch_of(it)));
        let expiring: Vec<_> = expiring.collect();
        *seen = expiring.iter().map(|table| epoch_of(table)).collect();
        expiring
    }

    /// Returns a number that rises with every write to these tokens of a table.
    pub fn write_mark(&self, table_epoch: TableEpoch, tokens: &RangeInclusive<Token>) -> u64 {
        self.commits.marks().newest(table_epoch, tokens)
    }

    /// Like [`Self::write_mark`], for the whole table.
    pub fn table_mark(&self, table_epoch: TableEpoch) -> u64 {
        self.commits.marks().newest_of_table(table_epoch)
    }

    /// Scans the first piece of `range` for values that have expired at `now`.
    ///
    /// # Errors
    /// The range cannot be read.
    pub fn find_expired(&self, range: &KeyRange, now: i64) -> Result<ExpiredRows, EngineError> {
        let (mut found, mut seen) = (ExpiredRows::default(), 0);
        self.engine.scan_once(Family::Rows, range, Order::Forward, &mut |key, value| {
            let bytes = key.len() + value.len();
            match worth_dropping_at(&Bytes::copy_from_slice(value)) {
                Some(at) if at <= now => {
                    found.keys.push(Bytes::copy_from_slice(key));
                    found.expired_bytes += bytes;
                }
                next => found.next_us = found.next_us.into_iter().chain(next).min(),
            }
            (found.bytes, seen) = (found.bytes + bytes, seen + 1);
            yield_between_rows();
            if seen < PIECE && found.bytes < TOGETHER_BYTES_MAX {
                return ControlFlow::Continue(());
            }
            found.rest = Some(range.after(key));
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// Drops the values of these rows that have expired at `now`.
    ///
    /// # Errors
    /// The store failed. Some values may have been dropped anyway.
    pub async fn drop_expired(&self, keys: Vec<Bytes>, now: i64) -> Result<(), CommitError> {
        let rule: Rule<i64> = if self.faults.on(Fault::ForgetExpired) {
            without_markers
        } else if self.faults.on(Fault::DropExpiredWinner) {
            without_dead_cells
        } else {
            without_expired
        };
        let rows: Vec<_> = keys.into_iter().map(|key| (key, now)).collect();
        let dropped = self.rewrite(&rows, rule, true).await?;
        ReplicaCounters::count(&self.counters.expired_bytes, dropped);
        Ok(())
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature of a `Rule`")]
fn without_expired(_: &[u8], value: &Bytes, now: &i64) -> Option<Shrunk> {
    let rest = drop_expired(value, *now)?;
    Some(Shrunk { count: value.len().saturating_sub(rest.len()), value: Some(rest) })
}

/// For [`Fault::ForgetExpired`]: also removes the null cells.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature of a `Rule`")]
fn without_markers(_: &[u8], value: &Bytes, now: &i64) -> Option<Shrunk> {
    let mut row = repair::cells::Row::decode(&drop_expired(value, *now)?.into()).ok()?;
    let count = row.purge_cells(&row.null_cells()?);
    Some(Shrunk { value: Some(row.encode()), count })
}

/// For [`Fault::DropExpiredWinner`].
#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature of a `Rule`")]
fn without_dead_cells(_: &[u8], value: &Bytes, now: &i64) -> Option<Shrunk> {
    let row =
        crate::replica::faults::only_living(&repair::version::Siblings::decode(value).ok()?, *now);
    Some(Shrunk { value: Some(row.encode()), count: 0 })
}
