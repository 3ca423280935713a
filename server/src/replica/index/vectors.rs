//! Copies the vectors of rows into the graph of their index.

use bytes::Bytes;
use schema::{KeyRange, Order};

use super::IndexError;
use crate::replica::Replica;
use crate::store::engine::Family;
use crate::store::index::{LocalIndex, VectorGraph};

/// The number of rows in one piece. Adding a vector takes up to a millisecond.
const PIECE_ROWS: usize = 16;

impl Replica {
    /// Adds the first rows of `range` to the graph. Returns the rest of the range, if there is one.
    pub fn load_vectors(
        &self,
        index: &LocalIndex,
        graph: &VectorGraph,
        range: &KeyRange,
    ) -> Result<Option<KeyRange>, IndexError> {
        let rows = self.engine.rows(Family::Rows, range, Order::Forward, PIECE_ROWS)?;
        for (key, value) in &rows {
            self.set_vectors(index, graph, key, Some(value))?;
        }
        Ok(rows.get(PIECE_ROWS - 1).map(|(last, _)| range.after(last)))
    }

    /// Applies some of the changed rows to the graph, and returns their number. Returns `None` if
    /// the graph has lost track of the changes.
    pub fn update_vectors(
        &self,
        index: &LocalIndex,
        graph: &VectorGraph,
    ) -> Result<Option<usize>, IndexError> {
        graph.expand_removal();
        let Some(changes) = graph.changes(PIECE_ROWS) else { return Ok(None) };
        for (key, number) in &changes {
            let value = self.engine.get_stored(Family::Rows, key)?;
            self.set_vectors(index, graph, key, value.as_ref())?;
            graph.finish_change(key, *number);
        }
        Ok(Some(changes.len()))
    }

    fn set_vectors(
        &self,
        index: &LocalIndex,
        graph: &VectorGraph,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<(), IndexError> {
        let mut vectors = Vec::new();
        let read =
            value.map(|it| index.indexer.vectors(key, it, &mut |it| vectors.push(it.to_vec())));
        if let Some(Err(error)) = read {
            // The row's repair is a change, which adds its vectors.
            self.counters.damaged(key, &error);
        }
        Ok(graph.set(key, &vectors)?)
    }
}
