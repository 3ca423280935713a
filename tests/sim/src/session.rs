//! A client's connections, one to each node, so that it can change coordinators without delay.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use harness::cql::Ask;
use harness::{Consistency, Reply, Rows};
use server::clock::Random;
use tokio::time::{sleep, timeout};

use crate::client::{Client, Response};
use crate::fabric::HostNetwork;
use crate::host::{NODES, address};
use crate::ledger::Ledger;
use crate::record::Tracer;
use crate::scenarios::Testbed;
use crate::writer::{self, TRIES_MAX, TRY_AGAIN};

/// How long a client waits for a response. A node without power would otherwise stop the client
/// for most of a run.
const RESPONSE_MAX: Duration = Duration::from_millis(2_500);

/// The connections of one client.
pub(crate) struct Session {
    number: u8,
    network: HostNetwork,
    connections: [Option<Client>; NODES as usize],
    /// The only coordinator that the client uses, if it is pinned.
    pub(crate) pinned: Option<u8>,
    client_id: Option<&'static str>,
    random: Random,
    ledger: Rc<Ledger>,
    record: Tracer,
}

impl Session {
    pub(crate) fn new(number: u8, testbed: &Testbed) -> Self {
        Self {
            number,
            network: testbed.fabric.of(writer::ADDRESS),
            connections: Default::default(),
            pinned: None,
            client_id: None,
            random: Random::seeded(testbed.random.next_u64()),
            ledger: Rc::clone(&testbed.ledger),
            record: testbed.record.clone(),
        }
    }

    /// Like [`Self::new`]. All sessions with one `CLIENT_ID` are one client.
    pub(crate) fn named(number: u8, client_id: &'static str, testbed: &Testbed) -> Self {
        Self { client_id: Some(client_id), ..Self::new(number, testbed) }
    }

    /// Executes a statement with a driver's timestamp on a node.
    pub(crate) async fn send(
        &mut self,
        (node, level): (u8, Consistency),
        timestamp_us: i64,
        statement: &str,
    ) -> Option<Response> {
        self.pinned = Some(node);
        self.connect().await?;
        let ask = Ask { timestamp_us: Some(timestamp_us), ..Ask::at(level) };
        self.request(node, statement, &ask).await
    }

    /// Executes a statement that must succeed.
    pub(crate) async fn execute(&mut self, statement: &str, ask: &Ask<'_>) -> Result<Reply> {
        let node = self.connect().await.context("the coordinator is unreachable")?;
        accepted(self.request(node, statement, ask).await).with_context(|| statement.to_owned())
    }

    /// Returns the rows of a query that must succeed.
    pub(crate) async fn rows(&mut self, select: &str, level: Consistency) -> Result<Rows> {
        match self.execute(select, &Ask::at(level)).await? {
            Reply::Rows(rows) => Ok(rows),
            reply => bail!("{select} returns {reply:?}"),
        }
    }

    /// Retries a schema change until it succeeds.
    pub(crate) async fn define(&mut self, statement: &str) -> Result<()> {
        for _ in 0..TRIES_MAX {
            if let Some(node) = self.connect().await
                && let Some(response) = self.query(node, statement, Consistency::Quorum).await
                && !matches!(response.reply, Reply::Refused(_))
            {
                return Ok(());
            }
            sleep(TRY_AGAIN).await;
        }
        bail!("all retries failed: {statement}")
    }

    /// Picks a coordinator and connects to it, if necessary. Returns `None` if it is unreachable.
    pub(crate) async fn connect(&mut self) -> Option<u8> {
        let any = u8::try_from(self.random.below(NODES.into())).expect("a node index fits in u8");
        let node = self.pinned.unwrap_or(any);
        let connection = &mut self.connections[usize::from(node)];
        if connection.is_none() {
            let connected = Client::connect_as(&self.network, address(node), self.client_id);
            *connection = Some(timeout(RESPONSE_MAX, connected).await.ok()?.ok()?);
        }
        Some(node)
    }

    /// Closes all connections.
    pub(crate) fn disconnect(&mut self) {
        self.connections = Default::default();
    }

    /// Executes a statement on a connected node. Returns `None` if no response arrives.
    pub(crate) async fn query(
        &mut self,
        node: u8,
        statement: &str,
        level: Consistency,
    ) -> Option<Response> {
        self.request(node, statement, &Ask::at(level)).await
    }

    /// Like [`Self::query`], with paging.
    pub(crate) async fn request(
        &mut self,
        node: u8,
        statement: &str,
        ask: &Ask<'_>,
    ) -> Option<Response> {
        let (number, level) = (self.number, ask.level);
        let mut client = self.connections[usize::from(node)].take()?;
        self.record.note(format_args!("client {number} asks node {node} {statement} at {level}"));
        self.ledger.statements.set(self.ledger.statements.get() + 1);
        let response = timeout(RESPONSE_MAX, client.request(statement, ask)).await;
        match response.context("request timed out").flatten() {
            Ok(response) => {
                self.record.note(format_args!("client {number} hears {response:?}"));
                self.connections[usize::from(node)] = Some(client);
                Some(response)
            }
            Err(error) => {
                self.record.note(format_args!("client {number} fails {error:#}"));
                None
            }
        }
    }
}

/// Returns the reply to a statement that must have succeeded.
pub(crate) fn accepted(response: Option<Response>) -> Result<Reply> {
    match response.context("no response has arrived")?.reply {
        Reply::Refused(refusal) => bail!("{refusal:?}"),
        reply => Ok(reply),
    }
}
