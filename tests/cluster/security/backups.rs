//! The roles in a backup, and the permission to take one.

use anyhow::{Result, ensure};
use harness::{Client, Cluster};

use super::driver::REFUSALS;
use super::shell::User;

const CLUSTER: &[&str] = &[
    "CREATE TABLE app.t (k int PRIMARY KEY)",
    "CREATE TABLE app.hidden (k int PRIMARY KEY)",
    "INSERT INTO app.t (k) VALUES (7)",
    "CREATE ROLE readers",
    "GRANT SELECT ON app.t TO readers",
    "CREATE USER ann WITH PASSWORD 'of ann'",
    "GRANT readers TO ann",
    "ADD IDENTITY 'spiffe://test/ann' TO ROLE ann",
    "CREATE USER bob WITH PASSWORD 'of bob'",
    "GRANT ALL ON ALL KEYSPACES TO bob",
];

#[test]
fn roles_are_restored_from_an_archive_on_request() -> Result<()> {
    let source = Cluster::builder("roles-source").nodes(1).secured().start_app(CLUSTER)?;
    let owner = User::of(&source)?;
    owner.run("starling backup - --host $NODE --secret-file $SECRET > all.tar")?;
    source.finish()?;
    let archive = owner.home.path().join("all.tar");
    let restore = format!("starling restore {} --host $NODE", archive.display());

    let open = Cluster::builder("roles-open").nodes(1).start()?;
    User::of(&open)?.refused(&format!("{restore} --roles"), 1, "this cluster is not secured")?;
    ensure!(open.nodes()[0].client()?.refusal("SELECT * FROM app.t").is_ok());
    open.finish()?;

    let target = Cluster::builder("roles-target").nodes(2).secured().listed(REFUSALS).start()?;
    target.define(&["CREATE USER bob WITH PASSWORD 'new'"])?;
    let (user, node) = (User::of(&target)?, target.addresses()[1]);
    let notes = |options: &str| -> Result<String> {
        let outcome = user.outcome(&format!("{restore} --secret-file $SECRET {options}"))?;
        ensure!(outcome.status.success() && !outcome.stderr.contains("argon2"), "{outcome:?}");
        Ok(outcome.stderr)
    };
    let mut admin = target.nodes()[0].client()?;
    let without = notes("")?;
    ensure!(without.contains("leaves out 2 roles and their grants: use --roles"), "{without}");
    assert_eq!(admin.rows("LIST ROLES")?.texts("role")?, ["admin", "bob"]);
    for created in ["restored 2 roles", "restored 0 roles"] {
        let with = notes("--roles --merge")?;
        ensure!(with.contains(created) && with.contains("have now: bob\n"), "{with}");
    }

    target.wait_schema()?;
    let mut ann = Client::log_in(node, "ann", "of ann")?;
    assert_eq!(ann.rows("SELECT k FROM app.t")?.shown()?.len(), 1);
    assert_eq!(ann.refusal("SELECT k FROM app.hidden")?.code, 0x2100);
    assert_eq!(Client::log_in(node, "bob", "new")?.refusal("SELECT k FROM app.t")?.code, 0x2100);
    assert_eq!(admin.rows("SELECT * FROM system_auth.identity_to_role")?.texts("role")?, ["ann"]);
    let log = target.nodes()[0].log()?;
    ensure!(log.contains("created the roles [ann, readers]") && !log.contains("$argon2"), "{log}");
    target.finish()
}

