//! Errors in naming the row whose replicas are looked up.

/// The table or the key of a look-up is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum LookupError {
    /// The query does not name exactly one row.
    #[error("system_views.replicas needs one value each for keyspace_name, table_name and key")]
    Restrictions,
    /// The table or its keyspace does not exist.
    #[error("table {table} does not exist")]
    UnknownTable { table: String },
    /// The table is a system table.
    #[error("{table} is a system table, and has no replicas")]
    SystemTable { table: String },
    /// The text of the key exceeds its limit.
    #[error("the text of the key is longer than {max} bytes")]
    TooLong {
        /// The limit, in bytes.
        max: usize,
    },
    /// The key is not a list of CQL values.
    #[error("invalid key: {why}")]
    Syntax { why: String },
    /// The key has too few or too many values.
    #[error("the primary key of {table} is ({columns}), but the number of values is {given}")]
    Count { table: String, columns: String, given: usize },
}
