//! Tests which roles and grants a restore creates, and what it reports.

use std::sync::Arc;

use ring::register::ChangeId;
use schema::ChangeDeclined;
use schema::access::{ADMIN, Password, PasswordHash, Permission, ROLES_MAX, RoleId};
use schema::testing::{after, create_keyspace};

use super::super::restore::tests::stored;
use super::*;

fn role(member_of: &[&str], reads: &[Resource]) -> Role {
    Role {
        id: RoleId(1),
        password: Password::Hash(PasswordHash("the hash".to_owned())),
        is_superuser: false,
        can_login: true,
        member_of: member_of.iter().map(|name| (*name).to_owned()).collect(),
        grants: reads.iter().map(|it| (it.clone(), Permission::Select.into())).collect(),
    }
}

/// A secured cluster with the table `app.t`, these roles, and these identities with their roles.
fn cluster(roles: &[(&str, Role)], identities: &[(&str, &str)]) -> ClusterMetadata {
    let mut access = Access::secured();
    access.roles.extend(roles.iter().map(|(name, role)| ((*name).to_owned(), role.clone())));
    access.identities.extend(identities.iter().map(|(it, of)| ((*it).into(), (*of).into())));
    ClusterMetadata { access: Arc::new(access), ..stored() }
}

/// Adds the table `other.u`.
fn with_other(value: ClusterMetadata) -> ClusterMetadata {
    let mut table = value.schema.keyspaces["app"].tables["t"].clone();
    (table.keyspace, table.name) = ("other".to_owned(), "u".to_owned());
    let changes = [create_keyspace("other", 1), MetadataChange::RestoreTable { table }];
    let schema = after(stored(), &changes).schema;
    ClusterMetadata { schema, ..value }
}

fn restore(
    backup: &ClusterMetadata,
    target: &ClusterMetadata,
) -> Result<(ClusterMetadata, RolesReport), ChangeDeclined> {
    let (wanted, unselected) = select(backup, &Selection::default()).unwrap();
    let now = match MetadataChange::RestoreRoles(wanted.clone()).apply(target, ChangeId(9)) {
        Err(ChangeDeclined::Nothing) => target.clone(),
        now => now?,
    };
    let report = report(&wanted, &unselected, &target.access, &now);
    Ok((now, report))
}

#[test]
fn missing_roles_are_created_once_with_new_ids() {
    let mut readers = role(&[], &[Resource::table("app", "t")]);
    readers.grants.insert(Resource::Role("ann".into()), Permission::Alter.into());
    readers.grants.insert(Resource::AllKeyspaces, Permission::Backup.into());
    let backup =
        cluster(&[("ann", role(&["readers"], &[])), ("readers", readers)], &[("i", "ann")]);
    let (now, report) = restore(&backup, &cluster(&[], &[])).unwrap();
    assert_eq!(
        report,
        RolesReport { roles: vec!["ann".into(), "readers".into()], warnings: vec![] }
    );
    for (name, role) in &now.access.roles {
        assert_eq!(Role { id: RoleId(1), ..role.clone() }, backup.access.roles[name]);
    }
    assert_eq!(now.access.roles.values().map(|it| it.id).collect::<BTreeSet<_>>().len(), 3);
    assert_eq!(now.access.identities, backup.access.identities);
    let nothing = RolesReport { roles: vec![], warnings: vec![] };
    assert_eq!(restore(&backup, &now), Ok((now.clone(), nothing)));
}

#[test]
fn existing_roles_are_unchanged_and_all_that_is_left_out_is_named() {
    let roles = [
        ("ann", role(&["readers"], &[Resource::AllKeyspaces])),
        ("bob", role(&["ann"], &[Resource::table("other", "u")])),
        ("readers", role(&[], &[])),
    ];
    let backup = with_other(cluster(&roles, &[("of ann", "ann"), ("taken", "bob")]));
    let target = cluster(&[("ann", role(&[], &[]))], &[("taken", ADMIN)]);
    let (now, report) = restore(&backup, &target).unwrap();
    assert_eq!(now.access.roles["ann"], target.access.roles["ann"]);
    assert_eq!(now.access.identities, target.access.identities);
    assert!(now.access.roles["bob"].member_of.contains("ann"));
    assert!(now.access.roles["bob"].grants.is_empty());
    assert_eq!(report.roles, ["bob", "readers"]);
    let named: Vec<_> = report.warnings.iter().filter_map(|it| it.rsplit(": ").next()).collect();
    assert_eq!(named, ["ann", "<table other.u>", "of ann, taken"]);
}

#[test]
fn grants_follow_the_selection_and_reach_no_other_table() {
    let (app, system) = (Resource::Keyspace("app".into()), Resource::Keyspace("system".into()));
    let reads = [app, system, Resource::table("other", "u")];
    let backup = with_other(cluster(&[("r", role(&[], &reads))], &[]));
    for (words, granted, left_out) in [
        ([None; 3], "data/app data/system data/other/u", ""),
        ([Some("app"), None, Some("copy")], "data/copy data/system", "data/other/u"),
        ([Some("app"), Some("t"), None], "data/system data/app/t", "data/other/u"),
        ([Some("other"), Some("u"), Some("app.v")], "data/system data/app/v", "data/app"),
        ([None, None, Some("all")], "data/system data/all/t data/all/u", ""),
    ] {
        let [keyspace, table, into] = words.map(|word| word.map(str::to_owned));
        let (wanted, unselected) = select(&backup, &Selection { keyspace, table, into }).unwrap();
        let paths: Vec<_> = wanted.roles["r"].grants.keys().map(Resource::path).collect();
        assert_eq!(paths.join(" "), granted, "{words:?}");
        assert_eq!(unselected.iter().map(Resource::path).collect::<String>(), left_out);
    }
}

#[test]
fn the_largest_backup_fits_a_new_cluster_and_no_limit_is_exceeded() {
    let names: Vec<_> = (1..ROLES_MAX).map(|number| format!("r{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    // Each role is a member of the ten before it, which makes the longest possible chain.
    let nth = |at: usize| (names[at], role(&names[at.saturating_sub(10)..at], &[]));
    let roles: Vec<_> = (0..names.len()).map(nth).collect();
    let backup = cluster(&roles, &[]);
    let (now, report) = restore(&backup, &cluster(&[], &[])).unwrap();
    assert_eq!((now.access.roles.len(), report.warnings.len()), (ROLES_MAX, 0));

    let refused = |error: AccessError| Some(ChangeDeclined::Refused(error.into()));
    let one_more = cluster(&[("own", role(&[], &[]))], &[]);
    assert_eq!(restore(&backup, &one_more).err(), refused(AccessError::TooManyRoles));
    let tables: Vec<_> = (0..100).map(|it| Resource::table("system", &it.to_string())).collect();
    let more_grants = cluster(&[("r1", role(&[], &tables))], &[]);
    assert_eq!(restore(&backup, &more_grants).err(), refused(AccessError::TooManyGrants));
    assert_eq!(restore(&backup, &stored()).err(), refused(AccessError::NotSecured));
    let cycle = cluster(&[("a", role(&["b"], &[])), ("b", role(&["a"], &[]))], &[]);
    let why = AccessError::forbidden("the roles are members of each other");
    assert_eq!(restore(&cycle, &cluster(&[], &[])).err(), refused(why));
}
