//! Restores the roles of a backup.
//!
//! The file `metadata` of a part has no password hashes. The copy of the store has them, in the
//! node's cache of the cluster metadata. The restore tool reads them there, and the target node
//! adds all roles in one metadata change. So an interrupted restore has added all roles or none.
//!
//! Invariant: a grant on a keyspace never reaches the restored tables of another keyspace.

use std::collections::{BTreeMap, BTreeSet};

use api::RolesReport;
use ring::register::RegisterValue as _;
use schema::access::{
    Access, AccessError, GRANTS_MAX, Permissions, Resource, RestoredRoles, Role, Stage,
    is_system_keyspace,
};
use schema::{ClusterMetadata, KeyRange, MetadataChange};

use super::manifest::{PartError, ROWS};
use super::parts::{Part, PartsError};
use super::restore::{Restore, RestoreError};
use super::selection::Selection;
use crate::register::CHOSEN;
use crate::store::engine::Family;

impl Restore {
    /// Checks that the cluster can have roles.
    ///
    /// # Errors
    /// [`RestoreError`] if it is not secured, or if this node is not ready.
    pub fn require_roles(&self) -> Result<(), RestoreError> {
        match self.snapshot()?.value.access.stage {
            Stage::Open => Err(RestoreError::Roles(AccessError::NotSecured)),
            Stage::Nodes | Stage::Clients => Ok(()),
        }
    }

    /// Creates the roles of `stored` that the cluster lacks. Call [`Self::begin`] first, because a
    /// grant needs its table.
    ///
    /// # Errors
    /// [`RestoreError`]. All roles were created, or none.
    pub async fn roles(
        &self,
        stored: &ClusterMetadata,
        selection: &Selection,
    ) -> Result<RolesReport, RestoreError> {
        let (wanted, unselected) = select(stored, selection).map_err(RestoreError::Roles)?;
        let before = self.snapshot()?;
        let what = "the roles of the backup".to_owned();
        self.propose(MetadataChange::RestoreRoles(wanted.clone()), what).await?;
        Ok(report(&wanted, &unselected, &before.value.access, &self.snapshot()?.value))
    }
}

/// Returns `metadata` with the newest roles that any part has, including their password hashes.
pub(super) fn with_passwords(
    metadata: &ClusterMetadata,
    parts: &[Part],
) -> Result<ClusterMetadata, PartsError> {
    let mut newest = None;
    for part in parts {
        let page = part.rows.page(Family::Register, &KeyRange::single(CHOSEN), 1);
        let (records, _) =
            page.map_err(|source| PartsError::Store { part: part.folder.clone(), source })?;
        let path = part.folder.join(ROWS);
        let Some((_, bytes)) = records.first() else {
            return Err(PartError::Damaged { path }.into());
        };
        let cached = ClusterMetadata::decode(bytes)
            .map_err(|source| PartError::Metadata { path, source })?;
        if newest.as_ref().is_none_or(|(version, _)| *version < cached.version()) {
            newest = Some((cached.version(), cached.access));
        }
    }
    let (_, access) = newest.expect("a backup has a part");
    Ok(ClusterMetadata { access, ..metadata.clone() })
}

/// Returns the roles with their grants on the target resources, and the resources of the grants
/// that the selection leaves out.
fn select(
    stored: &ClusterMetadata,
    selection: &Selection,
) -> Result<(RestoredRoles, BTreeSet<Resource>), AccessError> {
    let (mut roles, mut unselected, mut count) = (stored.access.roles.clone(), BTreeSet::new(), 0);
    let keyspaces: BTreeMap<_, _> =
        selection.keyspaces(stored).map(|keyspace| (keyspace.name.as_str(), keyspace)).collect();
    let is_merged = selection.into.is_some() && keyspaces.len() > 1;
    let targets = |resource: &Resource| {
        let Some(name) = resource.keyspace().filter(|name| !is_system_keyspace(name)) else {
            return vec![resource.clone()];
        };
        let Some(keyspace) = keyspaces.get(name) else { return Vec::new() };
        let (into, renamed) = selection.target_of(name);
        let table = |table: &String| {
            let is_selected = selection.table.as_ref().is_none_or(|selected| selected == table);
            is_selected.then(|| Resource::table(into, renamed.unwrap_or(table)))
        };
        match resource {
            Resource::Table(_, name) => table(name).into_iter().collect(),
            _ if is_merged || selection.table.is_some() => {
                keyspace.tables.keys().filter_map(table).collect()
            }
            Resource::AllTables(_) => vec![Resource::AllTables(into.to_owned())],
            _ => vec![Resource::Keyspace(into.to_owned())],
        }
    };
    for role in roles.values_mut() {
        for (resource, granted) in std::mem::take(&mut role.grants) {
            let mut is_selected = false;
            for target in targets(&resource) {
                let granted = granted.intersection(target.grantable());
                if !granted.is_empty() {
                    let held = role.grants.entry(target).or_default();
                    (*held, is_selected) = (held.union(granted), true);
                }
            }
            unselected.extend((!is_selected).then_some(resource));
        }
        // One grant can become a grant on each table, so the limit also bounds the memory.
        count += role.grants.len();
        if count > GRANTS_MAX {
            return Err(AccessError::TooManyGrants);
        }
    }
    Ok((RestoredRoles { roles, identities: stored.access.identities.clone() }, unselected))
}

/// Compares the roles of the backup with those that the cluster has after the restore.
fn report(
    wanted: &RestoredRoles,
    unselected: &BTreeSet<Resource>,
    before: &Access,
    now: &ClusterMetadata,
) -> RolesReport {
    let exists = |resource: &Resource| now.access.has_resource(&now.schema, resource);
    let is_restored = |name: &String, role: &Role| {
        let Some(own) = now.access.roles.get(name) else { return false };
        let is_held = |(resource, granted): (&Resource, &Permissions)| {
            let held = own.grants.get(resource).copied().unwrap_or_default();
            own.is_superuser || !exists(resource) || granted.without(held).is_empty()
        };
        (&own.password, own.can_login, own.is_superuser)
            == (&role.password, role.can_login, role.is_superuser)
            && own.member_of == role.member_of
            && role.grants.iter().all(is_held)
    };
    let kept = wanted.roles.iter().filter(|(name, role)| !is_restored(name, role));
    let resources = wanted.roles.values().flat_map(|role| role.grants.keys());
    let missing: BTreeSet<_> = resources.filter(|resource| !exists(resource)).collect();
    let identities = wanted.identities.iter();
    let unbound = identities.filter(|(it, role)| now.access.identities.get(*it) != Some(*role));
    let warnings = [
        listed(
            "these roles exist and differ from the backup. They are unchanged, and their restored \
             members inherit the rights that they have now",
            kept.map(|(name, _)| name),
        ),
        listed("the grants on these resources are not part of this restore", unselected),
        listed("these resources do not exist, so the grants on them are not restored", missing),
        listed(
            "these identities are not restored, because they or their roles exist",
            unbound.map(|(identity, _)| identity),
        ),
    ];
    let created = wanted.roles.keys().filter(|name| !before.roles.contains_key(*name));
    RolesReport {
        roles: created.cloned().collect(),
        warnings: warnings.into_iter().flatten().collect(),
    }
}

/// Returns the text followed by the items, if there are any.
fn listed(text: &str, items: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| format!("{text}: {}", items.join(", ")))
}

#[cfg(test)]
mod tests;
