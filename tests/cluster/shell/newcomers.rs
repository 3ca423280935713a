//! What a new user tries first, and the mistakes that must do no harm.

use std::fs;

use anyhow::{Result, ensure};
use harness::commands::{starling, succeed};
use harness::{Cluster, place};

#[test]
fn first_attempts_work_or_say_what_to_type() -> Result<()> {
    let cluster = Cluster::builder("newcomers")
        .nodes(1)
        .start_app(&["CREATE TABLE app.carts (who text PRIMARY KEY, v int)"])?;
    let host = cluster.addresses()[0].to_string();
    let shell = |text: &str| starling(&["shell", "--host", &host, "-e", text]);
    ensure!(succeed(&["status", &host])?.contains("datacenter1"));
    let wrong = starling(&["status", &format!("{host}:9042")])?;
    ensure!(wrong.stderr.contains(&format!("try {host}:7080")), "{wrong:?}");
    for (topic, text) in [
        ("staleness", "SHOW STALENESS"),
        ("lock", "fencing"),
        ("vector", "ANN"),
        ("changes", "cdc = true"),
    ] {
        let help = shell(&format!("HELP {topic}"))?;
        ensure!(help.stdout.contains(text) && help.stderr.is_empty(), "{help:?}");
    }

    shell("INSERT INTO app.carts (who, v) VALUES ('bob', 1)")?;
    let shown = shell("SHOW SIBLINGS app.carts 'bob'")?;
    ensure!(shown.stdout.contains("only version, written 2"), "{shown:?}");
    for (level, is_met) in [("one", true), ("TWO", false)] {
        let select = ["--keyspace", "app", "--execute", "SELECT who FROM carts"];
        let read = starling(&[["shell", &host, "--consistency", level], select].concat())?;
        ensure!(
            read.stdout.contains("bob") == is_met && read.stderr.contains(level) != is_met,
            "{read:?}"
        );
    }
    for command in ["SIBLINGS", "CONFLICTS", "REPLICAS"] {
        let said = shell(&format!("SHOW {command} app.carts bob"))?.stderr;
        ensure!(said.contains("needs single quotes: 'bob'") && !said.contains("SELECT"), "{said}");
    }
    let unbound = shell("DELETE FROM app.carts USING CONTEXT ? WHERE who = 'bob'")?;
    ensure!(unbound.stderr.contains("first SELECT context()"), "{unbound:?}");
    cluster.finish()
}

#[test]
fn an_import_drops_typed_spaces_and_needs_an_option_for_null_markers() -> Result<()> {
    let cluster = Cluster::builder("padded-csv")
        .nodes(1)
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH conflict = 'lww'"])?;
    let (host, directory) = (cluster.addresses()[0].to_string(), place::scratch("padded-csv")?);
    let (file, mut client) = (directory.path().join("t.csv"), cluster.nodes()[0].client()?);
    for (rows, option, values) in [
        ("1, a\n2, b", "", ["a", "b"]),
        ("1,a\n2,b ", "", ["a", "b "]),
        (" 1 ,\" a\"\n2,b c", "", [" a", "b c"]),
        ("1, a\n2, b", "AND TRIM = false", [" a", " b"]),
        ("1, a \n2, \" b, c\" ", "AND TRIM = true", ["a", " b, c"]),
    ] {
        fs::write(&file, format!("k, v\n{rows}\n"))?;
        let copy = format!("COPY app.t FROM '{}' WITH HEADER = true {option}", file.display());
        let said = starling(&["shell", &host, "-e", &copy])?.stderr;
        ensure!(!said.contains("warning"), "{said}");
        assert_eq!(client.rows("SELECT v FROM app.t WHERE k IN (1, 2)")?.texts("v")?, values);
    }
    // PostgreSQL and MySQL write null as `\N`, and the text of these two characters as `\\N`.
    let mut copy = |way: &str, options: &str| {
        let copy = format!("COPY app.t {way} '{}' {options}", file.display());
        let said = starling(&["shell", &host, "-e", &copy])?.stderr;
        let rows = client.rows("SELECT v FROM app.t WHERE k IN (1, 2)")?;
        anyhow::Ok((said.matches("ambiguous").count(), rows.shown()?.join(" ")))
    };
    fs::write(&file, "1,\\N\n2,\\N\n")?;
    assert_eq!(copy("FROM", "WITH DIALECT = 'rfc4180'")?, (0, r"\N \N".to_owned()));
    assert_eq!(copy("FROM", "")?, (1, r"\N \N".to_owned()));
    fs::write(&file, "1,\\N\n2,\\\\N\n")?;
    assert_eq!(
        copy("FROM", "WITH DIALECT = 'mysql' AND DELIMITER = ','")?,
        (0, r"null \N".to_owned())
    );
    for way in ["TO", "FROM"] {
        assert_eq!(copy(way, r"WITH NULL = '\N'")?, (0, r"null \N".to_owned()));
    }
    assert_eq!(fs::read_to_string(&file)?, "1,\\N\n2,\"\\\\N\"\n");
    fs::write(&file, "1,\\N\n2,a\\nb\n")?;
    assert_eq!(copy("FROM", r"WITH NULL = '\N'")?, (1, r"null \N".to_owned()));
    cluster.finish()
}

#[test]
fn a_refused_export_keeps_the_previous_file() -> Result<()> {
    let cluster = Cluster::builder("refused-export").nodes(1).secured().start()?;
    let directory = place::scratch("refused-export")?;
    let [file, password] = ["t.csv", "password"].map(|name| directory.path().join(name));
    cluster.define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    cluster.define(&["CREATE ROLE guest WITH LOGIN = true AND PASSWORD = 'guessed'"])?;
    fs::write(&file, "previous")?;
    fs::write(&password, "guessed")?;
    let (host, copy) = (cluster.addresses()[0], format!("COPY app.t TO '{}'", file.display()));
    let login = format!("--password-file={}", password.display());
    let refused = starling(&["shell", &host.to_string(), "-u", "guest", &login, "-e", &copy])?;
    ensure!(refused.stderr.contains("no SELECT permission"), "{refused:?}");
    assert_eq!(fs::read_to_string(&file)?, "previous");
    assert_eq!(fs::read_dir(directory.path())?.count(), 2, "the export has left a file");
    cluster.finish()
}
