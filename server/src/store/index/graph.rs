//! An HNSW graph of the vectors of rows (Malkov and Yashunin, 2016), on the `usearch` crate.
//!
//! Invariant: rows with equal vectors share one node. Separate nodes would link only to each other,
//! and would trap the searches that pass them.
//!
//! Vectors that are equal for the cosine differ by rounding, so a hash cannot find them. The nodes
//! are instead sorted by their projection onto a fixed direction, where equal vectors are adjacent.
//!
//! The vectors of one row are passed as one slice, which holds them one after the other.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use schema::{KeyRange, Similarity};
use smallvec::SmallVec;
use usearch::{IndexOptions, MetricKind, ScalarKind};

/// Up to this many distinct vectors, a search compares all of them.
pub const EXACT_VECTORS_MAX: usize = 20_000;

/// HNSW's `M`, `efConstruction` and `ef`.
const NEIGHBOURS: usize = 16;
const BUILD_WIDTH: usize = 100;
const SEARCH_WIDTH: usize = 200;

/// The approximate memory of one vector's links and map entries.
const VECTOR_OVERHEAD_BYTES: usize = 320;

/// The approximate memory of the map entries of each further row of a node.
const COPY_BYTES: usize = 160;

/// The distance up to which two vectors of the length 1 are equal for the cosine. Scaling a vector
/// and normalizing it moves it by less. Their scores differ by at most half of this distance.
const ROUNDING_MAX: f32 = 4.0 * f32::EPSILON;

/// The number of searches that can run at once. Further ones fail.
const SEARCHES_MAX: usize = 64;

/// The graph library has failed, normally for lack of memory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the vector graph failed: {0}")]
pub struct GraphError(String);

