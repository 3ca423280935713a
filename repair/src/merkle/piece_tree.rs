//! The Merkle tree of a piece, and the descent to the leaves in which two replicas differ.
//!
//! A hash of its key selects a row's leaf, as in Riak's hash trees. Two replicas therefore build
//! trees of the same shape without exchanging keys, and a missing row changes only one leaf.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BucketDigest, Digest, Tree};

/// One step of a descent goes down this many layers of the binary tree, to 16 *children* per node.
const STEP: u8 = 4;
const FAN_OUT: usize = 1 << STEP;

/// A piece of up to this many rows has 16 leaves. A larger one has 256.
const SMALL_ROWS: usize = 512;

/// The keys and digests of a piece's rows, and the tree above them. It holds no values.
#[derive(Debug)]
pub struct PieceTree {
    tree: Tree,
    height: u8,
    /// The leaf, the key and the digest of each row, in key order.
    rows: Vec<(usize, Bytes, Digest)>,
}

/// Some nodes of one layer of a tree.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Nodes {
    /// The number of layers below them. Leaves have height 0.
    pub height: u8,
    /// Their ascending positions in the layer.
    pub indexes: Vec<usize>,
}

impl PieceTree {
    /// Builds the tree of rows that are in key order. `initiator_rows` is the number of rows on the
    /// replica that has started the comparison. It decides the shape of both trees.
    pub fn new(rows: impl IntoIterator<Item = (Bytes, Digest)>, initiator_rows: usize) -> Self {
        let height = if initiator_rows <= SMALL_ROWS { STEP } else { 2 * STEP };
        let mut buckets = vec![BucketDigest::default(); 1 << height];
        let rows = rows.into_iter().map(|(key, digest)| {
            let leaf = crc32fast::hash(&key) as usize % buckets.len();
            buckets[leaf].push(digest);
            // A copy, because the key may share its buffer with the values.
            (leaf, Bytes::copy_from_slice(&key), digest)
        });
        let rows = rows.collect();
        let leaves: Vec<_> = buckets.iter().map(BucketDigest::finish).collect();
        Self { tree: Tree::new(&leaves), height, rows }
    }

    /// The digest of the root. It identifies the rows.
    pub fn root(&self) -> Digest {
        self.tree.root()
    }

    /// The root node, at which a descent starts.
    pub fn top(&self) -> Nodes {
        Nodes { height: self.height, indexes: vec![0] }
    }

    /// Returns the digests of the children of `parents`, or `None` if the tree has no such nodes.
    pub fn children(&self, parents: &Nodes) -> Option<Vec<Digest>> {
        let height = parents.height.checked_sub(STEP)?;
        let width = 1 << self.height.checked_sub(parents.height)?;
        let are_valid = parents.indexes.is_sorted_by(|one, next| one < next)
            && parents.indexes.iter().all(|index| *index < width);
        are_valid
            .then(|| parents.children().map(|child| self.tree.node(height, child)).collect())?
    }

    /// Returns the children of `parents` that differ from `theirs`, which is the result of
    /// [`Self::children`] on the other replica. Returns `None` if that does not fit.
    pub fn descend(&self, parents: &Nodes, theirs: &[Digest]) -> Option<Nodes> {
        let mine = self.children(parents).filter(|mine| mine.len() == theirs.len())?;
        let pairs = parents.children().zip(mine.iter().zip(theirs));
        let differing = pairs.filter(|(_, (mine, theirs))| mine != theirs).map(|(index, _)| index);
        Some(Nodes { height: parents.height - STEP, indexes: differing.collect() })
    }

    /// Returns the keys and digests of the rows in some leaves, in key order.
    pub fn rows(&self, leaves: &[usize]) -> Vec<(Bytes, Digest)> {
        let leaves: BTreeSet<_> = leaves.iter().collect();
        let rows = self.rows.iter().filter(|(leaf, ..)| leaves.contains(leaf));
        rows.map(|(_, key, digest)| (key.clone(), *digest)).collect()
    }
}

impl Nodes {
    fn children(&self) -> impl Iterator<Item = usize> {
        self.indexes.iter().flat_map(|index| index * FAN_OUT..(index + 1) * FAN_OUT)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;
    use crate::compare::Differences;

    fn tree(rows: &BTreeMap<u16, u8>, initiator_rows: usize) -> PieceTree {
        let rows = rows.iter().map(|(key, value)| {
            let key = key.to_be_bytes();
            (Bytes::copy_from_slice(&key), Digest::of_row(&key, &[*value]))
        });
        PieceTree::new(rows, initiator_rows)
    }

    #[test]
    fn the_leaf_of_a_key_is_stable() {
        let row = (Bytes::from_static(b"123456789"), Digest::of_row(b"", b""));
        assert_eq!(PieceTree::new([row.clone()], 512).rows(&[0x6]).len(), 1);
        assert_eq!(PieceTree::new([row], 513).rows(&[0x26]).len(), 1);
    }

    #[test]
    fn nodes_outside_the_tree_and_missing_digests_are_rejected() {
        let tree = tree(&[(1, 1)].into(), 1_000);
        for (height, indexes) in [(0, vec![0]), (9, vec![0]), (4, vec![16]), (4, vec![1, 1])] {
            assert_eq!(tree.children(&Nodes { height, indexes }), None);
        }
        assert_eq!(tree.descend(&tree.top(), &[Digest::ZERO; FAN_OUT - 1]), None);
    }

    proptest! {
        #[test]
        fn a_descent_finds_exactly_the_keys_that_differ(
            mine in btree_map(0..2_000_u16, 0..2_u8, 0..1_000),
            edits in btree_map(0..2_000_u16, proptest::option::of(0..2_u8), 0..20),
        ) {
            let mut theirs = mine.clone();
            theirs.retain(|key, _| !edits.contains_key(key));
            theirs.extend(edits.into_iter().filter_map(|(key, value)| Some((key, value?))));
            let [here, there] = [&mine, &theirs].map(|rows| tree(rows, mine.len()));
            let mut nodes = here.top();
            while nodes.height > 0 {
                nodes = here.descend(&nodes, &there.children(&nodes).unwrap()).unwrap();
            }
            let listed = here.rows(&nodes.indexes);
            let digests: Vec<_> = listed.iter().map(|(_, digest)| *digest).collect();
            let found = Differences::between(&digests, there.rows(&nodes.indexes), None);
            let found: Vec<_> = found.keys(&listed).unwrap().into_keys().collect();
            let differing = (0..2_000_u16).filter(|key| mine.get(key) != theirs.get(key));
            let expected: Vec<_> = differing.map(|key| key.to_be_bytes().to_vec()).collect();
            prop_assert!(nodes.indexes.len() <= expected.len());
            prop_assert_eq!(found, expected);
        }
    }
}
