//! Errors in conditional statements. Messages copy Cassandra's where it has an equivalent.

/// The reason why a conditional statement, or a read at SERIAL, was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum ConditionError {
    /// A condition on a table with counters.
    #[error("Conditional updates are not supported on counter tables")]
    Counters,
    /// USING TIMESTAMP together with IF.
    #[error("Cannot provide custom timestamp for conditional updates")]
    Timestamp,
    /// USING TIMESTAMP in a batch with conditions.
    #[error("Cannot provide custom timestamp for conditional BATCH")]
    BatchTimestamp,
    /// USING CONTEXT in a conditional statement or batch.
    #[error(
        "USING CONTEXT cannot be combined with IF: a conditional write replaces all versions of \
         the row"
    )]
    Context,
    /// RETURNING together with IF.
    #[error("RETURNING cannot be combined with IF: the result of the statement is [applied]")]
    Returning,
    /// IN on a key column.
    #[error("IN on the {key} is not supported with conditional {statements}")]
    In { key: &'static str, statements: &'static str },
    /// A conditional DELETE of regular columns names a range of rows.
    #[error(
        "DELETE statements must restrict all PRIMARY KEY columns with equality relations in order \
         to {purpose} non static columns"
    )]
    DeleteRange { purpose: &'static str },
    /// A condition on a primary key column.
    #[error("PRIMARY KEY column '{column}' cannot have IF conditions")]
    KeyColumn { column: String },
    /// A relation that only a WHERE clause can have.
    #[error("Unsupported condition: {relation}")]
    Relation { relation: String },
    /// `c[key]` on a column that is neither a list nor a map.
    #[error("Invalid element access syntax for {kind} column {column}")]
    NoElements { kind: &'static str, column: String },
    /// `c[null]`.
    #[error("Invalid null value for {kind} element access")]
    NullKey { kind: &'static str },
    /// A negative list index.
    #[error("Invalid negative list index {index}")]
    NegativeIndex { index: i32 },
    /// An ordering comparison on a type that contains durations.
    #[error("Slice conditions ( {operator} ) are not supported on durations")]
    NoOrder { operator: String },
    /// Null as the operand of an operator other than `=`, `!=` and IN.
    #[error(
        "Invalid comparison with {} for operator \"{operator}\"",
        if *may_be_empty { "an empty collection or null" } else { "null" }
    )]
    Null {
        operator: String,
        /// Whether the operand is a non-frozen collection, which is null when it is empty.
        may_be_empty: bool,
    },
    /// An unset value in a condition.
    #[error("Invalid 'unset' value in condition")]
    Unset,
    /// Arithmetic on a column in which the siblings of the row differ.
    #[error(
        "cannot compute with {column}, because the siblings of the row differ in it: set it to a \
         value first"
    )]
    Ambiguous { column: String },
    /// A batch has conditions of different kinds on one row.
    #[error("Cannot mix {kinds} for the same row")]
    Mixed { kinds: &'static str },
    /// A batch with conditions writes to several tables.
    #[error("Batch with conditions cannot span multiple tables")]
    Tables,
    /// A batch with conditions writes to several CQL partitions.
    #[error("Batch with conditions cannot span multiple partitions")]
    Partitions,
    /// A read at SERIAL names several CQL partitions.
    #[error("SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time")]
    SerialPartitions,
    /// A row that a conditional statement produced cannot be decoded.
    #[error("a row of a conditional write cannot be decoded")]
    Unreadable,
}
