//! The first formation of a cluster.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cql::code::BOOTSTRAPPING;
use harness::{Client, Cluster, Reply, log, wait};

use super::{FORMED, assert_one_ring};

const ROUNDS: usize = 20;
/// The default of `cluster.partitions`.
const PARTITIONS: usize = 256;

/// Waits until five nodes are one ring, and returns how long that took.
fn wait_formed(cluster: &mut Cluster) -> Result<Duration> {
    let start = wait::now();
    cluster.wait_ready()?;
    wait::until_ok("one ring of five", 3 * FORMED, || assert_one_ring(cluster, 5, PARTITIONS))?;
    let elapsed = start.elapsed();
    ensure!(elapsed < 3 * FORMED, "one ring after {elapsed:?}");
    Ok(elapsed)
}

#[test]
fn five_nodes_started_at_once_form_one_ring_twenty_times() -> Result<()> {
    let mut longest = Duration::ZERO;
    for round in 0..ROUNDS {
        let mut cluster = Cluster::builder(&format!("form-{round}")).nodes(5).build()?;
        cluster.start_all()?;
        longest = longest.max(wait_formed(&mut cluster)?);
        cluster.finish()?;
    }
    eprintln!("{ROUNDS} rings of five, the slowest after {longest:?}");
    Ok(())
}

#[test]
fn no_ring_forms_before_the_last_seed_starts() -> Result<()> {
    for late in 0..3 {
        let builder = Cluster::builder(&format!("late-{late}")).nodes(5);
        let mut cluster = builder.listed(log::PEER_LOSS).build()?;
        for node in (0..5).filter(|node| *node != late) {
            cluster.node(node).start()?;
        }
        assert_bootstrapping(&cluster, Duration::from_secs(4))?;
        cluster.node(late).start()?;
        let elapsed = wait_formed(&mut cluster)?;
        eprintln!("one ring {elapsed:?} after seed {late} came");
        cluster.finish()?;
    }
    Ok(())
}

/// Checks that every running node rejects clients for the duration `how_long`.
fn assert_bootstrapping(cluster: &Cluster, how_long: Duration) -> Result<()> {
    let start = wait::now();
    let mut refused = 0;
    while start.elapsed() < how_long {
        for node in cluster.running() {
            // The port may not be open yet in the first moments.
            let Ok(mut client) = Client::dial(node.address()) else { continue };
            match client.startup()? {
                Reply::Refused(refusal) => assert_eq!(refusal.code, BOOTSTRAPPING),
                reply => anyhow::bail!("{} let a client in: {reply:?}", node.address()),
            }
            refused += 1;
        }
        thread::sleep(Duration::from_millis(100));
    }
    ensure!(refused >= 4, "{refused} clients were refused");
    Ok(())
}

/// Two different but overlapping seed lists could form two clusters, so neither may form.
#[test]
fn nodes_with_different_seed_lists_form_nothing() -> Result<()> {
    let listed = [log::PEER_LOSS, &["seed"]].concat();
    let mut cluster = Cluster::builder("lists").nodes(3).seeds(3).listed(&listed).build()?;
    let other = Cluster::builder("other-list").nodes(1).seeds(1).build()?;
    let stranger = format!("{}:{}", other.addresses()[0], harness::place::INTERNODE_PORT);
    cluster.node(2).replace_seed(0, &stranger);
    cluster.start_all()?;
    assert_bootstrapping(&cluster, Duration::from_secs(5))?;
    other.finish()?;
    cluster.finish()
}

#[test]
fn a_restart_of_all_nodes_does_not_form_a_new_cluster() -> Result<()> {
    let mut cluster = Cluster::builder("restart").nodes(3).listed(log::PEER_LOSS).start()?;
    assert_one_ring(&cluster, 3, PARTITIONS)?;
    let before = super::tokens(&cluster.nodes()[0])?;
    cluster.kill_all()?;
    cluster.start_all()?;
    cluster.wait_ready()?;
    assert_one_ring(&cluster, 3, PARTITIONS)?;
    assert_eq!(super::tokens(&cluster.nodes()[0])?, before);
    cluster.finish()
}

/// Without seeds, a node forms a single-node cluster.
#[test]
fn a_node_without_seeds_is_a_ring() -> Result<()> {
    let cluster = Cluster::builder("alone").nodes(1).seeds(0).start()?;
    assert_one_ring(&cluster, 1, PARTITIONS)?;
    cluster.finish()
}

/// A late node gets tokens only after streaming, so drivers see one topology change.
#[test]
fn a_node_after_the_first_keyspace_gets_its_share_by_itself() -> Result<()> {
    let builder = Cluster::builder("latecomer").nodes(4).set("cluster.nodes_min=3");
    let mut cluster = builder.build()?;
    for node in 0..3 {
        cluster.node(node).start()?;
    }
    cluster.wait_ready()?;
    cluster.define_app(3, &["CREATE TABLE app.t (k int PRIMARY KEY, v text)"])?;
    cluster.node(3).start()?;
    cluster.wait_ready()?;
    cluster.wait_schema()?;
    let mut client = cluster.node(3).client()?;
    client.run("INSERT INTO app.t (k, v) VALUES (1, 'x')")?;
    assert_eq!(client.rows("SELECT v FROM app.t WHERE k = 1")?.texts("v")?, ["x"]);
    wait::until_ok("all nodes to report four hosts with tokens", 3 * FORMED, || {
        for node in cluster.nodes() {
            ensure!(super::tokens(node)?.len() == 4, "{} reports fewer", node.address());
        }
        Ok(())
    })?;
    cluster.finish()
}
