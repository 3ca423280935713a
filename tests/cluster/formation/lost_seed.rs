//! A seed that lost its disk has forgotten its promises, so it must not vote.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use harness::admin::{readiness, status};
use harness::cluster::{MOVED_WITHIN, settle};
use harness::commands::run_on;
use harness::cql::simple_keyspace;
use harness::damage::Kind;
use harness::{Advice, Cluster, Consistency, Node, log};

/// The table that must survive.
const TABLES: &[&str] = &["CREATE TABLE app.t (k int PRIMARY KEY, v text)"];

#[test]
fn an_emptied_seed_takes_no_part_until_it_is_replaced() -> Result<()> {
    let mut cluster = Cluster::builder("emptied")
        .shipped_timeouts()
        .nodes(3)
        .listed(&["cannot vote on cluster metadata", "seed replace"])
        .start_app(TABLES)?;
    cluster.node(1).client()?.run("INSERT INTO app.t (k, v) VALUES (1, 'kept')")?;
    let before = status(cluster.addresses()[0])?;
    let old = before.store.clone();

    cluster.node(0).kill()?;
    cluster.node(0).empty()?;
    cluster.bring_up(0)?;
    cluster.wait_schema()?;
    let blank = status(cluster.addresses()[0])?;
    assert_eq!(blank.cluster, before.cluster, "no second cluster");
    ensure!(blank.store != old, "a wiped directory must get a new store id");
    ensure!(!blank.acceptors.contains(&blank.store), "it must not vote: {blank:?}");
    let (_, ready) = readiness(cluster.addresses()[0])?;
    ensure!(ready.contains("cannot vote on cluster metadata"), "/ready says {ready}");
    assert_served(&mut cluster)?;

    // One of the two intact seeds is down. The wiped seed must not count towards a majority.
    cluster.node(2).kill()?;
    let refusal = cluster.node(1).client()?.refusal("CREATE TABLE app.u (k int PRIMARY KEY)")?;
    // Match only the common text: proposals to give the wiped node its share may also interfere.
    ensure!(refusal.message.contains("reads and writes of rows still work"), "{refusal:?}");
    cluster.bring_up(2)?;

    cluster.advice(1, "seed replace")?.follow()?;
    cluster.node(2).kill()?;
    cluster.define(&["CREATE TABLE app.u (k int PRIMARY KEY)"])?;
    cluster.bring_up(2)?;
    cluster.wait_settled(3)?;
    cluster.expect_rows("SELECT v FROM app.t", ["kept"])?;
    for node in cluster.addresses() {
        let status = status(node)?;
        assert_eq!(status.cluster, before.cluster);
        ensure!(status.acceptors.contains(&blank.store), "{status:?}");
        ensure!(!status.acceptors.contains(&old), "{status:?}");
    }
    ensure!(cluster.node(0).log()?.contains("seed replace"), "the log does not say what to do");
    cluster.finish()
}

/// The last resort: only one of three seeds is left, and it continues alone.
#[test]
fn after_a_forced_reform_one_seed_decides_and_returning_seeds_follow() -> Result<()> {
    let mut cluster = Cluster::builder("reform")
        .shipped_timeouts()
        .nodes(3)
        .listed(&["seed reform"])
        .start_app(TABLES)?;
    let before = status(cluster.addresses()[0])?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    let refusal = cluster.node(0).client()?.refusal("CREATE TABLE app.u (k int PRIMARY KEY)")?;
    ensure!(refusal.message.contains("did not agree"), "{refusal:?}");

    cluster.command(0, &["seed", "reform", "--force", &before.store])?;
    cluster.define(&["CREATE TABLE app.u (k int PRIMARY KEY)"])?;
    let repeated = cluster.command(0, &["seed", "reform", "--force", &"0".repeat(32)]);
    ensure!(repeated.is_err(), "no member has such a store");

    cluster.node(1).start()?;
    cluster.bring_up(2)?;
    cluster.wait_schema()?;
    cluster.node(2).client()?.run("CREATE TABLE app.v (k int PRIMARY KEY)")?;
    cluster.wait_schema()?;
    for node in cluster.addresses() {
        let after = status(node)?;
        assert_eq!(after.cluster, before.cluster);
        assert_eq!(after.acceptors, std::slice::from_ref(&before.store));
    }
    let problems = cluster.problems()?;
    ensure!(problems.contains("only 1 of 3 seeds"), "{problems}");
    cluster.finish()
}

