//! A Python client and a Rust client race with every pair of actions on the carts of a merge table,
//! in a healthy cluster and across a network partition.
//!
//! Every call must succeed, but the side without a quorum may only add. Each change adds its number
//! to the cart's log, so the log that a call has read tells what it may replace. In the end, a cart
//! must have exactly the other edits.

use anyhow::{Context as _, Result, ensure};
use driver::TableError;
use harness::Cluster;
use harness::cluster::settle;
use harness::python::Python;
use serde_json::{Value, json};

use super::clients::Action::{self, Add, Address, Checkout, Refused, Remove};
use super::clients::{CartClient, Log, Pause, PythonClient, RustClient, TABLE, joined};
use super::{DEFINITIONS, NODES};

const ACTIONS: [Action; 4] = [Add, Remove, Address, Checkout];
/// The first cart that is changed across the partition. The larger side has all its replicas.
const CUT_OFF: i32 = 32;

#[test]
fn python_and_rust_lose_no_edit_beside_deletes_and_across_a_partition() -> Result<()> {
    let package = Python::with_starling()?;
    let cluster = Cluster::builder("cart-races").nodes(NODES).behind_proxies().start()?;
    cluster.define(&[DEFINITIONS[0], TABLE])?;
    let larger = cluster.replicas_of(&CUT_OFF.to_be_bytes())?;
    let smaller: Vec<_> = (0..NODES).filter(|node| !larger.contains(node)).collect();
    let sides: &[&[usize]] = &[&smaller, &larger];
    let python = &mut PythonClient::start(&package, &cluster, larger[0])?;
    let rust = &mut RustClient::connect(&cluster, smaller[0])?;

    let mut planted = History::filled(-1, python)?;
    rust.skips_present_items = true;
    planted.race((rust, Add), (python, Remove))?;
    rust.skips_present_items = false;
    let found = planted.check(rust).err().context("the planted bug was not found")?;
    ensure!(found.to_string().contains("instead of [true,true,"), "{found}");

    // Python's side has a quorum of each cart that is changed across the partition.
    let has_quorum = |who: &i32| {
        let replicas = cluster.replicas_of(&who.to_be_bytes()).unwrap_or_default();
        replicas.iter().filter(|node| larger.contains(node)).count() >= 2
    };
    let keys = (0..CUT_OFF).chain((CUT_OFF..1_000).filter(has_quorum).take(32));
    let mut carts = keys.map(|who| History::filled(who, rust)).collect::<Result<Vec<_>>>()?;
    let (healthy, parted) = carts.split_at_mut(CUT_OFF.try_into()?);
    race_all(healthy, rust, python)?;
    cluster.links().part(sides);
    cluster.wait_parted(sides)?;
    race_all(parted, rust, python)?;
    let (_, seen) = &parted[0].calls[2];
    ensure!(seen.is_empty(), "the side without a replica has read {seen:?}");
    let refused = parted.iter().flat_map(|cart| &cart.calls).filter(|call| call.0 == Refused);
    ensure!(refused.count() >= 2 * ACTIONS.len(), "each address of the smaller side is refused");
    cluster.links().heal();
    cluster.wait_alive()?;
    for cart in &carts {
        settle("the edits of both sides", || cart.check(rust).and_then(|()| cart.check(python)))?;
    }

    // The drivers accept each other's contexts.
    python.delete(0, context(&rust.read(0)?)?)?;
    rust.delete(1, context(&python.read(1)?)?)?;
    assert_eq!([&rust.read(0)?["log"], &rust.read(1)?["log"]], [&json!([]); 2]);
    cluster.finish()
}

/// Gives each pair of actions two carts, so that each client writes last once.
fn race_all(carts: &mut [History], rust: &mut RustClient, python: &mut PythonClient) -> Result<()> {
    for (pair, carts) in carts.chunks_mut(2).enumerate() {
        let slow = ACTIONS[pair / ACTIONS.len()];
        let fast = ACTIONS[pair % ACTIONS.len()];
        carts[0].race((rust, slow), (python, fast))?;
        carts[1].race((python, slow), (rust, fast))?;
    }
    Ok(())
}

/// The calls on one cart, each with the log that it has read. A call's number is its index.
#[derive(Debug)]
struct History {
    who: i32,
    calls: Vec<(Action, Log)>,
}

type Call<'a> = (&'a mut dyn CartClient, Action);

impl History {
    /// Creates a cart with tea and an address.
    fn filled(who: i32, client: &mut dyn CartClient) -> Result<Self> {
        let mut calls = Vec::new();
        for (number, action) in [(0, Add), (1, Address)] {
            calls.push((action, client.change(who, action, number, &mut || Ok(()))?));
        }
        Ok(Self { who, calls })
    }

    /// Runs `fast` between the read and the write of `slow`.
    fn race(&mut self, mut slow: Call<'_>, mut fast: Call<'_>) -> Result<()> {
        let mut fast_seen = Log::new();
        let slow_seen = self.run(&mut slow, 2, &mut || {
            fast_seen = self.run(&mut fast, 3, &mut || Ok(()))?;
            Ok(())
        })?;
        self.calls.extend([(slow.1, slow_seen), (fast.1, fast_seen)]);
        Ok(())
    }

    fn run(&self, (client, action): &mut Call<'_>, number: i32, pause: Pause<'_>) -> Result<Log> {
        if *action != Checkout {
            let changed = client.change(self.who, *action, number, pause);
            let error = changed.as_ref().err().and_then(anyhow::Error::downcast_ref);
            if self.who >= CUT_OFF && matches!(error, Some(TableError::Unavailable { .. })) {
                *action = Refused;
                return Ok(Log::new());
            }
            return changed;
        }
        let cart = client.read(self.who)?;
        pause()?;
        if !context(&cart)?.is_empty() {
            client.delete(self.who, context(&cart)?)?;
        }
        Ok(serde_json::from_value(cart["log"].clone())?)
    }

    /// Returns the calls with one of the actions `of` that no call with one of `by` has seen.
    fn unseen(&self, of: &[Action], by: &[Action]) -> Log {
        let is_seen = |number: &i32| {
            self.calls.iter().any(|(action, seen)| by.contains(action) && seen.contains(number))
        };
        let calls = (0..).zip(&self.calls).filter(|(_, (action, _))| of.contains(action));
        calls.map(|(number, _)| number).filter(|number| !is_seen(number)).collect()
    }

    fn check(&self, client: &mut dyn CartClient) -> Result<()> {
        let cart = client.read(self.who)?;
        let log = json!(self.unseen(&[Add, Remove, Address], &[Checkout]));
        ensure!(cart["log"] == log, "{self:?} has the log {} instead of {log}", cart["log"]);
        let has_tea = !self.unseen(&[Add], &[Remove, Checkout]).is_empty();
        let addresses = joined(&self.unseen(&[Address], &[Address, Checkout]));
        let content = json!([has_tea, has_tea, addresses]);
        ensure!(
            cart["content"] == content,
            "{self:?} has {} instead of {content}",
            cart["content"]
        );
        Ok(())
    }
}

fn context(cart: &Value) -> Result<&str> {
    cart["context"].as_str().context("a context is text")
}
