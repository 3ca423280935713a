//! Errors in index definitions. Messages copy Cassandra's where it has an equivalent.

use types::CqlType;

/// The reason why CREATE INDEX or DROP INDEX was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum IndexDefinitionError {
    #[error("Index '{keyspace}.{index}' doesn't exist")]
    UnknownIndex { keyspace: String, index: String },
    /// The statement names more than one column.
    #[error("An index covers one column: create a separate index for each column")]
    SeveralColumns,
    #[error("Cannot create secondary index on the only partition key column {column}")]
    OnlyPartitionKey { column: String },
    #[error("Cannot create an index on column {column} of type {ty}: {why}")]
    Type { column: String, ty: CqlType, why: &'static str },
    /// The part of the column that the statement names does not apply to its type.
    #[error("Cannot create an index on {target} of type {ty}: expected {expected}")]
    Target { target: String, ty: CqlType, expected: String },
    #[error("A CUSTOM index needs a class: add USING 'sai'")]
    ClassMissing,
    #[error(
        "Unable to find custom indexer class '{class}': the classes are 'sai', \
         'legacy_local_table' and 'org.apache.cassandra.index.sasi.SASIIndex'"
    )]
    UnknownClass { class: String },
    #[error("Cannot specify options for a non-CUSTOM index: add USING 'sai'")]
    OptionsWithoutClass,
    /// An option's name or value is null or a blob.
    #[error("The names and values of index options must be strings")]
    OptionForm,
    #[error("Index option '{option}' is not supported by {by}")]
    UnknownOption { option: String, by: &'static str },
    /// The SASI mode or analyzer is not implemented.
    #[error("SASI {option} '{given}' is not supported: use {supported}")]
    UnsupportedSasi { option: &'static str, given: String, supported: &'static str },
    #[error("Invalid value '{given}' for index option '{option}': expected {expected}")]
    OptionValue { option: &'static str, given: String, expected: &'static str },
    #[error("Index option '{option}' applies only to {applies_to}")]
    Inapplicable { option: &'static str, applies_to: &'static str },
}

impl IndexDefinitionError {
    /// Returns the protocol error kind, which drivers act on.
    pub(crate) fn kind(&self) -> wire::ErrorKind {
        match self {
            Self::OptionForm => wire::ErrorKind::Syntax,
            Self::ClassMissing
            | Self::UnknownClass { .. }
            | Self::UnknownOption { .. }
            | Self::UnsupportedSasi { .. } => wire::ErrorKind::Config,
            _ => wire::ErrorKind::Invalid,
        }
    }
}
