//! Sixty-four clients and one row.

use std::collections::BTreeSet;
use std::sync::Barrier;

use anyhow::{Result, ensure};
use harness::{Client, Cluster, admin, threads};

use super::{TABLE, insert, look};

const CLIENTS: usize = 64;

#[test]
fn writes_of_64_clients_at_once_are_64_siblings_in_fewer_syncs() -> Result<()> {
    let cluster = Cluster::builder("crowd").without_anti_entropy().start_app(TABLE)?;
    let [_, _, mut reader] = cluster.clients()?;
    let mut clients = Vec::new();
    for client in 0..CLIENTS {
        clients.push(cluster.nodes()[client % 3].client()?);
    }
    let before = counters(&cluster)?;
    write_at_once(clients)?;
    let after = counters(&cluster)?;

    let expected: BTreeSet<_> = (0..CLIENTS).map(|client| format!("client {client}")).collect();
    assert_eq!(look(&mut reader, 1)?.values, expected);
    let (mutations, syncs) = (after.0 - before.0, after.1 - before.1);
    eprintln!("{CLIENTS} writes, replication 3: {mutations} mutations in {syncs} fsyncs");
    ensure!(mutations >= u64::try_from(CLIENTS)?, "{mutations} mutations");
    ensure!(syncs < mutations, "{mutations} mutations took {syncs} fsyncs");
    cluster.finish()
}

fn write_at_once(clients: Vec<Client>) -> Result<()> {
    let start = Barrier::new(clients.len());
    threads::each(clients.into_iter().enumerate(), |(number, mut client)| {
        start.wait();
        insert(&mut client, 1, &format!("client {number}"))
    })?;
    Ok(())
}

/// Mutations and fsyncs of all nodes together.
fn counters(cluster: &Cluster) -> Result<(u64, u64)> {
    Ok((cluster.total(admin::MUTATIONS)?, cluster.total(admin::LOG_SYNCS)?))
}
