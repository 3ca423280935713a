//! Tests of roles and grants: their rules, their limits and their stored form.

use proptest::prelude::*;
use proptest::sample::select;
use ring::register::ChangeId;

use super::*;
use crate::testing::{after, before_upgrade, create_table, drop_table, formed, golden, keyspace};
use crate::{ChangeDeclined, ClusterMetadata, MetadataChange};

const NAMES: [&str; 4] = [ADMIN, "a", "b", "c"];

fn secured() -> ClusterMetadata {
    ClusterMetadata { access: Access::secured().into(), ..formed() }
}

fn actor(value: &ClusterMetadata, name: &str) -> Actor {
    Actor::Role { id: value.access.roles[name].id, name: name.into() }
}

fn apply(
    value: &ClusterMetadata,
    actor: &Actor,
    change: MetadataChange,
) -> Result<ClusterMetadata, ChangeDeclined> {
    change.on_behalf_of(actor, &value.access).apply(value, ChangeId(value.epoch.into()))
}

fn refusal(error: AccessError) -> Result<ClusterMetadata, ChangeDeclined> {
    Err(ChangeDeclined::Refused(error.into()))
}

fn create(name: &str) -> MetadataChange {
    let options = RoleOptions { can_login: Some(true), ..RoleOptions::default() };
    MetadataChange::Role(RoleChange::Create { name: name.into(), options, if_not_exists: false })
}

fn alter(name: &str, options: RoleOptions) -> MetadataChange {
    MetadataChange::Role(RoleChange::Alter { name: name.into(), options, if_exists: false })
}

fn drop_role(name: &str) -> MetadataChange {
    MetadataChange::Role(RoleChange::Drop { name: name.into(), if_exists: false })
}

fn grant(permission: Permission, resource: Resource, role: &str) -> MetadataChange {
    let (permissions, role) = (permission.into(), role.into());
    MetadataChange::Role(RoleChange::Grant { permissions, resource, role })
}

fn revoke(permission: Permission, resource: Resource, role: &str) -> MetadataChange {
    let (permissions, role) = (permission.into(), role.into());
    MetadataChange::Role(RoleChange::Revoke { permissions, resource, role })
}

fn grant_role(role: &str, member: &str) -> MetadataChange {
    MetadataChange::Role(RoleChange::GrantRole { role: role.into(), member: member.into() })
}

fn create_keyspace(name: &str, if_not_exists: bool) -> MetadataChange {
    let keyspace = keyspace(name, ring::Strategy::Simple { replication_factor: 3 });
    MetadataChange::CreateKeyspace { keyspace, if_not_exists }
}

fn drop_keyspace(name: &str) -> MetadataChange {
    MetadataChange::DropKeyspace { name: name.into(), if_exists: false }
}

#[test]
fn a_creator_gets_all_permissions_and_a_drop_removes_them() {
    let may_create = |role| grant(Permission::Create, Resource::AllKeyspaces, role);
    let start = after(secured(), &[create("a"), create("b"), may_create("a"), may_create("b")]);
    let (a, b) = (actor(&start, "a"), actor(&start, "b"));
    // A user's keyspace may have a name like that of a system keyspace.
    for name in ["app", "system_like"] {
        let value = apply(&start, &a, create_keyspace(name, false)).unwrap();
        let resource = Resource::Keyspace(name.into());
        assert_eq!(value.access.roles["a"].grants[&resource], resource.applicable());
        assert_eq!(apply(&value, &b, create_keyspace(name, true)), Err(ChangeDeclined::Nothing));
        assert_eq!(apply(&value, &a, drop_keyspace(name)).unwrap().access, start.access);
    }
}

