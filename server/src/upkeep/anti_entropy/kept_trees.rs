//! The Merkle trees in which peers are descending. A tree is kept until its leaves are requested.
//!
//! Invariant: a request names a tree by its root, so a descent sees only the rows that its first
//! request has read. If the tree is gone, the peer compares the piece row by row.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use repair::merkle::{Digest, Nodes, PieceTree};
use tokio::time::Instant;

/// The number of trees. One takes about 1 MiB, and up to 6 MiB if the keys are long.
const TREES_MAX: usize = 8;

/// A descent takes two round trips. One that takes this long was probably abandoned.
const LIFETIME: Duration = Duration::from_secs(10);

/// The trees, oldest first, each with the time at which it was built.
#[derive(Default)]
pub(super) struct KeptTrees(Mutex<VecDeque<(PieceTree, Instant)>>);

impl KeptTrees {
    pub(super) fn keep(&self, tree: PieceTree, now: Instant) {
        let mut trees = self.0.lock();
        if trees.len() == TREES_MAX {
            trees.pop_front();
        }
        trees.push_back((tree, now));
    }

    pub(super) fn children(&self, root: Digest, parents: &Nodes) -> Option<Vec<Digest>> {
        self.0.lock().iter().find(|(tree, _)| tree.root() == root)?.0.children(parents)
    }

    pub(super) fn take(&self, root: Digest) -> Option<PieceTree> {
        let mut trees = self.0.lock();
        let index = trees.iter().position(|(tree, _)| tree.root() == root)?;
        trees.remove(index).map(|(tree, _)| tree)
    }

    pub(super) fn expire(&self, now: Instant) {
        self.0.lock().retain(|(_, built_at)| now < *built_at + LIFETIME);
    }
}
