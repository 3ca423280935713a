//! A shopping cart that never loses an item, even when four people fill it concurrently and no node
//! waits for another.
//!
//! Each shopper writes at ONE, with the context of their last read. Concurrent writes create
//! siblings, which the next writer merges. Every added item is kept, and a removed item stays
//! removed.
//!
//! With a playground running: `cargo run --release --example shopping_cart [HOST]`.

#![expect(clippy::print_stdout, reason = "examples print their results")]

use std::error::Error;
use std::sync::Arc;

use starling_driver::resolve::{self, CausalSet};
use starling_driver::{
    CausalSession, Consistency, DeserializeRow, SerializeRow, Session, TableError,
};
use tokio::task::JoinSet;

const ITEMS_EACH: usize = 10;

#[derive(Debug, Default, DeserializeRow, SerializeRow)]
#[scylla(crate = starling_driver::scylla)]
struct Cart {
    items: CausalSet<String>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    let session = Arc::new(Session::builder().contact(host).connect().await?);
    for statement in [
        "CREATE KEYSPACE IF NOT EXISTS examples WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE IF NOT EXISTS examples.carts (who text PRIMARY KEY, items map<text, int>)",
        "DELETE FROM examples.carts WHERE who = 'family'",
    ] {
        session.execute(statement).await?;
    }

    let mut people = JoinSet::new();
    for name in ["Ada", "Ben", "Cleo", "Dan"] {
        people.spawn(shop(Arc::clone(&session), name));
    }
    for done in people.join_all().await {
        done?;
    }

    let cart = session.table("examples.carts").at(Consistency::All).key(("family",));
    let versions = cart.read::<Cart>().await?;
    println!("{} versions are left", versions.len());
    let cart = versions.resolve(&joined()).unwrap_or_default();
    println!("{} items: {:?}", cart.items.len(), cart.items.iter().collect::<Vec<_>>());
    assert_eq!(cart.items.len(), 4 * (ITEMS_EACH - 1), "each shopper removed one item");
    Ok(())
}

/// Adds items to the cart one by one, then removes the first.
async fn shop(session: Arc<Session>, name: &str) -> Result<(), TableError> {
    let session = CausalSession::new(session);
    let cart = session.table("examples.carts").at(Consistency::One).key(("family",));
    let item = |number: usize| format!("{name}'s item {number}");
    for number in 0..ITEMS_EACH {
        let put_in = |cart: &mut Cart| cart.items.insert(item(number));
        let left = cart.change(joined(), put_in).await?;
        if left.is_conflict() {
            println!("{name} left {} siblings to be merged", left.len());
        }
    }
    cart.change(joined(), |cart: &mut Cart| cart.items.remove(&item(0))).await?;
    Ok(())
}

/// Merges two versions of a cart.
fn joined() -> impl resolve::Resolve<Cart> {
    resolve::union_of(|cart: &mut Cart| &mut cart.items)
}
