//! Fifty clients of a [`Bank`] transfer money through the same faults, a join and a replaced disk.
//! A backup begins beside each fault, and each one that succeeds is restored and checked.

use std::net::IpAddr;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::bank::Bank;
use harness::commands::{run_on, succeed_on};
use harness::wait::Outcome;
use harness::{Cluster, TestRng, place, threads, wait};
use tempfile::TempDir;

use super::{CLIENTS, inject, longest_pause_s, rounds};

const NODES: [usize; 4] = [0, 1, 2, 3];

/// A fault begins at most this long after its backup.
const FAULT_DELAY_MAX_MS: usize = 1_000;

/// The time in which a backup must succeed when there is no fault.
const BACKUP_LIMIT: Duration = Duration::from_mins(3);

#[derive(Debug, Clone, Copy)]
enum Fault {
    Join,
    Kill,
    Pause,
    Cut,
    PowerCut,
    ReplaceDisk,
}

const ROUND: [Fault; 5] =
    [Fault::Kill, Fault::Pause, Fault::Cut, Fault::PowerCut, Fault::ReplaceDisk];

struct Backup {
    store: TempDir,
    /// The transfers that were answered before it began.
    answered: usize,
}

#[test]
fn no_money_is_lost_or_made_in_reads_backups_or_the_end() -> Result<()> {
    let mut rng = TestRng::asked_for("SEED", "the transfers and the faults")?;
    let mut cluster = Cluster::builder("transfers")
        .nodes(NODES.len())
        .shipped_timeouts()
        .behind_proxies()
        .on_power_disks()
        .set("cluster.partitions=32")
        .set("moves.settle=1s")
        .listed(&["joined as an additional member"]) // A replaced disk.
        .start_first(NODES.len() - 1)?;
    cluster.define_app(3, &[])?;
    let bank = Bank::open(&cluster, CLIENTS, &mut rng)?;
    let node = cluster.addresses()[0];
    let faults = [vec![Fault::Join], ROUND.repeat(rounds()?)].concat();
    let backups = bank.run_while(cluster.addresses(), || {
        bank.wait_progress()?;
        let mut backups = vec![Backup::take(&bank, node)?];
        for fault in faults {
            let delay = Duration::from_millis(rng.below(FAULT_DELAY_MAX_MS).try_into()?);
            let disturb = || {
                sleep(delay);
                fault.run(&mut cluster, &mut rng)
            };
            let (backup, ()) = threads::beside(|_| Backup::attempt(&bank, node), disturb)
                .with_context(|| format!("in {fault:?}"))?;
            backups.extend(backup);
            bank.wait_progress().with_context(|| format!("after {fault:?}"))?;
        }
        backups.push(Backup::take(&bank, node)?);
        bank.wait_for_every_client()?;
        // The clients stop before the nodes return, so none of them helps to end these locks.
        inject::cut_power(&mut cluster, &mut rng, &NODES)?;
        Ok(backups)
    })?;
    cluster.rejoin_all()?;
    bank.check(&cluster)?;
    for (number, backup) in backups.iter().enumerate() {
        backup.check(&bank, node, number).with_context(|| format!("in backup {number}"))?;
    }
    cluster.finish()
}

impl Fault {
    /// Injects the fault, and waits until all nodes are back.
    fn run(self, cluster: &mut Cluster, rng: &mut TestRng) -> Result<()> {
        eprintln!("{self:?}");
        let victim = *rng.of_these(&NODES);
        match self {
            Self::Join => {
                cluster.bring_up_all()?;
                cluster.wait_settled(NODES.len())?;
            }
            Self::Kill => cluster.take_down(victim)?,
            Self::Pause => inject::pause(cluster, victim, longest_pause_s()?)?,
            Self::Cut => inject::cut_one_way(cluster, rng, victim),
            Self::PowerCut => inject::cut_power(cluster, rng, &NODES[victim..])?,
            Self::ReplaceDisk => cluster.replace_disk(*rng.of_these(&NODES[1..]))?,
        }
        cluster.rejoin_all()
    }
}

impl Backup {
    fn take(bank: &Bank, node: IpAddr) -> Result<Self> {
        wait::until("a backup during transfers", BACKUP_LIMIT, || Self::attempt(bank, node))
    }

    /// Returns `None` if the command has failed with a message.
    fn attempt(bank: &Bank, node: IpAddr) -> Result<Option<Self>> {
        let backup = Self { store: place::scratch("transfers-backup")?, answered: bank.answered() };
        let Outcome { status, stderr, .. } = run_on(node, &["backup", "--to", &backup.url()])?;
        if status.success() {
            return Ok(Some(backup));
        }
        eprintln!("a backup has failed: {}", stderr.trim_end());
        let is_clear =
            status.code().is_some() && !stderr.is_empty() && !stderr.contains("panicked");
        ensure!(is_clear, "the backup has ended with {status}");
        Ok(None)
    }

    fn check(&self, bank: &Bank, node: IpAddr, number: usize) -> Result<()> {
        let directory = place::scratch("transfers-restore")?;
        let work = format!("--work-dir={}", directory.path().display());
        let from = format!("--from={}", self.url());
        let keyspace = format!("restored{number}");
        succeed_on(node, &["restore", &from, &work, "--keyspace", "app", "--into", &keyspace])?;
        bank.check_keyspace(node, &keyspace, self.answered)
    }

    fn url(&self) -> String {
        format!("file://{}", self.store.path().display())
    }
}
