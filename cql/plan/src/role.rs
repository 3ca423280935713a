//! Plans the statements about roles and permissions.
//!
//! The metadata register checks whether roles, keyspaces and tables exist, and checks the client's
//! rights a second time. The server hashes the password, because that takes long.

mod list;
#[cfg(test)]
mod tests;

use schema::access::{
    Access, AccessError, Permission, Permissions, Resource, RoleChange, RoleOptions, Stage,
};
use sql::{Grant, Membership, Password, ResourceName, RoleDefinition, RoleStatement};

use self::list::Listing;
use super::catalog::PrepareContext;
use super::context::BindContext;
use super::error::{PlanError, RoleError, ViewError};
use super::plan::{Plan, RolePlan};
use super::system;

/// A validated statement about roles.
#[derive(Debug, Clone)]
pub(super) enum RoleCommand {
    Change(RoleChange, Option<Password>),
    List(Listing),
    /// A statement on a kind of resource that Starling lacks, with the warning that says so.
    Void(String),
}

impl RoleCommand {
    /// Returns `None` if the statement has no effect.
    pub(super) fn new(
        statement: &RoleStatement,
        session: PrepareContext<'_>,
    ) -> Result<Option<Self>, PlanError> {
        if session.snapshot.value.access.stage == Stage::Open {
            return match statement {
                // Migration scripts often start by dropping what they create.
                RoleStatement::Drop(role) if role.is_conditional => Ok(None),
                RoleStatement::DropIdentity { if_exists: true, .. } => Ok(None),
                _ => Err(PlanError::NoRoles { what: statement.name() }),
            };
        }
        let names = |it: &Membership| (it.role.text.clone(), it.member.text.clone());
        Ok(Some(match statement {
            RoleStatement::Create(role) => {
                let mut options = options(role)?;
                options.can_login = options.can_login.or(Some(role.is_user));
                let (name, if_not_exists) = (role.name.text.clone(), role.is_conditional);
                let change = RoleChange::Create { name, options, if_not_exists };
                Self::Change(change, role.options.password.clone())
            }
            RoleStatement::Alter(role) if role.options == sql::RoleOptions::default() => {
                return Err(RoleError::EmptyAlter.into());
            }
            RoleStatement::Alter(role) => {
                let (name, if_exists) = (role.name.text.clone(), role.is_conditional);
                let change = RoleChange::Alter { name, options: options(role)?, if_exists };
                Self::Change(change, role.options.password.clone())
            }
            RoleStatement::Drop(role) => {
                let (name, if_exists) = (role.name.text.clone(), role.is_conditional);
                Self::Change(RoleChange::Drop { name, if_exists }, None)
            }
            RoleStatement::GrantRole(membership) => {
                let (role, member) = names(membership);
                Self::Change(RoleChange::GrantRole { role, member }, None)
            }
            RoleStatement::RevokeRole(membership) => {
                let (role, member) = names(membership);
                Self::Change(RoleChange::RevokeRole { role, member }, None)
            }
            RoleStatement::Grant(grant) => Self::of_grant(grant, true, session)?,
            RoleStatement::Revoke(grant) => Self::of_grant(grant, false, session)?,
            RoleStatement::ListRoles { of, is_recursive } => {
                let of = of.as_ref().map(|name| name.text.clone());
                Self::List(Listing::Roles { of, is_recursive: *is_recursive })
            }
            RoleStatement::AddIdentity { identity, role, if_not_exists } => {
                let (identity, role, if_not_exists) =
                    (identity.clone(), role.text.clone(), *if_not_exists);
                Self::Change(RoleChange::AddIdentity { identity, role, if_not_exists }, None)
            }
            RoleStatement::DropIdentity { identity, if_exists } => {
                let (identity, if_exists) = (identity.clone(), *if_exists);
                Self::Change(RoleChange::DropIdentity { identity, if_exists }, None)
            }
            RoleStatement::ListUsers => Self::List(Listing::Users),
            RoleStatement::ListPermissions { permissions, resource: name, of, is_recursive } => {
                let on = match name.as_ref().map(|name| resource(name, session)).transpose()? {
                    Some(None) => return Ok(Some(Self::Void(NO_SUCH_RESOURCES.to_owned()))),
                    on => on.flatten(),
                };
                Self::List(Listing::Permissions {
                    permissions: named(permissions),
                    on,
                    of: of.as_ref().map(|name| name.text.clone()),
                    is_recursive: *is_recursive,
                })
            }
        }))
    }

    pub(super) fn bind(&self, request: &BindContext<'_>) -> Result<Plan, PlanError> {
        let access = &request.snapshot.value.access;
        match self {
            Self::Change(change, password) => {
                change.authorize(request.rights, access)?;
                Ok(Plan::Role(Box::new(RolePlan {
                    change: change.clone(),
                    password: password.clone(),
                    warnings: repeated_grant(change, access)
                        .or_else(|| idle_identity(change, access))
                        .into_iter()
                        .collect(),
                })))
            }
            Self::List(listing) => Ok(listing.plan(request.rights, request.snapshot)?),
            Self::Void(warning) => Ok(Plan::Warning(warning.clone())),
        }
    }

