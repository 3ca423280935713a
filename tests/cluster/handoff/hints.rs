//! Hinted handoff delivers each missed row to a recovered replica once.

use anyhow::{Result, ensure};
use harness::Consistency;
use harness::cluster::settle;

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
    cluster.node(2).kill()?;
    cluster.wait_alive_count(2)?;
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
    settle("one hint for each row of both tables", || {
        let stored = pending(&cluster)?;
        ensure!(stored == kept, "{stored} are stored");
        Ok(())
    })?;
    // Hints survive a restart of the node that stores them.
    cluster.node(0).kill()?;
    cluster.node(0).start()?;
    cluster.wait_ready()?;
    cluster.wait_alive_count(2)?;
    ensure!(pending(&cluster)? == kept, "hints must survive a restart");

    cluster.node(2).start()?;
    cluster.wait_ready()?;
    settle("all hints to be delivered", || {
        let left = pending(&cluster)?;
        ensure!(left == 0, "{left} are left");
        Ok(())
    })?;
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
    cluster.node(1).kill()?;
    cluster.wait_alive_count(1)?;
    let last = (REWRITES - 1).to_string();
    side_by_side(cluster.nodes()[2].address(), CLIENTS, |client, number| {
        for key in (0..ROWS).skip(number).step_by(CLIENTS) {
            let latest = values(client, "latest", key, Consistency::One)?;
            ensure!(latest == [last.as_str()], "latest {key}: {latest:?}");
            let mut flock = values(client, "flock", key, Consistency::One)?;
            flock.sort();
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
    cluster.node(2).kill()?;
    cluster.wait_alive_count(2)?;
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
    cluster.node(2).kill()?;
    cluster.wait_alive_count(2)?;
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
    cluster.node(2).start()?;
    cluster.wait_ready()?;
    settle("all hints to be delivered", || {
        let left = pending(&cluster)?;
        ensure!(left == 0, "{left} are left");
        Ok(())
    })?;
    let output = cluster.command(0, &["repair", "--wait", "--json"])?;
    let round: serde_json::Value = serde_json::from_str(&output)?;
    ensure!(round["differences"] == 0, "anti-entropy finds nothing to do: {round}");
    cluster.finish()
}
