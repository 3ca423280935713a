//! Errors of DESCRIBE.

use sql::DescribeKind;

/// The object of a DESCRIBE was not found. The messages are Cassandra's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DescribeError {
    /// An unqualified name in a session without a current keyspace.
    #[error("No keyspace specified and no current keyspace")]
    NoKeyspace,
    #[error("'{name}' not found in keyspaces")]
    NoSuchKeyspace { name: String },
    #[error("'{name}' not found in keyspace '{keyspace}'")]
    NotFound { name: String, keyspace: String },
    #[error("{kind} '{name}' not found in keyspace '{keyspace}'")]
    Missing { kind: &'static str, name: String, keyspace: String },
    /// The keyspace has no index, view, type, function or aggregate with this name.
    #[error("{kind} '{name}' not found in '{keyspace}'")]
    Undefined { kind: &'static str, name: String, keyspace: String },
}

impl DescribeError {
    pub(crate) fn missing(kind: DescribeKind, name: &str, keyspace: &str) -> Self {
        let (name, keyspace) = (name.to_owned(), keyspace.to_owned());
        let defined = match kind {
            DescribeKind::Keyspace => return Self::NoSuchKeyspace { name },
            DescribeKind::Table => return Self::Missing { kind: "Table", name, keyspace },
            DescribeKind::View => "Materialized view",
            DescribeKind::Index => "Table for existing index",
            DescribeKind::Type => "User defined type",
            DescribeKind::Function => "User defined function",
            DescribeKind::Aggregate => "User defined aggregate",
        };
        Self::Undefined { kind: defined, name, keyspace }
    }
}
