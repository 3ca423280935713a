//! The shell fails over when its node goes down.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cql::simple_keyspace;
use harness::prompt::{ask, leave, person};
use harness::{Cluster, place};

#[test]
fn failover_to_another_node_keeps_the_session_state() -> Result<()> {
    let mut cluster = Cluster::builder("failover").start()?;
    cluster.define(&[
        &simple_keyspace("shop", 3),
        "CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>)",
    ])?;
    let home = place::scratch("failover")?;
    let host = cluster.addresses()[0].to_string();
    let mut shell = person(&host, home.path())?;
    ask(&mut shell, "USE shop;")?;
    let seen = ask(&mut shell, "CONSISTENCY ONE")?;
    ensure!(seen.ends_with("starling:shop (ONE)> "), "{seen}");
    let seen = ask(&mut shell, "SHOW HOST")?;
    ensure!(seen.contains(&format!("at {host}:9042")), "{seen}");
    ask(&mut shell, "CAUSAL OFF")?;
    for item in ["tea", "milk"] {
        let insert = format!("INSERT INTO carts (who, items) VALUES ('a', {{'{item}'}})");
        ask(&mut shell, &format!("{insert} USING CONSISTENCY ALL;"))?;
    }
    ask(&mut shell, "CAUSAL ON")?;
    let seen = ask(&mut shell, "SELECT * FROM carts WHERE who = 'a';")?;
    ensure!(seen.contains("sibling 2 of 2, written 20"), "{seen}");

    cluster.node(0).kill()?;
    shell.read_for(Duration::from_millis(300));
    // The session keeps its keyspace, level and contexts, so the write resolves the siblings.
    let seen = ask(&mut shell, "INSERT INTO carts (who, items) VALUES ('a', {'milk', 'tea'});")?;
    let notice = format!("lost {host}:9042, connected to ");
    ensure!(seen.contains(&notice), "no failover notice: {seen}");
    ensure!(seen.contains("resolved 2 siblings"), "{seen}");
    ensure!(seen.ends_with("starling:shop (ONE)> "), "{seen}");
    let seen = ask(&mut shell, "SELECT items FROM carts WHERE who = 'a';")?;
    ensure!(seen.contains("(1 row, "), "{seen}");
    let seen = ask(&mut shell, "SHOW HOST")?;
    ensure!(seen.contains("host id") && !seen.contains(&format!("at {host}:9042")), "{seen}");
    leave(shell)?;
    cluster.finish()
}
