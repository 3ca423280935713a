//! The rules of the change stream: a consumer's position, and how the logs of all stores become one
//! page of events.
//!
//! Each store logs the rows that it merges, under increasing numbers. A position has one cursor for
//! each store, so no event depends on the order of two clocks.
//!
//! Invariant: a cursor passes an entry only in a page that has an event with the same id.

mod page;
mod position;
pub mod replay;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::page::{Cut, LogPage, cut};
pub use self::position::{ChangePosition, Cursor};

/// Decodes a last field that a stored value may lack. It then has its default.
///
/// # Errors
/// None. Serde requires this signature.
pub fn appended<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(from).unwrap_or_default())
}

/// Why a replica merges a row. This decides whether the row is logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// A client's write. It is logged even if it changes nothing.
    Write,
    /// A hint, a read repair or a restore. It is logged unless it is known to change nothing.
    Repair,
    /// Anti-entropy or streaming. It is like a repair on a replica that already serves the row. A
    /// new replica does not log it, or each join would replay the table.
    Copy,
    /// Purging, expiry, or the recovery of a lost store. It is never logged.
    Upkeep,
}

/// One row, as a store has logged it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// Its place in the store's log. It is at least the store's wall time in microseconds.
    pub number: u64,
    /// Equal for the entries of one write on all replicas.
    pub id: ChangeId,
    /// Whether the row came by hint, repair or restore.
    pub is_repair: bool,
    /// Whether a leaving node has handed the entry over.
    pub is_inherited: bool,
    /// The row's key, or the prefix of a CQL partition for range tombstones.
    pub key: Bytes,
    /// The value that was merged, in its stored encoding.
    pub value: Bytes,
}

/// The digest of an entry's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChangeId(pub [u8; 16]);

impl ChangeId {
    /// Computes the id. The hash is cryptographic, because a collision would drop an event.
    pub fn of(is_repair: bool, key: &[u8], value: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[is_repair.into()]).update(&(key.len() as u64).to_be_bytes());
        let mut id = [0; 16];
        id.copy_from_slice(&hasher.update(key).update(value).finalize().as_bytes()[..16]);
        Self(id)
    }
}
