//! File corruption is either detected or harmless, and the node recovers all its data unaided.
//!
//! The node fetches unreadable rows from its peers and serves no reads until then. A seed node
//! correctly loses its vote, which the test restores before it corrupts the next file.
//!
//! `CORRUPTIONS` raises the count above that of `make test-long`, as `make prove-power` does.

use std::collections::BTreeSet;
use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::commands::run_on;
use harness::damage::{self, AppliedDamage, KINDS, Kind};
use harness::ledger::Ledger;
use harness::sickness::{LASTING, Sickness, spoil_sector};
use harness::{Advice, Client, Cluster, Consistency, Node, Tear, TestRng};
use harness::{admin, log, place, wait};

use super::load::read_back_at;

/// How often `make test-long` damages a file.
const CORRUPTIONS: usize = 4;
/// Corruptions per cluster. A fresh cluster keeps the data small.
const CORRUPTIONS_A_CLUSTER: usize = 10;

/// Number of initial rows, and of rows added before each corruption.
const ROWS: u32 = 3_000;
const ROWS_MORE: u32 = 100;
/// Size of a row's value, in bytes.
const PADDING: usize = 400;

const NODES: usize = 3;

/// How often the power is cut while a node salvages its store, and within how many milliseconds.
const CUTS: usize = 10;
const SALVAGE_MS: usize = 250;
/// Maximum number of rows in an `SSTable` block.
const BLOCK_ROWS: usize = 40;
const SALVAGES: &str = "starling_store_salvages_total";

/// Deadline for a node to recover and for the replicas to converge.
const LIMIT: Duration = Duration::from_mins(1);

#[test]
fn a_damaged_file_is_harmless_or_detected_and_repaired_from_peers() -> Result<()> {
    let count = wait::count_of("CORRUPTIONS", CORRUPTIONS)?;
    let mut chance = TestRng::new("what is damaged");
    let mut ledger = Ledger::open("corruptions")?;
    while ledger.done() < count {
        let more = CORRUPTIONS_A_CLUSTER.min(count - ledger.done());
        let Found { noticed, harmless } = one_cluster(more, &mut chance)?;
        let figures = format!("damaged files, {noticed} noticed, {harmless} harmless, 0 lost");
        eprintln!("corruptions: {more} {figures}");
        ledger.note(more, &figures)?;
    }
    Ok(())
}

/// With one replica, every row outside of the corrupt block must survive all power cuts.
#[test]
fn a_salvage_resumes_after_power_cuts_and_loses_one_block() -> Result<()> {
    let mut chance = TestRng::new("the moments of the cuts");
    let builder = Cluster::builder("salvage-cuts")
        .shipped_timeouts()
        .nodes(NODES)
        .set("store.memtable_bytes=1MiB");
    let mut cluster = builder.listed(log::DAMAGE).on_power_disks().start()?;
    define(&cluster, 1)?;
    let mut rows = 0;
    write(&cluster, &mut rows, ROWS)?;
    let victim = NODES - 1;
    cluster.node(victim).stop()?;
    damage::flip_in_largest_table(&cluster.node(victim).data_dir())?;
    for _ in 0..CUTS {
        cluster.node(victim).start()?;
        thread::sleep(Duration::from_millis(chance.below(SALVAGE_MS) as u64));
        // The first read that gets this far detects the corruption, and may fail.
        let _ = read_all(&cluster.nodes()[victim], rows, Consistency::One);
        thread::sleep(Duration::from_millis(chance.below(SALVAGE_MS) as u64));
        cluster.node(victim).lose_power(*chance.of_these(&[Tear::Clean, Tear::Torn]))?;
        cluster.node(victim).restore_power()?;
    }
    cluster.bring_up(victim)?;
    let node = &cluster.nodes()[victim];
    let view = wait::until_ok("all rows", LIMIT, || View::of(node, rows))?;
    let lost = 2 * rows as usize - view.rows.len();
    let salvages = admin::counter(node.address(), SALVAGES)?;
    eprintln!("{CUTS} power cuts, {salvages} salvages, {lost} rows were in the damaged block");
    ensure!(salvages > 0, "the node detected nothing");
    ensure!(lost <= BLOCK_ROWS, "{lost} rows are lost");
    cluster.finish()
}

