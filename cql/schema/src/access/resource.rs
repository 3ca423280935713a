//! Permissions, and the resources that they are granted on. The names are Cassandra's.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Keyspaces that users can neither create nor change. Not all of them exist.
const SYSTEM_KEYSPACES: &[&str] = &[
    "system",
    "system_auth",
    "system_distributed",
    "system_schema",
    "system_traces",
    "system_views",
    "system_virtual_schema",
];

/// Whether the name is reserved for a system keyspace. Such keyspaces are not in the schema.
pub fn is_system_keyspace(name: &str) -> bool {
    SYSTEM_KEYSPACES.contains(&name)
}

/// Something that a role may do with a resource.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Permission {
    /// Create keyspaces, tables, types or roles in it.
    Create,
    /// Change its definition.
    Alter,
    /// Drop it.
    Drop,
    /// Read its rows.
    Select,
    /// Write, delete and truncate its rows.
    Modify,
    /// Grant and revoke permissions on it.
    Authorize,
    /// List the roles and their permissions.
    Describe,
    /// Call a function. It applies to no resource of Starling.
    Execute,
    /// See masked columns. Starling has none, but accepts the grant.
    Unmask,
    /// Filter by masked columns. Starling has none, but accepts the grant.
    SelectMasked,
    /// Take, list and export backups. It applies only to all keyspaces.
    Backup,
}

impl Permission {
    /// All permissions, in the order in which they are listed.
    pub const ALL: [Self; 11] = [
        Self::Create,
        Self::Alter,
        Self::Drop,
        Self::Select,
        Self::Modify,
        Self::Authorize,
        Self::Describe,
        Self::Execute,
        Self::Unmask,
        Self::SelectMasked,
        Self::Backup,
    ];

    /// The CQL keyword.
    pub fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Alter => "ALTER",
            Self::Drop => "DROP",
            Self::Select => "SELECT",
            Self::Modify => "MODIFY",
            Self::Authorize => "AUTHORIZE",
            Self::Describe => "DESCRIBE",
            Self::Execute => "EXECUTE",
            Self::Unmask => "UNMASK",
            Self::SelectMasked => "SELECT_MASKED",
            Self::Backup => "BACKUP",
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A set of permissions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Permissions(u16);

impl Permissions {
    /// Whether the set has this permission.
    #[inline]
    pub fn contains(self, permission: Permission) -> bool {
        self.0 & Self::from(permission).0 != 0
    }

    /// Whether the set has no permission.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The permissions that are in either set.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The permissions that are in both sets.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The permissions that are not in `other`.
    #[must_use]
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns the permissions in the order of [`Permission::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Permission> {
        Permission::ALL.into_iter().filter(move |permission| self.contains(*permission))
    }
}

/// The keywords with commas between them.
impl fmt::Display for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.iter().map(Permission::name).collect::<Vec<_>>().join(", "))
    }
}

impl From<Permission> for Permissions {
    #[inline]
    fn from(permission: Permission) -> Self {
        Self(1 << permission as u16)
    }
}

impl FromIterator<Permission> for Permissions {
    fn from_iter<I: IntoIterator<Item = Permission>>(permissions: I) -> Self {
        permissions.into_iter().map(Self::from).fold(Self::default(), Self::union)
    }
}

/// What a permission is granted on. A grant also covers everything below its resource.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Resource {
    /// All keyspaces.
    AllKeyspaces,
    /// A keyspace.
    Keyspace(String),
    /// The tables and types of a keyspace, but not the keyspace itself.
    AllTables(String),
    /// A table, by its keyspace and its name.
    Table(String, String),
    /// All roles.
    AllRoles,
    /// A role.
    Role(String),
}

impl Resource {
    /// The table `keyspace.name`.
    pub fn table(keyspace: &str, name: &str) -> Self {
        Self::Table(keyspace.to_owned(), name.to_owned())
    }

    /// The resource directly above this one.
    pub fn parent(&self) -> Option<Self> {
        match self {
            Self::AllKeyspaces | Self::AllRoles => None,
            Self::Keyspace(_) => Some(Self::AllKeyspaces),
            Self::AllTables(keyspace) => Some(Self::Keyspace(keyspace.clone())),
            Self::Table(keyspace, _) => Some(Self::AllTables(keyspace.clone())),
            Self::Role(_) => Some(Self::AllRoles),
        }
    }

    /// The keyspace of the resource, if it has one.
    pub fn keyspace(&self) -> Option<&str> {
        match self {
            Self::Keyspace(name) | Self::AllTables(name) | Self::Table(name, _) => Some(name),
            Self::AllKeyspaces | Self::AllRoles | Self::Role(_) => None,
        }
    }

    /// The permissions that `GRANT ALL` gives on the resource, and that its creator gets.
    pub fn applicable(&self) -> Permissions {
        use Permission::{
            Alter, Authorize, Create, Describe, Drop, Modify, Select, SelectMasked, Unmask,
        };
        let of_table = [Alter, Drop, Select, Modify, Authorize, Unmask, SelectMasked];
        match self {
            Self::AllKeyspaces | Self::Keyspace(_) | Self::AllTables(_) => {
                of_table.into_iter().chain([Create]).collect()
            }
            Self::Table(..) => of_table.into_iter().collect(),
            Self::AllRoles => [Create, Alter, Drop, Authorize, Describe].into_iter().collect(),
            Self::Role(_) => [Alter, Drop, Authorize, Describe].into_iter().collect(),
        }
    }

    /// The permissions that can be granted on the resource by name.
    pub fn grantable(&self) -> Permissions {
        match self {
            Self::AllKeyspaces => self.applicable().union(Permission::Backup.into()),
            _ => self.applicable(),
        }
    }

    /// The name in the tables of `system_auth`, such as `data/shop/carts`.
    pub fn path(&self) -> String {
        match self {
            Self::AllKeyspaces => "data".to_owned(),
            Self::Keyspace(keyspace) => format!("data/{keyspace}"),
            Self::AllTables(keyspace) => format!("data/{keyspace}/*"),
            Self::Table(keyspace, table) => format!("data/{keyspace}/{table}"),
            Self::AllRoles => "roles".to_owned(),
            Self::Role(role) => format!("roles/{role}"),
        }
    }
}

/// The name in messages and in `LIST PERMISSIONS`, such as `<table shop.carts>`.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AllKeyspaces => f.write_str("<all keyspaces>"),
            Self::Keyspace(keyspace) => write!(f, "<keyspace {keyspace}>"),
            Self::AllTables(keyspace) => write!(f, "<all tables in {keyspace}>"),
            Self::Table(keyspace, table) => write!(f, "<table {keyspace}.{table}>"),
            Self::AllRoles => f.write_str("<all roles>"),
            Self::Role(role) => write!(f, "<role {role}>"),
        }
    }
}
