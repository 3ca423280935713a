//! Chooses the replicas that a read contacts, and decides when enough have responded.
//!
//! A read starts with as many replicas as its level requires. It adds one for each failure, and one
//! when the responses are slow (speculative retry). The added replica must help to meet the level:
//! at `EACH_QUORUM`, it is in a data center that lacks responses. While a ring partition moves, a
//! replica that is in both replica sets needs two replacements.
//!
//! Point reads, range reads and their read repairs all use this logic. It performs no I/O.

use std::iter::from_fn;

use ring::{HOSTS_INLINE, HostId, Tally};
use smallvec::SmallVec;

use crate::coord::error::ReadError;

/// A short list of nodes, usually best first.
pub type Hosts = SmallVec<[HostId; HOSTS_INLINE]>;

/// The request state of each replica in one read.
#[derive(Debug)]
pub(in crate::coord) struct ReplicaSelector {
    /// The replicas that have not been sent a request, best first.
    unasked: Hosts,
    /// The replicas with an outstanding request.
    asked: Hosts,
    answered: Hosts,
    /// The initial tally, which does not include `answered`.
    tally: Tally,
}

impl ReplicaSelector {
    /// Starts a read from `replicas` (best first) at the level of `tally`. Also returns the
    /// replicas to contact first.
    pub(in crate::coord) fn begin(replicas: &[HostId], tally: Tally) -> (Self, Hosts) {
        let first = tally.fewest(replicas.iter().copied());
        let unasked = replicas.iter().copied().filter(|host| !first.contains(host)).collect();
        (Self { unasked, asked: first.clone(), answered: Hosts::new(), tally }, first)
    }

    /// Tracks the read repairs that are sent to the `stale` replicas. `tally` counts the replicas
    /// that are already up to date.
    ///
    /// A replica can be repaired without being read, so any of `unheard` can replace a stale one.
    pub(in crate::coord) fn of_repairs(stale: Hosts, unheard: Hosts, tally: Tally) -> Self {
        Self { unasked: unheard, asked: stale, answered: Hosts::new(), tally }
    }

    /// Returns the replicas that have neither responded nor failed. Those without a request come
    /// first, because the others are slow.
    pub(in crate::coord) fn unheard(&self) -> impl Iterator<Item = HostId> {
        self.unasked.iter().chain(&self.asked).copied()
    }

    /// Records a replica's response.
    pub(in crate::coord) fn on_answer(&mut self, from: HostId) {
        self.asked.retain(|host| *host != from);
        self.answered.push(from);
    }

    /// Discards the responses of replicas whose digests mismatch, and returns those to fetch the
    /// data from. That is all of them, or none if the other responses meet the level.
    pub(in crate::coord) fn on_different(&mut self, hosts: Hosts) -> Hosts {
        self.answered.retain(|host| !hosts.contains(host));
        if self.is_met() {
            self.unasked.extend(hosts);
            return Hosts::new();
        }
        self.asked.extend_from_slice(&hosts);
        hosts
    }

    /// Widens a read whose level is met but whose context is not covered. Returns the nodes to
    /// contact: all remaining replicas, and `others`.
    pub(super) fn on_lacking(&mut self, others: Hosts) -> Hosts {
        let mut hosts = std::mem::take(&mut self.unasked);
        hosts.extend(others);
        self.asked.extend_from_slice(&hosts);
        hosts
    }

    /// Records that a replica refused, failed or is unreachable. Returns its replacements.
    pub(in crate::coord) fn on_failed(&mut self, from: HostId) -> Hosts {
        self.asked.retain(|host| *host != from);
        // Outstanding requests are assumed to succeed, so only the shortfall is replaced.
        let mut hoped_for = self.counted();
        for host in &self.asked {
            hoped_for.acknowledge(*host);
        }
        from_fn(|| self.ask_one(&mut hoped_for)).collect()
    }

    /// Returns the targets of a speculative retry. That is one replica, or, if only one request is
    /// outstanding, as many as are needed to do without it.
    pub(in crate::coord) fn on_slow(&mut self) -> Hosts {
        let most = if self.asked.len() == 1 { usize::MAX } else { 1 };
        let mut hoped_for = self.counted();
        from_fn(|| self.ask_one(&mut hoped_for)).take(most).collect()
    }

    /// Whether the level is met.
    pub(in crate::coord) fn is_met(&self) -> bool {
        self.counted().is_met()
    }

