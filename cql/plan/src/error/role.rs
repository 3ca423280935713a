//! Errors of the statements about roles.

use schema::access::Resource;

/// Why a statement about roles is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RoleError {
    #[error("ALTER [ROLE|USER] can't be empty")]
    EmptyAlter,
    #[error("Starling doesn't support OPTIONS of a role")]
    CustomOptions,
    /// A restriction to some data centers or networks.
    #[error(
        "{option} is not supported: a role can log in on every node and from every address, so \
         restrict access with a firewall"
    )]
    NetworkOption { option: &'static str },
    #[error(
        "Resource type {} does not support any of the requested permissions: {resource} supports {}",
        kind_of(resource),
        resource.grantable()
    )]
    Inapplicable { resource: Resource },
}

/// Cassandra's name for the kind of a resource.
fn kind_of(resource: &Resource) -> &'static str {
    match resource {
        Resource::AllRoles | Resource::Role(_) => "RoleResource",
        _ => "DataResource",
    }
}
