//! The vectors of one index in memory, as a cache of the rows.
//!
//! ```text
//! commit loop ─> changed rows ─> unlinked vectors ─> graph
//! a search:      reads each      compares each       follows the links
//! ```
//!
//! Linking a vector into the graph takes about a hundred times as long as copying it. The unlinked
//! stage therefore serves searches soon after a start or a bulk load. Only `upkeep/index` moves
//! vectors from one stage to the next.
//!
//! Invariant: once the cache is loaded, every acknowledged vector is in one of the stages. It enters
//! a stage before it leaves the previous one, and a search reads the stages in the same order. A
//! replaced vector stays in the graph until its successor is linked, so a concurrent search finds
//! at least one of the two.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use schema::{KeyRange, Similarity};

use super::ChangedRows;
use super::graph::{GraphError, VectorGraph, vector_bytes};

/// A search releases its lock after this many unlinked rows, so that it does not stall the linking.
const LOCKED_ROWS_MAX: usize = 256;

/// The vectors of one index of one table epoch.
pub struct VectorCache {
    similarity: Similarity,
    dimensions: usize,
    changed: Mutex<ChangedRows>,
    /// Ranges of rows that were removed. Their vectors are only extra candidates.
    removed: Mutex<Vec<KeyRange>>,
    /// The vectors of each row that the graph lacks or has outdated, one after the other.
    unlinked: RwLock<BTreeMap<Bytes, Box<[f32]>>>,
    graph: RwLock<VectorGraph>,
    vectors: AtomicUsize,
    live_bytes: AtomicUsize,
    unlinked_bytes: AtomicUsize,
    graph_bytes: AtomicUsize,
    is_loaded: AtomicBool,
}

impl VectorCache {
    /// Creates an empty cache that is not loaded.
    pub fn new(similarity: Similarity, dimensions: usize) -> Result<Self, GraphError> {
        Ok(Self {
            similarity,
            dimensions,
            changed: Mutex::default(),
            removed: Mutex::default(),
            unlinked: RwLock::default(),
            graph: RwLock::new(VectorGraph::new(similarity, dimensions)?),
            vectors: AtomicUsize::new(0),
            live_bytes: AtomicUsize::new(0),
            unlinked_bytes: AtomicUsize::new(0),
            graph_bytes: AtomicUsize::new(0),
            is_loaded: AtomicBool::new(false),
        })
    }

    /// Records that all rows were added that existed when changes began to be noted.
    pub fn set_loaded(&self) {
        self.is_loaded.store(true, Ordering::Release);
    }

    /// Whether [`Self::set_loaded`] was called.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// The approximate memory of the vectors.
    pub fn bytes(&self) -> usize {
        self.unlinked_bytes.load(Ordering::Relaxed) + self.graph_bytes.load(Ordering::Relaxed)
    }

    /// The memory that a new cache would need. It has no replaced or removed vectors, but equal
    /// vectors share no memory until they are linked.
    pub fn live_bytes(&self) -> usize {
        self.live_bytes.load(Ordering::Relaxed)
    }

    /// Whether any vector is linked.
    pub fn has_graph(&self) -> bool {
        self.graph_bytes.load(Ordering::Relaxed) > 0
    }

    /// Whether most of the graph's memory belongs to removed vectors. Only a new cache frees it.
    pub fn is_sparse(&self) -> bool {
        self.graph.read().is_sparse()
    }

    /// The number of vectors, linked or not.
    pub fn vectors(&self) -> usize {
        self.vectors.load(Ordering::Relaxed)
    }

    /// The number of rows whose vectors are not linked.
    pub fn unlinked_rows(&self) -> usize {
        self.unlinked.read().len()
    }

