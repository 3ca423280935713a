//! `starling restore --until`: adds the changes up to a time to a backup. They come from the change
//! logs in a second, later backup.

use std::fs;
use std::path::{Path, PathBuf};

use backup_store::{Backup, Repository};
use chrono::{DateTime, SecondsFormat};

use super::super::throttle::Throttle;
use super::super::warn;
use super::{ReplayOrder, RestoreArgs, RestoreError, Source, StoredRows, UnreadableBackup};

/// The later backup of a restore to a time.
pub(super) struct Changes {
    /// Where its parts are.
    pub(super) folders: Vec<PathBuf>,
    /// The temporary directory of the restore.
    pub(super) scratch: PathBuf,
}

impl RestoreArgs {
    /// With `--until`, adds the changes to an opened backup.
    pub(super) fn replay(
        &self,
        backup: &mut dyn StoredRows,
        source: &Source,
        left_out: &[PathBuf],
    ) -> Result<(), UnreadableBackup> {
        let (Some(until_us), Some(changes)) = (self.until, &source.changes) else { return Ok(()) };
        let tables = backup.tables();
        let selection = self.selection.resolve(&backup.keyspaces(), &tables);
        let Some(table) = tables.iter().find(|table| selection.contains(table)) else {
            let why = "the older backup has no such table".to_owned();
            return Err(UnreadableBackup { why, damaged_part: None });
        };
        let folder = changes.scratch.join("sorted");
        // An earlier attempt may have read a part that is now left out. The next step fails if
        // its store remains.
        let _ = fs::remove_dir_all(&folder);
        let order = ReplayOrder {
            table,
            until_us,
            later: &changes.folders,
            left_out,
            accepts_missing: self.accept_missing,
            fetch: source.fetch.as_ref(),
            folder: &folder,
        };
        let mut pace = Throttle::new();
        let mut report = |count| pace.tell(|| format!("reading the change logs: {count} entries"));
        warn(&backup.replay(&order, &mut report)?);
        Ok(())
    }

    /// Returns the older and the later backup: the named ones, or the nearest to the time.
    pub(super) fn choose_around(
        &self,
        repository: &Repository,
        until_us: i64,
    ) -> Result<(Backup, Backup), RestoreError> {
        let listing = repository.backups()?;
        for (name, error) in &listing.unreadable {
            warn(&[format!("backup {name} cannot be read: {error}")]);
        }
        let named = |name: &Path| repository.backup(Some(&name.to_string_lossy()));
        let (before, after) =
            listing.backups.split_at(listing.backups.partition_point(|at| at.taken_us <= until_us));
        let time = DateTime::from_timestamp_micros(until_us).unwrap_or_default();
        let time = time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
        let older = match self.sources.first() {
            Some(name) => named(name)?,
            None => before.last().cloned().ok_or_else(|| {
                RestoreError::Backup(format!("there is no backup from before {time}"))
            })?,
        };
        let is_of_cluster = |backup: &&Backup| backup.cluster_id == older.cluster_id;
        let later = match self.changes.first() {
            Some(name) => named(name)?,
            None => after.iter().find(is_of_cluster).cloned().ok_or_else(|| {
                RestoreError::Backup(format!(
                    "there is no backup from after {time}, which would have the change logs: \
                     take one, and run this command again"
                ))
            })?,
        };
        Ok((older, later))
    }
}
