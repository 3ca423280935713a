//! A temporary store that sorts rows by key on disk, and merges the copies of each row.
//!
//! Its memory is bounded, however many rows it gets. It has no WAL, because it is never reopened.

use std::path::Path;

use rocksdb::{
    BlockBasedOptions, ColumnFamilyDescriptor, DB, DBCompressionType, MergeOperands, Options,
    WriteOptions,
};
use schema::KeyRange;

use super::super::read_error;
use super::{CheckpointPage, OPEN_FILES_MAX, handle, read_page};
use crate::store::engine::{EngineError, Family};

/// The size of each of the two memtables.
const MEMTABLE_BYTES: usize = 16 << 20;

/// Large blocks keep the indexes of the open files small.
const BLOCK_BYTES: usize = 64 << 10;

/// Joins the copies of a row. Returns `None` if they do not fit together.
type Join = fn(&[&[u8]]) -> Option<Vec<u8>>;

/// Rows in key order.
pub(crate) struct RowSorter {
    db: DB,
    writes: WriteOptions,
}

impl RowSorter {
    /// Creates a store in `folder`, which must not have one. The caller removes its files.
    pub(crate) fn create(folder: &Path, join: Join) -> Result<Self, EngineError> {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_size(BLOCK_BYTES);
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_error_if_exists(true);
        options.set_max_open_files(OPEN_FILES_MAX.into());
        options.set_write_buffer_size(MEMTABLE_BYTES);
        options.set_block_based_table_factory(&blocks);
        options.set_compression_type(DBCompressionType::Lz4);
        let merge = move |_: &[u8], base: Option<&[u8]>, operands: &MergeOperands| {
            join(&base.into_iter().chain(operands).collect::<Vec<_>>())
        };
        options.set_merge_operator_associative("rows", merge);
        let rows = ColumnFamilyDescriptor::new(Family::Rows.name(), options.clone());
        let db = DB::open_cf_descriptors(&options, folder, [rows]).map_err(read_error)?;
        let mut writes = WriteOptions::default();
        writes.disable_wal(true);
        Ok(Self { db, writes })
    }

    /// Adds a copy of a row. Waits while the compactions are behind.
    pub(crate) fn add(&self, key: &[u8], row: &[u8]) -> Result<(), EngineError> {
        let rows = handle(&self.db, Family::Rows);
        self.db.merge_cf_opt(rows, key, row, &self.writes).map_err(read_error)
    }

    /// Like [`super::CheckpointReader::page`].
    pub(crate) fn page(
        &self,
        range: &KeyRange,
        bytes_max: usize,
    ) -> Result<CheckpointPage, EngineError> {
        read_page(&self.db, Family::Rows, range, bytes_max).map_err(read_error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_joined_across_files_and_returned_in_key_order() {
        let home = tempfile::tempdir().unwrap();
        let greatest: Join = |copies| copies.iter().max().map(|copy| copy.to_vec());
        let sorter = RowSorter::create(&home.path().join("rows"), greatest).unwrap();
        // Together they fill several memtables.
        for version in [1, 3, 2] {
            for key in (0..200_u8).rev() {
                sorter.add(&[key], &vec![version; MEMTABLE_BYTES / 200]).unwrap();
            }
        }
        let (rows, has_more) = sorter.page(&KeyRange::all(), usize::MAX).unwrap();
        let found = rows.iter().map(|(key, row)| (key[0], row[0]));
        assert!(found.eq((0..200).map(|key| (key, 3))) && !has_more);
    }
}
