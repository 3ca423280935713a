//! What the operator does, with the public commands and statements.
//!
//! A fault may make a command fail, so each is repeated until it succeeds. The model then holds the
//! cluster to what that success promises.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::checkers::WriteOutcome;
use harness::checkers::refusals::fate;
use harness::checkers::table::RowChange;
use harness::cluster::{MOVED_WITHIN, settle};
use harness::commands::{LIMIT, run_on};
use harness::proxy::Condition;
use harness::sickness::Sickness;
use harness::{Client, Cluster, Consistency, Node, TestRng, admin, log, place, wait};
use tempfile::TempDir;

use super::deck::Deck;
use super::faults::{FAULT_DURATION, Fault, SICKNESSES, salvage_bad_sector, sicken};
use super::load::{Load, batch};
use super::tables::{Table, Usage, tick};
use super::undo::{self, Outage, Undo};
use super::{FILLABLE, NODES, SEEDS, erasure, snapshots};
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
    /// Leaves a logged batch unfinished, which the faults do only by chance.
    InterruptBatch,
    /// Drops a view, an index and a column, and creates them again.
    Alter,
    Truncate,
    /// Drops a table and creates it again.
    Drop,
    Join,
    Leave,
    ReplaceDisk,
    /// Starts a disk snapshot beside its original.
    StartTwin,
    /// Restarts a member from a disk snapshot.
    RollBack,
    /// Scrubs a member that has a bad sector.
    Salvage,
    UndoTruncate,
    UndoDropTable,
    UndoDropKeyspace,
    /// Restores a table as it was between two backups.
    RestoreUntil,
    /// Erases values, and searches all files for them.
    Erase,
}

const OPERATIONS: [Operation; 20] = [
    Operation::Wait,
    Operation::Wait,
    Operation::Backup,
    Operation::Restore,
    Operation::Repair,
    Operation::InterruptBatch,
    Operation::Alter,
    Operation::Truncate,
    Operation::Drop,
    Operation::Join,
    Operation::Leave,
    Operation::ReplaceDisk,
    Operation::StartTwin,
    Operation::RollBack,
    Operation::Salvage,
    Operation::UndoTruncate,
    Operation::UndoDropTable,
    Operation::UndoDropKeyspace,
    Operation::RestoreUntil,
    Operation::Erase,
];

#[derive(Debug, Clone, Copy)]
enum FaultKind {
    Outage,
    Sickness,
    Link,
    None,
}

/// A backup, and what it must contain.
pub(super) struct Backup {
    /// The arguments that name it to `starling restore`.
    source: Vec<String>,
    /// Holds the archive, and the temporary files of its restore.
    _directory: TempDir,
    pub(super) taken_us: Range<i64>,
    pub(super) contended: ExpectedRows,
    /// The number of transfers that were answered before it began.
    pub(super) transfers: usize,
}

