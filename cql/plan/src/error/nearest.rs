//! Errors in `ORDER BY … ANN OF`.

/// The reason why an ANN ordering was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum NearestError {
    #[error("ANN ordering is only supported on float vector indexes, but {column} is {kind}")]
    Type { column: String, kind: types::CqlType },
    #[error("ANN ordering by vector requires the column to be indexed: {statement}")]
    NoIndex { statement: String },
    /// LIMIT is missing, unset or too large.
    #[error("Top-K queries must have a limit specified, and the limit must be at most {max}")]
    Limit { max: u32 },
    #[error("ANN ordering cannot be combined with {clause}")]
    Clause { clause: &'static str },
    #[error("Zero and near-zero vectors cannot be queried with cosine similarity")]
    Zero,
    /// The query vector has no finite similarity to itself.
    #[error("the vector after ANN OF has an element that is NaN, infinite or too large to square")]
    NotFinite,
}
