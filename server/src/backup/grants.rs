//! Returns the grants that ended with a dropped table or keyspace, once it is restored.
//!
//! A grant returns only in the cluster of the backup, to the same role, and on a table that has
//! been dropped since and is restored under its own name. The table's id tells that, so it does not
//! matter who has created the table again. Each grant is an ordinary `GRANT`.
//!
//! Invariant: a returned grant reaches no existing table other than such a restored one.

use std::collections::{BTreeMap, BTreeSet};

use schema::access::{Permissions, Resource, Role, RoleChange};
use schema::{ClusterMetadata, Keyspace, MetadataChange};
use sql::Name;

use super::restore::{Restore, RestoreError};
use super::selection::Selection;

/// The number of withheld grants that a warning shows.
const SHOWN_MAX: usize = 100;

/// The grants of a backup that the restored tables lack.
#[derive(Debug, Default)]
pub(super) struct LostGrants {
    due: Grants,
    /// Those of roles whose names have another id now. They may be other people.
    withheld: Grants,
}

/// The permissions by role and resource.
type Grants = BTreeMap<(String, Resource), Permissions>;

/// The tables of a keyspace that were dropped, and are restored under their names.
struct ReturnedTables<'a> {
    names: BTreeSet<&'a str>,
    /// Whether no table of the backup is left, as after `DROP KEYSPACE`.
    are_all_gone: bool,
    /// Whether the keyspace has no other table now.
    are_alone: bool,
}

impl Restore {
    /// Executes the next `GRANT` that is due after [`Self::begin`], and returns its text.
    ///
    /// # Errors
    /// [`RestoreError`]. The grant may have been made anyway.
    pub async fn return_grant(
        &self,
        stored: &ClusterMetadata,
        selection: &Selection,
    ) -> Result<Option<String>, RestoreError> {
        let mut due = LostGrants::find(stored, selection, &self.snapshot()?.value).due;
        let Some(((role, resource), permissions)) = due.pop_first() else { return Ok(None) };
        let statement = as_cql(&role, &resource, permissions);
        let change = MetadataChange::Role(RoleChange::Grant { permissions, resource, role });
        self.propose(change, format!("the grant ({statement})")).await?;
        Ok(Some(statement))
    }
}

impl LostGrants {
    /// Compares the grants in the backup `stored` with those in the cluster `now`.
    pub(super) fn find(
        stored: &ClusterMetadata,
        selection: &Selection,
        now: &ClusterMetadata,
    ) -> Self {
        let mut lost = Self::default();
        if stored.cluster_id != now.cluster_id {
            return lost;
        }
        let returned = selection.keyspaces(stored).filter_map(|keyspace| {
            Some((keyspace.name.as_str(), ReturnedTables::of(keyspace, selection, now)?))
        });
        let returned: BTreeMap<_, _> = returned.collect();
        for (name, role) in &stored.access.roles {
            let Some(own) = now.access.roles.get(name).filter(|own| !own.is_superuser) else {
                continue;
            };
            let grants = if own.id == role.id { &mut lost.due } else { &mut lost.withheld };
            for (resource, granted) in &role.grants {
                let tables = resource.keyspace().and_then(|keyspace| returned.get(keyspace));
                let Some(tables) = tables else { continue };
                let granted = lacking(own, resource, *granted);
                for target in tables.targets_of(resource) {
                    let granted = lacking(own, &target, granted);
                    if !granted.is_empty() {
                        let sum = grants.entry((name.clone(), target)).or_default();
                        *sum = sum.union(granted);
                    }
                }
            }
        }
        lost
    }

    pub(super) fn due_statements(&self) -> Vec<String> {
        let due = self.due.iter();
        due.map(|((role, resource), granted)| as_cql(role, resource, *granted)).collect()
    }

