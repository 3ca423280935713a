//! Copies of data directories that run beside their cluster, or with outdated metadata.

use std::fs;

use anyhow::{Result, ensure};
use harness::cluster::{Builder, READY_LIMIT, settle, settle_true};
use harness::commands::command_on;
use harness::{Advice, Cluster, Consistency, Node, admin, log, place};

use crate::rollbacks::{advised, declare};

/// The address at which a copy starts.
const SPARE: usize = 3;

fn builder(name: &str) -> Builder {
    let listed = [log::ROLLED_BACK, "not a member of the cluster", "is a copy", "reform"];
    let builder = Cluster::builder(name).nodes(SPARE + 1).set("cluster.partitions=4");
    builder.set("moves.settle=100ms").listed(&listed)
}

fn start(name: &str) -> Result<Cluster> {
    let cluster = builder(name).start_first(SPARE)?;
    cluster.define_app(3, &[])?;
    fill(&cluster, "old")?;
    Ok(cluster)
}

fn fill(cluster: &Cluster, table: &str) -> Result<()> {
    cluster.define(&[&format!("CREATE TABLE app.{table} (k int PRIMARY KEY)")])?;
    let insert = format!("INSERT INTO app.{table} (k) VALUES (1)");
    cluster.nodes()[0].client()?.run_at(&insert, Consistency::All).map(drop)
}

fn count(node: &Node, table: &str) -> Result<usize> {
    let select = format!("SELECT k FROM app.{table}");
    settle("a read", || Ok(node.client()?.rows_at(&select, Consistency::Quorum)?.cells.len()))
}

fn restart(cluster: &mut Cluster, nodes: &[usize]) -> Result<()> {
    nodes.iter().try_for_each(|node| cluster.node(*node).start())?;
    cluster.wait_ready()?;
    cluster.wait_alive()
}

fn reform(cluster: &Cluster, node: usize) -> Result<()> {
    let store = settle("the status", || admin::status(cluster.addresses()[node]))?.store;
    cluster.command(node, &["seed", "reform", "--force", &store]).map(drop)
}

#[test]
fn a_node_moves_and_its_old_machine_stays_out_until_the_operator_decides() -> Result<()> {
    let mut cluster = start("copy-moved")?;
    cluster.node(2).stop()?;
    cluster.nodes()[2].copy_to(&cluster.nodes()[SPARE].data_dir())?;
    restart(&mut cluster, &[SPARE])?;
    fill(&cluster, "new")?;

    cluster.node(2).start()?;
    cluster.node(2).expect_exit("starling clone", 3)?;
    let usage = Advice::find(&cluster.node(2).log()?, "clone")?.follow()?;
    ensure!(usage.contains("starling clone plan"), usage);
    let moved = admin::status(cluster.addresses()[SPARE])?;
    ensure!(moved.acceptors.contains(&moved.store), "the moved node has lost its vote");
    cluster.node(SPARE).stop()?;
    cluster.node(2).start()?;
    cluster.node(2).expect_exit("starling rolled-back", 3)?;

    advised(cluster.node(2))?.follow()?;
    restart(&mut cluster, &[2])?;
    cluster.expect_rows("SELECT k FROM app.old", [1])?;
    cluster.expect_rows("SELECT k FROM app.new", [1])?;
    cluster.finish()
}

