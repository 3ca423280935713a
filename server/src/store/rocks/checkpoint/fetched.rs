//! Reads a checkpoint whose `SSTables` are elsewhere, and keeps only a few of them on disk.
//!
//! RocksDB opens an SSTable when a read first needs it. If the file is absent, the read fails with
//! its name. The reader then fetches the file and repeats the read. A scan in key order needs all
//! of level 0 and about one file of each other level, and the files behind it are removed.
//!
//! Invariant: an absent file is an error, never a missing row.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb::{DB, LiveFile};

use super::super::open::{ReplayMode, open_db};
use super::super::read_error;
use super::options;
use crate::store::engine::{EngineError, Family};

/// Writes the absent SSTable with this path. [`io::ErrorKind::InvalidData`] means that the stored
/// file is damaged or missing.
pub type FetchTable = Arc<dyn Fn(&Path) -> io::Result<()> + Send + Sync>;

/// The `SSTables` of a checkpoint, and which of them are on disk.
pub(super) struct FetchedTables {
    folder: PathBuf,
    fetch: FetchTable,
    /// By file name.
    absent: BTreeMap<String, LiveFile>,
    present: BTreeMap<String, LiveFile>,
    /// The start of the last scan in each family.
    positions: BTreeMap<Family, Vec<u8>>,
}

/// Opens a checkpoint, whichever of its `SSTables` are present.
pub(super) fn open_incomplete(folder: &Path) -> Result<DB, EngineError> {
    open_db(folder, &options(), &Arc::default(), ReplayMode::IncompleteReadOnly)
}

/// Returns the `SSTables` of a database by file name.
pub(super) fn tables_of(db: &DB) -> Result<BTreeMap<String, LiveFile>, EngineError> {
    let files = db.live_files().map_err(read_error)?.into_iter();
    Ok(files.map(|file| (file.name.trim_start_matches('/').to_owned(), file)).collect())
}

impl FetchedTables {
    /// `db` is the checkpoint in `folder`, which has no `SSTables` yet.
    pub(super) fn new(db: &DB, folder: &Path, fetch: FetchTable) -> Result<Self, EngineError> {
        let folder = folder.to_owned();
        let absent = tables_of(db)?;
        Ok(Self { folder, fetch, absent, present: BTreeMap::new(), positions: BTreeMap::new() })
    }

    /// Fetches the absent file that an error names. Returns the error if it has another cause.
    pub(super) fn fetch_for(&mut self, error: rocksdb::Error) -> Result<(), EngineError> {
        let words = error.as_ref().split(['/', ':', ' ']);
        let Some((name, file)) = words.rev().find_map(|word| self.absent.remove_entry(word)) else {
            return Err(read_error(error));
        };
        let fetched = (self.fetch)(&self.folder.join(&name));
        let files = if fetched.is_ok() { &mut self.present } else { &mut self.absent };
        files.insert(name, file);
        fetched.map_err(|error| EngineError::Unfetched {
            reason: error.to_string(),
            is_damaged: error.kind() == io::ErrorKind::InvalidData,
        })
    }

    /// Prepares a scan from `start`, and removes the files that it does not need.
    pub(super) fn move_to(
        &mut self,
        db: &mut DB,
        family: Family,
        start: &[u8],
    ) -> Result<(), EngineError> {
        let earlier = self.positions.insert(family, start.to_vec());
        let goes_back = earlier.is_some_and(|earlier| *start < *earlier);
        // Every iterator opens all files of level 0.
        let is_obsolete = |file: &LiveFile| {
            let is_behind = file.end_key.as_deref().is_some_and(|end| end < start);
            file.column_family_name == family.name() && file.level > 0 && (goes_back || is_behind)
        };
        for (name, file) in self.present.extract_if(.., |_, file| is_obsolete(file)) {
            let path = self.folder.join(&name);
            remove(&path).map_err(|error| EngineError::Io {
                kind: error.kind(),
                reason: format!("cannot remove {}: {error}", path.display()),
            })?;
            self.absent.insert(name, file);
        }
        if goes_back {
            // RocksDB may still have removed files open, and would not look for them again.
            *db = open_incomplete(&self.folder)?;
        }
        Ok(())
    }
}

