//! A replica stamps a write, and its response is lost.
//!
//! Four nodes, replication factor 3. The coordinator is not a replica, so it forwards the write.
//! The proxies drop all responses between nodes. The client must learn that the outcome is unknown,
//! and the write must not be applied twice.

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::cql::code::WRITE_TIMEOUT;
use harness::proxy::Condition;
use harness::{Cluster, Consistency, threads};

use super::{Seen, seen};

/// Number of lost responses.
const ROUNDS: usize = 2;
/// The node that coordinates.
const COORDINATOR: usize = 3;

fn four_nodes(name: &str) -> Result<Cluster> {
    let builder = Cluster::builder(name).shipped_timeouts().nodes(4).behind_proxies();
    builder.start_app(super::TABLE)
}

/// Returns keys that the coordinator does not replicate.
fn foreign_keys(cluster: &Cluster) -> Result<Vec<i32>> {
    let mut keys = Vec::new();
    for key in 0..1_000_i32 {
        if keys.len() < ROUNDS && !cluster.replicas_of(&key.to_be_bytes())?.contains(&COORDINATOR) {
            keys.push(key);
        }
    }
    ensure!(keys.len() == ROUNDS, "too few keys avoid the coordinator");
    Ok(keys)
}

/// Writes a row while all internode responses are dropped. `meanwhile` runs before the coordinator
/// times out.
fn write_unheard(
    cluster: &Cluster,
    key: i32,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let mut client = cluster.nodes()[COORDINATOR].client()?;
    cluster.links().set_all(&Condition::mute());
    let insert = format!("INSERT INTO app.t (k, v) VALUES ({key}, 'unheard')");
    let outcome = threads::beside(|_| client.refusal(&insert), meanwhile);
    cluster.links().heal();
    let (refusal, ()) = outcome?;
    assert_eq!(refusal.code, WRITE_TIMEOUT, "{refusal:?}");
    Ok(())
}

/// Ensures that all nodes are connected and see each other as live. A dropped handshake, or a
/// replica that sees its peers as down, would prevent the write.
fn meet(cluster: &Cluster, key: i32) -> Result<()> {
    let select = format!("SELECT v FROM app.t WHERE k = {key}");
    for node in cluster.nodes() {
        settle("the nodes to connect", || node.client()?.rows_at(&select, Consistency::All))?;
    }
    Ok(())
}

/// Reads a row at ALL.
fn look(cluster: &Cluster, key: i32) -> Result<Seen> {
    let select = format!("SELECT context(), sibling_count(), v FROM app.t WHERE k = {key}");
    settle("all replicas to answer", || {
        let mut client = cluster.nodes()[COORDINATOR].client()?;
        seen(&client.rows_at(&select, Consistency::All)?)
    })
}

#[test]
fn a_write_whose_acknowledgement_is_lost_leaves_no_duplicate() -> Result<()> {
    let cluster = four_nodes("unheard")?;
    let mut lived = 0;
    for key in foreign_keys(&cluster)? {
        meet(&cluster, key)?;
        write_unheard(&cluster, key, || Ok(()))?;
        lived += look(&cluster, key)?.values.len(); // A second value would be a duplicate.
    }
    assert_eq!(lived, ROUNDS, "each write is applied once");
    cluster.finish()
}

#[test]
fn a_row_deleted_while_its_write_is_unacknowledged_stays_deleted() -> Result<()> {
    let cluster = four_nodes("unheard-delete")?;
    for key in foreign_keys(&cluster)? {
        meet(&cluster, key)?;
        write_unheard(&cluster, key, || delete_at_a_replica(&cluster, key))?;
        assert!(look(&cluster, key)?.values.is_empty(), "row {key} is back");
    }
    cluster.finish()
}

/// Finds a replica that has the row already, and deletes the row there with its context.
fn delete_at_a_replica(cluster: &Cluster, key: i32) -> Result<()> {
    let select = format!("SELECT context(), sibling_count(), v FROM app.t WHERE k = {key}");
    let (mut client, context) = settle("a replica to have the row", || {
        for node in &cluster.nodes()[..COORDINATOR] {
            let mut client = node.client()?;
            let seen = seen(&client.rows_at(&select, Consistency::One)?)?;
            if !seen.values.is_empty() {
                return Ok((client, seen.context));
            }
        }
        None.context("no replica has it")
    })?;
    let delete = format!("DELETE FROM app.t USING CONTEXT {context} WHERE k = {key}");
    client.run_at(&delete, Consistency::One)
}
