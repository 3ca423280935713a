//! Errors of arithmetic and of JSON decoding.

use types::{CqlType, Duration, LiteralError, ValueError};

/// The reason why an arithmetic operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ArithmeticError {
    #[error("division by zero")]
    DivisionByZero,
    #[error("the result is out of the range of {kind}")]
    OutOfRange { kind: CqlType },
    #[error("a date takes whole days, not {duration}")]
    PartOfDay { duration: Duration },
    /// A duration that is not a whole number of milliseconds was applied to a timestamp.
    #[error("The duration must have a millisecond precision. Was: {duration}")]
    PartOfMillisecond { duration: Duration },
    #[error(transparent)]
    Value(#[from] ValueError),
}

/// The reason why JSON could not be decoded as a CQL value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum JsonError {
    #[error("expected {expected} at character {at}")]
    Malformed {
        expected: &'static str,
        /// The one-based character position.
        at: usize,
    },
    #[error("expected {}, found {found}", kind.with_article())]
    WrongKind { kind: CqlType, found: &'static str },
    /// A string or number that is invalid for the type.
    #[error(transparent)]
    Literal(#[from] LiteralError),
    /// The document has too many values.
    #[error(transparent)]
    OverBudget(#[from] super::OverBudget),
    #[error("null inside {kind}")]
    NullElement { kind: CqlType },
    #[error("expected an object, found {found}")]
    NoObject { found: &'static str },
    /// The document of an INSERT JSON names an unknown column.
    #[error("JSON values map contains unrecognized column: {column}")]
    UnknownColumn { column: String },
}
