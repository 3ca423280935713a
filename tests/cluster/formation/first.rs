//! The first formation of a cluster.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::code::BOOTSTRAPPING;
use harness::cql::{frame_bytes, opcode, startup_body};
use harness::{Client, Cluster, Consistency, Node, log, wait};

use super::assert_one_ring;

/// The default of `cluster.partitions`.
const PARTITIONS: usize = 256;

fn wait_formed(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_ready()?;
    settle("one ring of five", || assert_one_ring(cluster, 5, PARTITIONS))
}

#[test]
fn five_nodes_started_at_once_form_one_ring() -> Result<()> {
    for round in 0..wait::count_of("FORMATION_ROUNDS", 3)? {
        let mut cluster = Cluster::builder(&format!("form-{round}")).nodes(5).build()?;
        cluster.start_all()?;
        wait_formed(&mut cluster)?;
        cluster.finish()?;
    }
    Ok(())
}

/// Every other test allows the warnings about lost peers and late greetings.
#[test]
fn a_healthy_cluster_logs_no_warning() -> Result<()> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY)";
    let cluster = Cluster::builder("healthy").start_app(&[table])?;
    for (key, mut client) in cluster.clients::<3>()?.into_iter().enumerate() {
        client.run(&format!("INSERT INTO app.t (k) VALUES ({key})"))?;
    }
    cluster.wait_equal()?;
    cluster.check_logs_allowing(&[log::UNOPTIMIZED])?;
    cluster.finish()
}

#[test]
fn no_ring_forms_before_the_last_seed_starts() -> Result<()> {
    for late in 0..3 {
        let builder = Cluster::builder(&format!("late-{late}")).nodes(5);
        let mut cluster = builder.build()?;
        for node in (0..5).filter(|node| *node != late) {
            cluster.node(node).start()?;
        }
        assert_bootstrapping(&cluster)?;
        cluster.node(late).start()?;
        wait_formed(&mut cluster)?;
        cluster.finish()?;
    }
    Ok(())
}

/// Checks that every running node rejects a client, which it first holds for three seconds.
fn assert_bootstrapping(cluster: &Cluster) -> Result<()> {
    let dial = |node: &Node| settle("the port to open", || Client::dial(node.address()));
    let start = wait::now();
    while start.elapsed() < Duration::from_secs(3) {
        for mut client in cluster.running().map(dial).collect::<Result<Vec<_>>>()? {
            assert_eq!(client.startup()?.refusal()?.code, BOOTSTRAPPING);
        }
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

#[test]
fn a_client_of_a_starting_node_is_refused_only_after_three_seconds() -> Result<()> {
    let mut cluster = Cluster::builder("held").nodes(2).build()?;
    cluster.node(1).start()?;
    let address = cluster.addresses()[1];
    let (dialed_at, mut client) =
        settle("the port to open", || Ok((wait::now(), Client::dial(address)?)))?;
    client.send(&frame_bytes(4, 0, opcode::STARTUP, &startup_body()))?;
    cluster.node(0).start()?;
    let is_admitted = client.receive()?.opcode == opcode::READY;
    ensure!(is_admitted || dialed_at.elapsed() >= Duration::from_secs(3), "refused at once");
    cluster.wait_ready()?;
    cluster.finish()
}

/// Two different but overlapping seed lists could form two clusters, so neither may form.
#[test]
fn nodes_with_different_seed_lists_form_nothing() -> Result<()> {
    let mut cluster = Cluster::builder("lists").nodes(3).seeds(3).listed(&["seed"]).build()?;
    let other = Cluster::builder("other-list").nodes(1).seeds(1).build()?;
    let stranger = format!("{}:{}", other.addresses()[0], harness::place::INTERNODE_PORT);
    cluster.node(2).replace_seed(0, &stranger);
    cluster.start_all()?;
    assert_bootstrapping(&cluster)?;
    other.finish()?;
    cluster.finish()
}

#[test]
fn a_restart_of_all_nodes_does_not_form_a_new_cluster() -> Result<()> {
    let mut cluster = Cluster::builder("restart").nodes(3).start()?;
    assert_one_ring(&cluster, 3, PARTITIONS)?;
    let before = super::tokens(&cluster.nodes()[0])?;
    cluster.kill_all()?;
    cluster.bring_up_all()?;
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
    let mut cluster = Cluster::builder("latecomer").nodes(4).start_first(3)?;
    cluster.define_app(3, &["CREATE TABLE app.t (k int PRIMARY KEY, v text)"])?;
    cluster.node(3).start()?;
    // The node admits its first client only after it has heard from the replicas.
    let mut client = settle("a connection", || Client::connect(cluster.addresses()[3]))?;
    client.rows_at("SELECT v FROM app.t WHERE k = 1", Consistency::Quorum)?;
    cluster.wait_ready()?;
    client.run("INSERT INTO app.t (k, v) VALUES (1, 'x')")?;
    assert_eq!(client.rows("SELECT v FROM app.t WHERE k = 1")?.texts("v")?, ["x"]);
    settle("all nodes to report four hosts with tokens", || {
        for node in cluster.nodes() {
            ensure!(super::tokens(node)?.len() == 4, "{} reports fewer", node.address());
        }
        Ok(())
    })?;
    cluster.finish()
}
