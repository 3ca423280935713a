//! Sorted rows that an engine can add at once, without its WAL and its memtable.

use std::path::PathBuf;

use schema::KeyRange;

use super::{Batch, Family};

/// Keys and values in strictly ascending order of the keys.
pub type SortedRows<'a> = dyn Iterator<Item = (&'a [u8], &'a [u8])> + 'a;

/// The result of [`Engine::write_sorted`](super::Engine::write_sorted). Dropping it deletes the file.
#[derive(Debug)]
pub struct SortedFile {
    /// The family that the rows belong to.
    pub family: Family,
    /// A range that contains all keys.
    pub range: KeyRange,
    /// The file, for an engine that has files.
    pub(in crate::store) path: Option<PathBuf>,
    /// The rows, for any other engine.
    pub(in crate::store) batch: Batch,
}

impl Drop for SortedFile {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            // An ingestion has moved the file, and the next start deletes any that is left.
            _ = std::fs::remove_file(path);
        }
    }
}
