//! A steady load on `shop.carts` as the role `till`, and what the table must have after an undo.
//!
//! Each client writes to one cart. A step adds a line, and may delete it again. With counters, it
//! also increments the cart's line -1. A step that overlaps a mistake may have either outcome. All
//! other acknowledged steps must survive it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use harness::cluster::{settle, settle_true};
use harness::{Client, threads};
use parking_lot::{Mutex, RwLock};

use super::PASSWORD;

const CARTS: [&str; 3] = ["ann", "bob", "cat"];
const TTL_S: i64 = 86_400;

/// The number of steps that count as progress.
const STEPS: usize = 30;

pub(super) struct Load {
    has_counters: bool,
    /// Each step holds it for reading, so a writer stops the load.
    gate: RwLock<()>,
    /// It is odd during a mistake.
    phase: AtomicUsize,
    model: Mutex<Model>,
}

#[derive(Debug, Default)]
struct Model {
    /// Whether each line of a cart must exist, or must not.
    lines: BTreeMap<(String, i64), bool>,
    /// The bounds of the sum of the shared counters.
    least: i64,
    most: i64,
}

impl Load {
    pub(super) fn new(has_counters: bool) -> Self {
        let phase = AtomicUsize::new(0);
        Self { has_counters, gate: RwLock::default(), phase, model: Mutex::default() }
    }

    /// Runs one client for each of three nodes during `events`.
    pub(super) fn run_while(
        &self,
        nodes: &[IpAddr],
        events: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let write = |(node, who): (&IpAddr, &str), stop: &AtomicBool| {
            let mut client = Client::log_in(*node, "till", PASSWORD)?;
            for line in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                self.step(&mut client, who, line)?;
            }
            Ok(())
        };
        let clients = nodes.iter().zip(CARTS);
        let load = |stop: &AtomicBool| threads::each(clients, |client| write(client, stop));
        threads::beside(load, events).map(drop)
    }

    /// Waits until the clients have made more steps.
    pub(super) fn wait_progress(&self) -> Result<()> {
        let goal = self.model.lock().lines.len() + STEPS;
        settle_true("the load's progress", || Ok(self.model.lock().lines.len() >= goal))
    }

    /// Makes a mistake while the load continues. Only then may statements of the load fail.
    pub(super) fn during_mistake<T>(&self, mistake: impl FnOnce() -> Result<T>) -> Result<T> {
        self.wait_progress()?;
        self.phase.fetch_add(1, Ordering::SeqCst);
        let outcome = mistake();
        self.phase.fetch_add(1, Ordering::SeqCst);
        outcome
    }

    /// Stops the writes until the result is dropped.
    pub(super) fn stop(&self) -> impl Sized {
        self.gate.write()
    }

    /// Lets the load make progress, and then stops it during `look`.
    pub(super) fn pause_for(&self, look: impl FnOnce() -> Result<()>) -> Result<()> {
        self.wait_progress()?;
        let _stopped = self.stop();
        look()
    }

    /// Returns the number of lines that are missing, have returned, or have another value or TTL.
    /// The writes must be stopped.
    pub(super) fn count_wrong(&self, client: &mut Client) -> Result<usize> {
        let columns = if self.has_counters { "n" } else { "state, ttl(state)" };
        let select = format!("SELECT who, line, {columns} FROM shop.carts");
        let rows = settle("the table", || client.rows(&select))?;
        let mut found: BTreeMap<_, Vec<bool>> = BTreeMap::new();
        let mut sum = 0;
        for row in 0..rows.count() {
            let line = rows.integer_at(row, 1)?;
            let is_intact = if line < 0 {
                sum += rows.integer_at(row, 2)?;
                true
            } else if self.has_counters {
                rows.integer_at(row, 2)? == 1
            } else {
                let ttl_s = rows.integer_at(row, 3).unwrap_or(0);
                let ttls = if has_ttl(line) { TTL_S / 2..=TTL_S + 1 } else { 0..=0 };
                rows.text(row, "state")? == "new" && ttls.contains(&ttl_s)
            };
            found.entry((rows.text(row, "who")?.to_owned(), line)).or_default().push(is_intact);
        }
        let model = self.model.lock();
        let is_wrong = |(key, exists): &(&(String, i64), &bool)| match found.get(*key) {
            Some(versions) => !**exists || *versions != [true],
            None => **exists,
        };
        let is_sum_wrong = !(model.least..=model.most).contains(&sum);
        Ok(model.lines.iter().filter(is_wrong).count() + usize::from(is_sum_wrong))
    }

    /// Checks the table, and that its index finds the same lines. The writes must be stopped.
    pub(super) fn check(&self, client: &mut Client) -> Result<()> {
        let wrong = self.count_wrong(client)?;
        ensure!(wrong == 0, "{wrong} of {} lines are wrong", self.model.lock().lines.len());
        if self.has_counters {
            // The next check is then as strict as this one.
            let select = "SELECT sum(n) FROM shop.carts WHERE line = -1 ALLOW FILTERING";
            let sum = client.rows(select)?.integer_at(0, 0)?;
            let mut model = self.model.lock();
            model.least = sum;
            model.most = sum;
            return Ok(());
        }
        let select = "SELECT who, line, state FROM shop.carts";
        let mut scanned = client.rows(select)?.sorted()?;
        scanned.retain(|row| row.ends_with("new"));
        let search = format!("{select} WHERE state = 'new'");
        let found = settle("the index", || client.rows(&search)?.sorted())?;
        ensure!(found == scanned, "the index finds {} of {} lines", found.len(), scanned.len());
        Ok(())
    }

    fn step(&self, client: &mut Client, who: &str, line: i64) -> Result<()> {
        let is_kept = line % 5 != 0;
        let row = |line| format!("WHERE who = '{who}' AND line = {line}");
        let mut statements = if self.has_counters {
            [-1, line].map(|line| format!("UPDATE shop.carts SET n = n + 1 {}", row(line))).to_vec()
        } else {
            let values = format!("(who, line, state) VALUES ('{who}', {line}, 'new')");
            let ttl_s = if has_ttl(line) { TTL_S } else { 0 };
            vec![format!("INSERT INTO shop.carts {values} USING TTL {ttl_s}")]
        };
        statements.extend((!is_kept).then(|| format!("DELETE FROM shop.carts {}", row(line))));

        let _running = self.gate.read();
        let phase = self.phase.load(Ordering::SeqCst);
        let outcome = statements.iter().try_for_each(|statement| client.run(statement));
        let increments = i64::from(self.has_counters);
        let mut model = self.model.lock();
        if phase % 2 == 1 || phase != self.phase.load(Ordering::SeqCst) {
            // An increment that meets a TRUNCATE is repeated in the new table.
            model.most += 2 * increments;
            return Ok(());
        }
        outcome?;
        model.lines.insert((who.to_owned(), line), is_kept);
        model.least += increments;
        model.most += increments;
        Ok(())
    }
}

fn has_ttl(line: i64) -> bool {
    line % 3 == 0
}
