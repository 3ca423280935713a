//! Nodes that start from an older copy of their data directories.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::changes::Consumer;
use harness::cluster::{Builder, settle, settle_true};
use harness::commands::{run_on, starling, succeed};
use harness::cql::simple_keyspace;
use harness::{Advice, Cluster, Consistency, Node, admin, log};

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY) WITH conflict = 'lww'";
const GC_AGE: Duration = Duration::from_secs(10);

fn builder(name: &str) -> Builder {
    Cluster::builder(name)
        .set("cluster.partitions=4")
        .listed(&[log::ROLLED_BACK, "not a member of the cluster yet"])
}

fn keys(node: &Node, level: Consistency) -> Result<Vec<String>> {
    node.client()?.rows_at("SELECT k FROM app.t", level)?.sorted()
}

pub(crate) fn declare(node: &Node, options: &[&str]) -> Result<String> {
    succeed(&[&["rolled-back", &node.data_dir().to_string_lossy()], options].concat())
}

fn expect_refusal(node: &mut Node) -> Result<()> {
    node.start()?;
    node.expect_exit("--keep-old-rows", 5)
}

/// Returns the `rolled-back` command that a node has logged last, for its directory.
pub(crate) fn advised(node: &Node) -> Result<Advice> {
    Ok(Advice::find(&node.log()?, "rolled-back")?.fill("DIR", node.data_dir().display()))
}

/// Starts a copy, and runs the command with which it exits.
fn follow_refusal(node: &mut Node) -> Result<()> {
    expect_refusal(node)?;
    advised(node)?.follow().map(drop)
}

fn wait_for_status(node: &Node, text: &str) -> Result<()> {
    settle(text, || {
        let status = run_on(node.address(), &["status"])?.stdout;
        ensure!(status.contains(text), "{status}");
        Ok(())
    })
}

#[test]
fn a_witness_that_returns_late_makes_a_serving_node_recover() -> Result<()> {
    let builder = builder("rollback-late").keeping_replicas_stale();
    let mut cluster = builder.start_app(&[TABLE])?;
    let (victim, witness, absent) = (0, 1, 2);
    let address = cluster.addresses()[victim];
    let store = admin::status(address)?.store;
    cluster.node(absent).stop()?;
    cluster.node(victim).stop()?;
    cluster.node(victim).back_up()?;
    cluster.rejoin(victim)?;
    let insert = "INSERT INTO app.t (k) VALUES (1)";
    cluster.node(victim).client()?.run_at(insert, Consistency::Quorum)?;
    cluster.node(witness).stop()?;
    cluster.node(victim).kill()?;
    cluster.node(victim).go_back()?;

    [victim, absent].into_iter().try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_ready()?;
    assert_eq!(admin::status(address)?.store, store, "no live node knows better");
    cluster.node(witness).start()?;
    settle_true("the node to recover under a new store id", || {
        Ok(admin::status(address)?.store != store && admin::is_ready(address))
    })?;
    cluster.node(witness).stop()?;
    assert_eq!(keys(cluster.node(victim), Consistency::One)?, ["1"]);
    assert_eq!(cluster.node(victim).log()?.matches(log::ROLLED_BACK).count(), 1);
    cluster.finish()
}

#[test]
fn a_copy_from_before_a_purge_is_refused_until_the_operator_decides() -> Result<()> {
    let builder = builder("rollback-purged").seeds(1).with_test_clock();
    // Two of the three replicas lose data.
    let builder = builder.listed(&[log::LOST_WRITES]);
    let mut cluster = builder.set(&format!("gc.age={GC_AGE:?}")).start_app(&[TABLE])?;
    let mut client = cluster.node(0).client()?;
    for key in [1, 2] {
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({key})"), Consistency::All)?;
    }
    for node in [1, 2] {
        cluster.node(node).stop()?;
        cluster.node(node).back_up()?;
    }
    // An intact directory may be down for any time.
    cluster.advance_clocks(GC_AGE * 100)?;
    cluster.rejoin_all()?;
    client.run_at("DELETE FROM app.t WHERE k = 1", Consistency::All)?;
    cluster.skip_gc_ages(GC_AGE)?;
    cluster.wait_total("starling_purged_rows_total", 3..)?;

    // A trial start in isolation, before the original's last run, makes the copy no younger.
    cluster.kill_all()?;
    let node = cluster.node(2);
    let original = node.data_dir().with_extension("original");
    std::fs::rename(node.data_dir(), &original)?;
    std::fs::create_dir(node.data_dir())?;
    node.go_back()?;
    node.start()?;
    let mut alone = settle("the copy to serve", || node.client())?;
    alone.run_at("INSERT INTO app.t (k) VALUES (3)", Consistency::One)?;
    drop(alone);
    node.stop()?;
    node.back_up()?;
    node.empty()?;
    std::fs::rename(original, node.data_dir())?;
    cluster.rejoin_all()?;

    let node = cluster.node(2);
    node.kill()?;
    node.go_back()?;
    declare(node, &[])?;
    expect_refusal(node)?;
    cluster.kill_all()?;
    // The directory remembers the refusal, so it needs no witness any more.
    expect_refusal(cluster.node(2))?;
    assert_eq!(cluster.node(2).log()?.matches("holds acknowledged writes").count(), 2);
    std::fs::remove_dir_all(cluster.node(2).data_dir().join("rows"))?;
    cluster.node(1).go_back()?;
    cluster.node(0).start()?;
    settle("the witness to listen", || admin::readiness(cluster.addresses()[0]))?;
    expect_refusal(cluster.node(1))?;
    ensure!(!cluster.node(1).log()?.contains("holds acknowledged writes"));
    assert_eq!(settle("a read", || keys(&cluster.nodes()[0], Consistency::One))?, ["2"]);

    advised(cluster.node(1))?.fill("--drop-old-rows", "--keep-old-rows").follow()?;
    cluster.rejoin_all()?;
    cluster.expect_rows("SELECT k FROM app.t", [1, 2])?;
    cluster.finish()
}

