//! Python and Rust processes change one cart while each node is killed in turn. The Python
//! processes also increment counters and take a lock.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::python::Python;
use harness::{Cluster, Consistency, TestRng, place};

use super::{DEFINITIONS, Ledger, Shoppers, check_cart};

/// For how long a node stays down.
const AWAY: Duration = Duration::from_secs(2);

#[test]
fn python_and_rust_lose_no_item_and_increments_are_exact_while_nodes_are_killed() -> Result<()> {
    let python = Python::with_starling()?;
    let mut chance = TestRng::asked_for("CART_SEED", "the cart")?;
    let builder = Cluster::builder("cart-python").shipped_timeouts().nodes(3).behind_proxies();
    let mut cluster = builder.start()?;
    cluster.define(DEFINITIONS)?;
    cluster.define(&[
        "CREATE TABLE shop.hits (k int PRIMARY KEY, n counter)",
        "CREATE TABLE shop.locks (name text PRIMARY KEY, owner uuid, fencing_token bigint)",
    ])?;

    let mut shoppers = Shoppers::start(2, &cluster.addresses(), &mut chance)?;
    for _ in 0..2 {
        let mut command = python.command("python");
        command.arg("-B").arg(place::repository().join("tests/python/shopper.py"));
        shoppers.add(command, &cluster.addresses(), &mut chance)?;
    }
    let mut total = wait_for_hits(&cluster, 50)?;
    for node in 0..3 {
        cluster.node(node).kill()?;
        thread::sleep(AWAY);
        cluster.bring_up_all()?;
        total = wait_for_hits(&cluster, total + 100)?;
    }

    let lines = shoppers.stop()?;
    let (mut ledger, mut counted, mut tokens) = (Ledger::default(), 0, BTreeSet::new());
    for line in &lines {
        if line == "counted" {
            counted += 1;
        } else if line.starts_with("token ") {
            ensure!(tokens.insert(line), "two leases had the {line}");
        } else {
            ledger.note(line)?;
        }
    }
    eprintln!("{}; {counted} increments, {} leases", ledger.summary(), tokens.len());
    check_cart(&cluster, &ledger)?;
    for shopper in 0..4 {
        let added = format!("add done s{shopper}/");
        ensure!(lines.iter().any(|line| line.starts_with(&added)), "s{shopper} added nothing");
    }
    assert_eq!(wait_for_hits(&cluster, 0)?, counted);
    cluster.finish()
}

/// Returns the sum of the counters, once it has reached `least`.
fn wait_for_hits(cluster: &Cluster, least: i64) -> Result<i64> {
    settle("the counters to rise", || {
        let sum = "SELECT sum(CAST(n AS bigint)) FROM shop.hits";
        let sum = cluster.nodes()[0].client()?.rows_at(sum, Consistency::All)?.integer_at(0, 0)?;
        ensure!(sum >= least, "{sum} of {least} increments");
        Ok(sum)
    })
}