#[test]
fn a_rehearsed_reform_does_not_reach_the_cluster() -> Result<()> {
    let mut cluster = start("copy-drill")?;
    let before = admin::status(cluster.addresses()[0])?;
    cluster.kill_all()?;
    cluster.nodes()[2].copy_to(&cluster.nodes()[SPARE].data_dir())?;
    cluster.node(SPARE).start()?;
    reform(&cluster, SPARE)?;
    cluster.wait_ready()?;
    cluster.node(SPARE).client()?.run("DROP TABLE app.old")?;

    // Without the original, only the missing confirmation protects the cluster.
    [0, 1].into_iter().try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_problem("none of its seeds has confirmed it")?;
    cluster.node(2).start()?;
    cluster.wait_problem("is a copy of the member")?;
    cluster.node(SPARE).kill()?;
    restart(&mut cluster, &[])?;
    fill(&cluster, "new")?;
    for node in cluster.running() {
        let status = admin::status(node.address())?;
        assert_eq!(status.acceptors, before.acceptors);
        ensure!(status.acceptors.contains(&status.store), "{} has lost its vote", node.address());
        assert_eq!(count(node, "old")?, 1);
    }
    cluster.finish()
}

/// Follows "A node refuses the reform". Node 1 is lost, and node 2 has missed two schema changes.
#[test]
fn a_reform_of_old_metadata_needs_consent_and_loses_no_row() -> Result<()> {
    let page = fs::read_to_string(place::repository().join("docs/how-to/restore-seed-vote.md"))?;
    let mut cluster = start("copy-adopt")?;
    let refuser = cluster.addresses()[0];
    cluster.node(2).stop()?;
    cluster.define(&["CREATE TABLE app.lost (k int PRIMARY KEY)", "DROP TABLE app.old"])?;
    cluster.node(0).client()?.run("INSERT INTO app.lost (k) VALUES (1)")?;
    let removals =
        |node: &Node| node.log().map(|log| log.matches("removed data of dropped").count());
    let mut client = cluster.node(0).client()?;
    let dropped = "SELECT number FROM system_views.dropped_tables";
    settle_true("the node to know of the DROP", || Ok(client.rows(dropped)?.count() == 1))?;
    cluster.kill_all()?;
    cluster.node(2).start()?;
    reform(&cluster, 2)?;
    cluster.wait_ready()?;
    cluster.define(&["CREATE TABLE app.other (k int PRIMARY KEY)"])?;

    cluster.node(0).start()?;
    cluster.wait_problem("lacks schema or membership changes")?;
    settle_true("the other generation to count as down", || {
        let states = admin::states(refuser)?;
        Ok(states.values().filter(|state| *state == "up").count() == 1)
    })?;
    cluster.wait_ready()?;
    let csv = cluster.node(0).data_dir().with_extension("csv");
    let export = format!("CONSISTENCY ONE; COPY app.lost TO '{}'", csv.display());
    cluster.command(0, &["shell", "-e", &export])?;
    assert_eq!(fs::read_to_string(&csv)?.trim(), "1");
    let archive = csv.with_extension("tar");
    let mut backup = command_on(refuser, &["backup", "-", "--accept-missing"])?;
    ensure!(backup.stdout(fs::File::create(&archive)?).status()?.success());
    ensure!(cluster.command(0, &["seed", "adopt", "--force", "0"]).is_err());
    cluster.advice(0, "seed adopt")?.follow()?;
    ensure!(admin::api(refuser, "status")?["fenced"] == true, "the node serves an empty table");
    cluster.node(0).stop()?;
    [0, SPARE].into_iter().try_for_each(|node| cluster.node(node).start())?;
    cluster.node(SPARE).wait_ready(READY_LIMIT)?;
    let reason = cluster.node(0).wait_reason("--accept-loss")?;
    Advice::find(&reason, "remove")?.on(refuser).follow()?;
    cluster.wait_ready()?;
    cluster.wait_settled(3)?;
    let restore = Advice::find(&page, "restore")?.fill("FILE", archive.display());
    restore.fill("KEYSPACE.TABLE", "app.lost").on(refuser).follow()?;

    cluster.wait_problem("(app.lost)")?;
    assert_eq!(removals(cluster.node(0))?, 0);
    assert_eq!(cluster.node(0).client()?.rows(dropped)?.count(), 0, "the reform has undone it");
    cluster.advice(0, "seed discard")?.follow()?;
    ensure!(!cluster.problems()?.contains("app.lost"));
    cluster.expect_rows("SELECT k FROM app.old", [1])?;
    cluster.expect_rows("SELECT k FROM app.lost", [1])?;
    assert_eq!(count(cluster.node(0), "other")?, 0, "a new table shows the lost table's row");
    cluster.finish()
}

