//! The load generator: sequential clients that keep writing while a test injects faults.
//!
//! A client changes to the next node after every failure. The test supplies its statements, and
//! keeps the history that a checker needs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;

use crate::checkers::WriteOutcome;
use crate::checkers::refusals::fate;
use crate::{Client, Consistency, Refusal, Reply, Rows, threads, wait};

/// A client's delay after a failure.
const BACKOFF: Duration = Duration::from_millis(20);

/// The timeout of a wait for more writes, sized for a heavily loaded machine.
const PROGRESS_LIMIT: Duration = Duration::from_mins(2);

/// A number of clients, and the outcomes of their writes.
#[derive(Debug)]
pub struct Writers {
    count: usize,
    level: Consistency,
    is_pinned: bool,
    nodes: Mutex<Vec<IpAddr>>,
    tally: Mutex<Tally>,
}

#[derive(Debug, Default)]
struct Tally {
    acknowledged: usize,
    unknown: usize,
    /// The number of errors with each code, and the first of their messages.
    errors: BTreeMap<i32, (usize, String)>,
    last_success: Option<Instant>,
    longest_gap: Duration,
    /// How often [`Writer::request`] has succeeded, by the number of the client.
    requests: BTreeMap<usize, usize>,
}

/// One client, connected to any node that accepts it.
#[derive(Debug)]
pub struct Writer<'a> {
    /// Its number, counted from 0. It begins with the node that has this index, modulo their count.
    pub number: usize,
    /// The number of its earlier steps.
    pub step: usize,
    writers: &'a Writers,
    turn: usize,
    client: Option<Client>,
}

impl Writers {
    /// Describes `count` clients that send their requests at `level`.
    pub fn new(count: usize, level: Consistency, nodes: Vec<IpAddr>) -> Self {
        Self { count, level, is_pinned: false, nodes: Mutex::new(nodes), tally: Mutex::default() }
    }

    /// Keeps each client with its first node, also after a failure.
    #[must_use]
    pub fn pinned(self) -> Self {
        Self { is_pinned: true, ..self }
    }

    /// Sets the nodes for new connections.
    pub fn set_nodes(&self, nodes: Vec<IpAddr>) {
        *self.nodes.lock() = nodes;
    }

    /// Has every client repeat `step` while `disturb` runs. A client without a connection waits.
    pub fn run_while<T>(
        &self,
        step: impl Fn(&mut Writer<'_>) + Sync,
        disturb: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let connected_step = |writer: &mut Writer<'_>| {
            if writer.connect().is_ok() {
                step(writer);
                writer.step += 1;
            }
            Ok(())
        };
        self.repeat(connected_step, disturb)
    }

    /// Like [`Self::run_while`], but a client also takes steps without a connection. An error of
    /// `step` ends its client, and fails the run.
    pub fn try_run_while<T>(
        &self,
        step: impl Fn(&mut Writer<'_>) -> Result<()> + Sync,
        disturb: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.repeat(|writer| step(writer).map(|()| writer.step += 1), disturb)
    }

    /// Returns the number of acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        self.tally.lock().acknowledged
    }

    /// Returns the codes of the errors that requests have got.
    pub fn error_codes(&self) -> Vec<i32> {
        self.tally.lock().errors.keys().copied().collect()
    }

    /// Waits for ten further writes per client, so that the next fault hits a full load.
    pub fn wait_progress(&self) -> Result<()> {
        self.wait_acknowledged(10 * self.count)
    }

    /// Waits until this many more writes were acknowledged.
    pub fn wait_acknowledged(&self, more: usize) -> Result<()> {
        let goal = self.acknowledged() + more;
        let is_reached = || Ok((self.acknowledged() >= goal).then_some(()));
        wait::until("more acknowledged writes", PROGRESS_LIMIT, is_reached)
    }

    /// Waits until each client that `is_awaited` has had `more` further successful requests.
    pub fn wait_requests(&self, more: usize, is_awaited: impl Fn(usize) -> bool) -> Result<()> {
        let requests = |number| self.tally.lock().requests.get(&number).copied().unwrap_or(0);
        let awaited = (0..self.count).filter(|number| is_awaited(*number));
        let goals: Vec<_> = awaited.map(|number| (number, requests(number) + more)).collect();
        let is_reached = || goals.iter().all(|(number, goal)| requests(*number) >= *goal);
        wait::until_true("the clients' progress", PROGRESS_LIMIT, || Ok(is_reached()))
    }

