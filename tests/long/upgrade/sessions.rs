//! Ending sessions in a cluster that has nodes of an earlier release.

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::commands::succeed_on;
use harness::{Client, Cluster, place};

use super::{THIRD, released};

#[test]
fn sessions_end_on_nodes_of_an_earlier_release_too() -> Result<()> {
    let (released, _directory) = released(THIRD)?;
    let mut cluster = Cluster::builder("upgrade-sessions").program(&released).secured().build()?;
    cluster.node(0).replace_program(place::binary()?);
    cluster.start_all()?;
    cluster.wait_ready()?;
    cluster.define(&["CREATE USER shop WITH PASSWORD 'p'"])?;
    let (nodes, secret) = (cluster.addresses(), cluster.secret_file().display().to_string());
    settle("all members to be up", || succeed_on(nodes[0], &["status", "--secret-file", &secret]))?;
    for (role, password, command) in [
        ("shop", "p", &["sessions", "end", "shop"][..]),
        ("admin", &cluster.admin_password(), &["secure", "reset-admin"]),
    ] {
        let sessions = nodes.iter().map(|node| Client::log_in(*node, role, password));
        let mut sessions = sessions.collect::<Result<Vec<_>>>()?;
        let outcome = succeed_on(nodes[0], &[command, &["--secret-file", &secret]].concat())?;
        ensure!(outcome.stderr.contains("an earlier release runs on"), "{outcome:?}");
        sessions.iter_mut().try_for_each(Client::drain)?;
        Client::log_in(nodes[1], role, password)?;
    }
    cluster.finish()
}
