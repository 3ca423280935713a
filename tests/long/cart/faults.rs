//! Kills and isolates nodes, one fault at a time.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use harness::proxy::Condition;
use harness::{Cluster, TestRng, wait};

use super::NODES;

/// Duration of a fault.
const AWAY: Duration = Duration::from_secs(4);
/// Pause between faults.
const CALM: Duration = Duration::from_millis(1_500);

/// Injects faults for `time`, and leaves the cluster healthy.
pub(crate) fn rage(cluster: &mut Cluster, chance: &mut TestRng, time: Duration) -> Result<()> {
    let begun_at = wait::now();
    let mut kind = chance.below(3);
    while begun_at.elapsed() < time {
        let node = chance.below(NODES);
        let other = (node + 1 + chance.below(NODES - 1)) % NODES;
        let rest: Vec<_> = (0..NODES).filter(|it| *it != node && *it != other).collect();
        match kind % 3 {
            0 => {
                eprintln!("node {node} is killed");
                cluster.node(node).kill()?;
            }
            1 => {
                eprintln!("nodes {node} and {other} are cut off from the others");
                cluster.links().part(&[&[node, other], &rest]);
            }
            _ => {
                eprintln!("traffic from node {node} is dropped");
                (0..NODES).filter(|it| *it != node).for_each(|it| {
                    cluster.links().set(node, it, &Condition::cut());
                });
            }
        }
        thread::sleep(AWAY);
        cluster.links().heal();
        cluster.start_all()?;
        thread::sleep(CALM);
        kind += 1;
    }
    cluster.wait_ready()
}
