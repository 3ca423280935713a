//! `locks` and `cluster_locks` show a lock that stays, until its transaction has ended.

use std::fmt::Write as _;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{settle, settle_at};
use harness::cql::Ask;
use harness::{Client, Cluster, Consistency};

const LOCKS: &str = "SELECT * FROM system_views.locks WHERE kind = 'lock'";

#[test]
fn a_lock_is_listed_while_its_leader_is_down() -> Result<()> {
    // The paused node must not count as down, or the leader would give up its locks.
    let mut cluster = Cluster::builder("views-locks").set("gossip.phi=1000.0").start()?;
    // With one replica, each node is the only one that can lock its keys or decide for them.
    cluster.define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;
    let [mut leader, mut holder, _] = cluster.clients()?;
    let addresses = cluster.addresses();
    let key_of = |node: &IpAddr| key_on(&mut holder, &node.to_string());
    let keys = addresses.iter().map(key_of).collect::<Result<Vec<_>>>()?;
    leader.run(&batch(&keys, "v = 0", "v = null")?)?;

    // The leader waits for the third lock, and is killed while it has the other two.
    cluster.node(2).pause()?;
    let mut client = cluster.node(0).client()?;
    client.send_query(1, &batch(&keys, "v = 1", "v = 0")?, &Ask::at(Consistency::Quorum))?;
    let id = settle("both locks", || {
        let id = leader.rows(LOCKS)?.uuid(0, "transaction_id")?;
        ensure!(holder.rows(LOCKS)?.uuid(0, "transaction_id")? == id);
        Ok(id)
    })?;
    cluster.node(0).kill()?;
    cluster.node(2).resume()?;

    let of_holder = format!(
        "SELECT * FROM system_views.cluster_locks WHERE kind = 'lock' AND key = '{}'",
        keys[1]
    );
    let rows = settle("the lock to outlast its recovery", || {
        let rows = holder.rows(&of_holder)?;
        let age_ms = f64::from_be_bytes(rows.bytes(0, "age_ms")?.try_into()?);
        ensure!(age_ms > 2_000.0, "it is {age_ms} ms old");
        Ok(rows)
    })?;
    assert_eq!((rows.count(), rows.uuid(0, "transaction_id")?), (1, id));
    assert_eq!([rows.text(0, "keyspace_name")?, rows.text(0, "table_name")?], ["app", "t"]);
    assert_eq!(rows.text(0, "proposer")?, rows.text(0, "node")?);
    ensure!(rows.text(0, "node")?.starts_with(&format!("{}:", addresses[1])));

    cluster.node(0).start()?;
    for key in keys {
        let select = format!("SELECT v FROM app.t WHERE k = {key}");
        let rows = settle("a SERIAL read", || holder.rows_at(&select, Consistency::Serial))?;
        assert_eq!(rows.int(0, "v")?, 0);
    }
    settle_at("no lock on any node", (0_usize, 0_usize), || {
        let rows = holder.rows("SELECT * FROM system_views.cluster_locks")?;
        Ok((rows.count(), holder.warnings().len()))
    })?;
    cluster.finish()
}

/// Returns a key whose replica has this IP address.
fn key_on(client: &mut Client, address: &str) -> Result<u32> {
    let is_there = |key: &u32| {
        let select = format!(
            "SELECT node FROM system_views.replicas \
             WHERE keyspace_name = 'app' AND table_name = 't' AND key = '{key}'"
        );
        let rows = client.rows(&select);
        rows.is_ok_and(|rows| rows.text(0, "node").is_ok_and(|node| node == address))
    };
    (0..100).find(is_there).with_context(|| format!("no key is on {address}"))
}

/// Returns a transaction that updates each key. The node of the first key leads it.
fn batch(keys: &[u32], assignment: &str, condition: &str) -> Result<String> {
    let mut text = "BEGIN BATCH ".to_owned();
    for key in keys {
        write!(text, "UPDATE app.t SET {assignment} WHERE k = {key} IF {condition}; ")?;
    }
    Ok(text + "APPLY BATCH")
}
