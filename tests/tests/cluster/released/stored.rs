//! Data directories and backups that earlier releases wrote.
//!
//! Each archive in `tests/data` has the directories `n1` to `n3`, and `expected.json`: queries with
//! the rows that the release itself returned. From the second release on it also has a `backup`.
//!
//! The archive of a secured cluster has its `secret`, and its backup is a tar archive. Its queries
//! may name a `role`, whose password is "password of ROLE", and a phrase of an expected `error`.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use starling_tests::cluster::settle;
use starling_tests::commands::{LIMIT, command_on};
use starling_tests::{Cluster, Consistency, log, place, wait};
use tempfile::TempDir;

#[test]
fn data_of_the_first_release_opens_whole() -> Result<()> {
    open_data("72afc4c")
}

#[test]
fn data_of_the_second_release_opens_whole() -> Result<()> {
    open_data("372c66b")
}

#[test]
fn data_of_the_third_release_opens_whole() -> Result<()> {
    open_data("3c78638")
}

#[test]
fn data_of_a_secured_cluster_opens_whole() -> Result<()> {
    open_data("3c78638-secured")
}

#[test]
fn a_backup_of_the_second_release_is_restored_whole() -> Result<()> {
    restore("372c66b")
}

#[test]
fn a_backup_of_the_third_release_is_restored_whole() -> Result<()> {
    restore("3c78638")
}

#[test]
fn a_backup_of_a_secured_cluster_is_restored_whole() -> Result<()> {
    restore("3c78638-secured")
}

#[test]
fn a_backup_of_a_secured_cluster_has_its_passwords_and_grants() -> Result<()> {
    let archive = unpack("3c78638-secured")?;
    let cluster = Cluster::builder("released-roles").nodes(1).secured().start()?;
    let directory = archive.path().to_str().context("the path is not UTF-8")?;
    let secret = cluster.secret_file().display().to_string();
    let (backup, options) = (format!("{directory}/backup"), ["--roles", "--secret-file", &secret]);
    cluster.command(0, &[&["restore", &backup, "--work-dir", directory], &options[..]].concat())?;
    let mut queries = queries(&archive)?;
    // The grants of the new cluster's `admin` are not those in the backup.
    queries.retain(|query| query["role"].is_string() && query["cql"] != "LIST ALL PERMISSIONS");
    ensure!(!queries.is_empty(), "expected.json has no query of a role");
    queries.iter().try_for_each(|query| check(&cluster, true, query))?;
    cluster.finish()
}

fn open_data(name: &str) -> Result<()> {
    let archive = unpack(name)?;
    let secret = archive.path().join("secret");
    // The nodes have new addresses, and look for each other at the old ones first.
    let builder = Cluster::builder("released-data").listed(log::PEER_LOSS);
    let mut cluster = if secret.exists() { builder.secured() } else { builder }.build()?;
    for (node, name) in cluster.nodes().iter().zip(["n1", "n2", "n3"]) {
        fs::rename(archive.path().join(name), node.data_dir())?;
    }
    if secret.exists() {
        fs::copy(&secret, cluster.secret_file())?;
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    let count = "SELECT count(*) FROM r.series_lww";
    for node in cluster.nodes() {
        settle("all replicas", || node.client()?.rows_at(count, Consistency::All))?;
    }
    for query in queries(&archive)? {
        check(&cluster, secret.exists(), &query)?;
    }
    cluster.finish()
}

/// Restores a backup into a new cluster. That restores no roles.
fn restore(name: &str) -> Result<()> {
    let archive = unpack(name)?;
    let cluster = Cluster::builder("released-backup").start()?;
    let directory = archive.path().to_str().context("the path is not UTF-8")?;
    cluster.command(0, &["restore", &format!("{directory}/backup"), "--work-dir", directory])?;
    cluster.wait_schema()?;
    for query in queries(&archive)?.iter().filter(|query| query["role"].is_null()) {
        check(&cluster, false, query)?;
    }
    cluster.finish()
}

fn unpack(name: &str) -> Result<TempDir> {
    let directory = place::scratch("released")?;
    let mut tar = Command::new("tar");
    tar.args(["--zstd", "--no-same-owner", "-xf"])
        .arg(place::repository().join(format!("tests/data/{name}.tar.zst")));
    let status = tar.arg("-C").arg(directory.path()).status()?;
    ensure!(status.success(), "{tar:?}: {status}");
    Ok(directory)
}

fn queries(archive: &TempDir) -> Result<Vec<Value>> {
    let queries: Vec<Value> =
        serde_json::from_slice(&fs::read(archive.path().join("expected.json"))?)?;
    ensure!(!queries.is_empty(), "expected.json has no queries");
    Ok(queries)
}

/// Runs a query and compares the rows, in their order.
fn check(cluster: &Cluster, is_secured: bool, query: &Value) -> Result<()> {
    let cql = query["cql"].as_str().context("a query has no text")?;
    let expected = query["rows"].as_array().context("a query has no rows")?;
    let expected: Vec<_> = expected.iter().filter_map(Value::as_str).collect();
    let mut shell = command_on(cluster.addresses()[0], &["shell", "--format", "json", "-e", cql])?;
    if is_secured {
        shell.arg("--secret-file").arg(cluster.secret_file());
    }
    if let Some(role) = query["role"].as_str() {
        shell.args(["--user", role]).env("STARLING_PASSWORD", format!("password of {role}"));
    }
    let outcome = wait::run(&mut shell, LIMIT)?;
    let is_refused = |error| !outcome.status.success() && outcome.stderr.contains(error);
    let is_right = query["error"].as_str().map_or(outcome.status.success(), is_refused);
    ensure!(is_right, "{query}: {outcome:?}");
    assert_eq!(outcome.stdout.lines().collect::<Vec<_>>(), expected, "{cql}");
    Ok(())
}
