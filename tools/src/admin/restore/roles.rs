//! `starling restore --roles`: has the node create the roles of a backup.

use api::RolesReport;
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
                Answer::post_bytes(&self.admin, "/api/restore/roles/check", &[], &[], &[])?;
            }
            return Ok(Some(metadata));
        } else if count > 0 && !self.dry_run {
            let roles = counted(count);
            warn(&[format!("this restore leaves out {roles} and all grants: use --roles")]);
        }
        Ok(None)
    }

    /// Has the node create the roles that the cluster lacks. Their tables must exist.
    pub(super) fn send_roles(
        &self,
        metadata: Option<&[u8]>,
        selection: &Selection,
    ) -> Result<(), RestoreError> {
        let Some(metadata) = metadata else { return Ok(()) };
        let query = selection.query();
        let answer = Answer::post_bytes(&self.admin, "/api/restore/roles", &query, &[], metadata)?;
        let (RolesReport { roles, warnings }, _) = answer.read_as()?;
        warn(&warnings);
        note(&format!("restored {}", counted(roles.len())));
        Ok(())
    }
}

fn counted(roles: usize) -> String {
    format!("{roles} {}", if roles == 1 { "role" } else { "roles" })
}
