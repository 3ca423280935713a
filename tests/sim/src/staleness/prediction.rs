//! Compares the stale reads with the prediction of the view, for each replica and each write level.
//!
//! A read after a pause *t* can only be stale if the delay was above *t*. It must be stale if the
//! delay was above *t* plus the travel time of the messages between the two measurements.

use std::time::Duration;

use super::view::ViewRow;
use super::workload::{LEVELS, PAUSES_MS, Read};
use super::{FAST_LINK, SLOW_LINK, TICK};
use crate::host::NODES;

/// Returns a message for each share of stale reads that is outside its predicted range.
pub(super) fn check(view: &[ViewRow], reads: &[Read]) -> Vec<String> {
    let mut wrong = Vec::new();
    for node in 0..NODES {
        let rows: Vec<_> = view.iter().filter(|row| row.replica == node).collect();
        let reads: Vec<_> = reads.iter().filter(|read| read.replica == node).collect();
        wrong.extend(check_group(&format!("node {node}"), &rows, &reads));
    }
    for level in LEVELS {
        let rows: Vec<_> = view.iter().filter(|row| row.level == level.name()).collect();
        let reads: Vec<_> = reads.iter().filter(|read| read.write_level == level).collect();
        wrong.extend(check_group(&format!("writes at {level}"), &rows, &reads));
    }
    wrong
}

#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
fn check_group(group: &str, rows: &[&ViewRow], reads: &[&Read]) -> Vec<String> {
    // The acknowledgement and a forwarded answer may cross the slow link. The client's answer and
    // its read cross a fast one. Each of the four messages may wait for a tick.
    let travel = 2 * SLOW_LINK + 2 * FAST_LINK + 4 * TICK;
    let mut wrong = Vec::new();
    for pause_ms in PAUSES_MS {
        let pause = Duration::from_millis(pause_ms);
        let reads = reads.iter().filter(|read| read.pause_ms == pause_ms);
        let count = reads.clone().count() as f64;
        let stale = reads.filter(|read| read.is_stale).count() as f64;
        // The upper bound of a bucket is at most a quarter above its lower bound.
        let (least, most) = (share_above(rows, (pause + travel) * 5 / 4), share_above(rows, pause));
        // Three standard deviations, and one read because counts are whole numbers.
        let tolerance = |share: f64| 3.0 * (count * share * (1.0 - share)).sqrt() + 1.0;
        let allowed = count * least - tolerance(least)..=count * most + tolerance(most);
        let line = format!(
            "{group} after {pause_ms} ms: {stale} of {count} reads were stale, \
             predicted {:.1} to {:.1}",
            count * least,
            count * most
        );
        crate::say(&line, ());
        if count < 1.0 || !allowed.contains(&stale) {
            wrong.push(line);
        }
    }
    wrong
}

/// Returns the share of writes that were missed, or are in a bucket that ends above `delay`.
#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
fn share_above(rows: &[&ViewRow], delay: Duration) -> f64 {
    let buckets = rows.iter().flat_map(|row| &row.delays_us);
    let late = buckets.filter(|(bound_us, _)| Duration::from_micros(*bound_us) > delay);
    let above: u64 = late.map(|(_, count)| *count).chain(rows.iter().map(|row| row.missed)).sum();
    above as f64 / rows.iter().map(|row| row.writes).sum::<u64>() as f64
}
