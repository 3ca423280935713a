//! Rows survive a kill of all nodes, and a round trip through COPY. The program `long` has the
//! same tests under load.

use anyhow::Result;
use harness::commands::succeed_on;
use harness::{Cluster, log, place};

#[test]
fn imported_rows_survive_a_kill_of_all_nodes_and_are_exported_again() -> Result<()> {
    let builder = Cluster::builder("restarts").listed(log::PEER_LOSS);
    let mut cluster =
        builder.start_app(&["CREATE TABLE app.t (k int, c int, PRIMARY KEY (k, c))"])?;
    let directory = place::scratch("restarts")?;
    let (source, export) = (directory.path().join("in.csv"), directory.path().join("out.csv"));
    let rows: Vec<_> = (0..500).map(|c| format!("1,{c}")).collect();
    std::fs::write(&source, rows.join("\n"))?;
    let [first, second] = [0, 1].map(|node| cluster.addresses()[node]);
    succeed_on(first, &["shell", "-e", &format!("COPY app.t FROM '{}'", source.display())])?;
    cluster.kill_all()?;
    cluster.start_all()?;
    cluster.wait_ready()?;
    cluster.wait_alive()?;
    succeed_on(second, &["shell", "-e", &format!("COPY app.t TO '{}'", export.display())])?;
    assert_eq!(std::fs::read_to_string(export)?.lines().collect::<Vec<_>>(), rows);
    cluster.finish()
}