/// Removes a file and frees its space, even if RocksDB has it open.
fn remove(path: &Path) -> io::Result<()> {
    File::create(path)?;
    fs::remove_file(path)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use rand::rngs::StdRng;
    use rand::{Rng as _, RngExt as _, SeedableRng as _};
    use rocksdb::checkpoint::Checkpoint;
    use schema::KeyRange;

    use super::super::super::leave_out::{is_table, list};
    use super::*;
    use crate::store::rocks::{CheckpointReader, RocksEngine, RocksOptions};

    /// Writes a checkpoint with many small files in several levels, whose newer files overwrite
    /// and delete rows and ranges of the older ones.
    fn write_checkpoint(home: &Path, random: &mut StdRng) -> PathBuf {
        let engine = RocksEngine::open(&home.join("store"), RocksOptions::default()).unwrap();
        let db = &engine.db;
        let key = |number: u32| number.to_be_bytes();
        let rows = db.cf_handle(Family::Rows.name()).unwrap();
        let small = [("target_file_size_base", "16384"), ("max_bytes_for_level_base", "131072")];
        db.set_options_cf(rows, &small).unwrap();
        for count in [8_000, 400, 400, 400, 400, 400, 400] {
            for _ in 0..count {
                let mut value = [0; 200];
                random.fill_bytes(&mut value);
                db.put_cf(rows, key(random.random_range(0..10_000)), value).unwrap();
            }
            let first = random.random_range(0..10_000);
            db.delete_cf(rows, key(random.random_range(0..10_000))).unwrap();
            db.delete_range_cf(rows, key(first), key(first + 500)).unwrap();
            db.flush_cf(rows).unwrap();
            if count > 400 {
                let mut all = rocksdb::CompactOptions::default();
                all.set_bottommost_level_compaction(rocksdb::BottommostLevelCompaction::Force);
                db.compact_range_cf_opt(rows, None::<&[u8]>, None::<&[u8]>, &all);
            }
        }
        db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        Checkpoint::new(db).unwrap().create_checkpoint(home.join("whole")).unwrap();
        home.join("whole")
    }

    fn scan(reader: &CheckpointReader, mut after_page: impl FnMut()) -> Vec<(Bytes, Bytes)> {
        let mut all = Vec::new();
        let mut range = KeyRange::all();
        loop {
            let (rows, has_more) = reader.page(Family::Rows, &range, 10_000).unwrap();
            after_page();
            all.extend(rows);
            if !has_more {
                return all;
            }
            range = range.after(&all[all.len() - 1].0);
        }
    }

    #[test]
    fn a_scan_returns_the_same_rows_with_few_files_on_disk() {
        for seed in 0..4 {
            let home = tempfile::tempdir().unwrap();
            let whole = write_checkpoint(home.path(), &mut StdRng::seed_from_u64(seed));
            let (tables, small): (Vec<_>, Vec<_>) =
                list(&whole).unwrap().into_iter().partition(|file| is_table(file));
            let window = home.path().join("window");
            fs::create_dir(&window).unwrap();
            for file in small {
                fs::copy(&file, window.join(file.file_name().unwrap())).unwrap();
            }
            let wanted = scan(&CheckpointReader::open(&whole).unwrap(), || {});
            let fetched = Arc::new(AtomicUsize::new(0));
            let count = Arc::clone(&fetched);
            let fetch = move |path: &Path| {
                count.fetch_add(1, Ordering::Relaxed);
                fs::copy(whole.join(path.file_name().unwrap()), path).unwrap();
                Ok(())
            };
            let gone =
                CheckpointReader::fetching(&window, Arc::new(|_| Err(io::Error::other("gone"))));
            let page = gone.unwrap().page(Family::Rows, &KeyRange::all(), 1);
            assert_eq!(page.unwrap_err().to_string(), "gone");

            let reader = CheckpointReader::fetching(&window, Arc::new(fetch)).unwrap();
            for _ in 0..2 {
                let found = scan(&reader, || {
                    let present =
                        list(&window).unwrap().iter().filter(|file| is_table(file)).count();
                    assert!(present <= tables.len() / 3, "{present} of {} files", tables.len());
                });
                assert!(found == wanted && wanted.len() > 3_000, "seed {seed}");
                assert!(fetched.swap(0, Ordering::Relaxed) <= tables.len(), "each at most once");
            }
        }
    }
}
