//! Feature negotiation for rolling upgrades.
//!
//! A node closes the connection on a message that it does not know, and cannot start with metadata
//! that it cannot read. So each node announces its features by gossip, and code that would send or
//! store something new first calls [`Cluster::supports`].
//!
//! To add a feature, add a variant to [`Feature`] with a new gossip key.

use ring::HostId;
use schema::{ClaimRule, ClusterMetadata, Member};

use super::{Cluster, TRACKED_MAX};

/// The gossip entries of the features that all supported releases have. 0.1.4 still checks them.
/// The key `summary` was used by a release, and must not be announced again.
const BASE_ENTRIES: [(&str, &str); 25] = [
    ("format", "4"),
    ("batches", "kept"),
    ("backup", "steps"),
    ("cells", "purged"),
    ("delta", "zstd"),
    ("ranges", "seek"),
    ("upsert", "1"),
    ("ids", "qualified"),
    ("backup_files", "1"),
    ("security", "1"),
    ("reports", "1"),
    ("merge", "1"),
    ("paxos", "1"),
    ("indexes", "1"),
    ("journal", "1"),
    ("large", "1"),
    ("paxos_relay", "1"),
    ("order", "1"),
    ("sessions", "1"),
    ("unchecked_add", "1"),
    ("identities", "1"),
    ("backup_grant", "1"),
    ("changes", "1"),
    ("uploads", "1"),
    ("pushdown", "1"),
];

/// Something that release 0.1.4 cannot read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Contexts and forwarded writes that spare the siblings which a read did not return.
    SparedDots,
    /// Origins with the estimate of the client's clock.
    ClientClocks,
    /// Reading the static rows and slices of several CQL partitions in one request.
    Slices,
    /// Descending in the Merkle tree of a piece.
    PieceTrees,
    /// Writes whose rows cross to another data center once.
    Relays,
    /// Places, their witnesses, and notaries of writer ids.
    Runs,
    /// Turns for the senders of missed rows.
    Turns,
    /// Uploads of backups that the node encrypts.
    EncryptedBackups,
    /// Confirming and purging stretches of dead rows as a whole.
    Stretches,
    /// Reading all rows of a write in one request, and only those that are newer.
    NewerRows,
    /// Metadata format 11: materialized views, their searches, and compact tables.
    Views,
    /// Purging an LWW table after its `gc_grace_seconds`.
    TableWaits,
    /// Skipping a run of dead rows by its digest.
    DeadRuns,
    /// Reading a peer's wall clock after the handshake.
    ClockProbes,
    /// The gossip about sick disks.
    SickDisks,
    /// The claim that balances replicas.
    ReplicaClaim,
    /// Metadata format 12: names, standbys, and any change of the acceptors.
    Replacements,
    /// Forwarded writes that the sender divides if they are refused for their size.
    DivisibleWrites,
}

/// The features of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Features(u64);

impl Feature {
    /// The features of this release.
    pub const ALL: [Self; 18] = [
        Self::SparedDots,
        Self::ClientClocks,
        Self::Slices,
        Self::PieceTrees,
        Self::Relays,
        Self::Runs,
        Self::Turns,
        Self::EncryptedBackups,
        Self::Stretches,
        Self::NewerRows,
        Self::Views,
        Self::TableWaits,
        Self::DeadRuns,
        Self::ClockProbes,
        Self::SickDisks,
        Self::ReplicaClaim,
        Self::Replacements,
        Self::DivisibleWrites,
    ];

    /// The gossip entries that this release announces.
    pub fn gossip_entries() -> impl Iterator<Item = (&'static str, &'static str)> {
        BASE_ENTRIES.into_iter().chain(Self::ALL.map(Self::gossip_entry))
    }

