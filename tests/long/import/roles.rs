//! The roles and grants that `starling import --roles` creates, keeps and leaves out.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::Result;
use harness::{Client, Cluster};

use super::schema::import;

const ROLES: [&str; 15] = [
    "CREATE ROLE readers",
    "CREATE ROLE \"Alice Smith\" WITH LOGIN = true AND PASSWORD = 'alice'",
    "CREATE ROLE boss WITH LOGIN = true AND SUPERUSER = true AND PASSWORD = 'boss'",
    "CREATE ROLE remote WITH LOGIN = true AND PASSWORD = 'remote'",
    "CREATE ROLE admin",
    "CREATE ROLE staff",
    "GRANT readers TO \"Alice Smith\"",
    "GRANT admin TO \"Alice Smith\"",
    "GRANT staff TO \"Alice Smith\"",
    "GRANT SELECT ON TABLE shop.users TO readers",
    "GRANT SELECT ON TABLE system.size_estimates TO readers",
    "GRANT SELECT ON TABLE system.compaction_history TO readers",
    "GRANT EXECUTE ON ALL FUNCTIONS TO readers",
    "ADD IDENTITY 'spiffe://shop/boss' TO ROLE boss",
    // `ACCESS TO DATACENTERS` stores this row, but needs another authorizer.
    "INSERT INTO system_auth.network_permissions (role, dcs) VALUES ('remote', {'datacenter1'})",
];

/// Imports roles from Cassandra, which has the keyspace `shop`. `options` select that keyspace.
pub(super) fn check_cassandra(source: &mut Client, cluster: &Cluster, options: &str) -> Result<()> {
    ROLES.iter().try_for_each(|statement| source.run(statement))?;
    cluster.define(&["CREATE ROLE staff", "GRANT MODIFY ON KEYSPACE shop TO staff"])?;
    let mut target = cluster.nodes()[0].client()?;
    let left_out = [
        "role cassandra is left out: it has Cassandra's default password",
        "role admin is left out: the target keeps its own role",
        "the membership of \"Alice Smith\" in staff is left out",
        "role remote gets LOGIN = false: Starling cannot restrict it to data centers",
        "the grants of readers on resources that the target lacks are left out: functions",
        "SELECT of readers on TABLE system.compaction_history is left out",
    ];
    let options = format!("{options} --roles --schema-only");
    let dry_run = options.replace("--schema-only", "--dry-run");
    import(cluster, &dry_run, 0, &[&left_out[..], &["HASHED PASSWORD = '*****'"]].concat())?;
    assert_eq!(target.rows("LIST ROLES")?.texts("role")?, ["admin", "staff"]);

    import(cluster, &options, 0, &left_out)?;
    // An import that was killed leaves roles without some of their grants.
    target.run("REVOKE readers FROM \"Alice Smith\"")?;
    target.run("REVOKE SELECT ON TABLE shop.users FROM readers")?;
    import(cluster, &options, 0, &left_out)?;
    import(cluster, &dry_run, 0, &["Statements to run:\n  none"])?;

    let node = cluster.addresses()[0];
    let mut alice = Client::log_in(node, "Alice Smith", "alice")?;
    assert_eq!(alice.rows("SELECT name FROM shop.users")?.shown()?, ["alice"]);
    for statement in ["SELECT * FROM shop.hits", "DELETE FROM shop.users WHERE id = 1"] {
        assert!(alice.refusal(statement)?.message.contains("permission"), "{statement}");
    }
    Client::log_in(node, "boss", "boss")?.run("CREATE ROLE second WITH SUPERUSER = true")?;
    for role in ["remote", "cassandra"] {
        assert!(Client::log_in(node, role, role).is_err(), "{role}");
    }
    let identities = target.rows("SELECT identity, role FROM system_auth.identity_to_role")?;
    assert_eq!(identities.shown()?, ["spiffe://shop/boss | boss"]);
    Ok(())
}

pub(super) fn write_password(file: &Path, password: &str) -> Result<()> {
    fs::write(file, password)?;
    Ok(fs::set_permissions(file, Permissions::from_mode(0o600))?)
}

#[test]
fn a_copy_of_a_table_gets_its_grants() -> Result<()> {
    let cluster = Cluster::builder("import-grants").nodes(1).secured().start_app(&[
        "CREATE TABLE app.old (k int PRIMARY KEY)",
        "INSERT INTO app.old (k) VALUES (1)",
        "CREATE ROLE reader WITH LOGIN = true AND PASSWORD = 'reader'",
        "GRANT SELECT ON app.old TO reader",
    ])?;
    let secret = cluster.secret_file();
    let copy = format!("--table app.old --into app.new --roles --secret-file {}", secret.display());
    import(&cluster, &copy, 0, &[])?;
    let mut reader = Client::log_in(cluster.addresses()[0], "reader", "reader")?;
    assert_eq!(reader.rows("SELECT k FROM app.new")?.shown()?, ["1"]);
    assert!(reader.refusal("TRUNCATE app.new")?.message.contains("MODIFY"));
    cluster.finish()
}