#[test]
fn the_register_checks_the_rights_that_the_actor_has_now() {
    let on_all = |change: fn(_, _, &str) -> _| change(Permission::Create, Resource::AllRoles, "a");
    let allowed = after(secured(), &[create("a"), on_all(grant)]);
    let a = actor(&allowed, "a");
    assert!(apply(&allowed, &a, create("b")).is_ok());

    let revoked = after(allowed.clone(), &[on_all(revoke)]);
    let (user, permission, resource) = ("a".to_owned(), Permission::Create, Resource::AllRoles);
    let lacks = AccessError::NoPrivilege { user, permission, resource };
    assert_eq!(apply(&revoked, &a, create("b")), refusal(lacks));

    let no_login = alter("a", RoleOptions { can_login: Some(false), ..RoleOptions::default() });
    for changes in [vec![no_login], vec![drop_role("a"), create("a"), on_all(grant)]] {
        let gone = AccessError::LoginRevoked { user: "a".into() };
        assert_eq!(apply(&after(allowed.clone(), &changes), &a, create("b")), refusal(gone));
    }
    let anonymous = apply(&allowed, &Actor::Anonymous, create_keyspace("app", false));
    assert_eq!(anonymous, refusal(AccessError::Anonymous));
    let reset = MetadataChange::Secure(SecureStep::ResetAdmin);
    let forbidden = AccessError::forbidden("no statement can make this change");
    assert_eq!(apply(&allowed, &actor(&allowed, ADMIN), reset), refusal(forbidden));
}

#[test]
fn a_replaced_password_changes_no_role() {
    let hash = |text: &str| PasswordHash(text.to_owned());
    let options = |text| RoleOptions { password: Some(hash(text)), ..RoleOptions::default() };
    let leaked = after(secured(), &[create("a"), alter("a", options("leaked"))]);
    let take_over = MetadataChange::WithProof {
        actor: actor(&leaked, "a"),
        proof: Proof::Password(Password::Hash(hash("leaked"))),
        change: RoleChange::Alter { name: "a".into(), options: options("own"), if_exists: false },
    };
    let taken = take_over.apply(&leaked, ChangeId(77)).unwrap();
    assert_eq!(taken.access.roles["a"].password, Password::Hash(hash("own")));
    let replaced = after(leaked, &[alter("a", options("new"))]);
    let refused = take_over.apply(&replaced, ChangeId(77));
    assert!(format!("{refused:?}").contains("password has changed"), "{refused:?}");
}

#[test]
fn ending_sessions_revokes_only_earlier_logins_of_the_role() {
    let before = after(secured(), &[create("a")]);
    for (step, ended, other) in [
        (SecureStep::ResetAdmin, ADMIN, "a"),
        (SecureStep::EndSessions { role: "a".into() }, "a", ADMIN),
    ] {
        let value = after(before.clone(), &[MetadataChange::Secure(step)]);
        let is_valid = |actor| Rights::of(&value.access, &actor).is_ok();
        assert!(!is_valid(actor(&before, ended)));
        assert!(is_valid(actor(&value, ended)) && is_valid(actor(&before, other)));
    }
}

#[test]
fn an_open_cluster_sends_the_changes_that_earlier_releases_know() {
    let change = create_keyspace("app", false);
    assert_eq!(change.clone().on_behalf_of(&Actor::Anonymous, &Access::default()), change);
    assert_eq!(apply(&formed(), &Actor::Anonymous, create("a")), refusal(AccessError::NotSecured));
}

#[test]
fn roles_and_grants_are_limited_and_so_is_their_size() {
    let name = |number: usize| format!("{number:0ROLE_NAME_BYTES_MAX$}");
    let mut access = Access::secured();
    for number in 1..ROLES_MAX {
        let role = access.role_or_new(&name(number));
        role.password = Password::Hash(PasswordHash("h".repeat(100)));
    }
    for (number, role) in access.roles.values_mut().enumerate() {
        let others =
            (0..GRANTS_MAX / ROLES_MAX).map(|at| name(1 + (number + at) % (ROLES_MAX - 1)));
        role.grants.extend(others.map(|other| (Resource::Role(other), Permission::Drop.into())));
    }
    let full = ClusterMetadata { access: access.into(), ..formed() };
    let admin = actor(&full, ADMIN);
    assert_eq!(apply(&full, &admin, create("more")), refusal(AccessError::TooManyRoles));
    for more in
        [grant(Permission::Select, Resource::AllKeyspaces, ADMIN), grant_role(&name(1), ADMIN)]
    {
        assert_eq!(apply(&full, &admin, more), refusal(AccessError::TooManyGrants));
    }
    assert!(apply(&full, &admin, create_keyspace("app", false)).is_ok(), "a superuser can work");
    assert!(apply(&full, &admin, drop_role(&name(1))).is_ok());
    assert!(full.encode().len() < 3 << 20, "{}", full.encode().len());
    for invalid in [String::new(), name(1) + "x", "a\nb".to_owned()] {
        assert_eq!(apply(&secured(), &admin, create(&invalid)), refusal(AccessError::InvalidName));
    }
}

