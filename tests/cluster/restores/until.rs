//! `starling restore --until`: the table that it gives, and when it refuses.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle_true;
use harness::commands::LIMIT;
use harness::{Cluster, admin, wait};

use super::{Operator, sorted};

const MODES: [&str; 3] = ["lww", "siblings", "merge"];

const SMALL: &str = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH cdc = true";

/// Returns the current time as `--until` takes it.
pub(super) fn now() -> Result<String> {
    let text = wait::output(Command::new("date").args(["-u", "+%Y-%m-%dT%H:%M:%S.%6NZ"]), LIMIT)?;
    Ok(text.trim().to_owned())
}

/// Runs statements on the table of each conflict mode, for which `T` stands.
fn in_each_mode(cluster: &Cluster, statements: &[&str]) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for mode in MODES {
        let table = format!("app.{mode}");
        statements.iter().try_for_each(|text| client.run(&text.replace("app.T", &table)))?;
    }
    Ok(())
}

/// Takes a backup into an archive and into an encrypted repository.
fn back_up(operator: &Operator, cluster: &Cluster, archive: &str) -> Result<()> {
    let file = File::create(operator.0.path().join(archive))?;
    ensure!(operator.command(cluster, "backup -")?.stdout(file).status()?.success());
    operator.run(cluster, "backup --to URL --key-file key", 0).map(drop)
}

fn table_count(cluster: &Cluster) -> Result<usize> {
    let select = "SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'app'";
    Ok(sorted(cluster, select)?.len())
}

#[test]
fn every_kind_of_table_returns_as_it_was_before_the_mistake() -> Result<()> {
    let mut cluster = Cluster::builder("until-modes")
        .start_app(&["CREATE TABLE app.hits (k int PRIMARY KEY, n counter) WITH cdc = true"])?;
    for mode in MODES {
        cluster.define(&[&format!(
            "CREATE TABLE app.{mode} (k int, c int, v text, tags set<text>, PRIMARY KEY (k, c)) \
             WITH conflict = '{mode}' AND cdc = true"
        )])?;
    }
    let operator = Operator::new()?;
    fs::write(operator.0.path().join("key"), [7; 32])?;
    let count = |cluster: &Cluster, node: usize, change: &str| {
        cluster.nodes()[node].client()?.run(&format!("UPDATE app.hits SET n = n {change}"))
    };
    for (k, c) in [(1, 1), (1, 2), (1, 3), (2, 1), (3, 1)] {
        let insert = format!("INSERT INTO app.T (k, c, v, tags) VALUES ({k}, {c}, 'old', {{'a'}})");
        in_each_mode(&cluster, &[&insert])?;
        count(&cluster, 0, &format!("+ 10 WHERE k = {k}"))?;
    }
    back_up(&operator, &cluster, "older.tar")?;

    for mode in MODES {
        cluster.define(&[&format!("ALTER TABLE app.{mode} ADD added int")])?;
    }
    // This node gets the next writes only after the time.
    cluster.take_down(2)?;
    let edits = [
        "DELETE FROM app.T WHERE k = 1 AND c >= 2",
        "DELETE FROM app.T WHERE k = 2 AND c = 1",
        "INSERT INTO app.T (k, c, v) VALUES (3, 1, 'second')",
        "INSERT INTO app.T (k, c, v, added) VALUES (4, 1, 'expires', 5) USING TTL 5000",
    ];
    in_each_mode(&cluster, &edits)?;
    count(&cluster, 0, "+ 1 WHERE k = 1")?;
    count(&cluster, 1, "- 100 WHERE k = 1")?;
    cluster.nodes()[0].client()?.run("DELETE FROM app.hits WHERE k = 2")?;
    count(&cluster, 1, "+ 7 WHERE k = 2")?;
    let columns = |name| if name == "hits" { "k, n" } else { "k, c, v, expiry(v), tags, added" };
    let mut before = Vec::new();
    for name in MODES.into_iter().chain(["hits"]) {
        before
            .push((name, sorted(&cluster, &format!("SELECT {} FROM app.{name}", columns(name)))?));
    }
    assert_eq!(before[3].1, ["1 | -69", "2 | 7", "3 | 10"]);
    let time = now()?;

    let mistake = ["DELETE FROM app.T WHERE k = 4", "INSERT INTO app.T (k, c) VALUES (2, 1)"];
    in_each_mode(&cluster, &mistake)?;
    count(&cluster, 0, "+ 1000 WHERE k = 1")?;
    cluster.rejoin(2)?;
    back_up(&operator, &cluster, "later.tar")?;
    for (copy, source) in [("a", "older.tar --changes later.tar"), ("b", "URL --key-file key")] {
        for (name, rows) in &before {
            let names = format!("--table app.{name} --into app.{name}_{copy}");
            let said =
                operator.run(&cluster, &format!("restore {source} --until {time} {names}"), 0)?;
            ensure!(!said.contains("may be missing"), "{said}");
            let select = format!("SELECT {} FROM app.{name}_{copy}", columns(name));
            assert_eq!(sorted(&cluster, &select)?, *rows, "{name} from {source}");
        }
    }
    let logs = sorted(&cluster, "SELECT table_name FROM system_views.change_logs")?;
    assert_eq!(logs, ["hits", "lww", "merge", "siblings"], "the copies have no logs");
    cluster.finish()
}

