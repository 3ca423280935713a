//! The faults of processes, machines and links: how each is injected and healed.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cluster::READY_LIMIT;
use harness::proxy::Condition;
use harness::sickness::{LASTING, Sickness, spoil_sector};
use harness::{Cluster, Node, admin, damage};
use rustix::process::Signal;

use super::load::Load;
use super::operations::{command, retry};
use super::tables::tick;
use super::{FILLABLE, NODES};

/// How long a fault lasts. It exceeds `timeouts.write` and the time to detect a failure.
pub(super) const FAULT_DURATION: Duration = Duration::from_secs(4);

/// Every run has each of these.
pub(super) const SICKNESSES: [Sickness; 4] = [
    Sickness::FullDisk(8 << 20),
    Sickness::HangingSync,
    Sickness::Pause,
    // The guarantees require less than half of the shortest `gc_grace_seconds`.
    Sickness::ClockAhead(7),
];

/// A fault of a victim, or of its link to a second node.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    Restart,
    Kill,
    KillAll,
    /// Both nodes are isolated from the others.
    Partition,
    DropOutgoing,
    DropIncoming,
    /// The victim does not reach the second node.
    OneWay,
    HalfOpen,
    Slow,
    /// All links of the victim have little bandwidth.
    Narrow,
    Corrupting,
    Reset,
}

impl Fault {
    /// Every run has each of these.
    pub(super) const OUTAGES: [Self; 4] =
        [Self::Restart, Self::Kill, Self::KillAll, Self::Partition];

    /// A short run has only some of these.
    pub(super) const OF_LINKS: [Self; 8] = [
        Self::DropOutgoing,
        Self::DropIncoming,
        Self::OneWay,
        Self::HalfOpen,
        Self::Slow,
        Self::Narrow,
        Self::Corrupting,
        Self::Reset,
    ];

    /// Injects the fault, waits, and heals it. The victim is the first of `nodes`.
    pub(super) fn run(self, cluster: &mut Cluster, nodes: &[usize]) -> Result<()> {
        eprintln!("         {self:?} of {nodes:?}");
        self.inject(cluster, nodes)?;
        thread::sleep(FAULT_DURATION);
        match self {
            Self::Restart | Self::Kill => cluster.node(nodes[0]).start()?,
            Self::KillAll => nodes.iter().try_for_each(|node| cluster.node(*node).start())?,
            _ => cluster.links().heal(),
        }
        Ok(())
    }

    fn inject(self, cluster: &mut Cluster, nodes: &[usize]) -> Result<()> {
        let victim = nodes[0];
        let second = nodes[1];
        let others = (0..NODES).filter(|other| *other != victim);
        let links = cluster.links();
        match self {
            Self::Restart => cluster.node(victim).stop()?,
            Self::Kill => kill(cluster.node(victim))?,
            Self::KillAll => nodes.iter().try_for_each(|node| kill(cluster.node(*node)))?,
            Self::Partition => {
                let rest: Vec<_> = others.filter(|other| *other != second).collect();
                links.part(&[&[victim, second], &rest]);
            }
            Self::DropOutgoing => others.for_each(|to| links.set(victim, to, &Condition::cut())),
            Self::DropIncoming => others.for_each(|it| links.set(it, victim, &Condition::cut())),
            Self::OneWay => links.set(victim, second, &Condition::cut()),
            Self::HalfOpen => links.set(victim, second, &Condition::half_open()),
            Self::Slow => {
                let slow = Condition::slow(Duration::from_millis(300));
                links.set_between(victim, second, &slow.with_jitter(Duration::from_millis(200)));
            }
            Self::Narrow => {
                others.for_each(|it| links.set_between(victim, it, &Condition::narrow(30_000)));
            }
            Self::Corrupting => links.set_between(victim, second, &Condition::corrupting(5_000)),
            Self::Reset => others.for_each(|other| {
                links.reset(victim, other);
                links.reset(other, victim);
            }),
        }
        Ok(())
    }
}

/// Makes a node sick, waits, and heals it.
pub(super) fn sicken(
    cluster: &Cluster,
    load: &Load,
    sickness: Sickness,
    node: usize,
) -> Result<()> {
    let node = if matches!(sickness, Sickness::FullDisk(_)) { FILLABLE } else { node };
    eprintln!("         {sickness:?} of {node}");
    let victim = &cluster.nodes()[node];
    let began_us = tick();
    let tell_models = |end_us| {
        let Sickness::ClockAhead(by_s) = sickness else { return };
        for table in &load.tables {
            table.history.lock().note_clock_ahead(began_us..end_us, i64::from(by_s) * 1_000_000);
        }
    };
    tell_models(i64::MAX);
    let seconds = if sickness == Sickness::Pause { 10 } else { 6 };
    for _ in 0..seconds {
        sickness.begin(victim)?;
        thread::sleep(Duration::from_secs(1));
    }
    sickness.end(victim)?;
    tell_models(tick());
    Ok(())
}

/// Gives a member a bad sector, and scrubs it until it has salvaged its store. Then follows the
/// manual.
pub(super) fn salvage_bad_sector(cluster: &mut Cluster, victim: usize) -> Result<()> {
    let node = &cluster.nodes()[victim];
    let address = node.address();
    let before = retry(|| admin::status(address))?;
    let mut spoilt = Vec::new();
    // Each attempt chooses the file again, because a compaction may have removed the last one.
    let store = retry(|| {
        let store = admin::status(address)?.store;
        if store != before.store {
            return Ok(store);
        }
        // Damage in a newer file could uncover a purged LWW row, which the guarantees allow.
        let tables = damage::row_tables(&node.data_dir())?;
        if let Some((oldest, _)) = tables.iter().find(|(_, bytes)| *bytes > 64 << 10) {
            spoilt.push(spoil_sector(node, oldest, 25, LASTING)?);
        }
        command(address, &["repair"])?;
        bail!("{address} has not salvaged its store yet")
    })?;
    Sickness::FailingReads.end(node)?;
    cluster.wait_ready()?;
    let reported = retry(|| admin::gauge(address, "starling_loss_reported"))?;
    ensure!(reported == 0, "{address} reports a loss, although the other replicas are intact");
    let damaged = cluster.nodes()[victim].data_dir().join("rows.damaged-1");
    retry(|| fs::remove_dir_all(&damaged).context("the damaged store was not kept"))?;
    if before.acceptors.contains(&before.store) {
        retry(|| command(address, &["seed", "replace", &before.store, &store]))?;
    }
    cluster.wait_alive()
}

/// Kills a node. Fails if it had already exited, which the restart would hide.
fn kill(node: &mut Node) -> Result<()> {
    node.signal("KILL")?;
    let status = node.wait_end(READY_LIMIT)?;
    ensure!(status.signal() == Some(Signal::KILL.as_raw()), "{}: {status}", node.address());
    Ok(())
}