/// A single node has no peer that could restore its vote or its rows.
#[test]
fn a_cluster_of_one_whose_store_is_damaged_serves_again_by_itself() -> Result<()> {
    let listed = ["damaged", "salvag", "cannot be", "seed reform"];
    let mut cluster = Cluster::builder("lone")
        .nodes(1)
        .listed(&listed)
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v text)"])?;
    cluster.node(0).client()?.run("INSERT INTO app.t (k, v) VALUES (1, 'kept')")?;
    let before = status(cluster.addresses()[0])?;
    cluster.node(0).stop()?;
    let rows = cluster.node(0).data_dir().join("rows");
    fs::write(rows.join("CURRENT"), "MANIFEST-999999\n")?;
    cluster.bring_up(0)?;
    assert_served(&mut cluster)?;
    cluster.define(&["CREATE TABLE app.u (k int PRIMARY KEY)"])?;
    cluster.node(0).client()?.run("INSERT INTO app.t (k, v) VALUES (2, 'new')")?;
    let after = status(cluster.addresses()[0])?;
    ensure!(after.cluster == before.cluster && after.store != before.store, "{after:?}");
    assert_eq!(after.acceptors, [after.store]);
    cluster.finish()
}

/// What a node logs after [`damage_all_files`].
const SALVAGE: &[&str] =
    &["damaged", "salvag", "cannot be", "rocksdb", "not a member", "no other replica"];

/// A part of the status of a seed that waits for the metadata of its peers.
const WAITING: &str = "has lost the cluster metadata";

/// Makes the rows of a stopped node unreadable, and its metadata with them.
fn damage_all_files(node: &Node) -> Result<()> {
    for kind in [Kind::Table, Kind::Log] {
        for file in kind.files(&node.data_dir())? {
            overwrite(&file)?;
        }
    }
    Ok(())
}

fn overwrite(file: &Path) -> Result<()> {
    Ok(fs::write(file, vec![0xA5; usize::try_from(file.metadata()?.len())?])?)
}

/// Returns the `SSTables` with the metadata of a stopped node, oldest first.
fn metadata_tables(node: &Node) -> Result<Vec<PathBuf>> {
    let mut tables = Kind::Table.files(&node.data_dir())?;
    // This is the end of the property `rocksdb.column.family.name`, with its value.
    let has_metadata = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains("nameregister");
    tables.retain(|table| fs::read(table).is_ok_and(has_metadata));
    Ok(tables)
}

/// Waits until a node has the file that records its peers, or until it has none.
fn wait_peer_mark(node: &Node, is_set: bool) -> Result<()> {
    settle("the file `has-peers` to follow the metadata", || {
        ensure!(node.data_dir().join("has-peers").exists() == is_set, "it has not changed");
        Ok(())
    })
}

#[test]
fn the_only_seed_takes_its_lost_metadata_from_a_peer() -> Result<()> {
    let builder = Cluster::builder("salvaged-seed").nodes(3).seeds(1).listed(SALVAGE);
    let mut cluster = builder.start_app(TABLES)?;
    let insert = "INSERT INTO app.t (k, v) VALUES (1, 'kept')";
    cluster.node(1).client()?.run_at(insert, Consistency::All)?;
    let before = status(cluster.addresses()[0])?;
    wait_peer_mark(cluster.node(0), true)?;
    cluster.kill_all()?;
    damage_all_files(cluster.node(0))?;
    cluster.node(0).start()?;
    cluster.node(0).wait_reason(WAITING)?;

    (1..3).try_for_each(|node| cluster.node(node).start())?;
    cluster.advice(0, "seed reform")?.follow()?;
    cluster.wait_ready()?;
    cluster.define(&["CREATE TABLE app.u (k int PRIMARY KEY)"])?;
    assert_eq!(status(cluster.addresses()[0])?.cluster, before.cluster);
    cluster.expect_rows("SELECT v FROM app.t", ["kept"])?;
    cluster.node(0).wait_logged("registering with the cluster")?;
    cluster.allow_logged(&["seed reform"])?;
    cluster.finish()
}

#[test]
fn a_seed_whose_older_metadata_lists_no_peer_waits_too() -> Result<()> {
    let builder = Cluster::builder("once-alone").nodes(2).seeds(1).listed(SALVAGE);
    let mut cluster = builder.start_first(1)?;
    cluster.define_app(1, TABLES)?;
    // Each start moves the metadata from the WAL into a new SSTable.
    cluster.node(0).stop()?;
    cluster.bring_up(0)?;
    cluster.rejoin(1)?;
    cluster.wait_settled(2)?;
    cluster.define(&["CREATE TABLE app.u (k int PRIMARY KEY)"])?;
    cluster.node(0).stop()?;
    cluster.rejoin(0)?;
    wait_peer_mark(cluster.node(0), true)?;
    cluster.kill_all()?;
    let tables = metadata_tables(cluster.node(0))?;
    ensure!(tables.len() > 1, "no older metadata is left");
    overwrite(&tables[tables.len() - 1])?;
    cluster.node(0).start()?;
    cluster.node(0).wait_reason(WAITING)?;

    cluster.node(1).start()?;
    cluster.advice(0, "seed reform")?.follow()?;
    cluster.wait_ready()?;
    settle("the later table", || cluster.node(0).client()?.run("SELECT k FROM app.u"))?;
    cluster.allow_logged(&["seed reform"])?;
    cluster.finish()
}

