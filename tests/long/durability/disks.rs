//! Disks that are full, and disks that fail to sync.

use std::fs;
use std::io::{self, Read as _};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle_true;
use harness::commands::run_on;
use harness::cql::blob_literal;
use harness::cql::code::OVERLOADED;
use harness::power::Mounted;
use harness::sickness::Sickness;
use harness::{Client, Cluster, Consistency, Reply, Tear, TestRng, admin, wait};

use super::load::{define, verify, write_while};

/// Size of the disk that is filled.
const DISK_BYTES: u64 = 64 << 20;
/// Size of a filler file, which the test deletes to free space.
const BALLAST_BYTES: usize = 24 << 20;
/// Size of a row's incompressible value.
const ROW_BYTES: usize = 8 << 10;

/// The expected phrase in the error message.
const FULL: &str = "disk nearly full";

/// Number of consecutive rejected writes after which the disk counts as full.
const REFUSALS: usize = 20;
const BETWEEN_REFUSALS: Duration = Duration::from_millis(200);

/// Count and size of the overwritten rows, a quarter of the disk in total, and the rounds.
const AGAIN_ROWS: i32 = 512;
const AGAIN_BYTES: usize = 32 << 10;
const ROUNDS: i32 = 8;

const REFUSALS_FOR_SPACE: &str = "starling_commit_refusals_for_space_total";

/// Deadline for a node to exit after a disk error.
const END_LIMIT: Duration = Duration::from_secs(10);

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_deletes_and_takes_writes_again_when_there_is_room()
-> Result<()> {
    let builder = Cluster::builder("disk-full").shipped_timeouts().nodes(1).seeds(0);
    let builder = builder.set("cluster.nodes_min=1");
    let builder = builder.set("store.reserve_bytes=16MiB").set("store.memtable_bytes=4MiB");
    let mut cluster = builder.set("store.cache_bytes=8MiB").with_lanes().build()?;
    let data = cluster.node(0).data_dir();
    let mounted = Mounted::tmpfs(&data, DISK_BYTES)?;
    let ballast = data.join("ballast");
    fs::write(&ballast, vec![0; BALLAST_BYTES])?;
    cluster.bring_up_all()?;
    cluster.define_app(
        1,
        &[
            "CREATE TABLE app.siblings (k int PRIMARY KEY, v blob)",
            "CREATE TABLE app.lww (k int PRIMARY KEY, v blob) WITH conflict = 'lww'",
        ],
    )?;
    let mut client = cluster.nodes()[0].client()?;
    let mut acknowledged = Vec::new();
    let mut next = 0;
    let mut refusals = 0;
    // The node reclaims what space it can, and then accepts a few more writes.
    while refusals < REFUSALS {
        ensure!(next < i32::try_from(DISK_BYTES / ROW_BYTES as u64)?, "the disk does not fill up");
        if write(&mut client, &mut next, &mut acknowledged)? {
            refusals = 0;
        } else {
            refusals += 1;
            thread::sleep(BETWEEN_REFUSALS);
        }
    }
    eprintln!("{} rows fill the disk", acknowledged.len());
    ensure!(admin::counter(cluster.nodes()[0].address(), REFUSALS_FOR_SPACE)? >= 20);
    check(&mut client, &acknowledged)?;
    for table in ["siblings", "lww"] {
        let statement = format!("DELETE FROM app.{table} WHERE k = 1000000");
        client.run(&statement)?;
        let rows = client.rows(&format!("SELECT k FROM app.{table} WHERE k = 1"))?;
        ensure!(rows.count() <= 1);
    }
    fs::remove_file(&ballast)?;
    for _ in 0..REFUSALS {
        wait::until_true("writes to be accepted again", END_LIMIT, || {
            write(&mut client, &mut next, &mut acknowledged)
        })?;
    }
    check(&mut client, &acknowledged)?;
    cluster.node(0).stop()?;
    cluster.bring_up(0)?;
    check(&mut cluster.nodes()[0].client()?, &acknowledged)?;
    cluster.node(0).stop()?;
    drop(mounted);
    cluster.finish()
}

