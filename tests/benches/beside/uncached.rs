//! The cost of operations on a data set that is larger than the nodes' caches.
//!
//! The nodes get small caches, so that the tables are filled in about a minute. The rows still fit
//! in the operating system's page cache, so this measures CPU time and not the disk.

use anyhow::Result;
use harness::cluster::Builder;

use super::{Costs, ROUNDS, bench_each, builder, host};

/// The workloads, and the names under which they are recorded.
pub(super) const WORKLOADS: [(&str, &str); 3] =
    [("read", "uncached read"), ("partition", "uncached partition"), ("write", "uncached write")];

/// Each of the two tables has 100 MB of values on every node.
pub(super) const ROWS: [&str; 2] = ["--keys", "500000"];

/// Three nodes whose caches hold a small part of [`ROWS`].
pub(super) fn small_caches(program: &str) -> Builder {
    builder(program).set("store.cache_bytes=32MiB").set("store.memtable_bytes=8MiB")
}

/// Runs the rounds, and adds their costs.
pub(super) fn measure(starling: &str, costs: &mut Costs) -> Result<()> {
    eprintln!("{ROUNDS} rounds on a data set larger than the cache");
    let cluster = small_caches(starling).start()?;
    // One command runs all rounds, because each command fills the tables again.
    let (workloads, names): (Vec<_>, Vec<_>) = WORKLOADS.repeat(ROUNDS).into_iter().unzip();
    let measured = bench_each(starling, &host(&cluster), &workloads, &ROWS)?;
    for (name, cost) in names.into_iter().zip(measured) {
        costs.note(name, cost);
    }
    cluster.finish()
}
