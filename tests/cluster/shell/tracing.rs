//! TRACING and SHOW SESSION: what the nodes did for a statement.

use anyhow::{Context as _, Result, ensure};
use harness::commands::succeed;
use harness::prompt::{ask, person};
use harness::terminal::CTRL_D;
use harness::{Cluster, place};

#[test]
fn a_traced_statement_is_followed_by_what_every_node_did_for_it() -> Result<()> {
    let cluster = Cluster::builder("tracing").start()?;
    cluster.define(&[
        "CREATE KEYSPACE shop WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>)",
    ])?;
    let home = place::scratch("tracing")?;
    let host = cluster.addresses()[0].to_string();
    let mut shell = person(&host, home.path())?;
    ask(&mut shell, "TRACING ON")?;
    ask(&mut shell, "CONSISTENCY ALL")?;
    let output = ask(&mut shell, "INSERT INTO shop.carts (who, items) VALUES ('a', {'tea'});")?;
    ensure!(output.contains("Request complete"), "{output}");
    let output = ask(&mut shell, "SELECT * FROM shop.carts WHERE who = 'a';")?;
    ensure!(output.contains("(1 row, ") && output.contains("Request complete"), "{output}");
    for node in cluster.addresses() {
        ensure!(output.contains(&node.to_string()), "{node} took part: {output}");
    }
    let session = output.lines().find_map(|line| line.strip_prefix("Tracing session: "));
    let session = session.context("the trace has a name")?.trim().to_owned();
    ask(&mut shell, "TRACING OFF")?;
    let output = ask(&mut shell, "SELECT * FROM shop.carts WHERE who = 'a';")?;
    ensure!(output.contains("(1 row, ") && !output.contains("Tracing session"), "{output}");
    shell.type_in(CTRL_D)?;
    shell.finish()?;
    let shown = succeed(&["shell", &host, "-e", &format!("SHOW SESSION {session}")])?;
    ensure!(shown.contains("Request complete"), "{shown}");
    cluster.finish()
}