/// Starts a single node on a small disk, with a last-write-wins table.
fn on_a_small_disk(name: &str, disk_bytes: u64) -> Result<(Cluster, Mounted)> {
    let builder =
        Cluster::builder(name).shipped_timeouts().nodes(1).seeds(0).set("cluster.nodes_min=1");
    let builder = builder.set("store.reserve_bytes=8MiB").set("store.memtable_bytes=4MiB");
    // Both a compaction and an update of the clock bound log errors when they run out of space.
    let mut cluster = builder.listed(&["rocksdb", "the disk is full"]).build()?;
    let mounted = Mounted::tmpfs(&cluster.node(0).data_dir(), disk_bytes)?;
    cluster.bring_up_all()?;
    cluster
        .define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY, v blob) WITH conflict = 'lww'"])?;
    Ok((cluster, mounted))
}

/// Writes a row of the table `t`. Returns whether the write was accepted.
fn write_again(client: &mut Client, key: i32, round: i32) -> Result<bool> {
    insert(client, "t", key, &noise(key ^ round << 16, AGAIN_BYTES))
}

#[test]
fn repeated_overwrites_do_not_fill_a_disk_permanently() -> Result<()> {
    let (mut cluster, mounted) = on_a_small_disk("disk-again", DISK_BYTES)?;
    let mut client = cluster.nodes()[0].client()?;
    for round in 0..ROUNDS {
        for key in 0..AGAIN_ROWS {
            wait::until_true("a write to be accepted", END_LIMIT * 2, || {
                write_again(&mut client, key, round)
            })?;
        }
    }
    for key in (0..AGAIN_ROWS).step_by(37) {
        let rows = client.rows(&format!("SELECT v FROM app.t WHERE k = {key}"))?;
        let value = rows.cells.first().and_then(|row| row[0].as_ref()).context("a row is lost")?;
        ensure!(*value == noise(key ^ (ROUNDS - 1) << 16, AGAIN_BYTES), "row {key} is stale");
    }
    cluster.node(0).stop()?;
    drop(mounted);
    cluster.finish()
}

#[test]
fn truncate_frees_space_on_a_full_disk() -> Result<()> {
    let (mut cluster, mounted) = on_a_small_disk("disk-truncate", DISK_BYTES)?;
    let mut client = cluster.nodes()[0].client()?;
    let (mut key, mut refusals) = (0, 0);
    while refusals < REFUSALS {
        let is_taken = write_again(&mut client, key, 0)?;
        refusals = if is_taken { 0 } else { refusals + 1 };
        key += i32::from(is_taken);
        thread::sleep(if is_taken { Duration::ZERO } else { BETWEEN_REFUSALS });
    }
    eprintln!("{key} rows fill the disk");
    client.run("TRUNCATE app.t")?;
    for key in 0..AGAIN_ROWS {
        wait::until_true("a write after TRUNCATE", END_LIMIT, || write_again(&mut client, key, 1))?;
    }
    cluster.node(0).stop()?;
    drop(mounted);
    cluster.finish()
}

#[test]
fn dropped_rows_are_given_up_when_the_disk_fills() -> Result<()> {
    const LARGE_DISK_BYTES: u64 = 256 << 20;
    let (mut cluster, mounted) = on_a_small_disk("disk-dropped", LARGE_DISK_BYTES)?;
    let data = cluster.node(0).data_dir();
    let free_bytes = || {
        let disk = rustix::fs::statvfs(&data)?;
        anyhow::Ok(disk.f_bavail * disk.f_frsize)
    };
    let mut client = cluster.nodes()[0].client()?;
    for key in 0..2 * AGAIN_ROWS {
        ensure!(write_again(&mut client, key, 0)?);
    }
    client.run("TRUNCATE app.t")?;
    let restore = ["restore", "--dropped", "--table", "app.t", "--dry-run"];
    ensure!(cluster.command(0, &restore)?.contains(&(2 * AGAIN_ROWS).to_string()));

    // Less than a tenth of the disk stays free. The node also frees space by deleting its WAL
    // files, so the ballast grows until the rows are given up.
    let mut ballast = fs::File::create(data.join("ballast"))?;
    settle_true("the rows to be given up", || {
        let excess = free_bytes()?.saturating_sub(LARGE_DISK_BYTES / 16);
        io::copy(&mut io::repeat(0).take(excess), &mut ballast)?;
        Ok(client.rows("SELECT number FROM system_views.dropped_tables")?.count() == 0)
    })?;
    settle_true("the space of the dropped rows", || {
        let used_bytes = LARGE_DISK_BYTES - free_bytes()? - ballast.metadata()?.len();
        Ok(used_bytes < u64::try_from(2 * AGAIN_ROWS)? * AGAIN_BYTES as u64)
    })?;
    let refused = run_on(cluster.addresses()[0], &restore)?;
    ensure!(refused.status.code() == Some(1), "{refused:?}");
    ensure!(refused.stderr.contains("no node keeps"), "{refused:?}");
    ballast.set_len(0)?;
    drop(ballast);
    wait::until_true("a write to be accepted", END_LIMIT, || write_again(&mut client, 0, 1))?;
    cluster.node(0).stop()?;
    drop(mounted);
    cluster.finish()
}

