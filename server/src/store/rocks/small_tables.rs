//! Finds runs of small ingested `SSTables`.
//!
//! A restore ingests one file for each request. RocksDB puts these files into the lowest level, and
//! rewrites them only if their rows change. A compaction of a run gives them the size and the
//! compression of all other files there. Its output is not ingested, so no row is rewritten twice.

use std::sync::atomic::Ordering;

use rocksdb::LiveFile;
use schema::KeyRange;

use super::leave_out::is_ingested;
use super::open::lowest_table_bytes;
use super::{RocksEngine, read_error};
use crate::store::engine::{EngineError, Family, Maintenance as _};

/// Larger files stay as they are. So do those that a compaction would hardly enlarge.
const SMALL_BYTES_MAX: u64 = 32 << 20;

/// Fewer files are not worth a compaction.
const RUN_FILES_MIN: usize = 4;

/// Bounds the duration and the space of a compaction.
const RUN_BYTES_MAX: usize = 512 << 20;

impl RocksEngine {
    /// See [`crate::store::engine::Maintenance::fragmented_ranges`].
    pub(super) fn runs_of_small_tables(&self) -> Result<Vec<KeyRange>, EngineError> {
        let version = self.files_written.load(Ordering::Relaxed) + 1;
        if self.reclaimed.unfragmented_at.load(Ordering::Relaxed) == version {
            return Ok(Vec::new());
        }
        let mut tables = self.db.live_files().map_err(read_error)?;
        tables.retain(|table| table.column_family_name == Family::Rows.name() && table.level > 0);
        tables.sort_by_cached_key(|table| (table.level, table.start_key.clone()));
        let stored_bytes = tables.iter().map(|table| table.size as u64).sum();
        let small_bytes = lowest_table_bytes(&self.options, stored_bytes) / 3 * 2;
        let stays = |table: &LiveFile| {
            table.size as u64 > small_bytes.min(SMALL_BYTES_MAX)
                || is_ingested(&self.path.join(table.name.trim_start_matches('/'))) != Ok(true)
        };
        let levels = tables.chunk_by(|one, next| one.level == next.level);
        let runs = levels.flat_map(|level| level.split(stays)).flat_map(|run| {
            let largest = run.iter().map(|table| table.size).max().unwrap_or(0);
            run.chunks(RUN_BYTES_MAX / largest.max(1))
        });
        let ranges: Vec<_> = runs.filter_map(|run| self.range_to_compact(run)).collect();
        if ranges.is_empty() {
            self.reclaimed.unfragmented_at.store(version, Ordering::Relaxed);
        }
        Ok(ranges)
    }

    /// Returns the keys of a run, unless it is short or other levels have most of their rows.
    fn range_to_compact(&self, run: &[LiveFile]) -> Option<KeyRange> {
        let first = run.first()?.start_key.clone()?;
        let last = run.last()?.end_key.as_deref()?;
        let range = KeyRange::between(first, [last, &[0]].concat());
        let bytes: u64 = run.iter().map(|table| table.size as u64).sum();
        (run.len() >= RUN_FILES_MIN && self.bytes_of(Family::Rows, &range) <= 2 * bytes)
            .then_some(range)
    }
}

#[cfg(test)]
mod tests {
    use schema::Order;

    use super::*;
    use crate::store::engine::Engine as _;
    use crate::store::rocks::RocksOptions;

    #[test]
    fn small_ingested_files_are_joined_once_and_also_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || RocksEngine::open(folder.path(), RocksOptions::default()).unwrap();
        let engine = open();
        for number in 1..=20_u8 {
            let key = [number];
            let mut rows = [(&key[..], &key[..])].into_iter();
            let file = engine.write_sorted(Family::Rows, KeyRange::prefix(key.to_vec()), &mut rows);
            engine.ingest(&file.unwrap()).unwrap();
            assert_eq!(engine.fragmented_ranges().unwrap().len(), usize::from(number >= 4));
        }
        drop(engine);
        let engine = open();
        engine.compact(&engine.fragmented_ranges().unwrap()[0]);
        let tables = engine.db.live_files().unwrap();
        assert_eq!(tables.iter().filter(|table| table.column_family_name == "rows").count(), 1);
        assert_eq!(engine.fragmented_ranges().unwrap(), []);
        let rows = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, 99).unwrap();
        assert_eq!(rows.len(), 20);
    }
}