    /// The key and value that announce the feature. Released nodes read them, so they never change.
    fn gossip_entry(self) -> (&'static str, &'static str) {
        match self {
            Self::SparedDots => ("spared", "1"),
            Self::ClientClocks => ("client_clocks", "1"),
            Self::Slices => ("slices", "1"),
            Self::PieceTrees => ("trees", "1"),
            Self::Relays => ("relays", "1"),
            Self::Runs => ("runs", "1"),
            Self::Turns => ("turns", "1"),
            Self::EncryptedBackups => ("encrypted_backups", "1"),
            Self::Stretches => ("stretches", "1"),
            Self::NewerRows => ("newer_rows", "1"),
            Self::Views => ("views", "1"),
            Self::TableWaits => ("waits", "1"),
            Self::DeadRuns => ("dead_runs", "1"),
            Self::ClockProbes => ("clock_probes", "1"),
            Self::SickDisks => ("sick_disks", "1"),
            Self::ReplicaClaim => ("replica_claim", "1"),
            Self::Replacements => ("replacements", "1"),
            Self::DivisibleWrites => ("divisible", "1"),
        }
    }
}

impl Features {
    /// Reads the features from a node's gossip state.
    pub fn from_gossip<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Self {
        let is_announced = |feature: &Feature| {
            let (key, value) = feature.gossip_entry();
            value_of(key) == Some(value)
        };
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

    /// Returns the claim for the next change of members. An earlier release can read every ring,
    /// but would rearrange one that balances replicas when it plans a change.
    ///
    /// A member whose gossip has not arrived does not count. Otherwise one that is down or has just
    /// joined would cause that rearrangement in an upgraded cluster.
    pub fn claim_rule(&self, metadata: &ClusterMetadata) -> ClaimRule {
        let mut hosts = metadata.members.iter().map(|member| member.host);
        let is_old = |host| self.supports(host, Feature::ReplicaClaim) == Some(false);
        if hosts.any(|host| is_old(host) && !metadata.is_lost(host)) {
            ClaimRule::Partitions
        } else {
            ClaimRule::Replicas
        }
    }

    /// Returns a member that is not lost, and is not known to support a feature.
    pub fn member_without<'a>(
        &self,
        value: &'a ClusterMetadata,
        feature: Feature,
    ) -> Option<&'a Member> {
        let mut members = value.members.iter().filter(|member| !value.is_lost(member.host));
        members.find(|member| self.supports(member.host, feature) != Some(true))
    }

    /// Whether a node supports a feature. Returns `None` if its gossip has not arrived.
    pub fn supports(&self, host: HostId, feature: Feature) -> Option<bool> {
        let known = self.features.lock();
        (host == self.me).then_some(true).or_else(|| Some(known.get(&host)?.contains(feature)))
    }
}

#[cfg(test)]
mod tests {
    use schema::testing::{founded, member};

    use super::*;

    #[test]
    fn replicas_are_balanced_unless_a_member_runs_an_earlier_release() {
        let cluster = Cluster::new(member(2).host);
        assert_eq!(cluster.claim_rule(&founded(1)), ClaimRule::Replicas);
        cluster.note_features(member(1).host, [Feature::Views].into_iter().collect());
        assert_eq!(cluster.claim_rule(&founded(1)), ClaimRule::Partitions);
        cluster.note_features(member(1).host, Feature::ALL.into_iter().collect());
        assert_eq!(cluster.claim_rule(&founded(1)), ClaimRule::Replicas);
    }

    #[test]
    fn a_feature_is_supported_from_an_upgrade_until_a_downgrade() {
        let (cluster, peer) = (Cluster::new(member(1).host), member(2).host);
        assert_eq!(cluster.supports(peer, Feature::Slices), None);
        for (entries, is_supported) in [(25, false), (usize::MAX, true), (25, false)] {
            let find = |key: &str| Feature::gossip_entries().take(entries).find(|it| it.0 == key);
            cluster.note_features(peer, Features::from_gossip(|key| Some(find(key)?.1)));
            assert_eq!(
                Feature::ALL.map(|it| cluster.supports(peer, it)),
                [Some(is_supported); Feature::ALL.len()]
            );
        }
    }
}
