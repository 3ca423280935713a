//! The measurements of the soak test: one column each, and one line per interval.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::trend::{Tolerance, ensure_flat};
use harness::{Cluster, admin};
use parking_lot::Mutex;

use super::session::Samples;

/// In KiB. The time series and the queue each write more than the slack in a minute.
const DISK: Limit = Limit::Flat(Tolerance { percent: 20, slack: 1 << 10 });

/// In KiB. The WAL is cut back at 64 MiB, and that sawtooth is too slow to have a trend.
const WAL: Limit = Limit::AtMost(96 << 10);

/// In KiB.
const MEMORY: Limit = Limit::Flat(Tolerance { percent: 10, slack: 4 << 10 });

/// In bytes. The slack is two actors.
const CONTEXT: Limit = Limit::Flat(Tolerance { percent: 20, slack: 48 });

/// In milliseconds. It varies widely with the machine's other work.
const P99: Limit = Limit::Flat(Tolerance { percent: 75, slack: 25 });

/// In bytes. The slack is a few cells.
const ROW: Limit = Limit::Flat(Tolerance { percent: 40, slack: 128 });

/// The measured half has no crashes. The slack allows one step of the rounded mean.
const ACTORS: Limit = Limit::Flat(Tolerance { percent: 0, slack: 3 });

/// For deleted rows and for receipts, which background jobs remove in rounds.
const BACKLOG: Limit = Limit::Flat(Tolerance { percent: 60, slack: 40 });

/// The number of index entries, including stale ones.
const ENTRIES: Limit = Limit::Flat(Tolerance { percent: 60, slack: 400 });

/// Something that a workload measures about its own data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    ContextBytes,
    /// The stored size of a row.
    RowBytes,
    /// The entries of a row's version vector.
    Actors,
    /// The deleted rows that are not yet purged.
    DeletedRows,
}

/// One sample of the resources that the cluster uses. Sizes are in KiB.
pub(super) struct Usage {
    /// The mean size of a data directory without its WAL.
    disk: u64,
    /// The size of the largest WAL.
    wal: u64,
    /// The resident memory of the node that never restarts.
    memory: u64,
    /// The receipts of idempotency keys on that node.
    receipts: u64,
    /// The entries of all indexes on that node.
    index_entries: u64,
}

/// The measurements of all intervals so far.
#[derive(Default)]
pub(super) struct Report {
    columns: Vec<Column>,
}

struct Column {
    title: String,
    limit: Limit,
    values: Vec<Option<u64>>,
}

#[derive(Clone, Copy)]
enum Limit {
    Flat(Tolerance),
    AtMost(u64),
}

impl Size {
    fn title_and_limit(self) -> (&'static str, Limit) {
        match self {
            Self::ContextBytes => ("context B", CONTEXT),
            Self::RowBytes => ("row B", ROW),
            Self::Actors => ("actors", ACTORS),
            Self::DeletedRows => ("unpurged", BACKLOG),
        }
    }
}

impl Usage {
    pub(super) fn of(cluster: &Cluster) -> Result<Self> {
        let (mut disk_bytes, mut wal_bytes_max) = (0, 0);
        for node in cluster.nodes() {
            let (wal_bytes, other_bytes) = directory_bytes(&node.data_dir())?;
            disk_bytes += other_bytes;
            wal_bytes_max = wal_bytes.max(wal_bytes_max);
        }
        let metric = |name| admin::counter(cluster.nodes()[0].address(), name);
        let deleted = metric("starling_receipts_deleted_total")?;
        let view = "SELECT sum(entry_count) FROM system_views.indexes";
        let entries = cluster.nodes()[0].client()?.rows(view)?.integer_at(0, 0)?;
        Ok(Self {
            index_entries: entries.try_into()?,
            receipts: metric("starling_receipts_stored_total")? - deleted,
            disk: disk_bytes / cluster.nodes().len() as u64 / 1024,
            wal: wal_bytes_max / 1024,
            memory: cluster.nodes()[0].resident_bytes()? / 1024,
        })
    }
}

