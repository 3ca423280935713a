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
//! a stage before it leaves the previous one, and a search reads the stages in the same order.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use schema::{KeyRange, Similarity};

use super::graph::{GraphError, VectorGraph};
use super::{ChangedRows, lock};

/// The approximate memory of one vector's links and map entries.
const VECTOR_OVERHEAD_BYTES: usize = 320;

/// A search releases its lock after this many unlinked rows, so that it does not stall the linking.
const LOCKED_ROWS_MAX: usize = 256;

/// The vectors of one index of one table epoch.
pub struct VectorCache {
    similarity: Similarity,
    dimensions: usize,
    changed: Mutex<ChangedRows>,
    /// Ranges of rows that were removed. Their vectors are only extra candidates.
    removed: Mutex<Vec<KeyRange>>,
    /// The vectors of each row that is not in the graph, one after the other.
    unlinked: RwLock<BTreeMap<Bytes, Box<[f32]>>>,
    graph: RwLock<VectorGraph>,
    vectors: AtomicUsize,
    bytes: AtomicUsize,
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
            bytes: AtomicUsize::new(0),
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
        self.bytes.load(Ordering::Relaxed)
    }

    /// The number of vectors, linked or not.
    pub fn vectors(&self) -> usize {
        self.vectors.load(Ordering::Relaxed)
    }

    /// The number of rows that are not in the graph.
    pub fn unlinked_rows(&self) -> usize {
        read(&self.unlinked).len()
    }

    /// Locks the list of changed rows. The commit loop waits for this lock.
    pub fn changed(&self) -> MutexGuard<'_, ChangedRows> {
        lock(&self.changed)
    }

    pub(super) fn note_removal(&self, range: &KeyRange) {
        lock(&self.removed).push(range.clone());
    }

    /// Lists the rows of one removed range as changed. Returns whether there was such a range.
    pub fn expand_removal(&self) -> bool {
        let Some(range) = lock(&self.removed).pop() else { return false };
        let (unlinked, graph) = (read(&self.unlinked), read(&self.graph));
        let keys = unlinked.range(range.start().clone()..).map(|(key, _)| key);
        for key in keys.take_while(|key| range.contains(key)).chain(graph.rows(&range)) {
            self.changed().note(key);
        }
        true
    }

    /// Replaces the vectors of a row. New vectors are unlinked.
    pub fn set(&self, key: &[u8], vectors: &[Vec<f32>]) -> Result<(), GraphError> {
        let vectors: Vec<_> = vectors.iter().filter_map(|it| self.prepare(it)).collect();
        let (added, vectors) = (vectors.len(), vectors.concat());
        let is_current = read(&self.graph).has_vectors(key, &vectors);
        if is_current == Some(true) {
            return Ok(());
        }
        let replaced = match added {
            0 => write(&self.unlinked).remove(key),
            _ => write(&self.unlinked).insert(Bytes::copy_from_slice(key), vectors.into()),
        };
        let removed = match is_current {
            Some(_) => write(&self.graph).remove(key)?,
            None => replaced.map_or(0, |it| it.len() / self.dimensions),
        };
        let each_bytes = key.len() + 4 * self.dimensions + VECTOR_OVERHEAD_BYTES;
        for (total, each) in [(&self.vectors, 1), (&self.bytes, each_bytes)] {
            total.fetch_add(added * each, Ordering::Relaxed);
            total.fetch_sub(removed * each, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Moves one unlinked row into the graph. Returns whether there was one.
    pub fn link_row(&self) -> Result<bool, GraphError> {
        let first = read(&self.unlinked).first_key_value().map(|it| (it.0.clone(), it.1.clone()));
        let Some((key, vectors)) = first else { return Ok(false) };
        write(&self.graph).add(key.clone(), &vectors)?;
        write(&self.unlinked).remove(&key);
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
            let unlinked = read(&self.unlinked);
            let mut rows = unlinked.range(start..);
            for (key, vectors) in rows.by_ref().take(LOCKED_ROWS_MAX) {
                let scores = vectors.chunks(self.dimensions).map(|it| similarity.score(&query, it));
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
        self.prepare(query).map_or(Ok(()), |query| read(&self.graph).search(&query, count, visit))
    }

    /// Returns the vector as the cache stores it, or `None` if it has no score. For the cosine, it
    /// is scaled to the length 1, so that the cosine is a dot product.
    fn prepare(&self, vector: &[f32]) -> Option<Vec<f32>> {
        let length = vector.iter().map(|it| f64::from(*it).powi(2)).sum::<f64>().sqrt();
        let divisor = if self.similarity == Similarity::Cosine { length } else { 1.0 };
        #[expect(clippy::cast_possible_truncation, reason = "the quotient is at most the element")]
        let scaled = vector.iter().map(|it| (f64::from(*it) / divisor) as f32);
        (length.is_finite() && divisor > 0.0).then(|| scaled.collect())
    }
}

impl std::fmt::Debug for VectorCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VectorCache").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}

fn read<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.read().unwrap_or_else(PoisonError::into_inner)
}

fn write<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    lock.write().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
