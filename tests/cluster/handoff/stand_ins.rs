//! Sloppy quorums: stand-ins accept writes for replicas that are down, the response carries a
//! warning, and the stand-ins hand the rows off later.

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle_at;
use harness::cql::blob_literal;
use harness::cql::code::UNAVAILABLE;
use harness::{Client, Cluster, Consistency, admin};

use super::{cluster, pending, values};

const NODES: usize = 5;

const TABLES: [&str; 2] = [
    "CREATE TABLE app.flock (k int PRIMARY KEY, v text)",
    "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
];

/// Returns the replicas of a row, in preference order.
pub(super) fn replicas(cluster: &Cluster, key: i32) -> Result<Vec<usize>> {
    cluster.replicas_of(&key.to_be_bytes())
}

fn insert(
    client: &mut Client,
    table: &str,
    key: i32,
    value: &str,
    level: Consistency,
) -> Result<()> {
    client.run_at(&format!("INSERT INTO app.{table} (k, v) VALUES ({key}, '{value}')"), level)
}

/// Returns a client of a node that is not one of `replicas`.
fn outsider(cluster: &Cluster, replicas: &[usize]) -> Result<Client> {
    let outside = (0..NODES).find(|node| !replicas.contains(node)).context("all are replicas")?;
    cluster.nodes()[outside].client()
}

fn held(cluster: &Cluster) -> Result<u64> {
    let held = |address| {
        let hints = admin::api(address, "hints")?;
        hints["held_bytes"].as_u64().context("no held_bytes")
    };
    cluster.running().map(|node| held(node.address())).sum()
}

/// Returns the counts in the last response's stand-in warnings.
fn stood_in(client: &Client) -> Vec<&str> {
    let warnings = client.warnings().iter().map(String::as_str);
    warnings.filter(|it| it.contains("stand-in")).filter_map(|it| it.split(':').next()).collect()
}

/// Checks the last response's stand-in warning. A response waits for the coordinator's own fsync,
/// so the second stand-in may be counted too, although the level does not need it.
fn expect_stand_ins(client: &Client, replicas: &str, needed: usize) -> Result<()> {
    let is_allowed = |count: &&str| stood_in(client) == [format!("{replicas}, {count}")];
    let is_right = ["1 stand-in", "2 stand-ins"][needed - 1..].iter().any(is_allowed);
    ensure!(is_right, "{:?}", stood_in(client));
    Ok(())
}

#[test]
fn with_two_of_three_replicas_down_a_sloppy_quorum_writes_reads_warns_and_hands_off() -> Result<()>
{
    let mut cluster = cluster("stand-ins", NODES, &[], &TABLES)?;
    // Otherwise a second stand-in may answer in place of the replica.
    cluster.define(&["ALTER TABLE app.flock WITH speculative_retry = 'NONE'"])?;
    let owners = replicas(&cluster, 1)?;
    cluster.node(owners[1]).kill()?;
    cluster.take_down(owners[2])?;

    let mut client = cluster.node(owners[0]).client()?;
    insert(&mut client, "flock", 1, "sloppy", Consistency::Quorum)?;
    expect_stand_ins(&client, "1 replica", 1)?;
    let mut outside = outsider(&cluster, &owners)?;
    let read = values(&mut outside, "flock", 1, Consistency::Quorum)?;
    ensure!(read == ["sloppy"], "{read:?}");
    expect_stand_ins(&outside, "1 replica", 1)?;
    insert(&mut client, "flock", 1, "one", Consistency::One)?;
    ensure!(stood_in(&client) == [""; 0], "the replica alone is enough: {:?}", stood_in(&client));

    let strict = "INSERT INTO app.latest (k, v) VALUES (1, 'x')";
    let refused = client.refusal_at(strict, Consistency::Quorum)?;
    ensure!((refused.code, refused.counts) == (UNAVAILABLE, Some((2, 1))), "{refused:?}");
    let all =
        client.refusal_at("INSERT INTO app.flock (k, v) VALUES (1, 'x')", Consistency::All)?;
    ensure!((all.code, all.counts) == (UNAVAILABLE, Some((3, 1))), "{all:?}");
    ensure!(held(&cluster)? > 0, "stand-ins hold rows");

    cluster.rejoin_all()?;
    settle_at("stand-ins to hand off all rows", (0, 0), || {
        Ok((pending(&cluster)?, held(&cluster)?))
    })?;
    // Kill the first replica and the stand-ins, so that reads depend on the recovered replicas.
    for node in (0..NODES).filter(|node| !owners[1..].contains(node)) {
        cluster.node(node).kill()?;
    }
    cluster.wait_alive()?;
    for owner in &owners[1..] {
        let mut client = cluster.node(*owner).client()?;
        let read = values(&mut client, "flock", 1, Consistency::Two)?;
        ensure!(read == ["one", "sloppy"], "{read:?}");
        ensure!(stood_in(&client) == [""; 0], "{:?}", stood_in(&client));
    }
    cluster.finish()
}

