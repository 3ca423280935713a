//! The vectors of one index in memory, in an HNSW graph (Malkov and Yashunin, 2016).
//!
//! The graph is a cache of the rows. The commit loop only notes which rows have changed, and
//! `upkeep/index` applies these changes later.
//!
//! Invariant: once the graph is loaded, every acknowledged row is either current in the graph or
//! listed as changed. A search that reads that list first therefore sees every row.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, RwLock};

use bytes::Bytes;
use schema::{KeyRange, Similarity};
use usearch::{IndexOptions, MetricKind, ScalarKind};

use super::lock;

/// Up to this many vectors, a search compares all of them.
const EXACT_MAX: usize = 20_000;

/// HNSW's `M`, `efConstruction` and `ef`.
const NEIGHBOURS: usize = 16;
const BUILD_WIDTH: usize = 100;
const SEARCH_WIDTH: usize = 200;

/// The number of searches that can run at once. Further ones fail.
const SEARCHES_MAX: usize = 64;

/// The graph is given up if the keys of the changed rows exceed this size.
const CHANGED_BYTES_MAX: usize = 32 << 20;

/// The approximate memory of one vector's links and map entries.
const VECTOR_OVERHEAD_BYTES: usize = 320;

/// The graph library has failed, normally for lack of memory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the vector graph failed: {0}")]
pub struct GraphError(String);

/// The vectors of one table epoch.
pub struct VectorGraph {
    similarity: Similarity,
    nodes: RwLock<Nodes>,
    changed: Mutex<ChangedRows>,
    is_loaded: AtomicBool,
}

struct Nodes {
    graph: usearch::Index,
    /// A hash of each row's vectors, and their labels in the graph.
    rows: BTreeMap<Bytes, (blake3::Hash, std::ops::Range<u64>)>,
    keys: BTreeMap<u64, Bytes>,
    next_label: u64,
    bytes: usize,
}

#[derive(Default)]
struct ChangedRows {
    /// The number of each row's last change.
    keys: BTreeMap<Bytes, u64>,
    /// Ranges of rows that were removed. Their vectors are only extra candidates.
    removed: Vec<KeyRange>,
    count: u64,
    bytes: usize,
    has_overflowed: bool,
}

impl VectorGraph {
    /// Creates an empty graph that is not loaded.
    pub fn new(similarity: Similarity, dimensions: usize) -> Result<Self, GraphError> {
        let options = IndexOptions {
            dimensions,
            // Vectors are normalized for the cosine, which then is their dot product.
            metric: if similarity == Similarity::Euclidean {
                MetricKind::L2sq
            } else {
                MetricKind::IP
            },
            quantization: ScalarKind::F32,
            connectivity: NEIGHBOURS,
            expansion_add: BUILD_WIDTH,
            expansion_search: SEARCH_WIDTH,
            multi: false,
        };
        let graph = usearch::Index::new(&options).map_err(failed)?;
        let (rows, keys) = (BTreeMap::new(), BTreeMap::new());
        let nodes = RwLock::new(Nodes { graph, rows, keys, next_label: 0, bytes: 0 });
        Ok(Self { similarity, nodes, changed: Mutex::default(), is_loaded: AtomicBool::new(false) })
    }

    /// Records that all rows were added that existed when changes began to be noted.
    pub fn set_loaded(&self) {
        self.is_loaded.store(true, Ordering::Release);
    }

    /// Whether [`Self::set_loaded`] was called.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// The approximate memory of the graph.
    pub fn bytes(&self) -> usize {
        self.nodes.read().unwrap_or_else(PoisonError::into_inner).bytes
    }

    /// The number of vectors in the graph.
    pub fn vectors(&self) -> usize {
        self.nodes.read().unwrap_or_else(PoisonError::into_inner).keys.len()
    }

