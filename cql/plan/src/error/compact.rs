//! Errors in statements about tables with COMPACT STORAGE.

/// Why a table with COMPACT STORAGE refuses a statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum CompactError {
    #[error("Non-frozen collections and UDTs are not supported with COMPACT STORAGE")]
    NotFrozen,
    #[error("Static columns are not supported in COMPACT STORAGE tables")]
    Static,
    #[error("No definition found that is not part of the PRIMARY KEY")]
    OnlyPartitionKey,
    #[error(
        "COMPACT STORAGE with composite PRIMARY KEY allows no more than one column not part of \
         the PRIMARY KEY (got: {columns})"
    )]
    SeveralValues { columns: String },
    #[error("Cannot add new column to a COMPACT STORAGE table")]
    ColumnAdded,
    #[error("Cannot DROP COMPACT STORAGE on table without COMPACT STORAGE")]
    NotCompact,
    #[error("Secondary indexes are not supported on PRIMARY KEY columns in COMPACT STORAGE tables")]
    KeyIndexed,
    #[error(
        "Secondary indexes are not supported on compact value column of COMPACT STORAGE tables"
    )]
    ValueIndexed,
    #[error("Column {columns} is mandatory for this COMPACT STORAGE table")]
    ValueMissing { columns: String },
}
