//! The SSTables of the compared clusters: their sizes, and the end of their compactions.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Cluster, wait};

/// Compactions have ended when no SSTable has changed for this time.
const QUIET: Duration = Duration::from_secs(3);
const COMPACTION_LIMIT: Duration = Duration::from_mins(3);

/// Files with their sizes in bytes.
pub(super) type Sizes = BTreeMap<PathBuf, u64>;

/// Waits until the nodes have no compaction left to do.
pub(super) fn wait_compacted(cluster: &Cluster) -> Result<()> {
    let is_idle = |_: &Sizes| Ok(cluster.total("starling_store_compaction_pending_bytes")? == 0);
    wait_quiet(|| of_cluster(cluster), is_idle).map(drop)
}

/// Returns the size of the only node's SSTables with rows, and leaves the node stopped.
pub(super) fn stored_bytes(cluster: &mut Cluster) -> Result<u64> {
    // A start writes the rows of the WAL into SSTables.
    cluster.node(0).stop()?;
    cluster.bring_up(0)?;
    wait_compacted(cluster)?;
    cluster.node(0).stop()?;
    let mut sum = 0;
    for (path, bytes) in of_cluster(cluster)? {
        // The property `rocksdb.column.family.name` is near the end.
        if fs::read(path)?.windows(8).rev().take(4_000).any(|window| window == b"namerows") {
            sum += bytes;
        }
    }
    ensure!(sum > 0, "no SSTable has rows");
    Ok(sum)
}

/// Waits until the files that `list` returns have stopped changing and `is_idle`, and returns them.
pub(super) fn wait_quiet(
    list: impl Fn() -> Result<Sizes>,
    is_idle: impl Fn(&Sizes) -> Result<bool>,
) -> Result<Sizes> {
    let mut last = Sizes::new();
    let mut changed_at = wait::now();
    wait::until_true("the compactions to end", COMPACTION_LIMIT, || {
        let current = list()?;
        if current != last {
            last = current;
            changed_at = wait::now();
        }
        Ok(changed_at.elapsed() >= QUIET && is_idle(&last)?)
    })?;
    Ok(last)
}

/// Returns the files that are directly in these directories.
pub(super) fn files_in(directories: &[PathBuf]) -> Result<Sizes> {
    let mut sizes = Sizes::new();
    for directory in directories {
        for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
            let path = entry?.path();
            // A compaction may have deleted the file meanwhile.
            if let Ok(metadata) = path.metadata()
                && metadata.is_file()
            {
                sizes.insert(path, metadata.len());
            }
        }
    }
    Ok(sizes)
}

pub(super) fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension == wanted)
}

/// Returns the SSTables of all nodes.
fn of_cluster(cluster: &Cluster) -> Result<Sizes> {
    let directories = cluster.nodes().iter().map(|node| node.data_dir().join("rows"));
    let mut sizes = files_in(&directories.collect::<Vec<_>>())?;
    sizes.retain(|path, _| has_extension(path, "sst"));
    Ok(sizes)
}