#[test]
fn a_restore_is_refused_before_any_write_unless_the_backups_give_the_table() -> Result<()> {
    let plain = "CREATE TABLE app.plain (k int PRIMARY KEY)";
    let cluster = Cluster::builder("until-refusals").nodes(1).start_app(&[SMALL, plain])?;
    let operator = Operator::new()?;
    let early = now()?;
    operator.run(&cluster, "backup HOME/older", 0)?;
    operator.run(&cluster, "backup --to URL", 0)?;
    cluster.define(&["INSERT INTO app.t (k) VALUES (1)"])?;
    let time = now()?;
    operator.run(&cluster, "backup HOME/later", 0)?;
    let late = now()?;
    cluster.define(&["TRUNCATE app.t"])?;
    operator.run(&cluster, "backup HOME/truncated", 0)?;

    let both = "older --changes later";
    let restore = |source: &str, time: &str, table: &str, status| {
        let names = format!("--table app.{table} --into app.before");
        operator.run(&cluster, &format!("restore {source} --until {time} {names}"), status)
    };
    for (source, time, table, status, reason) in [
        ("older", &time, "t", 2, "name that with --changes"),
        (both, &early, "t", 1, "the older backup has writes up to"),
        ("later --changes older", &time, "t", 1, "the older backup has writes up to"),
        (both, &late, "t", 1, "the change logs of the later backup end at"),
        (both, &time, "plain", 1, "needs cdc = true"),
        (both, &time, "absent", 1, "no such table"),
        ("older --changes truncated", &time, "t", 1, "has ended it"),
        ("URL", &early, "t", 1, "no backup from before"),
        ("URL", &time, "t", 1, "no backup from after"),
    ] {
        let said = restore(source, time, table, status)?;
        ensure!(said.contains(reason), "{source} to {time}: {said}");
    }
    assert_eq!(table_count(&cluster)?, 2);

    let said = restore(both, &late, "t", 1)?;
    let (_, rest) = said.split_once("end at ").context("no time is named")?;
    let (named, _) = rest.split_once(": ").context("the time has no end")?;
    restore(both, named, "t", 0)?;
    assert_eq!(sorted(&cluster, "SELECT k FROM app.before")?, ["1"]);
    let said = restore(both, &time, "t", 1)?;
    ensure!(said.contains("--merge"), "the tables of two times are not mixed: {said}");
    cluster.finish()
}

#[test]
fn one_lost_log_can_be_accepted_but_not_two() -> Result<()> {
    let builder = Cluster::builder("until-losses").listed(&["cdc.bytes_max"]);
    let cluster = builder.set_on(2, "cdc.bytes_max=1MiB").start_app(&[SMALL])?;
    let operator = Operator::new()?;
    operator.run(&cluster, "backup HOME/older", 0)?;
    let mut client = cluster.nodes()[0].client()?;
    let value = "x".repeat(32 << 10);
    for k in 0..50 {
        client.run(&format!("INSERT INTO app.t (k, v) VALUES ({k}, '{value}')"))?;
    }
    let time = now()?;
    client.run("DELETE FROM app.t WHERE k = 0")?;
    settle_true("the log to be cut", || {
        Ok(admin::counter(cluster.addresses()[2], "starling_change_log_evicted_bytes_total")? > 0)
    })?;
    operator.run(&cluster, "backup HOME/later", 0)?;
    let restore = |options: &str, status| {
        let line = format!("restore older --changes later --until {time} --table app.t {options}");
        operator.run(&cluster, &line, status)
    };
    let trimmed = format!("{}:7000", cluster.addresses()[2]);
    let said = restore("--into app.before", 1)?;
    ensure!(said.contains(&trimmed) && said.contains("Use --accept-missing"), "{said}");
    let said = restore("--into app.t --accept-missing", 2)?;
    ensure!(said.contains("in place"), "{said}");
    assert_eq!(table_count(&cluster)?, 1);
    let said = restore("--into app.before --accept-missing", 0)?;
    ensure!(said.contains(&format!("only {trimmed} had may be missing")), "{said}");
    assert_eq!(sorted(&cluster, "SELECT k FROM app.before")?.len(), 50);

    let host = admin::status(cluster.addresses()[0])?.host;
    fs::remove_dir_all(operator.0.path().join(format!("older/node-{host}")))?;
    let said = restore("--into app.other --accept-missing", 1)?;
    ensure!(said.contains("too many") && said.contains("lacks its part"), "{said}");
    assert_eq!(table_count(&cluster)?, 2);
    cluster.finish()
}
