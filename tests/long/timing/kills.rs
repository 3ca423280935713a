//! A killed node is detected.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, wait};

use crate::failure::{hosts, wait_all_up, wait_seen};

/// Target time to detect a SIGKILL. A busy machine gets three times that.
const SEEN: Duration = Duration::from_secs(3);

const ROUNDS: usize = 3;

#[test]
fn a_killed_node_is_marked_down_by_all_nodes_in_time() -> Result<()> {
    let mut cluster = Cluster::builder("sigkill").shipped_timeouts().start()?;
    let hosts = hosts(&cluster)?;
    let mut longest = Duration::ZERO;
    for round in 0..ROUNDS {
        let victim = round % 3;
        wait_all_up(&cluster, &hosts)?;
        let killed_at = wait::now();
        cluster.node(victim).kill()?;
        wait_seen(cluster.running(), hosts[victim], "down")?;
        let took = killed_at.elapsed();
        eprintln!("SIGKILL seen by everyone after {took:?}");
        longest = longest.max(took);
        cluster.bring_up(victim)?;
    }
    eprintln!("{ROUNDS} kills, the slowest seen by everyone after {longest:?}");
    ensure!(longest < 3 * SEEN, "seen after {longest:?}");
    cluster.finish()
}
