//! SHOW REPAIR shows a difference without repairing it, and then shows the agreement.

use std::net::IpAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::{run_on, succeed_on};
use harness::{Client, Cluster, Consistency, Node, admin};
use serde_json::{Value, json};

use super::on_terminal;

const ROWS: usize = 3;
const SHOW: [&str; 3] = ["shell", "-e", "SHOW REPAIR app.t"];

#[test]
fn a_difference_is_shown_until_a_repair_has_removed_it() -> Result<()> {
    // Only a requested repair restores the rows that a node misses.
    let builder = Cluster::builder("show-repair").keeping_replicas_stale();
    let builder = builder.set("cluster.partitions=16");
    let mut cluster = builder.start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY) WITH conflict = 'lww'",
        "CREATE TABLE app.other (k int PRIMARY KEY)",
    ])?;
    let nodes = cluster.addresses();
    cluster.node(2).stop()?;
    let mut client = Client::connect(nodes[0])?;
    for k in 0..ROWS {
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({k})"), Consistency::Quorum)?;
    }
    cluster.bring_up_all()?;

    let written = partitions_with_rows(&mut client)?;
    for node in &nodes {
        settle("the difference to be shown", || {
            let pairs = pairs(*node)?;
            let shown: Vec<_> =
                pairs.iter().map(|it| json!([it["roots"], it["differing"]])).collect();
            let (agree, differ) = (json!(["agree", []]), json!(["differ", written]));
            ensure!(shown == [agree, differ.clone(), differ], "{pairs:?}");
            ensure!(pairs.iter().all(|pair| pair["rows_repaired"] == 0), "{pairs:?}");
            Ok(())
        })?;
    }
    let seen = on_terminal(nodes[0], &SHOW, "agree in 1 of 3 replica pairs, differ in 2")?;
    ensure!(seen.contains(&format!("{} of 16: {}", written.len(), written[0])), "{seen}");
    ensure!(seen.lines().all(|line| line.chars().count() <= 100), "{seen}");

    let repair = ["repair", "--wait", "--table", "app.t"];
    on_terminal(nodes[0], &repair, "whole cluster: Merkle roots agree in 3 of 3")?;
    let pairs = pairs(nodes[1])?;
    ensure!(
        pairs[1]["rows_repaired"] == ROWS && pairs[1]["compared_seconds"].is_u64(),
        "{pairs:?}"
    );
    let status = succeed_on(nodes[2], &["repair", "--status"])?.stdout;
    ensure!(status.ends_with("agree in 6 of 6 replica pairs\n"), "{status}");

    scripts_get_the_pairs_of_all_tables(nodes[0])?;
    unknown_tables_are_refused(nodes[0])?;
    wait_joins_or_follows_a_running_round(nodes[0], &cluster.nodes()[2])?;
    cluster.finish()
}

/// Returns the rows of `SHOW REPAIR app.t` as a script gets them.
fn pairs(node: IpAddr) -> Result<Vec<Value>> {
    let shown = succeed_on(node, &[&SHOW[..], &["--format", "json"]].concat())?;
    shown.stdout.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// Returns the ring partitions that the written keys belong to. Reads no replica's rows.
fn partitions_with_rows(client: &mut Client) -> Result<Vec<usize>> {
    let ring = client.rows("SELECT end_token FROM system_views.ring")?;
    let ends = (0..ring.count()).map(|row| ring.integer_at(row, 0)).collect::<Result<Vec<_>>>()?;
    let partition = |k: i32| {
        let token = ring::Token::of_key(&k.to_be_bytes()).value();
        ends.partition_point(|end| *end < token)
    };
    let mut partitions: Vec<_> = (0..).take(ROWS).map(partition).collect();
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}

fn scripts_get_the_pairs_of_all_tables(node: IpAddr) -> Result<()> {
    let shown = succeed_on(node, &["shell", "--format", "csv", "-e", "SHOW REPAIR"])?;
    let lines: Vec<_> = shown.stdout.lines().collect();
    // Two tables with three pairs of replicas each.
    ensure!(lines.len() == 1 + 6, "{shown:?}");
    ensure!(lines[0].starts_with("keyspace_name,table_name,node,peer,"), "{shown:?}");
    ensure!(lines[1..].iter().all(|line| line.contains(",agree,")), "{shown:?}");
    Ok(())
}

fn unknown_tables_are_refused(node: IpAddr) -> Result<()> {
    for (words, error) in [
        (&["shell", "-e", "SHOW REPAIR app.none"][..], "no table matches this name"),
        (&["shell", "-e", "SHOW REPAIR t"], "no keyspace selected"),
        (&["repair", "--status", "--table", "app.t' &x"], "there is no table app.t' &x"),
    ] {
        let outcome = run_on(node, words)?;
        ensure!(outcome.status.code() == Some(1) && outcome.stderr.contains(error), "{outcome:?}");
    }
    Ok(())
}

fn wait_joins_or_follows_a_running_round(node: IpAddr, peer: &Node) -> Result<()> {
    for (preview, said, later) in [(false, "joining", 0), (true, "waiting for", 1)] {
        // A paused peer keeps the round running. If the command starts late, this is repeated.
        settle("the command to meet a running round", || {
            peer.pause()?;
            let (started, outcome) = thread::scope(|scope| {
                let resumed = scope.spawn(|| {
                    thread::sleep(Duration::from_millis(700));
                    peer.resume()
                });
                let started = admin::change(node, "repair", &json!({ "preview": preview }));
                let outcome = succeed_on(node, &["repair", "--wait", "--json"]);
                resumed.join().expect("a signal does not panic").map(|()| (started, outcome))
            })?;
            let (running, outcome) = (started?["round"].as_u64().context("no round")?, outcome?);
            ensure!(outcome.stderr.contains(&format!("{said} repair round {running},")));
            let round: Value = serde_json::from_str(&outcome.stdout)?;
            ensure!(round["id"] == running + later && round["is_done"] == true, "{round}");
            ensure!(round["preview"] == false, "{round}");
            // A command still finds its round after a later one has started.
            let first = admin::api(node, &format!("repair?exchanges=false&round={running}"))?;
            ensure!(first["round"]["preview"] == preview, "{first}");
            Ok(())
        })?;
    }
    Ok(())
}