#[test]
fn old_rows_are_dropped_only_while_most_replicas_are_intact() -> Result<()> {
    const KEPT: &str = "deleted rows may return in";
    let builder = builder("rollback-majority").seeds(1).with_test_clock();
    let builder = builder.set(&format!("gc.age={GC_AGE:?}")).listed(&[log::LOST_WRITES, KEPT]);
    let mut cluster = builder.start_app(&[TABLE])?;
    let mut client = cluster.node(0).client()?;
    for (keyspace, factor) in [("one", 1), ("two", 2)] {
        cluster.define(&[&simple_keyspace(keyspace, factor), &TABLE.replace("app", keyspace)])?;
    }
    for keyspace in ["app", "one", "two"] {
        let insert = |key| format!("INSERT INTO {keyspace}.t (k) VALUES ({key})");
        (0..40).try_for_each(|key| client.run_at(&insert(key), Consistency::All))?;
    }
    for node in [1, 2] {
        cluster.node(node).stop()?;
        cluster.node(node).back_up()?;
    }
    cluster.rejoin_all()?;
    client.run_at("DELETE FROM app.t WHERE k = 0", Consistency::All)?;
    cluster.skip_gc_ages(GC_AGE)?;
    cluster.wait_total("starling_purged_rows_total", 3..)?;

    // The copy waits for a replica that is down, also after a restart.
    cluster.node(1).stop()?;
    let waits = format!("do not respond: {}", cluster.addresses()[1]);
    let node = cluster.node(2);
    node.kill()?;
    node.go_back()?;
    node.back_up()?;
    follow_refusal(node)?;
    ensure!(node.log()?.contains("in: app.t, two.t. "), "a table with one replica is refused");
    node.start()?;
    wait_for_status(node, &waits)?;
    node.kill()?;
    node.start()?;
    wait_for_status(node, &waits)?;
    let written = client.run_at("INSERT INTO app.t (k) VALUES (1)", Consistency::Quorum);
    ensure!(written.is_err(), "the copy has acknowledged a row that it will drop");
    cluster.rejoin_all()?;
    cluster.node(2).client()?.run_at("INSERT INTO app.t (k) VALUES (1)", Consistency::All)?;
    let expect_keys = |node: &Node, keyspace: &str, first: i32| {
        let select = format!("SELECT count(*), min(k) FROM {keyspace}.t");
        let found = node.client()?.rows_at(&select, Consistency::All)?.shown()?;
        ensure!(found == [format!("{} | {first}", 40 - first)], "{keyspace}: {found:?}");
        Ok(())
    };
    expect_keys(cluster.node(2), "app", 1)?;
    ensure!(!cluster.node(2).log()?.contains(KEPT));

    // Two copies have the only rows of some ring partitions.
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    for node in [1, 2] {
        cluster.node(node).go_back()?;
        follow_refusal(cluster.node(node))?;
    }
    cluster.rejoin_all()?;
    for node in &cluster.nodes()[1..] {
        wait_for_status(node, &format!("{KEPT} app.t"))?;
        ["app", "one", "two"]
            .into_iter()
            .try_for_each(|keyspace| expect_keys(node, keyspace, 0))?;
    }
    cluster.finish()
}

