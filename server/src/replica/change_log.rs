//! This replica's part of the change stream: which rows it logs, and the reading and trimming of its
//! logs.
//!
//! Invariant: every replica and stand-in logs a client's write before it acknowledges it, even if a
//! later write has overtaken it. An acknowledged write is thus in as many logs as acknowledged it.

mod read;
mod trim;

use std::ops::RangeInclusive;

use repair::changes::{Cause, LogEntry};
use repair::compare::Span;
use ring::{HostId, StoreId, Token};
use schema::{LogId, RowKey, Snapshot, TableEpoch, TableId};
use serde::{Deserialize, Serialize};

pub use self::read::{LogAnswer, LogQuery, LogUnavailable};
pub use self::trim::{LogStats, TrimPoint};
use super::{Replica, WriteFailure};
use crate::faults::plant;
use crate::store::change_log::LoggedRow;
use crate::store::commit::{Mutation, WriteTxn};
use crate::store::identity::EpochError;

/// Entries that a leaving node hands over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandedEntries {
    /// Their log.
    pub log: LogId,
    /// The leaving store.
    pub store: StoreId,
    /// The entries, with their numbers in that store.
    pub entries: Vec<LogEntry>,
}

/// Logs a row that a mutation merges, if its table has a log and its cause calls for an entry.
pub(super) fn log_row(
    txn: &mut WriteTxn<'_>,
    cause: Cause,
    key: &[u8],
    value: &[u8],
    is_changed: bool,
) {
    let Some((log, snapshot)) = txn.log_of(key) else { return };
    let is_served = |token| serves_any(snapshot, txn.host(), log.table, &(token..=token));
    let mut is_logged = match cause {
        Cause::Write => true,
        Cause::Repair => is_changed,
        Cause::Copy => is_changed && RowKey::token_of(key).is_some_and(is_served),
        Cause::Upkeep => false,
    };
    plant!(txn.faults, LogOnlyChanges, is_logged &= is_changed);
    if is_logged {
        txn.append(log, &LoggedRow { is_repair: cause != Cause::Write, origin: None, key, value });
    }
}

impl Replica {
    /// Appends the entries of a leaving node, and returns after the fsync.
    ///
    /// # Errors
    /// [`WriteFailure`], also if this node is about to leave too.
    pub async fn inherit(&self, handed: HandedEntries) -> Result<(), WriteFailure> {
        if !handed.entries.iter().all(|entry| repair::is_sound(&entry.value)) {
            return Err(WriteFailure::Damaged);
        }
        self.commits.commit(handed).await?
    }

    /// The cause of the rows that anti-entropy brings. A store that recovers from a loss would
    /// replay its tables if it logged them.
    pub(super) fn cause_of_copies(&self) -> Cause {
        if self.has_lost_data() { Cause::Upkeep } else { Cause::Copy }
    }

    /// Whether any rows that anti-entropy brings for this span are logged.
    pub(super) fn logs_copies_in(&self, span: &Span) -> bool {
        let snapshot = self.commits.logs().snapshot();
        let (Some(snapshot), Some(of)) = (snapshot, TableEpoch::of_key(&span.start)) else {
            return false;
        };
        let table = TableId(of.table);
        let me = self.store_identity().host;
        let first = RowKey::token_of(&span.start).unwrap_or(Token::MIN);
        // The end is exclusive, so it may belong to the next ring partition or the next table.
        let end = RowKey::token_of(&span.end).filter(|_| TableEpoch::of_key(&span.end) == Some(of));
        let last = end.map_or(Token::MAX, |end| Token::new(end.value().saturating_sub(1)));
        snapshot.value.change_logs.of(table).is_some()
            && self.cause_of_copies() == Cause::Copy
            && serves_any(&snapshot, me, table, &(first..=last.max(first)))
    }
}

impl Mutation for HandedEntries {
    type Answer = Result<(), WriteFailure>;

    fn size(&self) -> usize {
        self.entries.iter().map(|entry| entry.key.len() + entry.value.len()).sum()
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        if !txn.is_open() {
            return Err(WriteFailure::Epoch(EpochError::Leaving));
        }
        for LogEntry { number, is_repair, key, value, .. } in &self.entries {
            if txn.log_of(key).is_some_and(|(log, _)| log == self.log) {
                let is_repair = *is_repair;
                let origin = Some((self.store, *number));
                txn.append(self.log, &LoggedRow { is_repair, origin, key, value });
            }
        }
        Ok(())
    }
}

/// Whether `host` is a replica of any of these tokens already, and not only after a move.
fn serves_any(
    snapshot: &Snapshot,
    host: HostId,
    table: TableId,
    tokens: &RangeInclusive<Token>,
) -> bool {
    let keyspace =
        snapshot.table_by_id(table).and_then(|entry| snapshot.keyspaces.get(&entry.keyspace));
    let Some(placement) = keyspace.map(|entry| &entry.placement) else { return false };
    let ring = &snapshot.ring;
    let [first, last] =
        [tokens.start(), tokens.end()].map(|token| ring.partition_of(*token).number());
    let mut partitions = (first..=last).filter_map(|number| ring.partitions().numbered(number));
    partitions.any(|partition| placement.old(partition).contains(&host))
}

#[cfg(test)]
mod tests;
