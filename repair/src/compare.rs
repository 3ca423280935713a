//! The anti-entropy protocol: its messages, and the comparison of two lists of rows.
//!
//! Stored rows are compared in *pieces* of a bounded size, so no request's work depends on the size
//! of the store. If a piece differs, each replica builds its [Merkle tree](crate::merkle).
//!
//! ```text
//! Tree       the digest of a piece            -> equal: done; or the children of the peer's root
//! Children   the nodes that differ            -> their children
//! Leaves     row digests of differing leaves  -> the rows that differ, to be fetched and merged
//! ```
//!
//! Invariant: rows are only ever merged, whatever the peer sends. Enum variants may only be
//! appended, and rows are sent in their stored format.
//!
//! [`journal`](crate::journal) decides which rows need a comparison. In the server,
//! `upkeep/anti_entropy` sends and answers these messages.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use ring::{HostId, StoreId};
use serde::{Deserialize, Serialize};

use crate::journal::Position;
use crate::merkle::{Digest, Nodes};

/// A half-open range of row keys within one table epoch.
pub type Span = Range<Bytes>;

/// What a comparison does with the rows that differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Pull and push rows.
    Repair,
    /// Only pull rows. The local replica may have stale rows that must not spread.
    Pull,
    /// Only count the rows, and transfer none.
    Preview,
    /// Only push rows. This node no longer owns them and sends the peer those that it lacks.
    Give,
}

/// The statistics of a comparison so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ExchangeStats {
    /// Rows that differ or are missing on one side. Each is counted once.
    pub differences: u64,
    /// Rows that were merged locally.
    pub pulled: u64,
    /// Rows that were sent to the peer.
    pub pushed: u64,
}

/// What precedes every request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Header {
    /// The sender's store.
    pub from: StoreId,
    /// The store that must answer.
    pub to: StoreId,
    /// Whether the sender is fenced.
    pub is_fenced: bool,
    /// Whether the sender only gives rows. The responder may then be a future replica.
    pub only_gives: bool,
}

/// A request to a peer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Asks which of these hashes of changes the peer does not know. Each has eight bytes.
    Hashes(Bytes),
    /// Asks for the digests of these spans.
    Digests(Vec<Span>),
    /// Asks how the rows in ascending spans differ from the sender's.
    Differences {
        /// The spans.
        spans: Vec<Span>,
        /// The digests of the sender's rows in them.
        digests: Vec<Digest>,
    },
    /// Asks for the rows with these keys.
    Fetch(Vec<Bytes>),
    /// Asks for the first rows of a span.
    Scan(Span),
    /// Merges a list of rows.
    Merge(Bytes),
    /// Reports that the sender has everything that the peer had in these spans at a position.
    Acknowledge(Vec<Span>, Position),
    /// Has the peer verify its recent changes with a node, and asks where that node is not trusted.
    Verify {
        /// That node and its store.
        to: (HostId, StoreId),
        /// The spans to verify.
        spans: Vec<Span>,
        /// A replica that is to pass the peer's rows on.
        via: Option<HostId>,
    },
    /// Reports that the peer has everything that the sender had at a time.
    Complete {
        /// The time, by the sender's wall clock, in microseconds.
        at_us: i64,
        /// The metadata epoch that says which rows the two nodes share.
        epoch: u64,
    },
    /// Has the peer scrub its files, unless it has done so within this many milliseconds.
    Scrub(u64),
    /// Starts a descent. The peer builds and keeps its tree, and returns the children of the root.
    /// If its rows are equal or [far more](has_far_more), it responds as to [`Self::Digests`].
    Tree {
        /// The span of a piece.
        span: Span,
        /// The digest of the sender's rows in it.
        digest: Digest,
        /// Their number.
        rows: usize,
    },
    /// Asks for the digests of the children of some nodes.
    Children {
        /// The root of the peer's tree.
        root: Digest,
        /// The nodes.
        parents: Nodes,
    },
    /// Ends a descent, and asks how the rows in some leaves differ from the sender's.
    Leaves {
        /// The root of the peer's tree.
        root: Digest,
        /// The positions of the leaves.
        leaves: Vec<usize>,
        /// The digests of the sender's rows in them.
        digests: Vec<Digest>,
    },
}

