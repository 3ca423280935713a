//! Why arithmetic gives no value, and why JSON is none of a type.

use types::{CqlType, Duration, LiteralError, ValueError};

/// Why an operation on two values gives none.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArithmeticError {
    /// Integers and decimals have no quotient of zero.
    #[error("division by zero")]
    DivisionByZero,
    /// The result is more than its type can hold.
    #[error("the result is out of the range of {kind}")]
    OutOfRange {
        /// The type.
        kind: CqlType,
    },
    /// A date moves by whole days.
    #[error("a date takes whole days, not {duration}")]
    PartOfDay {
        /// The duration given.
        duration: Duration,
    },
    /// An operand is none of its type.
    #[error(transparent)]
    Value(#[from] ValueError),
}

/// Why a text of JSON is no value of a type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// The text is no JSON.
    #[error("expected {expected} at character {at}")]
    Malformed {
        /// What should stand there.
        expected: &'static str,
        /// Where, counted from 1.
        at: usize,
    },
    /// It is one of another type.
    #[error("expected {}, found {found}", kind.with_article())]
    WrongKind {
        /// The type wanted.
        kind: CqlType,
        /// What stands there.
        found: &'static str,
    },
    /// A text or a number that the type cannot read.
    #[error(transparent)]
    Literal(#[from] LiteralError),
    /// Null inside a collection.
    #[error("null inside {kind}")]
    NullElement {
        /// The type of the collection.
        kind: CqlType,
    },
    /// INSERT JSON takes an object with a value for each column.
    #[error("expected an object, found {found}")]
    NoObject {
        /// What stands there.
        found: &'static str,
    },
    /// INSERT JSON of something that the table has not.
    #[error("JSON values map contains unrecognized column: {column}")]
    UnknownColumn {
        /// The name given.
        column: String,
    },
}
