//! Scrubbing: reads all `SSTables` from disk, bypassing every cache. Used by `upkeep/scrub`.
//!
//! A cached block may be corrupt on disk, which would go unnoticed until the next restart. RocksDB
//! reads blocks only through its cache, so the scrub opens a second, [uncached] instance. That
//! instance sees a fixed set of `SSTables`, which compactions may delete. If that happens, the
//! scrub reopens the instance and resumes from its last position.

use rocksdb::{DB, ErrorKind, ReadOptions};

use super::{RocksEngine, RocksOptions, headers, read_error, uncached};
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
        headers::repair_open(&self.path, || self.pause_commits())?;
        let (mut place, mut tries) = (from.to_vec(), 0);
        loop {
            let before = place.clone();
            let gone = match self.open_beside() {
                Ok(db) => match read_on(&db, &mut place, rest) {
                    Ok(()) => return Ok(()),
                    Err(error) if is_of_gone_table(&error) => error,
                    Err(error) => return Err(self.noted(read_error(error))),
                },
                Err(error) => error,
            };
            tries = if place == before { tries + 1 } else { 0 };
            if tries == TRIES_MAX {
                if is_of_damaged_table(&gone) {
                    return Err(self.noted(read_error(gone)));
                }
                let reason = gone.into_string();
                return Err(EngineError::Io { kind: std::io::ErrorKind::Other, reason });
            }
        }
    }

    fn open_beside(&self) -> Result<DB, rocksdb::Error> {
        let options =
            RocksOptions { cache_bytes: 8 << 20, open_files_max: 64, ..self.options.clone() };
        uncached::open(&self.path, &options)
    }
}

fn is_of_gone_table(error: &rocksdb::Error) -> bool {
    error.as_ref().contains("No such file")
}

/// Whether the database failed to open because of the footer or the index of an `SSTable`. Any
/// other corruption at that point may be an artifact of reading files that the node is still
/// writing.
fn is_of_damaged_table(error: &rocksdb::Error) -> bool {
    error.kind() == ErrorKind::Corruption
        && error.as_ref().contains(".sst")
        && !is_of_gone_table(error)
}

/// Reads from `place` to the end, and updates `place` along the way.
fn read_on(
    db: &DB,
    place: &mut Vec<u8>,
    rest: &mut dyn FnMut(&[u8]),
) -> Result<(), rocksdb::Error> {
    for (index, family) in (0..).zip(Family::ALL).skip(place.first().map_or(0, |it| (*it).into())) {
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
