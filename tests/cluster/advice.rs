//! The commands that refusals, warnings and the status advise about a departure, run as printed.
//! `tests/advice.md` lists the tests of all other advice.

use anyhow::{Result, ensure};
use harness::cluster::MOVED_WITHIN;
use harness::commands::run_on;
use harness::cql::simple_keyspace;
use harness::{Advice, Cluster, Consistency};

const ROWS: usize = 50;

#[test]
fn each_advised_departure_keeps_all_rows() -> Result<()> {
    let builder = Cluster::builder("advised-departures").nodes(7).seeds(1);
    let builder = builder.set("cluster.partitions=16").set("moves.settle=1s");
    let builder = builder.set_on(3, "node.leave_on_stop=100ms").listed(&["without leaving"]);
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let mut client = cluster.node(0).client()?;
    for k in 0..ROWS {
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({k})"), Consistency::All)?;
    }
    let nodes = cluster.addresses();
    let refusal = |command, node: usize| run_on(nodes[0], &[command, &nodes[node].to_string()]);
    let expect_rows = |cluster: &Cluster| {
        cluster.wait_settled(cluster.running().count())?;
        cluster.expect_rows("SELECT k FROM app.t", 0..ROWS)
    };

    // A live node cannot be removed.
    Advice::find(&refusal("remove", 6)?.stderr, "leave")?.follow()?;
    ensure!(cluster.node(6).wait_end(MOVED_WITHIN)?.success());
    expect_rows(&cluster)?;

    // A node that is down cannot leave.
    cluster.take_down(5)?;
    Advice::find(&refusal("leave", 5)?.stderr, "remove")?.follow()?;
    expect_rows(&cluster)?;

    // A node dies while it leaves.
    cluster.command(4, &["leave"])?;
    cluster.node(4).kill()?;
    cluster.advice(0, "remove")?.follow()?;
    expect_rows(&cluster)?;

    // A stopping node has too little time to leave. Its moves wait for two nodes that are down.
    [3, 2, 1].into_iter().try_for_each(|node| cluster.node(node).stop())?;
    cluster.wait_alive()?;
    Advice::find(&cluster.node(3).log()?, "remove")?.on(nodes[0]).follow()?;

    // A new keyspace with one replica does not block that removal, and all its rows are writable.
    client.run(&simple_keyspace("lone", 1))?;
    client.run("CREATE TABLE lone.t (k int PRIMARY KEY) WITH sloppy_quorum = false")?;
    (1..3).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_ready()?;
    cluster.wait_alive()?;
    for k in 0..ROWS {
        client.run_at(&format!("INSERT INTO lone.t (k) VALUES ({k})"), Consistency::All)?;
    }
    cluster.wait_settled(3)?;
    assert_eq!(client.rows_at("SELECT k FROM lone.t", Consistency::All)?.sorted()?.len(), ROWS);
    cluster.define(&["DROP KEYSPACE lone"])?;
    expect_rows(&cluster)?;
    cluster.finish()
}
