//! Hinted handoff delivers each missed row to a recovered replica once.

use anyhow::{Result, ensure};
use harness::cluster::{settle_at, settle_true};
use harness::{Cluster, Consistency, admin};

use super::{cluster, pending, side_by_side, values};

const ROWS: i32 = 1_000;
const REWRITES: i32 = 5;
const CLIENTS: usize = 16;

#[test]
fn rewritten_rows_cost_one_hint_each_and_need_no_repair_after_the_handoff() -> Result<()> {
    let tables = [
        "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
        "CREATE TABLE app.flock (k int PRIMARY KEY, v text)",
    ];
    let mut cluster = cluster("hints", 3, &[], &tables)?;
    cluster.take_down(2)?;
    side_by_side(cluster.nodes()[0].address(), CLIENTS, |client, number| {
        let rows = (0..ROWS).skip(number).step_by(CLIENTS);
        for key in rows {
            for turn in 0..REWRITES {
                let write = format!("INSERT INTO app.latest (k, v) VALUES ({key}, '{turn}')");
                client.run_at(&write, Consistency::Quorum)?;
            }
            for turn in 0..2 {
                let write = format!("INSERT INTO app.flock (k, v) VALUES ({key}, '{turn}')");
                client.run_at(&write, Consistency::Quorum)?;
            }
        }
        Ok(())
    })?;
    let kept = 2 * u64::from(ROWS.unsigned_abs());
    // A quorum acknowledges a write without waiting for its hint.
    settle_at("one hint for each row of both tables", kept, || pending(&cluster))?;
    // Hints survive a restart of the node that stores them.
    cluster.node(0).kill()?;
    cluster.rejoin(0)?;
    ensure!(pending(&cluster)? == kept, "hints must survive a restart");

    cluster.bring_up(2)?;
    settle_at("all hints to be delivered", 0, || pending(&cluster))?;
    let text = cluster.command(0, &["hints"])?;
    ensure!(text.contains("all nodes are up to date"), "{text}");
    let output = cluster.command(0, &["repair", "--wait", "--json"])?;
    let round: serde_json::Value = serde_json::from_str(&output)?;
    ensure!(round["rows_compared"].as_u64() >= Some(kept), "{round}");
    ensure!(round["differences"] == 0, "anti-entropy finds nothing to do: {round}");
    let repairs = cluster.total("starling_read_repairs_awaited_total")?;
    ensure!(repairs == 0, "nothing was read meanwhile");

    // Kill the other nodes, so that reads return only this node's rows.
    cluster.node(0).kill()?;
    cluster.take_down(1)?;
    let last = (REWRITES - 1).to_string();
    side_by_side(cluster.nodes()[2].address(), CLIENTS, |client, number| {
        for key in (0..ROWS).skip(number).step_by(CLIENTS) {
            let latest = values(client, "latest", key, Consistency::One)?;
            ensure!(latest == [last.as_str()], "latest {key}: {latest:?}");
            let flock = values(client, "flock", key, Consistency::One)?;
            ensure!(flock == ["0", "1"], "flock {key}: {flock:?}");
        }
        Ok(())
    })?;
    cluster.finish()
}

#[test]
fn past_the_hint_window_replicas_keep_no_hints_and_report_it() -> Result<()> {
    let table = "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'";
    let mut cluster = cluster("hint-window", 3, &["hints.window=0s"], &[table])?;
    cluster.take_down(2)?;
    let node = cluster.nodes()[0].address();
    side_by_side(node, 1, |client, _| {
        client.run_at("INSERT INTO app.latest (k, v) VALUES (1, 'a')", Consistency::Quorum)
    })?;
    ensure!(pending(&cluster)? == 0);
    let past = cluster.total("starling_hints_past_window_total")?;
    ensure!(past > 0, "nothing is dropped silently");
    cluster.finish()
}

#[test]
fn a_row_larger_than_an_internode_frame_is_handed_off_and_blocks_no_other() -> Result<()> {
    const ELEMENTS: usize = 70;
    const ELEMENT_BYTES: usize = 1_000_000;
    let tables = [
        "CREATE TABLE app.long (k int PRIMARY KEY, v map<int, text>) WITH conflict = 'lww'",
        "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
    ];
    let mut cluster = cluster("long-row", 3, &[], &tables)?;
    cluster.take_down(2)?;
    let mut client = cluster.nodes()[0].client()?;
    let value = "v".repeat(ELEMENT_BYTES);
    for element in 0..ELEMENTS {
        let update = format!("UPDATE app.long SET v[{element}] = '{value}' WHERE k = 0");
        client.run_at(&update, Consistency::Quorum)?;
    }
    for key in 0..100 {
        let insert = format!("INSERT INTO app.latest (k, v) VALUES ({key}, 'short')");
        client.run_at(&insert, Consistency::Quorum)?;
    }
    cluster.bring_up(2)?;
    settle_at("all hints to be delivered", 0, || pending(&cluster))?;
    let output = cluster.command(0, &["repair", "--wait", "--json"])?;
    let round: serde_json::Value = serde_json::from_str(&output)?;
    ensure!(round["differences"] == 0, "anti-entropy finds nothing to do: {round}");
    cluster.finish()
}

#[test]
fn many_hints_are_each_read_and_sent_once_and_anti_entropy_reads_none_of_their_rows() -> Result<()>
{
    const PARTITIONS: u64 = 60;
    const WIDTH: u64 = 100;
    let table = "CREATE TABLE app.wide (k int, c int, a int, b int, PRIMARY KEY (k, c)) \
                 WITH conflict = 'lww'";
    // Only the returning node runs rounds, so it asks for the hashes of the rows that it receives.
    let builder = Cluster::builder("many-hints").nodes(2);
    let builder = builder.set_on(0, "repair.interval=1h").set_on(1, "repair.interval=200ms");
    let mut cluster = builder.set_on(1, "timeouts.write=200ms").start_app(&[table])?;
    cluster.take_down(1)?;
    let (mut client, nodes) = (cluster.nodes()[0].client()?, cluster.addresses());
    let rows = (0..WIDTH).map(|c| c.to_string()).collect::<Vec<_>>().join(", ");
    // After two writes, a row has the hash of neither.
    for (k, column) in (0..PARTITIONS).flat_map(|k| [(k, 'a'), (k, 'b')]) {
        let write = format!("UPDATE app.wide SET {column} = 1 WHERE k = {k} AND c IN ({rows})");
        client.run_at(&write, Consistency::One)?;
    }
    ensure!(admin::gauge(nodes[0], "starling_hints_pending")? == PARTITIONS * WIDTH);
    let reads = || admin::counter(nodes[0], "starling_store_reads_total");
    let before = reads()?;
    cluster.bring_up(1)?;
    settle_at("all hints to be delivered", 0, || pending(&cluster))?;
    let rounds = || admin::counter(nodes[1], "starling_repair_rounds_total");
    let earlier = rounds()?;
    settle_true("a whole round", || Ok(rounds()? >= earlier + 3))?;
    let counts = [cluster.total("starling_hints_delivered_total")?, reads()? - before];
    ensure!(counts == [PARTITIONS * WIDTH; 2], "delivered and read: {counts:?}");
    cluster.finish()
}
