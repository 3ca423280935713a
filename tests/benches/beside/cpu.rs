//! The CPU time of processes and threads, from `/proc`.

use std::fs;

use anyhow::{Context as _, Result};

/// The unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the CPU time of a process.
pub(super) fn process_seconds(pid: &str) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"));
    seconds_in(&stat.with_context(|| format!("there is no process {pid:?}"))?)
}

/// Returns the CPU time of the threads on which RocksDB flushes and compacts.
pub(super) fn compaction_seconds(pid: u32) -> Result<f64> {
    let mut seconds = 0.0;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        // Other threads may end meanwhile.
        let stat = fs::read_to_string(thread?.path().join("stat")).unwrap_or_default();
        if stat.contains("(rocksdb:") {
            seconds += seconds_in(&stat)?;
        }
    }
    Ok(seconds)
}

fn seconds_in(stat: &str) -> Result<f64> {
    // The command name may contain any character, and ends at the last parenthesis.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks = fields.skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    Ok(ticks / TICKS_PER_SECOND)
}
