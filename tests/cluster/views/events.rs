//! What remains visible of failures and changes: events, the summary of an outage, and the charts.

use std::fs;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{settle, settle_true};
use harness::commands::{run_on, succeed_on};
use harness::{Client, Cluster, Consistency, admin, log, wait};

const WRITES: u64 = 20;

#[test]
fn a_failure_shows_in_the_events_and_the_status_and_takes_nothing_from_the_charts() -> Result<()> {
    let builder = Cluster::builder("history").set("cluster.partitions=16");
    // The test may end while the salvaged node is still registering its new store.
    let builder = builder.seeds(1).listed(log::DAMAGE).listed(&["not a member of the cluster yet"]);
    let builder = builder.set_on(2, "node.name=third");
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;
    let nodes = cluster.addresses();
    let (first, dead) = (nodes[0], format!("{}:7000", nodes[2]));
    cluster.wait_alive()?;
    cluster.define(&["ALTER TABLE app.t ADD w int", "TRUNCATE app.t"])?;
    for change in ["table created", "column w added", "table truncated"] {
        settle(change, || has_event(first, &format!("schema | app.t | {change} | 3")))?;
    }

    write(nodes[2])?;
    settle("the writes to be charted", || is_charted(first))?;
    let begun_ms = wait::wall_us() / 1_000;
    cluster.node(2).kill()?;
    settle("the failure", || has_event(first, &format!("node | {dead} | is down | 2")))?;
    let member = |node| anyhow::Ok(admin::api(node, "status")?["members"][2].clone());
    let known = member(first)?;
    let since_ms = known["down_since_ms"].as_i64().context("no time")?;
    ensure!((begun_ms..=wait::wall_us() / 1_000).contains(&since_ms), "{known}");
    ensure!(known["version"] == admin::api(first, "status")?["version"], "{known}");
    let status = run_on(first, &["status"])?;
    let outage =
        format!("1 of 3 nodes is down ({dead}): QUORUM works; consistency level ALL does not\n");
    for text in [&format!("{dead} is down since 2"), &outage] {
        ensure!(status.status.code() == Some(1) && status.stdout.contains(text), "{status:?}");
    }
    assert_eq!(succeed_on(first, &["status", "--ready"])?.stdout, "ready\n");
    let select = "SELECT went_down_at FROM system_views.nodes WHERE state = 'down'";
    assert_eq!(Client::connect(first)?.rows(select)?.integer_at(0, 0)?, since_ms);

    // A node that starts during the outage learns its time, the name, the release and the past.
    cluster.node(1).stop()?;
    cluster.node(1).start()?;
    settle_true("the time of the outage", || Ok(member(nodes[1])? == known))?;
    settle("the dead node's writes", || is_charted(nodes[1]))?;
    let select = "SELECT * FROM system_views.nodes WHERE state = 'down'";
    for words in
        [&["status"][..], &["shell", "-e", "SHOW REPLICAS app.t 1"], &["shell", "-e", select]]
    {
        let shown = run_on(nodes[1], words)?.stdout;
        let is_named = |line: &str| line.contains(" down ") && line.contains("| third");
        ensure!(shown.lines().any(is_named), "{shown}");
    }

    write(first)?;
    cluster.node(2).start()?;
    settle("the return", || has_event(first, &format!("node | {dead} | is up | 2")))?;
    settle("the handoff", || has_event(first, &format!("handoff | {dead} | received ")))?;
    ensure!(member(first)?["down_since_ms"].is_null());
    let readiness = cluster.node(0).log()?.matches("ready: clients connect to").count();
    assert_eq!(readiness, 1, "the first node was ready all along");
    let shown = succeed_on(first, &["shell", "-e", "SHOW EVENTS schema"])?.stdout;
    ensure!(shown.contains("column w added") && !shown.contains("is down"), "{shown}");

    cluster.node(2).stop()?;
    fs::write(cluster.node(2).data_dir().join("rows/DAMAGED"), "marked by a test")?;
    cluster.node(2).start()?;
    settle("the salvage", || has_event(first, &format!("store | {dead} | salvaged ")))?;
    cluster.finish()
}

