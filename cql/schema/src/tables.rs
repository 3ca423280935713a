//! Keyspaces, tables and columns, as the metadata register stores them.
//!
//! Invariant: table and column ids are never reused, so a table or column that is dropped and
//! recreated under the same name never shows its predecessor's data.

use std::collections::BTreeMap;
use std::fmt;

use ring::Strategy;
use serde::{Deserialize, Serialize};
use types::{CqlType, Order, UserType};

use super::index::{Index, IndexId};
use super::keys::TableEpoch;
use super::speculative::SpeculativeRetry;
use super::view::{MaterializedView, ViewSource};

/// The maximum number of columns in a table.
pub const COLUMNS_MAX: usize = 4_096;

/// The id of a table's first column, which is part of the partition key and so is never dropped.
/// Tables created by the first release start at 0.
pub(super) const FIRST_COLUMN: u32 = 1;

/// The limit on column ids over a table's lifetime, including those of dropped columns. Each id
/// adds a small cost to every UPDATE.
pub const COLUMN_IDS_MAX: u32 = 65_536;

/// A table's id, assigned by the metadata register.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct TableId(pub u32);

impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A column's id, unique within its table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ColumnId(pub u32);

/// The name of an option in [`Table::options`].
pub const SLOPPY_READS: &str = "sloppy_reads";

/// The name of an option in [`Table::options`].
pub const CONDITIONAL_ONLY: &str = "conditional_only";

/// The key in [`Table::options`] that marks a table WITH COMPACT STORAGE. It is not a CQL option.
pub const COMPACT_STORAGE: &str = "compact storage";

/// How a table resolves concurrent writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Conflict {
    /// All concurrent writes are kept as siblings until a client that has read them overwrites
    /// them.
    Siblings,
    /// Last write wins: the write with the latest timestamp is kept.
    Lww,
    /// Causality orders the writes of each cell, and a read shows one row.
    Merge,
    /// Like [`Self::Merge`], for a table that was created with a counter. Its rows are replicated
    /// only after their fsync, so a crash starts no new actors.
    MergeWithCounters,
}

impl Conflict {
    /// Returns the default of `sloppy_quorum`. It is on for siblings tables, where it cannot lose a
    /// write.
    pub fn is_sloppy_by_default(self) -> bool {
        self == Self::Siblings
    }

    /// The value of the `conflict` table option.
    pub fn name(self) -> &'static str {
        match self {
            Self::Siblings => "siblings",
            Self::Lww => "lww",
            Self::Merge | Self::MergeWithCounters => "merge",
        }
    }

    /// Whether this is a merge table, with or without counters.
    pub fn is_merge(self) -> bool {
        matches!(self, Self::Merge | Self::MergeWithCounters)
    }

    /// Whether the table may have counter columns.
    pub fn has_counters(self) -> bool {
        self == Self::MergeWithCounters
    }
}

/// The role of a column in its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ColumnKind {
    /// A partition key column, with its position in that key.
    Partition(u16),
    /// A clustering column, with its position in the clustering key and its sort order.
    Clustering(u16, Order),
    /// A column outside the primary key.
    Regular,
    /// A column outside the primary key whose value is shared by all rows of a CQL partition.
    Static,
}

impl ColumnKind {
    /// Whether the column is a part of the primary key.
    pub fn is_key(self) -> bool {
        matches!(self, Self::Partition(_) | Self::Clustering(..))
    }
}

/// A column of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Column {
    /// The column id, never reused within the table.
    pub id: ColumnId,
    /// The column name.
    pub name: String,
    /// The column's role in the table.
    pub kind: ColumnKind,
    /// The type of its values.
    pub ty: CqlType,
}

/// The table definition in a CREATE TABLE statement, before an id is assigned.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TableSpec {
    /// The keyspace it belongs to.
    pub keyspace: String,
    /// The table name.
    pub name: String,
    /// The conflict mode, if the statement sets one.
    pub conflict: Option<Conflict>,
    /// Whether stand-ins count towards the consistency level, if the statement sets the option.
    pub sloppy_quorum: Option<bool>,
    /// The speculative retry policy for reads.
    pub speculative_retry: SpeculativeRetry,
    /// Name, kind and type of each column; the partition key first, then the clustering key.
    pub columns: Vec<(String, ColumnKind, CqlType)>,
    /// The table comment.
    pub comment: String,
    /// The TTL in seconds of values written without one; 0 means no expiry.
    pub default_ttl: u32,
    /// Cassandra's other table options, with each value as CQL text.
    pub options: BTreeMap<String, String>,
}

