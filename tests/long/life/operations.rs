//! What the operator does, with the public commands and statements.
//!
//! A fault may make a command fail, so each is repeated until it succeeds. The model then holds the
//! cluster to what that success promises.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::checkers::WriteOutcome;
use harness::checkers::table::RowChange;
use harness::cluster::{MOVED_WITHIN, settle};
use harness::commands::run_on;
use harness::{Client, Cluster, Node, TestRng, admin, place, wait};
use tempfile::TempDir;

use super::deck::Deck;
use super::faults::{FAULT_DURATION, Fault};
use super::load::Load;
use super::tables::{PARTITIONS, ROWS, Table, Usage, keys_of, tick};
use super::{NODES, SEEDS};
use crate::contended::ExpectedRows;

/// The operations between two checkpoints, apart from the backup.
const ROUND: usize = 6;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_LIMIT: Duration = Duration::from_mins(2);

#[derive(Debug, Clone, Copy)]
pub(super) enum Operation {
    /// Does nothing for a while. Purges need all nodes up, and no hints or moves.
    Wait,
    Backup,
    /// Restores a table into itself, which must undo no later write.
    Restore,
    Repair,
    /// Drops a view, an index and a column, and creates them again.
    Alter,
    Truncate,
    /// Drops a table and creates it again.
    Drop,
    Join,
    Leave,
    ReplaceDisk,
}

const OPERATIONS: [Operation; 11] = [
    Operation::Wait,
    Operation::Wait,
    Operation::Backup,
    Operation::Restore,
    Operation::Repair,
    Operation::Alter,
    Operation::Truncate,
    Operation::Drop,
    Operation::Join,
    Operation::Leave,
    Operation::ReplaceDisk,
];

#[derive(Debug, Clone, Copy)]
enum FaultKind {
    Outage,
    Link,
    None,
}

/// A backup, and what it must contain.
pub(super) struct Backup {
    /// The arguments that name it to `starling restore`.
    source: Vec<String>,
    /// Holds the backup, or the temporary files of its restore.
    _directory: TempDir,
    pub(super) taken_us: Range<i64>,
    pub(super) contended: ExpectedRows,
}

