//! The cluster metadata: the register's value, which every node caches and sends to its peers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use ring::register::{Acceptors, ChangeId, Changes, RegisterValue};
use ring::{HostId, Node, StoreId};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::access::Access;
use super::change::ChangeDeclined;
use super::change_log::ChangeLogs;
use super::decision_groups::DecisionGroups;
use super::layout::{Layout, Leaving, PartitionState};
use super::replacement::Replacements;
use super::tables::Schema;
use super::wait::Waits;

/// A node that has registered with the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The node's permanent id.
    pub host: HostId,
    /// The id of the node's current store.
    pub store: StoreId,
    /// The address for internode connections.
    pub internode: SocketAddr,
    /// The address for CQL clients.
    pub cql: SocketAddr,
    /// The node's data center.
    pub datacenter: String,
    /// The node's rack.
    pub rack: String,
}

impl Member {
    /// Converts the member to the `ring` crate's node type.
    pub fn node(&self) -> Node {
        Node { host: self.host, datacenter: self.datacenter.clone(), rack: self.rack.clone() }
    }
}

/// A MAC key that authenticates causal contexts and paging states.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The key id, which is included in everything that the key signs.
    pub id: u8,
    /// The key material.
    pub key: [u8; 32],
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secret").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The current secret and, during a key rotation, the previous one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Secrets {
    /// Used to sign and to verify.
    pub current: Secret,
    /// Used only to verify.
    pub previous: Option<Secret>,
}

/// All state that the nodes agree on, versioned by one metadata epoch.
///
/// The fields are the stored format. The first four must stay first, for
/// [`EncodedMetadata`](crate::EncodedMetadata).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
// This derives plain functions instead of the traits, which `stored` implements around them.
#[serde(remote = "Self")]
pub struct ClusterMetadata {
    /// Generated when the cluster is formed. The internode handshake compares it.
    pub cluster_id: Uuid,
    /// The cluster name from the configuration.
    pub name: String,
    /// The metadata epoch. Each change increments it.
    pub epoch: u64,
    /// The stores that vote on the next value.
    pub acceptors: Acceptors,
    /// The number of equal-sized ring partitions.
    pub partitions: u32,
    /// The replication factor that the ring is balanced for.
    pub claim_spread: u32,
    /// How many members must own ring partitions before a keyspace can be created.
    pub nodes_min: u32,
    /// The registered nodes, sorted by host id.
    pub members: Vec<Member>,
    /// The ownership layouts, oldest first; the last is the goal. Never empty, because the first
    /// value already has a member.
    pub layouts: Vec<Layout>,
    /// For each ring partition, the layouts that it uses.
    pub partition_states: Vec<PartitionState>,
    /// The weights of members whose weight is not the default.
    pub weights: BTreeMap<HostId, u16>,
    /// Members that are being decommissioned or are lost.
    pub leaving: BTreeMap<HostId, Leaving>,
    /// Keyspaces and tables. Clones of the metadata share them.
    pub schema: Arc<Schema>,
    /// The keys that authenticate causal contexts and paging states.
    pub secrets: Secrets,
    /// Roles, grants, and how far the cluster is secured. Clones of the metadata share them.
    pub access: Arc<Access>,
    /// The tables that have a change stream, and the stores whose logs have ended.
    pub change_logs: ChangeLogs,
    /// The tables that are purged sooner than `gc.age`.
    pub waits: Waits,
    /// The members' names, and the new members that replace others.
    pub replacements: Replacements,
    /// The ids of the most recent changes.
    pub changes: Changes,
    /// The keyspaces that have run a transaction.
    pub decision_groups: DecisionGroups,
    /// Whether all members have run this release, so that the cluster may use everything that is
    /// new in it. No node can then go back. The format's version byte stores this.
    #[serde(skip)]
    pub is_upgraded: bool,
}

impl RegisterValue for ClusterMetadata {
    type Reject = ChangeDeclined;

    fn acceptors(&self) -> &Acceptors {
        &self.acceptors
    }

    fn epoch(&self) -> u64 {
        self.epoch
    }

    fn remembers(&self, change: ChangeId) -> bool {
        self.changes.epoch_of(change).is_some()
    }
}

impl ClusterMetadata {
    /// Returns the schema for modification. It is copied first if another value shares it.
    pub fn schema_mut(&mut self) -> &mut Schema {
        Arc::make_mut(&mut self.schema)
    }

    /// The member with this host id.
    pub fn member(&self, host: HostId) -> Option<&Member> {
        self.members.iter().find(|member| member.host == host)
    }

