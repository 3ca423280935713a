//! The cost of operations on a data set that is larger than the nodes' caches.
//!
//! The nodes get small caches, so that the tables are filled in about a minute. The rows still fit
//! in the operating system's page cache, so this measures CPU time and not the disk.

use anyhow::Result;

use super::{Costs, ROUNDS, bench_each, builder, host};

/// The workloads, and the names under which they are recorded.
const WORKLOADS: [(&str, &str); 3] =
    [("read", "uncached read"), ("partition", "uncached partition"), ("write", "uncached write")];

/// Each of the two tables has 100 MB of values on every node.
const ROWS: [&str; 2] = ["--keys", "500000"];

/// Runs the rounds, and adds their costs.
pub(super) fn measure(starling: &str, costs: &mut Costs) -> Result<()> {
    eprintln!("{ROUNDS} rounds on a data set larger than the cache");
    let builder = builder(starling).set("store.cache_bytes=32MiB");
    let cluster = builder.set("store.memtable_bytes=8MiB").start()?;
    // One command runs all rounds, because each command fills the tables again.
    let (workloads, names): (Vec<_>, Vec<_>) = WORKLOADS.repeat(ROUNDS).into_iter().unzip();
    let measured = bench_each(starling, &host(&cluster), &workloads, &ROWS)?;
    for (name, cost) in names.into_iter().zip(measured) {
        costs.note(name, cost);
    }
    cluster.finish()
}
