//! Errors in naming the row whose replicas are looked up.

/// The table or the key of a look-up is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum LookupError {
    /// The query does not name exactly one row.
    #[error("system_views.replicas needs one value each for keyspace_name, table_name and key")]
    Restrictions,
    #[error("table {table} does not exist")]
    UnknownTable { table: String },
    #[error("{table} is a system table, and has no replicas")]
    SystemTable { table: String },
    #[error("the text of the key is longer than {max} bytes")]
    TooLong {
        /// The limit, in bytes.
        max: usize,
    },
    /// The key is not a list of CQL values.
    #[error("invalid key: {why}")]
    Syntax { why: String },
    #[error("the primary key of {table} is ({columns}), but the number of values is {given}")]
    Count { table: String, columns: String, given: usize },
}
