//! Limits a background job to a share of one core, while allowing short bursts.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

/// A job that has been idle may work this long without a pause.
const BURST: Duration = Duration::from_secs(3);

/// How often a resting job checks whether it has urgent work.
const URGENCY_POLL: Duration = Duration::from_millis(200);

/// The pacing of one job, which may have several tasks.
pub(super) struct DutyCycle {
    /// The job may work for one part in this many of the time.
    parts: u32,
    /// When the job will have rested enough for all its work so far.
    rested_at: Mutex<Option<Instant>>,
}

impl DutyCycle {
    /// Lets a job work for one part in `parts` of the time.
    pub(super) fn one_in(parts: u32) -> Self {
        Self { parts, rested_at: Mutex::default() }
    }

    /// Accounts for work that began at `begun`.
    pub(super) fn charge(&self, worked: Duration, begun: Instant) {
        let mut rested_at = self.rested_at.lock();
        *rested_at = Some(rested_at.map_or(begun, |at| at.max(begun)) + worked * self.parts);
    }

    /// Sleeps if the job has exceeded its share.
    pub(super) async fn wait(&self, now: Instant) {
        let rested_at = *self.rested_at.lock();
        match rested_at.filter(|at| *at > now + BURST * self.parts) {
            Some(at) => sleep_until(at - BURST * self.parts).await,
            None => tokio::task::yield_now().await,
        }
    }

    /// Accounts for work from `begun` to `now`, and sleeps if the job has exceeded its share.
    pub(super) async fn rest(&self, begun: Instant, now: Instant) {
        self.charge(now.saturating_duration_since(begun), begun);
        self.wait(now).await;
    }

    /// Like [`Self::rest`], but ends when `is_urgent` returns true. The next rest is then longer.
    pub(super) async fn rest_unless(
        &self,
        begun: Instant,
        now: Instant,
        is_urgent: impl Fn() -> bool,
    ) {
        let urgency = async {
            while !is_urgent() {
                sleep(URGENCY_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = self.rest(begun, now) => {}
            () = urgency => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[expect(clippy::disallowed_methods, reason = "the test's clock is paused")]
    async fn after_a_burst_a_job_works_only_its_share_of_the_time() {
        let (cycle, start) = (DutyCycle::one_in(10), Instant::now());
        let mut ends = Vec::new();
        for _ in 0..6 {
            let begun = Instant::now();
            sleep(Duration::from_secs(1)).await;
            cycle.rest(begun, Instant::now()).await;
            ends.push(start.elapsed().as_secs());
        }
        assert_eq!(ends, [1, 2, 3, 10, 20, 30]);
    }

    #[tokio::test(start_paused = true)]
    #[expect(clippy::disallowed_methods, reason = "the test's clock is paused")]
    async fn urgent_work_ends_a_rest_and_the_next_rest_makes_up_for_it() {
        let (cycle, start) = (DutyCycle::one_in(10), Instant::now());
        sleep(Duration::from_secs(10)).await;
        cycle.rest_unless(start, Instant::now(), || start.elapsed().as_secs() >= 12).await;
        assert_eq!(start.elapsed().as_secs(), 12);
        cycle.rest_unless(Instant::now(), Instant::now(), || false).await;
        assert_eq!(start.elapsed().as_secs(), 70);
    }
}
