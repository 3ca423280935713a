//! A read error that passes costs a lone node no row, and one that lasts costs only its sector.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cql::blob_literal;
use harness::damage::{self, Kind};
use harness::sickness::{self, LASTING, Sickness, spoil_sector};
use harness::{Cluster, Node, TestRng, admin, log, wait};

use super::load::read_back;

/// The rows of each table, and the size of their incompressible values.
const ROWS: usize = 600;
const ROW_BYTES: usize = 2_000;

/// The rows that touch one 32 KiB block of the WAL.
const BLOCK_ROWS: usize = (32 << 10) / ROW_BYTES + 2;

/// No start reads a sector more often.
const READS_MAX: u64 = 30;

const LIMIT: Duration = Duration::from_mins(1);

#[test]
fn a_passing_error_in_the_wal_costs_a_salvage_no_row() -> Result<()> {
    let outcome = fail_each_read("passing-salvage", Kind::Log, damage_table)?;
    assert_eq!(outcome.logged_rows, ROWS);
    Ok(())
}

#[test]
fn a_passing_error_in_the_manifest_costs_a_salvage_no_row() -> Result<()> {
    let outcome = fail_each_read("passing-manifest", Kind::Manifest, damage_table)?;
    assert_eq!(outcome.logged_rows, ROWS);
    Ok(())
}

#[test]
fn a_passing_error_costs_a_damaged_wal_no_further_row() -> Result<()> {
    let outcome = fail_each_read("passing-damaged", Kind::Log, |data| {
        let log = File::options().write(true).open(newest(Kind::Log, data)?)?;
        Ok(log.write_all_at(&[u8::MAX; 100], 100_000)?)
    })?;
    assert!((ROWS - BLOCK_ROWS..ROWS).contains(&outcome.logged_rows), "{outcome:?}");
    Ok(())
}

#[test]
fn a_passing_error_does_not_make_a_torn_wal_a_damaged_one() -> Result<()> {
    let outcome = fail_each_read("passing-torn", Kind::Log, |data| {
        let log = File::options().write(true).open(newest(Kind::Log, data)?)?;
        // This is a whole record of one byte with a wrong checksum, in a block of its own.
        let offset = log.metadata()?.len().next_multiple_of(32 << 10);
        Ok(log.write_all_at(&[1, 2, 3, 4, 1, 0, 1, 5], offset)?)
    })?;
    assert_eq!(outcome, Outcome { flushed_rows: ROWS, logged_rows: ROWS, keeps_store_id: true });
    Ok(())
}

#[test]
fn a_bad_sector_costs_no_other_block_of_its_folio() -> Result<()> {
    let mut cluster = filled_node("bad-folio")?;
    let node = cluster.node(0);
    node.kill()?;
    let _spoilt = spoil_sector(node, &newest(Kind::Log, &node.data_dir())?, 50, LASTING)?;
    sickness::use_large_folios(node)?;
    cluster.bring_up(0)?;
    let lost = ROWS - count(cluster.node(0), "logged")?;
    ensure!((1..=BLOCK_ROWS).contains(&lost), "{lost} rows are lost");
    cluster.finish()
}

/// A request repeats its read once. The pauses that tell a bad sector are left to the next start.
#[test]
fn a_request_does_not_wait_for_an_error_to_pass() -> Result<()> {
    let mut cluster = filled_node("passing-request")?;
    let node = cluster.node(0);
    let store = admin::status(node.address())?.store;
    let restarts = |node: &Node| anyhow::Ok(node.log()?.matches("restarting").count());
    let table = damage::largest_table(&node.data_dir())?;
    // The restart after the first round empties the caches.
    for failures in [2, 1] {
        let _spoilt = spoil_sector(node, &table, 50, failures)?;
        let mut client = node.client()?;
        for key in 0..ROWS {
            if client.run(&format!("SELECT v FROM app.flushed WHERE k = {key}")).is_err() {
                break;
            }
        }
        ensure!(sickness::has_used_failures(node)?, "no request has read the sector");
        wait::until_true("a restart", LIMIT, || {
            Ok(restarts(node)? > 0 && admin::is_ready(node.address()))
        })?;
    }
    assert_eq!(count(node, "flushed")?, ROWS);
    assert_eq!(admin::status(node.address())?.store, store);
    node.stop()?;
    assert_eq!(restarts(node)?, 1);
    cluster.finish()
}

