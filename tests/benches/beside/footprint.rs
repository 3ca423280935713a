//! The bytes of SSTables that a point of a time series takes, by the way in which it arrives.
//!
//! Each case has a new node. Only the files with rows count, because the others, such as the
//! journal's, do not grow with the data. Cassandra gets the cases of LWW tables, each in a new
//! table with its default compression.

use anyhow::Result;

use super::Programs;
use super::cassandra::Cassandra;
use super::lockstep::{self, Draw, Request, Side, Workload};
use super::mix::MANY;
use super::points::{self, BATCH_ROWS, INSERT};
use super::uncached::small_caches;

const SERIES: usize = 500;
const IN_FLIGHT: usize = 200;

/// A jittered point is late by less than this.
const JITTER_MS: usize = 200;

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
pub(super) fn measure(programs: &Programs, cassandra: Option<&Cassandra>) -> Result<()> {
    let count = 3 * points::count()?.next_multiple_of(BATCH_ROWS);
    for (index, (mode, workload, rows)) in CASES.iter().enumerate() {
        let mut sides = Side::start(programs, |program| small_caches(program).nodes(1))?;
        sides.extend(cassandra.filter(|_| *mode == "lww").map(Side::cassandra).transpose()?);
        if index == 0 {
            let sizes = sides.iter().map(|side| format!("bytes per point, {}", side.name));
            let head = [format!("{count} points"), "mode".to_owned()].into_iter().chain(sizes);
            lockstep::print_head(&head.collect::<Vec<_>>());
        }
        sides.iter_mut().try_for_each(|side| side.define(mode, &[points::TABLE]))?;
        lockstep::fill(&mut sides, workload, 0..count / rows)?;
        let mut cells = Vec::new();
        for mut side in sides {
            let bytes = u32::try_from(side.stored_bytes("points")?)?;
            cells.push(format!("{:.1}", f64::from(bytes) / f64::from(u32::try_from(count)?)));
            side.finish()?;
        }
        println!("| {} | {mode} | {} |", workload.name, cells.join(" | "));
    }
    Ok(())
}

/// Writes the next point of each series in turn.
fn point(draw: &mut Draw, insert: &str, late_ms: usize) -> Request {
    let at_ms = points::time_ms(draw.number / SERIES) + late_ms;
    Request::prepared(insert, points::row(draw, draw.number % SERIES, at_ms))
}
