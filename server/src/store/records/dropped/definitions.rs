//! Reduces the metadata from before a TRUNCATE or DROP to what a restore of its tables needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use schema::access::Resource;
use schema::{ClusterMetadata, TableEpoch};

use super::EndedTable;

/// Removes all other tables, and the keyspaces that then have none.
pub fn retain_tables(value: &mut ClusterMetadata, kept: &BTreeSet<TableEpoch>) {
    value.schema_mut().keyspaces.retain(|_, keyspace| {
        keyspace.tables.retain(|_, table| kept.contains(&table.table_epoch()));
        !keyspace.tables.is_empty()
    });
}

/// Returns `old` with only these tables and their grants, and without secrets. It also has the
/// members of `new`, because the statement may have come after they joined.
pub(super) fn of_tables(
    old: &ClusterMetadata,
    new: &ClusterMetadata,
    tables: &[EndedTable],
) -> ClusterMetadata {
    let mut value = old.without_secrets();
    retain_tables(&mut value, &tables.iter().map(EndedTable::table_epoch).collect());
    let mut resources = BTreeSet::new();
    for (name, keyspace) in &value.schema.keyspaces {
        for table in keyspace.tables.values() {
            resources.insert(Resource::table(name, &table.name));
            resources.extend(table.views.iter().map(|view| Resource::table(name, &view.name)));
        }
        if !new.schema.keyspaces.contains_key(name) {
            resources.extend([Resource::Keyspace(name.clone()), Resource::AllTables(name.clone())]);
        }
    }
    let access = Arc::make_mut(&mut value.access);
    access.identities.clear();
    access.roles.retain(|_, role| {
        role.member_of.clear();
        role.grants.retain(|resource, _| resources.contains(resource));
        !role.grants.is_empty()
    });
    let joined = new.members.iter().filter(|member| old.member(member.host).is_none());
    value.members.extend(joined.cloned());
    value.members.sort_by_key(|member| member.host);
    value
}
