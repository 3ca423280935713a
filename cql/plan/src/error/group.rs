//! Errors in a GROUP BY clause.

/// The reason why a GROUP BY was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum GroupError {
    /// A column outside the primary key.
    #[error("Group by is currently only supported on the columns of the PRIMARY KEY, got {column}")]
    Other { column: String },
    /// Columns that are not a prefix of the primary key.
    #[error(
        "Group by currently only support groups of columns following their declared order in the \
         PRIMARY KEY"
    )]
    Order,
    /// Only part of the partition key.
    #[error("Group by is not supported on only a part of the partition key")]
    PartOfPartition,
    /// Clustering columns in a SELECT DISTINCT, which returns one row per partition.
    #[error("Grouping on clustering columns is not allowed for SELECT DISTINCT queries")]
    Distinct,
    /// A function that is not the last element.
    #[error("Functions are only supported on the last element of the GROUP BY clause")]
    BehindFunction,
    /// A function that does not refer to exactly one column.
    #[error("GROUP BY functions must have one clustering column name as parameter, got: {columns}")]
    FunctionColumns { columns: String },
    /// A function of a non-clustering column.
    #[error("Group by functions are only supported on clustering columns, got {column}")]
    FunctionOfOther { column: String },
    /// An aggregate.
    #[error("Aggregate functions are not supported within the GROUP BY clause, got: {function}")]
    Aggregate { function: String },
    /// An element that is neither a column nor a function.
    #[error("GROUP BY takes columns and functions of them, got {given}")]
    Neither { given: String },
}
