//! Keeps a restore from returning a part of a transaction that the operator has not accepted.

use std::collections::BTreeSet;

use api::RestoreTargets;
use shell::common::screen::note;

use super::selection::Selection;
use super::{RestoreArgs, RestoreError, StoredRows};

impl RestoreArgs {
    /// Refuses parts that do not come from one cut, if a selected keyspace has run transactions.
    pub(super) fn check_cut(
        &self,
        backup: &dyn StoredRows,
        selection: &Selection,
    ) -> Result<(), RestoreError> {
        let mut keyspaces = selected_keyspaces(backup, selection);
        keyspaces.retain(|keyspace| backup.may_split_transactions(keyspace));
        let cause = "the snapshots were not taken on all nodes together, or some are missing or \
                     damaged";
        self.refuse_split(cause, "during the backup", keyspaces)
    }

    /// Refuses `--dropped` and `--until` if a selected keyspace has run transactions.
    pub(super) fn check_instant(
        &self,
        backup: &dyn StoredRows,
        selection: &Selection,
        targets: &RestoreTargets,
    ) -> Result<(), RestoreError> {
        let mut keyspaces = selected_keyspaces(backup, selection);
        keyspaces.retain(|keyspace| targets.with_transactions.contains(keyspace));
        if self.dropped.is_some() {
            let cause = "a TRUNCATE or DROP does not wait for transactions";
            self.refuse_split(cause, "at the instant of that statement", keyspaces)
        } else if self.until.is_some() {
            let cause = "--until selects each write by its own time";
            self.refuse_split(cause, "at that instant", keyspaces)
        } else {
            Ok(())
        }
    }

    /// Prints a note for each keyspace with transactions of which only some tables are selected.
    /// `stored` are all tables of the backup.
    pub(super) fn note_split_transactions(
        &self,
        stored: &[(String, String)],
        selection: &Selection,
        targets: &RestoreTargets,
    ) {
        if self.accept_split_transactions {
            return;
        }
        for keyspace in &targets.with_transactions {
            let tables = || stored.iter().filter(|table| table.0 == *keyspace);
            if tables().any(|table| selection.contains(table))
                && !tables().all(|table| selection.contains(table))
            {
                note(&format!(
                    "note: keyspace {keyspace} has run transactions, and a restore of only some \
                     tables can return a part of a transaction"
                ));
            }
        }
    }

    fn refuse_split(
        &self,
        cause: &'static str,
        when: &'static str,
        keyspaces: BTreeSet<String>,
    ) -> Result<(), RestoreError> {
        if keyspaces.is_empty() || self.accept_split_transactions {
            return Ok(());
        }
        let keyspaces = Vec::from_iter(keyspaces).join(", ");
        Err(RestoreError::SplitTransactions { cause, when, keyspaces })
    }
}

fn selected_keyspaces(backup: &dyn StoredRows, selection: &Selection) -> BTreeSet<String> {
    let selected = backup.tables().into_iter().filter(|table| selection.contains(table));
    selected.map(|(keyspace, _)| keyspace).collect()
}
