//! Scripts write to siblings tables as the prompt does, but print no row that they read first.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::commands::{LIMIT, run_on};
use harness::prompt::{ask, person};
use harness::wait::{self, Outcome};
use harness::{Cluster, Consistency, place};

const TABLE: &str =
    "CREATE TABLE app.t (k int, c int, v text, w text, s text STATIC, PRIMARY KEY (k, c))";

fn script(cluster: &Cluster, text: &str) -> Result<Outcome> {
    run_on(cluster.addresses()[0], &["shell", "-k", "app", "--format", "csv", "-e", text])
}

#[test]
fn each_kind_of_script_replaces_an_unseen_row_silently() -> Result<()> {
    let cluster = Cluster::builder("scripts-kinds").nodes(1).start_app(&[TABLE])?;
    let home = place::scratch("scripts-kinds")?;
    let mut client = cluster.nodes()[0].client()?;
    client.run("INSERT INTO app.t (k, c, v, w, s) VALUES (1, 1, 'old', 'kept', 'old')")?;
    let ways = [
        r#"-e "$(cat update.cql)""#,
        "-f update.cql",
        "< update.cql",
        r#"-e "SOURCE 'update.cql'""#,
        "-f update.cql --contexts-max 0",
    ];
    for (n, way) in ways.iter().enumerate() {
        let update = format!("UPDATE app.t SET v = '{n}', s = '{n}' WHERE k = 1 AND c = 1;");
        fs::write(home.path().join("update.cql"), update)?;
        let mut command = Command::new("sh");
        command.args(["-c", &format!(r#"exec "$0" shell {} {way}"#, cluster.addresses()[0])]);
        command.arg(place::binary()?).current_dir(home.path()).env("HOME", home.path());
        let said = wait::run(&mut command, LIMIT)?;
        ensure!(
            said.status.success() && said.stdout.is_empty() && said.stderr.is_empty(),
            "{said:?}"
        );
        assert_eq!(client.rows("SELECT v, w FROM app.t")?.shown()?, [format!("{n} | kept")]);
        assert_eq!(client.rows("SELECT DISTINCT k, s FROM app.t")?.shown()?, [format!("1 | {n}")]);
    }
    cluster.finish()
}

#[test]
fn a_script_replaces_siblings_that_are_equal_or_that_it_has_read() -> Result<()> {
    let cluster = Cluster::builder("scripts-siblings").nodes(1).start_app(&[TABLE])?;
    let mut client = cluster.nodes()[0].client()?;
    for (c, v) in [(1, "a"), (1, "a"), (2, "a"), (2, "b")] {
        client.run(&format!("INSERT INTO app.t (k, c, v) VALUES (1, {c}, '{v}')"))?;
    }
    let mut stored = || client.rows("SELECT c, v FROM app.t")?.sorted();
    let update = "UPDATE app.t SET v = 'new' WHERE k = 1 AND c IN (1, 2)";
    let refused = script(&cluster, update)?;
    ensure!(refused.status.code() == Some(1) && refused.stdout.is_empty(), "{refused:?}");

    // The prompt must not take the siblings for seen.
    let home = place::scratch("scripts-siblings")?;
    let file = home.path().join("update.cql");
    fs::write(&file, update)?;
    let mut prompt = person(&cluster.addresses()[0].to_string(), home.path())?;
    for line in [format!("SOURCE '{}'", file.display()), format!("{update};")] {
        let said = ask(&mut prompt, &line)?;
        ensure!(said.contains("nothing was written"), "{said}");
    }
    assert_eq!(stored()?, ["1 | a", "1 | a", "2 | a", "2 | b"]);

    let (_, advice) = refused.stderr.split_once("first run ").context(refused.stderr.clone())?;
    let (select, _) = advice.split_once(';').context(advice.to_owned())?;
    let said = script(&cluster, &format!("{select}; {update}"))?;
    ensure!(said.status.success(), "{said:?}");
    assert_eq!(stored()?, ["1 | new", "2 | new"]);
    cluster.finish()
}

#[test]
fn no_older_static_value_returns_or_stays_hidden() -> Result<()> {
    let cluster = Cluster::builder("scripts-statics").nodes(1).start_app(&[TABLE])?;
    let mut client = cluster.nodes()[0].client()?;
    let equal = ["a", "a", "a"];
    let different = ["a", "b", "c"];
    for read in ["", "SELECT * FROM t;"] {
        for (values, write, wanted) in [
            (equal, "DELETE s FROM t WHERE k = 1", Some("null")),
            (equal, "UPDATE t SET s = 'x' WHERE k = 1", Some("x")),
            (equal, "INSERT INTO t (k, c, s) VALUES (1, 9, 'x')", Some("x")),
            (different, "DELETE s FROM t WHERE k = 1", Some("null")),
            (different, "DELETE s, v FROM t WHERE k = 1 AND c IN (0, 1)", Some("null")),
            (different, "BEGIN BATCH UPDATE t SET s = null WHERE k = 1; APPLY BATCH", Some("null")),
            (different, "UPDATE t SET s = 'x' WHERE k = 1", None),
        ] {
            client.run("DELETE FROM app.t WHERE k = 1")?;
            for (c, s) in values.iter().enumerate() {
                client.run(&format!("INSERT INTO app.t (k, c, s) VALUES (1, {c}, '{s}')"))?;
            }
            let said = script(&cluster, &format!("{read} {write}"))?;
            ensure!(said.status.success() == wanted.is_some(), "{read} {write}: {said:?}");
            ensure!(!said.stderr.contains("warning"), "{read} {write}: {said:?}");
            let stored = client.rows("SELECT DISTINCT s FROM app.t WHERE k = 1")?.sorted()?;
            assert_eq!(stored, wanted.map_or(values.to_vec(), |s| vec![s]), "{read} {write}");
        }
    }
    cluster.finish()
}

#[test]
fn causal_off_adds_siblings_and_changes_no_other_statement() -> Result<()> {
    let merged = format!("{} WITH conflict = 'merge'", TABLE.replace("app.t", "app.merged"));
    let latest = format!("{} WITH conflict = 'lww'", TABLE.replace("app.t", "app.latest"));
    let cluster = Cluster::builder("scripts-off").nodes(1).start_app(&[TABLE, &merged, &latest])?;
    let mut client = cluster.nodes()[0].client()?;
    let row = "WHERE k = 1 AND c = 1";
    let update = |table: &str| format!("UPDATE {table} SET v = 'b' {row}");
    let batch = |other: String| format!("BEGIN BATCH {}; {other}; APPLY BATCH", update("t"));
    let read = "CAUSAL ON; SELECT v FROM t; CAUSAL OFF";
    let insert = "INSERT INTO t (k, c, v, w) VALUES (1, 1, 'a', 'w')";
    let both = ["a | w", "b | w"].as_slice();
    for (write, table, wanted) in [
        (update("t"), "t", both),
        (format!("UPDATE t SET v = 'a' {row}"), "t", &["a | w"]),
        ("UPDATE t SET v = 'b' WHERE k IN (1, 2) AND c IN (1)".to_owned(), "t", both),
        (format!("DELETE v FROM t {row}"), "t", &["a | w", "null | w"]),
        (batch(update("latest")), "t", both),
        (batch(update("latest")), "latest", &["b | w"]),
        (batch(update("merged")), "merged", &["b | w"]),
        (batch("UPDATE t SET s = 's' WHERE k = 1 IF s = null".to_owned()), "t", &["b | w"]),
        (format!("{} IF EXISTS", update("t")), "t", &["b | w"]),
        (format!("DELETE FROM t {row}"), "t", &[]),
        (format!("DELETE FROM t {row}; INSERT INTO t (k, c) VALUES (1, 1)"), "t", &["null | null"]),
        (format!("{read}; {insert}; CAUSAL ON; DELETE FROM t {row}"), "t", &[]),
    ] {
        for table in ["t", "merged", "latest"] {
            client.run(&format!("DELETE FROM app.{table} WHERE k = 1"))?;
            client.run(&format!("INSERT INTO app.{table} (k, c, v, w) VALUES (1, 1, 'a', 'w')"))?;
        }
        let said = script(&cluster, &format!("CAUSAL OFF; {write}"))?;
        ensure!(said.status.success(), "{write}: {said:?}");
        let stored = client.rows(&format!("SELECT v, w FROM app.{table} {row}"))?.sorted()?;
        assert_eq!(stored, wanted, "{write}");
    }
    // A null context would leave the old value as a hidden one.
    script(&cluster, &format!("CAUSAL OFF; {}", update("merged")))?;
    assert_eq!(client.rows("SELECT v, conflicts(v) FROM app.merged")?.shown()?, ["b | []"]);
    cluster.finish()
}

#[test]
fn a_script_updates_a_row_whose_quorum_is_down() -> Result<()> {
    let mut cluster = Cluster::builder("scripts-outage").nodes(4).start()?;
    cluster.define_app(3, &[TABLE])?;
    let replicas = cluster.replicas_of(&1_i32.to_be_bytes())?;
    let mut client = cluster.nodes()[replicas[0]].client()?;
    client.run_at("INSERT INTO app.t (k, c, v, w) VALUES (1, 1, 'a', 'w')", Consistency::All)?;
    cluster.take_down(replicas[1])?;
    cluster.take_down(replicas[2])?;
    let update = "UPDATE app.t SET v = 'b' WHERE k = 1 AND c = 1";
    let said = run_on(cluster.addresses()[replicas[0]], &["shell", "-e", update])?;
    ensure!(said.status.success() && said.stderr.contains("stand-in"), "{said:?}");
    let stored = client.rows_at("SELECT v, w FROM app.t WHERE k = 1", Consistency::One)?;
    assert_eq!(stored.shown()?, ["b | w"]);
    cluster.finish()
}
