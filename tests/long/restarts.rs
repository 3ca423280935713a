//! Rows that are written after every restart stay correct, and gain an actor only when they must.
//!
//! Crashes and clean stops alternate. `RESTARTS` sets their number.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::{Client, Cluster, wait};

pub(crate) const TABLES: &[&str] = &[
    "CREATE TABLE app.siblings (k int PRIMARY KEY, n int)",
    "CREATE TABLE app.cells (k int PRIMARY KEY, n int) WITH conflict = 'merge'",
    "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
];

const SIBLINGS_ROW: &str = "app.siblings WHERE k = 0";
const NAMES: [&str; 3] = ["siblings", "cells", "hits"];

#[test]
fn rows_of_three_nodes_gain_an_actor_only_with_a_crash() -> Result<()> {
    restart_and_write(3)
}

#[test]
fn rows_of_a_lone_node_gain_one_actor_with_each_restart() -> Result<()> {
    restart_and_write(1)
}

/// No peer can notice this rollback.
#[test]
fn a_context_from_the_lost_time_of_a_lone_node_covers_no_later_write() -> Result<()> {
    let mut cluster = Cluster::builder("restarts-copy").nodes(1).start_app(TABLES)?;
    write_rows(&mut cluster.node(0).client()?, 1)?;
    cluster.node(0).stop()?;
    cluster.node(0).back_up()?;
    let mut client = start(&mut cluster, 0)?;
    write_rows(&mut client, 2)?;
    let lost = client.context_of(SIBLINGS_ROW)?;
    cluster.node(0).stop()?;
    cluster.node(0).go_back()?;
    let mut client = start(&mut cluster, 0)?;
    write_rows(&mut client, 2)?;
    client.run(&format!("INSERT INTO app.siblings (k, n) VALUES (0, 3) USING CONTEXT {lost}"))?;
    assert_eq!(client.rows("SELECT n FROM app.siblings")?.shown()?, ["3", "2"]);
    cluster.finish()
}

fn restart_and_write(nodes: usize) -> Result<()> {
    let restarts = wait::count_of("RESTARTS", 4)?;
    let mut cluster = Cluster::builder("restarts").nodes(nodes).start()?;
    cluster.define_app(nodes, TABLES)?;
    (0..nodes).try_for_each(|node| write_rows(&mut cluster.node(node).client()?, node + 1))?;
    let mut actors = nodes;
    for restart in 1..=restarts {
        let (node, is_crash) = (restart % nodes, restart % 2 == 0);
        if is_crash { cluster.node(node).kill() } else { cluster.node(node).stop() }?;
        let mut client = start(&mut cluster, node)?;
        write_rows(&mut client, nodes + restart).with_context(|| format!("restart {restart}"))?;
        actors += usize::from(is_crash || nodes == 1);
        for table in NAMES {
            assert_eq!(count_actors(&mut client, table)?, actors, "{table}, restart {restart}");
        }
    }
    let mut client = cluster.node(0).client()?;
    let bytes = client.context_of(SIBLINGS_ROW)?.len() / 2 - 1;
    eprintln!("{restarts} restarts of {nodes} nodes: {actors} actors, a context of {bytes} bytes");
    for table in NAMES {
        client.run(&format!("DELETE FROM app.{table} WHERE k = 0"))?;
    }
    write_rows(&mut client, 1)?;
    cluster.finish()
}

/// Makes the `count`-th write of each table's row, and checks that the row shows only that number.
pub(crate) fn write_rows(client: &mut Client, count: usize) -> Result<()> {
    let seen = client.context_of(SIBLINGS_ROW)?;
    client.run(&format!("UPDATE app.siblings USING CONTEXT {seen} SET n = {count} WHERE k = 0"))?;
    client.run(&format!("UPDATE app.cells SET n = {count} WHERE k = 0"))?;
    client.run("UPDATE app.hits SET n = n + 1 WHERE k = 0")?;
    for table in NAMES {
        let found = client.rows(&format!("SELECT n FROM app.{table}"))?.shown()?;
        ensure!(found == [count.to_string()], "{table} shows {found:?} instead of {count}");
    }
    Ok(())
}

fn start(cluster: &mut Cluster, node: usize) -> Result<Client> {
    cluster.rejoin(node)?;
    settle("a client", || cluster.nodes()[node].client())
}

/// Counts the actors that a user can tell apart.
fn count_actors(client: &mut Client, table: &str) -> Result<usize> {
    let rows = client.rows(&format!("SELECT version_vector() FROM app.{table} WHERE k = 0"))?;
    let dots = rows.text(0, "version_vector()")?;
    let actors = dots.split(' ').filter_map(|dot| Some(dot.rsplit_once(':')?.0));
    Ok(actors.collect::<BTreeSet<_>>().len())
}