#[test]
fn a_short_wait_refuses_only_a_copy_with_rows_of_its_table() -> Result<()> {
    let short = format!("{TABLE} AND gc_grace_seconds = 10");
    let empty = short.replace("app.t", "app.empty");
    let builder = builder("rollback-short").seeds(1).with_test_clock().set("gc.age_min=1s");
    let mut cluster = builder.listed(&[log::LOST_WRITES]).start_app(&[
        &short,
        &empty,
        &simple_keyspace("one", 1),
        "CREATE TABLE one.orders (k int PRIMARY KEY)",
    ])?;
    let mut client = cluster.node(0).client()?;
    (0..20)
        .try_for_each(|key| client.run(&format!("INSERT INTO one.orders (k) VALUES ({key})")))?;
    // Only the copy of node 2 has a row of `app.t`.
    for node in [1, 2] {
        cluster.node(node).stop()?;
        cluster.node(node).back_up()?;
        cluster.rejoin_all()?;
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({node})"), Consistency::All)?;
    }
    client.run_at("DELETE FROM app.t WHERE k = 1", Consistency::All)?;
    cluster.skip_gc_ages(GC_AGE)?;
    cluster.wait_total("starling_purged_rows_total", 3..)?;
    cluster.node(1).kill()?;
    cluster.node(1).go_back()?;
    cluster.rejoin_all()?;

    let node = cluster.node(2);
    let store = admin::status(node.address())?.store;
    let original = node.data_dir().with_extension("original");
    node.kill()?;
    std::fs::rename(node.data_dir(), &original)?;
    std::fs::create_dir(node.data_dir())?;
    node.go_back()?;
    expect_refusal(node)?;
    ensure!(node.log()?.contains("in: app.t. "), "the log does not name exactly that table");
    node.back_up()?;
    node.empty()?;
    std::fs::rename(original, node.data_dir())?;
    cluster.rejoin_all()?;

    let node = cluster.node(2);
    assert_eq!(admin::status(node.address())?.store, store, "the original counts as rolled back");
    node.kill()?;
    node.go_back()?;
    declare(node, &["--drop-old-rows"])?;
    cluster.rejoin_all()?;
    assert_eq!(keys(cluster.node(2), Consistency::All)?, ["2"]);
    assert_eq!(client.rows_at("SELECT k FROM one.orders", Consistency::One)?.shown()?.len(), 20);
    cluster.finish()
}

#[test]
fn a_change_position_survives_a_marked_copy_that_is_refused_first() -> Result<()> {
    let short = format!("{TABLE} AND gc_grace_seconds = 10");
    let logged = "CREATE TABLE app.logged (k int PRIMARY KEY) WITH cdc = true";
    let builder = builder("rollback-marked").seeds(1).with_test_clock().set("gc.age_min=1s");
    let mut cluster = builder.start_app(&[&short, logged])?;
    let mut client = cluster.node(0).client()?;
    let mut consumer = Consumer::new("logged", "k").start(&mut client)?;
    client.run_at("INSERT INTO app.t (k) VALUES (1)", Consistency::All)?;
    cluster.node(2).stop()?;
    cluster.node(2).back_up()?;
    cluster.rejoin_all()?;
    client.run_at("DELETE FROM app.t WHERE k = 1", Consistency::All)?;
    cluster.skip_gc_ages(GC_AGE)?;
    cluster.wait_total("starling_purged_rows_total", 3..)?;
    client.run_at("INSERT INTO app.logged (k) VALUES (7)", Consistency::All)?;

    let node = cluster.node(2);
    node.kill()?;
    node.go_back()?;
    declare(node, &[])?;
    follow_refusal(node)?;
    cluster.rejoin_all()?;
    consumer.expect(&mut client, &["upsert | 7"])?;
    cluster.finish()
}

#[test]
fn a_whole_cluster_starts_from_copies_of_different_times() -> Result<()> {
    let builder = builder("rollback-all").listed(&["reform", "no majority", log::LOST_WRITES]);
    let mut cluster = builder.start_app(&[TABLE])?;
    let directory = cluster.node(0).data_dir();
    for (path, why) in [(directory.join("typo"), "`identity`"), (directory, "is in use by")] {
        let outcome = starling(&["rolled-back", &path.to_string_lossy()])?;
        ensure!(outcome.status.code() == Some(1) && outcome.stderr.contains(why), "{outcome:?}");
    }
    let mut client = cluster.node(0).client()?;
    for node in 0..3 {
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({node})"), Consistency::All)?;
        cluster.node(node).pause()?;
        cluster.node(node).back_up()?;
        cluster.node(node).resume()?;
        cluster.wait_alive()?;
    }
    cluster.kill_all()?;
    for node in cluster.nodes() {
        node.go_back()?;
        declare(node, &[])?;
    }
    cluster.start_all()?;
    let reason = cluster.node(2).wait_reason("has lost its vote")?;
    Advice::find(&reason, "seed reform")?.on(cluster.addresses()[2]).follow()?;
    cluster.wait_ready()?;
    cluster.wait_alive()?;
    cluster.advice(2, "seed set")?.follow()?;
    assert_eq!(admin::status(cluster.addresses()[2])?.acceptors.len(), 3);
    for node in cluster.nodes() {
        assert_eq!(keys(node, Consistency::One)?, ["0", "1", "2"]);
    }
    // The operator has declared this loss, so the status does not report it.
    settle("the status to succeed", || cluster.command(0, &["status"]))?;
    cluster.define(&["CREATE TABLE app.later (k int PRIMARY KEY)"])?;
    cluster.finish()
}
