//! A Rust client and a Python client, which each use one node and can pause before their write.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdout, Stdio};

use anyhow::{Context as _, Result, ensure};
use driver::resolve::{self, CausalSet};
use driver::{DeserializeRow, RowRef, SerializeRow, Session};
use harness::python::Python;
use harness::{Cluster, Process, place};
use scylla::policies::load_balancing::{NodeIdentifier, SingleTargetLoadBalancingPolicy};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

pub(super) const TABLE: &str = "CREATE TABLE shop.carts (who int PRIMARY KEY, items set<text>, \
    saved map<text, int>, address text, log set<int>) \
    WITH conflict = 'merge' AND sloppy_quorum = true";

/// The numbers of the changes that a cart has had.
pub(super) type Log = BTreeSet<i32>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Adds tea to `items` and `saved`.
    Add,
    Remove,
    /// Sets the address to the number of the change.
    Address,
    Checkout,
    /// The record of a call that the driver has refused.
    Refused,
}

/// What happens between the read and the write of a change.
pub(super) type Pause<'a> = &'a mut dyn FnMut() -> Result<()>;

pub(super) trait CartClient {
    /// Returns the `context`, the `log`, and as `content` whether each set has tea, and all
    /// concurrent addresses.
    fn read(&mut self, who: i32) -> Result<Value>;

    /// Adds `number` to the log too, and returns the log that it has read.
    fn change(&mut self, who: i32, action: Action, number: i32, pause: Pause<'_>) -> Result<Log>;

    fn delete(&mut self, who: i32, context: &str) -> Result<()>;
}

pub(super) struct RustClient {
    session: Session,
    runtime: Runtime,
    /// A planted bug: adding a present item is no edit.
    pub(super) skips_present_items: bool,
}

pub(super) struct PythonClient {
    process: Process,
    replies: BufReader<ChildStdout>,
}

#[derive(Default, DeserializeRow, SerializeRow)]
struct Cart {
    items: CausalSet<String>,
    saved: CausalSet<String>,
    address: Option<String>,
    #[scylla(default_when_null)]
    log: Log,
}

impl RustClient {
    pub(super) fn connect(cluster: &Cluster, node: usize) -> Result<Self> {
        let local = cluster.nodes()[node].client()?.rows("SELECT host_id FROM system.local")?;
        let host = NodeIdentifier::HostId(local.uuid(0, "host_id")?);
        let policy = SingleTargetLoadBalancingPolicy::new(host, None);
        let runtime = Runtime::new()?;
        let session =
            runtime.block_on(cluster.through_proxies().load_balancing(policy).connect())?;
        Ok(Self { session, runtime, skips_present_items: false })
    }

    fn cart(&self, who: i32) -> RowRef<'_, (i32,)> {
        // With rules, a read returns the hidden addresses too.
        self.session.table("shop.carts").rules(resolve::columns::<Cart>()).sloppy().key((who,))
    }
}

impl CartClient for RustClient {
    fn read(&mut self, who: i32) -> Result<Value> {
        let versions = self.runtime.block_on(self.cart(who).read::<Cart>())?;
        let is_unread = versions.warnings().iter().any(|it| it.contains("counts as empty"));
        let context = if is_unread { String::new() } else { versions.context().to_string() };
        let addresses = versions.iter().filter_map(|cart| cart.address.as_deref());
        let addresses = joined(&addresses.map(str::parse).collect::<Result<Log, _>>()?);
        let cart = versions.into_iter().next().unwrap_or_default();
        let content = json!([!cart.items.is_empty(), !cart.saved.is_empty(), addresses]);
        Ok(json!({"context": context, "log": cart.log, "content": content}))
    }

    fn change(&mut self, who: i32, action: Action, number: i32, pause: Pause<'_>) -> Result<Log> {
        let mut seen = None;
        let edit = |cart: &mut Cart| {
            seen = Some(pause().map(|()| cart.log.clone()));
            cart.log.insert(number);
            if action == Action::Address {
                cart.address = Some(number.to_string());
            }
            for set in [&mut cart.items, &mut cart.saved] {
                if action == Action::Remove {
                    set.remove(&"tea".to_owned());
                } else if action == Action::Add && (set.is_empty() || !self.skips_present_items) {
                    set.insert("tea".to_owned());
                }
            }
        };
        self.runtime.block_on(self.cart(who).change(edit))?;
        seen.context("the edit was not called")?
    }

    fn delete(&mut self, who: i32, context: &str) -> Result<()> {
        self.runtime.block_on(self.cart(who).delete(&context.parse()?))?;
        Ok(())
    }
}

impl PythonClient {
    pub(super) fn start(python: &Python, cluster: &Cluster, node: usize) -> Result<Self> {
        let mut command = python.command("python");
        command.arg("-B").arg(place::repository().join("tests/python/cart_client.py"));
        command.arg(cluster.addresses()[node].to_string());
        let mut process = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let replies = BufReader::new(process.stdout.take().context("stdout is piped")?);
        Ok(Self { process, replies })
    }

    fn request(&mut self, command: &str) -> Result<Value> {
        writeln!(self.process.stdin.as_mut().context("stdin is piped")?, "{command}")?;
        let mut reply = String::new();
        ensure!(self.replies.read_line(&mut reply)? > 0, "the Python client has ended");
        Ok(serde_json::from_str(&reply)?)
    }
}

impl CartClient for PythonClient {
    fn read(&mut self, who: i32) -> Result<Value> {
        self.request(&format!("Read {who} -"))
    }

    fn change(&mut self, who: i32, action: Action, number: i32, pause: Pause<'_>) -> Result<Log> {
        let seen = self.request(&format!("{action:?} {who} {number}"))?;
        pause()?;
        self.request("")?;
        Ok(serde_json::from_value(seen)?)
    }

    fn delete(&mut self, who: i32, context: &str) -> Result<()> {
        self.request(&format!("Checkout {who} {context}")).map(drop)
    }
}

/// Formats the numbers of concurrent addresses.
pub(super) fn joined(numbers: &Log) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