/// A graph, and the rows of each of its nodes.
pub(super) struct VectorGraph {
    similarity: Similarity,
    nodes: usearch::Index,
    /// The label of the node of each of a row's vectors.
    rows: BTreeMap<Bytes, SmallVec<[u64; 2]>>,
    /// The label of each node with the key of each of its rows.
    keys: BTreeSet<(u64, Bytes)>,
    /// The projection and the label of each node.
    projections: BTreeSet<(u64, u64)>,
    direction: Vec<f64>,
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
        Ok(Self {
            similarity,
            nodes,
            rows: BTreeMap::new(),
            keys: BTreeSet::new(),
            projections: BTreeSet::new(),
            // These sines have no rational relation, so vectors of small integers do not collide.
            direction: (1..=u32::MAX)
                .take(dimensions)
                .map(|number| f64::from(number).sin())
                .collect(),
            next_label: 0,
            slots: 0,
            key_bytes: 0,
        })
    }

    /// The approximate memory of the graph.
    pub(super) fn bytes(&self) -> usize {
        let copies = self.keys.len() - self.projections.len();
        self.slots * vector_bytes(self.nodes.dimensions()) + copies * COPY_BYTES + self.key_bytes
    }

    /// Whether a large graph has lost more than half of its nodes.
    pub(super) fn is_sparse(&self) -> bool {
        self.slots > EXACT_VECTORS_MAX.max(2 * self.projections.len())
    }

    /// Returns the number of a row's vectors.
    pub(super) fn count(&self, key: &[u8]) -> usize {
        self.rows.get(key).map_or(0, SmallVec::len)
    }

    /// Whether the graph has the row, with vectors that are equal to these.
    pub(super) fn has_vectors(&self, key: &[u8], vectors: &[f32]) -> bool {
        let each = vectors.chunks(self.nodes.dimensions());
        self.rows.get(key).is_some_and(|labels| {
            labels.len() == each.len()
                && labels.iter().zip(each).all(|(label, vector)| self.is_equal(*label, vector))
        })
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
        let mut labels = SmallVec::new();
        for vector in vectors.chunks(self.nodes.dimensions()) {
            let label = self.find_or_add_node(vector)?;
            self.keys.insert((label, key.clone()));
            labels.push(label);
        }
        self.key_bytes += key.len();
        self.rows.insert(key, labels);
        Ok(())
    }

    /// Visits the scores and the rows of about the `count` most similar vectors. Of the rows that
    /// share a node, those with the lowest keys come first.
    pub(super) fn search(
        &self,
        query: &[f32],
        count: usize,
        mut visit: impl FnMut(f32, &Bytes),
    ) -> Result<(), GraphError> {
        let found = match self.projections.len() {
            0 => return Ok(()),
            1..=EXACT_VECTORS_MAX => self.nodes.exact_search(query, count),
            _ => self.nodes.search(query, count),
        };
        let found = found.map_err(failed)?;
        let nodes = found.keys.into_iter().zip(found.distances);
        let rows = nodes.flat_map(|(label, distance)| {
            let score = self.similarity.scale(match self.similarity {
                Similarity::Euclidean => f64::from(distance),
                // The library's distance is one minus the dot product.
                Similarity::Cosine | Similarity::DotProduct => 1.0 - f64::from(distance),
            });
            self.rows_of_node(label).map(move |key| (score, key))
        });
        rows.take(count).for_each(|(score, key)| visit(score, key));
        Ok(())
    }

    fn rows_of_node(&self, label: u64) -> impl Iterator<Item = &Bytes> {
        self.keys.range((label, Bytes::new())..(label + 1, Bytes::new())).map(|(_, key)| key)
    }

    /// Returns the label of the node for `vector`.
    fn find_or_add_node(&mut self, vector: &[f32]) -> Result<u64, GraphError> {
        let projection = self.project(vector);
        let above = self.projections.range((projection, 0)..).next();
        let below = self.projections.range(..(projection, 0)).next_back();
        let mut adjacent = above.into_iter().chain(below).map(|(_, label)| *label);
        if let Some(label) = adjacent.find(|label| self.is_equal(*label, vector)) {
            return Ok(label);
        }
        let needed = self.projections.len() + 1;
        let label = self.next_label;
        if needed > self.nodes.capacity() {
            self.nodes.reserve_capacity_and_threads(2 * needed, SEARCHES_MAX).map_err(failed)?;
        }
        self.nodes.add(label, vector).map_err(failed)?;
        self.projections.insert((projection, label));
        (self.slots, self.next_label) = (self.slots.max(needed), label + 1);
        Ok(label)
    }

    /// Removes a row, and the nodes that have no other.
    fn remove(&mut self, key: &Bytes) -> Result<(), GraphError> {
        let Some(labels) = self.rows.remove(key) else { return Ok(()) };
        self.key_bytes -= key.len();
        for label in labels {
            // Two vectors of the row may have the same node.
            if self.keys.remove(&(label, key.clone())) && self.rows_of_node(label).next().is_none()
            {
                let vector = self.vector(label).ok_or_else(|| failed("a node has no vector"))?;
                self.projections.remove(&(self.project(&vector), label));
                self.nodes.remove(label).map_err(failed)?;
            }
        }
        if self.keys.is_empty() {
            *self = Self::new(self.similarity, self.nodes.dimensions())?;
        }
        Ok(())
    }

    /// Returns the bits of a vector's projection. Close floats of one sign have close bits.
    fn project(&self, vector: &[f32]) -> u64 {
        let terms = vector
            .iter()
            .zip(&self.direction)
            .map(|(element, weight)| f64::from(*element) * weight);
        // A sum that starts at +0.0 is never -0.0.
        terms.fold(0.0_f64, |sum, term| sum + term).to_bits()
    }

    /// Whether a node's vector and `vector` have the same score for every query, up to rounding.
    fn is_equal(&self, label: u64, vector: &[f32]) -> bool {
        self.vector(label).is_some_and(|known| match self.similarity {
            Similarity::Cosine => {
                let squares = known.iter().zip(vector).map(|(one, other)| (one - other).powi(2));
                squares.sum::<f32>() <= ROUNDING_MAX.powi(2)
            }
            Similarity::DotProduct | Similarity::Euclidean => known == vector,
        })
    }

    fn vector(&self, label: u64) -> Option<Vec<f32>> {
        let mut vector = vec![0.0; self.nodes.dimensions()];
        self.nodes.get(label, &mut vector).is_ok_and(|found| found == 1).then_some(vector)
    }
}

fn failed(error: impl std::fmt::Display) -> GraphError {
    GraphError(error.to_string())
}