pub(super) struct Operator<'a> {
    load: &'a Load,
    random: TestRng,
    operations: Deck<Operation>,
    fault_kinds: Deck<FaultKind>,
    outages: Deck<Fault>,
    link_faults: Deck<Fault>,
    /// The nodes that are members and not leaving.
    members: Vec<usize>,
    /// Half of the backups go here, and upload only the new files.
    object_store: TempDir,
    last_backup: Option<Backup>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(load: &'a Load, random: TestRng) -> Result<Self> {
        Ok(Self {
            load,
            random,
            operations: Deck::of(&OPERATIONS),
            fault_kinds: Deck::of(&[
                FaultKind::Outage,
                FaultKind::Outage,
                FaultKind::Link,
                FaultKind::None,
            ]),
            outages: Deck::of(&Fault::OUTAGES),
            link_faults: Deck::of(&Fault::OF_LINKS),
            members: (0..=SEEDS).collect(),
            object_store: place::scratch("life-objects")?,
            last_backup: None,
        })
    }

    pub(super) fn plan_round(&mut self) -> Vec<Operation> {
        let mut round: Vec<_> =
            (0..ROUND).map(|_| self.operations.draw(&mut self.random)).collect();
        round.insert(self.random.below(ROUND + 1), Operation::Backup);
        round
    }

    pub(super) fn take_backup(&mut self) -> Result<Backup> {
        self.last_backup.take().context("the round had no backup")
    }

    /// Names the operations and outages that have not occurred.
    pub(super) fn unused(&self) -> Vec<String> {
        [self.operations.unused(), self.outages.unused()].concat()
    }

    pub(super) fn execute(&mut self, cluster: &mut Cluster, operation: Operation) -> Result<()> {
        let load = self.load;
        let node = cluster.addresses()[*self.random.of_these(&self.members)];
        match operation {
            Operation::Wait => thread::sleep(2 * FAULT_DURATION),
            Operation::Backup => {
                let store =
                    (self.random.below(2) == 0).then(|| self.object_store.path().to_owned());
                let back_up = || retry(|| Backup::take(node, load, store.as_deref()));
                self.last_backup = Some(self.beside_fault(cluster, back_up)?);
            }
            Operation::Restore => {
                let table = self.table(&[Usage::Busy, Usage::Followed, Usage::Counters]);
                self.beside_fault(cluster, || retry(|| restore_in_place(node, load, table)))?;
            }
            Operation::Repair => {
                self.beside_fault(cluster, || retry(|| command(node, &["repair", "--wait"])))?;
            }
            Operation::Alter => {
                let table = self.table(&[Usage::Busy]);
                self.beside_fault(cluster, || replace_column(node, table))?;
            }
            Operation::Truncate => self.empty_table(cluster, node, "TRUNCATE")?,
            Operation::Drop => self.empty_table(cluster, node, "DROP TABLE IF EXISTS")?,
            Operation::Join => self.join(cluster)?,
            Operation::Leave => self.leave(cluster)?,
            Operation::ReplaceDisk => {
                let others: Vec<_> = self.members.iter().copied().filter(|it| *it > 0).collect();
                cluster.replace_disk(*self.random.of_these(&others))?;
                // A change position survives the next lost log only if it has passed this loss.
                thread::sleep(FAULT_DURATION);
            }
        }
        Ok(())
    }

    fn table(&mut self, usages: &[Usage]) -> &'a Table {
        let tables: Vec<_> =
            self.load.tables.iter().filter(|it| usages.contains(&it.usage)).collect();
        tables[self.random.below(tables.len())]
    }

    /// Runs `work`. Three times in four, a fault begins shortly before or after it does.
    fn beside_fault<T: Send>(
        &mut self,
        cluster: &mut Cluster,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let fault = match self.fault_kinds.draw(&mut self.random) {
            FaultKind::Outage => Some(self.outages.draw(&mut self.random)),
            FaultKind::Link => Some(self.link_faults.draw(&mut self.random)),
            FaultKind::None => None,
        };
        let fault_delay = Duration::from_millis(4 << self.random.below(10));
        self.random.shuffle(&mut self.members);
        thread::scope(|scope| {
            let worker = scope.spawn(|| {
                thread::sleep(Duration::from_millis(20));
                work()
            });
            thread::sleep(fault_delay);
            match fault {
                Some(fault) => fault.run(cluster, &self.members)?,
                None => thread::sleep(FAULT_DURATION),
            }
            worker.join().expect("the operator does not panic")
        })
    }

    fn empty_table(&mut self, cluster: &mut Cluster, node: IpAddr, verb: &str) -> Result<()> {
        let table = self.table(&[Usage::Scratch]);
        let keys: Vec<_> = (0..PARTITIONS).flat_map(|it| keys_of(it, 0..ROWS)).collect();
        let statements = [vec![format!("{verb} app.{}", table.name)], table.definitions()];
        let number = table.history.lock().begin(&keys, RowChange::Delete, tick());
        let nodes: Vec<_> = cluster.running().map(Node::address).collect();
        self.beside_fault(cluster, || {
            define(node, &statements.concat())?;
            // A node that has missed a DROP serves the old table until it learns of it.
            let epoch = retry(|| admin::status(node))?.epoch;
            for node in nodes {
                settle("the new metadata", || {
                    ensure!(admin::status(node)?.epoch >= epoch, "{node} lacks epoch {epoch}");
                    Ok(())
                })?;
            }
            table.history.lock().end(number, WriteOutcome::Acknowledged, tick());
            Ok(())
        })
    }

    /// Starts all nodes that are not members. A full cluster first shrinks to its seeds.
    fn join(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.members.len() == NODES {
            (SEEDS..NODES).try_for_each(|_| self.leave(cluster))?;
        }
        cluster.start_all()?;
        cluster.wait_ready()?;
        self.members = (0..NODES).collect();
        self.beside_fault(cluster, || Ok(()))?;
        cluster.wait_settled(NODES)
    }

    fn leave(&mut self, cluster: &mut Cluster) -> Result<()> {
        let leavers: Vec<_> = self.members.iter().copied().filter(|it| *it >= SEEDS).collect();
        if leavers.is_empty() {
            return self.join(cluster);
        }
        let leaver = *self.random.of_these(&leavers);
        self.members.retain(|member| *member != leaver);
        retry(|| command(cluster.addresses()[leaver], &["leave"]))?;
        self.beside_fault(cluster, || Ok(()))?;
        let status = cluster.node(leaver).wait_end(2 * MOVED_WITHIN)?;
        ensure!(status.success(), "the node that has left ended with {status}");
        cluster.node(leaver).empty()?;
        cluster.wait_settled(self.members.len())
    }
}

