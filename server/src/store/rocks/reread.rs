//! Scrubbing: reads all `SSTables` from disk, bypassing every cache. Used by `upkeep/scrub`.
//!
//! A cached block may be corrupt on disk, which would go unnoticed until the next restart. RocksDB
//! reads blocks only through its cache, so the scrub opens a second, [uncached] instance. That
//! instance sees a fixed set of `SSTables`, which compactions may delete. If that happens, the
//! scrub reopens the instance and resumes from its last position. It does the same after a read
//! error that does not last.

use rocksdb::{DB, ReadOptions};

use super::{RocksEngine, RocksOptions, headers, is_of_system, read_error, uncached};
use crate::store::engine::{EngineError, Family};

/// The maximum number of consecutive attempts without progress.
const TRIES_MAX: usize = 5;

/// The number of bytes read between pauses.
const PIECE_BYTES: usize = 4 << 20;

/// The size of each disk read.
const READAHEAD_BYTES: usize = 1 << 20;

impl RocksEngine {
    /// See [`crate::store::engine::Maintenance::reread`].
    ///
    /// A position is the index of a family, followed by a key.
    pub(super) fn read_tables(
        &self,
        from: &[u8],
        rest: &mut dyn FnMut(&[u8]),
    ) -> Result<(), EngineError> {
        // Flush first, because opening the second instance replays the WAL.
        self.flush()?;
        headers::repair_open(&self.path, || self.pause_commits())
            .map_err(|error| self.noted(error))?;
        let mut place = from.to_vec();
        let mut tries = 0;
        loop {
            let before = place.clone();
            let failure = match self.open_beside() {
                Ok(db) => match read_on(&db, &mut place, rest) {
                    Ok(()) => return Ok(()),
                    Err(error)
                        if is_missing_sstable(error.as_ref()) || is_of_system(error.as_ref()) =>
                    {
                        read_error(error)
                    }
                    Err(error) => return Err(self.noted(read_error(error))),
                },
                Err(error) => error,
            };
            tries = if place == before { tries + 1 } else { 0 };
            if tries == TRIES_MAX && is_of_damaged_table(&failure) {
                return Err(self.noted(failure));
            }
            let (EngineError::Corrupt { reason } | EngineError::Io { reason, .. }) = failure else {
                return Err(failure);
            };
            let error = self.noted(EngineError::Io { kind: std::io::ErrorKind::Other, reason });
            if tries == TRIES_MAX || self.is_damaged() {
                return Err(error);
            }
        }
    }

    fn open_beside(&self) -> Result<DB, EngineError> {
        let options =
            RocksOptions { cache_bytes: 8 << 20, open_files_max: 64, ..self.options.clone() };
        self.keeping_files(|| uncached::open(&self.path, &options))
    }

    /// Deletes no file during `open`. That reads the manifest and then the files in it, and RocksDB
    /// would log an error for each one that a compaction has deleted in between.
    fn keeping_files(
        &self,
        open: impl FnOnce() -> Result<DB, EngineError>,
    ) -> Result<DB, EngineError> {
        self.db.disable_file_deletions().map_err(read_error)?;
        let opened = open();
        self.db.enable_file_deletions().map_err(read_error).and(opened)
    }
}

fn is_missing_sstable(message: &str) -> bool {
    message.contains("No such file")
}

/// Whether the database failed to open because of the footer or the index of an `SSTable`. Any
/// other corruption at that point may be an artifact of reading files that the node is still
/// writing.
fn is_of_damaged_table(error: &EngineError) -> bool {
    let EngineError::Corrupt { reason } = error else { return false };
    reason.contains(".sst") && !is_missing_sstable(reason)
}

/// Reads from `place` to the end, and updates `place` along the way.
fn read_on(
    db: &DB,
    place: &mut Vec<u8>,
    rest: &mut dyn FnMut(&[u8]),
) -> Result<(), rocksdb::Error> {
    for (index, family) in
        (0..).zip(Family::ALL).skip(place.first().map_or(0, |byte| (*byte).into()))
    {
        let family = db.cf_handle(family.name()).expect("it was opened with the database");
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_readahead_size(READAHEAD_BYTES);
        let mut rows = db.raw_iterator_cf_opt(family, options);
        rows.seek(place.get(1..).unwrap_or_default());
        let mut bytes = 0;
        while let Some((key, value)) = rows.item() {
            bytes += key.len() + value.len();
            if bytes >= PIECE_BYTES {
                bytes = 0;
                *place = [&[index], key].concat();
                rest(place);
            }
            rows.next();
        }
        rows.status()?;
        *place = vec![index + 1];
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use parking_lot::Mutex;
    use schema::KeyRange;
    use tracing::field::Field;
    use tracing::span::{Attributes, Id, Record};
    use tracing::{Event, Level, Metadata};

    use super::*;
    use crate::fixture::commit_unsynced;
    use crate::store::engine::Engine;
    use crate::store::rocks::leave_out::{is_manifest, list};

    /// Collects the logged errors.
    #[derive(Default)]
    struct Errors(Mutex<Vec<String>>);

    impl tracing::Subscriber for Errors {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            *metadata.level() == Level::ERROR
        }
        fn event(&self, event: &Event<'_>) {
            event.record(&mut |_: &Field, value: &dyn std::fmt::Debug| {
                self.0.lock().push(format!("{value:?}"));
            });
        }
        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }
        fn record(&self, _: &Id, _: &Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }

    /// Replaces the table with the first key, and deletes it if that is allowed.
    fn compact_first(engine: &RocksEngine) {
        engine.maintenance().compact(&KeyRange::prefix(vec![0]));
        engine.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
    }

    /// Opens a second instance that has read the manifest just before a compaction.
    fn open_across_compaction(engine: &RocksEngine) -> Result<DB, EngineError> {
        let view = tempfile::tempdir().unwrap();
        for file in list(&engine.path).unwrap() {
            let seen = view.path().join(file.file_name().unwrap());
            if is_manifest(&file) {
                fs::copy(file, seen).unwrap();
            } else if file.extension().is_none_or(|extension| extension != "log") {
                std::os::unix::fs::symlink(file, seen).unwrap();
            }
        }
        compact_first(engine);
        uncached::open(view.path(), &engine.options)
    }

    #[test]
    fn a_compaction_during_the_opening_logs_an_error_unless_its_input_is_kept() {
        let home = tempfile::tempdir().unwrap();
        let errors = Arc::<Errors>::default();
        let _logging = tracing::subscriber::set_default(Arc::clone(&errors));
        let engine = RocksEngine::open(home.path(), RocksOptions::default()).unwrap();
        let manual = [("disable_auto_compactions", "true")];
        engine.db.set_options_cf(engine.family(Family::Rows), &manual).unwrap();
        // RocksDB opens 16 tables of level 0 at once, and later reads the properties of 20.
        for key in 0..20 {
            commit_unsynced(&engine, |batch| batch.put(Family::Rows, vec![key, 0], "row"));
            engine.flush().unwrap();
        }
        compact_first(&engine);
        engine.keeping_files(|| open_across_compaction(&engine)).unwrap();
        assert_eq!(errors.0.lock().concat(), "");
        drop(open_across_compaction(&engine));
        let logged = errors.0.lock().concat();
        assert!(logged.contains("Unable to load table properties"), "{logged}");
    }
}