    /// Describes the outcomes of the writes in one line.
    pub fn summary(&self) -> String {
        let Tally { acknowledged, unknown, errors, longest_gap, .. } = &*self.tally.lock();
        format!(
            "{acknowledged} writes acknowledged, {unknown} unknown, at most {longest_gap:?} \
             without a success; errors: {errors:x?}"
        )
    }

    fn repeat<T>(
        &self,
        step: impl Fn(&mut Writer<'_>) -> Result<()> + Sync,
        disturb: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.tally.lock().last_success = Some(wait::now());
        let client = |number, stop: &AtomicBool| {
            let mut writer = Writer { number, step: 0, writers: self, turn: number, client: None };
            while !stop.load(Ordering::Relaxed) {
                step(&mut writer)?;
                if writer.client.is_none() {
                    thread::sleep(BACKOFF);
                }
            }
            Ok(())
        };
        let clients = |stop: &AtomicBool| threads::each(0..self.count, |it| client(it, stop));
        Ok(threads::beside(clients, disturb)?.1)
    }
}

impl Tally {
    fn count_success(&mut self) {
        let gap = self.last_success.replace(wait::now()).map(|last| last.elapsed());
        self.longest_gap = self.longest_gap.max(gap.unwrap_or_default());
        self.acknowledged += 1;
    }

    fn count_error(&mut self, refusal: Refusal) {
        self.errors.entry(refusal.code).or_insert((0, refusal.message)).0 += 1;
    }
}

impl Writer<'_> {
    /// Sends a write, and returns what the client knows about it.
    pub fn write(&mut self, statement: &str) -> WriteOutcome {
        let Some(mut client) = self.client.take() else { return WriteOutcome::Refused };
        let reply = client.query_at(statement, self.writers.level);
        let outcome = reply.as_ref().map_or(WriteOutcome::Open, fate);
        let mut tally = self.writers.tally.lock();
        if let Ok(Reply::Refused(refusal)) = reply {
            tally.count_error(refusal);
        }
        tally.unknown += usize::from(outcome == WriteOutcome::Open);
        if outcome == WriteOutcome::Acknowledged {
            tally.count_success();
            self.client = Some(client);
        }
        outcome
    }

    /// Sends a read. Returns `None` if it fails.
    pub fn read(&mut self, statement: &str) -> Option<Rows> {
        let mut client = self.client.take()?;
        match client.query_at(statement, self.writers.level).ok()? {
            Reply::Rows(rows) => {
                self.client = Some(client);
                return Some(rows);
            }
            Reply::Refused(refusal) => self.writers.tally.lock().count_error(refusal),
            _ => {}
        }
        None
    }

    /// Sends a write that must succeed.
    pub fn run(&mut self, statement: &str) -> Result<()> {
        let level = self.writers.level;
        self.request(|client| client.run_at(statement, level))?;
        self.writers.tally.lock().count_success();
        Ok(())
    }

    /// Connects if necessary, and calls `send`. An error closes the connection.
    pub fn request<T>(&mut self, send: impl FnOnce(&mut Client) -> Result<T>) -> Result<T> {
        let result = send(self.connect()?).inspect_err(|_| self.disconnect())?;
        *self.writers.tally.lock().requests.entry(self.number).or_default() += 1;
        Ok(result)
    }

    /// Makes the next request use the next node.
    pub fn disconnect(&mut self) {
        self.client = None;
    }

    /// Returns the connection. Without one, tries the next node.
    pub fn connect(&mut self) -> Result<&mut Client> {
        if let Some(client) = self.client.take() {
            return Ok(self.client.insert(client));
        }
        let node = self.writers.nodes.lock().iter().cycle().nth(self.turn).copied();
        self.turn += usize::from(!self.writers.is_pinned);
        let client = Client::connect(node.context("the load has no nodes")?)?;
        Ok(self.client.insert(client))
    }
}
