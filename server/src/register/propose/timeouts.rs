//! The timeouts of a proposal, which grow with the size of the value and with retries.
//!
//! With a fixed timeout, a value that takes longer to send and store could never be changed again,
//! not even to make it smaller.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ring::register::{RegisterAnswer, Verdict};
use schema::ClusterMetadata;

use super::Proposals;

/// The additional time that a round gets for each full MiB of the schema.
const TIME_PER_MIB: Duration = Duration::from_millis(250);

/// How often the timeout of a round doubles.
const DOUBLINGS_MAX: u32 = 4;

/// The rounds of a proposal: prepare and accept, for a first ballot and for one retry.
const ROUNDS: u32 = 4;

/// Extends the timeouts that the proposer requests for its rounds.
#[derive(Debug, Default)]
pub(super) struct RoundTimer {
    /// Whether the proposer is waiting for responses, as opposed to backing off.
    is_in_round: bool,
    has_sent: bool,
    doublings: u32,
}

impl RoundTimer {
    /// Records that the proposer has sent a request.
    pub(super) fn on_send(&mut self) {
        self.has_sent = true;
    }

    /// Returns how long to wait when the proposer asks for `wait`. A backoff is not extended.
    pub(super) fn start(&mut self, wait: Duration, value_bytes: usize) -> Duration {
        self.is_in_round = std::mem::take(&mut self.has_sent);
        if self.is_in_round {
            (wait + size_allowance(value_bytes)) * (1 << self.doublings)
        } else {
            wait
        }
    }

    /// Records that the wait has ended with `calls_pending` requests still in flight. If all of
    /// them have already failed, a longer timeout would only delay the retry.
    pub(super) fn on_expiry(&mut self, calls_pending: usize) {
        self.has_sent = false;
        if self.is_in_round && calls_pending > 0 {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        }
    }
}

impl Proposals {
    /// Returns how much longer than usual a whole proposal may take.
    pub(super) fn proposal_extension(&self) -> Duration {
        size_allowance(self.value_bytes()) * ROUNDS
    }

    /// Returns the size of the schema that the next round is expected to carry.
    pub(super) fn value_bytes(&self) -> usize {
        let installed = self.cluster.snapshot().map_or(0, |it| it.value.schema.size());
        installed.max(self.accepted_bytes.load(Ordering::Relaxed))
    }

    /// Records the size of a reported value. It may be far larger than the last chosen one.
    pub(super) fn note_accepted(&self, answer: &RegisterAnswer<ClusterMetadata>) {
        if let Verdict::Promise { accepted: Some(vote) } = &answer.verdict {
            self.accepted_bytes.fetch_max(vote.value.schema.size(), Ordering::Relaxed);
        }
    }
}

fn size_allowance(value_bytes: usize) -> Duration {
    TIME_PER_MIB * u32::try_from(value_bytes >> 20).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_millis(500);

    /// Runs a round until it times out, and returns its timeout in milliseconds.
    fn round(timer: &mut RoundTimer, value_bytes: usize, calls_pending: usize) -> u128 {
        timer.on_send();
        let wait = timer.start(WAIT, value_bytes);
        timer.on_expiry(calls_pending);
        wait.as_millis()
    }

    #[test]
    fn the_timeout_grows_with_the_value() {
        let timeouts =
            [1_000, 1 << 20, 15 << 20].map(|it| round(&mut RoundTimer::default(), it, 0));
        assert_eq!(timeouts, [500, 750, 4_250]);
    }

    #[test]
    fn the_timeout_doubles_only_after_rounds_with_requests_in_flight() {
        let mut timer = RoundTimer::default();
        let timeouts = [0, 1, 0, 2, 2, 2, 2, 2].map(|pending| round(&mut timer, 0, pending));
        assert_eq!(timeouts, [500, 500, 1_000, 1_000, 2_000, 4_000, 8_000, 8_000]);
    }

    #[test]
    fn a_backoff_is_not_extended_and_is_no_timeout() {
        let mut timer = RoundTimer::default();
        assert_eq!(timer.start(WAIT, 15 << 20), WAIT);
        timer.on_expiry(1);
        assert_eq!(round(&mut timer, 0, 0), 500);
    }
}
