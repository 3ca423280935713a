//! A shopping cart that never loses an item, even when four people fill it concurrently.
//!
//! Each shopper writes only their edit to a merge table. Every added item is kept, a
//! removed item stays removed, and no addition undoes the address.
//!
//! With a playground running: `cargo run --release --example shopping_cart [HOST]`.

#![expect(clippy::print_stdout, reason = "examples print their results")]

use std::error::Error;
use std::sync::Arc;

use starling_driver::resolve::CausalSet;
use starling_driver::{Consistency, DeserializeRow, SerializeRow, Session, TableError};
use tokio::task::JoinSet;

const ITEMS_EACH: usize = 10;

#[derive(Debug, Default, DeserializeRow, SerializeRow)]
#[scylla(crate = starling_driver::scylla)]
struct Cart {
    items: CausalSet<String>,
    address: Option<String>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    let session = Arc::new(Session::builder().contact(host).connect().await?);
    for statement in [
        "CREATE KEYSPACE IF NOT EXISTS examples WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE IF NOT EXISTS examples.baskets \
         (who text PRIMARY KEY, items set<text>, address text) \
         WITH conflict = 'merge' AND sloppy_quorum = true",
        "DELETE FROM examples.baskets WHERE who = 'family'",
    ] {
        session.execute(statement).await?;
    }

    let mut people = JoinSet::new();
    for name in ["Ada", "Ben", "Cleo", "Dan"] {
        people.spawn(shop(Arc::clone(&session), name));
    }
    let carts = session.table("examples.baskets");
    let send_home = |cart: &mut Cart| cart.address = Some("home".to_owned());
    carts.key(("family",)).change(send_home).await?;
    for done in people.join_all().await {
        done?;
    }

    let family = carts.clone().at(Consistency::All).key(("family",));
    let versions = family.read::<Cart>().await?;
    // The checkout deletes only what it has read, so a later addition would stay.
    family.delete(versions.context()).await?;
    let cart = carts.merge(versions).await?.unwrap_or_default();
    assert_eq!(cart.address.as_deref(), Some("home"));
    println!("{} items: {:?}", cart.items.len(), cart.items.iter().collect::<Vec<_>>());
    assert_eq!(cart.items.len(), 4 * (ITEMS_EACH - 1), "each shopper removed one item");
    Ok(())
}

/// Adds items to the cart one by one, then removes the first.
async fn shop(session: Arc<Session>, name: &str) -> Result<(), TableError> {
    let carts = session.table("examples.baskets").sloppy();
    let cart = carts.key(("family",));
    let item = |number: usize| format!("{name}'s item {number}");
    for number in 0..ITEMS_EACH {
        let put_in = |cart: &mut Cart| cart.items.insert(item(number));
        cart.change(put_in).await?;
    }
    cart.change(|cart: &mut Cart| cart.items.remove(&item(0))).await?;
    Ok(())
}
