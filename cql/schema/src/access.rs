//! Roles, their grants, and how far the cluster is secured.
//!
//! They are part of the cluster metadata, so a login or a permission check needs no other node, and
//! rights change only with the metadata epoch.
//!
//! ```text
//! Access -- Role -- grants: Resource -> Permissions      stored in the register
//!        `- Rights                                       one role's grants with all inherited ones
//! ```
//!
//! Invariants: role ids are never reused, roles form no cycle, and every grant names a resource that
//! exists or a system table. Every identity belongs to a role that exists.

mod change;
mod error;
mod needs;
mod resource;
mod restored;
mod rights;
mod stage;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

pub use change::{RoleChange, RoleOptions};
pub use error::AccessError;
pub(crate) use needs::{apply_as, remove_dangling_grants};
pub use resource::{Permission, Permissions, Resource, is_system_keyspace};
pub use restored::RestoredRoles;
pub use rights::{Actor, Rights, RightsByRole};
pub use stage::{SecureStep, Stage};

/// The superuser that every secured cluster starts with.
pub const ADMIN: &str = "admin";

/// The maximum number of roles.
pub const ROLES_MAX: usize = 1_000;

/// The maximum number of grants: pairs of a role and a resource, and memberships.
pub const GRANTS_MAX: usize = 10_000;

/// The maximum length of a role's name.
pub const ROLE_NAME_BYTES_MAX: usize = 256;

/// The maximum number of identities.
pub const IDENTITIES_MAX: usize = 2_000;

/// The maximum length of an identity.
pub const IDENTITY_BYTES_MAX: usize = 512;

/// The roles, the grants and the security stage of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Access {
    /// How far the cluster is secured.
    pub stage: Stage,
    /// Whether the key that seals contexts was made while only members could read the metadata.
    pub has_private_key: bool,
    /// The roles by name.
    pub roles: BTreeMap<String, Role>,
    pub(crate) next_role: u64,
    /// The role that each identity of a client certificate logs in as.
    pub identities: BTreeMap<String, String>,
}

/// Identifies a role to its sessions. A role gets a new id when it is dropped and created again,
/// and when its sessions are ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RoleId(pub u64);

/// A user, or a group of users.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Role {
    /// The id that its valid sessions have.
    pub id: RoleId,
    /// What a client must know to log in.
    pub password: Password,
    /// Whether the role and its members may do everything.
    pub is_superuser: bool,
    /// Whether a client may log in as this role. Members do not inherit it.
    pub can_login: bool,
    /// The roles that were granted to this one.
    pub member_of: BTreeSet<String>,
    /// The permissions that were granted to this role itself. No set is empty.
    pub grants: BTreeMap<Resource, Permissions>,
}

impl Role {
    /// Whether [`Permission::Backup`] was granted to this role itself.
    pub fn has_backup_grant(&self) -> bool {
        self.grants.get(&Resource::AllKeyspaces).is_some_and(|it| it.contains(Permission::Backup))
    }
}

/// How a role's password is checked.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Password {
    /// No password is right.
    None,
    /// The password that is derived from the cluster secret.
    Derived,
    /// A password that a user has chosen.
    Hash(PasswordHash),
}

/// What a client has logged in with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Proof {
    /// The role's password at that time.
    Password(Password),
    /// The identity in its certificate.
    Identity(String),
}

/// An argon2id or bcrypt hash in its standard text form. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordHash(pub String);

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash")
    }
}

impl Access {
    /// The state of a cluster that is formed secured.
    pub fn secured() -> Self {
        let mut access = Self { stage: Stage::Clients, has_private_key: true, ..Self::default() };
        access.reset_admin();
        access
    }

    /// Returns the role `name` and all roles that it inherits from, sorted by name.
    pub fn with_inherited(&self, name: &str) -> BTreeMap<&str, &Role> {
        let (mut found, mut pending) = (BTreeMap::new(), vec![name]);
        while let Some(name) = pending.pop() {
            if let Some((name, role)) = self.roles.get_key_value(name)
                && found.insert(name.as_str(), role).is_none()
            {
                pending.extend(role.member_of.iter().map(String::as_str));
            }
        }
        found
    }

    /// Whether a role is a superuser, by itself or through a role that it inherits from.
    pub fn is_superuser(&self, name: &str) -> bool {
        self.with_inherited(name).values().any(|role| role.is_superuser)
    }

    /// Returns the names of all superusers, in time linear in the number of memberships.
    pub fn superusers(&self) -> BTreeSet<&str> {
        let mut members: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, role) in &self.roles {
            for granted in &role.member_of {
                members.entry(granted).or_default().push(name);
            }
        }
        let direct = self.roles.iter().filter(|(_, role)| role.is_superuser);
        let mut pending: Vec<_> = direct.map(|(name, _)| name.as_str()).collect();
        let mut found = BTreeSet::new();
        while let Some(name) = pending.pop() {
            found.insert(name);
            pending.extend(members.remove(name).unwrap_or_default());
        }
        found
    }

    /// Returns a copy in which no role has a password hash.
    #[must_use]
    pub fn without_hashes(&self) -> Self {
        let mut copy = self.clone();
        copy.roles.values_mut().for_each(|role| role.password = Password::None);
        copy
    }

    /// Checks that `actor` still has the password or the identity with which it has logged in.
    ///
    /// # Errors
    /// The password was replaced, or the identity was dropped.
    pub fn require_proof(&self, actor: &Actor, proof: &Proof) -> Result<(), AccessError> {
        let role = actor.role().and_then(|name| self.roles.get(name));
        match proof {
            Proof::Password(used) if role.is_some_and(|role| role.password != *used) => {
                Err(AccessError::password_changed())
            }
            Proof::Identity(used)
                if self.identities.get(used).map(String::as_str) != actor.role() =>
            {
                Err(AccessError::forbidden("the identity of this connection was dropped"))
            }
            Proof::Password(_) | Proof::Identity(_) => Ok(()),
        }
    }

    /// Gives a role a new id. Every node then closes the connections that have the old one.
    fn end_sessions(&mut self, name: &str) -> Result<(), AccessError> {
        self.next_role += 1;
        let id = RoleId(self.next_role);
        self.role_mut(name)?.id = id;
        Ok(())
    }

    /// Adds a role without a password or any right, unless it exists.
    fn role_or_new(&mut self, name: &str) -> &mut Role {
        self.roles.entry(name.to_owned()).or_insert_with(|| {
            self.next_role += 1;
            Role {
                id: RoleId(self.next_role),
                password: Password::None,
                is_superuser: false,
                can_login: false,
                member_of: BTreeSet::new(),
                grants: BTreeMap::new(),
            }
        })
    }

    /// Makes [`ADMIN`] a superuser that logs in only with the derived password.
    fn reset_admin(&mut self) {
        self.identities.retain(|_, role| role != ADMIN);
        let admin = self.role_or_new(ADMIN);
        (admin.password, admin.is_superuser, admin.can_login) = (Password::Derived, true, true);
    }

    fn grant_count(&self) -> usize {
        self.roles.values().map(|role| role.grants.len() + role.member_of.len()).sum()
    }
}

#[cfg(test)]
mod role_tests;
#[cfg(test)]
mod tests;