pub(super) struct Operator<'a> {
    load: &'a Load,
    random: TestRng,
    operations: Deck<Operation>,
    fault_kinds: Deck<FaultKind>,
    outages: Deck<Fault>,
    sicknesses: Deck<Sickness>,
    link_faults: Deck<Fault>,
    undo_outages: Deck<Outage>,
    /// The nodes that are members and not leaving.
    members: Vec<usize>,
    /// Half of the backups go here, and upload only the new files.
    object_store: TempDir,
    last_backup: Option<Backup>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(load: &'a Load, random: TestRng) -> Result<Self> {
        let only = std::env::var_os("LIFE_ONLY");
        let mut operations = OPERATIONS.to_vec();
        if let Some(only) = only {
            let only = only.to_string_lossy();
            let names: Vec<_> = only.split(',').collect();
            operations.retain(|operation| names.contains(&&*format!("{operation:?}")));
        }
        ensure!(!operations.is_empty(), "LIFE_ONLY names no operation");
        Ok(Self {
            load,
            random,
            operations: Deck::of(&operations),
            fault_kinds: Deck::of(&[
                FaultKind::Outage,
                FaultKind::Outage,
                FaultKind::Sickness,
                FaultKind::Sickness,
                FaultKind::Link,
                FaultKind::None,
            ]),
            outages: Deck::of(&Fault::OUTAGES),
            sicknesses: Deck::of(&SICKNESSES),
            link_faults: Deck::of(&Fault::OF_LINKS),
            undo_outages: Deck::of(&undo::OUTAGES),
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

    /// Names the operations, outages and sicknesses that have not occurred.
    pub(super) fn unused(&self) -> Vec<String> {
        [self.operations.unused(), self.outages.unused(), self.sicknesses.unused()].concat()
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
            Operation::InterruptBatch => interrupt_batch(cluster, load)?,
            Operation::Alter => {
                let table = self.table(&[Usage::Busy]);
                self.beside_fault(cluster, || replace_column(node, table))?;
            }
            Operation::Truncate => self.empty_table(cluster, node, "TRUNCATE")?,
            Operation::Drop => self.empty_table(cluster, node, "DROP TABLE IF EXISTS")?,
            Operation::Join => self.join(cluster)?,
            Operation::Leave => self.leave(cluster)?,
            Operation::StartTwin => {
                if self.members.len() == NODES {
                    self.leave(cluster)?;
                }
                let spare = (SEEDS..NODES).find(|it| !self.members.contains(it));
                let original = *self.random.of_these(&self.members);
                snapshots::start_twin(cluster, original, spare.context("no spare machine")?)?;
            }
            Operation::RollBack => {
                let mut victims = self.members.clone();
                victims.retain(|member| *member != FILLABLE);
                snapshots::roll_back(cluster, *self.random.of_these(&victims))?;
                self.pass_lost_log(cluster)?;
            }
            Operation::Salvage => {
                salvage_bad_sector(cluster, *self.random.of_these(&self.members))?;
                self.pass_lost_log(cluster)?;
                cluster.allow_logged(log::DAMAGE)?;
            }
            Operation::ReplaceDisk => {
                let others: Vec<_> = self.members.iter().copied().filter(|it| *it > 0).collect();
                cluster.replace_disk(*self.random.of_these(&others))?;
                self.pass_lost_log(cluster)?;
            }
            Operation::UndoTruncate => {
                let table = self.table(&[Usage::Busy, Usage::Counters]);
                self.undo(cluster).truncate(table)?;
            }
            Operation::UndoDropTable => {
                let table = self.table(&[Usage::Scratch]);
                self.undo(cluster).drop_table(table)?;
            }
            Operation::UndoDropKeyspace => self.undo(cluster).drop_keyspace()?,
            Operation::RestoreUntil => {
                let table = self.table(&[Usage::Followed]);
                let has_object_store = self.random.below(2) == 0;
                self.undo(cluster).go_back_in_time(table, has_object_store)?;
            }
            Operation::Erase => {
                // The consumer reads through the first node.
                let others: Vec<_> = self.members.iter().copied().filter(|at| *at > 0).collect();
                let victim = (self.random.below(2) == 0).then(|| *self.random.of_these(&others));
                erasure::erase(cluster, load, node, victim)?;
            }
        }
        Ok(())
    }

    fn undo<'b>(&mut self, cluster: &'b mut Cluster) -> Undo<'b>
    where
        'a: 'b,
    {
        self.random.shuffle(&mut self.members);
        let node = cluster.addresses()[self.members[0]];
        let outage = self.undo_outages.draw(&mut self.random);
        Undo { cluster, load: self.load, node, victim: self.members[1], outage }
    }

    /// A change position survives the next lost log only if it has passed this loss. That counts
    /// three write timeouts after its coordinator's first read, so it takes a second read.
    fn pass_lost_log(&self, cluster: &Cluster) -> Result<()> {
        self.load.follow_changes(&mut cluster.nodes()[0].client()?)?;
        thread::sleep(2 * FAULT_DURATION);
        self.load.follow_changes(&mut cluster.nodes()[0].client()?)
    }

    fn table(&mut self, usages: &[Usage]) -> &'a Table {
        let tables: Vec<_> =
            self.load.tables.iter().filter(|it| usages.contains(&it.usage)).collect();
        tables[self.random.below(tables.len())]
    }

    /// Runs `work`. Five times in six, a fault begins shortly before or after it does.
    fn beside_fault<T: Send>(
        &mut self,
        cluster: &mut Cluster,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let fault_delay = Duration::from_millis(4 << self.random.below(10));
        self.random.shuffle(&mut self.members);
        thread::scope(|scope| {
            let worker = scope.spawn(|| {
                thread::sleep(Duration::from_millis(20));
                work()
            });
            thread::sleep(fault_delay);
            let random = &mut self.random;
            match self.fault_kinds.draw(random) {
                FaultKind::Outage => self.outages.draw(random).run(cluster, &self.members)?,
                FaultKind::Link => self.link_faults.draw(random).run(cluster, &self.members)?,
                FaultKind::Sickness => {
                    sicken(cluster, self.load, self.sicknesses.draw(random), self.members[0])?;
                }
                FaultKind::None => thread::sleep(FAULT_DURATION),
            }
            worker.join().expect("the operator does not panic")
        })
    }

    fn empty_table(&mut self, cluster: &mut Cluster, node: IpAddr, verb: &str) -> Result<()> {
        let table = self.table(&[Usage::Scratch]);
        let statements = [vec![format!("{verb} app.{}", table.name)], table.definitions()];
        let number = table.history.lock().begin(&Table::all_keys(), RowChange::Delete, tick());
        let nodes = running(cluster);
        self.beside_fault(cluster, || {
            define(node, &statements.concat())?;
            wait_for_metadata(&nodes, node)?;
            table.history.lock().end(number, WriteOutcome::Acknowledged, tick());
            Ok(())
        })
    }

    /// Starts all nodes that are not members. A full cluster first shrinks to its seeds.
    fn join(&mut self, cluster: &mut Cluster) -> Result<()> {
        if self.members.len() == NODES {
            (SEEDS..NODES).try_for_each(|_| self.leave(cluster))?;
        }
        cluster.bring_up_all()?;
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
        cluster.wait_settled(self.members.len())?;
        // If the node has left ahead of a member that was down, its log counts as lost.
        self.pass_lost_log(cluster)
    }
}