    /// Returns the peers that `me` reports to drivers: the other members that own ring partitions,
    /// sorted by host id.
    ///
    /// A member without ring partitions has no tokens, and drivers treat such a peer as invalid.
    /// During moves the owners are those of the oldest layout, so drivers learn of each layout
    /// once, when its moves have finished. Drivers identify nodes by address, so a lost member is
    /// omitted if another owner, or `me`, has taken over its address.
    pub fn peers_of(&self, me: HostId) -> impl Iterator<Item = &Member> {
        let is_replaced = move |old: &Member| {
            let is_known = |new: &Member| new.host == me || self.owns_partitions(new.host);
            let is_there = |new: &Member| new.cql == old.cql && !self.is_lost(new.host);
            self.is_lost(old.host) && self.members.iter().any(|new| is_there(new) && is_known(new))
        };
        let is_peer = move |member: &&Member| {
            member.host != me && self.owns_partitions(member.host) && !is_replaced(member)
        };
        self.members.iter().filter(is_peer)
    }

    /// Returns whether a node owns at least one ring partition in the oldest layout.
    pub fn owns_partitions(&self, host: HostId) -> bool {
        self.layouts[0].names(host)
    }

    /// Returns how many ring partitions a node owns in the oldest layout.
    pub fn owned_by(&self, host: HostId) -> usize {
        self.layouts[0].owned_by(host)
    }

    /// Returns a copy without keys and password hashes, for recipients that are not members.
    #[must_use]
    pub fn without_secrets(&self) -> Self {
        let current = Secret { id: 0, key: [0; 32] };
        let access = Arc::new(self.access.without_hashes());
        Self { secrets: Secrets { current, previous: None }, access, ..self.clone() }
    }

    /// Returns whether any replica set has changed since the metadata epoch `epoch`. If so, a
    /// former replica may have deleted its rows.
    pub fn has_moved_since(&self, epoch: u64) -> bool {
        self.partition_states.iter().any(|state| state.since > epoch)
    }

    /// Returns whether a layout skips owners for some keyspace.
    pub fn skips_owners(&self) -> bool {
        self.layouts.iter().any(|layout| !layout.skipped.is_empty())
    }

    /// Returns whether the upgrade may finish if the nodes with these stores run this release.
    /// Every member and every acceptor must be among them. A lost member may never respond again,
    /// so it need not be.
    pub fn may_finish_upgrade(&self, upgraded: &[StoreId]) -> bool {
        let is_lost = |store: StoreId| {
            self.members.iter().any(|member| member.store == store && self.is_lost(member.host))
        };
        let members = self.members.iter().map(|member| member.store);
        let mut stores = members.chain(self.acceptors.now().as_slice().iter().copied());
        stores.all(|store| upgraded.contains(&store) || is_lost(store))
    }

    /// Returns how many members own ring partitions.
    pub fn owner_count(&self) -> usize {
        self.members.iter().filter(|member| self.owns_partitions(member.host)).count()
    }

    /// Returns whether enough members own ring partitions for the cluster to serve requests.
    pub fn is_formed(&self) -> bool {
        self.owner_count() >= self.nodes_min as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MetadataChange;
    use crate::testing::{after, before_upgrade, formed, founded, host, member};

    #[test]
    fn the_upgrade_finishes_only_with_every_acceptor_and_every_member_that_is_not_lost() {
        let finishes = |value: &ClusterMetadata, numbers: &[u8]| {
            let upgraded = numbers.iter().map(|number| member(*number).store).collect();
            let next = MetadataChange::FinishUpgrade { upgraded }.apply(value, ChangeId(1));
            next.is_ok_and(|next| next.is_upgraded)
        };
        let forming = before_upgrade(founded(1));
        assert!(!finishes(&forming, &[1]), "two acceptors have not registered yet");
        let mut value = after(before_upgrade(formed()), &[MetadataChange::Join(member(4))]);
        assert!(finishes(&value, &[1, 2, 3, 4]));
        assert!(!finishes(&value, &[1, 2, 3]), "a member has joined since the check");
        assert!(!finishes(&value, &[1, 2, 4]));
        value.leaving.insert(host(3), Leaving::Lost { accepts_loss: false });
        assert!(finishes(&value, &[1, 2, 4]));
    }

    #[test]
    fn a_lost_node_whose_address_is_reused_is_hidden_from_drivers() {
        let new = Member { cql: member(3).cql, ..member(4) };
        let mut value = after(formed(), &[MetadataChange::Join(new)]);
        value.leaving.insert(host(3), Leaving::Lost { accepts_loss: false });
        let peers = |me| value.peers_of(host(me)).map(|peer| peer.host).collect::<Vec<_>>();
        assert!(value.owns_partitions(host(3)));
        assert_eq!(peers(1), [2, 4].map(host));
        assert_eq!(peers(4), [1, 2].map(host));
    }
}
