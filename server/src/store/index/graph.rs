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

/// The approximate memory of one vector's links and map entries.
const VECTOR_OVERHEAD_BYTES: usize = 320;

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
    /// The most nodes that the graph has had. The library reuses their memory, and never frees it.
    slots: usize,
    key_bytes: usize,
}

/// Returns the approximate memory of a vector, without its row's key.
pub(super) fn vector_bytes(dimensions: usize) -> usize {
    4 * dimensions + VECTOR_OVERHEAD_BYTES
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
        let (rows, keys) = (BTreeMap::new(), BTreeMap::new());
        Ok(Self { similarity, nodes, rows, keys, next_label: 0, slots: 0, key_bytes: 0 })
    }

    /// The approximate memory of the graph.
    pub(super) fn bytes(&self) -> usize {
        self.slots * vector_bytes(self.nodes.dimensions()) + self.key_bytes
    }

    /// Whether a large graph has lost more than half of its vectors.
    pub(super) fn is_sparse(&self) -> bool {
        self.slots > EXACT_VECTORS_MAX.max(2 * self.keys.len())
    }

    /// Returns the number of a row's vectors.
    pub(super) fn count(&self, key: &[u8]) -> usize {
        self.rows.get(key).map_or(0, |(_, labels)| labels.clone().count())
    }

    /// Whether the graph has the row, with exactly these vectors.
    pub(super) fn has_vectors(&self, key: &[u8], vectors: &[f32]) -> bool {
        self.rows.get(key).is_some_and(|(known, _)| *known == hash(vectors))
    }

    /// Returns the keys of the rows within `range`.
    pub(super) fn rows(&self, range: &KeyRange) -> impl Iterator<Item = &Bytes> {
        let keys = self.rows.range(range.start().clone()..).map(|(key, _)| key);
        keys.take_while(|key| range.contains(key))
    }

    /// Replaces the vectors of a row. Without vectors, the row is removed.
    pub(super) fn set(&mut self, key: Bytes, vectors: &[f32]) -> Result<(), GraphError> {
        self.remove(&key)?;
        if vectors.is_empty() {
            return Ok(());
        }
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
        (self.slots, self.key_bytes) = (self.slots.max(needed), self.key_bytes + key.len());
        self.rows.insert(key, (hash(vectors), first..self.next_label));
        Ok(())
    }

    fn remove(&mut self, key: &[u8]) -> Result<(), GraphError> {
        let Some((_, labels)) = self.rows.remove(key) else { return Ok(()) };
        self.key_bytes -= key.len();
        for label in labels {
            self.nodes.remove(label).map_err(failed)?;
            self.keys.remove(&label);
        }
        if self.keys.is_empty() {
            *self = Self::new(self.similarity, self.nodes.dimensions())?;
        }
        Ok(())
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
