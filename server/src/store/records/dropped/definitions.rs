//! Reduces the metadata from before a TRUNCATE or DROP to what a restore of its tables needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schema::access::Resource;
use schema::{ClusterMetadata, Keyspace, Schema, TableEpoch};

use super::EndedTable;

/// Removes all other tables, and the keyspaces that then have none.
pub fn retain_tables(value: &mut ClusterMetadata, kept: &BTreeSet<TableEpoch>) {
    // The commit loop calls this, so it must not copy a large schema first.
    let reduce = |(name, keyspace): (&String, &Keyspace)| {
        let tables = keyspace.tables.values().filter(|table| kept.contains(&table.table_epoch()));
        let tables: BTreeMap<_, _> =
            tables.map(|table| (table.name.clone(), table.clone())).collect();
        if tables.is_empty() {
            return None;
        }
        let strategy = keyspace.strategy.clone();
        let types = keyspace.types.clone();
        Some((name.clone(), Keyspace { name: name.clone(), strategy, tables, types, ..*keyspace }))
    };
    let keyspaces = value.schema.keyspaces.iter().filter_map(reduce).collect();
    value.schema = Arc::new(Schema { keyspaces, ..*value.schema });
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
        resources.extend(keyspace.tables.keys().map(|table| Resource::table(name, table)));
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
