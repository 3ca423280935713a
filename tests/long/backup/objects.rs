//! Backups in a real S3 server. `BACKUP_ROWS` and `BACKUP_NODES` set the size of the source.

mod encrypted;
mod faults;

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::commands::command_on;
use harness::s3::{S3Server, SECRET};
use harness::wait::Outcome;
use harness::{Cluster, Node, place, wait};
use serde_json::Value;

use crate::size::clients::{Clients, TABLE};

const URL: &str = "s3://backups/shop";

/// The limit of a command, for the largest size.
const LIMIT: Duration = Duration::from_mins(20);

/// Runs commands for one node, with the variables for one endpoint.
#[derive(Clone, Copy)]
struct Operator<'a> {
    node: &'a Node,
    endpoint: SocketAddr,
    /// The working directory.
    home: &'a Path,
}

impl Operator<'_> {
    /// Builds `starling LINE`.
    fn command(&self, line: &str) -> Result<Command> {
        let mut command = command_on(self.node.address(), &line.split(' ').collect::<Vec<_>>())?;
        command.envs(S3Server::variables(self.endpoint)).current_dir(self.home);
        Ok(command)
    }

    fn done(&self, line: &str) -> Result<Outcome> {
        let outcome = finish(&mut self.command(line)?)?;
        ensure!(outcome.status.success(), "{line}: {outcome:?}");
        Ok(outcome)
    }

    /// Returns the backups that a command shows.
    fn backups(&self, line: &str) -> Result<Vec<Value>> {
        let shown: Value = serde_json::from_str(&self.done(&format!("{line} --json"))?.stdout)?;
        shown["backups"].as_array().cloned().context("no backups")
    }

    fn names(&self, url: &str) -> Result<Vec<String>> {
        let backups = self.backups(&format!("backup --to {url} --list"))?;
        backups.iter().map(|it| Ok(it["name"].as_str().context("no name")?.to_owned())).collect()
    }
}

/// Runs a command, whose output must not have the secret.
fn finish(command: &mut Command) -> Result<Outcome> {
    let outcome = wait::run(command, LIMIT)?;
    ensure!(!format!("{outcome:?}").contains(SECRET), "{outcome:?}");
    Ok(outcome)
}

/// Returns the sum of a field over the parts of a backup.
fn total(backup: &Value, field: &str) -> u64 {
    backup["parts"].as_array().into_iter().flatten().filter_map(|it| it[field].as_u64()).sum()
}

/// Returns the size of the files in a directory tree that may be changing.
fn bytes_in(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_in(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |it| it.len()),
    }
}

/// Waits until the compactions of the initial load have ended. They rewrite unchanged rows.
fn wait_compacted(cluster: &Cluster) -> Result<()> {
    // A snapshot flushes the memtables.
    let home = place::scratch("backup-flush")?;
    cluster.command(0, &["backup", &format!("{}/snapshot", home.path().display())])?;
    let tables = || -> BTreeSet<_> {
        let folders =
            cluster.nodes().iter().flat_map(|it| fs::read_dir(it.data_dir().join("rows")));
        let paths = folders.flatten().flatten().map(|entry| entry.path());
        let tables = paths.filter(|path| path.extension().is_some_and(|it| it == "sst"));
        tables.map(|path| (bytes_in(&path), path)).collect()
    };
    wait::until_true("the compactions to end", LIMIT, || {
        let before = tables();
        thread::sleep(Duration::from_secs(3));
        Ok(tables() == before)
    })
}

/// Restores the only backup at `url`, and returns the fingerprint of its rows.
fn restored(target: Operator<'_>, url: &str) -> Result<(u32, u64)> {
    let (line, begun, mut peak) = (format!("restore --from {url}"), wait::now(), 0);
    thread::scope(|scope| {
        let restore = scope.spawn(|| target.done(&line));
        while !restore.is_finished() {
            peak = peak.max(bytes_in(target.home));
            thread::sleep(Duration::from_millis(100));
        }
        restore.join().expect("the restore does not panic")
    })?;
    eprintln!("{line}: {:.1?}, at most {peak} bytes of temporary files", begun.elapsed());
    assert_eq!(fs::read_dir(target.home)?.count(), 0, "temporary files are left");
    let fingerprint = Clients::connect(target.node.address())?.fingerprint()?;
    target.node.client()?.run("DROP KEYSPACE app")?;
    Ok(fingerprint)
}

#[test]
fn backups_are_incremental_and_each_restores_alone_into_another_cluster() -> Result<()> {
    let rows = u32::try_from(wait::count_of("BACKUP_ROWS", 25_000)?)?;
    let (store, home) = (S3Server::start()?, place::scratch("backup-objects")?);
    let nodes = wait::count_of("BACKUP_NODES", 3)?;
    let source = Cluster::builder("uploaded").nodes(nodes).start_app(&[TABLE])?;
    let operator =
        Operator { node: &source.nodes()[0], endpoint: store.endpoint(), home: home.path() };
    let clients = Clients::connect(operator.node.address())?;
    clients.fill(rows)?;
    wait_compacted(&source)?;
    let (mut fingerprints, mut uploaded) = (Vec::new(), Vec::new());
    for round in 0..5 {
        if round > 0 {
            clients.change(rows, rows / 100, round)?;
            operator.node.client()?.run(&format!("DELETE FROM app.t WHERE p = {round}"))?;
        }
        fingerprints.push(clients.fingerprint()?);
        let begun = wait::now();
        let backup = &operator.backups(&format!("backup --to {URL}"))?[0];
        let [sent, bytes] = ["uploaded_bytes", "bytes"].map(|field| total(backup, field));
        eprintln!("backup {round} uploaded {sent} of {bytes} bytes in {:.1?}", begun.elapsed());
        uploaded.push(sent);
    }
    ensure!(fingerprints[0].0 == rows && fingerprints.windows(2).all(|it| it[0] != it[1]));
    ensure!(uploaded[1] < uploaded[0] / 10, "{uploaded:?}");
    let stored = || Ok::<u64, anyhow::Error>(store.objects("shop")?.iter().map(|it| it.1).sum());
    ensure!(stored()? < uploaded.iter().sum::<u64>() + 10_000, "the reported bytes are too few");
    source.finish()?;

    let target = Cluster::builder("downloaded").nodes(1).set("cluster.partitions=16").start()?;
    let target_operator =
        Operator { node: &target.nodes()[0], endpoint: store.endpoint(), home: home.path() };
    let (names, copies) = (target_operator.names(URL)?, place::scratch("backup-copies")?);
    assert_eq!(names.len(), 5);
    store.copy_to("shop", copies.path())?;
    for (name, fingerprint) in names.iter().zip(&fingerprints).take(4) {
        let mut link = Command::new("cp");
        ensure!(link.args(["-al", "shop", name]).current_dir(copies.path()).status()?.success());
        let url = format!("file://{}/{name}", copies.path().display());
        for other in names.iter().filter(|other| *other != name) {
            target_operator.done(&format!("backup --to {url} --delete {other}"))?;
        }
        assert_eq!(restored(target_operator, &url)?, *fingerprint, "{name}");
    }
    target_operator.done(&format!("backup --to {URL} --delete --keep 1"))?;
    let left = target_operator.backups(&format!("backup --to {URL} --verify"))?;
    ensure!(left.len() == 1 && stored()? < total(&left[0], "bytes") + 100_000, "{left:?}");
    assert_eq!(restored(target_operator, URL)?, fingerprints[4]);
    target.finish()
}
