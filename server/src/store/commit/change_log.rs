//! What mutations do to the [change logs](crate::store::change_log).

use schema::{LogId, Snapshot, TableEpoch, TableId};

use super::{Mutation, WriteTxn};
use crate::store::change_log::{LocalLogId, LoggedRow};

/// Removes the oldest entries of a log.
#[derive(Debug)]
pub struct TrimLog {
    /// The log.
    pub id: LocalLogId,
    /// The number and the end of the last entry to remove. `None` removes a log that has ended.
    pub through: Option<(u64, u64)>,
}

impl Mutation for TrimLog {
    type Answer = ();

    fn size(&self) -> usize {
        0
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        let pending = &mut txn.effects.log_heads;
        match self.through {
            Some((number, end)) => txn.shared.logs.trim(pending, txn.batch, self.id, number, end),
            None => txn.shared.logs.remove(pending, txn.batch, self.id),
        }
    }
}

impl WriteTxn<'_> {
    /// Returns the log of a row's table, if it has one, and the metadata that says so.
    ///
    /// The metadata is read after all mutations of the group were queued. After a barrier that
    /// follows its installation, every write is therefore either committed or logged.
    pub fn log_of(&self, key: &[u8]) -> Option<(LogId, &Snapshot)> {
        let snapshot = self.snapshot.as_deref()?;
        let TableEpoch { table, epoch } = TableEpoch::of_key(key)?;
        let log = snapshot.value.change_logs.of(TableId(table))?;
        (log.table_epoch == epoch).then_some((log.id, snapshot))
    }

    /// Appends an entry to a log.
    pub fn append(&mut self, log: LogId, row: &LoggedRow<'_>) {
        let id = LocalLogId::new(log, self.store());
        self.shared.logs.append(&mut self.effects.log_heads, self.batch, id, row);
    }
}
