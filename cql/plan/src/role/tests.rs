//! Runs statements as several roles. The expected answers are those of Cassandra 5.0, except where
//! `DIFFERENCES.md` says otherwise.

use std::sync::Arc;

use ring::register::ChangeId;
use schema::access::{Actor, PasswordHash, Permission, Rights, RoleChange, SecureStep};
use schema::{ChangeDeclined, ChangeError, MetadataChange, Snapshot};

use crate::fixture::{Fixture, shown};
use crate::{Plan, PlanError, bind_batch};

/// A cluster in the stage `nodes`, with the role `admin`.
fn secured() -> Fixture {
    let mut fixture = Fixture::new();
    let members = fixture.snapshot.value.members.iter().map(|member| member.host).collect();
    fixture.change(&MetadataChange::Secure(SecureStep::Nodes { members }));
    fixture
}

impl Fixture {
    fn act_as(&mut self, name: &str) -> Actor {
        let access = &self.snapshot.value.access;
        let role = access.roles.get(name);
        let actor =
            role.map_or(Actor::Anonymous, |it| Actor::Role { id: it.id, name: name.into() });
        self.rights = Rights::of(access, &actor).unwrap();
        actor
    }

    /// Executes a statement, and returns its rows, its warning, `ok` or its error.
    fn answer(&mut self, role: &str, text: &str) -> String {
        let actor = self.act_as(role);
        let (change, warnings) = match self.plan(text) {
            Err(error) => return format!("{:?}: {error}", error.kind()),
            Ok(Plan::Rows(rows)) => {
                return shown(&rows.columns, |out| rows.write(out)).texts().join("; ");
            }
            Ok(Plan::Warning(warning)) => return warning,
            Ok(Plan::Schema(plan)) => (plan.change, Vec::new()),
            Ok(Plan::Role(mut plan)) => {
                if let RoleChange::Create { options, .. } = &mut plan.change {
                    options.password = plan.password.map(|_| PasswordHash("hash".to_owned()));
                }
                (MetadataChange::Role(plan.change), plan.warnings)
            }
            Ok(_) => return "ok".to_owned(),
        };
        let value = &self.snapshot.value;
        match change.on_behalf_of(&actor, &value.access).apply(value, ChangeId(value.epoch.into()))
        {
            Ok(next) => self.snapshot = Snapshot::new(next).unwrap(),
            Err(ChangeDeclined::Nothing) => {}
            Err(ChangeDeclined::Refused(ChangeError::Access(error))) => {
                assert!(!error.is_unauthorized(), "the planner has let {text} pass: {error}");
                return format!("Invalid: {error}");
            }
            Err(other) => panic!("{text}: {other:?}"),
        }
        warnings.into_iter().next().unwrap_or_else(|| "ok".to_owned())
    }
}

