//! Chooses the id of a prepared statement whose table names are all qualified.
//!
//! Such a statement has two valid ids. One ignores the session's keyspace, so that `USE` does not
//! change it. The other covers the keyspace, as in earlier releases. A driver that prepares a
//! statement again fails unless it gets the id that it already has.

use std::collections::BTreeMap;
use std::time::Duration;

use sql::{BatchStatement, Statement};
use tokio::time::Instant;

/// The id of a prepared statement.
pub(super) type StatementId = [u8; 16];

/// The maximum number of ids that one connection remembers.
const IDS_MAX: usize = 1_000;

/// How long a driver may take to prepare a statement again.
const PREPARE_WAIT: Duration = Duration::from_mins(1);

/// The two ids of a statement with qualified names.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ids {
    /// The id that covers the session's keyspace.
    pub(super) of_session: StatementId,
    /// The id that ignores it.
    pub(super) shared: StatementId,
}

/// The ids that a connection has answered with `Unprepared`. Each has the number of PREPARE
/// requests that are still expected, and the time of the last answer.
#[derive(Debug, Default)]
pub(super) struct UnpreparedIds(BTreeMap<StatementId, (u32, Instant)>);

impl UnpreparedIds {
    /// Records that the client was asked to prepare a statement again.
    pub(super) fn note(&mut self, id: &[u8], now: Instant) {
        let Ok(id) = StatementId::try_from(id) else { return };
        if self.0.len() >= IDS_MAX {
            self.forget_old(now);
        }
        if self.0.len() < IDS_MAX || self.0.contains_key(&id) {
            let (expected, at) = self.0.entry(id).or_insert((0, now));
            (*expected, *at) = (expected.saturating_add(1), now);
        }
    }

    /// Returns the id that the client is waiting for, if it is one of `ids`.
    pub(super) fn take(&mut self, ids: Ids, now: Instant) -> Option<StatementId> {
        self.forget_old(now);
        let id = [ids.of_session, ids.shared].into_iter().find(|id| self.0.contains_key(id))?;
        self.0.entry(id).and_modify(|(expected, _)| *expected -= 1);
        Some(id)
    }

    fn forget_old(&mut self, now: Instant) {
        self.0.retain(|_, (expected, at)| *expected > 0 && now < *at + PREPARE_WAIT);
    }
}

/// Whether a statement reads or writes rows and names the keyspace of each table.
pub(super) fn is_qualified(statement: &Statement) -> bool {
    match statement {
        Statement::Select(select) => select.table.keyspace.is_some(),
        Statement::Insert(insert) => insert.table.keyspace.is_some(),
        Statement::Update(update) => update.table.keyspace.is_some(),
        Statement::Delete(delete) => delete.table.keyspace.is_some(),
        Statement::Batch(batch) => batch.statements.iter().all(|statement| match statement {
            BatchStatement::Insert(insert) => insert.table.keyspace.is_some(),
            BatchStatement::Update(update) => update.table.keyspace.is_some(),
            BatchStatement::Delete(delete) => delete.table.keyspace.is_some(),
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: Ids = Ids { of_session: [1; 16], shared: [2; 16] };

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test needs a start time")]
    fn each_unprepared_answer_decides_the_id_of_one_prepare_for_a_limited_time() {
        let (mut unprepared, now) = (UnpreparedIds::default(), Instant::now());
        (0..2).for_each(|_| unprepared.note(&IDS.of_session, now));
        let taken = [(); 3].map(|()| unprepared.take(IDS, now));
        assert_eq!(taken, [Some(IDS.of_session), Some(IDS.of_session), None]);
        unprepared.note(&IDS.shared, now);
        assert_eq!(unprepared.take(IDS, now + PREPARE_WAIT), None);
        (0..10_000_u128).for_each(|id| unprepared.note(&id.to_be_bytes(), now));
        assert_eq!(unprepared.0.len(), IDS_MAX);
    }
}
