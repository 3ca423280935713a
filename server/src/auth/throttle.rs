//! Counts failed logins, and decides which attempts are delayed. There is no lockout.
//!
//! Failures count against the client's network and against the role. A network that has logged in
//! as a role before has a count of its own for that role, so that others' guesses do not slow it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use tokio::time::Instant;

/// How many failures within [`FORGET_AFTER`] cause no delay.
const FAILURES_FREE: u32 = 5;

/// Each further failure adds this to the delay, up to [`DELAY_MAX`].
const DELAY_STEP: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_millis(500);

/// A count is forgotten this long after its first failure.
const FORGET_AFTER: Duration = Duration::from_mins(1);

/// The maximum number of counts, and of remembered pairs of a network and a role.
const ENTRIES_MAX: usize = 10_000;

/// A hash of a role's name. It has a fixed size, and the role need not exist.
type RoleKey = [u8; 16];

/// What failures are counted against.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Network(IpAddr),
    Role(RoleKey),
    /// A network that has logged in as the role before.
    Known(IpAddr, RoleKey),
}

/// The counts that one login attempt affects.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    network: IpAddr,
    role: RoleKey,
    is_known: bool,
}

/// The recent failures and successes.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// Each count with the time of its first failure.
    failures: BTreeMap<Source, (u32, Instant)>,
    /// When each pair last logged in.
    known: BTreeMap<(IpAddr, RoleKey), Instant>,
    swept_at: Option<Instant>,
}

impl Attempt {
    /// The source under which the attempt takes its turn in the hash queue.
    pub(super) fn source(self) -> Source {
        if self.is_known {
            Source::Known(self.network, self.role)
        } else {
            Source::Network(self.network)
        }
    }

    fn sources(self) -> impl Iterator<Item = Source> {
        [self.source()].into_iter().chain((!self.is_known).then_some(Source::Role(self.role)))
    }
}

impl Throttle {
    /// Classifies an attempt of `client` to log in as `user`.
    pub(super) fn attempt(&self, client: IpAddr, user: &str) -> Attempt {
        let role = *blake3::hash(user.as_bytes()).as_bytes().first_chunk().expect("it has 32");
        let network = network_of(client);
        Attempt { network, role, is_known: self.known.contains_key(&(network, role)) }
    }

    /// Returns how long an attempt must wait, or `None` if it is not suspect.
    pub(super) fn delay(&mut self, attempt: Attempt, now: Instant) -> Option<Duration> {
        if self.swept_at.is_none_or(|at| now >= at + Duration::from_secs(1)) {
            self.failures.retain(|_, (_, at)| now < *at + FORGET_AFTER);
            self.swept_at = Some(now);
        }
        let failures = |source| match self.failures.get(&source) {
            Some((count, _)) => *count,
            // Failures that cannot be counted must not be free.
            None if self.is_full(source) => FAILURES_FREE,
            None => 0,
        };
        let over = attempt.sources().map(failures).max()?.checked_sub(FAILURES_FREE)?;
        Some(DELAY_STEP.saturating_mul(over.saturating_add(1)).min(DELAY_MAX))
    }

    /// Counts an attempt as failed. This happens before its password is checked, or guesses in
    /// parallel would all pass before the first one is counted.
    pub(super) fn note_failure(&mut self, attempt: Attempt, now: Instant) {
        for source in attempt.sources() {
            if self.failures.contains_key(&source) || !self.is_full(source) {
                let (count, _) = self.failures.entry(source).or_insert((0, now));
                *count = count.saturating_add(1);
            }
        }
    }

    /// Takes back one [`Self::note_failure`]. Other failures stay, so that a client cannot hide its
    /// guesses between logins with a password that it knows.
    pub(super) fn take_back_failure(&mut self, attempt: Attempt) {
        for source in attempt.sources() {
            if let Some((count, _)) = self.failures.get_mut(&source) {
                *count = count.saturating_sub(1);
            }
        }
    }

    /// Remembers that the network has logged in as the role.
    pub(super) fn note_success(&mut self, attempt: Attempt, now: Instant) {
        self.known.insert((attempt.network, attempt.role), now);
        if self.known.len() > ENTRIES_MAX
            && let Some((&oldest, _)) = self.known.iter().min_by_key(|(_, at)| **at)
        {
            self.known.remove(&oldest);
        }
    }

    /// Known pairs are bounded by themselves, so a flood cannot displace their counts.
    fn is_full(&self, source: Source) -> bool {
        !matches!(source, Source::Known(..)) && self.failures.len() >= ENTRIES_MAX
    }
}

/// The addresses that one machine can use: its IPv4 address, or its IPv6 /64 prefix.
pub(super) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::clock::{Clock as _, SystemClock};

    fn attempt(throttle: &Throttle, client: u32, user: &str) -> Attempt {
        throttle.attempt(Ipv4Addr::from_bits(client).into(), user)
    }

    #[test]
    fn failures_slow_their_network_and_new_networks_of_their_role_for_a_minute() {
        let (mut throttle, now) = (Throttle::default(), SystemClock.now());
        throttle.note_success(attempt(&throttle, 1, "web"), now);
        throttle.note_success(attempt(&throttle, 2, "app"), now);
        let guess = attempt(&throttle, 1, "app");
        let delays: Vec<_> = (0..20)
            .map(|_| {
                let delay = throttle.delay(guess, now);
                throttle.note_failure(guess, now);
                delay
            })
            .collect();
        assert_eq!([delays[4], delays[5], delays[19]], [None, Some(DELAY_STEP), Some(DELAY_MAX)]);
        for (client, user, is_slowed) in [
            (1, "new", true),
            (3, "app", true),
            (1, "web", false),
            (2, "app", false),
            (3, "x", false),
        ] {
            let delay = throttle.delay(attempt(&throttle, client, user), now);
            assert_eq!(delay.is_some(), is_slowed, "{client} {user}");
        }
        assert_eq!(throttle.delay(guess, now + FORGET_AFTER), None);
    }

    #[test]
    fn a_flood_of_addresses_is_bounded_and_gets_no_free_guesses() {
        let (mut throttle, now) = (Throttle::default(), SystemClock.now());
        throttle.note_success(attempt(&throttle, 0, "app"), now);
        for client in 1..100_000 {
            throttle.note_failure(attempt(&throttle, client, &client.to_string()), now);
        }
        assert_eq!(throttle.failures.len(), ENTRIES_MAX);
        assert!(throttle.delay(attempt(&throttle, 200_000, "app"), now).is_some());
        assert_eq!(throttle.delay(attempt(&throttle, 0, "app"), now), None);
    }
}
