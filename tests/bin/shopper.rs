//! A client process that adds and removes cart items through the driver and logs each step. Usage:
//! `shopper NAME SEED HOST…`. It exits when stdin closes.
//!
//! ```text
//! add tried ITEM      before the write      siblings N      number of versions seen
//! add done ITEM       acknowledged          revived ITEM    a removed item has reappeared
//! remove tried ITEM                         refused WHY     nothing was written
//! remove done ITEM                          unknown WHY     the write may have been applied
//! ```

#![expect(clippy::print_stdout, reason = "the parent process reads stdout")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use driver::resolve::{self, CausalSet};
use driver::{CausalSession, DeserializeRow, SerializeRow, Session, TableError, Versions, scylla};
use harness::address_map::BehindProxies;
use harness::{Consistency, TestRng};
use tokio::io::AsyncReadExt as _;

/// Pause between two actions.
const REST: Duration = Duration::from_millis(15);
/// Request timeout, longer than any server timeout.
const REQUEST_LIMIT: Duration = Duration::from_secs(12);

#[derive(Debug, Default, DeserializeRow, SerializeRow)]
struct Cart {
    items: CausalSet<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().context("a name")?;
    let chance = TestRng::of(arguments.next().context("a seed")?.parse()?);
    let mut builder =
        Session::builder().request_limit(REQUEST_LIMIT).address_translator(Arc::new(BehindProxies));
    for host in arguments {
        builder = builder.contact(host);
    }
    let session = CausalSession::new(Arc::new(builder.connect().await?));
    let is_over = AtomicBool::new(false);
    let shopper = Shopper { name, chance, session, added: 0, gone: BTreeSet::new() };
    let (shopped, ()) = tokio::join!(shopper.shop(&is_over), wait_for_end(&is_over));
    shopped
}

async fn wait_for_end(is_over: &AtomicBool) {
    // End of input and a read error both mean that the parent is gone.
    let _ = tokio::io::stdin().read(&mut [0]).await;
    is_over.store(true, Ordering::Relaxed);
}

struct Shopper {
    name: String,
    chance: TestRng,
    session: CausalSession,
    added: usize,
    /// The items that this session has removed.
    gone: BTreeSet<String>,
}

impl Shopper {
    async fn shop(mut self, is_over: &AtomicBool) -> Result<()> {
        while !is_over.load(Ordering::Relaxed) {
            let left =
                if self.chance.below(3) == 0 { self.remove().await } else { self.add().await };
            match left {
                Ok(cart) => self.look(&cart),
                Err(error) if error.may_have_applied() => println!("unknown {error}"),
                Err(error) => println!("refused {error}"),
            }
            tokio::time::sleep(REST).await;
        }
        Ok(())
    }

    async fn add(&mut self) -> Result<Versions<Cart>, TableError> {
        let item = format!("{}/{}", self.name, self.added);
        self.added += 1;
        let put = |cart: &mut Cart| {
            println!("add tried {item}");
            cart.items.insert(item.clone());
        };
        let left = cart(&self.session).change(put).await?;
        println!("add done {item}");
        Ok(left)
    }

    /// Removes a random item, which any shopper may have added.
    async fn remove(&mut self) -> Result<Versions<Cart>, TableError> {
        let (chance, mut taken) = (&mut self.chance, None);
        let take = |cart: &mut Cart| {
            let items: Vec<_> = cart.items.iter().cloned().collect();
            if !items.is_empty() {
                let item = chance.of_these(&items).clone();
                println!("remove tried {item}");
                cart.items.remove(&item);
                taken = Some(item);
            }
        };
        let left = cart(&self.session).change(take).await?;
        if let Some(item) = taken {
            println!("remove done {item}");
            self.gone.insert(item);
        }
        Ok(left)
    }

    /// Reports the sibling count and any revived items after a write.
    fn look(&self, left: &Versions<Cart>) {
        println!("siblings {}", left.len());
        let mut items = CausalSet::new();
        left.iter().for_each(|cart| resolve::union(&mut items, cart.items.clone()));
        for item in self.gone.iter().filter(|item| items.contains(item)) {
            println!("revived {item}");
        }
    }
}

fn cart(session: &CausalSession) -> driver::RowRef<'_, (&'static str,)> {
    let items = resolve::union_of(|cart: &mut Cart| &mut cart.items);
    session.table("shop.carts").rules(items).at(Consistency::One).key(("family",))
}