impl Report {
    /// Records and prints an interval, and empties `samples` for the next one.
    pub(super) fn add_interval(&mut self, elapsed: Duration, usage: &[Usage], samples: &[Samples]) {
        let mean_of = |field: fn(&Usage) -> u64| mean(&usage.iter().map(field).collect::<Vec<_>>());
        let mut line = vec![
            ("disk KiB".to_owned(), DISK, mean_of(|it| it.disk)),
            ("WAL KiB".to_owned(), WAL, usage.iter().map(|it| it.wal).max()),
            ("memory KiB".to_owned(), MEMORY, mean_of(|it| it.memory)),
            ("receipts".to_owned(), BACKLOG, mean_of(|it| it.receipts)),
            ("index entries".to_owned(), ENTRIES, mean_of(|it| it.index_entries)),
        ];
        for workload in samples {
            line.extend(workload.sizes.iter().map(|(size, values)| {
                let (title, limit) = size.title_and_limit();
                (format!("{} {title}", workload.name), limit, mean(&take(values)))
            }));
        }
        line.extend(samples.iter().map(|it| {
            let p99_ms = p99(take(&it.latencies_us)).map(|us| us.div_ceil(1000));
            (format!("{} p99 ms", it.name), P99, p99_ms)
        }));
        if self.columns.is_empty() {
            let titles: Vec<_> = line.iter().map(|(title, ..)| title.as_str()).collect();
            eprintln!("second | {}", titles.join(" | "));
            self.columns.extend(line.iter().map(|(title, limit, _)| Column {
                title: title.clone(),
                limit: *limit,
                values: Vec::new(),
            }));
        }
        let mut cells = Vec::new();
        for (column, (title, _, value)) in self.columns.iter_mut().zip(line) {
            column.values.push(value);
            let value = value.map_or("-".to_owned(), |value| value.to_string());
            cells.push(format!("{value:>width$}", width = title.len()));
        }
        eprintln!("{:>6} | {}", elapsed.as_secs(), cells.join(" | "));
    }

    /// Fails with every measurement that has exceeded its limit.
    pub(super) fn ensure_flat(&self) -> Result<()> {
        let failure = |it: &Column| it.check().err().map(|error| format!("{} {error}", it.title));
        let failures: Vec<_> = self.columns.iter().filter_map(failure).collect();
        ensure!(failures.is_empty(), "not flat in the second half:\n{}", failures.join("\n"));
        Ok(())
    }
}

impl Column {
    fn check(&self) -> Result<()> {
        match self.limit {
            Limit::Flat(tolerance) => ensure_flat(&self.values, tolerance),
            Limit::AtMost(limit) => {
                let highest = self.values.iter().flatten().copied().max().unwrap_or(0);
                ensure!(highest <= limit, "reached {highest}; the limit is {limit}");
                Ok(())
            }
        }
    }
}

/// Returns the bytes of the WAL files and of all other files below `directory`.
pub(crate) fn directory_bytes(directory: &Path) -> Result<(u64, u64)> {
    let (mut wal, mut other) = (0, 0);
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        match fs::metadata(&path) {
            // A compaction has removed the file.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error.into()),
            Ok(file) if file.is_dir() => {
                let below = directory_bytes(&path)?;
                (wal, other) = (wal + below.0, other + below.1);
            }
            Ok(file) if path.extension().is_some_and(|it| it == "log") => wal += file.len(),
            Ok(file) => other += file.len(),
        }
    }
    Ok((wal, other))
}

fn take(samples: &Mutex<Vec<u64>>) -> Vec<u64> {
    std::mem::take(&mut samples.lock())
}

fn mean(values: &[u64]) -> Option<u64> {
    values.iter().sum::<u64>().checked_div(values.len() as u64)
}

fn p99(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len() * 99 / 100).copied()
}