    pub(super) fn note_change(&self, key: &[u8]) {
        let mut changed = lock(&self.changed);
        changed.has_overflowed |= changed.bytes > CHANGED_BYTES_MAX;
        if !changed.has_overflowed {
            changed.count += 1;
            let number = changed.count;
            // A copy does not keep the buffer of the whole request alive.
            if changed.keys.insert(Bytes::copy_from_slice(key), number).is_none() {
                changed.bytes += key.len();
            }
        }
    }

    pub(super) fn note_removal(&self, range: &KeyRange) {
        lock(&self.changed).removed.push(range.clone());
    }

    /// Lists the rows of one removed range as changed, if there is such a range.
    pub fn expand_removal(&self) {
        let Some(range) = lock(&self.changed).removed.pop() else { return };
        let nodes = self.nodes.read().unwrap_or_else(PoisonError::into_inner);
        let keys = nodes.rows.range(range.start().clone()..).map(|(key, _)| key);
        keys.take_while(|key| range.contains(key)).for_each(|key| self.note_change(key));
    }

    /// Returns up to `most` changed rows, each with the number of its change. Returns `None` if too
    /// many have changed, which makes the graph useless.
    pub fn changes(&self, most: usize) -> Option<Vec<(Bytes, u64)>> {
        let changed = lock(&self.changed);
        let keys = changed.keys.iter().take(most).map(|(key, number)| (key.clone(), *number));
        (!changed.has_overflowed).then(|| keys.collect())
    }

    /// Removes a row from the changed ones, unless it has changed again after change `number`.
    pub fn finish_change(&self, key: &[u8], number: u64) {
        let mut changed = lock(&self.changed);
        if changed.keys.get(key) == Some(&number) {
            changed.keys.remove(key);
            changed.bytes -= key.len();
        }
    }

    /// Replaces the vectors of a row.
    pub fn set(&self, key: &[u8], vectors: &[Vec<f32>]) -> Result<(), GraphError> {
        let vectors: Vec<_> = vectors.iter().filter_map(|it| self.prepare(it)).collect();
        let numbers: Vec<u8> = vectors.iter().flatten().flat_map(|it| it.to_le_bytes()).collect();
        let hash = blake3::hash(&numbers);
        let nodes = &mut *self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        if nodes.rows.get(key).is_some_and(|(known, _)| *known == hash) {
            return Ok(());
        }
        let each_bytes = key.len() + 4 * nodes.graph.dimensions() + VECTOR_OVERHEAD_BYTES;
        for label in nodes.rows.remove(key).into_iter().flat_map(|(_, labels)| labels) {
            nodes.graph.remove(label).map_err(failed)?;
            nodes.keys.remove(&label);
            nodes.bytes -= each_bytes;
        }
        if vectors.is_empty() {
            return Ok(());
        }
        let needed = nodes.keys.len() + vectors.len();
        if needed > nodes.graph.capacity() {
            nodes.graph.reserve_capacity_and_threads(2 * needed, SEARCHES_MAX).map_err(failed)?;
        }
        let (key, first) = (Bytes::copy_from_slice(key), nodes.next_label);
        for vector in &vectors {
            nodes.graph.add(nodes.next_label, vector).map_err(failed)?;
            nodes.keys.insert(nodes.next_label, key.clone());
            nodes.next_label += 1;
            nodes.bytes += each_bytes;
        }
        nodes.rows.insert(key, (hash, first..nodes.next_label));
        Ok(())
    }

    /// Returns the scores and the rows of about the `count` most similar vectors, best first.
    pub fn search(&self, query: &[f32], count: usize) -> Result<Vec<(f32, Bytes)>, GraphError> {
        let nodes = self.nodes.read().unwrap_or_else(PoisonError::into_inner);
        let Some(query) = self.prepare(query).filter(|_| !nodes.keys.is_empty()) else {
            return Ok(Vec::new());
        };
        let found = if nodes.keys.len() <= EXACT_MAX {
            nodes.graph.exact_search(&query, count)
        } else {
            nodes.graph.search(&query, count)
        };
        let found = found.map_err(failed)?;
        let score = |distance: f32| {
            self.similarity.scale(match self.similarity {
                Similarity::Euclidean => f64::from(distance),
                // The library's distance is one minus the dot product.
                Similarity::Cosine | Similarity::DotProduct => 1.0 - f64::from(distance),
            })
        };
        let row = |(label, distance)| Some((score(distance), nodes.keys.get(&label)?.clone()));
        Ok(found.keys.into_iter().zip(found.distances).filter_map(row).collect())
    }

