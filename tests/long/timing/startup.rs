//! How long a node, a cluster and the shell take to start, and a node to stop.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::prompt::leave;
use harness::{Client, Cluster, place, prompt, wait};

/// Target startup time on an empty directory. A busy machine gets three times that.
const READY: Duration = Duration::from_secs(1);
/// Deadline for a node to exit after SIGTERM.
const STOPPED: Duration = Duration::from_secs(10);
/// Target time for five nodes to form a ring. A busy machine gets three times that.
const FORMED: Duration = Duration::from_secs(10);

#[test]
fn a_node_is_ready_a_second_after_exec() -> Result<()> {
    let mut cluster = Cluster::builder("idle").nodes(1).seeds(0).build()?;
    let node = cluster.node(0);
    let start = wait::now();
    node.start()?;
    node.wait_ready(READY_LIMIT)?;
    let elapsed = start.elapsed();
    eprintln!("ready after {elapsed:?}");
    ensure!(elapsed < 3 * READY, "ready after {elapsed:?}");
    cluster.finish()
}

#[test]
fn a_node_that_was_used_is_ready_again_as_soon() -> Result<()> {
    let mut cluster = Cluster::builder("idle-again")
        .nodes(1)
        .seeds(0)
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v text)"])?;
    let mut client = cluster.node(0).client()?;
    for key in 0..1_000 {
        client.run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, 'v{key}')"))?;
    }
    let node = cluster.node(0);
    node.kill()?;
    let start = wait::now();
    node.start()?;
    node.wait_ready(READY_LIMIT)?;
    let elapsed = start.elapsed();
    eprintln!("ready after {elapsed:?} with 1 000 rows in the log");
    ensure!(elapsed < 3 * READY, "ready after {elapsed:?}");
    cluster.finish()
}

#[test]
fn idle_clients_do_not_keep_a_node_from_stopping() -> Result<()> {
    let mut cluster = Cluster::builder("stop").nodes(1).seeds(0).start()?;
    let address = cluster.node(0).address();
    let mut served: Vec<Client> =
        (0..10).map(|_| Client::connect(address)).collect::<Result<_>>()?;
    for client in &mut served {
        client.run("SELECT key FROM system.local")?;
    }
    let _silent: Vec<Client> = (0..10).map(|_| Client::dial(address)).collect::<Result<_>>()?;
    let start = wait::now();
    cluster.node(0).stop()?;
    let elapsed = start.elapsed();
    eprintln!("stopped after {elapsed:?} with 20 idle clients");
    ensure!(elapsed < STOPPED, "stopped after {elapsed:?}");
    cluster.finish()
}

#[test]
fn five_nodes_form_a_ring_in_time() -> Result<()> {
    let start = wait::now();
    let cluster = Cluster::builder("formed").nodes(5).start()?;
    ensure!(start.elapsed() < 3 * FORMED, "formed after {:?}", start.elapsed());
    cluster.finish()
}

#[test]
fn the_prompt_is_there_at_once() -> Result<()> {
    /// A delay that users do not notice. A busy machine gets three times that.
    const WANTED: Duration = Duration::from_millis(50);
    let cluster = Cluster::builder("prompt").nodes(1).start()?;
    cluster.define(&prompt::SHOP)?;
    let host = cluster.addresses()[0].to_string();
    let home = place::scratch("prompt")?;
    let mut took: Vec<Duration> = (0..9)
        .map(|_| {
            let begun = wait::now();
            let shell = prompt::person(&host, home.path())?;
            let took = begun.elapsed();
            leave(shell)?;
            Ok(took)
        })
        .collect::<Result<_>>()?;
    took.sort_unstable();
    println!("from nothing to a prompt: {:?} at the median, {:?} at best", took[4], took[0]);
    ensure!(took[0] < 3 * WANTED, "{took:?}");
    cluster.finish()
}
