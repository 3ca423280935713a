//! Errors in the use of static columns. Messages copy Cassandra's where it has an equivalent.

/// An invalid use of static columns.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum StaticError {
    #[error(
        "Invalid restrictions on clustering columns since the {verb} statement modifies only static \
         columns"
    )]
    Restricted { verb: &'static str },
    #[error("Cannot restrict clustering columns when selecting only static columns")]
    Selected,
    #[error(
        "Static columns are only useful (and thus allowed) if the table has at least one clustering \
         column"
    )]
    NoClustering,
    #[error("Static column '{column}' cannot be part of the PRIMARY KEY")]
    Key { column: String },
    /// A write to only static columns has a causal context that does not cover the static row.
    #[error(
        "context not accepted: it does not cover the static columns of this partition, or they \
         had siblings that the read did not return: use the context of SELECT DISTINCT …, \
         context()"
    )]
    Context,
}