/// The later cases have two more seeds with empty disks, which need the first one's vote. In the
/// last one, the seed still has the record that it was a member.
#[test]
fn a_seed_whose_peers_are_gone_forms_a_new_cluster_as_advised() -> Result<()> {
    for (seeds, loses_all) in [(1, true), (3, true), (3, false)] {
        let builder = Cluster::builder("last-seed").nodes(3).seeds(seeds).listed(SALVAGE);
        let mut cluster = builder.start_app(TABLES)?;
        let address = cluster.addresses()[0];
        let before = status(address)?;
        wait_peer_mark(cluster.node(0), true)?;
        cluster.wait_settled(3)?;
        // A start moves the metadata from the WAL into an SSTable.
        cluster.node(0).stop()?;
        cluster.rejoin(0)?;
        cluster.kill_all()?;
        if loses_all {
            damage_all_files(cluster.node(0))?;
        } else {
            metadata_tables(cluster.node(0))?.iter().try_for_each(|table| overwrite(table))?;
        }
        (1..3).try_for_each(|node| cluster.node(node).empty())?;
        cluster.start_all()?;
        cluster.node(0).wait_reason(WAITING)?;
        if seeds > 1 {
            cluster.node(1).wait_logged("not a member")?;
        }

        let shown = run_on(address, &["status"])?.stdout;
        let advised = shown.split("delete the file ").nth(1);
        let file = advised.and_then(|rest| rest.split_whitespace().next());
        fs::remove_file(file.with_context(|| format!("no file to delete in: {shown}"))?)?;
        cluster.wait_ready()?;
        ensure!(status(address)?.cluster != before.cluster);
        cluster.node(0).wait_logged(log::LOST_WRITES)?;
        ensure!(!cluster.node(0).data_dir().join("rows.damaged-1/RECOVERED").exists());
        cluster.define_app(3, TABLES)?;
        wait_peer_mark(cluster.node(0), true)?;
        cluster.finish()?;
    }
    Ok(())
}

#[test]
fn a_seed_whose_last_peer_has_left_waits_for_nobody() -> Result<()> {
    let builder = Cluster::builder("shrunk").nodes(2).listed(SALVAGE);
    let mut cluster = builder.set("moves.settle=200ms").start()?;
    wait_peer_mark(cluster.node(0), true)?;
    cluster.command(1, &["leave"])?;
    ensure!(cluster.node(1).wait_end(MOVED_WITHIN)?.success());
    wait_peer_mark(cluster.node(0), false)?;
    cluster.node(0).set("cluster.nodes_min=1");
    cluster.node(0).kill()?;
    damage_all_files(cluster.node(0))?;
    cluster.bring_up(0)?;
    cluster.define_app(1, TABLES)?;
    cluster.finish()
}

/// Every node knows the table and finds the row.
fn assert_served(cluster: &mut Cluster) -> Result<()> {
    for node in cluster.nodes() {
        let rows = node.client()?.rows("SELECT v FROM app.t WHERE k = 1")?;
        assert_eq!(rows.texts("v")?, ["kept"], "through {}", node.address());
    }
    Ok(())
}

#[test]
fn seed_replace_says_so_if_it_cannot_remove_the_old_node() -> Result<()> {
    let mut cluster = Cluster::builder("unremoved")
        .nodes(3)
        .listed(&["cannot vote on cluster metadata", "seed replace"])
        .start_app(TABLES)?;
    cluster.node(1).client()?.run("INSERT INTO app.t (k, v) VALUES (1, 'kept')")?;
    // Removing the only replica needs `--accept-loss`.
    cluster.define(&[&simple_keyspace("lone", 1)])?;
    cluster.node(0).kill()?;
    cluster.node(0).empty()?;
    cluster.bring_up(0)?;
    let outcome = cluster.advice(0, "seed replace")?.run()?;
    ensure!(outcome.stderr.contains("must still remove the old node"), "{outcome:?}");
    let new = status(cluster.addresses()[0])?;
    ensure!(!outcome.status.success() && new.acceptors.contains(&new.store));
    ensure!(outcome.stderr.contains("use --accept-loss"), "{outcome:?}");
    Advice::find(&outcome.stderr, "remove")?.with(&["--accept-loss"]).follow()?;
    cluster.wait_settled(3)?;
    cluster.expect_rows("SELECT v FROM app.t", ["kept"])?;
    cluster.finish()
}