#[test]
fn a_level_is_not_said_to_work_while_its_reads_need_a_recovering_replica() -> Result<()> {
    let builder = Cluster::builder("outage-recovering").set("cluster.partitions=16").seeds(1);
    let builder = builder.listed(log::DAMAGE).listed(&["not a member of the cluster yet"]);
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;
    let nodes = cluster.addresses();
    write(nodes[0])?;
    cluster.take_down(1)?;
    cluster.wait_problem("QUORUM works")?;
    let select = "SELECT v FROM app.t WHERE k = 1";
    cluster.node(0).client()?.rows_at(select, Consistency::Quorum)?;
    // The salvaged node cannot finish its recovery without the node that is down.
    cluster.node(2).stop()?;
    fs::write(cluster.node(2).data_dir().join("rows/DAMAGED"), "marked by a test")?;
    cluster.node(2).start()?;
    cluster.wait_problem(&format!(
        "ONE works; consistency levels QUORUM and ALL do not. Recovering nodes ({}:7000)",
        nodes[2]
    ))?;
    cluster.node(0).client()?.refusal_at(select, Consistency::Quorum)?;
    cluster.finish()
}

#[test]
fn the_removal_of_a_replaced_node_is_no_event_of_the_new_node() -> Result<()> {
    let builder = Cluster::builder("events-replaced").set("cluster.partitions=16").seeds(1);
    let mut cluster = builder.set("moves.settle=200ms").start_app(&[])?;
    let nodes = cluster.addresses();
    let old = admin::status(nodes[2])?.host;
    let address = format!("{}:7000", nodes[2]);
    cluster.replace_disk(2)?;
    let removal = format!(
        "membership | host {old} | was removed, and another node has its address {address}"
    );
    for node in nodes {
        settle("the removal", || has_event(node, &removal))?;
        let mut events = events(node)?;
        events.retain(|event| event.starts_with(&format!("membership | {address} |")));
        let has_joined = |event: &String| event.contains("joined the cluster");
        ensure!(!events.is_empty() && events.iter().all(has_joined), "{events:#?}");
    }
    cluster.finish()
}

#[test]
fn every_node_names_the_role_that_has_truncated_or_dropped_a_table() -> Result<()> {
    let builder = Cluster::builder("events-roles").set("cluster.partitions=16").secured();
    let cluster = builder.start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY, v int)",
        "CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 'truncates'",
        "GRANT MODIFY ON TABLE app.t TO ann",
    ])?;
    cluster.wait_alive()?;
    let mut ann =
        settle("the role", || Client::log_in(cluster.addresses()[1], "ann", "truncates"))?;
    settle("the grant", || ann.run("TRUNCATE app.t"))?;
    ann.refusal("DROP TABLE app.t")?;
    cluster.define(&["DROP TABLE app.t", "DROP TABLE IF EXISTS app.t"])?;
    let select = "SELECT description, seen_by FROM system_views.events WHERE subject = 'app.t'";
    let expected =
        ["table dropped by role admin | 3", "table truncated by role ann | 3", "table created | 3"];
    for node in cluster.nodes() {
        settle("the events", || {
            let events = node.client()?.rows(select)?.shown()?;
            ensure!(events == expected, "{events:#?}");
            Ok(())
        })?;
    }
    cluster.finish()
}

fn write(node: IpAddr) -> Result<()> {
    let mut client = Client::connect(node)?;
    (0..WRITES).try_for_each(|k| {
        client.run_at(&format!("INSERT INTO app.t (k, v) VALUES ({k}, 1)"), Consistency::One)
    })
}

fn events(node: IpAddr) -> Result<Vec<String>> {
    let select = "SELECT kind, subject, description, seen_by FROM system_views.events";
    Client::connect(node)?.rows(select)?.shown()
}

/// Checks that exactly one event begins with `wanted`.
fn has_event(node: IpAddr, wanted: &str) -> Result<()> {
    let events = events(node)?;
    ensure!(events.iter().filter(|it| it.starts_with(wanted)).count() == 1, "{events:#?}");
    Ok(())
}

fn is_charted(node: IpAddr) -> Result<()> {
    let overview = admin::api(node, "console/overview")?;
    let points = overview["points"].as_array().context("no points")?;
    let writes: u64 = points.iter().filter_map(|point| point["writes"].as_u64()).sum();
    ensure!(writes == WRITES, "{writes} writes: {points:?}");
    Ok(())
}
