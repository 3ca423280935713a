//! The progress file from which an interrupted restore resumes.
//!
//! Invariant: the file names a table before the first row is sent to it. The next attempt can
//! therefore tell the rows of this restore from those of other writers.

use std::collections::BTreeSet;
use std::path::Path;

use api::{RestoreTarget, Status};
use serde::{Deserialize, Serialize};
use shell::common::screen::note;
use shell::common::state_file::{StateError, StateFile};

use super::super::AdminArgs;
use super::super::http::{AdminError, Answer};
use super::StoredPiece;

/// The contents of the progress file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) backup: String,
    pub(super) cluster: Option<String>,
    pub(super) tables: Vec<RestoreTarget>,
    /// How many rows of each table have been restored. The last table may be incomplete.
    pub(super) rows: Vec<u64>,
    /// The position at which the last table continues.
    pub(super) from: Option<Vec<u8>>,
    /// The URL of the object store and the name of the backup, if it is in one.
    pub(super) remote: Option<(String, String)>,
    /// The reason for each table that was left out.
    pub(super) refusals: Vec<String>,
    /// Identifies the data. Unlike `backup`, it stays the same if a part is left out.
    #[serde(default)]
    pub(super) origin: String,
    /// The ids and epochs of the tables that any attempt may have sent rows to.
    #[serde(default)]
    pub(super) begun: BTreeSet<(u32, u32)>,
}

/// Writes the progress file. A restore also works without one.
pub(super) struct ProgressFile {
    file: StateFile<Progress>,
    /// The backup may be being restored into another cluster at the same time.
    is_in_use: bool,
    has_failed: bool,
}

impl ProgressFile {
    pub(super) fn lock(path: &Path) -> Self {
        let mut file = StateFile::at(path);
        let is_in_use = matches!(file.lock(), Err(StateError::InUse));
        Self { file, is_in_use, has_failed: false }
    }

    /// Replaces the file, and reports the first failure.
    pub(super) fn store(&mut self, progress: &Progress) {
        let stored =
            if self.is_in_use { Err(StateError::InUse) } else { self.file.store(progress) };
        if let Err(error) = stored
            && !std::mem::replace(&mut self.has_failed, true)
        {
            note(&format!(
                "cannot write {}: {error}; if this restore is interrupted, it will start over, and \
                 need --merge",
                self.file.path().display()
            ));
        }
    }

    pub(super) fn remove(self) {
        if !self.is_in_use {
            let _ = self.file.remove();
        }
    }
}

impl Progress {
    pub(super) fn read(path: &Path) -> Option<Self> {
        StateFile::at(path).load().ok()?
    }

    /// Whether the contacted cluster is the one of this restore, and has neither dropped nor
    /// truncated any of its tables. Changes nothing there.
    pub(super) fn can_continue(&self, admin: &AdminArgs) -> Result<bool, AdminError> {
        let (status, _): (Status, _) = Answer::get(admin, "/api/status")?.read_as()?;
        if status.cluster_id != self.cluster {
            return Ok(false);
        }
        for to in &self.tables {
            // The node refuses an empty chunk for a table epoch that has ended.
            let query = [("table", to.table.to_string()), ("epoch", to.epoch.to_string())];
            match Answer::post_bytes(admin, "/api/restore/rows", &query, &[]) {
                Err(AdminError::Refused { .. }) => return Ok(false),
                answer => drop(answer?),
            }
        }
        Ok(true)
    }

    /// Whether both describe the same cluster and target tables, with no TRUNCATE in between.
    fn is_of(&self, other: &Self) -> bool {
        (&self.cluster, &self.tables) == (&other.cluster, &other.tables)
    }

    /// Notes that rows are about to be sent to a table. Returns whether that is new.
    pub(super) fn begin(&mut self, to: &RestoreTarget) -> bool {
        self.begun.insert((to.table, to.epoch))
    }

    pub(super) fn has_begun(&self, to: &RestoreTarget) -> bool {
        self.begun.contains(&(to.table, to.epoch))
    }

    /// Takes over what an unfinished restore of the same data has done.
    pub(super) fn inherit(&mut self, noted: Self) {
        if noted.backup == self.backup && noted.is_of(self) {
            note(&format!("resuming after {} rows", noted.rows.iter().sum::<u64>()));
            *self = noted;
        } else if noted.cluster == self.cluster {
            self.begun = noted.begun;
        }
    }

    /// Returns the index of the table to start or continue.
    pub(super) fn next_table(&self) -> Option<usize> {
        let at =
            if self.from.is_some() { self.rows.len().checked_sub(1)? } else { self.rows.len() };
        (at < self.tables.len()).then_some(at)
    }

    pub(super) fn advance(&mut self, at: usize, piece: StoredPiece) {
        if at == self.rows.len() {
            self.rows.push(0);
        }
        self.rows[at] += piece.count;
        self.from = piece.rest;
        self.refusals.extend(piece.refusal);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::admin::restore) fn target(name: &str) -> RestoreTarget {
        let (keyspace, name) = ("app".to_owned(), name.to_owned());
        let into = format!("app.{name}");
        RestoreTarget { keyspace, name, into, table: 1, epoch: 0, lives_on: false, columns: None }
    }

    #[test]
    fn a_restore_goes_from_piece_to_piece_and_from_table_to_table() {
        let (backup, tables) = ("b".to_owned(), vec![target("a"), target("b")]);
        let mut progress = Progress { backup, tables, ..Progress::default() };
        let mut walk = Vec::new();
        for rest in [Some(vec![1]), None, None] {
            let at = progress.next_table().unwrap();
            walk.push(at);
            progress.advance(at, StoredPiece { rows: vec![], count: 2, rest, refusal: None });
        }
        assert_eq!((&walk[..], progress.next_table()), (&[0, 0, 1][..], None));
        assert_eq!(progress.rows, [4, 2]);
    }

    #[test]
    fn a_restore_from_other_parts_starts_over_and_remembers_the_tables_that_it_has_begun() {
        let mut noted = Progress { backup: "all".to_owned(), rows: vec![7], ..Progress::default() };
        assert!(noted.begin(&target("a")) && !noted.begin(&target("a")));
        for (backup, cluster, rows, has_begun) in
            [("all", None, 1, true), ("fewer", None, 0, true), ("all", Some("other"), 0, false)]
        {
            let (backup, cluster) = (backup.to_owned(), cluster.map(str::to_owned));
            let mut progress = Progress { backup, cluster, ..Progress::default() };
            progress.inherit(noted.clone());
            assert_eq!((progress.rows.len(), progress.has_begun(&target("a"))), (rows, has_begun));
        }
    }

    #[test]
    fn saved_progress_round_trips_and_applies_only_to_the_same_tables() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("restored-all.json");
        let (backup, tables) = ("b".to_owned(), vec![target("a")]);
        let progress = Progress {
            backup,
            cluster: None,
            tables,
            rows: vec![7],
            from: Some(vec![0, 255]),
            remote: None,
            refusals: vec!["too old".to_owned()],
            origin: "o".to_owned(),
            begun: BTreeSet::from([(1, 0)]),
        };
        StateFile::at(&path).store(&progress).unwrap();
        assert_eq!(Progress::read(&path), Some(progress.clone()));
        let mut emptied = progress.clone();
        emptied.tables[0].epoch = 1;
        assert!(progress.is_of(&progress) && !progress.is_of(&emptied));
        std::fs::write(&path, "{").unwrap();
        assert_eq!(Progress::read(&path), None);
    }
}
