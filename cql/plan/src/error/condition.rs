//! Errors in conditional statements. Messages copy Cassandra's where it has an equivalent.

use types::CONDITION_NEEDED;

/// The reason why a conditional statement, or a read at SERIAL, was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ConditionError {
    #[error("Conditional updates are not supported on counter tables")]
    Counters,
    /// USING TIMESTAMP together with IF.
    #[error("Cannot provide custom timestamp for conditional updates")]
    Timestamp,
    #[error("Cannot provide custom timestamp for conditional BATCH")]
    BatchTimestamp,
    #[error(
        "USING CONTEXT cannot be combined with IF: a conditional write replaces all versions of \
         the row"
    )]
    Context,
    #[error("RETURNING cannot be combined with IF: the result of the statement is [applied]")]
    Returning,
    #[error("IN on the {key} is not supported with conditional {statements}")]
    In { key: &'static str, statements: &'static str },
    /// A conditional DELETE of regular columns names a range of rows.
    #[error(
        "DELETE statements must restrict all PRIMARY KEY columns with equality relations in order \
         to {purpose} non static columns"
    )]
    DeleteRange { purpose: &'static str },
    #[error(
        "CHECK must name one row by its full primary key; the partition key is enough if it tests \
         only static columns"
    )]
    CheckRange,
    /// A write without a condition to a table with `conditional_only`.
    #[error(
        "{CONDITION_NEEDED}: add IF to the statement or to its batch, or run ALTER TABLE {table} \
         WITH conditional_only = false"
    )]
    PlainWrite { table: String },
    #[error("conditional_only can be set only when the upgrade of all nodes has finished")]
    NotUpgraded,
    #[error("PRIMARY KEY column '{column}' cannot have IF conditions")]
    KeyColumn { column: String },
    /// A relation that only a WHERE clause can have.
    #[error("Unsupported condition: {relation}")]
    Relation { relation: String },
    /// `c[key]` on a column that is neither a list nor a map.
    #[error("Invalid element access syntax for {kind} column {column}")]
    NoElements { kind: &'static str, column: String },
    #[error("Invalid null value for {kind} element access")]
    NullKey { kind: &'static str },
    #[error("Invalid negative list index {index}")]
    NegativeIndex { index: i32 },
    /// An ordering comparison on a type that contains durations.
    #[error("Slice conditions ( {operator} ) are not supported on durations")]
    NoOrder { operator: String },
    #[error(
        "Invalid comparison with {} for operator \"{operator}\"",
        if *may_be_empty { "an empty collection or null" } else { "null" }
    )]
    Null {
        operator: String,
        /// Whether the operand is a non-frozen collection, which is null when it is empty.
        may_be_empty: bool,
    },
    #[error("Invalid 'unset' value in condition")]
    Unset,
    #[error(
        "cannot compute with {column}, because the siblings of the row differ in it: set it to a \
         value first"
    )]
    Ambiguous { column: String },
    #[error("Cannot mix {kinds} for the same row")]
    Mixed { kinds: &'static str },
    #[error("a batch with conditions cannot span several keyspaces")]
    Keyspaces,
    #[error("a batch with conditions may span at most {max} CQL partitions")]
    Partitions { max: usize },
    #[error("the transaction writes at least {bytes} bytes, and the limit is {max}")]
    TooLarge { bytes: usize, max: usize },
    #[error(
        "two statements of the batch compute {column} in the same row, and the second would \
         replace the result of the first: combine them into one"
    )]
    ComputedTwice { column: String },
    /// A read at SERIAL names several CQL partitions.
    #[error("SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time")]
    SerialPartitions,
    #[error("a row of a conditional write cannot be decoded")]
    Unreadable,
}
