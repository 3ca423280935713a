//! Errors of permission checks and of changes to roles. They are sent between nodes, so add new
//! variants at the end.

use serde::{Deserialize, Serialize};

use super::{
    GRANTS_MAX, IDENTITIES_MAX, IDENTITY_BYTES_MAX, Permission, ROLE_NAME_BYTES_MAX, ROLES_MAX,
    Resource,
};

/// Why a statement or a change of roles was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum AccessError {
    #[error("User {user} has no {permission} permission on {resource} or any of its parents")]
    NoPermission { user: String, permission: Permission, resource: Resource },
    /// No permission would allow this role to do it.
    #[error("{why}")]
    Forbidden { why: String },
    /// An anonymous client asked for something that needs a role.
    #[error("You have to be logged in and not anonymous to perform this request")]
    Anonymous,
    /// The client's role was dropped or has lost LOGIN.
    #[error("{user} is no longer permitted to log in")]
    LoginRevoked { user: String },
    #[error("this cluster is not secured: run `starling secure nodes` first")]
    NotSecured,
    #[error("{role} already exists")]
    RoleExists { role: String },
    #[error("Role {role} doesn't exist")]
    NoRole { role: String },
    /// A grant names something that does not exist.
    #[error("Resource {resource} doesn't exist")]
    NoResource { resource: Resource },
    /// The membership exists already, or would form a cycle.
    #[error("{member} is a member of {role}")]
    IsMember { member: String, role: String },
    #[error("{member} is not a member of {role}")]
    NotMember { member: String, role: String },
    #[error("a role's name must have 1 to {ROLE_NAME_BYTES_MAX} bytes and no control character")]
    InvalidName,
    #[error("a cluster has at most {ROLES_MAX} roles")]
    TooManyRoles,
    #[error("a cluster has at most {GRANTS_MAX} grants: grant on keyspaces, or through roles")]
    TooManyGrants,
    /// The members are not those that were checked for TLS.
    #[error("the members of the cluster have changed meanwhile: run the command again")]
    MembersChanged,
    /// The role lacks a permission on roles, which Cassandra reports in other words.
    #[error(
        "User {user} does not have sufficient privileges to perform the requested operation: it \
         needs {permission} on {resource}"
    )]
    NoPrivilege { user: String, permission: Permission, resource: Resource },
    /// A client tried to drop the role that it has logged in as.
    #[error("Cannot DROP primary role for current login")]
    OwnRole,
    #[error("{identity} already exists")]
    IdentityExists { identity: String },
    #[error("identity '{identity}' doesn't exist")]
    NoIdentity { identity: String },
    #[error("an identity must have 1 to {IDENTITY_BYTES_MAX} bytes and no control character")]
    InvalidIdentity,
    #[error("a cluster has at most {IDENTITIES_MAX} identities")]
    TooManyIdentities,
}

impl AccessError {
    /// Whether the client lacks a right, as opposed to having sent an invalid statement.
    pub fn is_unauthorized(&self) -> bool {
        matches!(
            self,
            Self::NoPermission { .. }
                | Self::NoPrivilege { .. }
                | Self::Forbidden { .. }
                | Self::Anonymous
                | Self::LoginRevoked { .. }
        )
    }

    /// Returns the refusal of a connection that does not know its role's current password.
    pub fn password_changed() -> Self {
        Self::forbidden(
            "the role's password has changed since this connection logged in: log in again with \
             the new password",
        )
    }

    /// Returns the refusal by a rule that no permission overrides.
    pub fn forbidden(why: &str) -> Self {
        Self::Forbidden { why: why.to_owned() }
    }
}
