//! The body of [`PeerRequest::Write`](super::PeerRequest::Write): a write that the receiver stamps.

use bytes::Bytes;
use repair::version::{Change, ClientClock, Dot, Guard, Origin, VersionVector};
use serde::{Deserialize, Serialize};

/// A write to one CQL partition, as it travels to the node that stamps it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ForwardedWrite {
    /// The storage key and the change of each row, in the order in which they apply.
    pub changes: Vec<(Bytes, ForwardedChange)>,
    /// Whether the sender divides the write if it is refused for its size.
    pub is_divisible: bool,
}

/// The change of one row.
#[expect(clippy::large_enum_variant, reason = "most forwarded changes are versioned")]
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ForwardedChange {
    /// A write to a siblings or merge table.
    Versioned(VersionedChange),
    /// The encoded cells of a last-write-wins table.
    Cells(Bytes),
}

/// A [`Write`](repair::version::Write) without the limits, which are the receiver's.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "`Write`, `CellWrite` and `RowChange` describe the fields")]
pub struct VersionedChange {
    pub context: VersionVector,
    pub spared: Vec<Dot>,
    pub change: Change,
    /// The encoding of `change` leaves out its origin, and that of an origin leaves out its clock.
    pub origin: Option<(Origin, Option<ClientClock>)>,
    pub now: i64,
    pub write_time: i64,
    pub reads_first: bool,
    pub guard: Guard,
    pub is_strict: bool,
}