    /// Lists the grants that only the operator can decide to return.
    pub(super) fn warning(&self) -> Option<String> {
        let mut text =
            "these grants do not return, because their roles were created again, or had \
                        their sessions ended. Execute those that should apply:"
                .to_owned();
        for ((role, resource), permissions) in self.withheld.iter().take(SHOWN_MAX) {
            text.extend(["\n  ", &as_cql(role, resource, *permissions), ";"]);
        }
        if self.withheld.len() > SHOWN_MAX {
            text.push_str("\n  and more");
        }
        (!self.withheld.is_empty()).then_some(text)
    }
}

impl<'a> ReturnedTables<'a> {
    /// Returns `None` if there is no such table.
    fn of(stored: &'a Keyspace, selection: &Selection, now: &ClusterMetadata) -> Option<Self> {
        let there = &now.schema.keyspaces.get(&stored.name)?.tables;
        let (into, renamed) = selection.target_of(&stored.name);
        let (mut names, mut are_all_gone) = (BTreeSet::new(), true);
        for (name, table) in &stored.tables {
            let Some(own) = there.get(name) else { continue };
            let is_selected = selection.table.as_ref().is_none_or(|selected| selected == name);
            let keeps_name = into == stored.name && renamed.is_none_or(|renamed| renamed == name);
            if own.id == table.id {
                are_all_gone = false;
            } else if is_selected && keeps_name {
                names.insert(name.as_str());
            }
        }
        let are_alone = names.len() == there.len();
        (!names.is_empty()).then_some(Self { names, are_all_gone, are_alone })
    }

