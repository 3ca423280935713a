//! Imports into a table that already has rows.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::terminal::Terminal;

use super::{Importer, MODES, STATE, ensure_says};

#[test]
fn a_second_import_replaces_assigned_collections_and_says_what_remains() -> Result<()> {
    let cluster = Cluster::builder("import-again").nodes(1).start()?;
    let table =
        "CREATE TABLE app.t (k int PRIMARY KEY, rights set<text>, phone int) WITH conflict = 'lww'";
    cluster
        .define_app(1, &[table, "INSERT INTO app.t (k, rights, phone) VALUES (1, {'admin'}, 5)"])?;
    let (importer, mut client) =
        (Importer::new(cluster.addresses()[0])?, cluster.nodes()[0].client()?);
    let options = "--table app.t --into app.u";
    ensure!(!importer.succeed(options)?.contains("warning"));
    client.run("UPDATE app.t SET rights = {'guest'}, phone = null WHERE k = 1")?;
    // The source has not received this dual write yet.
    client.run("UPDATE app.u SET rights = rights + {'new'} WHERE k = 1")?;
    ensure_says(&importer.succeed(options)?, "that only the source has removed can remain")?;
    let select = "SELECT toJson(rights), toJson(phone) FROM app.u";
    assert_eq!(client.rows(select)?.shown()?, [r#"["guest", "new"] | 5"#]);

    let mirror = format!("{options} --mirror");
    ensure_says(
        &importer.exit_with(2, &format!("{mirror} --from-level ONE"))?.stderr,
        "stale replica",
    )?;
    importer.succeed(&mirror)?;
    assert_eq!(client.rows(select)?.shown()?, [r#"["guest"] | null"#]);
    cluster.finish()
}

#[test]
fn newer_writes_are_undone_only_with_consent() -> Result<()> {
    let cluster = Cluster::builder("import-asks").nodes(1).start()?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, a counter, b counter)";
    cluster.define_app(1, &[table, "UPDATE app.t SET a = a + 1 WHERE k = 1"])?;
    let (importer, mut client) =
        (Importer::new(cluster.addresses()[0])?, cluster.nodes()[0].client()?);
    let state = importer.home.path().join(STATE);
    let options = format!("--table app.t --into app.u --state-file {}", state.display());
    Terminal::start(&importer.command(&options)?)?.finish()?;
    for (more, prompt, reply, row) in [
        ("--mirror", "Continue?", "\n", "2 | 1"),
        ("--mirror", "Continue?", "y\n", "1 | null"),
        ("", "Continue?", "\n", "2 | 1"),
        ("", "Continue?", "y\n", "1 | null"),
        ("--yes", "The import undoes", "", "1 | null"),
        ("--mirror --yes", "--mirror deletes", "", "1 | null"),
    ] {
        client.run("UPDATE app.u SET a = a + 1, b = b + 1 WHERE k = 1")?;
        let mut terminal = Terminal::start(&importer.command(&format!("{options} {more}"))?)?;
        terminal.expect("app.u already has rows.")?;
        terminal.expect(prompt)?;
        terminal.type_in(reply)?;
        assert_eq!(terminal.wait_end()?.success(), row == "1 | null");
        assert_eq!(client.rows("SELECT a, b FROM app.u")?.shown()?, [row]);
    }
    // These commands have no terminal.
    for consent in ["--yes", "--mirror"] {
        client.run("UPDATE app.u SET a = a + 1 WHERE k = 1")?;
        ensure_says(&importer.exit_with(1, &options)?.stderr, "add --yes")?;
        assert_eq!(client.rows("SELECT a FROM app.u")?.shown()?, ["2"]);
        importer.succeed(&format!("{options} {consent}"))?;
        assert_eq!(client.rows("SELECT a FROM app.u")?.shown()?, ["1"]);
    }
    cluster.finish()
}

#[test]
fn only_a_table_that_can_receive_dual_writes_gets_a_warning_for_its_lists() -> Result<()> {
    let cluster = Cluster::builder("import-lists").nodes(1).start()?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, steps list<int>) WITH conflict = 'lww'";
    cluster.define_app(1, &[table])?;
    let (importer, options) =
        (Importer::new(cluster.addresses()[0])?, "--table app.t --into app.u");
    ensure!(!importer.succeed(options)?.contains("warning"));
    ensure_says(&importer.succeed(options)?, "adds to steps on both sides")?;
    cluster.finish()
}

#[test]
fn columns_that_only_the_target_has_keep_their_values() -> Result<()> {
    let cluster = Cluster::builder("import-extra").nodes(1).start()?;
    let columns = "k int, c int, v int, s int STATIC, PRIMARY KEY (k, c)";
    let table = format!("CREATE TABLE app.t ({columns}) WITH conflict = 'siblings'");
    let insert = "INSERT INTO app.t (k, c, v, s) VALUES (1, 1, 1, 1)";
    let expiring = "INSERT INTO app.t (k, c, v, s) VALUES (2, 1, 1, 1) USING TTL 90000";
    cluster.define_app(1, &[&table, insert, expiring])?;
    let importer = Importer::new(cluster.addresses()[0])?;
    let mut client = cluster.nodes()[0].client()?;
    for mode in MODES {
        client.run(&format!(
            "CREATE TABLE app.{mode} (x int, y int STATIC, {columns}) WITH conflict = '{mode}'"
        ))?;
        for row in ["1, 1, 0, 0", "2, 1, 0, null"] {
            client
                .run(&format!("INSERT INTO app.{mode} (k, c, v, s, x, y) VALUES ({row}, 7, 8)"))?;
        }
        let options = format!("--table app.t --into app.{mode} --mirror");
        let plan = importer.exit_with(0, &format!("{options} --dry-run"))?.stdout;
        ensure_says(&plan, &format!("table app.{mode}: --mirror deletes the rows"))?;
        importer.succeed(&options)?;
        let rows = client.rows(&format!("SELECT v, s, x, y FROM app.{mode}"))?.shown()?;
        assert_eq!(rows, ["1 | 1 | 7 | 8"; 2], "{mode}");
    }

    let options = "--table app.t --into app.siblings --yes";
    let select = "SELECT v, x FROM app.siblings WHERE k = 1";
    client.run("INSERT INTO app.t (k, c, v) VALUES (1, 1, 2)")?;
    importer.succeed(options)?;
    assert_eq!(client.rows(select)?.shown()?, ["2 | 7", "1 | 7"]);
    // The import does not choose between siblings that differ in such a column.
    client.run("INSERT INTO app.siblings (k, c, v, x) VALUES (1, 1, 3, 9)")?;
    ensure_says(&importer.exit_with(1, options)?.stderr, "k = 1 AND c = 1: not imported")?;
    assert_eq!(client.rows(select)?.shown()?, ["3 | 9", "2 | 7", "1 | 7"]);
    cluster.finish()
}
