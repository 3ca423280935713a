//! Plans `--roles`: roles with their password hashes, memberships, grants and identities.
//!
//! Invariant: no role gains a right that it lacks in the source. A role of the target is therefore
//! changed only if it is an incomplete copy of the source's role. A role with a restriction that
//! Starling cannot enforce loses its login.

use std::collections::{BTreeMap, BTreeSet};

use driver::Session;
use security::password;
use sql::PERMISSIONS;

use super::TableCopy;
use super::error::SchemaError;
use super::name::{SYSTEM_KEYSPACES, TableName, identifier, literal};
use super::query::{Side, flag, set, text};
use super::script::Script;

/// The first superuser of a Starling cluster.
const ADMIN: &str = "admin";
/// The name and the initial password of Cassandra's first superuser.
const CASSANDRA: &str = "cassandra";

/// Cassandra's restrictions on logins: their table, their column, and what they name.
const RESTRICTIONS: [(&str, &str, &str); 2] = [
    ("network_permissions", "dcs", "data centers"),
    ("cidr_permissions", "cidr_groups", "CIDR groups"),
];

type Roles = BTreeMap<String, Role>;

/// A role. It has no `Debug`, so that its hash cannot be printed.
#[derive(Default)]
struct Role {
    can_login: bool,
    is_superuser: bool,
    /// Empty if the role has no password.
    hash: String,
    member_of: BTreeSet<String>,
    members: BTreeSet<String>,
    /// The permissions on each resource, such as `data/shop/carts`.
    grants: BTreeMap<String, BTreeSet<String>>,
    identities: BTreeSet<String>,
    restriction: Option<&'static str>,
}

/// Adds the statements for the roles. The target will have `keyspaces` and `tables` by then.
pub(super) async fn plan(
    source: &Session,
    target: &Session,
    keyspaces: &BTreeSet<String>,
    tables: &[TableCopy],
    script: &mut Script,
) -> Result<(), SchemaError> {
    let existing = read(Side::target(target)).await?;
    let mut roles = read(Side::source(source)).await?;
    roles.retain(|name, role| adjust(name, role, tables, &existing, script));

    let mut resources = BTreeSet::from(["data".to_owned(), "roles".to_owned()]);
    let schema = target.schema().keyspaces;
    for keyspace in schema.keys().chain(keyspaces) {
        resources.extend([format!("data/{keyspace}"), format!("data/{keyspace}/*")]);
        let tables = schema.get(keyspace).into_iter().flat_map(BTreeMap::keys);
        resources.extend(tables.map(|table| path(&TableName::new(keyspace, table))));
    }
    resources.extend(tables.iter().map(|table| path(&table.target)));
    resources.extend(roles.keys().map(|name| format!("roles/{name}")));

    for (name, role) in roles.iter().filter(|(name, _)| !existing.contains_key(*name)) {
        script.push(role.create(name));
    }
    let absent = Role::default();
    for (name, role) in &roles {
        let (copy, grantee) = (existing.get(name).unwrap_or(&absent), identifier(name));
        for group in role.member_of.difference(&copy.member_of) {
            let object = format!("the membership of {grantee} in {}", identifier(group));
            if roles.contains_key(group) {
                script.attempt(object, format!("GRANT {} TO {grantee}", identifier(group)));
            } else {
                script.leave_out(&object, "that role is left out");
            }
        }
        for identity in role.identities.difference(&copy.identities).map(|it| literal(it)) {
            let statement = format!("ADD IDENTITY {identity} TO ROLE {grantee}");
            script.attempt(format!("identity {identity} of {grantee}"), statement);
        }
        plan_grants(Side::target(target), &grantee, [role, copy], &resources, script).await?;
    }
    Ok(())
}

/// Turns a role of the source into what the target should have. Returns whether it is imported.
fn adjust(
    name: &str,
    role: &mut Role,
    tables: &[TableCopy],
    existing: &Roles,
    script: &mut Script,
) -> bool {
    let object = format!("role {}", identifier(name));
    let mut changes = Vec::new();
    if let Some(restriction) = role.restriction.filter(|_| role.can_login) {
        role.can_login = false;
        changes.push(format!("gets LOGIN = false: Starling cannot restrict it to {restriction}"));
    }
    if role.hash.is_empty() {
        if role.can_login && role.identities.is_empty() && !existing.contains_key(name) {
            changes.push("gets no password: the source shows no hash".to_owned());
        }
    } else if let Err(error) = password::check_imported(&role.hash) {
        role.hash.clear();
        changes.push(format!("gets no password: {error}"));
    } else if name == CASSANDRA && password::verify(CASSANDRA.as_bytes(), &role.hash) {
        script.leave_out(&object, "it has Cassandra's default password");
        return false;
    }
    for table in tables {
        if let Some(granted) = role.grants.get(&path(&table.source)).cloned() {
            role.grants.entry(path(&table.target)).or_default().extend(granted);
        }
    }
    if name == ADMIN || existing.get(name).is_some_and(|it| !it.is_part_of(role)) {
        script.leave_out(&object, "the target keeps its own role of that name");
        return false;
    }
    script.warnings.extend(changes.iter().map(|change| format!("{object} {change}")));
    true
}