    fn of_grant(
        grant: &Grant,
        is_granted: bool,
        session: PrepareContext<'_>,
    ) -> Result<Self, PlanError> {
        let Some(resource) = resource(&grant.resource, session)? else {
            return Ok(Self::Void(format!("nothing was changed: {NO_SUCH_RESOURCES}")));
        };
        // As in Cassandra, the permissions that do not apply are left out.
        let is_grant_all = is_granted && grant.permissions.is_empty();
        let possible = if is_grant_all { resource.applicable() } else { resource.grantable() };
        let permissions = named(&grant.permissions).intersection(possible);
        if permissions.is_empty() {
            return Err(RoleError::Inapplicable { resource }.into());
        }
        let is_limited = |name| system::is_system(name) && !system::is_virtual(name);
        let is_select = permissions == Permission::Select.into();
        if is_granted && !is_select && resource.keyspace().is_some_and(is_limited) {
            let why = "Granting permissions on system keyspaces is strictly limited, this \
                       operation is not permitted: only SELECT can be granted";
            return Err(AccessError::forbidden(why).into());
        }
        let role = grant.role.text.clone();
        let change = if is_granted {
            RoleChange::Grant { permissions, resource, role }
        } else {
            RoleChange::Revoke { permissions, resource, role }
        };
        Ok(Self::Change(change, None))
    }
}

const NO_SUCH_RESOURCES: &str =
    "there are no user-defined functions or MBeans, and built-in functions need no permission";

/// Returns the options other than the password, and rejects those that would not be enforced.
fn options(role: &RoleDefinition) -> Result<RoleOptions, RoleError> {
    let sql::RoleOptions { password: _, can_login, is_superuser, custom, datacenters, cidrs } =
        &role.options;
    if custom.is_some() {
        return Err(RoleError::CustomOptions);
    }
    for (option, names) in [("ACCESS TO DATACENTERS", datacenters), ("ACCESS FROM CIDRS", cidrs)] {
        if names.as_ref().is_some_and(|names| !names.is_empty()) {
            return Err(RoleError::NetworkOption { option });
        }
    }
    Ok(RoleOptions { password: None, is_superuser: *is_superuser, can_login: *can_login })
}

/// Converts keywords to permissions. No keyword stands for ALL.
fn named(keywords: &[&str]) -> Permissions {
    let is_named = |it: &Permission| keywords.is_empty() || keywords.contains(&it.name());
    Permission::ALL.into_iter().filter(is_named).collect()
}

/// Resolves a resource. Returns `None` for ALL FUNCTIONS and ALL MBEANS, which are empty sets.
fn resource(
    name: &ResourceName,
    session: PrepareContext<'_>,
) -> Result<Option<Resource>, PlanError> {
    let resource = match name {
        ResourceName::AllKeyspaces => Resource::AllKeyspaces,
        ResourceName::Keyspace(name) => Resource::Keyspace(name.text.clone()),
        ResourceName::AllTables(name) => Resource::AllTables(name.text.clone()),
        ResourceName::Table(table) => {
            Resource::table(session.keyspace_of(table)?, &table.name.text)
        }
        ResourceName::AllRoles => Resource::AllRoles,
        ResourceName::Role(name) => Resource::Role(name.text.clone()),
        ResourceName::AllFunctions(_) | ResourceName::AllMbeans => return Ok(None),
        ResourceName::Function(..) | ResourceName::Mbeans(_) => {
            return Err(PlanError::StaysOut {
                what: "a permission on a function or an MBean",
                instead: NO_SUCH_RESOURCES,
            });
        }
    };
    if let Resource::Table(keyspace, name) = &resource
        && let Some(table) = session.snapshot.view(keyspace, name)
    {
        return Err(ViewError::Granted { table: table.base().full_name() }.into());
    }
    // The register does not know the system tables.
    let exists = match (&resource, resource.keyspace().filter(|name| system::is_system(name))) {
        (_, None) => true,
        (Resource::Table(_, table), Some(keyspace)) => {
            system::table(session.snapshot, keyspace, table).is_some()
        }
        (_, Some(keyspace)) => system::keyspaces(session.snapshot).contains(&keyspace),
    };
    if exists { Ok(Some(resource)) } else { Err(AccessError::NoResource { resource }.into()) }
}

/// Returns Cassandra's warning if some permissions of a GRANT or a REVOKE have no effect.
fn repeated_grant(change: &RoleChange, access: &Access) -> Option<String> {
    let (RoleChange::Grant { permissions, resource, role }
    | RoleChange::Revoke { permissions, resource, role }) = change
    else {
        return None;
    };
    let held = access.roles.get(role)?.grants.get(resource).copied().unwrap_or_default();
    let (state, repeated) = match change {
        RoleChange::Grant { .. } => ("already", permissions.intersection(held)),
        // REVOKE ALL includes BACKUP, but its warning has only Cassandra's permissions.
        _ if *permissions == resource.grantable() => ("not", resource.applicable().without(held)),
        _ => ("not", permissions.without(held)),
    };
    (!repeated.is_empty())
        .then(|| format!("Role '{role}' was {state} granted {repeated} on {resource}"))
}

/// Returns a warning if no client will be able to log in with a new identity.
fn idle_identity(change: &RoleChange, access: &Access) -> Option<String> {
    let RoleChange::AddIdentity { identity, role, .. } = change else { return None };
    if !identity.starts_with("spiffe://") {
        return Some("no certificate has this identity: it must begin with spiffe://".to_owned());
    }
    let can_login = access.roles.get(role)?.can_login;
    (!can_login).then(|| format!("Role '{role}' cannot log in: give it LOGIN = true"))
}
