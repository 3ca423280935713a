//! Anti-entropy finds and merges replica differences, at a cost proportional to the difference.
//!
//! `ANTI_ENTROPY_ROWS` sets the number of rows; `make prove` uses a million.

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{settle, wait_equal_at};
use harness::commands::command_on;
use harness::cql::Batch;
use harness::{Client, Cluster, Consistency, Reply, admin, log, threads, wait};
use serde_json::{Value, json};

/// Rows per CQL partition, written in one batch.
const PARTITION_ROWS: usize = 10;
/// Number of concurrent clients.
const WRITERS: usize = 16;
/// Size of one value. A stored row with its key is less than three times as large.
const VALUE_BYTES: usize = 100;
const ROW_BYTES_MAX: u64 = 3 * VALUE_BYTES as u64;
/// Number of Merkle tree leaves per table, and the size of one row digest.
const BUCKETS: u64 = 1 << 14;
const DIGEST_BYTES: u64 = 16;
/// Timeout of a repair round, even with a million rows.
const ROUND_LIMIT: Duration = Duration::from_mins(8);

const TABLE: &str = "CREATE TABLE app.t (p int, n int, v text, PRIMARY KEY (p, n))";
const FORGETS: &str = "testing.forgets=true";

fn int(number: usize) -> Vec<u8> {
    i32::try_from(number).expect("the row number fits in i32").to_be_bytes().to_vec()
}

/// Writes `rows` rows through one node, which stamps them all.
fn load(node: IpAddr, rows: usize) -> Result<()> {
    let partitions = rows / PARTITION_ROWS;
    threads::each(0..WRITERS, |it| write(node, (it..partitions).step_by(WRITERS))).map(drop)
}

fn write(node: IpAddr, partitions: impl Iterator<Item = usize>) -> Result<()> {
    let mut client = Client::connect(node)?;
    let id = client.prepared_id("INSERT INTO app.t (p, n, v) VALUES (?, ?, ?)")?;
    for partition in partitions {
        let values = |row| {
            let text = format!("{partition}/{row} {}", "x".repeat(VALUE_BYTES));
            let text = text.as_bytes()[..VALUE_BYTES].to_vec();
            vec![Some(int(partition)), Some(int(row)), Some(text)]
        };
        let batch = Batch::unlogged(&id, (0..PARTITION_ROWS).map(values), Consistency::Quorum);
        let reply = client.batch(&batch)?;
        ensure!(reply == Reply::Void, "partition {partition}: {reply:?}");
    }
    Ok(())
}

/// Silently drops one row from each of `rows` CQL partitions on one node's disk.
fn forget(node: IpAddr, rows: usize, partitions: usize) -> Result<()> {
    let step = partitions / rows;
    let keys: Vec<String> = (0..rows).map(|row| hex::encode(int(row * step))).collect();
    let asked = json!({ "keyspace": "app", "table": "t", "keys": keys, "rows_each": 1 });
    let answer = admin::change(node, "testing/forget", &asked)?;
    ensure!(answer["rows"] == rows, "{answer}");
    Ok(())
}

/// Runs `starling repair --wait`, which must succeed, and returns its output.
fn repair_output(node: IpAddr, more: &[&str]) -> Result<String> {
    wait::output(command_on(node, &["repair", "--wait"])?.args(more), ROUND_LIMIT)
}

/// Like [`repair_output`], but returns the JSON output.
fn repair(node: IpAddr, more: &[&str]) -> Result<Value> {
    let output = repair_output(node, &[&["--json"], more].concat())?;
    serde_json::from_str(&output).with_context(|| output.clone())
}

fn number(round: &Value, field: &str) -> Result<u64> {
    round[field].as_u64().with_context(|| format!("no {field} in {round}"))
}

/// Returns the bytes exchanged with each peer, in both directions.
fn traffic(round: &Value) -> Result<Vec<u64>> {
    let peers = round["peers"].as_object().context("no peers")?.values();
    peers.map(|it| Ok(number(it, "bytes_sent")? + number(it, "bytes_received")?)).collect()
}