/// Grants the permissions of `role` that its `copy` in the target lacks.
async fn plan_grants(
    target: Side<'_>,
    grantee: &str,
    [role, copy]: [&Role; 2],
    resources: &BTreeSet<String>,
    script: &mut Script,
) -> Result<(), SchemaError> {
    let mut missing = Vec::new();
    for (path, granted) in &role.grants {
        let keyspace = path.strip_prefix("data/").and_then(|rest| rest.split('/').next());
        let is_system = keyspace.is_some_and(|name| SYSTEM_KEYSPACES.contains(&name));
        let Some(resource) = resource(path).filter(|_| is_system || resources.contains(path))
        else {
            missing.push(path.as_str());
            continue;
        };
        let held = copy.grants.get(path);
        let mut names = Vec::new();
        for name in granted.iter().filter(|name| !held.is_some_and(|held| held.contains(*name))) {
            // Starling has other system tables, and allows fewer permissions on them.
            let is_valid = PERMISSIONS.contains(&name.as_str())
                && (!is_system
                    || name == "SELECT"
                        && target.validate(&grant(name, &resource, grantee)).await?.is_ok());
            if is_valid {
                names.push(name.as_str());
            } else {
                let object = format!("{name} of {grantee} on {resource}");
                script.leave_out(&object, "Starling has no such permission");
            }
        }
        if !names.is_empty() {
            script.push(grant(&names.join(", "), &resource, grantee));
        }
    }
    if !missing.is_empty() {
        script.warnings.push(format!(
            "the grants of {grantee} on resources that the target lacks are left out: {}",
            missing.join(", ")
        ));
    }
    Ok(())
}

impl Role {
    fn create(&self, name: &str) -> String {
        let Self { can_login, is_superuser, hash, .. } = self;
        let mut options =
            vec![format!("LOGIN = {can_login}"), format!("SUPERUSER = {is_superuser}")];
        options.extend((!hash.is_empty()).then(|| format!("HASHED PASSWORD = {}", literal(hash))));
        format!("CREATE ROLE {} WITH {}", identifier(name), options.join(" AND "))
    }

    /// Whether an earlier import of `whole` can have left this role.
    fn is_part_of(&self, whole: &Self) -> bool {
        let is_granted = |(path, granted): (&String, &BTreeSet<String>)| {
            whole.grants.get(path).is_some_and(|all| granted.is_subset(all))
        };
        (self.can_login, self.is_superuser) == (whole.can_login, whole.is_superuser)
            && self.hash == whole.hash
            && self.member_of.is_subset(&whole.member_of)
            && self.members.is_subset(&whole.members)
            && self.identities.is_subset(&whole.identities)
            && self.grants.iter().all(is_granted)
    }
}

async fn read(side: Side<'_>) -> Result<Roles, SchemaError> {
    // Starling shows hashes only to superusers, and only they can create every role.
    if let Some(role) = side.limited_role().await? {
        return Err(SchemaError::NotSuperuser { side: side.name, role: identifier(role) });
    }
    // ScyllaDB 6 has moved the roles to `system`. It may still have an outdated `system_auth`.
    let moved = side.optional("SELECT * FROM system.roles").await?.filter(|it| !it.is_empty());
    let keyspace = if moved.is_some() { "system" } else { "system_auth" };
    let table = async |name: &str| side.optional(&format!("SELECT * FROM {keyspace}.{name}")).await;
    let rows = table("roles").await?.ok_or(SchemaError::NotSecured { side: side.name })?;
    let mut roles = Roles::new();
    for row in &rows {
        let role = Role {
            can_login: flag(row, "can_login"),
            is_superuser: flag(row, "is_superuser"),
            hash: text(row, "salted_hash"),
            member_of: set(row, "member_of"),
            ..Role::default()
        };
        roles.insert(text(row, "role"), role);
    }
    for row in &rows {
        for group in set(row, "member_of") {
            roles.entry(group).and_modify(|it| it.members.extend([text(row, "role")]));
        }
    }
    for row in table("role_permissions").await?.unwrap_or_default() {
        let (resource, granted) = (text(&row, "resource"), set(&row, "permissions"));
        roles.entry(text(&row, "role")).and_modify(|it| drop(it.grants.insert(resource, granted)));
    }
    for row in table("identity_to_role").await?.unwrap_or_default() {
        if let Some(role) = roles.get_mut(&text(&row, "role")) {
            role.identities.insert(text(&row, "identity"));
        }
    }
    for (name, column, restriction) in RESTRICTIONS {
        let rows = table(name).await?.unwrap_or_default();
        for row in rows.iter().filter(|row| !set(row, column).is_empty()) {
            roles.entry(text(row, "role")).and_modify(|it| it.restriction = Some(restriction));
        }
    }
    Ok(roles)
}

fn path(table: &TableName) -> String {
    format!("data/{}/{}", table.keyspace, table.table)
}

/// Converts the path of a resource to CQL. Returns `None` for functions and the like.
fn resource(path: &str) -> Option<String> {
    if let Some(role) = path.strip_prefix("roles/") {
        return Some(format!("ROLE {}", identifier(role)));
    }
    Some(match path.split('/').collect::<Vec<_>>()[..] {
        ["roles"] => "ALL ROLES".to_owned(),
        ["data"] => "ALL KEYSPACES".to_owned(),
        ["data", keyspace] => format!("KEYSPACE {}", identifier(keyspace)),
        ["data", keyspace, "*"] => format!("ALL TABLES IN KEYSPACE {}", identifier(keyspace)),
        ["data", keyspace, table] => format!("TABLE {}", TableName::new(keyspace, table)),
        _ => return None,
    })
}

fn grant(permissions: &str, resource: &str, grantee: &str) -> String {
    format!("GRANT {permissions} ON {resource} TO {grantee}")
}
