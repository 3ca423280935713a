//! The time series that several parts of the benchmark use: a temperature for each second.

use anyhow::Result;
use harness::wait;

use super::lockstep::{Draw, Request, bigint};

pub(super) const TABLE: &str = "points (k bigint, at timestamp, v double, PRIMARY KEY (k, at))";
pub(super) const INSERT: &str = "INSERT INTO $.points (k, at, v) VALUES (?, ?, ?)";

pub(super) const BATCH_ROWS: usize = 50;
pub(super) const SLICE_ROWS: usize = 500;

const FIRST_MS: usize = 1_800_000_000_000;
const INTERVAL_MS: usize = 1_000;

/// Returns `POINTS`, from which the sizes of the data sets follow.
pub(super) fn count() -> Result<usize> {
    wait::count_of("POINTS", 200_000)
}

/// Returns the time of a series' point with this index.
pub(super) fn time_ms(index: usize) -> usize {
    FIRST_MS + index * INTERVAL_MS
}

/// Returns the values for [`INSERT`]. Temperatures have one decimal place, a mean of 20 and a
/// standard deviation of 3.
pub(super) fn row(draw: &mut Draw, series: usize, at_ms: usize) -> Vec<Vec<u8>> {
    let tenths = 98 + (0..4).map(|_| draw.random.below(52)).sum::<usize>();
    let value = f64::from(u32::try_from(tenths).expect("the sum is small")) / 10.0;
    vec![bigint(series), bigint(at_ms), value.to_be_bytes().to_vec()]
}

/// Writes consecutive points of one series, beginning with the index `first`.
pub(super) fn batch(draw: &mut Draw, series: usize, first: usize) -> Request {
    let rows = (first..first + BATCH_ROWS).map(|index| row(draw, series, time_ms(index))).collect();
    Request::Batch { is_logged: false, statement: INSERT, rows }
}

/// Appends a batch to each of this many series in turn.
pub(super) fn next_batch(draw: &mut Draw, series: usize) -> Request {
    batch(draw, draw.number % series, draw.number / series * BATCH_ROWS)
}

/// Reads a random slice of one of this many series, which have `len` points each.
pub(super) fn slice(draw: &mut Draw, series: usize, len: usize) -> Request {
    let select = "SELECT at, v FROM $.points WHERE k = ? AND at >= ? LIMIT 500";
    let first = draw.random.below(len - SLICE_ROWS + 1);
    Request::prepared(select, [draw.key(series), bigint(time_ms(first))])
}
