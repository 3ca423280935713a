//! The steps of a [rewrite](crate::upkeep::rewrite), which removes old values from all files.
//!
//! Old bytes are in four places:
//!
//! - An `SSTable`, with its index, filter and dictionary, has them until a compaction takes their
//!   keys through all levels while no snapshot sees them.
//! - A replaced `SSTable` stays until its last reader and a running checkpoint have ended.
//! - A WAL file stays until all families are flushed. It is never recycled.
//! - The manifest has the first and last key of deleted `SSTables` until RocksDB starts a new one.
//!
//! A new file proves nothing. RocksDB's own compactions can rewrite an old value while its deletion
//! is still in a higher level.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use rocksdb::{
    BottommostLevelCompaction, CStrLike, CompactOptions, ErrorKind, LiveFile,
    WaitForCompactOptions, properties,
};
use schema::{KeyRange, Order};

use super::leave_out::{is_manifest, is_table, list, number_of};
use super::{RocksEngine, read_error};
use crate::store::directory::read_small;
use crate::store::engine::{Engine as _, EngineError, Family};

/// The length of the key with which [`RocksEngine::pad_manifest`] fills the manifest.
const PADDING_BYTES: usize = 128 << 10;

impl RocksEngine {
    /// See [`crate::store::engine::Maintenance::begin_rewrite`].
    pub(super) fn flush_for_rewrite(&self, sequence: u64) -> Result<bool, EngineError> {
        if self.has_snapshot_before(sequence)? {
            return Ok(false);
        }
        self.flush()?;
        // A running compaction still keeps values for the snapshots of its start, and a later
        // manual one would skip its output as new. An exclusive compaction waits for it.
        self.pad_manifest(true)?;
        Ok(true)
    }

    /// See [`crate::store::engine::Maintenance::rewrite_part`].
    pub(super) fn compact_part(
        &self,
        family: Family,
        range: &KeyRange,
        bytes: u64,
    ) -> Result<KeyRange, EngineError> {
        let mut tables = self.tables_of(family)?;
        tables.retain(|table| overlaps(table, range));
        tables.sort_by(|one, other| one.end_key.cmp(&other.end_key));
        let mut sum = 0;
        let last = tables.iter().position(|table| {
            sum += table.size as u64;
            sum >= bytes
        });
        let last = last.filter(|last| last + 1 < tables.len());
        let last_key = last.and_then(|last| tables[last].end_key.as_deref());
        let part = match last_key {
            Some(key) => range.through(key, Order::Forward),
            None => range.clone(),
        };
        if !tables.is_empty() {
            // The last key is passed as it is, because RocksDB includes the end of a range.
            let end = last_key.filter(|key| range.contains(key));
            let end = end.or(range.end().map(|end| &end[..]));
            self.compact_checked(family, range.start(), end, false)?;
        }
        Ok(part)
    }

    /// See [`crate::store::engine::Maintenance::old_files`].
    pub(super) fn files_to_retire(&self) -> Result<Vec<PathBuf>, EngineError> {
        let mut files = list(&self.path)?;
        files.retain(|file| is_table(file) || is_log(file) || is_manifest(file));
        self.without_live_tables(files)
    }

    /// See [`crate::store::engine::Maintenance::retire_files`].
    pub(super) fn retire(&self, files: &[PathBuf]) -> Result<Vec<PathBuf>, EngineError> {
        let current = read_small(&self.path.join("CURRENT"))?.unwrap_or_default();
        let manifest = self.path.join(String::from_utf8_lossy(&current).trim_end());
        let first_log = self.number(properties::MIN_LOG_NUMBER_TO_KEEP)?;
        let needs_log = files.iter().any(|file| is_log(file) && number_of(file) >= Some(first_log));
        if files.contains(&manifest) {
            self.pad_manifest(false)?;
        } else if needs_log {
            // Only the flush of a memtable with entries starts a new WAL file.
            self.pad_manifest(false)?;
            self.flush()?;
        }
        let present = list(&self.path)?;
        let left = present.into_iter().filter(|file| files.contains(file));
        self.without_live_tables(left.collect())
    }

