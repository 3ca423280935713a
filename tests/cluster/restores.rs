//! What an operator sees of a restore: its warnings, names, progress file and events.

mod occupied;
mod transactions;
mod until;

use std::fs;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use harness::commands::{LIMIT, command_on};
use harness::damage::Kind;
use harness::{Cluster, admin, place, wait};
use tempfile::TempDir;

/// A working directory with a repository of backups.
struct Operator(TempDir);

impl Operator {
    fn new() -> Result<Self> {
        place::scratch("restores").map(Self)
    }

    /// Builds `starling LINE`, in which `HOME` stands for the directory.
    fn command(&self, cluster: &Cluster, line: &str) -> Result<Command> {
        let line = line.replace("URL", "file://HOME/store");
        let line = line.replace("HOME", &self.0.path().display().to_string());
        let mut command = command_on(cluster.addresses()[0], &line.split(' ').collect::<Vec<_>>())?;
        command.current_dir(self.0.path());
        Ok(command)
    }

    /// Runs a command that must exit with this status, and returns its standard error.
    fn run(&self, cluster: &Cluster, line: &str, status: i32) -> Result<String> {
        let outcome = wait::run(&mut self.command(cluster, line)?, LIMIT)?;
        ensure!(outcome.status.code() == Some(status), "{line}: {outcome:?}");
        Ok(outcome.stderr)
    }

    /// Runs a script of the manual, and returns its standard error.
    fn script(&self, cluster: &Cluster, script: &str) -> Result<String> {
        let script = script.replace("10.0.0.1", &cluster.addresses()[0].to_string());
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script.replace("starling ", "\"$0\" ")]).arg(place::binary()?);
        let outcome = wait::run(shell.current_dir(self.0.path()), LIMIT)?;
        ensure!(outcome.status.success(), "{script}: {outcome:?}");
        Ok(outcome.stderr)
    }
}

fn sorted(cluster: &Cluster, select: &str) -> Result<Vec<String>> {
    cluster.nodes()[0].client()?.rows(select)?.sorted()
}

#[test]
fn tables_are_named_as_in_cql_and_get_their_change_logs() -> Result<()> {
    let cluster = Cluster::builder("restore-names").nodes(1).start_app(&[
        "CREATE TABLE app.\"Orders\" (k int PRIMARY KEY) WITH cdc = true",
        "CREATE TABLE app.orders (k int PRIMARY KEY)",
        "INSERT INTO app.\"Orders\" (k) VALUES (1)",
        "INSERT INTO app.orders (k) VALUES (2)",
    ])?;
    let operator = Operator::new()?;
    operator.run(&cluster, "backup --to URL", 0)?;
    for (names, table, k, warns) in [
        ("--table \"app\".\"Orders\" --into app.\"A\"", "app.\"A\"", "1", false),
        ("--table APP.ORDERS --into app.b", "app.b", "2", false),
        ("--table app.Orders --into app.c", "app.c", "1", true),
        ("--keyspace \"app\" --into \"Other\"", "\"Other\".orders", "2", false),
    ] {
        let said = operator.run(&cluster, &format!("restore URL {names}"), 0)?;
        assert_eq!(said.contains("warning"), warns, "{said}");
        assert_eq!(sorted(&cluster, &format!("SELECT k FROM {table}"))?, [k]);
    }
    let start = sorted(&cluster, "SELECT change_position() FROM app.c USING CHANGES AFTER null")?;
    cluster.define(&["INSERT INTO app.c (k) VALUES (7)"])?;
    let events =
        sorted(&cluster, &format!("SELECT k FROM app.c USING CHANGES AFTER {}", start[0]))?;
    ensure!(events.contains(&"7".to_owned()), "{events:?}");
    let said =
        operator.run(&cluster, "restore URL --table app.\"Orders\" --into app.b --merge", 0)?;
    ensure!(said.contains("table app.b has no change log"), "{said}");
    cluster.finish()
}

