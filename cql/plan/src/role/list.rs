//! LIST ROLES, LIST USERS and LIST PERMISSIONS, with Cassandra's columns and row order.

use std::collections::BTreeMap;
use std::iter::successors;

use bytes::Bytes;
use schema::Snapshot;
use schema::access::{Access, AccessError, Permission, Permissions, Resource, Rights, Role};
use types::CqlType;

use crate::plan::Plan;
use crate::rows::LocalRows;

/// What a LIST statement selects.
#[derive(Debug, Clone)]
pub(crate) enum Listing {
    Roles {
        of: Option<String>,
        is_recursive: bool,
    },
    Users,
    /// `is_recursive` includes the resources above `on`. Inherited roles are always included.
    Permissions {
        permissions: Permissions,
        on: Option<Resource>,
        of: Option<String>,
        is_recursive: bool,
    },
}

type Roles<'a> = BTreeMap<&'a str, &'a Role>;
type Row = Vec<Option<Bytes>>;

impl Listing {
    /// Returns the rows that `rights` allow to see.
    pub(super) fn plan(&self, rights: &Rights, snapshot: &Snapshot) -> Result<Plan, AccessError> {
        let access = &snapshot.value.access;
        let must_exist = |resource: Resource| {
            let exists = access.has_resource(&snapshot.value.schema, &resource);
            if exists { Ok(()) } else { Err(AccessError::NoResource { resource }) }
        };
        if let Self::Roles { of: Some(name), .. } | Self::Permissions { of: Some(name), .. } = self
        {
            must_exist(Resource::Role(name.clone()))?;
        }
        Ok(match self {
            Self::Roles { of, is_recursive } => {
                list_roles(&visible_roles(access, rights, of.as_deref(), *is_recursive)?)
            }
            Self::Users => list_users(access, &visible_roles(access, rights, None, true)?),
            Self::Permissions { permissions, on, of, is_recursive } => {
                on.clone().map_or(Ok(()), must_exist)?;
                let above = |resource: &Resource| resource.parent().filter(|_| *is_recursive);
                let resources: Vec<Resource> = successors(on.clone(), above).collect();
                list_permissions(
                    &grantees(access, rights, of.as_deref())?,
                    *permissions,
                    &resources,
                )
            }
        })
    }
}

/// Without DESCRIBE on all roles, a client sees only its own role and those granted to it.
fn visible_roles<'a>(
    access: &'a Access,
    rights: &Rights,
    of: Option<&str>,
    is_recursive: bool,
) -> Result<Roles<'a>, AccessError> {
    let (me, sees_all) =
        (rights.require_role()?, rights.has(Permission::Describe, &Resource::AllRoles));
    let name = match of {
        None if sees_all => return Ok(all(access)),
        None => me,
        Some(name) if sees_all || access.with_inherited(me).contains_key(name) => name,
        Some(name) => {
            let why = format!("You are not authorized to view roles granted to {name}");
            return Err(AccessError::forbidden(&why));
        }
    };
    let mut roles = access.with_inherited(name);
    if let Some(role) = access.roles.get(name).filter(|_| !is_recursive) {
        roles.retain(|other, _| *other == name || role.member_of.contains(*other));
    }
    Ok(roles)
}

/// Returns the roles whose grants are listed.
fn grantees<'a>(
    access: &'a Access,
    rights: &Rights,
    of: Option<&str>,
) -> Result<Roles<'a>, AccessError> {
    let own = access.with_inherited(rights.require_role()?);
    let describes = |resource| rights.has(Permission::Describe, &resource);
    match of {
        None if describes(Resource::AllRoles) => Ok(all(access)),
        Some(name) if own.contains_key(name) || describes(Resource::Role(name.to_owned())) => {
            Ok(access.with_inherited(name))
        }
        _ => {
            let whose = of.unwrap_or("everyone");
            let why = format!("You are not authorized to view {whose}'s permissions");
            Err(AccessError::forbidden(&why))
        }
    }
}

fn all(access: &Access) -> Roles<'_> {
    access.roles.iter().map(|(name, role)| (name.as_str(), role)).collect()
}

fn list_roles(roles: &Roles<'_>) -> Plan {
    let options = CqlType::Map(Box::new(CqlType::Text), Box::new(CqlType::Text));
    let columns = [
        ("role", CqlType::Text),
        ("super", CqlType::Boolean),
        ("login", CqlType::Boolean),
        ("options", options),
        ("datacenters", CqlType::Text),
    ];
    let row = |(name, role): (&&str, &&Role)| {
        let no_options = cell([0_u8; 4]);
        vec![cell(name), flag(role.is_superuser), flag(role.can_login), no_options, cell("ALL")]
    };
    result("roles", &columns, roles.iter().map(row).collect())
}

fn list_users(access: &Access, roles: &Roles<'_>) -> Plan {
    let columns =
        [("name", CqlType::Text), ("super", CqlType::Boolean), ("datacenters", CqlType::Text)];
    let superusers = access.superusers();
    let users = roles.iter().filter(|(_, role)| role.can_login);
    let rows =
        users.map(|(name, _)| vec![cell(name), flag(superusers.contains(name)), cell("ALL")]);
    result("users", &columns, rows.collect())
}

/// Lists the grants on `resources`, or on any resource if there are none.
fn list_permissions(roles: &Roles<'_>, permissions: Permissions, resources: &[Resource]) -> Plan {
    let columns = ["role", "username", "resource", "permission"].map(|name| (name, CqlType::Text));
    let mut rows = Vec::new();
    for (name, role) in roles {
        let is_listed = |resource| resources.is_empty() || resources.contains(resource);
        let mut grants: Vec<_> = role.grants.iter().filter(|(it, _)| is_listed(*it)).collect();
        grants.sort_by_cached_key(|(resource, _)| resource.path());
        let name = cell(name);
        for (resource, granted) in grants {
            let resource = cell(resource.to_string());
            rows.extend(granted.intersection(permissions).iter().map(|permission| {
                vec![name.clone(), name.clone(), resource.clone(), cell(permission.name())]
            }));
        }
    }
    result("permissions", &columns, rows)
}

/// As in Cassandra, an empty list is a void result.
fn result(table: &str, columns: &[(&str, CqlType)], rows: Vec<Row>) -> Plan {
    if rows.is_empty() {
        return Plan::Nothing;
    }
    let spec = |(name, ty)| wire::ColumnSpec { keyspace: "system_auth", table, name, ty };
    let specs: Vec<_> = columns.iter().map(|(name, ty)| spec((*name, ty))).collect();
    Plan::Rows(LocalRows { columns: wire::Columns::new(&specs), rows, paging_state: None })
}

#[expect(clippy::unnecessary_wraps, reason = "a cell of a result can be null")]
fn cell(bytes: impl AsRef<[u8]>) -> Option<Bytes> {
    Some(Bytes::copy_from_slice(bytes.as_ref()))
}

fn flag(is_set: bool) -> Option<Bytes> {
    cell([u8::from(is_set)])
}