    /// Whether a request is outstanding.
    pub(super) fn is_waiting(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Returns a timeout error with the current counts.
    pub(in crate::coord) fn timeout(&self) -> ReadError {
        ReadError::timeout(&self.counted())
    }

    /// Returns the initial tally, without the responses.
    pub(in crate::coord) fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Returns the tally of the responses so far.
    pub(in crate::coord) fn counted(&self) -> Tally {
        let mut tally = self.tally.clone();
        for host in &self.answered {
            tally.acknowledge(*host);
        }
        tally
    }

    /// Picks the best remaining replica that brings `hoped_for` closer to its level, and marks it
    /// as contacted.
    fn ask_one(&mut self, hoped_for: &mut Tally) -> Option<HostId> {
        let at = self.unasked.iter().position(|host| hoped_for.acknowledge(*host))?;
        let host = self.unasked.remove(at);
        self.asked.push(host);
        Some(host)
    }
}

#[cfg(test)]
mod tests {
    use ring::Strategy;
    use schema::testing::host;
    use types::Consistency;

    use super::*;

    fn hosts(numbers: &[u128]) -> Hosts {
        numbers.iter().copied().map(host).collect()
    }

    /// Nodes 1, 2 and 3 are in the coordinator's data center; 4, 5 and 6 are in another one.
    fn gather(level: Consistency) -> (ReplicaSelector, Hosts) {
        let factors = ["near", "far"].map(|name| (name.to_owned(), 3));
        let strategy = Strategy::NetworkTopology(factors.into_iter().collect());
        let datacenter = |number| if number <= 3 { "near" } else { "far" };
        let located = (1..=6).map(|number| (host(number), datacenter(number)));
        let tally = Tally::new(level, &strategy, "near", located);
        ReplicaSelector::begin(&hosts(&[1, 2, 3, 4, 5, 6]), tally)
    }

    #[test]
    fn a_failed_replica_is_replaced_within_its_data_center() {
        let (mut gather, first) = gather(Consistency::EachQuorum);
        assert_eq!(first, hosts(&[1, 2, 4, 5]));
        assert_eq!(gather.on_failed(host(5)), hosts(&[6]));
        assert_eq!(gather.on_failed(host(1)), hosts(&[3]));
        for number in [2, 3, 4, 6] {
            assert!(!gather.is_met());
            gather.on_answer(host(number));
        }
        assert!(gather.is_met());
    }

    #[test]
    fn a_replica_in_both_replica_sets_of_a_move_is_replaced_in_each() {
        let strategy = Strategy::Simple { replication_factor: 3 };
        let list = |numbers: [u128; 3]| numbers.map(|number| (host(number), "near"));
        let old = Tally::new(Consistency::Quorum, &strategy, "near", list([1, 2, 3]));
        let both = old.and(&strategy, "near", list([1, 2, 4]));
        for hangs in [false, true] {
            let (mut gather, first) = ReplicaSelector::begin(&hosts(&[1, 2, 3, 4]), both.clone());
            assert_eq!(first, hosts(&[1, 2]));
            gather.on_answer(host(1));
            let more = if hangs { gather.on_slow() } else { gather.on_failed(host(2)) };
            assert_eq!(more, hosts(&[3, 4]));
        }
    }

    #[test]
    fn a_replica_that_does_not_count_for_the_level_is_not_contacted() {
        let (mut gather, first) = gather(Consistency::LocalQuorum);
        assert_eq!(first, hosts(&[1, 2]));
        assert_eq!(gather.on_slow(), hosts(&[3]));
        assert_eq!(gather.on_failed(host(1)), hosts(&[]), "the third was already contacted");
        assert_eq!(gather.on_failed(host(2)), hosts(&[]));
        gather.on_answer(host(3));
        assert!(!gather.is_met());
    }

    #[test]
    fn a_digest_mismatch_fetches_the_data_only_if_the_level_needs_it() {
        let (mut gather, _) = gather(Consistency::LocalQuorum);
        gather.on_answer(host(1));
        gather.on_answer(host(2));
        assert_eq!(gather.on_different(hosts(&[2])), hosts(&[2]));
        assert!(!gather.is_met());
        assert_eq!(gather.on_failed(host(2)), hosts(&[3]));
        gather.on_answer(host(3));
        assert!(gather.is_met());
        gather.on_answer(host(2));
        assert!(gather.on_different(hosts(&[2])).is_empty(), "two other replicas have responded");
        assert!(gather.is_met() && !gather.is_waiting());
    }

    #[test]
    fn all_nodes_are_contacted_if_the_context_is_not_covered() {
        let (mut gather, _) = gather(Consistency::LocalQuorum);
        gather.on_answer(host(1));
        gather.on_answer(host(2));
        assert_eq!(gather.on_lacking(hosts(&[7])), hosts(&[3, 4, 5, 6, 7]));
        assert!(gather.is_met() && gather.is_waiting());
        assert!(gather.on_lacking(Hosts::new()).is_empty());
    }

    #[test]
    fn a_speculative_retry_goes_to_a_replica_that_helps_to_meet_the_level() {
        let (mut gather, _) = gather(Consistency::EachQuorum);
        gather.on_answer(host(1));
        gather.on_answer(host(2));
        assert_eq!(gather.on_slow(), hosts(&[6]));
    }
}
