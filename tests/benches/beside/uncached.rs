//! The cost of requests on LWW tables that are larger than the nodes' caches.
//!
//! The nodes get small caches, so that the tables are filled in about a minute. The rows still fit
//! in the operating system's page cache, so this measures CPU time and not the disk.
//!
//! Cassandra gets the large data set. By default it caches neither rows nor blocks, so its reads go
//! to SSTables once it has flushed its memtables.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Node;
use harness::cluster::Builder;

use super::cassandra::Cassandra;
use super::lockstep::{self, Draw, Request, Side, Workload, bigint};
use super::mix::{self, INSERT_NAME, MANY, SMALL, TURN_MAX};
use super::points::{self, BATCH_ROWS, SLICE_ROWS};
use super::{Programs, builder};

const SERIES: usize = 200;

/// How many times the points of the small data set the large one has, in as many series.
const GROWTH: usize = 10;

const PASSES: u32 = 3;
const SLICE_TIME: Duration = Duration::from_secs(10);

/// The passes of unmeasured reads, in which Cassandra's JVM compiles the code that the mix lacks.
const UNMEASURED_PASSES: u32 = 8;

const APPEND: Workload = Workload::new("points", MANY, |draw| points::next_batch(draw, SERIES));
const ADD_ROW: Workload = Workload::new("rows", SMALL, |draw| write_row(draw.number, draw));
const SLICE: Workload = Workload::new("slice of 500 points", MANY, |draw| {
    points::slice(draw, SERIES, draw.size / SERIES)
});

/// A side's size is the number of its points. It has a tenth as many rows of 200 bytes. Only the
/// last workload writes.
const WORKLOADS: [Workload; 5] = [
    Workload::new("newest 10 points", SMALL, |draw| {
        let select = "SELECT at, v FROM $.points WHERE k = ? ORDER BY at DESC LIMIT 10";
        Request::prepared(select, [draw.key(SERIES)])
    }),
    SLICE,
    Workload::new("one point", SMALL, |draw| {
        let at = bigint(points::time_ms(draw.random.below(draw.size / SERIES)));
        Request::prepared("SELECT v FROM $.points WHERE k = ? AND at = ?", [draw.key(SERIES), at])
    }),
    Workload::new("read a row", SMALL, |draw| {
        Request::prepared("SELECT v FROM $.names WHERE k = ?", [draw.key(draw.size / GROWTH)])
    }),
    Workload::new("write a row", SMALL, |draw| {
        write_row(draw.random.below(draw.size / GROWTH), draw)
    }),
];

/// Prints two tables. Returns the workloads that are slower than on the baseline.
pub(super) fn compare(programs: &Programs, cassandra: Option<&Cassandra>) -> Result<Vec<String>> {
    let count = points::count()?.next_multiple_of(SERIES * BATCH_ROWS);
    ensure!(count >= SERIES * SLICE_ROWS, "POINTS must be at least {}", SERIES * SLICE_ROWS);
    let mut sides = with_points(Side::start(programs, small_caches)?, count * GROWTH)?;
    let builds = sides.len();
    sides.extend(with_points(Side::start(programs, small_caches)?, count)?);
    compare_sizes(&mut sides)?;
    sides.drain(builds..).try_for_each(Side::finish)?;

    if let Some(cassandra) = cassandra {
        sides.extend(with_points(vec![Side::cassandra(cassandra)?], count * GROWTH)?);
    }
    lockstep::fill(&mut sides, &ADD_ROW, 0..count)?;
    for table in ["points", "names"] {
        sides.iter().try_for_each(|side| side.wait_compacted(table))?;
    }
    if cassandra.is_some() {
        let [reads @ .., _] = &WORKLOADS;
        lockstep::take_turns("unmeasured reads", &mut sides, reads, UNMEASURED_PASSES, TURN_MAX)?;
    }
    let slower = lockstep::compare("beyond the cache", &mut sides, &WORKLOADS, PASSES, TURN_MAX)?;
    sides.into_iter().try_for_each(Side::finish)?;
    Ok(slower)
}

/// Three nodes with the smallest cache, and memtables that give the tree several levels.
pub(super) fn small_caches(program: &str) -> Builder {
    builder(program).set("store.cache_bytes=8MiB").set("store.memtable_bytes=2MiB")
}

fn with_points(mut sides: Vec<Side>, count: usize) -> Result<Vec<Side>> {
    eprintln!("writing {count} points");
    for side in &mut sides {
        side.size = count;
        side.define("lww", &[points::TABLE, mix::NAMES])?;
    }
    lockstep::fill(&mut sides, &APPEND, 0..count / BATCH_ROWS)?;
    Ok(sides)
}

/// Reads slices from all sides at once. The first half has the large data set.
fn compare_sizes(sides: &mut [Side]) -> Result<()> {
    // Anti-entropy keeps hashes of recent writes, however many rows are stored.
    sides.iter_mut().try_for_each(Side::restart)?;
    sides.iter().try_for_each(|side| side.wait_compacted("points"))?;
    let usage = lockstep::measure(sides, &SLICE, SLICE_TIME)?;
    let head = [SLICE.name, "points", "CPU", "relative to the fewest points", "memory of a node"];
    lockstep::print_head(&head.map(str::to_owned));
    let builds = sides.len() / 2;
    for (index, side) in sides.iter_mut().enumerate() {
        let cpu_us = usage.cpu_us(index);
        let ratio = cpu_us / usage.cpu_us(builds + index % builds);
        let nodes = side.cluster()?.nodes();
        let bytes = nodes.iter().map(Node::resident_bytes).sum::<Result<u64>>()?;
        let mib = (bytes / nodes.len() as u64) >> 20;
        println!("| {} | {} | {cpu_us:.1} µs | {ratio:.2} | {mib} MiB |", side.name, side.size);
    }
    Ok(())
}

fn write_row(key: usize, draw: &mut Draw) -> Request {
    Request::prepared(INSERT_NAME, [bigint(key), mix::text(draw, 200).into()])
}
