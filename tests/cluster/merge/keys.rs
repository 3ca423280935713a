//! An increment with an idempotency key counts once, however often the client repeats it.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::Cluster;
use harness::cluster::settle;
use harness::cql::code::{INVALID, UNAVAILABLE, WRITE_TIMEOUT};
use harness::proxy::Condition;

use super::{expect, start};

const TABLE: &str = "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)";
const SELECT: &str = "SELECT n FROM app.hits";

fn increment(key: &str) -> String {
    format!("UPDATE app.hits USING IDEMPOTENCY KEY {key} SET n = n + 1 WHERE k = 1")
}

#[test]
fn a_repeat_counts_once_after_a_lost_response_and_a_kill() -> Result<()> {
    let builder = Cluster::builder("counter-keys").shipped_timeouts().behind_proxies();
    let (mut cluster, [mut first, mut second, mut third]) = start(builder, &[TABLE])?;
    // Every node is a replica, so a key names the node that made it. The first increment opens the
    // connection that then loses its responses.
    first.run(&increment(&third.idempotency_key("app.hits", 1)?))?;
    let statement = increment(&third.idempotency_key("app.hits", 1)?);
    cluster.links().set(2, 0, &Condition::mute());
    let refusal = first.refusal(&statement)?;
    ensure!(refusal.code == WRITE_TIMEOUT, "{refusal:?}");
    cluster.links().heal();
    settle("the first attempt to show", || expect(&mut second, SELECT, &["2"]))?;
    for client in [&mut first, &mut second, &mut third] {
        settle("the repeat to succeed", || client.run(&statement))?;
    }
    assert_eq!(cluster.total("starling_receipts_stored_total")?, 2);
    ensure!(cluster.total("starling_increments_repeated_total")? >= 3);

    cluster.take_down(2)?;
    let refusal = first.refusal(&statement)?;
    assert_eq!((refusal.code, refusal.counts), (UNAVAILABLE, Some((1, 0))));
    let (_, down) = refusal.message.split_once("; down: ").context("no node is down")?;
    let named = format!("the idempotency key names the replica {down}, which is unavailable");
    ensure!(refusal.message.starts_with(&named), "{refusal:?}");
    ensure!(refusal.message.contains("take a new key"), "{refusal:?}");
    first.run(&increment(&second.idempotency_key("app.hits", 1)?))?;
    cluster.rejoin(2)?;
    settle("the repeat to succeed", || first.run(&statement))?;
    settle("the sum", || expect(&mut second, SELECT, &["3"]))?;
    cluster.finish()
}

#[test]
fn a_key_whose_receipt_was_deleted_is_refused() -> Result<()> {
    let builder =
        Cluster::builder("counter-receipts").set("counters.receipt_age=10s").with_test_clock();
    let (cluster, [mut client, _, _]) = start(builder, &[TABLE])?;
    let statement = increment(&client.idempotency_key("app.hits", 1)?);
    client.run(&statement)?;
    cluster.advance_clocks(Duration::from_mins(1))?;
    cluster.wait_total("starling_receipts_deleted_total", 1..=1)?;
    let refusal = client.refusal(&statement)?;
    let is_unknown = refusal.message.starts_with("the outcome is unknown");
    ensure!(refusal.code == INVALID && is_unknown, "{refusal:?}");
    expect(&mut client, SELECT, &["1"])?;
    cluster.finish()
}