/// Far from its reserve, a node checks the free space only every few commits. RocksDB itself then
/// finds the disk full.
#[test]
fn a_node_recovers_under_load_after_another_program_has_filled_its_disk() -> Result<()> {
    const LARGE_DISK_BYTES: u64 = 512 << 20;
    let (mut cluster, mounted) = on_a_small_disk("disk-sudden", LARGE_DISK_BYTES)?;
    let (mut client, mut key) = (cluster.nodes()[0].client()?, 0);
    let ballast = cluster.node(0).data_dir().join("ballast");
    // A WAL file is preallocated, so the next one must be due before the next check.
    let mut counts = (0..40).map(|round| 35 + round * 13 % 64);
    while !cluster.node(0).log()?.contains("No space left on device") {
        for _ in 0..counts.next().context("no write has reached the full disk")? {
            ensure!(write_again(&mut client, key, 0)?);
            key += 1;
        }
        let mut zeros = io::repeat(0).take(LARGE_DISK_BYTES);
        ensure!(io::copy(&mut zeros, &mut fs::File::create(&ballast)?).is_err());
        while write_again(&mut client, key, 0)? {
            key += 1;
        }
        fs::remove_file(&ballast)?;
        // Without a pause, writes arrive while RocksDB recovers.
        let until = wait::now() + END_LIMIT * 3;
        while client.refusal("INSERT INTO app.t (k) VALUES (-1)").is_ok() {
            ensure!(wait::now() < until, "the node still refuses writes");
        }
    }
    cluster.node(0).kill()?;
    cluster.bring_up(0)?;
    let rows = cluster.nodes()[0].client()?.rows("SELECT count(*) FROM app.t")?;
    ensure!(rows.integer_at(0, 0)? == i64::from(key) + 1, "{rows:?} instead of {key} + 1");
    cluster.node(0).stop()?;
    drop(mounted);
    cluster.finish()
}

/// The WAL is larger than any space that a start can free.
#[test]
fn a_node_restarts_without_any_free_space_and_keeps_its_rows() -> Result<()> {
    const ROWS: i32 = 256;
    let builder = Cluster::builder("disk-restart").nodes(2).with_sickness(0);
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v blob) WITH conflict = 'lww'";
    let mut cluster = builder.without_lag().start_app(&[table])?;
    let full = Sickness::FullDisk(0);
    for (round, is_killed) in [(1, false), (2, true)] {
        let mut client = cluster.node(0).client()?;
        for key in (round - 1) * ROWS..round * ROWS {
            ensure!(write_again(&mut client, key, 0)?);
        }
        if is_killed { cluster.node(0).kill() } else { cluster.node(0).stop() }?;
        full.begin(cluster.node(0))?;
        // The second start has space, and replays the WAL that the first one has kept.
        for is_full in [true, false] {
            cluster.bring_up(0)?;
            let mut client = cluster.node(0).client()?;
            let rows = client.rows_at("SELECT count(*) FROM app.t", Consistency::One)?;
            ensure!(rows.integer_at(0, 0)? == i64::from(round * ROWS), "{rows:?}");
            if is_full {
                full.end(cluster.node(0))?;
                wait::until_ok("a write", END_LIMIT * 3, || {
                    client.run("INSERT INTO app.t (k) VALUES (0)")
                })?;
                cluster.node(0).kill()?;
            }
        }
        cluster.wait_alive()?;
    }
    cluster.finish()
}

