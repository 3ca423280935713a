//! Data directories and backups that earlier releases wrote.
//!
//! Each release has an archive with the directories `n1` to `n3`, and `expected.json`: queries with
//! the rows that the release itself returned. From the second release on it also has a `backup`.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use starling_tests::cluster::settle;
use starling_tests::{Cluster, Consistency, log, place, wait};
use tempfile::TempDir;

const FIRST: &str = "72afc4c";
const SECOND: &str = "372c66b";

#[test]
fn data_of_the_first_release_opens_whole() -> Result<()> {
    open_data(FIRST)
}

#[test]
fn data_of_the_second_release_opens_whole() -> Result<()> {
    open_data(SECOND)
}

#[test]
fn a_backup_of_the_second_release_is_restored_whole() -> Result<()> {
    let archive = unpack(SECOND)?;
    let cluster = Cluster::builder("released-backup").start()?;
    let backup = archive.path().join("backup");
    cluster.command(0, &["restore", backup.to_str().context("the path is not UTF-8")?])?;
    cluster.wait_schema()?;
    check_rows(&cluster, &archive)?;
    cluster.finish()
}

fn open_data(release: &str) -> Result<()> {
    let archive = unpack(release)?;
    // The nodes have new addresses, and look for each other at the old ones first.
    let mut cluster = Cluster::builder("released-data").listed(log::PEER_LOSS).build()?;
    for (node, name) in cluster.nodes().iter().zip(["n1", "n2", "n3"]) {
        fs::rename(archive.path().join(name), node.data_dir())?;
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    let count = "SELECT count(*) FROM r.series_lww";
    for node in cluster.nodes() {
        settle("all replicas", || node.client()?.rows_at(count, Consistency::All))?;
    }
    check_rows(&cluster, &archive)?;
    cluster.finish()
}

fn unpack(release: &str) -> Result<TempDir> {
    let directory = place::scratch("released")?;
    let mut tar = Command::new("tar");
    tar.args(["--zstd", "--no-same-owner", "-xf"])
        .arg(place::repository().join(format!("tests/data/{release}.tar.zst")));
    let status = tar.arg("-C").arg(directory.path()).status()?;
    ensure!(status.success(), "{tar:?}: {status}");
    Ok(directory)
}

/// Runs each query of `expected.json` and compares the rows, in their order.
fn check_rows(cluster: &Cluster, archive: &TempDir) -> Result<()> {
    let queries: Vec<Value> =
        serde_json::from_slice(&fs::read(archive.path().join("expected.json"))?)?;
    ensure!(!queries.is_empty(), "expected.json has no queries");
    let host = cluster.addresses()[0].to_string();
    for query in queries {
        let cql = query["cql"].as_str().context("a query has no text")?;
        let expected = query["rows"].as_array().context("a query has no rows")?;
        let expected: Vec<_> = expected.iter().filter_map(Value::as_str).collect();
        let mut shell = Command::new(place::binary()?);
        shell.args(["shell", &host, "--format", "json", "-e", cql]).env("HOME", archive.path());
        let outcome = wait::run(&mut shell, Duration::from_mins(1))?;
        ensure!(outcome.status.success(), "{cql}: {}", outcome.stderr);
        assert_eq!(outcome.stdout.lines().collect::<Vec<_>>(), expected, "{cql}");
    }
    Ok(())
}
