//! Nodes whose advertised addresses differ from those that they listen on.

use anyhow::{Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::{Cluster, Consistency, admin};

#[test]
fn a_lone_node_need_not_reach_its_advertised_addresses() -> Result<()> {
    let mut cluster =
        Cluster::builder("nat").nodes(3).seeds(0).set("cluster.nodes_min=1").build()?;
    // The other two nodes never start.
    let addresses = cluster.addresses();
    let node = cluster.node(0);
    node.set(&format!("listen.advertise={}", addresses[1]));
    node.set(&format!("cql.advertise={}", addresses[2]));
    node.set("cql.advertise_port=19042");
    node.start()?;
    node.wait_ready(READY_LIMIT)?;
    let local = node.client()?.rows_at("SELECT rpc_port FROM system.local", Consistency::One)?;
    assert_eq!(local.int(0, "rpc_port")?, 19042);
    let status = admin::api(addresses[0], "status")?;
    assert_eq!(status["members"][0]["address"], format!("{}:7000", addresses[1]));
    assert_eq!(status["members"][0]["cql"], format!("{}:19042", addresses[2]));
    cluster.command(0, &["shell", "-e", "CREATE KEYSPACE app"])?;
    cluster.finish()
}

#[test]
fn a_silent_seed_is_shown_with_the_address_of_its_name() -> Result<()> {
    let mut cluster = Cluster::builder("seed-name").nodes(1).build()?;
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let seed = format!("localhost:{}", silent.local_addr()?.port());
    cluster.node(0).replace_seed(0, &seed);
    cluster.start_all()?;
    settle("the reason", || {
        let status = admin::api(cluster.addresses()[0], "status")?.to_string();
        ensure!(status.contains(&format!("{seed} (at 127.0.0.1)")), "{status}");
        Ok(())
    })?;
    cluster.finish()
}
