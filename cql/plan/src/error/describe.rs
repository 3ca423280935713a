//! Why something is not described.

use sql::DescribeKind;

/// What DESCRIBE does not find. The words are Cassandra's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DescribeError {
    /// A name without its keyspace, in a session that has none.
    #[error("No keyspace specified and no current keyspace")]
    NoKeyspace,
    /// There is no such keyspace.
    #[error("'{name}' not found in keyspaces")]
    NoSuchKeyspace {
        /// The name given.
        name: String,
    },
    /// A keyspace has nothing of the name.
    #[error("'{name}' not found in keyspace '{keyspace}'")]
    NotFound {
        /// The name given.
        name: String,
        /// The keyspace.
        keyspace: String,
    },
    /// A keyspace has nothing of the kind and the name.
    #[error("{kind} '{name}' not found in keyspace '{keyspace}'")]
    Missing {
        /// What was asked for.
        kind: &'static str,
        /// The name given.
        name: String,
        /// The keyspace.
        keyspace: String,
    },
    /// The same of what users define.
    #[error("{kind} '{name}' not found in '{keyspace}'")]
    Undefined {
        /// What was asked for.
        kind: &'static str,
        /// The name given.
        name: String,
        /// The keyspace.
        keyspace: String,
    },
}

impl DescribeError {
    pub(crate) fn missing(kind: DescribeKind, name: &str, keyspace: &str) -> Self {
        let (name, keyspace) = (name.to_owned(), keyspace.to_owned());
        let defined = match kind {
            DescribeKind::Keyspace => return Self::NoSuchKeyspace { name },
            DescribeKind::Table => return Self::Missing { kind: "Table", name, keyspace },
            DescribeKind::View => {
                return Self::Missing { kind: "Materialized view", name, keyspace };
            }
            DescribeKind::Index => "Table for existing index",
            DescribeKind::Type => "User defined type",
            DescribeKind::Function => "User defined function",
            DescribeKind::Aggregate => "User defined aggregate",
        };
        Self::Undefined { kind: defined, name, keyspace }
    }
}
