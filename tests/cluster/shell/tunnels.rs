//! Commands work through a forwarded port, and the shell stays with the node behind it.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::commands::{rows, succeed};
use harness::prompt::{ask, person};
use harness::tunnel::Tunnel;
use harness::{Cluster, place, wait};
use tokio::runtime::Runtime;

const TABLE: &str = "CREATE TABLE app.t (k int PRIMARY KEY, v text) WITH cdc = true";
const WHO: &str = "SELECT listen_address FROM system.local;";

#[test]
fn commands_need_only_the_address_that_they_are_given() -> Result<()> {
    // These nodes advertise their proxies, which take no CQL connections.
    let cluster = Cluster::builder("tunnel-only").behind_proxies().start_app(&[])?;
    let node = cluster.addresses()[1];
    let tunnel = Tunnel::to(node)?;
    let host = tunnel.host.clone();
    let script = format!("{TABLE}; USE app; INSERT INTO t (k, v) VALUES (1, 'tea'); {WHO}");
    let shown = succeed(&["shell", &host, "--format", "json", "-e", &script])?;
    assert_eq!(rows(&shown, "listen_address"), [node.to_string()]);
    ensure!(succeed(&["shell", &host, "-e", "COPY app.t TO STDOUT"])?.contains("1,tea"));
    let changes = ["changes", "app.t", "--host", &host, "--snapshot", "--until-idle"];
    ensure!(succeed(&changes)?.contains("tea"));
    cluster.finish()
}

#[test]
fn the_shell_prefers_a_tunnel_and_an_application_uses_all_nodes() -> Result<()> {
    let cluster = Cluster::builder("tunnel").start_app(&[TABLE])?;
    let home = place::scratch("tunnel")?;
    let runtime = Runtime::new()?;
    let nodes = cluster.addresses();
    let tunnel = Tunnel::to(nodes[1])?;
    let host = tunnel.host.clone();
    let session = runtime.block_on(driver::Session::builder().contact(&host).connect())?;
    let mut used = BTreeSet::new();
    wait::until_true("requests to all nodes", std::time::Duration::from_mins(1), || {
        used.insert(runtime.block_on(session.execute(WHO))?.coordinator.host);
        Ok(used.len() == nodes.len())
    })?;
    drop(session);

    let mut shell = person(&host, home.path())?;
    let mut expect = |line: &str, wanted: &str| {
        let seen = ask(&mut shell, line)?;
        ensure!(seen.contains(wanted), "{line}: {seen}");
        Ok(())
    };
    expect(WHO, &nodes[1].to_string())?;
    expect("\\c app", "starling:app> ")?;
    expect("\\connect 2", "there is no node 2")?;
    expect(&format!("\\connect {}", nodes[2]), &format!("starling:app@{}> ", nodes[2]))?;
    expect(WHO, &nodes[2].to_string())?;
    expect(&format!("\\connect {host}"), "now connected to 127.0.0.1:")?;
    drop(tunnel);
    expect(WHO, "lost 127.0.0.1:")?;
    expect("\\connect", "cannot reach localhost:")?;
    expect("SELECT * FROM t;", "(0 rows")?;
    cluster.finish()
}
