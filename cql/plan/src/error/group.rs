//! Errors in a GROUP BY clause.

/// The reason why a GROUP BY was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum GroupError {
    #[error("Group by is currently only supported on the columns of the PRIMARY KEY, got {column}")]
    Other { column: String },
    #[error(
        "Group by currently only support groups of columns following their declared order in the \
         PRIMARY KEY"
    )]
    Order,
    #[error("Group by is not supported on only a part of the partition key")]
    PartOfPartition,
    /// Clustering columns in a SELECT DISTINCT, which returns one row per partition.
    #[error("Grouping on clustering columns is not allowed for SELECT DISTINCT queries")]
    Distinct,
    #[error("Functions are only supported on the last element of the GROUP BY clause")]
    BehindFunction,
    #[error("GROUP BY functions must have one clustering column name as parameter, got: {columns}")]
    FunctionColumns { columns: String },
    #[error("Group by functions are only supported on clustering columns, got {column}")]
    FunctionOfOther { column: String },
    #[error("Aggregate functions are not supported within the GROUP BY clause, got: {function}")]
    Aggregate { function: String },
    #[error("GROUP BY takes columns and functions of them, got {given}")]
    Neither { given: String },
}
