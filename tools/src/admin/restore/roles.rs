//! Has the node create the roles of a backup (`--roles`), and return the grants on dropped tables.

use api::{RestoreTargets, ReturnedGrant, RolesReport};
use shell::common::screen::note;

use super::super::http::Answer;
use super::super::warn;
use super::selection::Selection;
use super::{RestoreArgs, RestoreError, StoredRows};

impl RestoreArgs {
    /// Reads the roles if they are to be restored, and checks that the cluster can have roles.
    /// Returns the argument of [`Self::send_roles`].
    pub(super) fn read_roles(
        &self,
        backup: &dyn StoredRows,
    ) -> Result<Option<Vec<u8>>, RestoreError> {
        let count = backup.role_count();
        if self.roles && count == 0 {
            warn(&["the backup has no roles to restore".to_owned()]);
        } else if self.roles {
            let metadata = backup.metadata_with_passwords()?;
            if !self.dry_run {
                Answer::post_bytes(&self.admin, "/api/restore/roles/check", &[], &[])?;
            }
            return Ok(Some(metadata));
        }
        Ok(None)
    }

    /// Warns if the backup has roles that the cluster will lack.
    pub(super) fn warn_of_roles(&self, backup: &dyn StoredRows, targets: &RestoreTargets) {
        let count = backup.role_count();
        match targets.roles_missing {
            None if count > 0 && !self.roles => warn(&[
                "this node's release returns no grants: use --roles for missing roles, and GRANT \
                 for the others"
                    .to_owned(),
            ]),
            Some(missing @ 1..) if !self.roles && self.dropped.is_none() => {
                let roles = counted(missing);
                warn(&[format!("this restore leaves out {roles} and their grants: use --roles")]);
            }
            _ => {}
        }
    }

    /// Has the node execute the `GRANT` statements that are `due`, and prints each. It only lists
    /// them if they could undo a REVOKE without consent.
    pub(super) fn finish_grants(
        &self,
        backup: &dyn StoredRows,
        selection: &Selection,
        due: &[String],
    ) -> Result<(), RestoreError> {
        if !(due.is_empty() || self.roles || backup.has_final_grants()) {
            warn(&[format!(
                "the restored tables lack these earlier grants, which may have been revoked before \
                 the DROP. Execute those that should apply:\n  {};",
                due.join(";\n  ")
            )]);
            return Ok(());
        }
        let (metadata, query) = (backup.metadata(), selection.query());
        for number in 0..due.len() {
            let answer =
                Answer::post_bytes(&self.admin, "/api/restore/roles/grant", &query, &metadata);
            let (ReturnedGrant { statement }, _) =
                answer.map_err(RestoreError::Grants)?.read_as()?;
            let Some(statement) = statement else { break };
            if number == 0 {
                note("these grants have returned. REVOKE any that should no longer apply:");
            }
            note(&format!("  {statement};"));
        }
        Ok(())
    }

    /// Has the node create the roles that the cluster lacks. Their tables must exist.
    pub(super) fn send_roles(
        &self,
        metadata: Option<&[u8]>,
        selection: &Selection,
    ) -> Result<(), RestoreError> {
        let Some(metadata) = metadata else { return Ok(()) };
        let query = selection.query();
        let answer = Answer::post_bytes(&self.admin, "/api/restore/roles", &query, metadata)?;
        let (RolesReport { roles, warnings }, _) = answer.read_as()?;
        warn(&warnings);
        note(&format!("restored {}", counted(roles.len())));
        Ok(())
    }
}

fn counted(roles: usize) -> String {
    format!("{roles} {}", if roles == 1 { "role" } else { "roles" })
}
