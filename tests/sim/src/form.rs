//! The table layout of a run: values are in regular columns or in static columns.
//!
//! Both layouts give the same guarantees, because a static row has versions, contexts and hints
//! like any other row. The checks and most client actions are shared; only the statements differ.

use server::clock::Random;

use crate::ledger::RowId;
use crate::tables::{KEYSPACE, Table};

/// Exclusive upper bound of the clustering keys of the regular rows next to a static value.
const BESIDE_MAX: usize = 1_000_000;

/// Where a run stores its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// In a regular column, one row per CQL partition.
    Rows,
    /// In a static column, next to regular rows that are inserted and deleted.
    Static,
}

impl Form {
    /// Returns the layout for a seed. One seed in 32 uses static columns.
    pub(crate) fn of(seed: u64) -> Self {
        if seed % 32 == 1 && seed > 1 { Self::Static } else { Self::Rows }
    }

    pub(crate) fn definition(self, table: Table) -> String {
        let columns = match self {
            Self::Rows => "k int PRIMARY KEY, v text",
            Self::Static => "k int, c int, v text STATIC, w text, PRIMARY KEY (k, c)",
        };
        table.definition(columns)
    }

    pub(crate) fn select(self, (table, key): RowId, columns: &str) -> String {
        let distinct = if self == Self::Static { "DISTINCT " } else { "" };
        format!("SELECT {distinct}{columns} FROM {KEYSPACE}.{} WHERE k = {key}", table.name())
    }

    /// Returns an INSERT of a value. Without a context, it may also insert a regular row.
    pub(crate) fn insert(
        self,
        (table, key): RowId,
        value: &str,
        using: &str,
        random: &Random,
    ) -> String {
        if self == Self::Static && !using.contains("CONTEXT") && random.below(2) == 0 {
            let beside = random.below(BESIDE_MAX);
            return insert_beside((table, key), beside, value, using);
        }
        insert((table, key), value, using)
    }

    pub(crate) fn delete(self, (table, key): RowId, using: &str) -> String {
        let column = if self == Self::Static { "v " } else { "" };
        format!("DELETE {column}FROM {KEYSPACE}.{} USING {using} WHERE k = {key}", table.name())
    }

    /// Returns a DELETE of all regular rows next to a static value, which must keep the value.
    pub(crate) fn clear_beside(self, (table, key): RowId) -> Option<String> {
        let name = table.name();
        let delete = format!("DELETE FROM {KEYSPACE}.{name} WHERE k = {key} AND c < {BESIDE_MAX}");
        (self == Self::Static).then_some(delete)
    }
}

/// Returns an INSERT of only the value.
pub(crate) fn insert((table, key): RowId, value: &str, using: &str) -> String {
    format!("INSERT INTO {KEYSPACE}.{} (k, v) VALUES ({key}, '{value}'){using}", table.name())
}

/// Returns an INSERT of a static value and a regular row.
pub(crate) fn insert_beside(
    (table, key): RowId,
    beside: usize,
    value: &str,
    using: &str,
) -> String {
    let name = table.name();
    format!(
        "INSERT INTO {KEYSPACE}.{name} (k, c, w, v) VALUES ({key}, {beside}, 'w', '{value}'){using}"
    )
}
