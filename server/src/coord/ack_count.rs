//! Counts how many replicas and how many stand-ins have responded to a read or write.
//!
//! A write that needed stand-ins (sloppy quorum) is durable on as many nodes as its level requires.
//! But a later quorum may not overlap with those nodes, so the client gets a warning.

use std::collections::BTreeSet;

use ring::{HostId, StandIn, Tally};
use schema::Snapshot;
use serde::{Deserialize, Serialize};

/// The responses that had arrived when the client was answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AckCount {
    /// The number of replicas that responded.
    pub replicas: u32,
    /// The number of stand-ins that responded. It is 0 if the replicas alone met the level.
    pub stand_ins: u32,
}

/// The names of the stand-ins to which a request was sent, each with the replica that it replaced.
/// It is empty, and allocates nothing, unless the request needed a stand-in.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StandInNames(BTreeSet<(String, String)>);

impl StandInNames {
    /// Names the stand-ins of a replica plan, if `ack_count` includes any.
    pub(super) fn of(ack_count: AckCount, stand_ins: &[StandIn], snapshot: &Snapshot) -> Self {
        if ack_count.stand_ins == 0 {
            return Self::default();
        }
        let names = |stand_in: &StandIn| {
            (snapshot.node_name(stand_in.host), snapshot.node_name(stand_in.absent))
        };
        Self(stand_ins.iter().map(names).collect())
    }

    /// Adds the stand-ins of another part of the same request.
    pub fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Formats the names as the end of a warning.
    fn suffix(&self) -> String {
        const PAIRS_MAX: usize = 10;
        let pair = |(at, (host, absent)): (usize, &(String, String))| match at {
            0 => format!(": {host} stands in for {absent}"),
            PAIRS_MAX => format!(" and {} more", self.0.len() - PAIRS_MAX),
            _ => format!(", {host} for {absent}"),
        };
        self.0.iter().take(PAIRS_MAX + 1).enumerate().map(pair).collect()
    }
}

impl AckCount {
    /// Counts the `answered` hosts, each paired with whether it is a stand-in. `tally` must be
    /// empty.
    pub(super) fn of(tally: &Tally, answered: impl IntoIterator<Item = (HostId, bool)>) -> Self {
        let mut strict = tally.clone();
        let mut ack_count = Self::default();
        for (host, stands_in) in answered {
            if stands_in {
                ack_count.stand_ins += 1;
            } else {
                ack_count.replicas += 1;
                strict.acknowledge(host);
            }
        }
        if strict.is_met() {
            ack_count.stand_ins = 0;
        }
        ack_count
    }

    /// Returns the count with more stand-ins, for a result that depends on both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        if other.stand_ins > self.stand_ins { other } else { self }
    }

    /// Returns a warning for the client if stand-ins were needed.
    pub fn warning(&self, names: &StandInNames) -> Option<String> {
        let counted = |count: u32, one: &str, many: &str| {
            format!("{count} {}", if count == 1 { one } else { many })
        };
        (self.stand_ins > 0).then(|| {
            let replicas = counted(self.replicas, "replica", "replicas");
            let stand_ins = counted(self.stand_ins, "stand-in", "stand-ins");
            format!("{replicas}, {stand_ins}{}", names.suffix())
        })
    }
}

#[cfg(test)]
mod tests {
    use ring::Strategy;
    use schema::testing::host;
    use types::Consistency;

    use super::*;

    fn ack_count(level: Consistency, answered: &[(u128, bool)]) -> AckCount {
        let strategy = Strategy::Simple { replication_factor: 3 };
        let tally = Tally::new(level, &strategy, "dc", (1..=5).map(|number| (host(number), "dc")));
        AckCount::of(&tally, answered.iter().map(|(number, stands_in)| (host(*number), *stands_in)))
    }

    #[test]
    fn a_client_is_warned_if_stand_ins_were_needed() {
        let answered = [(1, false), (2, false), (4, true)];
        let unnamed = StandInNames::default();
        let warning = |level, answered: &[_]| ack_count(level, answered).warning(&unnamed);
        assert_eq!(warning(Consistency::Quorum, &answered), None);
        let warned = warning(Consistency::Three, &answered);
        assert_eq!(warned.as_deref(), Some("2 replicas, 1 stand-in"));
        let warned = warning(Consistency::Two, &[(1, false), (4, true), (5, true)]);
        assert_eq!(warned.as_deref(), Some("1 replica, 2 stand-ins"));
        assert_eq!(warning(Consistency::Any, &[(4, true)]).unwrap(), "0 replicas, 1 stand-in");
    }

    #[test]
    fn the_warning_names_a_bounded_number_of_stand_ins() {
        let suffix = |pairs| {
            StandInNames(
                ('a'..='z').take(pairs).map(|letter| (letter.into(), "x".into())).collect(),
            )
            .suffix()
        };
        assert_eq!(suffix(2), ": a stands in for x, b for x");
        assert!(suffix(26).ends_with(", j for x and 16 more"));
    }
}
