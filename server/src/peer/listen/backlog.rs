//! Estimates how long requests have waited in a socket because the connection had no room for them.
//!
//! A request carries the time that it had left when it was sent. Without this estimate, a forwarded
//! write could be stamped long after its timeout, and undo later writes.
//!
//! The estimate is the sum of the *stalls* since the socket was last drained. A saturated
//! connection never drains, so the longest recent stall limits that sum.

use std::time::Duration;

use tokio::time::Instant;

use crate::clock::Clock;

/// A shorter time without room is ordinary backpressure.
const STALL_MIN: Duration = Duration::from_millis(100);

/// The estimate is at most this multiple of the longest stall.
const STALLS_MAX: u32 = 4;

/// The estimate is reset this long after the longest stall.
const LIFETIME: Duration = Duration::from_secs(10);

/// The idle time that shows a drained socket. The sender needs a round trip to refill an empty one.
const DRAINED_AFTER: Duration = Duration::from_millis(200);

/// The state of a connection's input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InputState {
    /// There is no room for another request.
    Blocked,
    /// There is room, and some bytes are buffered.
    Reading,
    /// There is room, and no bytes are buffered.
    Idle,
}

/// The estimate of one connection.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The state and its start, if its duration matters.
    timed: Option<(InputState, Instant)>,
    stalled: Duration,
    longest: Duration,
    idle: Duration,
    expires: Option<Instant>,
}

impl Backlog {
    /// Records the current state. A connection without a backlog does not read the clock.
    pub(super) fn note(&mut self, state: InputState, clock: &impl Clock) {
        let is_blocked = state == InputState::Blocked;
        match self.timed {
            None if !is_blocked => return,
            Some((InputState::Blocked, _)) if is_blocked => return,
            _ => {}
        }
        let now = clock.now();
        let ended = self.timed.map(|(state, since)| (state, now - since));
        if let Some((InputState::Idle, time)) = ended {
            self.idle += time;
        }
        if self.idle >= DRAINED_AFTER || self.expires.is_some_and(|at| now >= at) {
            *self = Self::default();
        }
        if let Some((InputState::Blocked, time)) = ended
            && time >= STALL_MIN
        {
            self.stalled += time;
            self.idle = Duration::ZERO;
            if time > self.longest {
                self.longest = time;
                self.expires = Some(now + LIFETIME);
            }
        }
        self.timed = (is_blocked || !self.stalled.is_zero()).then_some((state, now));
    }

    /// How long the request that was just read may have waited.
    pub(super) fn delay_ms(&self) -> u32 {
        self.stalled.min(self.longest * STALLS_MAX).as_millis().try_into().unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::InputState::{Blocked, Idle, Reading};
    use super::*;
    use crate::clock::ManualClock;

    fn delay_after(states_ms: &[(InputState, u64)]) -> u32 {
        let clock = ManualClock::default();
        let mut backlog = Backlog::default();
        for (state, time_ms) in states_ms {
            backlog.note(*state, &clock);
            clock.advance(Duration::from_millis(*time_ms));
        }
        backlog.note(Reading, &clock);
        backlog.delay_ms()
    }

    #[test]
    fn stalls_count_until_the_socket_has_drained() {
        assert_eq!(delay_after(&[(Blocked, 50); 600]), 30_000);
        assert_eq!(delay_after(&[(Blocked, 900), (Idle, 5), (Reading, 500)].repeat(3)), 2_700);
        assert_eq!(delay_after(&[(Blocked, 3_000), (Idle, 150), (Reading, 1), (Idle, 50)]), 0);
    }

    #[test]
    fn saturation_does_not_add_up() {
        for (blocked_ms, delay_max_ms) in [(20, 0), (150, 600)] {
            let mut states = [(Reading, 1), (Blocked, blocked_ms)].repeat(1_000);
            states.insert(0, (Blocked, 5_000));
            assert!(delay_after(&states) <= delay_max_ms);
        }
    }
}
