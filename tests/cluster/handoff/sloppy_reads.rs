//! With `sloppy_reads`, stand-ins count for reads, so carts stay writable while replicas are down.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::cql::blob_literal;
use harness::cql::code::{CONFIG, UNAVAILABLE};
use harness::{Client, Consistency};

use super::cluster;
use super::stand_ins::replicas;

/// A speculative retry would let stand-ins answer in place of a slow replica.
const TABLES: [&str; 4] = [
    "CREATE TABLE app.carts (k int PRIMARY KEY, items set<text>) WITH speculative_retry = 'NONE'",
    "CREATE TABLE app.plain (k int PRIMARY KEY)",
    "CREATE TABLE app.lines (k int, c int, PRIMARY KEY (k, c)) WITH conflict = 'merge' \
     AND sloppy_quorum = true AND sloppy_reads = true AND speculative_retry = 'NONE'",
    "CREATE TABLE app.latest (k int PRIMARY KEY) WITH conflict = 'lww'",
];

/// Returns the union of the cart's siblings, and their context.
fn read(client: &mut Client) -> Result<(BTreeSet<String>, String)> {
    let rows = client.rows("SELECT context() AS seen, items FROM app.carts WHERE k = 1")?;
    let items = (0..rows.count()).map(|row| rows.text_set(row, "items"));
    let items = items.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
    Ok((items, blob_literal(rows.bytes(0, "seen")?)))
}

/// Adds an item as the README does. Returns the warnings of the read.
fn add(client: &mut Client, item: &str) -> Result<String> {
    let (mut items, context) = read(client)?;
    let warnings = client.warnings().concat();
    items.insert(item.to_owned());
    let items = format!("{items:?}").replace('"', "'");
    let insert = format!("INSERT INTO app.carts (k, items) VALUES (1, {items})");
    client.run(&format!("{insert} USING CONTEXT {context}"))?;
    Ok(warnings)
}

#[test]
fn a_cart_stays_writable_without_its_replicas_and_loses_no_item() -> Result<()> {
    let mut cluster = cluster("sloppy-reads", 5, &[], &TABLES)?;
    let owners = replicas(&cluster, 1)?;
    let outside = (0..5).find(|node| !owners.contains(node)).unwrap_or_default();
    let mut client = cluster.node(outside).client()?;
    let lines = |client: &mut Client| client.rows("SELECT c FROM app.lines WHERE k = 1")?.shown();
    for refused in [
        "ALTER TABLE app.latest WITH sloppy_reads = true",
        "ALTER TABLE app.lines WITH sloppy_quorum = false",
        "CREATE TABLE app.x (k int PRIMARY KEY) WITH conflict = 'merge' AND sloppy_reads = true",
    ] {
        let refusal = client.refusal(refused)?;
        ensure!(refusal.code == CONFIG && refusal.message.contains("sloppy_quorum"), "{refusal:?}");
    }
    client.run("ALTER TABLE app.carts WITH sloppy_reads = true")?;
    client.run_at("INSERT INTO app.carts (k, items) VALUES (1, {'tea'})", Consistency::All)?;
    client.run_at("INSERT INTO app.lines (k, c) VALUES (1, 1)", Consistency::All)?;

    cluster.node(owners[1]).kill()?;
    cluster.take_down(owners[2])?;
    let refusal = client.refusal("SELECT * FROM app.plain WHERE k = 1")?;
    ensure!((refusal.code, refusal.counts) == (UNAVAILABLE, Some((2, 1))), "{refusal:?}");
    for down in &owners[1..] {
        ensure!(refusal.message.contains(&cluster.addresses()[*down].to_string()), "{refusal:?}");
    }
    ensure!(add(&mut client, "milk")?.starts_with("1 replica, 1 stand-in: "));
    ensure!(lines(&mut client)? == ["1"]);
    ensure!(client.warnings().concat().starts_with("1 replica, 1 stand-in: "));

    cluster.take_down(owners[0])?;
    ensure!(add(&mut client, "jam")?.starts_with("0 replicas, 2 stand-ins: "));
    client.run("INSERT INTO app.lines (k, c) VALUES (1, 2)")?;
    ensure!(lines(&mut client)? == ["2"]);
    ensure!(client.warnings().concat().starts_with("0 replicas, 2 stand-ins: "));
    ensure!(client.refusal("DELETE FROM app.lines WHERE k = 1 AND c > 0")?.code == UNAVAILABLE);
    ensure!(client.refusal("SELECT * FROM app.lines")?.code == UNAVAILABLE);

    cluster.rejoin_all()?;
    harness::cluster::settle("the stand-ins to hand off their rows", || {
        ensure!(read(&mut client)?.0.into_iter().eq(["jam", "milk", "tea"]));
        ensure!(lines(&mut client)? == ["1", "2"]);
        Ok(())
    })?;
    cluster.finish()
}