#[test]
fn a_bad_sector_in_any_file_is_repaired_from_peers() -> Result<()> {
    let builder = Cluster::builder("bad-sectors").with_sickness(NODES).listed(log::DAMAGE);
    let mut cluster = builder.start()?;
    define(&cluster, NODES)?;
    let mut rows = 0;
    write(&cluster, &mut rows, ROWS)?;
    let victim = NODES - 1;
    let address = cluster.addresses()[victim];
    let data = cluster.node(victim).data_dir();
    let objects = place::scratch("bad-sectors")?;
    let backup = ["backup", "--to", &format!("file://{}", objects.path().display())];
    // Only the backup reads the first sector, and the others are read by the start.
    let sectors = [(Kind::Table, 50), (Kind::Table, 100), (Kind::Log, 0), (Kind::Manifest, 0)];
    for (kind, percent) in sectors.into_iter().chain([(Kind::Current, 0), (Kind::Identity, 0)]) {
        eprintln!("a bad sector at {percent}% of a {kind:?}");
        cluster.command(victim, &["repair", "--wait"])?;
        write(&cluster, &mut rows, ROWS_MORE)?;
        cluster.wait_equal()?;
        let store = admin::status(address)?.store;
        let node = cluster.node(victim);
        let is_serving = percent == 50;
        if !is_serving {
            node.kill()?;
        }
        let file = match kind {
            Kind::Table => damage::largest_table(&data)?,
            _ => kind.files(&data)?.pop().context("there is no such file")?,
        };
        let _spoilt = spoil_sector(node, &file, percent, LASTING)?;
        if is_serving {
            let failed = run_on(address, &backup)?;
            ensure!(!failed.status.success(), "{failed:?}");
            Advice::find(&failed.stderr, "repair")?.on(address).follow()?;
        } else {
            node.start()?;
        }
        wait::until_ok("a new store id", LIMIT, || {
            ensure!(admin::status(address)?.store != store);
            Ok(())
        })?;
        cluster.wait_ready()?;
        cluster.wait_alive()?;
        give_vote_back(&cluster)?;
        expect_all_rows(&cluster, rows)?;
    }
    // A bad sector in the WAL or the identity file causes no salvage.
    assert_eq!(admin::counter(address, SALVAGES)?, 4);
    ensure!(!data.join("rows.damaged-3").exists(), "the peers had all its rows");
    cluster.command(victim, &backup)?;
    cluster.finish()
}

