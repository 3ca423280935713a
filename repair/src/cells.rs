//! Rows of last-write-wins (LWW) tables, and how replicas merge them.
//!
//! A [`Row`] holds the newest [`Cell`] of each column and collection element, and the row's
//! tombstones. [`Ranges`] holds the range tombstones of a CQL partition.
//!
//! Invariant: both merges are joins (commutative, associative and idempotent), so replicas converge
//! to identical bytes. Client writes, messages between replicas and stored values all have the same
//! format, and [`merge_encoded`] can merge any of them as an operand, without a read before the
//! write.
//!
//! ```text
//! UPDATE t SET a = 1  ─> Row { a: 1 @5 }    ┐
//! DELETE FROM t …     ─> Row { deleted @4 } ┼─ merge, any order ─> Row { deleted @4, a: 1 @5 }
//! UPDATE t SET a = 0  ─> Row { a: 0 @3 }    ┘
//! ```
//!
//! Cells are ordered by [`WriteStamp`]: first by timestamp, then by an operation id that differs
//! between statements. The cells of one statement therefore win or lose together. If the stamps are
//! equal, null beats a value, and then the greater value wins. A tombstone covers everything up to
//! and including its timestamp. Merges never read a clock: readers treat an expired cell as a
//! tombstone, and [`crate::expiry`] later turns it into one.
//!
//! Source: Cassandra's cell reconciliation, with the operation id added between timestamp and
//! value.

mod codec;
mod dead;
mod merge;
mod ranges;
mod restamp;
mod row;
mod stamp;

#[cfg(test)]
pub(crate) mod samples;

pub use codec::{DecodeError, RowPart};
pub use merge::{
    Kind, Merged, SalvagedValue, kind_of, merge_counted, merge_encoded, poison, salvage,
};
pub use ranges::Ranges;
pub use row::{Cell, Row};
pub(crate) use stamp::list_path_parts;
pub use stamp::{LIST_PATH_LEN, ListEnd, WriteStamp, list_path};

pub use crate::version::Expiry;
