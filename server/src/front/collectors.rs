//! Logs the names of tables that accumulate siblings.
//!
//! An application that was written for Cassandra sends no causal contexts, so each overwrite of a
//! row leaves a sibling. Its driver may not show warnings, so the node logs the table instead.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use schema::{Table, TableId};
use tokio::time::Instant;

/// The minimum interval between two log lines about one table.
const EVERY: Duration = Duration::from_hours(1);
/// The maximum number of tracked tables. Further tables are not logged until an entry expires.
const TABLES_MAX: usize = 1_024;

/// When each table was last logged.
#[derive(Debug, Default)]
pub(super) struct SiblingLog(Mutex<BTreeMap<TableId, Instant>>);

impl SiblingLog {
    /// Logs a table whose client was just warned about siblings, at most once an hour.
    pub(super) fn name(&self, table: &Table, now: Instant) {
        if self.is_due(table.id, now) {
            let table = format!("{}.{}", table.keyspace, table.name);
            tracing::info!(
                table,
                "writes leave siblings: for one row per key, as in Cassandra, move the data to a \
                 table WITH conflict = 'merge' (docs/how-to/change-conflict-mode.md)"
            );
        }
    }

    fn is_due(&self, table: TableId, now: Instant) -> bool {
        let mut named = self.0.lock();
        if named.get(&table).is_some_and(|at| now.saturating_duration_since(*at) < EVERY) {
            return false;
        }
        if named.len() >= TABLES_MAX {
            named.retain(|_, at| now.saturating_duration_since(*at) < EVERY);
        }
        named.len() < TABLES_MAX && {
            named.insert(table, now);
            true
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test needs a start time")]
    fn a_table_is_logged_once_an_hour_and_memory_is_bounded() {
        let (collectors, now) = (SiblingLog::default(), Instant::now());
        let is_due = |table, after| collectors.is_due(TableId(table), now + after);
        assert!(is_due(1, Duration::ZERO) && is_due(2, Duration::ZERO));
        assert!(!is_due(1, EVERY / 2));
        assert!(is_due(1, EVERY));
        let named = (10..5_000).filter(|table| is_due(*table, EVERY)).count();
        assert_eq!(named, TABLES_MAX - 1, "the entry of table 2 has expired");
        assert!(!is_due(9, EVERY) && is_due(9, 2 * EVERY));
    }
}
