//! A running Cassandra cluster on this machine: its warm-up, its CPU time and its SSTables.
//!
//! The JVM compiles code while it runs, and a cold node uses several times the CPU of a warm one.
//! The workloads of the mix are therefore repeated until their cost stops falling.
//!
//! The benchmark needs neither JMX nor `nodetool`. It uses CQL, `/proc` and the data directories.

use std::collections::BTreeSet;
use std::env;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::{Client, wait};

use super::cpu;
use super::lockstep::{self, KEYSPACE, Side};
use super::median;
use super::mix::{self, TURN_MAX, WORKLOADS};
use super::sstables::{self, Sizes};

/// The number of nodes, and the replication factor.
const NODES: usize = 3;

/// The default of `WARM_UP_S`. No further pass starts after this time.
const WARM_UP_MAX: Duration = Duration::from_mins(20);

/// The number of passes whose median is compared with that of the passes before them.
const WINDOW: usize = 3;

/// A cost that falls by less than this share is steady.
const GAIN_MIN: f64 = 0.03;

/// In this many first passes, a cold JVM may let requests time out.
const COLD_PASSES: usize = 3;

/// All nodes have the same rows, so the size of a node's SSTables is this close to the mean.
const SPREAD_MAX_PERCENT: u64 = 5;

/// A running Cassandra cluster.
#[derive(Clone)]
pub(super) struct Cassandra {
    pub(super) nodes: Vec<IpAddr>,
    pids: String,
}

impl Cassandra {
    /// Returns the cluster that `CASSANDRA` and `CASSANDRA_PIDS` name, if any.
    pub(super) fn from_environment() -> Result<Option<Self>> {
        let Ok(nodes) = env::var("CASSANDRA") else { return Ok(None) };
        let nodes = nodes.split(',').map(str::parse).collect::<Result<_, _>>();
        let nodes = nodes.context("CASSANDRA must list IP addresses, separated by commas")?;
        let pids = env::var("CASSANDRA_PIDS").context("set CASSANDRA_PIDS to the process ids")?;
        let cassandra = Self { nodes, pids };
        ensure!(
            cassandra.nodes.len() == NODES && cassandra.pids.split(',').count() == NODES,
            "CASSANDRA and CASSANDRA_PIDS must each list {NODES} nodes, separated by commas"
        );
        // A wrong id or address ends the run now, and not after its first parts.
        cassandra.cpu_seconds()?;
        cassandra.drop_tables()?;
        Ok(Some(cassandra))
    }

    /// Repeats the workloads until all their costs are steady, or until the time limit.
    pub(super) fn warm_up(&self) -> Result<()> {
        let mut sides = [Side::cassandra(self)?];
        mix::set_up(&mut sides, "lww")?;
        let limit = wait::duration_of("WARM_UP_S", WARM_UP_MAX)?;
        let begun = wait::now();
        let mut histories = WORKLOADS.map(|_| Vec::new());
        let mut passes = 0;
        while !histories.iter().all(|history| is_steady(history)) {
            if begun.elapsed() >= limit {
                println!("\nCassandra was still warming up after {limit:?}.");
                break;
            }
            for (workload, history) in WORKLOADS.iter().zip(&mut histories) {
                match lockstep::measure(&mut sides, workload, 2 * TURN_MAX) {
                    Ok(usage) => {
                        let cpu_us = usage.cpu_us(0);
                        eprintln!("warming Cassandra: {}, {cpu_us:.0} µs", workload.name);
                        history.push(cpu_us);
                    }
                    Err(error) if passes < COLD_PASSES => eprintln!("warming Cassandra: {error:#}"),
                    Err(error) => return Err(error),
                }
            }
            passes += 1;
        }
        eprintln!("the warm-up took {} s", begun.elapsed().as_secs());
        sides.into_iter().try_for_each(Side::finish)
    }

