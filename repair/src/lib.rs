//! Replica convergence: dotted version vectors, siblings, last-write-wins cells, hints, Merkle
//! trees, anti-entropy and the change stream. It also packs stored blocks of rows into columns.
//!
//! The crate is pure: no async, no clock, no randomness, no I/O.

mod codec;
mod plain;
mod renumber;

pub mod bucket;
pub mod cells;
pub mod changes;
pub mod columns;
pub mod compare;
pub mod completeness;
pub mod expiry;
pub mod forecast;
pub mod hint;
pub mod journal;
pub mod logged;
pub mod merkle;
pub mod pieces;
pub mod tombstone;
pub mod version;

pub use codec::{Malformed, seal, unseal};
pub use plain::PlainRow;
pub use renumber::renumber;

/// Whether a stored value is intact: its checksum matches and it is not poisoned. A decoder may
/// still reject it.
pub fn is_sound(value: &[u8]) -> bool {
    let is_row = cells::kind_of(value).is_some_and(|kind| kind != cells::Kind::Poisoned);
    is_row && unseal(value).is_ok()
}