impl Backup {
    fn take(node: IpAddr, load: &Load, object_store: Option<&Path>) -> Result<Self> {
        let directory = place::scratch("life-backup")?;
        let path = directory.path().display();
        let url = object_store.map(|store| format!("file://{}", store.display()));
        let folder = format!("{path}/backup");
        let began_us = tick();
        let contended = load.contended.expected_after(|| match &url {
            Some(url) => command(node, &["backup", "--to", url, "--keep", "2"]),
            None => command(node, &["backup", &folder]),
        })?;
        let source = match url {
            Some(url) => vec![format!("--from={url}"), format!("--work-dir={path}")],
            None => vec![folder],
        };
        Ok(Self { source, _directory: directory, taken_us: began_us..tick(), contended })
    }

    pub(super) fn restore(&self, node: IpAddr, options: &[&str]) -> Result<()> {
        let source: Vec<_> = self.source.iter().map(String::as_str).collect();
        command(node, &[&["restore"], &source[..], options].concat())
    }
}

/// Executes schema changes, which must be safe to repeat.
pub(super) fn define(node: IpAddr, statements: &[String]) -> Result<()> {
    statements.iter().try_for_each(|statement| retry(|| Client::connect(node)?.run(statement)))
}

/// Repeats a request until it succeeds, and prints its failures.
pub(super) fn retry<T>(mut request: impl FnMut() -> Result<T>) -> Result<T> {
    wait::until_ok("a request to succeed", RETRY_LIMIT, || {
        request().inspect_err(|error| {
            eprintln!("         will retry: {:.600}", format!("{error:#}"));
            thread::sleep(RETRY_PAUSE);
        })
    })
}

/// Runs `starling WORDS`. No fault explains a crash of the command, so that is not retried.
fn command(node: IpAddr, words: &[&str]) -> Result<()> {
    let wait::Outcome { status, stderr, .. } = run_on(node, words)?;
    assert!(
        status.code().is_some() && !stderr.contains("panicked"),
        "{words:?}: {status}: {stderr}"
    );
    ensure!(status.success(), "{}: {}", words[0], stderr.trim_end());
    Ok(())
}

fn restore_in_place(node: IpAddr, load: &Load, table: &Table) -> Result<()> {
    let backup = Backup::take(node, load, None)?;
    // The clients overwrite and delete rows of the backup meanwhile.
    thread::sleep(RETRY_PAUSE);
    backup.restore(node, &["--table", &format!("app.{}", table.name)])
}

/// Drops the column `extra` and adds it again. None of its values may return.
fn replace_column(node: IpAddr, table: &Table) -> Result<()> {
    let name = &table.name;
    let values = || -> Result<BTreeSet<_>> {
        let rows = Client::connect(node)?.rows(&format!("SELECT extra FROM app.{name}"))?;
        Ok(rows.cells.into_iter().flatten().flatten().collect())
    };
    let before = retry(values)?;
    let changes = [
        format!("DROP MATERIALIZED VIEW IF EXISTS app.{name}_view"),
        format!("DROP INDEX IF EXISTS app.{name}_index"),
        format!("ALTER TABLE app.{name} DROP IF EXISTS extra"),
        format!("ALTER TABLE app.{name} ADD IF NOT EXISTS extra bigint"),
    ];
    define(node, &changes)?;
    define(node, &table.definitions())?;
    ensure!(retry(values)?.is_disjoint(&before), "{name} shows values of a dropped column");
    Ok(())
}
