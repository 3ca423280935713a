//! A join in three racks takes data only from its own rack, and the tools show the result.

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::prompt::{ask, leave, person};
use harness::{Cluster, admin, place};

#[test]
fn a_fourth_node_halves_its_rack_and_the_other_racks_are_reported() -> Result<()> {
    let mut builder = Cluster::builder("racks").nodes(4).seeds(3);
    for node in 0..4 {
        builder = builder.set_on(node, &format!("node.rack=r{}", node % 3));
    }
    let mut cluster = builder.start_first(3)?;
    cluster.define(&["CREATE KEYSPACE app WITH replication = \
                      {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}"])?;
    ensure!(!cluster.problems()?.contains("too small"));
    let first = cluster.addresses()[0];
    let before = admin::ring(first)?;
    cluster.bring_up(3)?;
    cluster.wait_settled(4)?;

    let after = admin::ring(first)?;
    let rack = |host| after.node(host).map(|node| &node.rack);
    // Three racks cannot alternate across the wraparound, so the last owner may differ.
    ensure!(before.tokens().zip(after.tokens()).take(255).all(|(a, b)| rack(a.2) == rack(b.2)));
    let status = admin::api(first, "status")?;
    for (node, expected) in [0.5, 1.0, 1.0, 0.5].into_iter().enumerate() {
        let share = status["members"][node]["data_share"].as_f64();
        ensure!(share.is_some_and(|share| (share - expected).abs() < 0.02), "{status}");
    }

    let home = place::scratch("racks-shell")?;
    let mut shell = person(&first.to_string(), home.path())?;
    let printed = settle("all nodes to be up", || cluster.command(0, &["status"]))?;
    for text in [printed, ask(&mut shell, "SHOW RING")?] {
        assert_eq!(text.matches("| 100.0%").count(), 2, "{text}");
        assert_eq!(text.matches("of datacenter1 is too small").count(), 2, "{text}");
        ensure!(text.contains("2.0 times as much as those of r0"), "{text}");
    }
    leave(shell)?;
    cluster.finish()
}
