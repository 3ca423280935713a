//! Last-write-wins tables: each cell holds the latest write, on every node.
//!
//! Three nodes, replication factor 3, QUORUM unless a test says otherwise.

mod batches;
mod blind;
mod collections;
mod deletes;
mod large_rows;
mod stamps;
mod ttl;

use anyhow::{Context as _, Result};
use starling_tests::{Client, Cluster};

/// Invalid: the statement parses but is rejected.
const INVALID: i32 = 0x2200;

/// Three nodes with keyspace `app` and these tables, and a client of each node.
fn three_nodes(name: &str, tables: &[&str]) -> Result<(Cluster, [Client; 3])> {
    let cluster = Cluster::builder(name).nodes(3).start()?;
    cluster.define(&["CREATE KEYSPACE app WITH replication = \
                      {'class': 'SimpleStrategy', 'replication_factor': 3} \
                      AND conflict = 'lww'"])?;
    cluster.define(tables)?;
    let [a, b, c] = cluster.nodes() else { anyhow::bail!("three nodes") };
    let clients = [a.client()?, b.client()?, c.client()?];
    Ok((cluster, clients))
}

/// Returns the rows of a SELECT as text.
fn shown(client: &mut Client, select: &str) -> Result<Vec<String>> {
    client.rows(select)?.shown().with_context(|| select.to_owned())
}

/// Checks the result of a SELECT through every node.
fn assert_shown(clients: &mut [Client; 3], select: &str, wanted: &[&str]) -> Result<()> {
    for client in clients {
        assert_eq!(shown(client, select)?, wanted, "{select}");
    }
    Ok(())
}
