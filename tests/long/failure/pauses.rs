//! A paused node is marked down until it resumes. It does not mark peers down for the heartbeats
//! that it missed while paused.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use harness::{Cluster, admin};

use super::{hosts, wait_all_up, wait_seen};

#[test]
fn a_paused_node_is_down_until_it_resumes_and_marks_no_peer_down() -> Result<()> {
    let mut cluster = Cluster::builder("observer").shipped_timeouts().nodes(4).start()?;
    let hosts = hosts(&cluster)?;
    wait_all_up(&cluster, &hosts)?;
    let observer = cluster.nodes()[0].address();
    let before = admin::counter(observer, admin::DEATHS)?;
    for pause_ms in [300, 700, 1_500, 3_000, 8_000] {
        cluster.node(0).pause()?;
        thread::sleep(Duration::from_millis(pause_ms));
        if pause_ms == 8_000 {
            wait_seen(&cluster.nodes()[1..], hosts[0], "down")?;
        }
        cluster.node(0).resume()?;
        // Longer than failure detection ever takes.
        thread::sleep(Duration::from_secs(6));
    }
    let after = admin::counter(observer, admin::DEATHS)?;
    assert_eq!(before, after, "the paused node marked a peer down");
    wait_all_up(&cluster, &hosts)?;
    cluster.finish()
}