#[test]
fn a_moved_node_advises_no_reform_while_its_seed_is_only_down() -> Result<()> {
    let mut cluster = builder("copy-waits").seeds(1).start_first(SPARE)?;
    cluster.define_app(3, &[])?;
    fill(&cluster, "old")?;
    [0, 2].into_iter().try_for_each(|node| cluster.node(node).stop())?;
    cluster.nodes()[2].copy_to(&cluster.nodes()[SPARE].data_dir())?;
    cluster.node(SPARE).start()?;
    let reason = cluster.node(SPARE).wait_reason("most seeds must vote")?;
    ensure!(reason.contains("restore-seed-vote.md") && !reason.contains("reform"), reason);
    restart(&mut cluster, &[0])?;
    cluster.expect_rows("SELECT k FROM app.old", [1])?;
    cluster.finish()
}

#[test]
fn a_copy_from_before_the_cluster_grew_removes_no_member() -> Result<()> {
    let builder = builder("copy-alone").seeds(1).listed(&[log::LOST_WRITES]);
    let mut cluster = builder.start_first(1)?;
    cluster.define_app(1, &[])?;
    fill(&cluster, "old")?;
    cluster.node(0).stop()?;
    cluster.node(0).back_up()?;
    restart(&mut cluster, &[0, 1, 2])?;
    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}";
    cluster.define(&[&format!("ALTER KEYSPACE app WITH replication = {replication}")])?;
    cluster.wait_settled(3)?;
    fill(&cluster, "new")?;
    cluster.kill_all()?;
    cluster.node(0).go_back()?;
    declare(cluster.node(0), &[])?;
    restart(&mut cluster, &[0])?;

    [1, 2].into_iter().try_for_each(|node| cluster.node(node).start())?;
    cluster.node(0).expect_exit("before the cluster grew", 3)?;
    cluster.node(0).back_up()?;
    assert_eq!(count(cluster.node(1), "new")?, 1);
    let survivor = cluster.addresses()[1];
    cluster.advice(1, "seed reform")?.follow()?;
    fs::remove_dir_all(cluster.node(0).data_dir().join("rows"))?;
    cluster.node(0).replace_seed(0, &format!("{survivor}:7000"));
    restart(&mut cluster, &[0])?;
    cluster.expect_rows("SELECT k FROM app.new", [1])?;
    fill(&cluster, "later")?;

    // The message also offers to continue from the copy.
    cluster.kill_all()?;
    cluster.node(0).go_back()?;
    advised(cluster.node(0))?.follow()?;
    restart(&mut cluster, &[0])?;
    cluster.expect_rows("SELECT k FROM app.old", [1])?;
    fill(&cluster, "later")?;
    cluster.finish()
}

#[test]
fn a_marked_copy_of_a_removed_node_does_not_join_again() -> Result<()> {
    let builder = builder("copy-removed").listed(&["removed from the cluster"]);
    let mut cluster = builder.start_app(&[])?;
    let host = admin::status(cluster.addresses()[SPARE])?.host.to_string();
    cluster.node(SPARE).kill()?;
    settle("the removal", || cluster.command(0, &["remove", &host]))?;
    cluster.wait_settled(3)?;
    declare(cluster.node(SPARE), &[])?;
    cluster.node(SPARE).start()?;
    cluster.node(SPARE).wait_end(READY_LIMIT)?;
    cluster.node(SPARE).start()?;
    cluster.node(SPARE).expect_exit("start with an empty one", 3)?;
    assert_eq!(admin::states(cluster.addresses()[0])?.len(), 3);
    cluster.finish()
}
