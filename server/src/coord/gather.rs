//! Whom a read asks, and when it has heard enough.
//!
//! As many replicas as the level needs are asked at first; for each that fails, and once when they
//! are slow, one more that the level can use: at `EACH_QUORUM` one of the data center that lacks
//! answers. While a partition moves it takes two to replace a replica that is in both lists.
//! Replicas that fail or are slow while they are repaired are replaced in the same way.
//! Callers: `read` for rows, and `drive` for ranges of a partition. Pure.

use std::iter::from_fn;

use ring::{HOSTS_INLINE, HostId, Tally};
use smallvec::SmallVec;

use super::error::ReadError;

/// Replicas, best first.
pub type Hosts = SmallVec<[HostId; HOSTS_INLINE]>;

/// The replicas of one read. Asks nobody itself.
#[derive(Debug)]
pub(super) struct Gather {
    /// Those that were not asked yet, best first.
    unasked: Hosts,
    /// Those that were asked and have neither answered nor failed.
    asked: Hosts,
    answered: Hosts,
    /// Counts replicas at the level of the read.
    tally: Tally,
}

impl Gather {
    /// A read from `replicas`, best first, at the level that `tally` counts for, and whom to ask.
    pub(super) fn begin(replicas: &[HostId], tally: Tally) -> (Self, Hosts) {
        let first = tally.fewest(replicas.iter().copied());
        let unasked = replicas.iter().copied().filter(|host| !first.contains(host)).collect();
        (Self { unasked, asked: first.clone(), answered: Hosts::new(), tally }, first)
    }

    /// The repairs of a read: the `stale` replicas are sent what it has found, and `tally` counts who has that
    /// already. A replica needs no reading before it is repaired, so any of `unheard` can replace one of them.
    pub(super) fn of_repairs(stale: Hosts, unheard: Hosts, tally: Tally) -> Self {
        Self { unasked: unheard, asked: stale, answered: Hosts::new(), tally }
    }

    /// Who has neither answered nor failed: those that were not asked first, for the others are slow.
    pub(super) fn unheard(&self) -> impl Iterator<Item = HostId> {
        self.unasked.iter().chain(&self.asked).copied()
    }

    /// A replica has answered.
    pub(super) fn on_answer(&mut self, from: HostId) {
        self.asked.retain(|host| *host != from);
        self.answered.push(from);
    }

    /// These have answered with digests that differ from what others have; whom to ask for more: all
    /// of them, or nobody where enough others have answered.
    pub(super) fn on_different(&mut self, hosts: Hosts) -> Hosts {
        self.answered.retain(|host| !hosts.contains(host));
        if self.is_met() {
            self.unasked.extend(hosts);
            return Hosts::new();
        }
        self.asked.extend_from_slice(&hosts);
        hosts
    }

    /// What the level asks for is not enough; whom to ask too: everyone, and `others`.
    pub(super) fn on_lacking(&mut self, others: Hosts) -> Hosts {
        let mut hosts = std::mem::take(&mut self.unasked);
        hosts.extend(others);
        self.asked.extend_from_slice(&hosts);
        hosts
    }

    /// A replica refused, failed or cannot be reached; whom to ask instead.
    pub(super) fn on_failed(&mut self, from: HostId) -> Hosts {
        self.asked.retain(|host| *host != from);
        let mut hoped_for = self.counted();
        for host in &self.asked {
            hoped_for.acknowledge(*host);
        }
        from_fn(|| self.ask_one(&mut hoped_for)).collect()
    }

    /// Those that were asked take long; whom to ask too: one, or all that it takes to do without the last one.
    pub(super) fn on_slow(&mut self) -> Hosts {
        let most = if self.asked.len() == 1 { usize::MAX } else { 1 };
        let mut hoped_for = self.counted();
        from_fn(|| self.ask_one(&mut hoped_for)).take(most).collect()
    }

    /// Whether the level is met.
    pub(super) fn is_met(&self) -> bool {
        self.counted().is_met()
    }