#[test]
fn a_lone_node_gives_up_rows_only_for_a_lasting_error_in_a_part_of_a_file() -> Result<()> {
    let builder = Cluster::builder("failing-disk").nodes(1).seeds(0).with_sickness(1);
    let mut cluster = builder.set("store.memtable_bytes=1MiB").listed(log::DAMAGE).start()?;
    define(&cluster, 1)?;
    let mut rows = 0;
    write(&cluster, &mut rows, ROWS)?;
    let address = cluster.addresses()[0];
    let data = cluster.node(0).data_dir();
    let store = admin::status(address)?.store;
    let folder = place::scratch("failing-disk")?;
    let url = format!("file://{}", folder.path().display());
    cluster.command(0, &["backup", "--to", &url])?;
    let restarts = |node: &Node| anyhow::Ok(node.log()?.matches("restarting").count());
    // Each scrub flushes new tombstones, so that compactions read the sector too. They may also
    // remove it. RocksDB merges small files only with each other, so one tombstone would not do.
    let fail_until_restart = |cluster: &mut Cluster, failures| {
        let node = &cluster.nodes()[0];
        let before = restarts(node)?;
        let mut spoilt = Vec::new();
        wait::until_ok("a restart", LIMIT, || {
            if restarts(node)? == before {
                spoilt.push(spoil_sector(node, &damage::largest_table(&data)?, 50, failures)?);
                let keys = (0..100).map(|key| format!("-{}{key:02}", spoilt.len()));
                let keys = keys.collect::<Vec<_>>().join(", ");
                node.client()?.run(&format!("DELETE FROM app.lww WHERE k IN ({keys})"))?;
                cluster.command(0, &["repair", "--wait"])?;
            }
            ensure!(restarts(node)? > before && admin::is_ready(address));
            Ok(())
        })?;
        Sickness::FailingReads.end(node)
    };

    // A single failure restarts the node once a compaction meets it.
    fail_until_restart(&mut cluster, 1)?;
    for sickness in [Sickness::FailingReads, Sickness::FailingSync] {
        let node = cluster.node(0);
        node.kill()?;
        let log = Kind::Log.files(&data)?.pop().context("there is no WAL")?;
        let _spoilt = spoil_sector(node, &log, 0, LASTING)?;
        let names = || anyhow::Ok(fs::read_dir(data.join("rows"))?.count());
        let before = names()?;
        sickness.begin(node)?;
        node.start()?;
        assert_eq!(node.wait_end(LIMIT)?.code(), Some(1), "{sickness:?}");
        assert_eq!(names()?, before, "{sickness:?}");
        sickness.end(node)?;
        node.start()?;
        cluster.wait_ready()?;
    }
    assert_eq!(admin::status(address)?.store, store);
    expect_all_rows(&cluster, rows)?;

    for salvages in 1..=2 {
        fail_until_restart(&mut cluster, LASTING)?;
        assert_eq!(admin::counter(address, SALVAGES)?, salvages);
    }
    ensure!(data.join("rows.damaged-1/unreadable").exists(), "the only copy was deleted");
    let lost = 2 * rows as usize - read_all(cluster.node(0), rows, Consistency::One)?.len();
    // A sector holds about ten compressed blocks.
    ensure!(lost <= 2 * 10 * BLOCK_ROWS, "{lost} rows are lost");
    ensure!(cluster.node(0).log()?.contains("check the rows, or restore a backup"));
    cluster.command(0, &["restore", "--from", &url])?;
    expect_all_rows(&cluster, rows)?;
    cluster.finish()
}

fn expect_all_rows(cluster: &Cluster, rows: u32) -> Result<()> {
    for node in cluster.nodes() {
        assert_eq!(read_all(node, rows, Consistency::One)?.len(), 2 * rows as usize);
    }
    Ok(())
}

/// Counts of detected and harmless corruptions.
#[derive(Default)]
struct Found {
    noticed: usize,
    harmless: usize,
}

fn one_cluster(count: usize, chance: &mut TestRng) -> Result<Found> {
    let builder =
        Cluster::builder("corruption").shipped_timeouts().nodes(NODES).set("repair.interval=1s");
    let mut cluster = builder.set("store.memtable_bytes=1MiB").listed(log::DAMAGE).start()?;
    define(&cluster, NODES)?;
    let mut rows = 0;
    write(&cluster, &mut rows, ROWS)?;
    let mut found = Found::default();
    while found.noticed + found.harmless < count {
        write(&cluster, &mut rows, ROWS_MORE)?;
        let victim = chance.below(NODES);
        let before = View::of(&cluster.nodes()[victim], rows)?;
        let Some(done) = damage_and_start(&mut cluster, victim, chance)? else { continue };
        let is_noticed = judge(&mut cluster, victim, rows, &before);
        let is_noticed = is_noticed.with_context(|| done.to_string())?;
        eprintln!("    {}", if is_noticed { "noticed" } else { "harmless" });
        found.noticed += usize::from(is_noticed);
        found.harmless += usize::from(!is_noticed);
        if !is_noticed {
            // Otherwise it is detected later, possibly while another seed has no vote.
            done.undo()?;
        }
        give_vote_back(&cluster)?;
    }
    cluster.finish()?;
    Ok(found)
}

fn define(cluster: &Cluster, replicas: usize) -> Result<()> {
    cluster.define_app(
        replicas,
        &[
            "CREATE TABLE app.siblings (k int PRIMARY KEY, v text)",
            "CREATE TABLE app.lww (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
        ],
    )
}

