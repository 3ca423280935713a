//! One bad link does not get a healthy node marked down. A node that no peer can reach is marked
//! down even if it can still send.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::proxy::Condition;
use harness::{Cluster, Consistency, admin};
use uuid::Uuid;

use super::{TABLES, assert_all_live_on, hosts, wait_all_up, wait_seen};

/// Longer than failure detection ever takes.
const LONG: Duration = Duration::from_secs(12);

fn four_nodes(name: &str) -> Result<(Cluster, Vec<Uuid>)> {
    let cluster = Cluster::builder(name).shipped_timeouts().nodes(4).behind_proxies().start()?;
    let hosts = hosts(&cluster)?;
    wait_all_up(&cluster, &hosts)?;
    Ok((cluster, hosts))
}

#[test]
fn a_slow_link_marks_no_node_down() -> Result<()> {
    let (cluster, hosts) = four_nodes("slow-link")?;
    let slow = Condition::slow(Duration::from_millis(700)).with_jitter(Duration::from_millis(100));
    cluster.links().set_between(0, 1, &slow);
    assert_all_live_on(&cluster, &hosts, LONG)?;
    cluster.finish()
}

#[test]
fn a_link_cut_in_one_or_both_directions_marks_no_node_down() -> Result<()> {
    let (cluster, hosts) = four_nodes("cut-link")?;
    cluster.links().set(0, 1, &Condition::cut());
    assert_all_live_on(&cluster, &hosts, LONG)?;
    cluster.links().set(1, 0, &Condition::cut());
    assert_all_live_on(&cluster, &hosts, LONG)?;
    cluster.links().heal();
    assert_all_live_on(&cluster, &hosts, LONG / 2)?;
    cluster.finish()
}

#[test]
fn a_half_open_link_is_detected_and_marks_no_node_down() -> Result<()> {
    let (cluster, hosts) = four_nodes("half-open")?;
    let dialler = cluster.nodes()[0].address();
    let before = admin::counter(dialler, admin::SILENT)?;
    cluster.links().set(0, 1, &Condition::half_open());
    assert_all_live_on(&cluster, &hosts, LONG)?;
    let after = admin::counter(dialler, admin::SILENT)?;
    ensure!(after > before, "no unresponsive connection was closed");
    cluster.finish()
}

/// The node's heartbeats arrive, but nothing sent to it does.
#[test]
fn a_node_that_sends_but_cannot_receive_is_down_until_it_receives() -> Result<()> {
    let (cluster, hosts) = four_nodes("deaf")?;
    (0..3).for_each(|other| cluster.links().set(other, 3, &Condition::cut()));
    wait_seen(&cluster.nodes()[..3], hosts[3], "down")?;
    cluster.links().heal();
    wait_all_up(&cluster, &hosts)?;
    cluster.finish()
}

#[test]
fn corrupted_bytes_are_counted_and_never_become_rows() -> Result<()> {
    const ROWS: i32 = 300;
    let (cluster, hosts) = four_nodes("corruption")?;
    cluster.define_app(3, TABLES)?;
    for other in 1..4 {
        cluster.links().set_between(0, other, &Condition::corrupting(10_000));
    }
    let mut client = cluster.nodes()[0].client()?;
    let value = |key: i32| format!("{key}-").repeat(100);
    let mut acknowledged = Vec::new();
    for key in 0..ROWS {
        let insert = format!("INSERT INTO app.t (k, v) VALUES ({key}, '{}')", value(key));
        if client.query_at(&insert, Consistency::Quorum)? == harness::Reply::Void {
            acknowledged.push(key);
        }
    }
    cluster.links().heal();
    let counted = cluster.total(admin::CORRUPT)?;
    let flips = cluster.links().flips();
    eprintln!(
        "{flips} bits flipped, {counted} connections ended for it; {} of {ROWS} writes \
        acknowledged",
        acknowledged.len()
    );
    ensure!(flips > 0 && counted > 0, "no corruption was injected or detected");
    wait_all_up(&cluster, &hosts)?;
    // A stand-in may have acknowledged a write.
    cluster.wait_equal()?;
    for node in cluster.nodes() {
        let mut client = node.client()?;
        for key in 0..ROWS {
            let select = format!("SELECT v FROM app.t WHERE k = {key}");
            let found = client.rows_at(&select, Consistency::Quorum)?.texts("v")?;
            ensure!(found.iter().all(|found| *found == value(key)), "row {key} holds {found:?}");
            ensure!(!found.is_empty() || !acknowledged.contains(&key), "row {key} is lost");
        }
    }
    cluster.finish()
}
