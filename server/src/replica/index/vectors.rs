//! Copies the vectors of rows into the cache of their index, and links them into its graph.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::cells::{Kind, Ranges, kind_of};
use schema::{Conflict, CopyError, KeyRange, Order};

use super::{IndexError, IndexState, ReplicaIndexes};
use crate::replica::yield_between_rows;
use crate::store::engine::{Family, RowSnapshot, Tier};
use crate::store::index::{EXACT_VECTORS_MAX, GraphError, LocalIndex, RowCheck, VectorCache};

/// The number of rows that one piece copies.
const COPIED_ROWS: usize = 128;

/// The number of rows that one piece links. Each takes about a millisecond.
const LINKED_ROWS: usize = 2;

impl ReplicaIndexes<'_> {
    /// Adds the first rows of `range` to the cache. Returns the rest of the range, if there is one.
    pub fn load_vectors(
        &self,
        index: &LocalIndex,
        cache: &VectorCache,
        range: &KeyRange,
    ) -> Result<Option<KeyRange>, IndexError> {
        let mut left = self.replica.piece_rows.unwrap_or(COPIED_ROWS);
        let mut rest = Ok(None);
        let snapshot = self.replica.engine.snapshot(Tier::Disk)?;
        let mut reader = vector_reader(snapshot.as_ref(), index);
        self.replica.engine.scan_once(Family::Rows, range, Order::Forward, &mut |key, value| {
            let key = Bytes::copy_from_slice(key);
            let value = Bytes::copy_from_slice(value);
            left = left.saturating_sub(1);
            let copied = self.set_vectors(cache, &key, reader(&key, value));
            rest = copied.map(|()| (left == 0).then(|| range.after(&key)));
            if rest == Ok(None) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(rest?)
    }

    /// Applies some of the changed rows to the cache, and links some vectors. Returns whether there
    /// was any work, or `None` if the cache must be loaded again.
    pub fn update_vectors(
        &self,
        index: &LocalIndex,
        cache: &VectorCache,
    ) -> Result<Option<bool>, IndexError> {
        let Some(changes) = cache.changed().first(COPIED_ROWS) else { return Ok(None) };
        let snapshot = self.replica.engine.snapshot(Tier::Disk)?;
        let mut reader = vector_reader(snapshot.as_ref(), index);
        for (key, number) in &changes {
            let value = snapshot.get(key)?;
            if let Some(ranges) = value.as_ref().and_then(|value| range_tombstones(index, value)) {
                // Their key is the prefix of the CQL partition, which the clustering keys follow.
                let is_covered = |row: &[u8]| ranges.at(&row[key.len()..]).is_some();
                cache.note_range(&KeyRange::prefix(key.clone()), is_covered);
            }
            self.set_vectors(cache, key, value.map_or(Ok(Vec::new()), |value| reader(key, value)))?;
            cache.changed().finish(key, *number);
        }
        if changes.len() == COPIED_ROWS || cache.expand_removal() {
            return Ok(Some(true));
        }
        if cache.is_sparse() {
            return Ok(None);
        }
        let linked = self.rows_to_link(cache).min(LINKED_ROWS);
        for _ in 0..linked {
            cache.link_row()?;
        }
        Ok(Some(linked + changes.len() > 0))
    }

    /// Returns the state of a vector index. Its progress is the share of the vectors that need no
    /// more linking.
    pub(super) fn vector_index_state(&self, index: &LocalIndex) -> IndexState {
        let mut state = IndexState { is_built: true, ..IndexState::default() };
        if let Some(cache) = index.vectors.load_full() {
            (state.entries, state.bytes) = (cache.vectors() as u64, cache.bytes() as u64);
            let [left, all] = [self.rows_to_link(&cache), cache.vectors().max(1)]
                .map(|count| f64::from(u32::try_from(count).unwrap_or(u32::MAX)));
            state.progress = if cache.is_loaded() { (1.0 - left / all).max(0.0) } else { 0.0 };
        }
        state
    }

    /// An index that is searched exactly needs no graph. The simulation has only a few rows, so it
    /// lowers that limit. Linking takes no simulated time, so it also leaves some rows unlinked.
    fn rows_to_link(&self, cache: &VectorCache) -> usize {
        let needs_graph = cache.vectors() > self.replica.piece_rows.unwrap_or(EXACT_VECTORS_MAX);
        let unlinked = cache.unlinked_rows().saturating_sub(self.replica.piece_rows.unwrap_or(0));
        if needs_graph || cache.has_graph() { unlinked } else { 0 }
    }

    fn set_vectors(
        &self,
        cache: &VectorCache,
        key: &Bytes,
        vectors: Result<Vec<Vec<f32>>, CopyError>,
    ) -> Result<(), GraphError> {
        // The repair of a damaged row is a change, which adds its vectors.
        let vectors = vectors.map_err(|error| self.replica.counters.damaged(key, &error));
        yield_between_rows();
        cache.set(key, &vectors.unwrap_or_default())
    }
}

/// Returns a function that extracts the vectors from the stored value of a row. It leaves out
/// those under a range tombstone, which would crowd the live rows out of a search. The
/// snapshot must not be newer than the values, or it could hide a row that was written again.
pub(super) fn vector_reader<'a>(
    snapshot: &'a dyn RowSnapshot,
    index: &'a LocalIndex,
) -> impl FnMut(&Bytes, Bytes) -> Result<Vec<Vec<f32>>, CopyError> + 'a {
    let mut check = RowCheck::new(index, |key| snapshot.get(key));
    move |key, value| {
        // If the tombstones are unreadable, the vectors are only extra candidates.
        let value = check.unshadowed(key, value.clone()).unwrap_or(value);
        let mut vectors = Vec::new();
        index.indexer.vectors(key, &value, &mut |vector| vectors.push(vector.to_vec()))?;
        Ok(vectors)
    }
}

/// Returns the range tombstones of a CQL partition, if the stored `value` holds them.
fn range_tombstones(index: &LocalIndex, value: &Bytes) -> Option<Ranges> {
    let is_lww = index.definition.table.conflict == Conflict::Lww;
    (is_lww && kind_of(value)? == Kind::Ranges).then(|| Ranges::decode(value).ok())?
}
