//! An HNSW graph of the vectors of rows (Malkov and Yashunin, 2016), on the `usearch` crate.
//!
//! The vectors of one row are passed as one slice, which holds them one after the other.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use schema::{KeyRange, Similarity};
use usearch::{IndexOptions, MetricKind, ScalarKind};

/// Up to this many vectors, a search compares all of them.
pub const EXACT_VECTORS_MAX: usize = 20_000;

/// HNSW's `M`, `efConstruction` and `ef`.
const NEIGHBOURS: usize = 16;
const BUILD_WIDTH: usize = 100;
const SEARCH_WIDTH: usize = 200;

/// The number of searches that can run at once. Further ones fail.
const SEARCHES_MAX: usize = 64;

/// The graph library has failed, normally for lack of memory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the vector graph failed: {0}")]
pub struct GraphError(String);

/// A graph, and the row of each of its nodes.
pub(super) struct VectorGraph {
    similarity: Similarity,
    nodes: usearch::Index,
    /// A hash of each row's vectors, and the labels of their nodes.
    rows: BTreeMap<Bytes, (blake3::Hash, Range<u64>)>,
    keys: BTreeMap<u64, Bytes>,
    next_label: u64,
}

impl VectorGraph {
    /// Creates an empty graph. For the cosine, all vectors must have the length 1.
    pub(super) fn new(similarity: Similarity, dimensions: usize) -> Result<Self, GraphError> {
        let options = IndexOptions {
            dimensions,
            metric: match similarity {
                Similarity::Euclidean => MetricKind::L2sq,
                Similarity::Cosine | Similarity::DotProduct => MetricKind::IP,
            },
            quantization: ScalarKind::F32,
            connectivity: NEIGHBOURS,
            expansion_add: BUILD_WIDTH,
            expansion_search: SEARCH_WIDTH,
            multi: false,
        };
        let nodes = usearch::Index::new(&options).map_err(failed)?;
        Ok(Self { similarity, nodes, rows: BTreeMap::new(), keys: BTreeMap::new(), next_label: 0 })
    }

    /// Whether a row has exactly these vectors. Returns `None` if the graph lacks the row.
    pub(super) fn has_vectors(&self, key: &[u8], vectors: &[f32]) -> Option<bool> {
        self.rows.get(key).map(|(known, _)| *known == hash(vectors))
    }

    /// Returns the keys of the rows within `range`.
    pub(super) fn rows(&self, range: &KeyRange) -> impl Iterator<Item = &Bytes> {
        let keys = self.rows.range(range.start().clone()..).map(|(key, _)| key);
        keys.take_while(|key| range.contains(key))
    }

    /// Adds a row that the graph does not have.
    pub(super) fn add(&mut self, key: Bytes, vectors: &[f32]) -> Result<(), GraphError> {
        let each = vectors.chunks(self.nodes.dimensions());
        let (needed, first) = (self.keys.len() + each.len(), self.next_label);
        if needed > self.nodes.capacity() {
            self.nodes.reserve_capacity_and_threads(2 * needed, SEARCHES_MAX).map_err(failed)?;
        }
        for vector in each {
            self.nodes.add(self.next_label, vector).map_err(failed)?;
            self.keys.insert(self.next_label, key.clone());
            self.next_label += 1;
        }
        self.rows.insert(key, (hash(vectors), first..self.next_label));
        Ok(())
    }

    /// Removes a row, and returns the number of its vectors. Later rows reuse their memory.
    pub(super) fn remove(&mut self, key: &[u8]) -> Result<usize, GraphError> {
        let before = self.keys.len();
        for label in self.rows.remove(key).into_iter().flat_map(|(_, labels)| labels) {
            self.nodes.remove(label).map_err(failed)?;
            self.keys.remove(&label);
        }
        if self.keys.is_empty() {
            *self = Self::new(self.similarity, self.nodes.dimensions())?;
        }
        Ok(before - self.keys.len())
    }

    /// Visits the scores and the rows of about the `count` most similar vectors.
    pub(super) fn search(
        &self,
        query: &[f32],
        count: usize,
        mut visit: impl FnMut(f32, &Bytes),
    ) -> Result<(), GraphError> {
        let found = match self.keys.len() {
            0 => return Ok(()),
            1..=EXACT_VECTORS_MAX => self.nodes.exact_search(query, count),
            _ => self.nodes.search(query, count),
        };
        let found = found.map_err(failed)?;
        for (label, distance) in found.keys.iter().zip(found.distances) {
            let score = self.similarity.scale(match self.similarity {
                Similarity::Euclidean => f64::from(distance),
                // The library's distance is one minus the dot product.
                Similarity::Cosine | Similarity::DotProduct => 1.0 - f64::from(distance),
            });
            if let Some(key) = self.keys.get(label) {
                visit(score, key);
            }
        }
        Ok(())
    }
}

fn hash(vectors: &[f32]) -> blake3::Hash {
    blake3::hash(&vectors.iter().flat_map(|it| it.to_le_bytes()).collect::<Vec<_>>())
}

fn failed(error: impl std::fmt::Display) -> GraphError {
    GraphError(error.to_string())
}
