//! The rights that a metadata change needs, and the grants that follow from it.
//!
//! The coordinator checks a change against its own metadata, and the register checks it again
//! against the current value. Otherwise a role could use a lagging node to restore its own rights.

use std::sync::Arc;

use super::{Access, AccessError, Actor, Permission, Resource, Rights, RoleChange, Stage};
use crate::change::{ChangeError, MetadataChange};
use crate::value::ClusterMetadata;

impl MetadataChange {
    /// Returns the change as a client proposes it, so that the register checks the client's rights.
    /// An open cluster has no rights to check.
    #[must_use]
    pub fn on_behalf_of(self, actor: &Actor, access: &Access) -> Self {
        match access.stage {
            Stage::Open => self,
            Stage::Nodes | Stage::Clients => {
                Self::OnBehalfOf { actor: actor.clone(), change: Box::new(self) }
            }
        }
    }

    /// Checks that a client with `rights` may make the change.
    ///
    /// # Errors
    /// [`AccessError`] names what the client lacks.
    pub fn authorize(&self, rights: &Rights, access: &Access) -> Result<(), AccessError> {
        match (self, self.needs()) {
            (Self::Role(change), _) => change.authorize(rights, access),
            (_, Some((permission, resource))) => rights.require(permission, &resource),
            (_, None) => Err(AccessError::forbidden("no statement can make this change")),
        }
    }

    /// Returns the permission that a schema change or a TRUNCATE needs, and `None` for any other
    /// change.
    pub fn needs(&self) -> Option<(Permission, Resource)> {
        use Permission::{Alter, Create, Drop, Modify};
        let tables_in = |keyspace: &String| Resource::AllTables(keyspace.clone());
        Some(match self {
            Self::CreateKeyspace { .. } => (Create, Resource::AllKeyspaces),
            Self::AlterKeyspace { name, .. } => (Alter, Resource::Keyspace(name.clone())),
            Self::DropKeyspace { name, .. } => (Drop, Resource::Keyspace(name.clone())),
            Self::CreateTable { spec, .. } => (Create, tables_in(&spec.keyspace)),
            Self::AlterTable { keyspace, name, .. } => (Alter, Resource::table(keyspace, name)),
            Self::DropTable { keyspace, name, .. } => (Drop, Resource::table(keyspace, name)),
            Self::Truncate { keyspace, name } => (Modify, Resource::table(keyspace, name)),
            Self::CreateType { user, .. } => (Create, tables_in(&user.keyspace)),
            Self::AlterType { keyspace, .. } => (Alter, tables_in(keyspace)),
            Self::DropType { keyspace, .. } => (Drop, tables_in(keyspace)),
            Self::CreateIndex { spec, .. } => (Alter, Resource::table(&spec.keyspace, &spec.table)),
            Self::DropIndex { keyspace, table, .. } | Self::View { keyspace, table, .. } => {
                (Alter, Resource::table(keyspace, table))
            }
            Self::Role(_)
            | Self::Join(_)
            | Self::JoinInOrder(_)
            | Self::ReplaceAcceptor { .. }
            | Self::SetWeight { .. }
            | Self::SetLeaving { .. }
            | Self::Ready { .. }
            | Self::Complete { .. }
            | Self::Withdraw { .. }
            | Self::Left { .. }
            | Self::RestoreTable { .. }
            | Self::LeaveWithoutRebalance { .. }
            | Self::Secure(_)
            | Self::WithProof { .. }
            | Self::WithLog(_)
            | Self::ConfirmLog(_)
            | Self::LeftWithLogs { .. }
            | Self::SetWaits { .. }
            | Self::Replacement(_)
            | Self::SetAcceptors(_)
            | Self::FinishUpgrade { .. }
            | Self::AddDecisionGroups { .. }
            | Self::RestoreRoles(_)
            | Self::OnBehalfOf { .. } => return None,
        })
    }

    /// The resource that the change creates, unless it exists.
    fn created(&self) -> Option<Resource> {
        match self {
            Self::CreateKeyspace { keyspace, .. } => {
                Some(Resource::Keyspace(keyspace.name.clone()))
            }
            Self::CreateTable { spec, .. } => Some(Resource::table(&spec.keyspace, &spec.name)),
            Self::Role(RoleChange::Create { name, .. }) => Some(Resource::Role(name.clone())),
            _ => None,
        }
    }
}

/// Makes a client's change if its rights allow it. A role gets all permissions on what it creates.
pub(crate) fn apply_as(
    actor: &Actor,
    change: &MetadataChange,
    next: &mut ClusterMetadata,
) -> Result<(), ChangeError> {
    change.authorize(&Rights::of(&next.access, actor)?, &next.access)?;
    let created = change.created().filter(|it| !next.access.has_resource(&next.schema, it));
    change.change(next)?;
    if let (Some(resource), Some(creator)) = (created, actor.role()) {
        let access = Arc::make_mut(&mut next.access);
        match access.set_grant(&next.schema, creator, &resource, |_| resource.applicable()) {
            // A superuser needs no grant, and must be able to work at the limit.
            Err(AccessError::TooManyGrants) if access.is_superuser(creator) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

/// Removes the grants on keyspaces, tables and roles that no longer exist.
pub(crate) fn remove_dangling_grants(next: &mut ClusterMetadata) {
    let before = Arc::clone(&next.access);
    let exists = |resource: &Resource| before.has_resource(&next.schema, resource);
    if !before.roles.values().flat_map(|role| role.grants.keys()).all(exists) {
        for role in Arc::make_mut(&mut next.access).roles.values_mut() {
            role.grants.retain(|resource, _| exists(resource));
        }
    }
}
