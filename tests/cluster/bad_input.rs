//! Malformed input gets a clear error, does not crash the server, and cannot make it allocate
//! memory for a merely declared length.

mod frames;
mod protocol;
mod statements;

use anyhow::Result;
use harness::cluster::Builder;
use harness::{Client, Cluster};

/// Starts one node with tables whose names and columns are easy to find in an error message.
fn one_node(name: &str) -> Result<(Cluster, Client)> {
    one_node_of(Cluster::builder(name))
}

/// Like [`one_node`], but with a custom configuration.
fn one_node_of(builder: Builder) -> Result<(Cluster, Client)> {
    let cluster = builder.nodes(1).seeds(0).start_app(&[
        "CREATE TABLE app.notes (note_id int PRIMARY KEY, body text, tags set<text>)",
        "CREATE TABLE app.lines \
         (day_name text, line_no int, body text, PRIMARY KEY (day_name, line_no))",
    ])?;
    let client = cluster.nodes()[0].client()?;
    Ok((cluster, client))
}

/// Checks that the node serves a new connection.
fn assert_alive(cluster: &Cluster) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    client.rows("SELECT body FROM app.notes WHERE note_id = 1")?;
    Ok(())
}
