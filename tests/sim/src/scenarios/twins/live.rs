//! The client of the live cluster, and the members, tables and rows that this cluster must have.
//!
//! Each statement is repeated until it succeeds, so the expected state is exact.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use harness::{Consistency, Reply};
use schema::{ClusterMetadata, MetadataChange};
use tokio::time::sleep;

use crate::copies;
use crate::host::address;
use crate::scenarios::Testbed;
use crate::session::{Session, accepted};
use crate::tables::{KEYSPACE, keyspace_definition};
use crate::writer::TRY_AGAIN;

/// The time limit of a statement's retries, a change of the members or a purge.
const WAIT_MAX: Duration = Duration::from_secs(40);

/// The number of rows that are inserted at a time.
const ROWS: i32 = 6;

pub(super) struct LiveCluster<'a> {
    testbed: &'a Testbed,
    /// The machines of the running members.
    pub(super) nodes: Vec<u8>,
    /// The addresses of all members, in ascending order.
    members: Vec<IpAddr>,
    /// The keys in the tables `t0`, `t1` and so on.
    tables: Vec<BTreeSet<i32>>,
    next_key: i32,
}

impl<'a> LiveCluster<'a> {
    pub(super) fn new(testbed: &'a Testbed) -> Self {
        Self { testbed, nodes: Vec::new(), members: Vec::new(), tables: Vec::new(), next_key: 0 }
    }

    pub(super) fn any_node(&self) -> Result<u8> {
        self.testbed.pick(&self.nodes)
    }

    /// Creates the keyspace and its first table.
    pub(super) async fn create_keyspace(&mut self, factor: u8) -> Result<()> {
        self.write(keyspace_definition(factor)).await?;
        self.create_table().await
    }

    /// Creates a table with some rows.
    pub(super) async fn create_table(&mut self) -> Result<()> {
        let table = self.tables.len();
        let conflict = self.testbed.pick(&["lww", "siblings"])?;
        let statement = format!(
            "CREATE TABLE IF NOT EXISTS {KEYSPACE}.t{table} (k int PRIMARY KEY, v int) \
             WITH conflict = '{conflict}' AND sloppy_quorum = false"
        );
        self.write(statement).await?;
        self.tables.push(BTreeSet::new());
        self.insert(table).await
    }

    /// Changes rows, and sometimes the schema, so that the copies become outdated.
    pub(super) async fn work(&mut self) -> Result<()> {
        if self.testbed.random.below(3) == 0 {
            self.create_table().await?;
        }
        self.delete_oldest().await?;
        self.insert(0).await
    }

    /// Deletes all rows of the only table, and waits until their tombstones are purged.
    pub(super) async fn purge(&mut self) -> Result<()> {
        while !self.tables[0].is_empty() {
            self.delete_oldest().await?;
        }
        let is_empty = |node: &u8| copies::rows(self.testbed.host(*node)).is_empty();
        self.until("the rows are purged", || self.nodes.iter().all(is_empty)).await
    }

    /// Proposes a change until the metadata has a new epoch.
    pub(super) async fn change(&self, change: MetadataChange) -> Result<()> {
        let host = self.testbed.host(self.any_node()?);
        let before = copies::epoch(host);
        let propose = || {
            let is_changed = copies::epoch(host) > before;
            if !is_changed {
                host.order(change.clone());
            }
            is_changed
        };
        self.until("the metadata changes", propose).await
    }

    /// Waits until exactly the running nodes are members. From then on, that must not change.
    pub(super) async fn expect_members(&mut self) -> Result<()> {
        self.members = self.nodes.iter().copied().map(address).collect();
        self.members.sort_unstable();
        let is_done = || self.check_members().is_ok() && self.is_settled();
        self.until("the members change", is_done).await
    }

    pub(super) fn check_members(&self) -> Result<()> {
        self.check_running()?;
        for node in &self.nodes {
            let value = self.metadata(*node).context("a node has no metadata")?;
            let mut members: Vec<_> = value.members.iter().map(|it| it.internode.ip()).collect();
            members.sort_unstable();
            ensure!(members == self.members, "node {node} has the members {members:?}");
        }
        Ok(())
    }

