//! Digests of rows and buckets, and the Merkle trees of pieces and of ring partitions.
//!
//! Two replicas have equal digests if and only if they hold the same rows, barring a hash collision
//! (128-bit digests, with a birthday bound of 2⁶⁴).
//!
//! Invariant: a digest depends only on the stored bytes. It does not depend on a clock, or on
//! whether parts of a row are expired or hidden.
//!
//! ```text
//! root                         Merkle root of the leaves
//! ├── leaf = bucket            hash of its row digests, in key order
//! │     ├── row                hash of its key and its stored value
//! │     └── row
//! └── leaf = empty bucket      zeros
//! ```
//!
//! An inner node over empty buckets is also zero, so a partition with few rows costs few hashes.
//! [`compare`](crate::compare) has the messages with which two replicas descend in a [`PieceTree`].

mod piece_tree;

use std::fmt;

use rs_merkle::{Hasher, PartialTree};
use serde::{Deserialize, Serialize};

pub use piece_tree::{Nodes, PieceTree};

/// The length of a digest in bytes.
pub const DIGEST_LEN: usize = 16;

/// The digest of a row, a bucket or a ring partition. All zeros means empty.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Digest([u8; DIGEST_LEN]);

impl Digest {
    /// The digest of zero rows.
    pub const ZERO: Self = Self([0; DIGEST_LEN]);

    /// Returns the digest of one row, from its stored key and value.
    pub fn of_row(key: &[u8], value: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&(key.len() as u64).to_be_bytes());
        hasher.update(key);
        hasher.update(value);
        Self::of(&hasher)
    }

    /// The digest that has these bytes.
    pub const fn from_bytes(bytes: [u8; DIGEST_LEN]) -> Self {
        Self(bytes)
    }

    /// Its bytes.
    pub const fn as_bytes(&self) -> &[u8; DIGEST_LEN] {
        &self.0
    }

    fn of(hasher: &blake3::Hasher) -> Self {
        let whole = hasher.finalize();
        let (half, _) = whole.as_bytes().split_first_chunk().expect("a hash has 32 bytes");
        Self(*half)
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Computes the digest of a bucket incrementally.
#[derive(Clone, Debug, Default)]
pub struct BucketDigest {
    hasher: blake3::Hasher,
    rows: u64,
}

impl BucketDigest {
    /// Adds the next row. Rows must be added in key order.
    pub fn push(&mut self, row: Digest) {
        self.hasher.update(&row.0);
        self.rows += 1;
    }

    /// Returns the digest of the added rows, or [`Digest::ZERO`] if there are none.
    pub fn finish(&self) -> Digest {
        if self.rows == 0 { Digest::ZERO } else { Digest::of(&self.hasher) }
    }
}

/// A binary Merkle tree over buckets.
///
/// Only trees with the same number of leaves are comparable. Leaves and inner nodes have no domain
/// separation, and the last node of an odd layer is promoted unchanged.
pub struct Tree(PartialTree<NodeHasher>);

impl Tree {
    /// Builds the tree. Cost: one hash per inner node above a non-empty bucket.
    pub fn new(leaves: &[Digest]) -> Self {
        Self(PartialTree::from_leaves(leaves).expect("no leaf is missing"))
    }

    /// The root digest. Two roots are equal if all leaves are equal.
    pub fn root(&self) -> Digest {
        self.0.root().copied().unwrap_or_default()
    }

    fn node(&self, height: u8, index: usize) -> Option<Digest> {
        Some(self.0.layers().get(usize::from(height))?.get(index)?.1)
    }
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tree").field(&self.root()).finish()
    }
}

/// The hash function for the inner nodes of the tree.
#[derive(Clone)]
struct NodeHasher;

impl Hasher for NodeHasher {
    type Hash = Digest;

    fn hash(data: &[u8]) -> Digest {
        let mut hasher = blake3::Hasher::new();
        hasher.update(data);
        Digest::of(&hasher)
    }

    fn concat_and_hash(left: &Digest, right: Option<&Digest>) -> Digest {
        let Some(right) = right else { return *left };
        if [left, right] == [&Digest::ZERO; 2] {
            return Digest::ZERO;
        }
        let mut both = [0; 2 * DIGEST_LEN];
        both[..DIGEST_LEN].copy_from_slice(&left.0);
        both[DIGEST_LEN..].copy_from_slice(&right.0);
        Self::hash(&both)
    }
}

impl From<Digest> for Vec<u8> {
    fn from(digest: Digest) -> Self {
        digest.0.to_vec()
    }
}

impl TryFrom<Vec<u8>> for Digest {
    type Error = Vec<u8>;

    fn try_from(bytes: Vec<u8>) -> Result<Self, Vec<u8>> {
        <[u8; DIGEST_LEN]>::try_from(bytes).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    fn hex(digest: Digest) -> String {
        digest.to_string()
    }

    fn root(leaves: &[Digest]) -> Digest {
        Tree::new(leaves).root()
    }

    #[test]
    fn digests_are_stable() {
        let row = Digest::of_row(b"key", b"value");
        assert_eq!(hex(row), "209d3f6cbae8c7a65ce7a92af7087581");
        let mut bucket = BucketDigest::default();
        bucket.push(row);
        assert_eq!(hex(bucket.finish()), "a3e70de458697852df7d6b2bba83acf7");
        assert_eq!(hex(root(&[row, Digest::ZERO, row])), "bdc9aad8b885641b474549abcd223157");
    }

    #[test]
    fn the_digest_depends_on_the_key_value_boundary() {
        assert_ne!(Digest::of_row(b"ab", b"c"), Digest::of_row(b"a", b"bc"));
    }

    #[test]
    fn the_empty_digest_is_zero() {
        assert_eq!(BucketDigest::default().finish(), Digest::ZERO);
        assert_eq!(root(&[]), Digest::ZERO);
        for count in 1..9 {
            assert_eq!(root(&vec![Digest::ZERO; count]), Digest::ZERO);
        }
        let row = Digest::of_row(b"key", b"value");
        let [three, four] = [3, 4].map(|count| {
            let mut leaves = vec![Digest::ZERO; count];
            leaves[0] = row;
            root(&leaves)
        });
        assert_eq!(three, four, "two empty buckets are as good as one");
    }

    fn digests() -> impl Strategy<Value = Vec<Digest>> {
        vec(any::<u8>().prop_map(|byte| Digest([byte % 3; DIGEST_LEN])), 1..40)
    }

    proptest! {
        #[test]
        fn buckets_agree_exactly_where_their_rows_do(
            one in btree_map(any::<u8>(), any::<u8>(), 0..4),
            other in btree_map(any::<u8>(), any::<u8>(), 0..4),
        ) {
            let digest = |rows: &std::collections::BTreeMap<u8, u8>| {
                let mut bucket = BucketDigest::default();
                for (key, value) in rows {
                    bucket.push(Digest::of_row(&[*key], &[*value]));
                }
                bucket.finish()
            };
            prop_assert_eq!(digest(&one) == digest(&other), one == other);
        }

        #[test]
        fn roots_of_equally_many_leaves_agree_exactly_where_the_leaves_do(
            leaves in digests(), at: prop::sample::Index, byte in 3..9_u8,
        ) {
            let mut other = leaves.clone();
            prop_assert_eq!(root(&leaves), root(&other));
            other[at.index(leaves.len())] = Digest([byte; DIGEST_LEN]);
            prop_assert_ne!(root(&leaves), root(&other));
        }
    }
}