    /// Whether a reader has a snapshot that is older than `sequence`.
    pub(super) fn has_snapshot_before(&self, sequence: u64) -> Result<bool, EngineError> {
        Ok(self.number("rocksdb.oldest-snapshot-sequence")? < sequence)
    }

    /// Adds a long key to the manifest, as the bounds of an `SSTable` that is dropped at once.
    /// RocksDB starts a new manifest only at a size limit, which the bindings cannot change.
    fn pad_manifest(&self, is_exclusive: bool) -> Result<(), EngineError> {
        let unused = KeyRange::single(&vec![u8::MAX; PADDING_BYTES]);
        self.remove_range(Family::Register, &unused)?;
        self.compact_checked(Family::Register, &[], None, is_exclusive)
    }

    /// Compacts the keys from `start` to `end`, both included, into new files of the lowest level.
    /// The bindings drop the result of a compaction, so this looks for its traces.
    pub(super) fn compact_checked(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        is_exclusive: bool,
    ) -> Result<(), EngineError> {
        let errors = self.check_background_work()?;
        // RocksDB leaves a file alone if it spans the range without a key in it.
        let is_inside = |key: &[u8]| start < key && end.is_none_or(|end| key < end);
        let mut old = self.tables_of(family)?;
        old.retain(|table| table.start_key.iter().chain(&table.end_key).any(|key| is_inside(key)));
        let old: BTreeSet<_> = old.into_iter().map(|table| table.name).collect();
        let mut how = CompactOptions::default();
        how.set_exclusive_manual_compaction(is_exclusive);
        how.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db.compact_range_cf_opt(self.family(family), Some(start), end, &how);
        let has_failed = self.check_background_work()? != errors;
        if has_failed || self.tables_of(family)?.iter().any(|table| old.contains(&table.name)) {
            let reason = format!("a compaction of the family {} did not finish", family.name());
            return Err(EngineError::Io { kind: io::ErrorKind::Other, reason });
        }
        Ok(())
    }

    /// Fails if RocksDB has stopped its compactions. Returns how many jobs have failed so far.
    fn check_background_work(&self) -> Result<u64, EngineError> {
        let mut at_once = WaitForCompactOptions::default();
        at_once.set_timeout(1);
        match self.db.wait_for_compact(&at_once) {
            Err(error) if error.kind() != ErrorKind::TimedOut => Err(self.noted(read_error(error))),
            _ => self.number(properties::BACKGROUND_ERRORS),
        }
    }

    fn number(&self, property: impl CStrLike) -> Result<u64, EngineError> {
        let number = self.db.property_int_value(property).map_err(read_error)?;
        Ok(number.expect("RocksDB knows the property"))
    }

    fn tables_of(&self, family: Family) -> Result<Vec<LiveFile>, EngineError> {
        let mut tables = self.db.live_files().map_err(read_error)?;
        tables.retain(|table| table.column_family_name == family.name());
        Ok(tables)
    }

    fn without_live_tables(&self, mut files: Vec<PathBuf>) -> Result<Vec<PathBuf>, EngineError> {
        let tables = self.db.live_files().map_err(read_error)?;
        let path_of = |table: &LiveFile| self.path.join(table.name.trim_start_matches('/'));
        let live: BTreeSet<_> = tables.iter().map(path_of).collect();
        files.retain(|file| !live.contains(file));
        Ok(files)
    }
}

fn overlaps(table: &LiveFile, range: &KeyRange) -> bool {
    let first = table.start_key.as_deref().unwrap_or_default();
    let last = table.end_key.as_deref().unwrap_or_default();
    *last >= **range.start() && range.end().is_none_or(|end| *first < **end)
}

fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

#[cfg(test)]
mod tests;