/// Corrupts a file while the node is killed or stopped, or occasionally while it is running.
fn damage_and_start(
    cluster: &mut Cluster,
    victim: usize,
    chance: &mut TestRng,
) -> Result<Option<AppliedDamage>> {
    let kind = *chance.of_these(&KINDS);
    let victim = cluster.node(victim);
    let data = victim.data_dir();
    let is_serving = kind == Kind::Table && chance.below(2) == 0;
    match chance.below(2) {
        _ if is_serving => {}
        0 => victim.kill()?,
        _ => victim.stop()?,
    }
    let done = damage::damage(&data, kind, chance)?;
    if !is_serving {
        victim.start()?;
    }
    if let Some(done) = &done {
        eprintln!("{done}, {}", if is_serving { "while it serves" } else { "while it is down" });
    }
    Ok(done)
}

/// Waits for the victim to recover, then checks its rows and those of the cluster. Returns whether
/// it detected the corruption, which gives it a new store id.
fn judge(cluster: &mut Cluster, victim: usize, rows: u32, before: &View) -> Result<bool> {
    cluster.wait_ready()?;
    // The node restarts when it first reads the corrupt data, so it may be down for a while.
    let node = &cluster.nodes()[victim];
    let after = wait::until_ok("the victim to recover", LIMIT, || View::of(node, rows))?;
    let is_noticed = after.store != before.store;
    let lost = before.rows.difference(&after.rows).count();
    ensure!(is_noticed || lost == 0, "{lost} rows were lost undetected");
    cluster.wait_ready()?;
    for node in cluster.nodes() {
        let all = read_all(node, rows, Consistency::Quorum)?;
        ensure!(all.len() == 2 * rows as usize, "{} of {rows} rows twice at QUORUM", all.len());
    }
    cluster.wait_equal()?;
    Ok(is_noticed)
}

/// Runs `starling seed replace` for a seed with a new store id, as its status advises.
fn give_vote_back(cluster: &Cluster) -> Result<()> {
    for (node, address) in cluster.addresses().into_iter().enumerate() {
        let status = admin::status(address)?;
        if !status.acceptors.contains(&status.store) {
            cluster.advice(node, "seed replace")?.on(address).follow()?;
        }
    }
    Ok(())
}

/// A node's local rows and its store id.
struct View {
    store: String,
    rows: BTreeSet<(&'static str, i32)>,
}

impl View {
    fn of(node: &Node, rows: u32) -> Result<Self> {
        let rows = read_all(node, rows, Consistency::One)?;
        ensure!(admin::is_ready(node.address()), "the node is restarting");
        Ok(Self { store: admin::status(node.address())?.store, rows })
    }
}

const TABLES: [&str; 2] = ["siblings", "lww"];

/// Writes this many more rows to each table, at QUORUM and ten at a time.
fn write(cluster: &Cluster, rows: &mut u32, more: u32) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for first in (*rows..*rows + more).step_by(10) {
        for table in TABLES {
            let insert = |k: u32| {
                format!(
                    "INSERT INTO app.{table} (k, v) VALUES ({k}, '{}');",
                    value(k.cast_signed())
                )
            };
            let inserts: String = (first..first + 10).map(insert).collect();
            let batch = format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH");
            // The victim may have been marked up only a moment ago.
            wait::until_ok("a write at QUORUM", LIMIT, || client.run(&batch))?;
        }
    }
    *rows += more;
    Ok(())
}

/// Reads all rows through a node, and checks that each has the value that was written.
fn read_all(node: &Node, rows: u32, level: Consistency) -> Result<BTreeSet<(&'static str, i32)>> {
    let mut client: Client = node.client()?;
    let mut found = BTreeSet::new();
    for table in TABLES {
        let select = format!("SELECT k, v FROM app.{table}");
        read_back_at(&mut client, &select, level, |page, row| {
            let number = page.int(row, "k")?;
            let text = page.cells[row][1].as_deref();
            assert_eq!(text, Some(value(number).as_bytes()), "row {number}: wrong value");
            assert!(number.cast_unsigned() < rows, "row {number} was never written");
            found.insert((table, number));
            Ok(())
        })?;
    }
    Ok(found)
}

fn value(number: i32) -> String {
    // Each row has distinct padding, so that a misplaced row is detected.
    format!("{number}-").repeat(PADDING / format!("{number}-").len())
}
