//! The load generator: sequential clients that keep writing while a test injects faults.
//!
//! A client changes to the next node after every failure. The test supplies its statements, and
//! keeps the history that a checker needs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use harness::checkers::WriteOutcome;
use harness::checkers::refusals::fate;
use harness::{Client, Consistency, Refusal, Reply, Rows, threads, wait};
use parking_lot::Mutex;

/// A client's delay after a failure.
const BACKOFF: Duration = Duration::from_millis(20);

/// Deadline for writes to resume after a fault.
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);

/// A number of clients, and the outcomes of their writes.
pub(crate) struct Writers {
    count: usize,
    level: Consistency,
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
}

/// One client, connected to any node that accepts it.
pub(crate) struct Writer<'a> {
    pub(crate) number: usize,
    /// The number of its earlier steps.
    pub(crate) step: usize,
    writers: &'a Writers,
    turn: usize,
    client: Option<Client>,
}

impl Writers {
    pub(crate) fn new(count: usize, level: Consistency, nodes: Vec<IpAddr>) -> Self {
        Self { count, level, nodes: Mutex::new(nodes), tally: Mutex::default() }
    }

    /// Sets the nodes for new connections.
    pub(crate) fn set_nodes(&self, nodes: Vec<IpAddr>) {
        *self.nodes.lock() = nodes;
    }

    /// Has every client repeat `step` while `disturb` runs.
    pub(crate) fn run_while(
        &self,
        step: impl Fn(&mut Writer<'_>) + Sync,
        disturb: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        self.tally.lock().last_success = Some(wait::now());
        let client = |number, stop: &AtomicBool| {
            let mut writer = Writer { number, step: 0, writers: self, turn: number, client: None };
            while !stop.load(Ordering::Relaxed) {
                if writer.connect() {
                    step(&mut writer);
                    writer.step += 1;
                }
                if writer.client.is_none() {
                    thread::sleep(BACKOFF);
                }
            }
            Ok(())
        };
        threads::beside(|stop| threads::each(0..self.count, |it| client(it, stop)), disturb)?;
        Ok(())
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.tally.lock().acknowledged
    }

    /// Returns the codes of the errors that requests have got.
    pub(crate) fn error_codes(&self) -> Vec<i32> {
        self.tally.lock().errors.keys().copied().collect()
    }

    /// Waits for ten further writes per client, so that the next fault hits a full load.
    pub(crate) fn wait_progress(&self) -> Result<()> {
        self.wait_acknowledged(10 * self.count)
    }

    /// Waits until this many more writes were acknowledged.
    pub(crate) fn wait_acknowledged(&self, more: usize) -> Result<()> {
        let goal = self.acknowledged() + more;
        let is_reached = || Ok((self.acknowledged() >= goal).then_some(()));
        wait::until("more acknowledged writes", PROGRESS_LIMIT, is_reached)
    }

    pub(crate) fn summary(&self) -> String {
        let Tally { acknowledged, unknown, errors, longest_gap, .. } = &*self.tally.lock();
        format!(
            "{acknowledged} writes acknowledged, {unknown} unknown, at most {longest_gap:?} \
             without a success; errors: {errors:x?}"
        )
    }
}

impl Tally {
    fn count_error(&mut self, refusal: Refusal) {
        self.errors.entry(refusal.code).or_insert((0, refusal.message)).0 += 1;
    }
}

impl Writer<'_> {
    /// Sends a write, and returns what the client knows about it.
    pub(crate) fn write(&mut self, statement: &str) -> WriteOutcome {
        let Some(mut client) = self.client.take() else { return WriteOutcome::Refused };
        let reply = client.query_at(statement, self.writers.level);
        let outcome = reply.as_ref().map_or(WriteOutcome::Open, fate);
        let mut tally = self.writers.tally.lock();
        if let Ok(Reply::Refused(refusal)) = reply {
            tally.count_error(refusal);
        }
        tally.unknown += usize::from(outcome == WriteOutcome::Open);
        if outcome == WriteOutcome::Acknowledged {
            let gap = tally.last_success.replace(wait::now()).map(|last| last.elapsed());
            tally.longest_gap = tally.longest_gap.max(gap.unwrap_or_default());
            tally.acknowledged += 1;
            self.client = Some(client);
        }
        outcome
    }

    /// Sends a read. Returns `None` if it fails.
    pub(crate) fn read(&mut self, statement: &str) -> Option<Rows> {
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

    /// Makes the next step use the next node.
    pub(crate) fn disconnect(&mut self) {
        self.client = None;
    }

    /// Tries the next node if there is no connection. Returns whether there is one now.
    fn connect(&mut self) -> bool {
        if self.client.is_none() {
            self.turn += 1;
            let node = self.writers.nodes.lock().iter().cycle().nth(self.turn).copied();
            self.client = node.and_then(|node| Client::connect(node).ok());
        }
        self.client.is_some()
    }
}
