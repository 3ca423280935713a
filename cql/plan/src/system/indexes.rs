//! The state of this node's secondary indexes: `system."IndexInfo"` and `system_views.indexes`.

use types::Value;

use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};
use super::views::many;

pub(super) const SYSTEM: &[SystemTable] = &[SystemTable {
    keyspace: "system",
    name: "IndexInfo",
    comment: "built column indexes",
    // As in Cassandra, `table_name` holds the keyspace name, and `value` is always null.
    columns: &[
        partition("table_name", "text"),
        clustering("index_name", "text"),
        regular("value", "blob"),
    ],
    rows: Rows::Node(NodeTable::BuiltIndexes),
}];

pub(super) const VIEWS: &[SystemTable] = &[SystemTable {
    keyspace: "system_views",
    name: "indexes",
    comment: "the build progress and size of each secondary index on this node",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("index_name", "text"),
        regular("column_name", "text"),
        regular("entry_count", "bigint"),
        regular("is_building", "boolean"),
        regular("progress", "double"),
        regular("size_bytes", "bigint"),
        regular("stale_entries_removed", "bigint"),
        regular("table_name", "text"),
    ],
    rows: Rows::Node(NodeTable::Indexes),
}];

/// The state of one secondary index or materialized view on this node.
#[derive(Debug, Clone, PartialEq)]
pub struct IndexStats {
    /// The keyspace.
    pub keyspace: String,
    /// The index name.
    pub index: String,
    /// The indexed table.
    pub table: String,
    /// The indexed column, or `None` for a materialized view.
    pub column: Option<String>,
    /// Whether some stored rows are not indexed yet.
    pub is_building: bool,
    /// The completed fraction of the build, from 0 to 1.
    pub progress: f64,
    /// The number of entries, including stale ones, or of the vectors in memory.
    pub entries: u64,
    /// The size of the entries.
    pub size_bytes: u64,
    /// The number of stale entries that were removed.
    pub stale_entries_removed: u64,
}

/// A row of `system_views.indexes` for each index.
pub fn indexes(stats: &[IndexStats]) -> Vec<Record> {
    let record = |index: &IndexStats| {
        let mut record = vec![
            ("keyspace_name", text(&index.keyspace)),
            ("index_name", text(&index.index)),
            ("entry_count", many(index.entries)),
            ("is_building", Value::Boolean(index.is_building)),
            ("progress", Value::Double(index.progress)),
            ("size_bytes", many(index.size_bytes)),
            ("stale_entries_removed", many(index.stale_entries_removed)),
            ("table_name", text(&index.table)),
        ];
        record.extend(index.column.as_ref().map(|column| ("column_name", text(column))));
        record
    };
    in_key_order(stats).map(record).collect()
}

/// A row of `system."IndexInfo"` for each index whose build has finished.
pub fn built_indexes(stats: &[IndexStats]) -> Vec<Record> {
    let record = |index: &IndexStats| {
        vec![("table_name", text(&index.keyspace)), ("index_name", text(&index.index))]
    };
    in_key_order(stats).filter(|it| it.column.is_some() && !it.is_building).map(record).collect()
}

pub(super) fn in_key_order(stats: &[IndexStats]) -> impl Iterator<Item = &IndexStats> {
    let mut sorted: Vec<_> = stats.iter().collect();
    sorted.sort_by_key(|index| (&index.keyspace, &index.index));
    sorted.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Plan;
    use crate::fixture::{Fixture, shown};

    fn select(text: &str) -> Vec<String> {
        let stats = [("b", 1.0), ("c", 0.5), ("a", 1.0)].map(|(name, progress)| IndexStats {
            keyspace: "app".to_owned(),
            index: name.to_owned(),
            table: "t".to_owned(),
            column: Some("v".to_owned()),
            is_building: progress < 1.0,
            progress,
            entries: 3,
            size_bytes: 90,
            stale_entries_removed: 2,
        });
        let Ok(Plan::Node(query)) = Fixture::new().plan(text) else { panic!("{text}") };
        let records = match query.table() {
            NodeTable::BuiltIndexes => built_indexes(&stats),
            NodeTable::Indexes => indexes(&stats),
            other => panic!("{other:?}"),
        };
        let rows = query.answer(records).unwrap();
        shown(&rows.columns, |out| rows.write(out)).texts()
    }

    #[test]
    fn index_info_lists_the_built_indexes_under_their_keyspace() {
        let rows = select("SELECT * FROM system.\"IndexInfo\" WHERE table_name = 'app'");
        assert_eq!(rows, ["app | a | null", "app | b | null"]);
    }

    #[test]
    fn the_view_shows_indexes_that_are_being_built_too() {
        assert_eq!(select("SELECT index_name FROM system_views.indexes"), ["a", "b", "c"]);
        let rows = select("SELECT * FROM system_views.indexes WHERE is_building = true");
        assert_eq!(rows, ["app | c | v | 3 | true | 0.5 | 90 | 2 | t"]);
        assert!(crate::is_gathered("indexes"));
    }
}