#[test]
fn one_round_repairs_exactly_what_is_missing_and_the_next_finds_nothing() -> Result<()> {
    let rows = wait::count_of("ANTI_ENTROPY_ROWS", 20_000)?;
    let builder = Cluster::builder("anti-entropy").without_anti_entropy().set(FORGETS);
    let cluster = builder.listed(&["testing.forgets"]).start_app(&[TABLE])?;
    let [asked, _, victim] = cluster.addresses()[..] else { anyhow::bail!("three nodes") };
    let start = wait::now();
    load(asked, rows)?;
    wait_equal_at(&cluster.addresses(), 3, ROUND_LIMIT)?;
    eprintln!("{rows} rows on each of 3 nodes, written in {:?}", start.elapsed());
    for missing in [10, 100, 1_000, 10_000].into_iter().filter(|it| it * PARTITION_ROWS <= rows) {
        let count = missing as u64;
        forget(victim, missing, rows / PARTITION_ROWS)?;
        if missing == 100 {
            let preview = repair(asked, &["--preview", "--table", "app.t"])?;
            let shown =
                ["differences", "mended_here", "mended_there"].map(|it| preview[it].as_u64());
            ensure!(shown == [Some(count), Some(0), Some(0)], "{preview}");
        }
        let round = repair(asked, &[])?;
        let found = ["differences", "mended_there", "mended_here"].map(|it| round[it].as_u64());
        ensure!(found == [Some(count), Some(count), Some(0)], "of {missing}: {round}");
        ensure!(number(&round, "rows_compared")? == 2 * rows as u64, "{round}");
        let bytes: u64 = traffic(&round)?.iter().sum();
        let took = number(&round, "took_ms")?;
        eprintln!("{missing:>6} rows missing: {bytes:>9} bytes, {took} ms, {round}");
        // The bound holds for 100 rows in a million. Beyond that, each missing row also costs the
        // row digests of its bucket.
        let digests =
            if missing > 100 { 2 * DIGEST_BYTES * (rows as u64 / BUCKETS + 1) } else { 0 };
        let bytes_max = count * (ROW_BYTES_MAX + digests) + (1 << 20);
        ensure!(bytes <= bytes_max, "{missing} rows cost {bytes} bytes");
    }
    let again = repair(asked, &[])?;
    ensure!(number(&again, "differences")? == 0, "{again}");
    let bytes = traffic(&again)?;
    eprintln!("none missing: {bytes:?} bytes with each peer, {} ms", number(&again, "took_ms")?);
    ensure!(bytes.iter().all(|bytes| *bytes < 64 << 10), "{bytes:?}");
    wait_equal_at(&cluster.addresses(), 3, ROUND_LIMIT)?;
    eprintln!("{}", repair_output(asked, &[])?);
    cluster.finish()
}

#[test]
fn missed_rows_arrive_without_a_scan_after_a_kill_of_all_nodes() -> Result<()> {
    let builder = Cluster::builder("journal").set("repair.interval=1s");
    let mut cluster = builder
        .set("testing.forget_hints=true")
        .listed(&["testing.forget_hints"])
        .start_app(&[TABLE])?;
    // The nodes store their trust meanwhile.
    let four_rounds = |cluster: &Cluster| {
        let metric = "starling_repair_rounds_total";
        cluster.wait_total(metric, cluster.total(metric)? + 3 * 4..)
    };
    load(cluster.addresses()[0], 5_000)?;
    four_rounds(&cluster)?;
    cluster.node(2).kill()?;
    load(cluster.addresses()[0], 500)?;
    cluster.node(0).kill()?;
    cluster.node(1).kill()?;
    cluster.bring_up_all()?;
    cluster.wait_total("starling_repair_rows_sent_total", 500..)?;
    four_rounds(&cluster)?;
    let scanned = cluster.total("starling_store_rows_read_total")?;
    ensure!(scanned < 1_000, "{scanned} rows were scanned");
    let sent = cluster.total("starling_repair_rows_sent_total")?;
    ensure!(sent <= 600, "{sent} rows were sent for 500 missed ones");
    cluster.wait_equal()?;
    cluster.finish()
}

#[test]
fn idle_nodes_give_the_space_of_their_journals_back() -> Result<()> {
    for nodes in [1, 2] {
        let builder = Cluster::builder("idle-journal").nodes(nodes).set("repair.interval=1s");
        let builder = builder.set(&format!("cluster.nodes_min={nodes}"));
        let cluster = builder.set("store.memtable_bytes=2MiB").start_app(&[TABLE])?;
        let rows = cluster.nodes()[0].data_dir().join("rows");
        let journal_bytes = || -> Result<usize> {
            let paths = fs::read_dir(&rows)?.flatten().map(|entry| entry.path());
            let tables = paths.filter(|path| path.extension().is_some_and(|it| it == "sst"));
            // The property `rocksdb.column.family.name` is near the end.
            let is_journal = |table: &Vec<u8>| {
                table.windows(11).rev().take(4_000).any(|it| it == b"namejournal")
            };
            Ok(tables.flat_map(fs::read).filter(is_journal).map(|table| table.len()).sum())
        };
        wait::until_true("a flush of the journal", ROUND_LIMIT, || {
            load(cluster.addresses()[0], 10_000)?;
            Ok(journal_bytes()? > 200_000)
        })?;
        wait::until_true("the journal to shrink", Duration::from_mins(2), || {
            Ok(journal_bytes()? < 80_000)
        })?;
        cluster.finish()?;
    }
    Ok(())
}

