//! Errors of arithmetic and of JSON decoding.

use types::{CqlType, Duration, LiteralError, ValueError};

/// The reason why an arithmetic operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum ArithmeticError {
    /// An integer or decimal was divided by zero.
    #[error("division by zero")]
    DivisionByZero,
    /// The result overflows its type.
    #[error("the result is out of the range of {kind}")]
    OutOfRange { kind: CqlType },
    /// A duration that is not a whole number of days was applied to a date.
    #[error("a date takes whole days, not {duration}")]
    PartOfDay { duration: Duration },
    /// A duration that is not a whole number of milliseconds was applied to a timestamp.
    #[error("The duration must have a millisecond precision. Was: {duration}")]
    PartOfMillisecond { duration: Duration },
    /// An operand is invalid for its type.
    #[error(transparent)]
    Value(#[from] ValueError),
}

/// The reason why JSON could not be decoded as a CQL value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum JsonError {
    /// The text is not valid JSON.
    #[error("expected {expected} at character {at}")]
    Malformed {
        expected: &'static str,
        /// The one-based character position.
        at: usize,
    },
    /// The JSON value has the wrong type.
    #[error("expected {}, found {found}", kind.with_article())]
    WrongKind { kind: CqlType, found: &'static str },
    /// A string or number that is invalid for the type.
    #[error(transparent)]
    Literal(#[from] LiteralError),
    /// The document has too many values.
    #[error(transparent)]
    OverBudget(#[from] super::OverBudget),
    /// Null inside a collection.
    #[error("null inside {kind}")]
    NullElement { kind: CqlType },
    /// The document of an INSERT JSON is not an object.
    #[error("expected an object, found {found}")]
    NoObject { found: &'static str },
    /// The document of an INSERT JSON names an unknown column.
    #[error("JSON values map contains unrecognized column: {column}")]
    UnknownColumn { column: String },
}
