//! The bytes of SSTables that a point of a time series takes, by the way in which it arrives.
//!
//! Each case has a new node. Only the files with rows count, because the others, such as the
//! journal's, do not grow with the data.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, wait};

use super::Programs;
use super::lockstep::{self, Draw, Request, Side, Workload};
use super::mix::MANY;
use super::points::{self, BATCH_ROWS, INSERT};
use super::uncached::small_caches;

const SERIES: usize = 500;
const IN_FLIGHT: usize = 200;

/// A jittered point is late by less than this.
const JITTER_MS: usize = 200;

/// Compactions have ended when no SSTable has changed for this time.
const QUIET: Duration = Duration::from_secs(3);
const COMPACTION_LIMIT: Duration = Duration::from_mins(3);

const SINGLY: Workload = Workload::new("singly", IN_FLIGHT, |draw| point(draw, INSERT, 0));
const JITTERED: Workload = Workload::new("singly, with jittered times", IN_FLIGHT, |draw| {
    let late_ms = draw.random.below(JITTER_MS);
    point(draw, INSERT, late_ms)
});
const EXPIRING: Workload = Workload::new("singly, with a TTL", IN_FLIGHT, |draw| {
    point(draw, &format!("{INSERT} USING TTL 86400"), 0)
});
const BATCHES: Workload =
    Workload::new("in batches of 50", MANY, |draw| points::next_batch(draw, SERIES));

/// The conflict mode, the workload, and the points in each of its requests.
const CASES: [(&str, Workload, usize); 6] = [
    ("lww", BATCHES, BATCH_ROWS),
    ("lww", SINGLY, 1),
    ("lww", JITTERED, 1),
    ("lww", EXPIRING, 1),
    ("siblings", SINGLY, 1),
    ("merge", SINGLY, 1),
];

/// Prints the bytes per point of each case.
pub(super) fn measure(programs: &Programs) -> Result<()> {
    let count = 3 * points::count()?.next_multiple_of(BATCH_ROWS);
    for (index, (mode, workload, rows)) in CASES.iter().enumerate() {
        let mut sides = Side::start(programs, |program| small_caches(program).nodes(1))?;
        if index == 0 {
            let sizes = sides.iter().map(|side| format!("bytes per point, {}", side.name));
            let head = [format!("{count} points"), "mode".to_owned()].into_iter().chain(sizes);
            lockstep::print_head(&head.collect::<Vec<_>>());
        }
        sides.iter_mut().try_for_each(|side| side.define(mode, &[points::TABLE]))?;
        lockstep::fill(&mut sides, workload, 0..count / rows)?;
        let mut cells = Vec::new();
        for mut side in sides {
            let bytes = u32::try_from(stored_bytes(side.cluster()?)?)?;
            cells.push(format!("{:.1}", f64::from(bytes) / f64::from(u32::try_from(count)?)));
            side.finish()?;
        }
        println!("| {} | {mode} | {} |", workload.name, cells.join(" | "));
    }
    Ok(())
}

/// Waits until the nodes have no compaction left to do.
pub(super) fn wait_compacted(cluster: &Cluster) -> Result<()> {
    let mut last = BTreeMap::new();
    let mut changed_at = wait::now();
    wait::until_true("the compactions to end", COMPACTION_LIMIT, || {
        let current = sstables(cluster)?;
        if current != last {
            last = current;
            changed_at = wait::now();
        }
        let is_quiet = changed_at.elapsed() >= QUIET;
        Ok(is_quiet && cluster.total("starling_store_compaction_pending_bytes")? == 0)
    })
}

/// Writes the next point of each series in turn.
fn point(draw: &mut Draw, insert: &str, late_ms: usize) -> Request {
    let at_ms = points::time_ms(draw.number / SERIES) + late_ms;
    Request::prepared(insert, points::row(draw, draw.number % SERIES, at_ms))
}

/// Returns the size of the only node's SSTables with rows, and leaves the node stopped.
fn stored_bytes(cluster: &mut Cluster) -> Result<u64> {
    // A start writes the rows of the WAL into SSTables.
    cluster.node(0).stop()?;
    cluster.bring_up(0)?;
    wait_compacted(cluster)?;
    cluster.node(0).stop()?;
    let mut sum = 0;
    for (path, bytes) in sstables(cluster)? {
        // The property `rocksdb.column.family.name` is near the end.
        if fs::read(path)?.windows(8).rev().take(4_000).any(|window| window == b"namerows") {
            sum += bytes;
        }
    }
    ensure!(sum > 0, "no SSTable has rows");
    Ok(sum)
}

/// Returns the SSTables of all nodes, with their sizes.
fn sstables(cluster: &Cluster) -> Result<BTreeMap<PathBuf, u64>> {
    let mut sizes = BTreeMap::new();
    for node in cluster.nodes() {
        for entry in fs::read_dir(node.data_dir().join("rows"))? {
            let path = entry?.path();
            // A compaction may have deleted the file meanwhile.
            if path.extension().is_some_and(|extension| extension == "sst")
                && let Ok(metadata) = path.metadata()
            {
                sizes.insert(path, metadata.len());
            }
        }
    }
    Ok(sizes)
}