#[test]
fn grants_on_a_dropped_table_or_keyspace_return_on_request() -> Result<()> {
    let builder = Cluster::builder("grants-return").nodes(1).secured().listed(REFUSALS);
    let cluster = builder.start_app(CLUSTER)?;
    let (user, node) = (User::of(&cluster)?, cluster.addresses()[0]);
    let mut admin = cluster.nodes()[0].client()?;
    admin.run("CREATE ROLE 'Night \"shift\"; --'")?;
    admin.run("GRANT SELECT, MODIFY ON KEYSPACE app TO 'Night \"shift\"; --'")?;
    let grants = || -> Result<Vec<String>> {
        let mut grants = cluster.nodes()[0].client()?.rows("LIST ALL PERMISSIONS")?.sorted()?;
        grants.retain(|grant| !grant.starts_with("admin"));
        Ok(grants)
    };
    let before = grants()?;
    user.run("starling backup - --host $NODE --secret-file $SECRET > all.tar")?;
    let restore = |options: &str| -> Result<Vec<String>> {
        let line = format!("starling restore all.tar --host $NODE --secret-file $SECRET {options}");
        let outcome = user.outcome(&line)?;
        ensure!(outcome.status.success() && !outcome.stderr.contains("--roles"), "{outcome:?}");
        let printed = outcome.stderr.lines().filter_map(|line| line.strip_prefix("  "));
        Ok(printed.map(str::to_owned).collect())
    };

    admin.run("REVOKE SELECT ON app.t FROM readers")?;
    admin.run("DROP TABLE app.t")?;
    assert_eq!(restore("--table app.t --into app.copy")?, [""; 0]);
    let listed = restore("--table app.t")?;
    assert_eq!(listed, ["GRANT SELECT ON TABLE app.t TO readers;"]);
    assert_eq!(Client::log_in(node, "ann", "of ann")?.refusal("SELECT k FROM app.t")?.code, 0x2100);
    admin.run(&listed[0])?;
    assert_eq!(Client::log_in(node, "ann", "of ann")?.rows("SELECT k FROM app.t")?.shown()?, ["7"]);

    admin.run("DROP KEYSPACE app")?;
    assert_eq!(restore("--roles")?.len(), 2);
    ensure!(cluster.nodes()[0].log()?.contains("done: GRANT SELECT ON TABLE app.t TO readers"));
    assert_eq!(grants()?, before);

    // A new role with an old name may be somebody else, so its grant is only printed.
    admin.run("DROP KEYSPACE app")?;
    admin.run("DROP ROLE 'Night \"shift\"; --'")?;
    admin.run("CREATE ROLE 'Night \"shift\"; --'")?;
    let printed = restore("")?;
    assert_eq!(printed.len(), 2);
    ensure!(!grants()?.concat().contains("Night"));
    for statement in &printed {
        admin.run(statement)?;
    }
    assert_eq!(grants()?, before);
    cluster.finish()
}

#[test]
fn an_anonymous_restore_returns_no_grant() -> Result<()> {
    let builder = Cluster::builder("grants-anonymous").nodes(1).secured().listed(REFUSALS);
    let cluster = builder.set("listen.insecure=true").start_app(&CLUSTER[..3])?;
    let user = User::of(&cluster)?;
    let shell = |statements: &str| {
        user.run(&format!("starling shell $NODE --secret-file $SECRET -e '{statements}'"))
    };
    user.run("starling secure nodes --host $NODE --secret-file $SECRET")?;
    shell(&CLUSTER[3..5].join("; "))?;
    shell("DROP TABLE app.t")?;
    let restore = "starling restore --dropped --table app.t --host $NODE";
    user.refused(restore, 1, "the rows are restored, but not all grants")?;
    ensure!(!shell("LIST ALL PERMISSIONS OF readers")?.contains("app.t"));
    user.run(&format!("{restore} --secret-file $SECRET"))?;
    ensure!(shell("LIST ALL PERMISSIONS OF readers")?.contains("app.t"));
    cluster.finish()
}

#[test]
fn the_backup_permission_allows_backups_and_nothing_else() -> Result<()> {
    let cluster = Cluster::builder("backup-grant").nodes(2).secured().listed(REFUSALS).start()?;
    cluster.define_app(1, CLUSTER)?;
    let (user, mut admin) = (User::of(&cluster)?, cluster.nodes()[0].client()?);
    let run_as = |role: &str, words: &str| {
        format!("STARLING_PASSWORD='of {role}' starling {words} --host $NODE --ca $CA -u {role}")
    };
    let (archive, lacks) = ("backup - > all.tar", "needs a superuser or the BACKUP permission");
    user.refused(&run_as("ann", archive), 1, lacks)?;
    user.refused(&run_as("bob", archive), 1, lacks)?;

    admin.run("GRANT BACKUP ON ALL KEYSPACES TO readers")?;
    user.run(&run_as("ann", archive))?;
    ensure!(user.run("starling restore all.tar --dry-run")?.contains("app.t"));
    user.run("head -c 32 /dev/urandom > key")?;
    let url = format!("file://{}/store --key-file key", user.home.path().display());
    user.run(&run_as("ann", &format!("backup --to {url}")))?;
    user.run(&format!("starling restore --from {url} --dry-run --roles"))?;
    let folder = cluster.nodes()[0].data_dir().join("monday").display().to_string();
    user.run(&run_as("ann", &format!("backup {folder} --this-node")))?;
    ensure!(user.run(&run_as("ann", "backup --list"))?.contains("monday"));
    for words in [&format!("backup --delete {folder}"), "restore all.tar"] {
        user.refused(&run_as("ann", words), 1, "needs a superuser, and ann is none")?;
    }

    admin.run("REVOKE BACKUP ON ALL KEYSPACES FROM readers")?;
    user.refused(&run_as("ann", archive), 1, lacks)?;
    cluster.finish()
}
