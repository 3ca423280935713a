//! Chooses the relay of a data center, and avoids the paths that have recently failed.
//!
//! A path is used again after a pause, or as soon as a later write has arrived over it. A lost
//! packet therefore costs only the writes that it delays.

use std::collections::BTreeMap;
use std::time::Instant;

use ring::HostId;

use crate::coord::read::gather::Hosts;

/// The way from this node over a relay to a receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RelayPath {
    pub(super) relay: HostId,
    pub(super) receiver: HostId,
    /// Large rows have their own connections.
    pub(super) is_large: bool,
}

/// The paths that have failed. Each new failure removes those whose pause has ended.
#[derive(Debug, Default)]
pub(super) struct RelayPaths(BTreeMap<RelayPath, PathFailure>);

#[derive(Debug)]
struct PathFailure {
    sent_at: Instant,
    retry_at: Instant,
}

impl RelayPaths {
    /// Returns the first of `hosts` that reaches most of the others, and those that it reaches.
    pub(super) fn choose(
        &self,
        hosts: &[HostId],
        is_large: bool,
        now: Instant,
    ) -> Option<(HostId, Hosts)> {
        let with_receivers = |&relay: &HostId| {
            let is_reached = |&receiver: &HostId| {
                let failure = self.0.get(&RelayPath { relay, receiver, is_large });
                receiver != relay && failure.is_none_or(|failure| failure.retry_at <= now)
            };
            (relay, hosts.iter().copied().filter(is_reached).collect::<Hosts>())
        };
        // `max_by_key` returns the last of equal elements, so the order is reversed.
        let best =
            hosts.iter().rev().map(with_receivers).max_by_key(|(_, receivers)| receivers.len());
        best.filter(|(_, receivers)| !receivers.is_empty())
    }

    /// Records that a write did not arrive in time.
    pub(super) fn on_failed(&mut self, path: RelayPath, sent_at: Instant, retry_at: Instant) {
        self.0.retain(|_, failure| failure.retry_at > sent_at);
        self.0.insert(path, PathFailure { sent_at, retry_at });
    }

    /// Records that a write has arrived.
    pub(super) fn on_arrived(&mut self, path: RelayPath, sent_at: Instant) {
        if self.0.get(&path).is_some_and(|failure| failure.sent_at < sent_at) {
            self.0.remove(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use schema::testing::member;

    use super::*;
    use crate::clock::{Clock, SystemClock};

    #[test]
    fn a_failed_path_is_avoided_until_its_pause_ends_or_a_later_write_arrives() {
        let hosts @ [first, second, third] = [1, 2, 3].map(|number| member(number).host);
        let start = SystemClock.now().into_std();
        let at = |seconds| start + Duration::from_secs(seconds);
        let path = |relay, receiver| RelayPath { relay, receiver, is_large: false };
        let over = |relay, receivers: &[HostId]| Some((relay, Hosts::from(receivers)));
        let mut paths = RelayPaths::default();

        paths.on_failed(path(first, third), at(1), at(9));
        paths.on_arrived(path(first, third), at(0));
        assert_eq!(paths.choose(&hosts, false, at(2)), over(second, &[first, third]));
        assert_eq!(paths.choose(&hosts, true, at(2)), over(first, &[second, third]));
        assert_eq!(paths.choose(&hosts, false, at(9)), over(first, &[second, third]));

        paths.on_failed(path(second, third), at(2), at(9));
        paths.on_failed(path(third, first), at(2), at(9));
        assert_eq!(paths.choose(&hosts, false, at(3)), over(first, &[second]));
        assert_eq!(paths.choose(&[first, third], false, at(3)), None);

        paths.on_arrived(path(first, third), at(2));
        assert_eq!(paths.choose(&hosts, false, at(3)), over(first, &[second, third]));
    }
}