/// What a start has recovered.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    flushed_rows: usize,
    logged_rows: usize,
    keeps_store_id: bool,
}

/// Starts copies of one damaged store. In each, another read of the middle of a file fails once.
/// All must end like the last one, in which no read fails.
fn fail_each_read(name: &str, kind: Kind, damage: impl Fn(&Path) -> Result<()>) -> Result<Outcome> {
    let mut cluster = filled_node(name)?;
    let node = cluster.node(0);
    let data = node.data_dir();
    let store = admin::status(node.address())?.store;
    node.kill()?;
    damage(&data)?;
    let mut outcomes = Vec::<Outcome>::new();
    for reads in 0..READS_MAX {
        node.back_up()?;
        let _spoilt = spoil_sector(node, &newest(kind, &data)?, 50, 1)?;
        sickness::delay_failures(node, reads)?;
        node.start()?;
        if let Err(error) = node.wait_ready(LIMIT) {
            ensure!(!node.is_running() && sickness::has_used_failures(node)?, error);
            node.start()?;
            node.wait_ready(LIMIT)?;
        }
        let has_failed = sickness::has_used_failures(node)?;
        Sickness::FailingReads.end(node)?;
        let outcome = Outcome {
            flushed_rows: count(node, "flushed")?,
            logged_rows: count(node, "logged")?,
            keeps_store_id: admin::status(node.address())?.store == store,
        };
        if !has_failed {
            // Two reads precede those of RocksDB, which opens a damaged store several times.
            ensure!(reads > 3, "only {reads} reads have failed");
            ensure!(outcomes.iter().all(|other| *other == outcome), "{outcomes:#?} {outcome:?}");
            return cluster.finish().map(|()| outcome);
        }
        outcomes.push(outcome);
        node.kill()?;
        node.go_back()?;
    }
    anyhow::bail!("a start reads the sector more than {READS_MAX} times")
}

/// Starts a lone node with the table `flushed` in an SSTable, and `logged` only in the WAL.
fn filled_node(name: &str) -> Result<Cluster> {
    let builder = Cluster::builder(name).nodes(1).seeds(0).with_sickness(1);
    let mut cluster = builder.listed(log::DAMAGE).start_app(&[
        "CREATE TABLE app.flushed (k int PRIMARY KEY, v blob) WITH conflict = 'lww'",
        "CREATE TABLE app.logged (k int PRIMARY KEY, v blob) WITH conflict = 'lww'",
    ])?;
    fill(cluster.node(0), "flushed")?;
    cluster.node(0).stop()?;
    cluster.bring_up(0)?;
    fill(cluster.node(0), "logged")?;
    Ok(cluster)
}

fn fill(node: &Node, table: &str) -> Result<()> {
    let mut client = node.client()?;
    let mut chance = TestRng::new(table);
    (0..ROWS).try_for_each(|key| {
        let value = blob_literal(&chance.bytes(ROW_BYTES));
        client.run(&format!("INSERT INTO app.{table} (k, v) VALUES ({key}, {value})"))
    })
}

fn count(node: &Node, table: &str) -> Result<usize> {
    let mut rows = 0;
    read_back(&mut node.client()?, &format!("SELECT k FROM app.{table}"), |_, _| {
        rows += 1;
        Ok(())
    })?;
    Ok(rows)
}

/// Damages a block of an SSTable, and marks the store as the reader of that block would.
fn damage_table(data: &Path) -> Result<()> {
    damage::flip_in_largest_table(data)?;
    Ok(fs::write(data.join("rows/DAMAGED"), "a block has a wrong checksum")?)
}

fn newest(kind: Kind, data: &Path) -> Result<PathBuf> {
    kind.files(data)?.pop().context("there is no such file")
}