    /// Returns the CPU time of all nodes. Unlike Starling's, they have no metric for it.
    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        let seconds: Result<f64> = self.pids.split(',').map(cpu::process_seconds).sum();
        seconds.context("CASSANDRA_PIDS")
    }

    /// Drops the benchmark's keyspace, which also ends its compactions.
    pub(super) fn drop_tables(&self) -> Result<()> {
        self.change_schema(&format!("DROP KEYSPACE IF EXISTS {KEYSPACE}"))
    }

    /// Waits until all nodes have the same schema.
    pub(super) fn wait_schema(&self) -> Result<()> {
        let version = |node: &IpAddr| {
            let rows = Client::connect(*node)?.rows("SELECT schema_version FROM system.local")?;
            rows.uuid(0, "schema_version")
        };
        settle("one version of Cassandra's schema", || {
            let versions = self.nodes.iter().map(version).collect::<Result<BTreeSet<_>>>()?;
            ensure!(versions.len() == 1, "versions {versions:?}");
            Ok(())
        })
    }

    /// Writes a table's memtables into SSTables, and waits for the compactions. Returns the mean
    /// size of a node's SSTables, with their indexes and filters.
    pub(super) fn flush(&self, table: &str) -> Result<u64> {
        let directories = self.nodes.iter().map(|node| directory_of(*node, table));
        let directories = directories.collect::<Result<Vec<_>>>()?;
        // A flush or a compaction has a transaction log until its obsolete files are deleted.
        let is_idle =
            |files: &Sizes| Ok(!files.keys().any(|path| sstables::has_extension(path, "log")));
        let files_with_period = |period_ms: u32| {
            self.change_schema(&format!(
                "ALTER TABLE {KEYSPACE}.{table} WITH memtable_flush_period_in_ms = {period_ms}"
            ))?;
            sstables::wait_quiet(|| sstables::files_in(&directories), is_idle)
        };
        // The period also flushes the writes that reach the third replica late.
        let files = files_with_period(500)?;
        // Cassandra 5.0 flushes at this change too, so rows that were left would add a file.
        ensure!(files_with_period(0)? == files, "Cassandra had not flushed all rows of {table}");

        let size_in = |directory: &PathBuf| {
            let own = files.iter().filter(|(path, _)| path.starts_with(directory));
            own.map(|(_, bytes)| bytes).sum::<u64>()
        };
        let sizes: Vec<_> = directories.iter().map(size_in).collect();
        let mean = sizes.iter().sum::<u64>() / NODES as u64;
        let is_near = |size: &u64| size.abs_diff(mean) * 100 <= mean * SPREAD_MAX_PERCENT;
        ensure!(
            mean > 0 && sizes.iter().all(is_near),
            "a Cassandra node lacks rows of {table}: their SSTables have {sizes:?} bytes"
        );
        Ok(mean)
    }

    fn change_schema(&self, statement: &str) -> Result<()> {
        Client::connect(self.nodes[0])?.run(statement)?;
        self.wait_schema()
    }
}

/// Returns the directory of a table's SSTables. The node must have one data directory.
fn directory_of(node: IpAddr, table: &str) -> Result<PathBuf> {
    let mut client = Client::connect(node)?;
    let setting = client
        .rows("SELECT value FROM system_views.settings WHERE name = 'data_file_directories'")?;
    let data = setting.text(0, "value")?.trim_matches(['[', ']', '"']);
    let definition = client.rows(&format!(
        "SELECT id FROM system_schema.tables \
         WHERE keyspace_name = '{KEYSPACE}' AND table_name = '{table}'"
    ))?;
    let id = definition.uuid(0, "id")?.simple();
    Ok(format!("{data}/{KEYSPACE}/{table}-{id}").into())
}

/// Returns whether the costs of successive passes have stopped falling.
fn is_steady(history: &[f64]) -> bool {
    let mut medians = history.rchunks_exact(WINDOW).filter_map(|window| median(window.to_vec()));
    match (medians.next(), medians.next()) {
        (Some(latest), Some(before)) => latest > before * (1.0 - GAIN_MIN),
        _ => false,
    }
}