/// A table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Table {
    /// The table id, never reused within the cluster.
    pub id: TableId,
    /// The table epoch. TRUNCATE increments it, which deletes the rows of all lower epochs. DROP
    /// needs no new epoch, because the table id is never reused.
    pub epoch: u32,
    /// The keyspace it belongs to.
    pub keyspace: String,
    /// The table name.
    pub name: String,
    /// How concurrent writes are resolved.
    pub conflict: Conflict,
    /// Whether stand-ins replace replicas that are down and count towards the consistency level.
    pub sloppy_quorum: bool,
    /// The speculative retry policy for reads.
    pub speculative_retry: SpeculativeRetry,
    /// The partition key in order, then the clustering key in order, then static columns by name,
    /// then the rest by name.
    pub columns: Vec<Column>,
    /// The table comment.
    pub comment: String,
    /// The id of the next column to be added.
    pub next_column: u32,
    /// The TTL in seconds of values written without one; 0 means no expiry.
    pub default_ttl: u32,
    /// Cassandra's other table options, [`SLOPPY_READS`] and [`CONDITIONAL_ONLY`], with each value
    /// as CQL text.
    pub options: BTreeMap<String, String>,
    /// The secondary indexes, sorted by name.
    pub indexes: Vec<Index>,
    /// The materialized views, sorted by name.
    pub views: Vec<MaterializedView>,
    /// Set if this is the read-only table that a snapshot derives for a view. It is never stored.
    #[serde(skip)]
    pub view_of: Option<Box<ViewSource>>,
}

impl Table {
    /// Returns `keyspace.table`.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.keyspace, self.name)
    }

    /// Returns the table's id with its current epoch.
    pub fn table_epoch(&self) -> TableEpoch {
        TableEpoch { table: self.id.0, epoch: self.epoch }
    }

    /// Returns whether the ids of prepared statements on this table depend on the types of their
    /// values. If so, a table that is recreated with other types gets different statement ids.
    ///
    /// This is `false` for tables created by the first release. That release derived ids from the
    /// statement text alone, and clients keep using the ids that they have.
    pub fn has_typed_statements(&self) -> bool {
        self.view_of.is_some() || self.columns.first().is_some_and(|it| it.id.0 >= FIRST_COLUMN)
    }

    /// Whether a stand-in counts for a read even if it lacks the row.
    pub fn has_sloppy_reads(&self) -> bool {
        self.sloppy_quorum && self.options.get(SLOPPY_READS).is_some_and(|value| value == "true")
    }

    /// Whether the table refuses writes outside conditional statements and batches.
    pub fn is_conditional_only(&self) -> bool {
        self.options.get(CONDITIONAL_ONLY).is_some_and(|value| value == "true")
    }

    /// Whether the table has COMPACT STORAGE.
    pub fn is_compact(&self) -> bool {
        self.options.contains_key(COMPACT_STORAGE)
    }

    /// Looks up a column by name.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// Looks up a column by id.
    pub fn column_by_id(&self, id: ColumnId) -> Option<&Column> {
        self.columns.iter().find(|column| column.id == id)
    }

    /// Looks up an index by id.
    pub fn index(&self, id: IndexId) -> Option<&Index> {
        self.indexes.iter().find(|index| index.id == id)
    }

    /// The columns of the partition key, in order.
    pub fn partition_key(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| matches!(column.kind, ColumnKind::Partition(_)))
    }

    /// The columns of the clustering key, in order.
    pub fn clustering_key(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| matches!(column.kind, ColumnKind::Clustering(..)))
    }

    /// The regular (neither key nor static) columns, sorted by name.
    pub fn regular(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.kind == ColumnKind::Regular)
    }

    /// The static columns, sorted by name.
    pub fn statics(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.kind == ColumnKind::Static)
    }

    /// The ids of dropped columns. Values that rows still store under these ids are never returned.
    pub fn dropped(&self) -> impl Iterator<Item = ColumnId> {
        let base = self.base();
        let first = base.columns.first().map_or(0, |column| column.id.0);
        (first..base.next_column).map(ColumnId).filter(move |id| base.column_by_id(*id).is_none())
    }
}

/// A keyspace and its tables.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Keyspace {
    /// The keyspace name.
    pub name: String,
    /// The replication strategy.
    pub strategy: Strategy,
    /// Stored and displayed for compatibility with Cassandra. Writes always go to the WAL.
    pub durable_writes: bool,
    /// The default conflict mode for new tables. If `None`, the node's default applies.
    pub conflict: Option<Conflict>,
    /// The default `sloppy_quorum` for new tables. If `None`, the table's conflict mode decides.
    pub sloppy_quorum: Option<bool>,
    /// The tables by name.
    pub tables: BTreeMap<String, Table>,
    /// The user-defined types by name.
    pub types: BTreeMap<String, UserType>,
}

/// All keyspaces, and the next table id and index id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Schema {
    /// The keyspaces by name.
    pub keyspaces: BTreeMap<String, Keyspace>,
    /// The id of the next table to be created.
    pub next_table: u32,
    /// The id of the next index or view to be created. A lower id that no table has was dropped.
    pub next_index: u32,
}

impl Schema {
    /// Whether an index was ever created. This stays true after all indexes are dropped, because
    /// their ids must not be reused.
    pub fn uses_indexes(&self) -> bool {
        self.next_index > 0
    }
}
