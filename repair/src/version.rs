//! Rows of siblings tables and merge tables, which track causality with dotted version vectors.
//!
//! A row consists of a [`VersionVector`], which summarizes the writes that this replica has seen,
//! and its current versions (siblings). Each version carries the [`Dot`] of the write that created
//! it. [`stamp`] executes a client's write on one replica, and [`apply`] merges a row from another
//! replica.
//!
//! Invariant: [`Siblings::merge`] is a join (commutative, associative and idempotent), so replicas
//! converge whatever the order and number of merges. In a merge table it also drops the cells that a
//! later write of the same client overtakes, and that removal spreads like any other.
//!
//! ```text
//! client --Write--> replica a: stamp(row, write) --row'--> replicas b, c: apply(row, row')
//! ```
//!
//! In a siblings table, a version is a whole row. In a merge table, it is one cell
//! ([`MergeCell`]), and a read folds the cells into one row ([`Siblings::fold`]).
//!
//! Source: Preguiça, Baquero, Almeida, Fonte, Gonçalves, *Dotted Version Vectors*, arXiv:1011.5808,
//! in the variant that keeps one dot per version.

mod apply;
mod cell;
mod cell_write;
mod codec;
mod columns;
mod contested;
mod counter;
mod dot;
mod encoded;
mod fold;
mod guard;
mod list_position;
mod order;
mod origin;
mod rewrite;
mod rule;
mod serial;
mod siblings;
mod skipped;
mod stamp;
mod stamp_cells;
mod update;
mod vector;
mod warning;
mod write;

#[cfg(test)]
pub(crate) mod samples;

pub use apply::{ApplyResult, adopts, apply};
pub use cell::{CellContent, MergeCell};
pub use cell_write::{CellEdit, CellWrite, IdempotencyKey, RowEdit};
pub use codec::DecodeError;
pub use columns::{Columns, ColumnsIter, Expiry, VersionColumn};
pub use contested::Replaceable;
pub use dot::{Actor, CounterOverflow, Dot};
pub use encoded::EncodedRow;
pub use fold::RowConflicts;
pub use guard::Guard;
pub use origin::{ClientClock, ClientId, ORDER_WINDOW_US, Origin};
pub use rewrite::RewrittenBytes;
pub use rule::{ActorRule, EpochSource, MintContext, Minter, SafeRule};
pub use serial::{rename_legacy_serial, stamp_serial};
pub use siblings::{Merged, Siblings, Version};
pub use skipped::Skipped;
pub use stamp::{StampError, Stamped, stamp, stamp_after};
pub use stamp_cells::CELLS_MAX;
pub use vector::VersionVector;
pub use warning::{WriteWarning, WriteWarnings};
pub use write::{CausalContext, Change, ColumnChange, ListEnd, SiblingLimits, Write};
