//! Turns the parts of a backup into one table as it was at a later time.
//!
//! The [replayed](super::super::replay) entries are merged by key in a temporary store, which
//! [`BackupParts::page`] reads as one more part.
//!
//! Invariant: each row is sent once, with all its changes. If entries were sent one by one, the
//! target could purge a tombstone before an older write arrives.

use std::path::Path;

use bytes::Bytes;
use schema::{CDC, KeyRange, Table};

use super::super::replay::{Replay, ReplayBackup, ReplayError, ReplayPart};
use super::{BackupParts, PartsError, merged};
use crate::faults::Faults;
use crate::store::rocks::{CheckpointPage, RowSorter};

/// The progress is reported after this many entries.
const ENTRIES_PER_REPORT: u64 = 4096;

/// The time to which a table is restored, and where its changes come from.
pub struct PointInTime<'a> {
    /// The table, as the older backup defines it.
    pub table: &'a Table,
    /// The time, in microseconds since the Unix epoch.
    pub until_us: i64,
    /// The backup with the change logs.
    pub later: &'a BackupParts,
    /// Whether logs may be lost, as long as each write at `QUORUM` is in another one.
    pub accepts_missing: bool,
    /// A new directory for the temporary store. The caller removes it.
    pub folder: &'a Path,
}

/// The changes that were replayed.
pub(super) struct ReplayedRows {
    rows: RowSorter,
    /// Identifies the changes, so that a restore to another time does not continue this one.
    pub(super) name: String,
}

impl BackupParts {
    /// Adds the changes of a table up to a time. Afterwards, only that table may be read. `report`
    /// gets the number of entries so far. Returns warnings.
    ///
    /// # Errors
    /// [`PartsError`] if the backups cannot give the table.
    pub fn replay(
        &mut self,
        point: &PointInTime<'_>,
        report: &mut dyn FnMut(u64),
    ) -> Result<Vec<String>, PartsError> {
        let &PointInTime { table, until_us, later, accepts_missing, folder } = point;
        let rows = RowSorter::create(folder, join).map_err(ReplayError::Sort)?;
        let replay = Replay {
            older: self.for_replay(),
            later: later.for_replay(),
            table,
            until_us,
            accepts_missing,
            faults: Faults::NONE,
        };
        let mut count = 0_u64;
        let mut warnings = replay.run(&mut |key, row| {
            count += 1;
            if count.is_multiple_of(ENTRIES_PER_REPORT) {
                report(count);
            }
            rows.add(key, row)
        })?;

        // The changes may have columns that were added after the older backup. Its waits still tell
        // whether its parts fit together.
        let waits = self.metadata.waits.clone();
        self.metadata = later.metadata.clone();
        self.metadata.waits = waits;
        let keyspace = self.metadata.schema_mut().keyspaces.get_mut(&table.keyspace);
        if let Some(newer) = keyspace.and_then(|keyspace| keyspace.tables.get_mut(&table.name)) {
            // A log of the restored rows would evict the entries of the live table.
            newer.options.remove(CDC);
            warnings.extend(dropped_columns(table, newer));
        }
        let name = format!("{} {until_us} {count}", later.name());
        self.replayed = Some(ReplayedRows { rows, name });
        Ok(warnings)
    }

    fn for_replay(&self) -> ReplayBackup<'_> {
        let parts = self.opened.iter().map(|part| ReplayPart {
            folder: &part.folder,
            taken_us: part.manifest.taken_us,
            epoch: part.manifest.epoch,
            checkpoint: &part.rows,
        });
        ReplayBackup { metadata: &self.metadata, parts: parts.collect() }
    }
}

impl ReplayedRows {
    pub(super) fn page(
        &self,
        range: &KeyRange,
        bytes_max: usize,
    ) -> Result<CheckpointPage, ReplayError> {
        self.rows.page(range, bytes_max).map_err(ReplayError::Sort)
    }
}

fn join(copies: &[&[u8]]) -> Option<Vec<u8>> {
    let copies: Vec<_> = copies.iter().map(|copy| ((), Bytes::copy_from_slice(copy))).collect();
    merged(&copies).ok().map(Vec::from)
}

fn dropped_columns(older: &Table, newer: &Table) -> Option<String> {
    let mut names = Vec::new();
    for column in older.statics().chain(older.regular()) {
        if newer.columns.iter().all(|kept| kept.id != column.id) {
            names.push(column.name.as_str());
        }
    }
    (!names.is_empty()).then(|| {
        format!(
            "these columns were dropped between the backups, and are not restored: {}. To get \
             their older values, restore the older backup without --until",
            names.join(", ")
        )
    })
}
