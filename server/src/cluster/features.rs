//! Feature negotiation for rolling upgrades.
//!
//! A node closes the connection on a message that it does not know, and cannot start with metadata
//! that it cannot read. So each node announces its features by gossip, and code that would send or
//! store something new first calls [`Cluster::require`].
//!
//! To add a feature, add a variant to [`Feature`] with a new gossip key.

use std::fmt;
use std::net::SocketAddr;

use ring::HostId;
use schema::Member;

use super::{Cluster, TRACKED_MAX};

/// Something that earlier releases cannot read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Metadata format 4: moving ring partitions, user-defined types, static columns and more.
    MetadataV4,
    /// Storing the batch log of other nodes.
    BatchLog,
    /// Taking a backup in steps, which keeps logged batches whole.
    BackupSteps,
    /// Dropping expired values, purging cells, and the refusal of a row that is too large to send.
    DeadCells,
    /// Votes and metadata fetches that are compressed against an earlier value.
    MetadataDelta,
    /// Pages that omit the rows which range tombstones shadow.
    SeekRange,
    /// A forwarded INSERT whose unset values keep their columns.
    Upsert,
    /// Prepared statement ids that ignore the session's keyspace if all names are qualified.
    QualifiedIds,
    /// Listing, deleting and exporting the files of backups.
    BackupFiles,
    /// Metadata format 5, with roles, and the request for a node's security report.
    Security,
    /// The reports that cluster-wide views are made of.
    Reports,
    /// Metadata format 6, with merge tables and counters, and the writes to such tables.
    MergeTables,
    /// Conditional statements and SERIAL reads.
    Conditions,
    /// Metadata format 7, with secondary indexes.
    Indexes,
    /// Anti-entropy by journals and pieces, and the purges and bulk loads that came with it.
    Journal,
    /// The connection for large rows, and reads with a memory limit.
    LargeRows,
    /// Conditional statements that reach their proposer through another node.
    ConditionalRelay,
    /// Order records in merge tables, and the announcements of range deletes.
    ClientOrder,
    /// Proposing the changes that end sessions, or that depend on a session's password.
    Sessions,
    /// Forwarded increments that skip the check of the counter's range.
    UncheckedAdd,
    /// Metadata format 8, with the identities of client certificates.
    Identities,
    /// Metadata format 10, with the permission BACKUP.
    BackupPermission,
    /// Metadata format 9, with change logs, and the requests of the change stream.
    ChangeLogs,
    /// Uploading backups to an object store, and recording the time of the last backup.
    BackupUploads,
    /// Counting and filtering the rows of a page on a replica.
    Pushdown,
    /// Contexts and forwarded writes that spare the siblings which a read did not return.
    SparedDots,
    /// Origins with the estimate of the client's clock.
    ClientClocks,
    /// Reading the static row and several slices of a CQL partition in one request.
    Slices,
}

/// The features of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Features(u64);

/// A feature was refused because some members may not support it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct UnsupportedFeature {
    /// The feature.
    pub feature: Feature,
    /// The internode addresses of the members that run an earlier release.
    pub outdated: Vec<SocketAddr>,
    /// The members that have been down since this node started, so that their release is unknown.
    pub unknown: Vec<SocketAddr>,
}

impl Feature {
    /// The features of this release.
    pub const ALL: [Self; 28] = [
        Self::MetadataV4,
        Self::BatchLog,
        Self::BackupSteps,
        Self::DeadCells,
        Self::MetadataDelta,
        Self::SeekRange,
        Self::Upsert,
        Self::QualifiedIds,
        Self::BackupFiles,
        Self::Security,
        Self::Reports,
        Self::MergeTables,
        Self::Conditions,
        Self::Indexes,
        Self::Journal,
        Self::LargeRows,
        Self::ConditionalRelay,
        Self::ClientOrder,
        Self::Sessions,
        Self::UncheckedAdd,
        Self::Identities,
        Self::BackupPermission,
        Self::ChangeLogs,
        Self::BackupUploads,
        Self::Pushdown,
        Self::SparedDots,
        Self::ClientClocks,
        Self::Slices,
    ];

    /// The gossip key and value that announce the feature. Released nodes read them, so they must
    /// never change. The key `summary` was used by a release, and must not be announced again.
    pub fn gossip_entry(self) -> (&'static str, &'static str) {
        match self {
            Self::MetadataV4 => ("format", "4"),
            Self::BatchLog => ("batches", "kept"),
            Self::BackupSteps => ("backup", "steps"),
            Self::DeadCells => ("cells", "purged"),
            Self::MetadataDelta => ("delta", "zstd"),
            Self::SeekRange => ("ranges", "seek"),
            Self::Upsert => ("upsert", "1"),
            Self::QualifiedIds => ("ids", "qualified"),
            Self::BackupFiles => ("backup_files", "1"),
            Self::Security => ("security", "1"),
            Self::Reports => ("reports", "1"),
            Self::MergeTables => ("merge", "1"),
            Self::Conditions => ("paxos", "1"),
            Self::Indexes => ("indexes", "1"),
            Self::Journal => ("journal", "1"),
            Self::LargeRows => ("large", "1"),
            Self::ConditionalRelay => ("paxos_relay", "1"),
            Self::ClientOrder => ("order", "1"),
            Self::Sessions => ("sessions", "1"),
            Self::UncheckedAdd => ("unchecked_add", "1"),
            Self::Identities => ("identities", "1"),
            Self::BackupPermission => ("backup_grant", "1"),
            Self::ChangeLogs => ("changes", "1"),
            Self::BackupUploads => ("uploads", "1"),
            Self::Pushdown => ("pushdown", "1"),
            Self::SparedDots => ("spared", "1"),
            Self::ClientClocks => ("client_clocks", "1"),
            Self::Slices => ("slices", "1"),
        }
    }