    /// Locks the list of changed rows. The commit loop waits for this lock.
    pub fn changed(&self) -> MutexGuard<'_, ChangedRows> {
        self.changed.lock()
    }

    pub(super) fn note_removal(&self, range: &KeyRange) {
        self.removed.lock().push(range.clone());
    }

    /// Lists the rows of one removed range as changed. Returns whether there was such a range.
    pub fn expand_removal(&self) -> bool {
        let range = self.removed.lock().pop();
        range.inspect(|range| self.note_range(range, |_| true)).is_some()
    }

    /// Lists those cached rows within `range` as changed whose keys pass `is_affected`.
    pub fn note_range(&self, range: &KeyRange, is_affected: impl Fn(&[u8]) -> bool) {
        let unlinked = self.unlinked.read();
        let graph = self.graph.read();
        let keys = unlinked.range(range.start().clone()..).map(|(key, _)| key);
        let keys = keys.take_while(|key| range.contains(key)).chain(graph.rows(range));
        for key in keys.filter(|key| is_affected(key)) {
            self.changed().note(key);
        }
    }

    /// Replaces the vectors of a row. New vectors are unlinked.
    pub fn set(&self, key: &[u8], vectors: &[Vec<f32>]) -> Result<(), GraphError> {
        let vectors: Vec<_> = vectors.iter().filter_map(|vector| self.prepare(vector)).collect();
        let added = vectors.len();
        let vectors = vectors.concat();
        let linked = self.graph.read().count(key);
        let is_linked = self.graph.read().has_vectors(key, &vectors);
        let unlinked = self.set_unlinked(key, if is_linked { Vec::new() } else { vectors });
        if added == 0 && linked > 0 {
            self.set_linked(Bytes::copy_from_slice(key), &[])?;
        }
        let removed = if unlinked > 0 { unlinked } else { linked };
        let each_bytes = key.len() + vector_bytes(self.dimensions);
        for (total, each) in [(&self.vectors, 1), (&self.live_bytes, each_bytes)] {
            total.fetch_add(added * each, Ordering::Relaxed);
            total.fetch_sub(removed * each, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Moves one unlinked row into the graph. Returns whether there was one.
    pub fn link_row(&self) -> Result<bool, GraphError> {
        let first = self
            .unlinked
            .read()
            .first_key_value()
            .map(|(key, vectors)| (key.clone(), vectors.clone()));
        let Some((key, vectors)) = first else { return Ok(false) };
        self.set_linked(key.clone(), &vectors)?;
        self.set_unlinked(&key, Vec::new());
        Ok(true)
    }

    /// Visits the score and the row of every unlinked vector.
    pub fn search_unlinked(&self, query: &[f32], mut visit: impl FnMut(f32, &Bytes)) {
        let Some(query) = self.prepare(query) else { return };
        let similarity = match self.similarity {
            Similarity::Cosine => Similarity::DotProduct,
            other => other,
        };
        let mut next = Some(Bytes::new());
        while let Some(start) = next {
            let unlinked = self.unlinked.read();
            let mut rows = unlinked.range(start..);
            for (key, vectors) in rows.by_ref().take(LOCKED_ROWS_MAX) {
                let scores =
                    vectors.chunks(self.dimensions).map(|vector| similarity.score(&query, vector));
                scores.flatten().for_each(|score| visit(score, key));
            }
            next = rows.next().map(|(key, _)| key.clone());
        }
    }

    /// Visits the scores and the rows of about the `count` most similar vectors of the graph.
    pub fn search_graph(
        &self,
        query: &[f32],
        count: usize,
        visit: impl FnMut(f32, &Bytes),
    ) -> Result<(), GraphError> {
        self.prepare(query).map_or(Ok(()), |query| self.graph.read().search(&query, count, visit))
    }

    /// Replaces the unlinked vectors of a row, and returns how many it had.
    fn set_unlinked(&self, key: &[u8], vectors: Vec<f32>) -> usize {
        let added = vectors.len() / self.dimensions;
        let replaced = match added {
            0 => self.unlinked.write().remove(key),
            _ => self.unlinked.write().insert(Bytes::copy_from_slice(key), vectors.into()),
        };
        let removed = replaced.map_or(0, |elements| elements.len() / self.dimensions);
        let each_bytes = key.len() + vector_bytes(self.dimensions);
        self.unlinked_bytes.fetch_add(added * each_bytes, Ordering::Relaxed);
        self.unlinked_bytes.fetch_sub(removed * each_bytes, Ordering::Relaxed);
        removed
    }

    fn set_linked(&self, key: Bytes, vectors: &[f32]) -> Result<(), GraphError> {
        let mut graph = self.graph.write();
        graph.set(key, vectors)?;
        self.graph_bytes.store(graph.bytes(), Ordering::Relaxed);
        Ok(())
    }

    /// Returns the vector as the cache stores it, or `None` if it has no score. For the cosine, it
    /// is scaled to the length 1, so that the cosine is a dot product.
    fn prepare(&self, vector: &[f32]) -> Option<Vec<f32>> {
        let length = vector.iter().map(|element| f64::from(*element).powi(2)).sum::<f64>().sqrt();
        let divisor = if self.similarity == Similarity::Cosine { length } else { 1.0 };
        #[expect(clippy::cast_possible_truncation, reason = "the quotient is at most the element")]
        let scaled = vector.iter().map(|element| (f64::from(*element) / divisor) as f32);
        (length.is_finite() && divisor > 0.0).then(|| scaled.collect())
    }
}

impl std::fmt::Debug for VectorCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VectorCache").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
