//! Typed access to tables: rows as Rust values.
//!
//! ```text
//! session.table("shop.carts")    a TableRef: a name, a consistency level, options and rules
//!        .key(("alice",))        a RowRef: one row, by its full primary key
//!        .read::<Cart>()         its Versions: siblings, newest first, and their context
//!        .write(&cart, context)  replaces exactly the versions that the context covers
//!        .get::<Cart>()          its versions, merged by the handle's rules
//!        .change(edit)           edits the merged row, and writes only the edit
//!        .increment("n", 1)      adds to a counter exactly once
//!        .partition(("alice",))  a RangeRef: the rows of one partition, or of a slice of it
//!        .versions::<Line>()     a stream with the Versions of each row
//!        .changes(position)      a ChangesRef: the change stream
//! ```
//!
//! The columns that a type maps are determined once (`shape`, `statements`). Reads select only
//! those columns, and writes leave the other columns unchanged.

mod cells;
mod changes;
mod edits;
mod error;
mod handle;
mod options;
mod place;
mod range;
mod rules;
mod shape;
mod statements;
mod transact;

use scylla::deserialize::row::DeserializeRow;
use scylla::serialize::row::SerializeRow;

pub(crate) use cells::KeyCells;
pub use changes::{Change, ChangePosition, ChangesRef, Event, EventKind, Latest};
pub use error::TableError;
pub use handle::{Removal, RowRef, TableRef};
pub(crate) use place::full_name;
pub use range::RangeRef;
pub(crate) use shape::short_name;
pub(crate) use statements::{Statement, StatementCache, quote};
pub use transact::{Outcome, Transact, TransactOnce, Transaction};

/// A Rust type that a row can be read into and written from: one that derives
/// [`DeserializeRow`](macro@crate::DeserializeRow) and [`SerializeRow`](macro@crate::SerializeRow).
///
/// Each field maps to the column of the same name, or to the one given by
/// `#[scylla(rename = "…")]`. A field for a nullable column must be an `Option` or have
/// `#[scylla(default_when_null)]`. Columns without a field are left unchanged. Key columns may have
/// fields, and are then read too. A counter is read as an `i64`; a type with such a field cannot be
/// written.
///
/// The session learns of new columns [within a minute](crate::Session::schema). Until then, writing
/// a type that covers all known columns sets a newly added column to null. If you alter a table
/// while applications are running, call [`Session::refresh`](crate::Session::refresh) in them.
///
/// ```
/// use std::collections::BTreeSet;
///
/// use starling_driver::{DeserializeRow, SerializeRow, TypedRow};
///
/// #[derive(DeserializeRow, SerializeRow)]
/// #[scylla(crate = starling_driver::scylla)]
/// struct Cart {
///     owner: String,
///     #[scylla(default_when_null)]
///     items: BTreeSet<String>,
/// }
///
/// fn is_typed<T: TypedRow>() {}
/// is_typed::<Cart>();
/// ```
pub trait TypedRow:
    for<'frame, 'metadata> DeserializeRow<'frame, 'metadata> + SerializeRow + Send + Sync + 'static
{
}

impl<T> TypedRow for T where
    T: for<'frame, 'metadata> DeserializeRow<'frame, 'metadata>
        + SerializeRow
        + Send
        + Sync
        + 'static
{
}