    /// Whether someone who was asked may still answer.
    pub(super) fn is_waiting(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Too few have answered.
    pub(super) fn timeout(&self) -> ReadError {
        ReadError::timeout(&self.counted())
    }

    /// The tally of the read, of which nobody has answered yet.
    pub(super) fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Counts who has answered.
    pub(super) fn counted(&self) -> Tally {
        let mut tally = self.tally.clone();
        for host in &self.answered {
            tally.acknowledge(*host);
        }
        tally
    }

    /// Asks the best one whose answer would bring a tally of `hoped_for` nearer to its level.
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
    use types::Consistency;
    use uuid::Uuid;

    use super::*;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    fn hosts(numbers: &[u128]) -> Hosts {
        numbers.iter().copied().map(host).collect()
    }

    /// 1, 2 and 3 are in the data center of the coordinator, 4, 5 and 6 in another one.
    fn gather(level: Consistency) -> (Gather, Hosts) {
        let factors = ["near", "far"].map(|name| (name.to_owned(), 3));
        let strategy = Strategy::NetworkTopology(factors.into_iter().collect());
        let datacenter = |number| if number <= 3 { "near" } else { "far" };
        let located = (1..=6).map(|number| (host(number), datacenter(number)));
        let tally = Tally::new(level, &strategy, "near", located);
        Gather::begin(&hosts(&[1, 2, 3, 4, 5, 6]), tally)
    }

    #[test]
    fn who_fails_is_replaced_by_one_of_its_data_center() {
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
    fn who_is_in_both_lists_of_a_move_is_replaced_in_each() {
        let strategy = Strategy::Simple { replication_factor: 3 };
        let list = |numbers: [u128; 3]| numbers.map(|number| (host(number), "near"));
        let old = Tally::new(Consistency::Quorum, &strategy, "near", list([1, 2, 3]));
        let both = old.and(&strategy, "near", list([1, 2, 4]));
        for hangs in [false, true] {
            let (mut gather, first) = Gather::begin(&hosts(&[1, 2, 3, 4]), both.clone());
            assert_eq!(first, hosts(&[1, 2]));
            gather.on_answer(host(1));
            let more = if hangs { gather.on_slow() } else { gather.on_failed(host(2)) };
            assert_eq!(more, hosts(&[3, 4]));
        }
    }

    #[test]
    fn who_cannot_count_is_not_asked() {
        let (mut gather, first) = gather(Consistency::LocalQuorum);
        assert_eq!(first, hosts(&[1, 2]));
        assert_eq!(gather.on_slow(), hosts(&[3]));
        assert_eq!(gather.on_failed(host(1)), hosts(&[]), "the third was asked already");
        assert_eq!(gather.on_failed(host(2)), hosts(&[]));
        gather.on_answer(host(3));
        assert!(!gather.is_met());
    }

    #[test]
    fn who_differs_is_asked_for_more_where_it_is_needed() {
        let (mut gather, _) = gather(Consistency::LocalQuorum);
        gather.on_answer(host(1));
        gather.on_answer(host(2));
        assert_eq!(gather.on_different(hosts(&[2])), hosts(&[2]));
        assert!(!gather.is_met());
        assert_eq!(gather.on_failed(host(2)), hosts(&[3]));
        gather.on_answer(host(3));
        assert!(gather.is_met());
        gather.on_answer(host(2));
        assert!(gather.on_different(hosts(&[2])).is_empty(), "two others have answered");
        assert!(gather.is_met() && !gather.is_waiting());
    }

    #[test]
    fn where_the_level_is_not_enough_everyone_is_asked() {
        let (mut gather, _) = gather(Consistency::LocalQuorum);
        gather.on_answer(host(1));
        gather.on_answer(host(2));
        assert_eq!(gather.on_lacking(hosts(&[7])), hosts(&[3, 4, 5, 6, 7]));
        assert!(gather.is_met() && gather.is_waiting());
        assert!(gather.on_lacking(Hosts::new()).is_empty());
    }

    #[test]
    fn when_they_are_slow_one_is_asked_that_brings_the_level_nearer() {
        let (mut gather, _) = gather(Consistency::EachQuorum);
        gather.on_answer(host(1));
        gather.on_answer(host(2));
        assert_eq!(gather.on_slow(), hosts(&[6]));
    }
}