#[test]
fn statements_are_answered_as_recorded() {
    let (mut fixture, mut role) = (secured(), "admin");
    let mut steps: Vec<(&str, &str, Vec<&str>)> = Vec::new();
    for line in include_str!("answers.txt").lines().filter(|line| !line.is_empty()) {
        match (line.strip_prefix('@'), line.strip_prefix("  ")) {
            (Some(name), _) => role = name,
            (_, Some(answer)) => steps.last_mut().unwrap().2.push(answer),
            _ => steps.push((role, line, Vec::new())),
        }
    }
    let mut wrong = Vec::new();
    for (role, text, lines) in steps {
        let expected = if lines.is_empty() { "ok".to_owned() } else { lines.join("; ") };
        let answer = fixture.answer(role, text);
        let is_right = match expected.strip_suffix('…') {
            Some(start) => answer.starts_with(start),
            None => answer == expected,
        };
        wrong.extend((!is_right).then(|| format!("{role}: {text}\n  {answer}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn lists_have_the_columns_of_cassandra() {
    let mut fixture = secured();
    fixture.answer("admin", "CREATE ROLE r");
    for (text, columns) in [
        (
            "LIST ROLES",
            "role text, super boolean, login boolean, options map<text, text>, datacenters text",
        ),
        ("LIST USERS", "name text, super boolean, datacenters text"),
        ("LIST ALL", "role text, username text, resource text, permission text"),
    ] {
        fixture.act_as("admin");
        let Ok(Plan::Rows(rows)) = fixture.plan(text) else { panic!("{text}") };
        let specs = shown(&rows.columns, |_| {}).columns;
        let specs: Vec<_> = specs.iter().map(|(name, kind)| format!("{name} {kind}")).collect();
        assert_eq!(specs.join(", "), columns);
    }
}

#[test]
fn a_batch_request_needs_the_permissions_of_all_its_statements() {
    let mut fixture = secured();
    fixture.answer("admin", "CREATE USER u");
    fixture.answer("admin", "GRANT MODIFY ON t TO u");
    fixture.act_as("u");
    let statements = ["INSERT INTO t (k) VALUES (1)", "DELETE FROM bags WHERE k = 1"]
        .map(|text| (Arc::new(fixture.prepare(text).unwrap()), wire::Values::default()));
    let bind =
        |count| bind_batch(wire::BatchKind::Logged, &statements[..count], &fixture.request());
    assert!(matches!(bind(1), Ok(Plan::Write(_))));
    assert!(matches!(bind(2), Err(PlanError::Access(_))));
}

#[test]
fn a_condition_needs_select_and_modify() {
    let update = "UPDATE t SET w = 1 WHERE k = 1 IF v = 'x'";
    let batch = format!("BEGIN BATCH {update}; APPLY BATCH");
    for (granted, lacking) in [("MODIFY", "SELECT"), ("SELECT", "MODIFY")] {
        for text in [update, &batch, "INSERT INTO t (k) VALUES (1) IF NOT EXISTS"] {
            let mut fixture = secured();
            fixture.answer("admin", "CREATE USER u");
            fixture.answer("admin", &format!("GRANT {granted} ON t TO u"));
            let refusal = fixture.answer("u", text);
            assert!(refusal.starts_with("Unauthorized") && refusal.contains(lacking), "{refusal}");
            fixture.answer("admin", &format!("GRANT {lacking} ON t TO u"));
            assert_eq!(fixture.answer("u", text), "ok");
        }
    }
}

#[test]
fn size_estimates_cover_only_readable_tables() {
    let mut fixture = secured();
    fixture.answer("admin", "CREATE USER u");
    fixture.answer("admin", "GRANT SELECT ON bags TO u");
    fixture.act_as("u");
    let Ok(Plan::Node(query)) = fixture.plan("SELECT * FROM system.size_estimates") else {
        panic!()
    };
    let tables = query.selected_tables(&fixture.snapshot);
    assert_eq!(tables.iter().map(|table| &*table.name).collect::<Vec<_>>(), ["bags"]);
}

#[test]
fn an_open_cluster_has_no_roles() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.answer("", "DROP ROLE IF EXISTS r"), "ok");
    let refusal = fixture.answer("", "GRANT a TO b");
    assert!(refusal.starts_with("Invalid: GRANT") && refusal.contains("docs/security.md"));
    let refusal = fixture.answer("", "ALTER KEYSPACE system_auth WITH durable_writes = true");
    assert_eq!(refusal, "Unauthorized: system_auth keyspace is not user-modifiable.");
}

#[test]
fn only_a_superuser_hands_out_the_backup_permission() {
    let mut fixture = secured();
    let grant = "GRANT BACKUP ON ALL KEYSPACES TO b";
    let revoke_all = "REVOKE ALL ON ALL KEYSPACES FROM b";
    let (grants, manages) = ("Only superusers can grant or revoke BACKUP", "can manage a role");
    for (role, text, answer) in [
        ("admin", "CREATE USER a", "ok"),
        ("admin", "CREATE USER b", "ok"),
        ("admin", "GRANT ALL ON ALL KEYSPACES TO a", "ok"),
        ("admin", "GRANT ALL ON ALL ROLES TO a", "ok"),
        ("admin", "LIST BACKUP", "ok"),
        ("admin", "GRANT BACKUP ON KEYSPACE app TO b", "does not support"),
        ("a", grant, grants),
        ("a", revoke_all, "SELECT_MASKED on <all keyspaces>"),
        ("admin", grant, "ok"),
        ("admin", "LIST ALL OF b", "<all keyspaces> | BACKUP"),
        ("a", "GRANT b TO a", manages),
        ("a", "ALTER ROLE b WITH PASSWORD = 'x'", manages),
        ("a", "ADD IDENTITY 'spiffe://x' TO ROLE b", manages),
        ("a", revoke_all, grants),
        ("b", "ALTER ROLE b WITH PASSWORD = 'x'", "ok"),
        ("admin", revoke_all, "was not granted"),
        ("admin", "LIST BACKUP", "ok"),
    ] {
        let found = fixture.answer(role, text);
        let is_right = if answer == "ok" { found == answer } else { found.contains(answer) };
        assert!(is_right, "{role}: {text}: {found}");
    }
}

#[test]
fn the_parser_knows_every_permission() {
    assert_eq!(Permission::ALL.map(Permission::name), sql::PERMISSIONS);
}

#[test]
fn a_view_has_the_permissions_of_its_table() {
    let mut fixture = secured();
    let create = "CREATE MATERIALIZED VIEW IF NOT EXISTS by_v AS SELECT * FROM t \
                  WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)";
    fixture.define(create);
    assert_eq!(fixture.answer("admin", "CREATE ROLE a WITH LOGIN = true AND PASSWORD = 'p'"), "ok");
    assert!(fixture.answer("admin", "GRANT SELECT ON by_v TO a").ends_with("use app.t instead"));
    for (text, permission) in [
        (create, "ALTER"),
        ("SELECT * FROM by_v", "SELECT"),
        ("ALTER MATERIALIZED VIEW by_v WITH comment = 'a'", "ALTER"),
        ("DROP MATERIALIZED VIEW by_v", "ALTER"),
    ] {
        let refused = fixture.answer("a", text);
        assert!(
            refused.contains(&format!("{permission} permission on <table app.t>")),
            "{refused}"
        );
        assert_eq!(fixture.answer("admin", &format!("GRANT {permission} ON t TO a")), "ok");
        assert_eq!(fixture.answer("a", text), "ok");
        assert_eq!(fixture.answer("admin", &format!("REVOKE {permission} ON t FROM a")), "ok");
    }
}
