//! Feature negotiation for rolling upgrades.
//!
//! A node closes the connection on a message that it does not know, and cannot start with metadata
//! that it cannot read. So each node announces its features by gossip, and code that would send or
//! store something new first calls [`Cluster::supports`].
//!
//! A release adds one variant to [`Feature`], which covers everything that is new in it.

use std::collections::BTreeMap;

use ring::HostId;
use schema::ClusterMetadata;

use super::{Cluster, TRACKED_MAX};

/// A key that the previous release checks before it forwards a divisible write.
const DIVISIBLE_KEY: &str = "divisible";

/// The value of each announced key.
const ANNOUNCED: &str = "1";

/// Something that the previous release does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Everything that release 0.1.8 adds.
    Release018,
}

/// The features of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Features(u64);

impl Feature {
    /// The features of this release.
    pub const ALL: [Self; 1] = [Self::Release018];

    /// The gossip entries that this release announces. The features come first, because a node
    /// is live as soon as its first entry has arrived.
    pub fn gossip_entries() -> impl Iterator<Item = (&'static str, &'static str)> {
        let keys = Self::ALL.map(Self::gossip_key).into_iter().chain([DIVISIBLE_KEY]);
        keys.map(|key| (key, ANNOUNCED))
    }

    /// The key that announces the feature. Released nodes read it, so it never changes.
    fn gossip_key(self) -> &'static str {
        match self {
            Self::Release018 => "0.1.8",
        }
    }
}

impl Features {
    /// Reads the features from a node's gossip state.
    pub fn from_gossip<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Self {
        let is_announced = |feature: &Feature| value_of(feature.gossip_key()) == Some(ANNOUNCED);
        Feature::ALL.into_iter().filter(is_announced).collect()
    }

    /// Whether the node has this feature.
    pub fn contains(self, feature: Feature) -> bool {
        self.0 & (1 << feature as u32) != 0
    }
}

impl FromIterator<Feature> for Features {
    fn from_iter<I: IntoIterator<Item = Feature>>(features: I) -> Self {
        Self(features.into_iter().fold(0, |bits, feature| bits | (1 << feature as u32)))
    }
}

impl Cluster {
    /// Records what a node has announced. This replaces what it announced before a restart.
    pub fn note_features(&self, host: HostId, features: Features) {
        if self.features.load().get(&host) == Some(&features) {
            return;
        }
        self.features.rcu(|known| {
            let others = known.iter().filter(|(other, _)| **other != host).take(TRACKED_MAX);
            let others = others.map(|(other, features)| (*other, *features));
            others.chain([(host, features)]).collect::<BTreeMap<_, _>>()
        });
    }

    /// Whether a node is known to support a feature. That takes until its gossip has arrived.
    pub fn supports(&self, host: HostId, feature: Feature) -> bool {
        host == self.me || self.features.load().get(&host).is_some_and(|it| it.contains(feature))
    }

    /// Whether the upgrade to this release is finished, so that no member runs the previous one.
    pub fn is_upgraded(&self) -> bool {
        self.snapshot().is_some_and(|now| self.all_support(&now.value, Feature::Release018))
    }

    /// Whether all members of `value` are known to support a feature. A lost member may never
    /// announce anything again, so it counts only if it is known to lack the feature.
    pub fn all_support(&self, value: &ClusterMetadata, feature: Feature) -> bool {
        let mut hosts = value.members.iter().map(|member| member.host);
        hosts.all(|host| value.is_lost(host) || self.supports(host, feature))
            && !self.any_member_lacks(feature)
    }

    /// Whether a member is known to lack a feature.
    ///
    /// A member that has been down since this node started does not count. Otherwise a restart
    /// during an outage would turn off a rule that all members have. So this must not decide what
    /// is stored.
    pub fn any_member_lacks(&self, feature: Feature) -> bool {
        let is_member = |host| self.snapshot().is_some_and(|now| now.member(host).is_some());
        let known = self.features.load();
        known.iter().any(|(host, features)| !features.contains(feature) && is_member(*host))
    }
}

#[cfg(test)]
mod tests {
    use schema::Snapshot;
    use schema::testing::member;

    use super::*;
    use crate::fixture::metadata_of;

    /// The key of the previous release that a node still announces.
    const PREVIOUS_KEYS: [&str; 1] = ["divisible"];

    /// Reads a gossip state that has these keys.
    fn announced(keys: &[&str]) -> Features {
        Features::from_gossip(|key| keys.contains(&key).then_some(ANNOUNCED))
    }

    #[test]
    fn a_node_announces_its_release_first_and_then_what_the_previous_release_checks() {
        let entries: Vec<_> = Feature::gossip_entries().collect();
        assert_eq!(entries, [("0.1.8", "1"), ("divisible", "1")]);
    }

    #[test]
    fn a_feature_is_supported_from_an_upgrade_until_a_downgrade() {
        let cluster = Cluster::new(member(1).host);
        cluster.install(Snapshot::new(metadata_of(&[member(1), member(2)], &[])).unwrap());
        let peer = member(2).host;
        let current: Vec<_> = Feature::gossip_entries().map(|(key, _)| key).collect();
        for feature in Feature::ALL {
            assert!(!cluster.supports(peer, feature) && !cluster.any_member_lacks(feature));
        }
        for (keys, is_supported) in
            [(&PREVIOUS_KEYS[..], false), (&current, true), (&PREVIOUS_KEYS, false)]
        {
            cluster.note_features(peer, announced(keys));
            for feature in Feature::ALL {
                assert_eq!(cluster.supports(peer, feature), is_supported);
                assert_eq!(cluster.any_member_lacks(feature), !is_supported);
            }
        }
    }

    #[test]
    fn only_a_lost_member_may_have_unknown_features() {
        let cluster = Cluster::new(member(1).host);
        let mut value = metadata_of(&[member(1), member(2)], &[]);
        cluster.install(Snapshot::new(value.clone()).unwrap());
        assert!(!cluster.all_support(&value, Feature::Release018));
        value.leaving.insert(member(2).host, schema::Leaving::Lost { accepts_loss: false });
        assert!(cluster.all_support(&value, Feature::Release018));
        cluster.note_features(member(2).host, announced(&PREVIOUS_KEYS));
        assert!(!cluster.all_support(&value, Feature::Release018));
    }

    #[test]
    fn a_node_that_is_no_member_does_not_count() {
        let cluster = Cluster::new(member(1).host);
        cluster.install(Snapshot::new(metadata_of(&[member(1)], &[])).unwrap());
        cluster.note_features(member(2).host, announced(&PREVIOUS_KEYS));
        assert!(!cluster.any_member_lacks(Feature::Release018));
    }
}
