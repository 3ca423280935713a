//! Merge tables and counters: causality orders the writes of each cell, and reads return one row.
//!
//! Replication factor 3, QUORUM unless a test says otherwise.

mod as_bigint;
mod backups;
mod concurrent;
mod increments;
mod keys;
mod order;
mod sequential;

use anyhow::{Result, ensure};
use harness::cluster::Builder;
use harness::{Client, Cluster, Consistency};

const KEYSPACE: &str = "CREATE KEYSPACE app WITH replication = \
                        {'class': 'SimpleStrategy', 'replication_factor': 3} \
                        AND conflict = 'merge'";

/// Starts a cluster with the keyspace `app` and these tables. Returns a client of each node.
fn start<const N: usize>(builder: Builder, tables: &[&str]) -> Result<(Cluster, [Client; N])> {
    let cluster = builder.nodes(N).start()?;
    cluster.define(&[&[KEYSPACE], tables].concat())?;
    let clients = cluster.clients()?;
    Ok((cluster, clients))
}

/// Checks the result of a SELECT at ALL.
fn expect(client: &mut Client, select: &str, wanted: &[&str]) -> Result<()> {
    let found = client.rows_at(select, Consistency::All)?.shown()?;
    ensure!(found == wanted, "{select}: {found:?} instead of {wanted:?}");
    Ok(())
}
