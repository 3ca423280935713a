//! Why rows cannot be grouped as a GROUP BY asks.

/// Why a GROUP BY is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// A column outside of the key.
    #[error("Group by is currently only supported on the columns of the PRIMARY KEY, got {column}")]
    Other {
        /// The column.
        column: String,
    },
    /// Columns that are no beginning of the key.
    #[error(
        "Group by currently only support groups of columns following their declared order in the \
         PRIMARY KEY"
    )]
    Order,
    /// Some columns of the partition key.
    #[error("Group by is not supported on only a part of the partition key")]
    PartOfPartition,
    /// Groups within partitions, of which DISTINCT shows one row.
    #[error("Grouping on clustering columns is not allowed for SELECT DISTINCT queries")]
    Distinct,
    /// A column behind a function.
    #[error("Functions are only supported on the last element of the GROUP BY clause")]
    BehindFunction,
    /// A function of no column, or of several.
    #[error("GROUP BY functions must have one clustering column name as parameter, got: {columns}")]
    FunctionColumns {
        /// The columns.
        columns: String,
    },
    /// A function of another column.
    #[error("Group by functions are only supported on clustering columns, got {column}")]
    FunctionOfOther {
        /// The column.
        column: String,
    },
    /// An aggregate.
    #[error("Aggregate functions are not supported within the GROUP BY clause, got: {function}")]
    Aggregate {
        /// The function.
        function: String,
    },
    /// Something that is neither a column nor a function.
    #[error("GROUP BY takes columns and functions of them, got {given}")]
    Neither {
        /// What was given.
        given: String,
    },
}
