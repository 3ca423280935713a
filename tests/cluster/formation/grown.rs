//! A cluster that has grown from one node gets three voters, and shrinks again.

use anyhow::{Result, ensure};
use harness::admin::status;
use harness::cluster::{READY_LIMIT, settle};
use harness::commands::run_on;
use harness::{Advice, Cluster};

#[test]
fn one_vote_becomes_three_and_one_again() -> Result<()> {
    let builder = Cluster::builder("grown").nodes(3).seeds(1);
    let mut cluster =
        builder.set("moves.settle=200ms").listed(&["has left the cluster"]).start()?;
    let nodes = cluster.addresses();
    let [a, b, c] = [0, 1, 2].map(|node| format!("{}:7000", nodes[node]));
    cluster.node(2).kill()?;
    let all = ["seed", "set", &a, &b, &c];
    ensure!(run_on(nodes[0], &all)?.stderr.contains("all new seeds must be up"));
    ensure!(run_on(nodes[0], &all[..4])?.stderr.contains("1, 3 or 5"));
    cluster.bring_up(2)?;
    settle("three votes", || cluster.command(1, &all))?;
    cluster.command(2, &all)?;
    assert_eq!(status(nodes[2])?.acceptors.len(), 3);

    cluster.node(0).kill()?;
    cluster.define_app(2, &["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    cluster.rejoin(0)?;

    cluster.command(1, &["seed", "set", &b])?;
    let mut client = cluster.node(0).client()?;
    (0..20)
        .try_for_each(|k| client.run(&format!("INSERT INTO app.t (k) VALUES ({k})")).map(drop))?;
    let refusal = run_on(nodes[0], &["remove", &c])?.stderr;
    Advice::find(&refusal, "leave")?.on(nodes[0]).follow()?;
    ensure!(cluster.node(2).wait_end(READY_LIMIT)?.success());
    cluster.wait_settled(2)?;
    // A supervisor starts the node again. It gossips for a second, as one does that stops slowly.
    cluster.node(2).start()?;
    ensure!(cluster.node(2).wait_end(READY_LIMIT)?.code() == Some(1));
    for node in 0..2 {
        cluster.command(node, &["status"])?;
    }
    cluster.expect_rows("SELECT k FROM app.t", 0..20)?;
    cluster.finish()
}