    /// What a user is trying to do.
    fn purpose(self) -> &'static str {
        match self {
            Self::MetadataV4 => "this change of the members or the schema",
            Self::BatchLog => "a LOGGED batch of several partitions",
            Self::BackupSteps => "a backup with whole logged batches",
            Self::DeadCells => "purging cells",
            Self::MetadataDelta => "sending only the changed part of the metadata",
            Self::SeekRange => "seeking past deleted ranges",
            Self::Upsert => "an INSERT with unset values",
            Self::QualifiedIds => "statement ids that do not depend on USE",
            Self::BackupFiles => "listing, deleting or exporting a backup",
            Self::Security => "securing the cluster",
            Self::Reports => "a view of the whole cluster",
            Self::MergeTables => "a merge table or a counter",
            Self::Conditions => "a conditional statement",
            Self::Indexes => "an index",
            Self::Journal => "comparing only recent writes",
            Self::LargeRows => "a read with a memory limit",
            Self::ConditionalRelay => "relaying a conditional statement",
            Self::ClientOrder => "ordering the writes of one client",
            Self::Sessions => "ending sessions",
            Self::UncheckedAdd => "an increment that reveals nothing",
            Self::Identities => "login by certificate",
            Self::BackupPermission => "the BACKUP permission",
            Self::ChangeLogs => "the change stream (cdc = true)",
            Self::BackupUploads => "a backup to an object store",
            Self::Pushdown => "filtering on a replica",
            Self::SparedDots => "the context of a partial read",
            Self::ClientClocks => "telling apart the clients at one address",
            Self::Slices => "reading several slices at once",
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

    /// Whether a node supports a feature. Returns `None` if its gossip has not arrived.
    pub fn supports(&self, host: HostId, feature: Feature) -> Option<bool> {
        let known = self.features.lock();
        (host == self.me).then_some(true).or_else(|| Some(known.get(&host)?.contains(feature)))
    }

    /// Checks that all `members` support a feature. Call [`Self::snapshot_with_liveness`] first, so
    /// that a node which has just started has received the gossip of the others.
    ///
    /// # Errors
    /// [`UnsupportedFeature`] names every member that does not, or whose release is unknown.
    pub fn require<'a>(
        &self,
        feature: Feature,
        members: impl IntoIterator<Item = &'a Member>,
    ) -> Result<(), UnsupportedFeature> {
        let (mut outdated, mut unknown) = (Vec::new(), Vec::new());
        for member in members {
            match self.supports(member.host, feature) {
                Some(true) => {}
                Some(false) => outdated.push(member.internode),
                None => unknown.push(member.internode),
            }
        }
        if outdated.is_empty() && unknown.is_empty() {
            return Ok(());
        }
        Err(UnsupportedFeature { feature, outdated, unknown })
    }
}

impl fmt::Display for UnsupportedFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let step = |what: &str, nodes: &[SocketAddr]| {
            let names: Vec<_> = nodes.iter().map(SocketAddr::to_string).collect();
            (!names.is_empty()).then(|| format!("{what} {}", names.join(", ")))
        };
        let steps = [step("upgrade", &self.outdated), step("start or remove", &self.unknown)];
        let steps: Vec<_> = steps.into_iter().flatten().collect();
        let purpose = self.feature.purpose();
        write!(f, "{purpose} needs a newer release on all nodes: {}", steps.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use schema::testing::member;

    use super::*;

    #[test]
    fn a_refusal_names_every_blocking_node_until_all_support_the_feature() {
        let members = [1, 2, 3, 4].map(member);
        let cluster = Cluster::new(members[0].host);
        let require = || cluster.require(Feature::BatchLog, &members).map_err(|it| it.to_string());
        cluster.note_features(members[1].host, Features::from_iter([]));
        cluster.note_features(members[2].host, Features::from_iter([Feature::MetadataV4]));
        let [_, second, third, fourth] = members.each_ref().map(|member| member.internode);
        let refusal = format!(
            "a LOGGED batch of several partitions needs a newer release on all nodes: upgrade \
             {second}, {third}; start or remove {fourth}"
        );
        assert_eq!(require(), Err(refusal));
        for member in &members[1..] {
            assert!(require().is_err());
            cluster.note_features(member.host, Features::from_iter(Feature::ALL));
        }
        assert_eq!(require(), Ok(()));
        cluster.note_features(members[1].host, Features::from_iter([]));
        assert!(require().is_err(), "a node was rolled back");
    }

    #[test]
    fn the_gossip_of_both_earlier_releases_is_understood() {
        assert_eq!(Features::from_gossip(|_| None), Features::from_iter([]));
        let second = Features::from_gossip(|key| match key {
            "format" => Some("4"),
            "batches" => Some("kept"),
            _ => None,
        });
        assert_eq!(second, Features::from_iter([Feature::MetadataV4, Feature::BatchLog]));
    }
}