#[test]
fn an_abandoned_restore_is_continued_only_in_its_own_tables() -> Result<()> {
    let keyspace = |verb, factor| {
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {factor}}}");
        format!("{verb} KEYSPACE later WITH replication = {replication}")
    };
    let real = Cluster::builder("restore-real").nodes(1).start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY)",
        "INSERT INTO app.t (k) VALUES (1)",
        &keyspace("CREATE", 1),
        "CREATE TABLE later.t (k int PRIMARY KEY)",
        "INSERT INTO later.t (k) VALUES (1)",
    ])?;
    let (trial, operator) = (Cluster::builder("restore-trial").nodes(1).start()?, Operator::new()?);
    operator.run(&real, "backup --to URL", 0)?;
    // The restore stalls at the second table, which has no quorum.
    trial.define(&[&keyspace("CREATE", 3)])?;
    let mut stalled = operator.command(&trial, "restore URL")?.stderr(Stdio::null()).spawn()?;
    let path = operator.0.path().join("restored-all.json");
    let progress = wait::until_ok("the progress file", LIMIT, || Ok(fs::read(&path)?));
    stalled.kill()?;
    stalled.wait()?;
    let progress = progress?;
    real.define(&["INSERT INTO app.t (k) VALUES (2)"])?;
    operator.run(&real, "backup --to URL", 0)?;

    for (cluster, statement, phrase, keys) in [
        (&real, "TRUNCATE app.t", "is not continued", &["1", "2"][..]),
        (&trial, &keyspace("ALTER", 1), "continued instead of the newest backup", &["1"]),
        (&trial, "TRUNCATE app.t", "is not continued", &["1", "2"]),
    ] {
        fs::write(&path, &progress)?;
        cluster.define(&[statement])?;
        let said = operator.run(cluster, "restore --from URL --merge", 0)?;
        ensure!(said.contains("restored-all.json") && said.contains(phrase), "{said}");
        assert_eq!(sorted(cluster, "SELECT k FROM app.t")?, keys);
        assert_eq!(sorted(cluster, "SELECT k FROM later.t")?, ["1"]);
    }
    real.finish()?;
    trial.finish()
}

#[test]
fn damaged_parts_are_left_out_until_none_is_left() -> Result<()> {
    let cluster = Cluster::builder("restore-damage").start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY)",
        "INSERT INTO app.t (k) VALUES (1) USING CONSISTENCY ALL",
    ])?;
    let operator = Operator::new()?;
    operator.run(&cluster, "backup HOME/monday", 0)?;
    let parts: Vec<_> = fs::read_dir(operator.0.path().join("monday"))?.collect();
    for (part, count) in parts.into_iter().zip(1..) {
        for path in Kind::Table.files(&part?.path())? {
            let mut content = fs::read(&path)?;
            content[10] ^= 1;
            // The file is a hard link into the store. The second part loses it.
            fs::remove_file(&path)?;
            if count != 2 {
                fs::write(&path, content)?;
            }
        }
        cluster.define(&["TRUNCATE app.t"])?;
        ensure!(operator.run(&cluster, "restore monday", 1)?.contains("--accept-missing"));
        let said =
            operator.run(&cluster, "restore monday --accept-missing", (count == 3).into())?;
        assert_eq!(said.matches("is left out").count(), count, "{said}");
        assert_eq!(sorted(&cluster, "SELECT k FROM app.t")?.len(), usize::from(count < 3));
    }
    cluster.finish()
}

#[test]
fn failed_and_complete_backups_and_restores_are_in_the_events_and_metrics() -> Result<()> {
    let builder = Cluster::builder("backup-events").nodes(1);
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let (operator, node) = (Operator::new()?, cluster.addresses()[0]);
    let is_known = |name| anyhow::Ok(!admin::values(node, name)?[0].is_nan());
    let ages = || {
        let attempt = is_known("starling_backup_attempt_age_seconds")?;
        anyhow::Ok((attempt, is_known("starling_backup_age_seconds")?))
    };
    assert_eq!(ages()?, (false, false));
    // This fails before any node has a part to take.
    let failing = "backup --to file://HOME/no/such";
    operator.run(&cluster, failing, 1)?;
    cluster.kill_all()?;
    cluster.bring_up_all()?;
    assert_eq!(ages()?, (true, false));
    operator.run(&cluster, failing, 1)?;
    operator.run(&cluster, "backup --to URL", 0)?;
    assert_eq!(ages()?, (false, true));
    operator.run(&cluster, "restore URL", 0)?;
    let events = sorted(&cluster, "SELECT kind, subject, description FROM system_views.events")?;
    let events = events.iter().filter_map(|it| it.strip_prefix("backup | ")?.split(':').next());
    let expected = [
        "app.t | restore completed with 0 rows",
        "app.t | restore started",
        "cluster | backup completed",
        "cluster | backup failed",
        "cluster | backup started",
    ];
    assert_eq!(events.collect::<Vec<_>>(), expected);
    let overview = admin::api(node, "console/overview")?;
    assert_eq!(overview["backups"]["events"].as_array().context("no events")?.len(), 5);
    cluster.finish()
}