/// A replica is down, so no record is verified. Long keys make them twice as large as the disk.
#[test]
fn the_journal_does_not_fill_a_small_disk() -> Result<()> {
    let builder = Cluster::builder("disk-journal").nodes(2).with_sickness(0);
    let builder = builder.set("store.reserve_bytes=8MiB").set("store.memtable_bytes=8MiB");
    let table =
        "CREATE TABLE app.t (p int, c text, v int, PRIMARY KEY (p, c)) WITH conflict = 'lww'";
    let mut cluster = builder.start_app(&[table])?;
    Sickness::FullDisk(160 << 20).begin(cluster.node(0))?;
    // A running node adapts the journal's limit only every five seconds.
    cluster.node(0).stop()?;
    cluster.bring_up(0)?;
    cluster.node(1).kill()?;
    let keys: Vec<_> = (0..100).map(|key| format!("'{key:02000}'")).collect();
    let update = format!("UPDATE app.t SET v = 1 WHERE p = 1 AND c IN ({})", keys.join(", "));
    let mut client = cluster.node(0).client()?;
    for round in 0..1_600 {
        let reply = client.query_at(&update, Consistency::One)?;
        ensure!(reply == Reply::Void, "write {round}: {reply:?}");
    }
    cluster.finish()
}

/// Unsynced data stays in the page cache, so a power cut reveals whether the node relied on it.
#[test]
fn a_sync_that_fails_ends_the_node_at_once_and_nothing_unsynced_was_acknowledged() -> Result<()> {
    let builder = Cluster::builder("disk-sync").shipped_timeouts().nodes(1).seeds(0).with_lanes();
    let mut cluster = builder.on_power_disks().listed(&["sync", "rocksdb", "No such"]).start()?;
    define(&cluster, 1)?;
    let promises = write_while(&mut cluster, |cluster, writers| {
        writers.wait_progress()?;
        cluster.node(0).disk()?.fail_syncs_after(100);
        let status = cluster.node(0).wait_end(END_LIMIT)?;
        ensure!(status.code() == Some(1), "the node ended with {status}");
        thread::sleep(Duration::from_millis(100)); // Let clients record their responses.
        cluster.node(0).lose_power(Tear::Clean)?;
        cluster.node(0).restore_power()?;
        cluster.bring_up(0)?;
        writers.wait_progress()
    })?;
    verify(&cluster, &promises)?;
    cluster.finish()
}

/// Writes the next row, alternating between the tables. Returns whether it was accepted.
fn write(client: &mut Client, next: &mut i32, acknowledged: &mut Vec<i32>) -> Result<bool> {
    let number = *next;
    *next += 1;
    let is_accepted = insert(client, table_of(number), number, &noise(number, ROW_BYTES))?;
    acknowledged.extend(is_accepted.then_some(number));
    Ok(is_accepted)
}

/// Returns whether the row was accepted. Only a full disk may refuse it.
fn insert(client: &mut Client, table: &str, key: i32, value: &[u8]) -> Result<bool> {
    let value = blob_literal(value);
    match client.query(&format!("INSERT INTO app.{table} (k, v) VALUES ({key}, {value})"))? {
        Reply::Void => Ok(true),
        Reply::Refused(it) if it.code == OVERLOADED && it.message.contains(FULL) => Ok(false),
        reply => anyhow::bail!("{reply:?}"),
    }
}

fn table_of(number: i32) -> &'static str {
    if number % 2 == 0 { "siblings" } else { "lww" }
}

/// Returns the pseudo-random value of a row.
fn noise(number: i32, bytes: usize) -> Vec<u8> {
    TestRng::of(number.cast_unsigned().into()).bytes(bytes)
}

/// Reads every acknowledged row and checks its contents.
fn check(client: &mut Client, acknowledged: &[i32]) -> Result<()> {
    for &number in acknowledged {
        let table = table_of(number);
        let rows = client.rows(&format!("SELECT v FROM app.{table} WHERE k = {number}"))?;
        let value = rows.cells.first().and_then(|row| row[0].as_ref());
        let value = value.with_context(|| format!("row {number} is lost"))?;
        ensure!(*value == noise(number, ROW_BYTES), "row {number} has changed");
    }
    Ok(())
}
