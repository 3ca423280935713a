//! CQL types, value encodings, sort orders and consistency levels.
//!
//! Values are sent and stored in the native protocol's encoding of their [`CqlType`]. [`Value`] is
//! the decoded form. [`Value::parse`] and `Display` convert from and to CQL literals, and
//! [`Value::to_json`] converts to JSON. [`key`] provides an order-preserving encoding, and
//! [`collection`] modifies serialized lists, sets and maps.
//!
//! The crate is pure: it has no async code, clock, randomness or I/O.

mod calendar;
mod class;
pub mod collection;
mod consistency;
mod cql_type;
mod date;
mod decimal;
mod duration;
mod instant;
mod json;
pub mod key;
mod literal;
pub mod native;
mod padding;
mod timestamp;
pub mod tuple;
mod user;
mod value;
pub mod vector;
pub mod words;

pub use consistency::{Consistency, UnknownConsistency};
pub use cql_type::{CqlType, TypeError, UserTypes};
pub use decimal::{Decimal, NUMBER_BYTES_MAX};
pub use duration::Duration;
pub use key::Order;
pub use literal::{LiteralError, Plain};
pub use num_bigint::BigInt;
pub use padding::with_all_fields;
pub use user::UserType;
pub use value::{Value, ValueError, validate};

/// The first words of the error for an UPDATE without a causal context that would change a row of
/// a siblings table. The drivers and the shell recognize it by them.
pub const ROW_EXISTS: &str = "the row exists";

/// The first words of the error for a plain write to a table with `conditional_only`. The shell
/// recognizes it by them.
pub const CONDITION_NEEDED: &str = "the table accepts only conditional writes";
