//! Syntax tree nodes for the statements about roles and permissions.

use std::fmt;

use crate::mask::MASK;
use crate::{Literal, Name, Qualified, TypeName};

/// The keywords of the permissions.
pub const PERMISSIONS: [&str; 11] = [
    "CREATE",
    "ALTER",
    "DROP",
    "SELECT",
    "MODIFY",
    "AUTHORIZE",
    "DESCRIBE",
    "EXECUTE",
    "UNMASK",
    "SELECT_MASKED",
    "BACKUP",
];

/// A statement about roles or permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoleStatement {
    /// `CREATE ROLE [IF NOT EXISTS] r [WITH …]`, or CREATE USER.
    Create(RoleDefinition),
    /// `ALTER ROLE [IF EXISTS] r [WITH …]`, or ALTER USER.
    Alter(RoleDefinition),
    /// `DROP ROLE [IF EXISTS] r`, or DROP USER. It has no options.
    Drop(RoleDefinition),
    /// `GRANT role TO member`.
    GrantRole(Membership),
    /// `REVOKE role FROM member`.
    RevokeRole(Membership),
    /// `GRANT permissions ON resource TO role`.
    Grant(Grant),
    /// `REVOKE permissions ON resource FROM role`.
    Revoke(Grant),
    /// `LIST ROLES [OF r] [NORECURSIVE]`.
    ListRoles {
        /// The role after OF.
        of: Option<Name>,
        /// Whether NORECURSIVE is absent.
        is_recursive: bool,
    },
    /// `LIST USERS`.
    ListUsers,
    /// `LIST permissions [ON resource] [OF r] [NORECURSIVE]`.
    ListPermissions {
        /// Some of [`PERMISSIONS`]; empty for ALL.
        permissions: Vec<&'static str>,
        /// The resource after ON.
        resource: Option<ResourceName>,
        /// The role after OF.
        of: Option<Name>,
        /// Whether NORECURSIVE is absent.
        is_recursive: bool,
    },
    /// `ADD IDENTITY [IF NOT EXISTS] 'identity' TO ROLE r`.
    AddIdentity {
        /// The identity in a client certificate.
        identity: String,
        /// The role that it logs in as.
        role: Name,
        /// Whether IF NOT EXISTS is present.
        if_not_exists: bool,
    },
    /// `DROP IDENTITY [IF EXISTS] 'identity'`.
    DropIdentity {
        /// The identity.
        identity: String,
        /// Whether IF EXISTS is present.
        if_exists: bool,
    },
}

impl RoleStatement {
    /// The statement's name, such as `LIST ROLES` or `GRANT`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create(role) if role.is_user => "CREATE USER",
            Self::Create(_) => "CREATE ROLE",
            Self::Alter(role) if role.is_user => "ALTER USER",
            Self::Alter(_) => "ALTER ROLE",
            Self::Drop(role) if role.is_user => "DROP USER",
            Self::Drop(_) => "DROP ROLE",
            Self::GrantRole(_) | Self::Grant(_) => "GRANT",
            Self::RevokeRole(_) | Self::Revoke(_) => "REVOKE",
            Self::ListRoles { .. } => "LIST ROLES",
            Self::ListUsers => "LIST USERS",
            Self::ListPermissions { .. } => "LIST PERMISSIONS",
            Self::AddIdentity { .. } => "ADD IDENTITY",
            Self::DropIdentity { .. } => "DROP IDENTITY",
        }
    }
}

/// What follows CREATE, ALTER or DROP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleDefinition {
    /// Whether the statement says USER. Its only options are then the password and SUPERUSER.
    pub is_user: bool,
    /// Whether IF EXISTS or IF NOT EXISTS is present.
    pub is_conditional: bool,
    /// The role.
    pub name: Name,
    /// The options.
    pub options: RoleOptions,
}

/// The options of a role. `None` means that the statement does not have one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RoleOptions {
    /// PASSWORD or HASHED PASSWORD.
    pub password: Option<Password>,
    /// LOGIN.
    pub can_login: Option<bool>,
    /// SUPERUSER.
    pub is_superuser: Option<bool>,
    /// `OPTIONS = {…}`.
    pub custom: Option<Vec<(Literal, Literal)>>,
    /// `ACCESS TO DATACENTERS {…}`; empty for ALL DATACENTERS.
    pub datacenters: Option<Vec<String>>,
    /// `ACCESS FROM CIDRS {…}`; empty for ALL CIDRS.
    pub cidrs: Option<Vec<String>>,
}

/// A password or its hash. `Debug` and `Display` show `'*****'`, so a printed statement does not
/// set the same password.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    text: String,
    is_hashed: bool,
}

impl Password {
    /// Wraps the string after PASSWORD, or after HASHED PASSWORD.
    pub fn new(text: String, is_hashed: bool) -> Self {
        Self { text, is_hashed }
    }

    /// Returns the secret text.
    pub fn reveal(&self) -> &str {
        &self.text
    }

    /// Whether the text is a hash.
    pub fn is_hashed(&self) -> bool {
        self.is_hashed
    }
}

impl fmt::Display for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

/// A role and one of its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// The role whose rights are inherited.
    pub role: Name,
    /// The role that inherits them.
    pub member: Name,
}

/// Permissions of a role on a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// Some of [`PERMISSIONS`]; empty for ALL.
    pub permissions: Vec<&'static str>,
    /// The resource after ON.
    pub resource: ResourceName,
    /// The role after TO or FROM.
    pub role: Name,
}

/// What follows ON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResourceName {
    /// `ALL KEYSPACES`.
    AllKeyspaces,
    /// `KEYSPACE k`.
    Keyspace(Name),
    /// `ALL TABLES IN KEYSPACE k`.
    AllTables(Name),
    /// `[TABLE] t`.
    Table(Qualified),
    /// `ALL ROLES`.
    AllRoles,
    /// `ROLE r`.
    Role(Name),
    /// `ALL FUNCTIONS [IN KEYSPACE k]`.
    AllFunctions(Option<Name>),
    /// `FUNCTION f(types)`.
    Function(Qualified, Vec<TypeName>),
    /// `ALL MBEANS`.
    AllMbeans,
    /// `MBEAN 'name'` or `MBEANS 'pattern'`.
    Mbeans(String),
}
