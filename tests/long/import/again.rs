//! Imports into a table that already has rows.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::terminal::Terminal;

use super::{Importer, STATE, ensure_says};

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
fn a_terminal_is_asked_before_counters_are_replaced() -> Result<()> {
    let cluster = Cluster::builder("import-asks").nodes(1).start()?;
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, a counter, b counter)";
    cluster.define_app(1, &[table, "UPDATE app.t SET a = a + 1 WHERE k = 1"])?;
    let (importer, mut client) =
        (Importer::new(cluster.addresses()[0])?, cluster.nodes()[0].client()?);
    let state = importer.home.path().join(STATE);
    let options = format!("--table app.t --into app.u --state-file {}", state.display());
    Terminal::start(&importer.command(&options)?)?.finish()?;
    for (more, reply, row) in
        [("", "\n", "2 | 1"), ("", "y\n", "1 | null"), ("--yes", "", "1 | null")]
    {
        client.run("UPDATE app.u SET a = a + 1, b = b + 1 WHERE k = 1")?;
        let mut terminal = Terminal::start(&importer.command(&format!("{options} {more}"))?)?;
        terminal.expect("app.u already has rows. The import undoes")?;
        terminal.type_in(reply)?;
        assert_eq!(terminal.wait_end()?.success(), reply != "\n");
        assert_eq!(client.rows("SELECT a, b FROM app.u")?.shown()?, [row]);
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
