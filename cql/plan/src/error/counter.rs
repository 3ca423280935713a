//! Errors in the use of counters. Messages copy Cassandra's where it has an equivalent.

/// An invalid use of a counter or of an idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum CounterError {
    #[error("counter type is not supported for PRIMARY KEY column '{column}'")]
    Key { column: String },
    #[error("Counters are not allowed inside collections, tuples or user-defined types: {kind}")]
    Nested { kind: String },
    #[error("a table with a counter has conflict = 'merge', not '{given}'")]
    Conflict { given: &'static str },
    #[error("Cannot set default_time_to_live on a table with counters")]
    DefaultTtl,
    #[error("a table with counters cannot have conditional_only, because it refuses IF")]
    ConditionalOnly,
    #[error(
        "Cannot set the value of counter column {column} (counters can only be \
         incremented/decremented, not set)"
    )]
    Set { column: String },
    /// An INSERT names a counter, or its table has only counters.
    #[error("INSERT statements are not allowed on counters, use UPDATE instead")]
    Insert,
    #[error("Invalid null value for counter increment/decrement")]
    Null,
    #[error("Cannot provide custom TTL for counter updates")]
    Ttl,
    #[error("USING EXPIRY is not allowed in an increment: counters do not expire")]
    Expiry,
    #[error("Consistency level ANY is not supported for counter updates")]
    LevelAny,
    #[error("Cannot include a counter statement in a logged batch")]
    Logged,
    #[error("Cannot include non-counter statement in a counter batch")]
    OtherTable,
    /// Concurrent increments have taken a counter out of the range of `bigint`.
    #[error("counter {column} is out of the range of bigint: decrement or delete it")]
    Range { column: String },
    #[error("USING IDEMPOTENCY KEY is only allowed in an UPDATE that increments a counter")]
    KeyWithoutIncrement,
    #[error("idempotency key not accepted: malformed, or issued for another partition or table")]
    BadKey,
    /// `idempotency_key()` is used in another kind of statement.
    #[error(
        "idempotency_key() must be the only selection of a SELECT that names one partition of a \
         table with counters"
    )]
    KeySelection,
}
