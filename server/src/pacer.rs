//! Limits work to a rate, while allowing short bursts. The work may be bytes, rows or time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// A job that has been idle may work this long without a pause.
const WORK_BURST: Duration = Duration::from_secs(3);

/// How often a resting job checks whether it has urgent work.
const URGENCY_POLL: Duration = Duration::from_millis(200);

/// A rate limit, which several tasks may share.
#[derive(Debug)]
pub(crate) struct Pacer {
    /// The units of work that are allowed per second.
    pub(crate) rate: u64,
    /// How far the work may be ahead of the rate.
    burst: Duration,
    /// When all work so far will be within the rate.
    paid_at: Mutex<Option<Instant>>,
}

impl Pacer {
    pub(crate) fn new(rate: u64, burst: Duration) -> Self {
        Self { rate, burst, paid_at: Mutex::default() }
    }

    /// Lets a job work for one part in `parts` of the time. Its units are nanoseconds.
    pub(crate) fn one_in(parts: u32) -> Self {
        Self::new(1_000_000_000 / u64::from(parts), WORK_BURST * parts)
    }

    /// Accounts for work that began at `begun`.
    pub(crate) fn charge(&self, units: usize, begun: Instant) {
        let nanos = units as u128 * 1_000_000_000 / u128::from(self.rate.max(1));
        let cost = Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX));
        let mut paid_at = self.paid_at.lock();
        *paid_at = Some(paid_at.map_or(begun, |at| at.max(begun)) + cost);
    }

    /// Like [`Self::charge`], for a pacer from [`Self::one_in`].
    pub(crate) fn charge_time(&self, worked: Duration, begun: Instant) {
        self.charge(worked.as_nanos().try_into().unwrap_or(usize::MAX), begun);
    }

    /// Returns how long further work must wait.
    pub(crate) fn delay(&self, now: Instant) -> Duration {
        self.paid_at.lock().unwrap_or(now).saturating_duration_since(now + self.burst)
    }

    /// Accounts for work, and sleeps if it exceeds the rate.
    pub(crate) async fn spend(&self, units: usize, now: Instant) {
        self.charge(units, now);
        if !self.delay(now).is_zero() {
            self.wait(now).await;
        }
    }

    /// Sleeps for the delay, or yields if there is none.
    pub(crate) async fn wait(&self, now: Instant) {
        match self.delay(now) {
            Duration::ZERO => tokio::task::yield_now().await,
            delay => sleep(delay).await,
        }
    }

    /// Accounts for work from `begun` to `now`, and sleeps if the job has exceeded its share.
    pub(crate) async fn rest(&self, begun: Instant, now: Instant) {
        self.charge_time(now.saturating_duration_since(begun), begun);
        self.wait(now).await;
    }

    /// Like [`Self::rest`], but ends when `is_urgent` returns true. The next rest is then longer.
    pub(crate) async fn rest_unless(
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
        let (pacer, start) = (Pacer::one_in(10), Instant::now());
        let mut ends = Vec::new();
        for _ in 0..6 {
            let begun = Instant::now();
            sleep(Duration::from_secs(1)).await;
            pacer.rest(begun, Instant::now()).await;
            ends.push(start.elapsed().as_secs());
        }
        assert_eq!(ends, [1, 2, 3, 10, 20, 30]);
    }

    #[tokio::test(start_paused = true)]
    #[expect(clippy::disallowed_methods, reason = "the test's clock is paused")]
    async fn urgent_work_ends_a_rest_and_the_next_rest_makes_up_for_it() {
        let (pacer, start) = (Pacer::one_in(10), Instant::now());
        sleep(Duration::from_secs(10)).await;
        pacer.rest_unless(start, Instant::now(), || start.elapsed().as_secs() >= 12).await;
        assert_eq!(start.elapsed().as_secs(), 12);
        pacer.rest_unless(Instant::now(), Instant::now(), || false).await;
        assert_eq!(start.elapsed().as_secs(), 70);
    }
}
