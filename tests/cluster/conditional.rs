//! Conditional statements, SERIAL reads and locks, as clients see them.
//!
//! Three nodes with replication factor 3, unless a test says otherwise.

mod command;
mod errors;
mod locks;
mod restores;
mod statements;

use std::net::IpAddr;

use anyhow::Result;
use driver::Session;
use harness::Cluster;
use harness::cluster::Builder;
use harness::cql::simple_keyspace;

/// The conflict modes. Each is also the name of a keyspace whose tables have that mode.
pub(crate) const MODES: [&str; 3] = ["siblings", "lww", "merge"];

/// Starts a cluster with a keyspace for each mode, and creates the tables in each of them. A table
/// is given as `name (columns)`.
pub(crate) fn start(builder: Builder, modes: &[&str], tables: &[&str]) -> Result<Cluster> {
    let cluster = builder.start()?;
    let factor = cluster.nodes().len().min(3);
    for mode in modes {
        let keyspace = format!("{} AND conflict = '{mode}'", simple_keyspace(mode, factor));
        let tables: Vec<_> = tables.iter().map(|it| format!("CREATE TABLE {mode}.{it}")).collect();
        let statements: Vec<_> = [&keyspace].into_iter().chain(&tables).map(|it| &**it).collect();
        cluster.define(&statements)?;
    }
    Ok(cluster)
}

/// Returns a session that sends every request to one node while that node is up.
async fn session_with(node: IpAddr) -> Result<Session> {
    Ok(Session::builder().contact(node.to_string()).stay().connect().await?)
}