impl Backup {
    pub(super) fn take(node: IpAddr, load: &Load, object_store: Option<&Path>) -> Result<Self> {
        let directory = place::scratch("life-backup")?;
        let path = directory.path().display();
        let url = object_store.map(|store| format!("file://{}", store.display()));
        let archive = format!("{path}/backup.tar");
        let began_us = tick();
        let transfers = load.bank.answered();
        let contended = load.contended.expected_after(|| match &url {
            Some(url) => command(node, &["backup", "--to", url, "--keep", "2"]),
            None => write_archive(node, &archive),
        })?;
        let source = url.map_or(archive, |url| format!("--from={url}"));
        let source = vec![source, format!("--work-dir={path}")];
        Ok(Self { source, _directory: directory, taken_us: began_us..tick(), contended, transfers })
    }

    /// The path of the archive, or the option that names the object store.
    pub(super) fn name(&self) -> &str {
        &self.source[0]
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

/// Waits until all `nodes` have the metadata of `source`. A node that has missed a `DROP` serves
/// the old table until it learns of it.
pub(super) fn wait_for_metadata(nodes: &[IpAddr], source: IpAddr) -> Result<()> {
    let epoch = retry(|| admin::status(source))?.epoch;
    nodes.iter().try_for_each(|node| {
        settle("the new metadata", || {
            ensure!(admin::status(*node)?.epoch >= epoch, "{node} lacks epoch {epoch}");
            Ok(())
        })
    })
}

/// Returns the addresses of the running nodes.
pub(super) fn running(cluster: &Cluster) -> Vec<IpAddr> {
    cluster.running().map(Node::address).collect()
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

/// Runs `starling WORDS`.
pub(super) fn command(node: IpAddr, words: &[&str]) -> Result<()> {
    check_outcome(words, run_on(node, words)?)
}

/// The nodes are on different mounts, so no directory could hold the hard links of all.
fn write_archive(node: IpAddr, file: &str) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$0" backup - --host "$1" > "$2""#]);
    shell.arg(place::binary()?).arg(node.to_string()).arg(file);
    check_outcome(&["backup", "-"], wait::run(&mut shell, LIMIT)?)
}

/// No fault explains a crash of a command, so that is not retried.
fn check_outcome(words: &[&str], outcome: wait::Outcome) -> Result<()> {
    let wait::Outcome { status, stderr, .. } = outcome;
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

/// Sends a logged batch at `ALL` while its coordinator cannot reach one replica, and waits for a
/// replay. That replica counts as live, because it responds to other nodes.
fn interrupt_batch(cluster: &Cluster, load: &Load) -> Result<()> {
    // In the other modes, a read could time out before the batch is logged.
    let table = load.tables.iter().find(|it| it.usage == Usage::Busy && it.mode == "lww");
    let table = table.context("no busy LWW table")?;
    let replicas = retry(|| cluster.replicas_of(&0_i32.to_be_bytes()))?;
    let replayed = || cluster.total("starling_logged_batches_replayed_total");
    let before = retry(replayed)?;
    retry(|| {
        let mut client = cluster.nodes()[replicas[0]].client()?;
        let mut outcome = WriteOutcome::Refused;
        cluster.links().set(replicas[0], replicas[1], &Condition::cut());
        batch(table, (0, 0), |statement| {
            let reply = client.query_at(statement, Consistency::All);
            outcome = reply.as_ref().map_or(WriteOutcome::Open, fate);
            outcome
        });
        cluster.links().heal();
        ensure!(outcome == WriteOutcome::Open, "the batch was not interrupted: {outcome:?}");
        Ok(())
    })?;
    settle("the replay of a batch", || {
        ensure!(replayed()? > before, "no node has replayed one");
        Ok(())
    })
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
