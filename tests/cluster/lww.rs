//! Last-write-wins tables: each cell holds the latest write, on every node.
//!
//! Three nodes, replication factor 3, QUORUM unless a test says otherwise.

mod batches;
mod blind;
mod large_rows;
mod stamps;
mod ttl;

use anyhow::{Context as _, Result};
use harness::Client;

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
