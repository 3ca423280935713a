//! Errors in the definition and the use of materialized views.

use schema::ViewChangeError;

/// The reason why a statement on a materialized view was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ViewError {
    #[error(transparent)]
    Change(ViewChangeError),
    #[error("Base table '{table}' doesn't exist")]
    NoBase { table: String },
    #[error("Cannot create a materialized view on a table in a different keyspace")]
    OtherKeyspace,
    #[error("Materialized views are not supported on counter tables")]
    Counters,
    #[error("Bind variables are not allowed in CREATE MATERIALIZED VIEW statements")]
    Markers,
    #[error("Can only select columns by name when defining a materialized view (got {selection})")]
    Selection { selection: String },
    #[error("Cannot include static column '{column}' in materialized view '{view}'")]
    Static { column: String, view: String },
    #[error("Unknown column '{column}' referenced in PRIMARY KEY for materialized view '{view}'")]
    UnknownKeyColumn { column: String, view: String },
    #[error("Duplicate column '{column}' in PRIMARY KEY clause for materialized view '{view}'")]
    KeyColumnTwice { column: String, view: String },
    #[error(
        "Cannot create materialized view '{view}' without primary key columns {columns} from base \
         table '{table}'"
    )]
    BaseKeyMissing { view: String, columns: String, table: String },
    #[error(
        "Cannot include more than one non-primary key column in materialized view primary key (got \
         {columns})"
    )]
    RegularKeyColumns { columns: String },
    #[error(
        "Cannot move column {columns} between the partition key and the clustering columns in a \
         materialized view: the decimals 1.5 and 1.50 are two partition keys, but one clustering key"
    )]
    DecimalMoved { columns: String },
    #[error("Duplicate column '{column}' in CLUSTERING ORDER BY directive")]
    OrderedTwice { column: String },
    #[error("Primary key columns {columns} must be restricted with 'IS NOT NULL' or otherwise")]
    Unrestricted { columns: String },
    #[error(
        "Non-primary key columns can only be restricted with 'IS NOT NULL' (got: {column} \
         restricted illegally)"
    )]
    RegularRestricted { column: String },
    #[error("Cannot use {what} relation when defining a materialized view")]
    Relation { what: &'static str },
    #[error(
        "Cannot set default_time_to_live for a materialized view: its rows expire with those of \
         the base table"
    )]
    DefaultTtl,
    #[error("Cannot directly modify a materialized view")]
    Modified,
    #[error("Cannot TRUNCATE materialized view directly; must truncate base table instead")]
    Truncated,
    #[error("Cannot use {verb} TABLE on a materialized view; use {verb} MATERIALIZED VIEW instead")]
    NotTable { verb: &'static str },
    #[error("Secondary indexes on materialized views aren't supported")]
    Indexed,
    #[error("a materialized view has the permissions of its base table: use {table} instead")]
    Granted { table: String },
    #[error("{what} cannot be used on a materialized view: read the base table {table} instead")]
    NeedsBase { what: &'static str, table: String },
    #[error("the WHERE clause of view {view} cannot be read: drop the view and create it again")]
    Unreadable { view: String },
}
