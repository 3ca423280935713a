//! Eight processes add and remove items of one cart through the driver, at ONE, while nodes are
//! killed and isolated. No added item is lost, no removed item reappears, and there are never more
//! siblings than processes.
//!
//! `CART_S` overrides the duration of 15 seconds. `CART_SEED` replays an earlier seed.

mod clients;
mod faults;
mod ledger;
mod races;
mod shoppers;
mod with_python;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use driver::resolve::{self, CausalSet};
use driver::{DeserializeRow, SerializeRow, Versions, scylla};
use harness::{Cluster, Consistency, TestRng, wait};
use tokio::runtime::Runtime;

use ledger::Ledger;
use shoppers::Shoppers;

const NODES: usize = 5;
const SHOPPERS: usize = 8;
const TIME: Duration = Duration::from_secs(15);

/// Maximum attempts of the final read at ALL.
const TRIES_MAX: usize = 30;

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

    let left = Runtime::new()?.block_on(read_all(&cluster))?;
    let siblings = left.len();
    let cart = left.resolve(&joined()).unwrap_or_default();
    let wrong = ledger.check(cart.items.iter().map(String::as_str));
    ensure!(wrong.is_empty(), "{wrong:#?}");
    let most = ledger.siblings_max().max(siblings);
    ensure!(most <= SHOPPERS, "{most} siblings of {SHOPPERS} processes");
    ensure!(ledger.done_count() > 100, "too few operations for a meaningful test");
    cluster.finish()
}

/// Reads the cart at ALL.
async fn read_all(cluster: &Cluster) -> Result<Versions<Cart>> {
    let session = cluster.through_proxies().connect().await?;
    let cart = session.table("shop.carts").at(Consistency::All).key(("family",));
    // The nodes need a moment to reconnect.
    for _ in 0..TRIES_MAX {
        match cart.read().await {
            Err(error) if error.is_passing() => tokio::time::sleep(Duration::from_secs(1)).await,
            outcome => return Ok(outcome?),
        }
    }
    bail!("the read at ALL kept failing")
}

/// Returns the resolver that merges sibling carts.
fn joined() -> impl resolve::Resolve<Cart> {
    resolve::union_of(|cart: &mut Cart| &mut cart.items)
}
