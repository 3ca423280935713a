//! Eight processes add and remove items of one cart through the driver, at ONE, while nodes are
//! killed and isolated. No added item is lost, no removed item reappears, and the siblings are
//! bounded by the number of processes.
//!
//! `CART_S` overrides the duration of 15 seconds. `CART_SEED` replays an earlier seed.

mod clients;
mod faults;
mod ledger;
mod races;
mod shoppers;
mod with_python;

use std::time::Duration;

use anyhow::{Result, ensure};
use driver::resolve::{self, CausalSet};
use driver::{DeserializeRow, SerializeRow, scylla};
use harness::cluster::settle;
use harness::{Cluster, Consistency, TestRng, wait};
use tokio::runtime::Runtime;

use ledger::Ledger;
use shoppers::Shoppers;

const NODES: usize = 5;
const SHOPPERS: usize = 8;
/// The driver sends a write of unknown outcome again, and each attempt can leave a sibling.
const ATTEMPTS_MAX: usize = 4;
const TIME: Duration = Duration::from_secs(15);

const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE shop.carts (who text PRIMARY KEY, items map<text, int>)",
];

#[derive(Debug, Default, DeserializeRow, SerializeRow)]
struct Cart {
    items: CausalSet<String>,
}

#[test]
fn no_item_is_lost_or_resurrected_while_nodes_are_killed_and_partitioned() -> Result<()> {
    let time = wait::duration_of("CART_S", TIME)?;
    let mut chance = TestRng::asked_for("CART_SEED", "the cart")?;
    let builder = Cluster::builder("cart").shipped_timeouts().nodes(NODES).behind_proxies();
    let mut cluster = builder.start()?;
    cluster.define(DEFINITIONS)?;

    let shoppers = Shoppers::start(SHOPPERS, &cluster.addresses(), &mut chance)?;
    faults::rage(&mut cluster, &mut chance, time)?;
    let mut ledger = Ledger::default();
    for line in shoppers.stop()? {
        ledger.note(&line)?;
    }
    eprintln!("{}", ledger.summary());

    let most = check_cart(&cluster, &ledger)?.max(ledger.siblings_max());
    ensure!(most <= SHOPPERS * ATTEMPTS_MAX, "{most} siblings of {SHOPPERS} processes");
    cluster.finish()
}

/// Checks the final cart against the ledger, and returns its number of siblings.
fn check_cart(cluster: &Cluster, ledger: &Ledger) -> Result<usize> {
    let runtime = Runtime::new()?;
    let session = runtime.block_on(cluster.through_proxies().connect())?;
    let items = resolve::union_of(|cart: &mut Cart| &mut cart.items);
    let carts = session.table("shop.carts").rules(items).at(Consistency::All);
    let cart = carts.key(("family",));
    // The nodes need a moment to reconnect.
    let left = settle("a read at ALL", || Ok(runtime.block_on(cart.read::<Cart>())?))?;
    let siblings = left.len();
    let cart = runtime.block_on(carts.merge(left))?.unwrap_or_default();
    let wrong = ledger.check(cart.items.iter().map(String::as_str));
    ensure!(wrong.is_empty(), "{wrong:#?}");
    ensure!(ledger.done_count() > 100, "too few operations for a meaningful test");
    Ok(siblings)
}