    /// Returns the resources on which a grant on `resource` returns.
    fn targets_of(&self, resource: &Resource) -> Vec<Resource> {
        match resource {
            Resource::Table(_, name) if self.names.contains(name.as_str()) => {
                vec![resource.clone()]
            }
            Resource::Keyspace(_) | Resource::AllTables(_)
                if self.are_all_gone && self.are_alone =>
            {
                vec![resource.clone()]
            }
            Resource::Keyspace(keyspace) | Resource::AllTables(keyspace) if self.are_all_gone => {
                self.names.iter().map(|name| Resource::table(keyspace, name)).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Returns those of `permissions` that apply to `resource`, and that `role` itself lacks there.
fn lacking(role: &Role, resource: &Resource, permissions: Permissions) -> Permissions {
    let held = role.grants.get(resource).copied().unwrap_or_default();
    permissions.intersection(resource.applicable()).without(held)
}

fn as_cql(role: &str, resource: &Resource, permissions: Permissions) -> String {
    let keyspace = Name::new(resource.keyspace().unwrap_or_default());
    let on = match resource {
        Resource::Table(_, table) => format!("TABLE {keyspace}.{}", Name::new(table)),
        Resource::AllTables(_) => format!("ALL TABLES IN KEYSPACE {keyspace}"),
        _ => format!("KEYSPACE {keyspace}"),
    };
    format!("GRANT {permissions} ON {on} TO {}", Name::new(role))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use schema::Table;
    use schema::access::{Access, Permission, RoleOptions};
    use schema::testing::{after, create_keyspace};
    use uuid::Uuid;

    use super::super::restore::tests::stored;
    use super::*;

    const ON_KEYSPACE: &str = "GRANT MODIFY ON KEYSPACE app TO \"Bob's\"";
    const ON_TABLE: &str = "GRANT SELECT ON TABLE app.t TO ann";

    fn create_role(name: &str) -> MetadataChange {
        let (name, options) = (name.to_owned(), RoleOptions::default());
        MetadataChange::Role(RoleChange::Create { name, options, if_not_exists: false })
    }

    fn grant(permission: Permission, resource: Resource, role: &str) -> MetadataChange {
        let (permissions, role) = (permission.into(), role.to_owned());
        MetadataChange::Role(RoleChange::Grant { permissions, resource, role })
    }

    fn create(name: &str) -> MetadataChange {
        let table = stored().schema.keyspaces["app"].tables["t"].clone();
        MetadataChange::RestoreTable { table: Table { name: name.to_owned(), ..table } }
    }

    fn drop_table(name: &str) -> MetadataChange {
        let (keyspace, name) = ("app".to_owned(), name.to_owned());
        MetadataChange::DropTable { keyspace, name, if_exists: false }
    }

    /// Has the tables `t` and `u`, the two grants above, and one of the superuser.
    fn backup() -> ClusterMetadata {
        let secured = ClusterMetadata { access: Arc::new(Access::secured()), ..stored() };
        let changes = [
            create("u"),
            create_role("ann"),
            create_role("Bob's"),
            grant(Permission::Select, Resource::table("app", "t"), "ann"),
            grant(Permission::Select, Resource::table("app", "t"), "admin"),
            grant(Permission::Modify, Resource::Keyspace("app".to_owned()), "Bob's"),
        ];
        after(secured, &changes)
    }

    /// The cluster after `DROP KEYSPACE`, with these tables in a new keyspace.
    fn recreated(tables: &[&str]) -> ClusterMetadata {
        let drop = MetadataChange::DropKeyspace { name: "app".to_owned(), if_exists: false };
        let mut changes = vec![drop, create_keyspace("app", 1)];
        changes.extend(tables.iter().copied().map(create));
        after(backup(), &changes)
    }

    fn due(now: &ClusterMetadata, table: Option<&str>, into: Option<&str>) -> Vec<String> {
        let [keyspace, table, into] = [Some("app"), table, into].map(|word| word.map(String::from));
        LostGrants::find(&backup(), &Selection { keyspace, table, into }, now).due_statements()
    }

    #[test]
    fn a_grant_returns_on_a_dropped_table_that_is_restored_under_its_name() {
        let now = after(backup(), &[drop_table("t"), create("t"), create("copy")]);
        assert_eq!(due(&now, None, None), [ON_TABLE]);
        assert_eq!(due(&now, Some("t"), Some("app.t")), [ON_TABLE]);
        for (table, into) in [("u", None), ("t", Some("app.copy")), ("t", Some("other"))] {
            assert_eq!(due(&now, Some(table), into), [""; 0], "{table} into {into:?}");
        }
        let elsewhere = ClusterMetadata { cluster_id: Uuid::from_u128(4711), ..now.clone() };
        assert_eq!(due(&elsewhere, None, None), [""; 0]);
        let granted = after(now, &[grant(Permission::Select, Resource::table("app", "t"), "ann")]);
        assert_eq!(due(&granted, None, None), [""; 0]);
    }

    #[test]
    fn a_revoked_grant_stays_revoked_unless_its_resource_was_dropped() {
        let mut revoked = backup();
        for role in Arc::make_mut(&mut revoked.access).roles.values_mut() {
            role.grants.clear();
        }
        assert_eq!(due(&revoked, None, None), [""; 0]);
        assert_eq!(due(&after(revoked, &[drop_table("u"), create("u")]), None, None), [""; 0]);
    }

    #[test]
    fn a_grant_on_a_dropped_keyspace_reaches_only_restored_tables() {
        assert_eq!(due(&recreated(&["t", "u"]), None, None), [ON_KEYSPACE, ON_TABLE]);
        assert_eq!(due(&recreated(&["t"]), Some("t"), None), [ON_KEYSPACE, ON_TABLE]);
        let narrowed = "GRANT MODIFY ON TABLE app.t TO \"Bob's\"";
        for other in ["u", "secrets"] {
            assert_eq!(due(&recreated(&["t", other]), Some("t"), None), [narrowed, ON_TABLE]);
        }
    }

    #[test]
    fn a_new_role_with_an_old_name_gets_no_grant() {
        let drop = RoleChange::Drop { name: "ann".to_owned(), if_exists: false };
        let now = after(recreated(&["t", "u"]), &[MetadataChange::Role(drop), create_role("ann")]);
        assert_eq!(due(&now, None, None), [ON_KEYSPACE]);
        let warning = LostGrants::find(&backup(), &Selection::default(), &now).warning().unwrap();
        assert!(warning.ends_with(&format!("apply:\n  {ON_TABLE};")), "{warning}");
    }
}
