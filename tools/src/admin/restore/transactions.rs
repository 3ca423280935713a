//! Tells the operator when a restore can return a part of a transaction.

use std::collections::BTreeSet;

use api::RestoreTargets;
use shell::common::screen::note;

use super::super::warn;
use super::selection::Selection;
use super::{RestoreArgs, RestoreError, StoredRows};

impl RestoreArgs {
    /// Refuses parts that may split a transaction in a selected keyspace, unless the user has
    /// accepted that.
    pub(super) fn check_cut(
        &self,
        backup: &dyn StoredRows,
        selection: &Selection,
    ) -> Result<(), RestoreError> {
        let selected = backup.tables().into_iter().filter(|table| selection.contains(table));
        let mut keyspaces: BTreeSet<_> = selected.map(|(keyspace, _)| keyspace).collect();
        keyspaces.retain(|keyspace| backup.may_split_transactions(keyspace));
        if keyspaces.is_empty() {
            return Ok(());
        }
        let why = format!(
            "the snapshots were not taken on all nodes together, or some are missing or damaged, \
             so they may hold a part of a transaction in these keyspaces: {}",
            Vec::from_iter(keyspaces).join(", ")
        );
        if !self.accept_missing {
            let advice = "Restore another backup, or use --accept-missing";
            return Err(RestoreError::Backup(format!("{why}. {advice}")));
        }
        warn(&[why]);
        Ok(())
    }

    /// Prints a note for each keyspace whose transactions this kind of restore can split. `stored`
    /// are all tables of the backup.
    pub(super) fn note_split_transactions(
        &self,
        stored: &[(String, String)],
        selection: &Selection,
        targets: &RestoreTargets,
    ) {
        for keyspace in &targets.with_transactions {
            let tables = || stored.iter().filter(|table| table.0 == *keyspace);
            if !tables().any(|table| selection.contains(table)) {
                continue;
            }
            let cause = if self.dropped.is_some() {
                "--dropped"
            } else if self.until.is_some() {
                "--until"
            } else if tables().all(|table| selection.contains(table)) {
                continue;
            } else {
                "a restore of only some tables"
            };
            note(&format!(
                "note: keyspace {keyspace} has run transactions, and {cause} can return a part of \
                 a transaction"
            ));
        }
    }
}
