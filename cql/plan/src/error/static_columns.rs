//! Refusals of what statements do with static columns, in Cassandra's words.

/// What is wrong with a use of static columns.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StaticError {
    /// A write of static columns alone that names rows.
    #[error(
        "Invalid restrictions on clustering columns since the {verb} statement modifies only static \
         columns"
    )]
    Restricted {
        /// The statement's first word.
        verb: &'static str,
    },
    /// A SELECT of static columns alone that names rows.
    #[error("Cannot restrict clustering columns when selecting only static columns")]
    Selected,
    /// A static column in a table whose partitions have one row each.
    #[error(
        "Static columns are only useful (and thus allowed) if the table has at least one clustering \
         column"
    )]
    NoClustering,
    /// A static column as a part of the key.
    #[error("Static column '{column}' cannot be part of the PRIMARY KEY")]
    Key {
        /// The column.
        column: String,
    },
    /// A context that does not name the static columns, in a write of nothing else.
    #[error(
        "context not accepted: it is not of the static columns of this partition, or they had \
         siblings that it does not show: take that of SELECT DISTINCT …, context()"
    )]
    Context,
}