    /// Checks the members and the tables, and reads all rows through each node.
    pub(super) async fn check(&self) -> Result<()> {
        self.until("all nodes are registered in the same metadata", || self.is_settled()).await?;
        let value = self.metadata(self.nodes[0]).context("a node has no metadata")?;
        let count = value.schema.keyspaces.get(KEYSPACE).map_or(0, |it| it.tables.len());
        ensure!(count == self.tables.len(), "{count} tables instead of {}", self.tables.len());
        try_join_all(self.nodes.iter().map(|node| self.check_rows(*node))).await?;
        self.check_members()
    }

    pub(super) async fn until(&self, what: &str, is_so: impl Fn() -> bool) -> Result<()> {
        let deadline = turmoil::elapsed() + WAIT_MAX;
        while !is_so() {
            self.check_running()?;
            ensure!(turmoil::elapsed() < deadline, "timed out waiting until {what}");
            sleep(TRY_AGAIN).await;
        }
        Ok(())
    }

    fn check_running(&self) -> Result<()> {
        for node in &self.nodes {
            let host = self.testbed.host(*node);
            ensure!(!host.has_ended(), "node {node} has exited: {:?}", host.exit_error());
        }
        Ok(())
    }

    async fn check_rows(&self, node: u8) -> Result<()> {
        let is_complete = self.nodes.len() == self.members.len();
        let level = if is_complete { Consistency::All } else { Consistency::Quorum };
        for (table, expected) in self.tables.iter().enumerate() {
            let select = format!("SELECT k FROM {KEYSPACE}.t{table}");
            let reply = self.execute(node, level, &select).await?;
            let Reply::Rows(rows) = reply else { bail!("{select} returns {reply:?}") };
            let keys: BTreeSet<i32> =
                rows.shown()?.iter().map(|key| key.parse()).collect::<Result<_, _>>()?;
            ensure!(keys == *expected, "t{table} has {keys:?} instead of {expected:?}");
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        let Some(value) = self.metadata(self.nodes[0]) else { return false };
        let agrees = |node: &u8| {
            let store = copies::store(self.testbed.host(*node).disk());
            let is_registered = value.members.iter().any(|it| Some(it.store) == store);
            is_registered && self.metadata(*node).as_ref() == Some(&value)
        };
        value.is_settled() && self.nodes.iter().all(agrees)
    }

    fn metadata(&self, node: u8) -> Option<ClusterMetadata> {
        copies::chosen(self.testbed.host(node))
    }

    async fn insert(&mut self, table: usize) -> Result<()> {
        let keys = self.next_key..self.next_key + ROWS;
        self.next_key = keys.end;
        self.tables[table].extend(keys.clone());
        let insert = |key| format!("INSERT INTO {KEYSPACE}.t{table} (k, v) VALUES ({key}, 0)");
        try_join_all(keys.map(|key| self.write(insert(key)))).await.map(drop)
    }

    async fn delete_oldest(&mut self) -> Result<()> {
        let Some(key) = self.tables[0].pop_first() else { return Ok(()) };
        self.write(format!("DELETE FROM {KEYSPACE}.t0 WHERE k = {key}")).await
    }

    async fn write(&self, statement: String) -> Result<()> {
        self.execute(self.any_node()?, Consistency::Quorum, &statement).await?;
        self.testbed.ledger.acknowledged.update(|count| count + 1);
        Ok(())
    }

    async fn execute(&self, node: u8, level: Consistency, statement: &str) -> Result<Reply> {
        let mut session = Session::new(0, self.testbed);
        let deadline = turmoil::elapsed() + WAIT_MAX;
        loop {
            let timestamp_us = self.testbed.host(0).wall_us();
            let outcome = accepted(session.send((node, level), timestamp_us, statement).await);
            self.check_members()?;
            if outcome.is_ok() || turmoil::elapsed() > deadline {
                return outcome.with_context(|| format!("node {node} fails {statement}"));
            }
            sleep(TRY_AGAIN).await;
        }
    }
}