/// A peer's response. The peer's journal position from before its reads precedes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The request was executed.
    Done,
    /// The indexes of the unknown hashes.
    Unknown(Vec<u32>),
    /// The first spans' digests and numbers of rows. `None` stands for a span with too many rows.
    Digests(Vec<Option<(Digest, u32)>>),
    /// How the rows differ.
    Differences(Differences),
    /// A list of rows.
    Rows {
        /// The keys and values.
        rows: Bytes,
        /// The first key that the response does not cover, if any.
        rest: Option<Bytes>,
    },
    /// The spans in which the node is not trusted.
    Untrusted(Vec<Span>),
    /// The children of the requested nodes.
    Children {
        /// The root of their tree.
        root: Digest,
        /// Their digests.
        digests: Vec<Digest>,
    },
    /// The peer no longer has the tree.
    NoTree,
}

/// How a peer's rows differ from those of the sender.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Differences {
    /// The peer's rows whose digests the sender has not listed.
    pub unlisted: Vec<(Bytes, Digest)>,
    /// The indexes of the listed digests that the peer has not found.
    pub missing: Vec<u32>,
    /// The first key that the peer has not examined, if any.
    pub rest: Option<Bytes>,
}

impl Differences {
    /// Compares the digests that a sender has listed with the peer's rows up to `rest`.
    pub fn between(listed: &[Digest], rows: Vec<(Bytes, Digest)>, rest: Option<Bytes>) -> Self {
        let theirs: BTreeSet<_> = listed.iter().collect();
        let mine: BTreeSet<_> = rows.iter().map(|(_, digest)| *digest).collect();
        let missing = (0..).zip(listed).filter(|(_, digest)| !mine.contains(digest));
        let missing = missing.map(|(index, _)| index).collect();
        let unlisted = rows.into_iter().filter(|(_, digest)| !theirs.contains(digest)).collect();
        Self { unlisted, missing, rest }
    }

    /// Returns the keys that differ, each with the peer's digest if the peer has the row. `listed`
    /// is the sender's rows. Returns `None` if the response does not fit them.
    pub fn keys(self, listed: &[(Bytes, Digest)]) -> Option<BTreeMap<Bytes, Option<Digest>>> {
        let mut keys = BTreeMap::new();
        for index in self.missing {
            let (key, _) = listed.get(index as usize)?;
            if self.rest.as_ref().is_none_or(|rest| key < rest) {
                keys.insert(key.clone(), None);
            }
        }
        keys.extend(self.unlisted.into_iter().map(|(key, digest)| (key, Some(digest))));
        Some(keys)
    }
}

/// Whether an entry of [`Reply::Digests`] stands for more than twice the sender's `rows`. Most rows
/// differ then, so a descent would save nothing.
pub fn has_far_more(theirs: Option<(Digest, u32)>, rows: usize) -> bool {
    theirs.is_none_or(|(_, count)| count as usize > rows.saturating_mul(2))
}

/// Returns the span that contains only `key`.
pub fn span_of_key(key: &[u8]) -> Span {
    let end = Bytes::from([key, &[0]].concat());
    end.slice(..key.len())..end
}

/// Returns the parts of `spans` outside `others`.
pub fn without(spans: &[Span], others: &[Span]) -> Vec<Span> {
    let others: rangemap::RangeSet<_> =
        others.iter().filter(|range| !range.is_empty()).cloned().collect();
    spans.iter().flat_map(|span| others.gaps(span)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    fn listed(rows: &BTreeMap<u8, u8>) -> Vec<(Bytes, Digest)> {
        let row =
            |(key, value): (&u8, &u8)| (vec![*key].into(), Digest::of_row(&[*key], &[*value]));
        rows.iter().map(row).collect()
    }

    proptest! {
        #[test]
        fn exactly_the_keys_that_differ_before_the_rest_are_found(
            mine in btree_map(0..20_u8, 0..2_u8, 0..20),
            mut theirs in btree_map(0..20_u8, 0..2_u8, 0..20),
            rest in 0..=20_u8,
        ) {
            theirs.split_off(&rest);
            let digests: Vec<_> = listed(&mine).into_iter().map(|(_, digest)| digest).collect();
            let found = Differences::between(&digests, listed(&theirs), Some(vec![rest].into()));
            let found = found.keys(&listed(&mine)).unwrap();
            let found: Vec<_> =
                found.iter().map(|(key, theirs)| (key[0], theirs.is_some())).collect();
            let differing = (0..rest).filter(|key| mine.get(key) != theirs.get(key));
            let expected: Vec<_> = differing.map(|key| (key, theirs.contains_key(&key))).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
