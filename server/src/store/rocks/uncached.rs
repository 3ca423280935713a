//! Opens a database read-only, so that its reads reach the device. The scrub and the verification
//! of a backup use this, because the page cache hides damage of the blocks beneath it.
//!
//! `SSTables` are read with `O_DIRECT`, which leaves the page cache of a running node as it is. If
//! the file system refuses `O_DIRECT`, they are dropped from the page cache instead. RocksDB always
//! reads the manifest through the page cache, so the manifest is dropped in both cases.

use std::path::Path;
use std::sync::Arc;

use rocksdb::DB;

use super::RocksOptions;
use super::leave_out::{is_manifest, is_table, list};
use super::open::{ReplayMode, open_db};
use crate::store::engine::EngineError;
use crate::store::os_cache;

/// Opens the database in `path` read-only, with a block cache of its own.
pub(super) fn open(path: &Path, options: &RocksOptions) -> Result<DB, EngineError> {
    evict(path, |file| is_manifest(file) || file.ends_with("CURRENT"));
    match open_db(path, options, &Arc::default(), ReplayMode::DirectReadOnly) {
        Err(error) if refuses_direct_reads(&error) => {
            tracing::info!(
                %error,
                "the file system refuses O_DIRECT: dropping the SSTables from the page cache"
            );
            open_evicted(path, options)
        }
        opened => opened,
    }
}

/// Drops the `SSTables` from the page cache and opens the database with ordinary reads.
fn open_evicted(path: &Path, options: &RocksOptions) -> Result<DB, EngineError> {
    evict(path, is_table);
    open_db(path, options, &Arc::default(), ReplayMode::SalvageReadOnly)
}

/// A file system refuses `O_DIRECT` with `EINVAL`, either when a file is opened or when it is read.
fn refuses_direct_reads(error: &EngineError) -> bool {
    error.to_string().contains("Invalid argument")
}

fn evict(directory: &Path, is_wanted: impl Fn(&Path) -> bool) {
    // If the directory cannot be listed, opening the database reports that.
    for file in list(directory).unwrap_or_default().iter().filter(|file| is_wanted(file)) {
        os_cache::evict(file);
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};
    use rocksdb::IteratorMode;
    use schema::KeyRange;
    use tempfile::TempDir;

    use super::*;
    use crate::store::engine::{Batch, Durability, Engine, Family};
    use crate::store::os_cache::device_bytes_of;
    use crate::store::rocks::{CheckpointReader, RocksEngine};

    const BYTES: u64 = 4 << 20;

    /// A store with `BYTES` of incompressible rows in the page cache. It lies beside the test
    /// program, because the directory for temporary files may have no device.
    fn cached_store() -> (TempDir, RocksEngine) {
        let program = std::env::current_exe().unwrap();
        let home = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
        let engine = RocksEngine::open(&home.path().join("rows"), RocksOptions::default()).unwrap();
        let mut random = StdRng::seed_from_u64(1);
        let mut batch = Batch::default();
        for number in 0..BYTES / 4_096 {
            let mut value = vec![0; 4_096];
            random.fill_bytes(&mut value);
            batch.put(Family::Rows, number.to_be_bytes().to_vec(), value);
        }
        engine.commit(&batch, Durability::Synced).unwrap();
        engine.flush().unwrap();
        read_table_files(&engine);
        (home, engine)
    }

    fn read_table_files(engine: &RocksEngine) {
        for table in list(&engine.path).unwrap().iter().filter(|file| is_table(file)) {
            std::fs::read(table).unwrap();
        }
    }

    #[test]
    fn a_scrub_reads_the_device_and_leaves_the_page_cache_alone() {
        let (_home, engine) = cached_store();
        let scrub = || engine.maintenance().reread(&[], &mut |_| {}).unwrap();
        let fetched = device_bytes_of(scrub);
        assert!(fetched >= BYTES, "{fetched} bytes came from the device");
        let evicted = device_bytes_of(|| read_table_files(&engine));
        assert!(evicted < BYTES / 2, "{evicted} bytes left the page cache");
        evict(&engine.path, is_table);
        scrub();
        let uncached = device_bytes_of(|| read_table_files(&engine));
        assert!(uncached > BYTES / 2, "only {uncached} bytes stayed out of the page cache");
    }

    #[test]
    fn the_device_is_read_without_direct_reads_too() {
        let (_home, engine) = cached_store();
        let fetched = device_bytes_of(|| {
            let db = open_evicted(&engine.path, &engine.options).unwrap();
            let rows = db.cf_handle(Family::Rows.name()).unwrap();
            assert!(db.iterator_cf(rows, IteratorMode::Start).all(|row| row.is_ok()));
        });
        assert!(fetched >= BYTES, "{fetched} bytes came from the device");
    }

    #[test]
    fn a_backup_is_read_from_the_device() {
        let (home, engine) = cached_store();
        let copy = home.path().join("copy");
        engine.maintenance().copy_to(&copy).unwrap();
        let fetched = device_bytes_of(|| {
            let backup = CheckpointReader::open(&copy).unwrap();
            backup.page(Family::Rows, &KeyRange::all(), usize::MAX).unwrap();
        });
        assert!(fetched >= BYTES, "{fetched} bytes came from the device");
    }
}
