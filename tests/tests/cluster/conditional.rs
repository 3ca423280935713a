//! Conditional statements, SERIAL reads and locks, as clients see them.
//!
//! Three nodes with replication factor 3, unless a test says otherwise.

mod command;
mod errors;
mod faults;
mod locks;
mod statements;

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use driver::Session;
use starling_tests::cluster::Builder;
use starling_tests::doors::BehindProxies;
use starling_tests::{Cluster, admin};

/// The conflict modes. Each is also the name of a keyspace whose tables have that mode.
const MODES: [&str; 3] = ["siblings", "lww", "merge"];

/// Starts a cluster with a keyspace for each mode, and creates the tables in each of them. A table
/// is given as `name (columns)`.
fn start(builder: Builder, modes: &[&str], tables: &[&str]) -> Result<Cluster> {
    let cluster = builder.start()?;
    let factor = cluster.nodes().len().min(3);
    for mode in modes {
        let keyspace = format!(
            "CREATE KEYSPACE {mode} WITH conflict = '{mode}' AND replication = \
             {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
        );
        let tables: Vec<_> = tables.iter().map(|it| format!("CREATE TABLE {mode}.{it}")).collect();
        let statements: Vec<_> = [&keyspace].into_iter().chain(&tables).map(|it| &**it).collect();
        cluster.define(&statements)?;
    }
    cluster.wait_alive()?;
    Ok(cluster)
}

/// Returns a session that sends every request to one node while that node is up.
async fn session_with(node: IpAddr) -> Result<Session> {
    Ok(Session::builder().contact(node.to_string()).stay().connect().await?)
}

/// Returns a builder for a session with a cluster that is behind proxies.
fn through_proxies(cluster: &Cluster) -> driver::Builder {
    let builder = Session::builder().address_translator(Arc::new(BehindProxies));
    cluster.addresses().iter().map(IpAddr::to_string).fold(builder, driver::Builder::contact)
}

/// Returns the index of the proposer, after conditional statements on only one key.
fn proposer(cluster: &Cluster) -> Result<usize> {
    let terms = |node: &IpAddr| admin::counter(*node, "starling_conditional_terms_total");
    let terms = cluster.addresses().iter().map(terms).collect::<Result<Vec<_>>>()?;
    ensure!(terms.iter().sum::<u64>() == 1, "the nodes have started {terms:?} terms");
    terms.iter().position(|count| *count == 1).context("no node has started a term")
}