    /// Returns the vector as the graph stores it, or `None` if it has no score.
    fn prepare(&self, vector: &[f32]) -> Option<Vec<f32>> {
        let length = vector.iter().map(|it| f64::from(*it).powi(2)).sum::<f64>().sqrt();
        let divisor = if self.similarity == Similarity::Cosine { length } else { 1.0 };
        #[expect(clippy::cast_possible_truncation, reason = "the quotient is at most the element")]
        let scaled = vector.iter().map(|it| (f64::from(*it) / divisor) as f32);
        (length.is_finite() && divisor > 0.0).then(|| scaled.collect())
    }
}

impl std::fmt::Debug for VectorGraph {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VectorGraph").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}

fn failed(error: impl std::fmt::Display) -> GraphError {
    GraphError(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scores_are_those_of_an_exact_comparison_and_replaced_vectors_are_gone() {
        let vector = |number: u8| vec![f32::from(number) / 40.0, 0.3, -f32::from(number % 7) / 9.0];
        let query = [0.5, -0.1, -0.3];
        for similarity in [Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean] {
            let graph = VectorGraph::new(similarity, 3).unwrap();
            for number in 0..30 {
                graph.set(&[number], &[query.to_vec(), vec![f32::NAN; 3]]).unwrap();
                graph.set(&[number], &[vector(number)]).unwrap();
            }
            graph.set(&[29], &[]).unwrap();
            let found = graph.search(&query, 99).unwrap();
            assert_eq!(found.len(), 29);
            assert!(found.is_sorted_by(|one, other| one.0 >= other.0));
            for (score, key) in found {
                let exact = similarity.score(&query, &vector(key[0])).unwrap();
                assert!((score - exact).abs() < 1e-5, "{similarity:?}: {score}, {exact}");
            }
        }
    }

    #[test]
    fn a_graph_too_large_for_exact_search_finds_nearly_all_neighbours() {
        let random = crate::clock::Random::seeded(45);
        let element = |_| f32::from(u16::try_from(random.below(2_001)).unwrap()) / 1_000.0 - 1.0;
        let vector = |_| (0..8).map(element).collect::<Vec<_>>();
        let vectors: Vec<_> = (0..=EXACT_MAX).map(vector).collect();
        let graph = VectorGraph::new(Similarity::Cosine, 8).unwrap();
        for (number, vector) in vectors.iter().enumerate() {
            graph.set(&number.to_be_bytes(), std::slice::from_ref(vector)).unwrap();
        }
        let mut hits = 0;
        for query in (0..20).map(vector) {
            let score = |vector: &Vec<f32>| Similarity::Cosine.score(&query, vector).unwrap();
            let mut exact: Vec<_> = vectors.iter().map(score).zip(0_usize..).collect();
            exact.sort_unstable_by(|one, other| other.0.total_cmp(&one.0));
            let is_exact = |key: &[u8]| exact[..10].iter().any(|it| it.1.to_be_bytes() == key);
            hits += graph.search(&query, 10).unwrap().iter().filter(|it| is_exact(&it.1)).count();
        }
        assert!(hits >= 190, "{hits} of 200 neighbours were found");
    }

    #[test]
    fn a_row_that_changes_while_it_is_applied_stays_listed() {
        let graph = VectorGraph::new(Similarity::Cosine, 3).unwrap();
        graph.note_change(b"row");
        let (key, number) = graph.changes(9).unwrap().remove(0);
        graph.note_change(b"row");
        graph.finish_change(&key, number);
        let (key, number) = graph.changes(9).unwrap().remove(0);
        graph.finish_change(&key, number);
        assert_eq!(graph.changes(9), Some(Vec::new()));
    }
}
