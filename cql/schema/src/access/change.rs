//! Changes to roles and grants, and the rights that each one needs.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    Access, AccessError, GRANTS_MAX, IDENTITIES_MAX, IDENTITY_BYTES_MAX, Password, PasswordHash,
    Permission, Permissions, ROLE_NAME_BYTES_MAX, ROLES_MAX, Resource, Rights, Role, Stage,
    is_system_keyspace,
};
use crate::tables::Schema;
use crate::value::ClusterMetadata;

/// The options of CREATE ROLE or ALTER ROLE. `None` means that the statement does not set one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RoleOptions {
    /// The hash of the new password.
    pub password: Option<PasswordHash>,
    /// SUPERUSER.
    pub is_superuser: Option<bool>,
    /// LOGIN.
    pub can_login: Option<bool>,
}

/// A statement that changes roles or grants.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RoleChange {
    /// CREATE ROLE or CREATE USER.
    Create {
        /// The role.
        name: String,
        /// Its options.
        options: RoleOptions,
        /// Whether the statement has IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// ALTER ROLE or ALTER USER.
    Alter {
        /// The role.
        name: String,
        /// The options to change.
        options: RoleOptions,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// DROP ROLE or DROP USER.
    Drop {
        /// The role.
        name: String,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
    /// GRANT role TO member.
    GrantRole {
        /// The role whose rights are inherited.
        role: String,
        /// The role that inherits them.
        member: String,
    },
    /// REVOKE role FROM member.
    RevokeRole {
        /// The role whose rights are inherited.
        role: String,
        /// The role that inherits them.
        member: String,
    },
    /// GRANT permissions ON resource TO role.
    Grant {
        /// The permissions, which all apply to the resource.
        permissions: Permissions,
        /// The resource.
        resource: Resource,
        /// The role that receives them.
        role: String,
    },
    /// REVOKE permissions ON resource FROM role.
    Revoke {
        /// The permissions, which all apply to the resource.
        permissions: Permissions,
        /// The resource.
        resource: Resource,
        /// The role that loses them.
        role: String,
    },
    /// ADD IDENTITY identity TO ROLE role.
    AddIdentity {
        /// The identity in a client certificate.
        identity: String,
        /// The role that it logs in as.
        role: String,
        /// Whether the statement has IF NOT EXISTS.
        if_not_exists: bool,
    },
    /// DROP IDENTITY.
    DropIdentity {
        /// The identity.
        identity: String,
        /// Whether the statement has IF EXISTS.
        if_exists: bool,
    },
}

impl RoleChange {
    /// Checks that `rights` allow the change.
    ///
    /// # Errors
    /// [`AccessError`] names what the client lacks.
    pub fn authorize(&self, rights: &Rights, access: &Access) -> Result<(), AccessError> {
        let me = rights.require_role()?;
        let superuser_only = |applies: bool, why: &str| {
            if applies && !rights.is_superuser() {
                Err(AccessError::forbidden(why))
            } else {
                Ok(())
            }
        };
        let require = |permission, resource: Resource| {
            if rights.has(permission, &resource) {
                return Ok(());
            }
            Err(AccessError::NoPrivilege { user: me.to_owned(), permission, resource })
        };
        // A role that could alter or grant such a role could take backups too.
        let on_role = |permission, name: &String| {
            require(permission, Resource::Role(name.clone()))?;
            let may_back_up = access.with_inherited(name).into_values().any(Role::has_backup_grant);
            superuser_only(may_back_up, "Only superusers can manage a role with BACKUP permission")
        };
        match self {
            Self::Create { options, .. } => {
                require(Permission::Create, Resource::AllRoles)?;
                let why = "Only superusers can create a role with superuser status";
                superuser_only(options.is_superuser == Some(true), why)
            }
            Self::Alter { name, options, .. } => {
                if options.is_superuser.is_some() {
                    if access.with_inherited(me).contains_key(name.as_str()) {
                        return Err(AccessError::forbidden(
                            "You aren't allowed to alter your own superuser status or that of a \
                             role granted to you",
                        ));
                    }
                    superuser_only(true, "Only superusers are allowed to alter superuser status")?;
                }
                if name == me {
                    let why = "You aren't allowed to alter LOGIN";
                    return superuser_only(options.can_login.is_some(), why);
                }
                on_role(Permission::Alter, name)?;
                // A role that sets a superuser's password could log in as that superuser.
                let why = "Only superusers can alter a role with superuser status";
                superuser_only(access.is_superuser(name), why)
            }
            Self::Drop { name, .. } => {
                on_role(Permission::Drop, name)?;
                if name == me {
                    return Err(AccessError::OwnRole);
                }
                let why = "Only superusers can drop a role with superuser status";
                superuser_only(access.is_superuser(name), why)
            }
            Self::GrantRole { role, .. } | Self::RevokeRole { role, .. } => {
                on_role(Permission::Authorize, role)?;
                let why = "Only superusers can grant or revoke a role with superuser status";
                superuser_only(access.is_superuser(role), why)
            }
            Self::Grant { permissions, resource, role }
            | Self::Revoke { permissions, resource, role } => {
                rights.require(Permission::Authorize, resource)?;
                // REVOKE ALL includes BACKUP, but needs no superuser if the role lacks it.
                let has_effect = matches!(self, Self::Grant { .. })
                    || access.roles.get(role).is_some_and(Role::has_backup_grant);
                let why = "Only superusers can grant or revoke BACKUP permission";
                superuser_only(permissions.contains(Permission::Backup) && has_effect, why)?;
                let others = permissions.without(Permission::Backup.into());
                others.iter().try_for_each(|permission| rights.require(permission, resource))
            }
            Self::AddIdentity { role, .. } => {
                require(Permission::Create, Resource::AllRoles)?;
                // An identity is as good as the role's password.
                on_role(Permission::Alter, role)?;
                let why = "Only superusers can bind identities to a role with superuser status";
                superuser_only(access.is_superuser(role), why)
            }
            Self::DropIdentity { identity, .. } => {
                let Some(role) = access.identities.get(identity) else {
                    return require(Permission::Drop, Resource::AllRoles);
                };
                on_role(Permission::Drop, role)?;
                let why = "Only superusers can drop identities of a role with superuser status";
                superuser_only(access.is_superuser(role), why)
            }
        }
    }

    pub(crate) fn apply(&self, next: &mut ClusterMetadata) -> Result<(), AccessError> {
        if next.access.stage == Stage::Open {
            return Err(AccessError::NotSecured);
        }
        let access = Arc::make_mut(&mut next.access);
        match self {
            Self::Create { name, if_not_exists, .. } if access.roles.contains_key(name) => {
                if !if_not_exists {
                    return Err(AccessError::RoleExists { role: name.clone() });
                }
            }
            Self::Create { name, options, .. } => options.set(access.create(name)?),
            Self::Alter { name, if_exists: true, .. } | Self::Drop { name, if_exists: true }
                if !access.roles.contains_key(name) => {}
            Self::Alter { name, options, .. } => options.set(access.role_mut(name)?),
            Self::Drop { name, .. } => {
                access.role_mut(name)?;
                access.roles.remove(name);
                access.identities.retain(|_, role| role != name);
                for role in access.roles.values_mut() {
                    role.member_of.remove(name);
                }
            }
            Self::GrantRole { role, member } => access.add_member(role, member)?,
            Self::RevokeRole { role, member } => {
                access.role_mut(role)?;
                if !access.role_mut(member)?.member_of.remove(role) {
                    return Err(AccessError::NotMember {
                        member: member.clone(),
                        role: role.clone(),
                    });
                }
            }
            Self::Grant { permissions, resource, role } => {
                access.set_grant(&next.schema, role, resource, |held| held.union(*permissions))?;
            }
            Self::Revoke { permissions, resource, role } => {
                access
                    .set_grant(&next.schema, role, resource, |held| held.without(*permissions))?;
            }
            Self::AddIdentity { identity, role, if_not_exists } => {
                access.role_mut(role)?;
                if !access.identities.contains_key(identity) {
                    access.add_identity(identity, role)?;
                } else if !if_not_exists {
                    return Err(AccessError::IdentityExists { identity: identity.clone() });
                }
            }
            Self::DropIdentity { identity, if_exists } => {
                if access.identities.remove(identity).is_none() && !if_exists {
                    return Err(AccessError::NoIdentity { identity: identity.clone() });
                }
            }
        }
        Ok(())
    }
}

impl RoleOptions {
    fn set(&self, role: &mut Role) {
        if let Some(hash) = &self.password {
            role.password = Password::Hash(hash.clone());
        }
        role.is_superuser = self.is_superuser.unwrap_or(role.is_superuser);
        role.can_login = self.can_login.unwrap_or(role.can_login);
    }
}

impl Access {
    /// Whether a resource exists. The planner checks the names of system keyspaces and tables,
    /// which are not in the schema.
    pub fn has_resource(&self, schema: &Schema, resource: &Resource) -> bool {
        let keyspace = resource.keyspace().and_then(|name| schema.keyspaces.get(name));
        match (resource, keyspace) {
            (Resource::Role(name), _) => self.roles.contains_key(name),
            (Resource::Table(_, name), Some(keyspace)) => keyspace.tables.contains_key(name),
            (Resource::AllKeyspaces | Resource::AllRoles, _) | (_, Some(_)) => true,
            (_, None) => resource.keyspace().is_some_and(is_system_keyspace),
        }
    }

    /// Changes the permissions that a role itself holds on a resource.
    pub(super) fn set_grant(
        &mut self,
        schema: &Schema,
        role: &str,
        resource: &Resource,
        change: impl FnOnce(Permissions) -> Permissions,
    ) -> Result<(), AccessError> {
        let (exists, count) = (self.has_resource(schema, resource), self.grant_count());
        let grants = &mut self.role_mut(role)?.grants;
        if !exists {
            return Err(AccessError::NoResource { resource: resource.clone() });
        }
        let held = grants.remove(resource);
        let permissions = change(held.unwrap_or_default());
        if !permissions.is_empty() {
            if held.is_none() && count >= GRANTS_MAX {
                return Err(AccessError::TooManyGrants);
            }
            grants.insert(resource.clone(), permissions);
        }
        Ok(())
    }

    pub(super) fn create(&mut self, name: &str) -> Result<&mut Role, AccessError> {
        if !(1..=ROLE_NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            return Err(AccessError::InvalidName);
        }
        if self.roles.len() >= ROLES_MAX {
            return Err(AccessError::TooManyRoles);
        }
        Ok(self.role_or_new(name))
    }

    pub(super) fn add_identity(&mut self, identity: &str, role: &str) -> Result<(), AccessError> {
        if !(1..=IDENTITY_BYTES_MAX).contains(&identity.len())
            || identity.contains(char::is_control)
        {
            return Err(AccessError::InvalidIdentity);
        }
        if self.identities.len() >= IDENTITIES_MAX {
            return Err(AccessError::TooManyIdentities);
        }
        self.identities.insert(identity.to_owned(), role.to_owned());
        Ok(())
    }

    fn add_member(&mut self, role: &str, member: &str) -> Result<(), AccessError> {
        self.role_mut(role)?;
        self.role_mut(member)?;
        for (member, role) in [(member, role), (role, member)] {
            if self.with_inherited(member).contains_key(role) {
                return Err(AccessError::IsMember { member: member.into(), role: role.into() });
            }
        }
        if self.grant_count() >= GRANTS_MAX {
            return Err(AccessError::TooManyGrants);
        }
        self.role_mut(member)?.member_of.insert(role.to_owned());
        Ok(())
    }

    pub(super) fn role_mut(&mut self, name: &str) -> Result<&mut Role, AccessError> {
        self.roles.get_mut(name).ok_or_else(|| AccessError::NoRole { role: name.to_owned() })
    }
}
