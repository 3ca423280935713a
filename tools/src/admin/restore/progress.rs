//! The progress file from which an interrupted restore resumes.

use std::path::Path;

use api::{RestoreTarget, Status};
use serde::{Deserialize, Serialize};
use shell::common::state_file::StateFile;

use super::super::AdminArgs;
use super::super::http::{AdminError, Answer};
use super::StoredPiece;

/// The contents of the progress file next to the backup.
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
            match Answer::post_bytes(admin, "/api/restore/rows", &query, &[], &[]) {
                Err(AdminError::Refused { .. }) => return Ok(false),
                answer => drop(answer?),
            }
        }
        Ok(true)
    }

    /// Whether both describe the same cluster and target tables, with no TRUNCATE in between.
    pub(super) fn is_of(&self, other: &Self) -> bool {
        (&self.cluster, &self.tables) == (&other.cluster, &other.tables)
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
mod tests {
    use super::*;

    fn target(name: &str) -> RestoreTarget {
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