#[test]
fn vanished_rows_are_restored_after_a_scrub() -> Result<()> {
    let builder = Cluster::builder("scrub").set("repair.interval=1s").set(FORGETS);
    let cluster =
        builder.set("repair.scrub_interval=4s").listed(&["testing.forgets"]).start_app(&[TABLE])?;
    let nodes = cluster.addresses();
    load(nodes[0], 2_000)?;
    cluster.wait_equal()?;
    for node in &nodes {
        forget(*node, 40, 200)?;
        settle("the rows that vanished", || {
            let mut client = Client::connect(*node)?;
            let rows = client.rows_at("SELECT count(*) FROM app.t", Consistency::One)?;
            let found = rows.integer_at(0, 0)?;
            ensure!(found == 2_000, "{found} rows");
            Ok(())
        })?;
    }
    let output = admin::api(nodes[0], "repair")?;
    let exchanges = output["exchanges"].as_array().context("no exchanges")?;
    ensure!(exchanges.len() == 2, "{output}");
    cluster.finish()
}

#[test]
fn a_node_that_lost_its_rows_is_filled_behind_its_fence() -> Result<()> {
    let mut cluster =
        Cluster::builder("fence").seeds(1).without_anti_entropy().start_app(&[TABLE])?;
    for node in cluster.addresses() {
        ensure!(admin::api(node, "status")?["fenced"] == false, "a new cluster must not be fenced");
    }
    load(cluster.addresses()[0], 5_000)?;
    cluster.wait_equal()?;
    cluster.node(2).stop()?;
    // Remove the rows but keep the identity, so the node still owns its ring partitions.
    fs::remove_dir_all(cluster.nodes()[2].data_dir().join("rows"))?;
    cluster.bring_up(2)?;
    let filled = cluster.addresses()[2];
    ensure!(admin::api(filled, "status")?["fenced"] == false, "the node is ready but still fenced");
    ensure!(fences_lowered(&cluster)? == 1, "the node must have been fenced once");
    cluster.wait_equal()?;
    let mut client = Client::connect(filled)?;
    let rows = client.rows_at("SELECT count(*) FROM app.t", Consistency::One)?;
    ensure!(rows.integer_at(0, 0)? == 5_000, "{rows:?}");
    // A restart changes nothing.
    cluster.node(2).stop()?;
    cluster.bring_up(2)?;
    ensure!(fences_lowered(&cluster)? == 1, "a restart must not fence the node");
    cluster.finish()
}

#[test]
fn a_node_whose_data_was_rolled_back_is_filled_behind_its_fence() -> Result<()> {
    let builder = Cluster::builder("went-back").seeds(1).without_anti_entropy();
    let mut cluster = builder.listed(&[log::ROLLED_BACK]).start_app(&[TABLE])?;
    load(cluster.addresses()[0], 1_000)?;
    cluster.wait_equal()?;
    cluster.node(2).stop()?;
    cluster.node(2).back_up()?;
    cluster.bring_up(2)?;
    // The node stamps new siblings and new rows that are not in its backup.
    load(cluster.addresses()[2], 2_000)?;
    cluster.wait_equal()?;
    cluster.node(2).stop()?;
    cluster.node(2).go_back()?;
    cluster.bring_up(2)?;
    ensure!(fences_lowered(&cluster)? == 1, "the node must have been fenced once");
    // Writes that the node stamps now must not replace any existing version.
    load(cluster.addresses()[2], 1_000)?;
    cluster.wait_equal()?;
    for node in cluster.addresses() {
        let select = "SELECT sibling_count() FROM app.t";
        assert_eq!(Client::connect(node)?.rows_at(select, Consistency::One)?.count(), 4_000);
    }
    cluster.finish()
}

fn fences_lowered(cluster: &Cluster) -> Result<usize> {
    Ok(cluster.nodes()[2].log()?.matches("recovered all rows").count())
}
