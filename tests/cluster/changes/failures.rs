//! The change stream while nodes are killed, are down, or lose their disks.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::changes::Event;
use harness::cluster::{settle, settle_true};
use harness::cql::code::UNAVAILABLE;

use super::{follow, insert, table, upsert};

const ALTER: &str = "ALTER TABLE app.late WITH cdc = true";
const POSITION: &str = "SELECT change_position() FROM app.late USING CHANGES AFTER null";
const ACTIVE: &str = "SELECT is_active FROM system_views.change_logs";

#[test]
fn a_position_survives_kills_and_one_lost_disk_but_not_two() -> Result<()> {
    // A lost log is given up after three write timeouts.
    let builder = Cluster::builder("changes-failures").shipped_timeouts().without_anti_entropy();
    let mut cluster = builder.set("moves.settle=200ms").start_app(&[
        &table("siblings"),
        "CREATE TABLE app.late (k int, c int, v text, PRIMARY KEY (k, c))",
    ])?;
    let mut client = cluster.node(0).client()?;
    let mut consumer = follow(&mut client, "siblings")?;
    client.run(&insert("siblings", 1, "before the kill"))?;
    cluster.kill_all()?;
    cluster.rejoin_all()?;
    let mut client = cluster.node(0).client()?;
    consumer.expect(&mut client, &[upsert(1, "before the kill")])?;

    cluster.take_down(2)?;
    client.run(ALTER)?;
    let (down, warning) = (cluster.addresses()[2].to_string(), client.warnings().concat());
    ensure!(warning.contains("not confirmed") && warning.contains(&down), "{warning:?}");
    assert_eq!(client.refusal(POSITION)?.code, UNAVAILABLE);
    client.run(&insert("siblings", 2, "hinted"))?;
    consumer.expect(&mut client, &[upsert(2, "hinted")])?;
    let warning = client.warnings().concat();
    ensure!(warning.contains(&down), "{warning:?}");
    cluster.rejoin(2)?;
    let repair = Event { is_repair: true, text: upsert(2, "hinted") };
    settle_true("the hint to be an event", || Ok(consumer.page(&mut client)?.contains(&repair)))?;
    settle("a position to confirm the log", || {
        client.rows(POSITION)?;
        ensure!(client.rows(ACTIVE)?.shown()? == ["true", "true"]);
        Ok(())
    })?;
    let mut late = follow(&mut client, "late")?;

    // One consumer catches up between the two losses, and the other one does not.
    for node in [2, 1] {
        client.run(&insert("late", node, "v"))?;
        cluster.replace_disk(node)?;
        late.expect(&mut client, &[upsert(node, "v")])?;
        let with_lost_cursor = late.position.len();
        settle("the position to forget the first loss", || {
            late.page(&mut client)?;
            ensure!(node == 1 || late.position.len() < with_lost_cursor);
            Ok(())
        })?;
    }
    consumer.expect_refusal(&mut client, "change position has lost its logs")?;
    cluster.finish()
}

#[test]
fn a_rollback_without_a_witness_ends_only_the_positions_from_the_lost_time() -> Result<()> {
    let mut cluster = Cluster::builder("changes-rollback").nodes(1).start_app(&[&table("lww")])?;
    let node = cluster.node(0);
    let mut client = node.client()?;
    let (mut earlier, mut later) = (follow(&mut client, "lww")?, follow(&mut client, "lww")?);
    node.pause()?;
    node.back_up()?;
    node.resume()?;
    client.run(&insert("lww", 1, "lost"))?;
    later.expect(&mut client, &[upsert(1, "lost")])?;
    node.kill()?;
    node.go_back()?;
    node.start()?;
    cluster.wait_ready()?;
    let mut client = cluster.node(0).client()?;
    // The log now ends after both cursors again.
    client.run(&insert("lww", 2, "new"))?;
    later.expect_refusal(&mut client, "change position has lost its logs")?;
    earlier.expect(&mut client, &[upsert(2, "new")])?;
    cluster.finish()
}