#[test]
fn format_5_is_stable() {
    let password = Some(PasswordHash("$argon2id$hash".to_owned()));
    let mut changes = vec![create_keyspace("app", false), create_table(false)];
    changes.extend([create("a"), create("b"), create("c"), grant_role("b", "a")]);
    changes.push(alter("a", RoleOptions { password, ..RoleOptions::default() }));
    let each = Permission::ALL.into_iter().take(10).zip(resources().into_iter().cycle());
    changes.extend(each.map(|(permission, resource)| grant(permission, resource, "b")));
    let value = after(before_upgrade(secured()), &changes);
    let golden = golden(include_str!("../../golden/metadata-5.hex"));
    assert_eq!(value.encode(), golden, "a format change needs a new version byte");
    assert_eq!(ClusterMetadata::decode(&golden), Ok(value));
}

#[test]
fn format_8_is_stable_and_is_written_only_while_there_are_identities() {
    let fifth = golden(include_str!("../../golden/metadata-5.hex"));
    let mut value = ClusterMetadata::decode(&fifth).unwrap();
    let identities = ["a", "b"].map(|role| (format!("spiffe://x/{role}"), role.to_owned()));
    std::sync::Arc::make_mut(&mut value.access).identities = identities.into();
    let golden = golden(include_str!("../../golden/metadata-8.hex"));
    assert_eq!(value.encode(), golden, "a format change needs a new version byte");
    assert_eq!(ClusterMetadata::decode(&golden).as_ref(), Ok(&value));
    let as_session_of = |identity: &str| {
        let options =
            RoleOptions { password: Some(PasswordHash("new".into())), ..RoleOptions::default() };
        let change = RoleChange::Alter { name: "a".into(), options, if_exists: false };
        let (actor, proof) = (actor(&value, "a"), Proof::Identity(identity.to_owned()));
        MetadataChange::WithProof { actor, proof, change }.apply(&value, ChangeId(1))
    };
    assert!(as_session_of("spiffe://x/a").is_ok());
    assert!(as_session_of("spiffe://x/b").is_err() && as_session_of("dropped").is_err());
    assert_eq!(after(value, &[drop_role("a"), drop_role("b")]).encode()[0], 5);
}

#[test]
fn identities_are_limited_and_a_reset_removes_those_of_admin() {
    let add = |identity: String| {
        let role = ADMIN.to_owned();
        MetadataChange::Role(RoleChange::AddIdentity { identity, role, if_not_exists: false })
    };
    let mut full = secured();
    let admin = actor(&full, ADMIN);
    for invalid in [String::new(), "x".repeat(IDENTITY_BYTES_MAX + 1), "a\nb".to_owned()] {
        assert_eq!(apply(&full, &admin, add(invalid)), refusal(AccessError::InvalidIdentity));
    }
    let identities = (0..IDENTITIES_MAX).map(|number| (number.to_string(), ADMIN.to_owned()));
    std::sync::Arc::make_mut(&mut full.access).identities = identities.collect();
    assert_eq!(apply(&full, &admin, add("x".into())), refusal(AccessError::TooManyIdentities));
    let reset = after(full, &[MetadataChange::Secure(SecureStep::ResetAdmin)]);
    assert!(reset.access.identities.is_empty());
}

#[test]
fn format_10_is_written_only_while_a_role_may_take_backups() {
    let backup =
        |change: fn(_, _, &str) -> _| change(Permission::Backup, Resource::AllKeyspaces, "a");
    let value = after(before_upgrade(secured()), &[create("a"), backup(grant)]);
    let bytes = value.encode();
    assert_eq!((bytes[0], ClusterMetadata::decode(&bytes)), (10, Ok(value.clone())));
    assert_eq!(postcard::to_stdvec(&Permissions::from(Permission::Backup)).unwrap(), [0x80, 8]);
    let ninth = golden(include_str!("../../golden/metadata-9.hex"));
    let tenth = ClusterMetadata::decode(&[&[10], &ninth[1..]].concat()).unwrap();
    assert_eq!(tenth.encode(), ninth, "format 10 has the fields of format 9");
    assert_eq!(after(value, &[backup(revoke)]).encode()[0], 5);
}

