//! Adds the roles of a backup, as one metadata change.
//!
//! Invariant: a role that exists gains no password, right or identity, and loses none.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{AccessError, GRANTS_MAX, Role, Stage};
use crate::value::ClusterMetadata;

/// The roles of a backup, with their grants on the resources of the target cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RestoredRoles {
    /// The roles by name. They get new ids.
    pub roles: BTreeMap<String, Role>,
    /// The role of each identity.
    pub identities: BTreeMap<String, String>,
}

impl RestoredRoles {
    /// Creates the missing roles. Leaves out the grants on resources that do not exist, and the
    /// identities that are taken.
    pub(crate) fn apply(&self, next: &mut ClusterMetadata) -> Result<(), AccessError> {
        if next.access.stage == Stage::Open {
            return Err(AccessError::NotSecured);
        }
        let access = Arc::make_mut(&mut next.access);
        let mut new = self.roles.clone();
        new.retain(|name, _| !access.roles.contains_key(name));
        require_no_cycle(&new)?;
        for (name, role) in &mut new {
            role.id = access.create(name)?.id;
        }
        for (identity, role) in &self.identities {
            if new.contains_key(role) && !access.identities.contains_key(identity) {
                access.add_identity(identity, role)?;
            }
        }
        for (name, mut role) in new {
            role.member_of.retain(|granted| access.roles.contains_key(granted));
            role.grants.retain(|resource, _| access.has_resource(&next.schema, resource));
            access.roles.insert(name, role);
        }
        if access.grant_count() > GRANTS_MAX { Err(AccessError::TooManyGrants) } else { Ok(()) }
    }
}

/// No existing role becomes a member of a new one, so only the new roles could form a cycle.
fn require_no_cycle(new: &BTreeMap<String, Role>) -> Result<(), AccessError> {
    let mut left: BTreeMap<&String, &Role> = new.iter().collect();
    while !left.is_empty() {
        let before = left.clone();
        left.retain(|_, role| role.member_of.iter().any(|granted| before.contains_key(granted)));
        if left.len() == before.len() {
            return Err(AccessError::forbidden("the roles are members of each other"));
        }
    }
    Ok(())
}
