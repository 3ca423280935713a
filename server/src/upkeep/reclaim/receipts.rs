//! Deletes the receipts of increments once they are older than `counters.receipt_age`.
//!
//! Deleting a receipt refuses all older keys for good, so the job does not follow a clock that jumps
//! ahead, or that is ahead of all other members.

use std::time::Duration;

use crate::durations::signed_micros;
use crate::upkeep::JobContext;
use crate::upkeep::steady_time::SteadyTime;

/// The bounds of the pause between rounds, which is a tenth of the age.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Runs until the task is dropped.
pub async fn run(node: JobContext, age: Duration) {
    let JobContext { cluster, replica, clock, .. } = node;
    let age_us = signed_micros(age);
    // Each round starts where the last one ended, so it does not scan over deleted keys.
    let mut from_us = i64::MIN;
    let mut time = SteadyTime::new(clock.as_ref());
    loop {
        tokio::time::sleep((age / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        let now_us = cluster.witnessed_us(time.advance(clock.as_ref()));
        let Some(until_us) = now_us.map(|it| it.saturating_sub(age_us)) else { continue };
        match replica.delete_receipts(from_us, until_us).await {
            Ok(next) => from_us = next,
            Err(error) => tracing::debug!(%error, "could not delete old receipts, will retry"),
        }
    }
}