fn resources() -> Vec<Resource> {
    let app = || "app".to_owned();
    let data = [Resource::Keyspace(app()), Resource::AllTables(app()), Resource::table("app", "t")];
    let all = [Resource::AllKeyspaces, Resource::AllRoles];
    all.into_iter().chain(data).chain(NAMES.map(|name| Resource::Role(name.into()))).collect()
}

fn any_name() -> impl Strategy<Value = &'static str> {
    select(NAMES.to_vec())
}

fn any_change() -> impl Strategy<Value = MetadataChange> {
    let name = any_name;
    let granted = || (select(Permission::ALL[..7].to_vec()), select(resources()), name());
    let schema = [create_keyspace("app", true), create_table(true), drop_table(true)];
    let flags = any::<(Option<bool>, Option<bool>)>();
    prop_oneof![
        4 => name().prop_map(create),
        1 => name().prop_map(drop_role),
        1 => (name(), flags).prop_map(|(name, (is_superuser, can_login))| {
            alter(name, RoleOptions { password: None, is_superuser, can_login })
        }),
        4 => (name(), name()).prop_map(|(role, member)| grant_role(role, member)),
        1 => (name(), name()).prop_map(|(role, member)| {
            let (role, member) = (role.into(), member.into());
            MetadataChange::Role(RoleChange::RevokeRole { role, member })
        }),
        10 => granted().prop_map(|(permission, on, role)| grant(permission, on, role)),
        2 => granted().prop_map(|(permission, on, role)| revoke(permission, on, role)),
        4 => select(schema.to_vec()),
        1 => Just(drop_keyspace("app")),
    ]
}

/// The definition of a right, by recursion over roles and resources. It fails on a cycle.
fn has_right(access: &Access, name: &str, wanted: (Permission, &Resource), depth: usize) -> bool {
    assert!(depth < NAMES.len(), "the roles form a cycle");
    let role = &access.roles[name];
    let mut above = std::iter::successors(Some(wanted.1.clone()), Resource::parent);
    let inherited = role.member_of.iter().filter(|it| has_right(access, it, wanted, depth + 1));
    inherited.count() > 0
        || role.is_superuser
        || above.any(|it| role.grants.get(&it).is_some_and(|held| held.contains(wanted.0)))
}

fn check_rights(value: &ClusterMetadata) {
    let (access, all) = (&value.access, RightsByRole::new(value.access.clone()));
    for (name, role) in &access.roles {
        for (resource, held) in &role.grants {
            assert!(access.has_resource(&value.schema, resource) && !held.is_empty());
        }
        let (actor, resources) = (actor(value, name), resources());
        assert_eq!(all.of(&actor).cloned(), Rights::of(access, &actor));
        assert_eq!(all.of(&actor).is_ok(), role.can_login);
        for wanted in resources.iter().flat_map(|it| Permission::ALL.map(|what| (what, it))) {
            let expected = has_right(access, name, wanted, 0);
            assert!(all.of(&actor).ok().is_none_or(|it| it.has(wanted.0, wanted.1) == expected));
        }
    }
}

fn superusers(access: &Access) -> Vec<&String> {
    access.roles.keys().filter(|name| access.is_superuser(name)).collect()
}

proptest! {
    #[test]
    fn any_changes_keep_the_invariants(
        steps in prop::collection::vec((prop_oneof![Just(ADMIN), any_name()], any_change()), 60),
    ) {
        let mut value = secured();
        let mut ids = BTreeSet::from([value.access.roles[ADMIN].id]);
        for (name, change) in steps {
            if !value.access.roles.contains_key(name) {
                continue;
            }
            let Ok(next) = apply(&value, &actor(&value, name), change) else { continue };
            let is_new = |(name, _): &(&String, &Role)| !value.access.roles.contains_key(*name);
            for (_, role) in next.access.roles.iter().filter(is_new) {
                prop_assert!(ids.insert(role.id), "an id is reused");
            }
            if !value.access.is_superuser(name) {
                prop_assert_eq!(superusers(&next.access), superusers(&value.access));
            }
            check_rights(&next);
            value = next;
        }
        prop_assert_eq!(ClusterMetadata::decode(&value.encode()), Ok(value));
    }
}
