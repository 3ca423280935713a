//! A node that cannot take part in its cluster looks unhealthy, both to itself and to its peers.

use anyhow::{Context as _, Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::place::INTERNODE_PORT;
use harness::{Cluster, admin, wait};

const REFUSED: &[&str] = &["not a member of the cluster yet", "refused a connection"];

/// Waits until `node` is not ready for this reason, and checks that it refuses clients.
fn wait_unready(cluster: &Cluster, node: usize, reason: &str) -> Result<()> {
    let node = &cluster.nodes()[node];
    node.wait_reason(reason)?;
    ensure!(node.client().is_err(), "the node serves clients");
    Ok(())
}

/// Waits until the first node reports this problem, and checks that it stays ready.
fn wait_reported(cluster: &Cluster, problem: &str) -> Result<()> {
    cluster.wait_problem(problem)?;
    cluster.command(0, &["status"]).err().context("`starling status` succeeds")?;
    ensure!(admin::is_ready(cluster.addresses()[0]));
    Ok(())
}

#[test]
fn a_node_that_once_ran_alone_is_not_ready_with_the_seeds_of_another_cluster() -> Result<()> {
    let builder = Cluster::builder("ran-alone").nodes(2).seeds(1).set("cluster.nodes_min=1");
    let mut cluster = builder.listed(REFUSED).build()?;
    let [first, second] = [0, 1].map(|it| format!("{}:{INTERNODE_PORT}", cluster.addresses()[it]));
    cluster.node(1).replace_seed(0, &second);
    cluster.bring_up_all()?;
    cluster.node(1).stop()?;
    cluster.node(1).replace_seed(0, &first);
    cluster.node(1).start()?;
    wait_unready(&cluster, 1, "start with an empty directory")?;
    wait_reported(&cluster, &format!("refused a connection from {second}"))?;

    cluster.node(1).stop()?;
    cluster.node(1).empty()?;
    cluster.bring_up(1)?;
    wait::until_ok("the cluster to be healthy", READY_LIMIT, || cluster.command(0, &["status"]))?;
    cluster.finish()
}

#[test]
fn a_new_node_with_another_cluster_name_reports_the_refusal() -> Result<()> {
    let builder = Cluster::builder("other-name").nodes(2).seeds(1).set("cluster.nodes_min=1");
    let mut cluster = builder.set_on(1, "cluster.name=other").listed(REFUSED).build()?;
    cluster.start_all()?;
    cluster.node(0).wait_ready(READY_LIMIT)?;
    wait_unready(&cluster, 1, "belongs to cluster \"other\"")?;
    wait_reported(&cluster, "belongs to cluster")?;
    cluster.finish()
}

#[test]
fn a_member_that_restarts_in_another_rack_or_cluster_is_reported_by_its_peers() -> Result<()> {
    let mut cluster = Cluster::builder("other-rack").listed(REFUSED).start_app(&[])?;
    cluster.node(2).stop()?;
    cluster.node(2).set("node.rack=elsewhere");
    cluster.node(2).start()?;
    wait_unready(&cluster, 2, "its rows would have to move")?;
    wait_reported(&cluster, "is running but cannot join the cluster")?;

    cluster.node(2).stop()?;
    cluster.node(2).set("node.rack=rack1");
    cluster.node(2).set("cluster.name=other");
    cluster.node(2).start()?;
    wait_unready(&cluster, 2, "cluster.name is \"other\"")?;
    wait_reported(&cluster, "belongs to cluster")?;
    cluster.finish()
}