#[test]
fn with_all_replicas_down_stand_ins_take_the_row_and_any_works_on_every_table() -> Result<()> {
    let mut cluster = cluster("all-dead", NODES, &[], &TABLES)?;
    let owners = replicas(&cluster, 1)?;
    for owner in &owners {
        cluster.node(*owner).kill()?;
    }
    cluster.wait_alive()?;
    let mut client = outsider(&cluster, &owners)?;
    insert(&mut client, "flock", 1, "one", Consistency::One)?;
    expect_stand_ins(&client, "0 replicas", 1)?;
    insert(&mut client, "flock", 1, "two", Consistency::Quorum)?;
    expect_stand_ins(&client, "0 replicas", 2)?;
    let read = values(&mut client, "flock", 1, Consistency::Quorum)?;
    ensure!(read == ["one", "two"], "{read:?}");
    let strict = client.refusal_at("SELECT v FROM app.latest WHERE k = 1", Consistency::One)?;
    ensure!(strict.code == UNAVAILABLE, "{strict:?}");
    insert(&mut client, "latest", 1, "any", Consistency::Any)?;
    expect_stand_ins(&client, "0 replicas", 1)?;

    cluster.rejoin_all()?;
    settle_at("stand-ins to hand off all rows", (0, 0), || {
        Ok((pending(&cluster)?, held(&cluster)?))
    })?;
    let mut client = cluster.node(owners[0]).client()?;
    let read = values(&mut client, "flock", 1, Consistency::All)?;
    ensure!(read == ["one", "two"], "{read:?}");
    ensure!(values(&mut client, "latest", 1, Consistency::All)? == ["any"]);
    cluster.finish()
}

#[test]
fn stand_ins_count_for_a_delete_only_if_it_has_a_context() -> Result<()> {
    let merged = "CREATE TABLE app.merged (k int PRIMARY KEY, v text) WITH conflict = 'merge' \
                  AND sloppy_quorum = true";
    let mut cluster = cluster("stand-in-delete", NODES, &[], &[TABLES[0], merged])?;
    let owners = replicas(&cluster, 1)?;
    let mut client = outsider(&cluster, &owners)?;
    let mut contexts = Vec::new();
    for table in ["flock", "merged"] {
        insert(&mut client, table, 1, "private", Consistency::All)?;
        let read = client.rows(&format!("SELECT context() AS c FROM app.{table} WHERE k = 1"))?;
        contexts.push((table, blob_literal(read.bytes(0, "c")?)));
    }
    cluster.node(owners[1]).kill()?;
    cluster.take_down(owners[2])?;
    for (table, context) in &contexts {
        for columns in ["", "v"] {
            let delete = format!("DELETE {columns} FROM app.{table} WHERE k = 1");
            let refused = client.refusal_at(&delete, Consistency::Quorum)?;
            ensure!((refused.code, refused.counts) == (UNAVAILABLE, Some((2, 1))), "{refused:?}");
        }
        client.run(&format!("DELETE FROM app.{table} USING CONTEXT {context} WHERE k = 1"))?;
        expect_stand_ins(&client, "1 replica", 1)?;
        client.run_at(&format!("DELETE FROM app.{table} WHERE k = 1"), Consistency::One)?;
    }
    cluster.take_down(owners[0])?;
    for level in [Consistency::Any, Consistency::One, Consistency::Quorum] {
        for removal in ["DELETE FROM app.flock", "UPDATE app.flock SET v = null"] {
            let refused = client.refusal_at(&format!("{removal} WHERE k = 1"), level)?;
            ensure!(refused.code == UNAVAILABLE, "{refused:?}");
        }
    }
    cluster.rejoin_all()?;
    for (table, _) in contexts {
        ensure!(values(&mut client, table, 1, Consistency::All)?.is_empty());
    }
    cluster.finish()
}

#[test]
fn a_node_at_its_stand_in_size_limit_takes_no_more_rows() -> Result<()> {
    let settings = ["standin.bytes_max=200B"];
    let mut cluster = cluster("held-enough", NODES, &settings, &TABLES)?;
    let owners = replicas(&cluster, 1)?;
    cluster.node(owners[1]).kill()?;
    cluster.take_down(owners[2])?;
    let mut client = cluster.node(owners[0]).client()?;
    insert(&mut client, "flock", 1, "small", Consistency::Quorum)?;
    let large = format!("INSERT INTO app.flock (k, v) VALUES (1, '{}')", "x".repeat(300));
    let refused = client.refusal_at(&large, Consistency::Quorum)?;
    ensure!(refused.counts == Some((1, 2)), "it is not counted: {refused:?}");
    let read = values(&mut client, "flock", 1, Consistency::One)?;
    ensure!(read.len() == 2, "the replica must still have it: {read:?}");
    cluster.finish()
}
