//! The messages of the anti-entropy protocol.
//!
//! New enum variants must be appended, for wire compatibility. Rows are sent in their stored
//! format.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::merkle::Digest;

/// A key range within a set of buckets, which need not be adjacent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketRange {
    /// The buckets, ascending.
    pub buckets: Vec<Bucket>,
    /// The exclusive lower bound. `None` starts at the first key.
    pub after: Option<Bytes>,
    /// The inclusive upper bound. `None` ends at the last key.
    pub until: Option<Bytes>,
}

/// Selects the rows of a range that the peer must return.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Wanted {
    /// The rows with one of these digests.
    These(BTreeSet<Digest>),
    /// All rows except those with one of these digests. This includes rows written since the
    /// digests were exchanged.
    AllBut(BTreeSet<Digest>),
}

impl Wanted {
    /// Whether every row is selected, so that no digests need to be computed.
    pub fn is_all(&self) -> bool {
        matches!(self, Self::AllBut(digests) if digests.is_empty())
    }

    /// Whether a row with this digest is selected.
    pub fn has(&self, digest: &Digest) -> bool {
        match self {
            Self::These(digests) => digests.contains(digest),
            Self::AllBut(digests) => !digests.contains(digest),
        }
    }
}

/// A request to the peer about one table epoch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ExchangeRequest {
    /// Requests the leaves of each partition whose Merkle root differs from the given one.
    Roots {
        /// The maximum age of a cached digest that the peer may use, in milliseconds.
        age_max_ms: u64,
        /// The number of each partition, with the initiator's root.
        roots: Vec<(u16, Digest)>,
    },
    /// Requests the current digests of these buckets.
    Buckets(Vec<Bucket>),
    /// Requests up to one page of row digests from a range, in key order.
    Page(BucketRange),
    /// Requests the rows of a range.
    Pull {
        /// The range to read.
        bucket_range: BucketRange,
        /// The rows to return.
        wanted: Wanted,
        /// Whether to return only the keys.
        keys_only: bool,
    },
}

/// The peer's response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ExchangeReply {
    /// The leaves of the partitions whose roots differ.
    Leaves(Vec<(u16, Vec<Digest>)>),
    /// The digests of the buckets, in request order.
    Digests(Vec<Digest>),
    /// A page of row digests.
    Page {
        /// The row digests, in key order.
        digests: Vec<Digest>,
        /// The last key of the page, if more rows may follow.
        until: Option<Bytes>,
    },
    /// The requested rows.
    Rows {
        /// Keys and stored values. The values are empty if only keys were requested.
        rows: Vec<(Bytes, Bytes)>,
        /// The last key that was scanned, if more rows may follow.
        until: Option<Bytes>,
    },
}
