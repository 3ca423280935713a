//! Feature negotiation for rolling upgrades.
//!
//! A node closes the connection on a message that it does not know, and cannot start with metadata
//! that it cannot read. So each node announces its features by gossip, and code that would send or
//! store something new first calls [`Cluster::supports`].
//!
//! To add a feature, add a variant to [`Feature`] with a new gossip key.

use ring::HostId;

use super::{Cluster, TRACKED_MAX};

/// The keys of the features that all supported releases have. Release 0.1.6 still checks them.
const BASE_KEYS: [&str; 17] = [
    "spared",
    "client_clocks",
    "slices",
    "trees",
    "relays",
    "runs",
    "turns",
    "encrypted_backups",
    "stretches",
    "newer_rows",
    "views",
    "waits",
    "dead_runs",
    "clock_probes",
    "sick_disks",
    "replica_claim",
    "replacements",
];

/// The value of each announced key.
const ANNOUNCED: &str = "1";

/// Something that the previous release does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Forwarded writes that the sender divides if they are refused for their size.
    DivisibleWrites,
}

/// The features of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Features(u64);

impl Feature {
    /// The features of this release.
    pub const ALL: [Self; 1] = [Self::DivisibleWrites];

    /// The gossip entries that this release announces.
    pub fn gossip_entries() -> impl Iterator<Item = (&'static str, &'static str)> {
        let keys = BASE_KEYS.into_iter().chain(Self::ALL.map(Self::gossip_key));
        keys.map(|key| (key, ANNOUNCED))
    }

    /// The key that announces the feature. Released nodes read it, so it never changes.
    fn gossip_key(self) -> &'static str {
        match self {
            Self::DivisibleWrites => "divisible",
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
        let mut known = self.features.lock();
        if known.len() < TRACKED_MAX || known.contains_key(&host) {
            known.insert(host, features);
        }
    }

    /// Whether a node is known to support a feature. That takes until its gossip has arrived.
    pub fn supports(&self, host: HostId, feature: Feature) -> bool {
        host == self.me || self.features.lock().get(&host).is_some_and(|it| it.contains(feature))
    }
}

#[cfg(test)]
mod tests {
    use schema::testing::member;

    use super::*;

    #[test]
    fn a_feature_is_supported_from_an_upgrade_until_a_downgrade() {
        let cluster = Cluster::new(member(1).host);
        let peer = member(2).host;
        assert!(!cluster.supports(peer, Feature::DivisibleWrites));
        let old = BASE_KEYS.len();
        for (entries, is_supported) in [(old, false), (usize::MAX, true), (old, false)] {
            let find = |key: &str| Feature::gossip_entries().take(entries).find(|it| it.0 == key);
            cluster.note_features(peer, Features::from_gossip(|key| Some(find(key)?.1)));
            assert_eq!(cluster.supports(peer, Feature::DivisibleWrites), is_supported);
        }
    }
}
