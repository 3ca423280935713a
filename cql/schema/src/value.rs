//! The value of the register: stored in every node's cache and sent between nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ring::register::{Acceptors, ChangeId, Changes, RegisterValue};
use ring::{HostId, Node, StoreId};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::change::Declined;
use super::layout::{Layout, Leaving, Place};
use super::tables::Schema;

/// A node that has registered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// Its permanent name.
    pub host: HostId,
    /// The store it writes to now.
    pub store: StoreId,
    /// Where other nodes reach it.
    pub internode: SocketAddr,
    /// Where clients reach it.
    pub cql: SocketAddr,
    /// Its data center.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
}

impl Member {
    /// The member as the ring sees it.
    pub fn node(&self) -> Node {
        Node { host: self.host, datacenter: self.datacenter.clone(), rack: self.rack.clone() }
    }
}

/// A key for the authenticity of contexts and paging states.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Secret {
    /// Which key it is; written into what it seals.
    pub id: u8,
    /// The key itself.
    pub key: [u8; 32],
}

/// The secret in use and, through a rotation, the one before it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Secrets {
    /// Seals and opens.
    pub current: Secret,
    /// Opens only.
    pub previous: Option<Secret>,
}

/// Everything the nodes agree on, under one epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterMetadata {
    /// Minted at formation; what a handshake compares.
    pub cluster_id: Uuid,
    /// The name from the configuration.
    pub name: String,
    /// Raised by one with each change.
    pub epoch: u64,
    /// The stores that agree on the next value.
    pub acceptors: Acceptors,
    /// How many equal partitions the ring is cut into.
    pub partitions: u32,
    /// How many partitions in a row have different owners.
    pub claim_spread: u32,
    /// How many members must own partitions before the first keyspace.
    pub nodes_min: u32,
    /// The nodes that have registered, by host id.
    pub members: Vec<Member>,
    /// Who owns what, oldest plan first: never empty, for the first value has a member. The last is the goal.
    pub layouts: Vec<Layout>,
    /// Which layouts hold each partition.
    pub places: Vec<Place>,
    /// How much members own beside others, where that is not the usual share.
    pub weights: BTreeMap<HostId, u16>,
    /// Members that are to go.
    pub leaving: BTreeMap<HostId, Leaving>,
    /// Keyspaces and tables.
    pub schema: Schema,
    /// What seals contexts and paging states.
    pub secrets: Secrets,
    /// The names of the last changes.
    pub changes: Changes,
}

impl RegisterValue for ClusterMetadata {
    type Reject = Declined;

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
    /// The member with this host id.
    pub fn member(&self, host: HostId) -> Option<&Member> {
        self.members.iter().find(|member| member.host == host)
    }

    /// The other members that own partitions, in the order of their host ids: those that drivers are
    /// told of. One without any has no tokens, and drivers take a peer without tokens for a broken
    /// one. While partitions move these are the owners of the oldest plan, so that drivers hear of each plan
    /// once, when it is carried out. Drivers know a node by its address: a lost one is left out where another
    /// owner, or the node that they ask, has taken that.
    pub fn peers_of(&self, me: HostId) -> impl Iterator<Item = &Member> {
        let is_replaced = move |old: &Member| {
            let is_told = |new: &Member| new.host == me || self.owns_partitions(new.host);
            let is_there = |new: &Member| new.cql == old.cql && !self.is_lost(new.host);
            self.is_lost(old.host) && self.members.iter().any(|new| is_there(new) && is_told(new))
        };
        let is_peer = move |member: &&Member| {
            member.host != me && self.owns_partitions(member.host) && !is_replaced(member)
        };
        self.members.iter().filter(is_peer)
    }

    /// Whether a node owns at least one partition.
    pub fn owns_partitions(&self, host: HostId) -> bool {
        self.layouts[0].names(host)
    }

    /// How many partitions a node owns.
    pub fn owned_by(&self, host: HostId) -> usize {
        self.layouts[0].owned_by(host)
    }

    /// The same without what seals contexts, for those who are no members.
    #[must_use]
    pub fn without_secrets(&self) -> Self {
        let current = Secret { id: 0, key: [0; 32] };
        Self { secrets: Secrets { current, previous: None }, ..self.clone() }
    }

    /// Whether the lists of replicas of some partition have changed since an epoch: who is not in them any more
    /// may have dropped its rows.
    pub fn has_moved_since(&self, epoch: u64) -> bool {
        self.places.iter().any(|place| place.since > epoch)
    }

    /// How many members own partitions.
    pub fn owner_count(&self) -> usize {
        self.members.iter().filter(|member| self.owns_partitions(member.host)).count()
    }

    /// Whether enough members own partitions for the cluster to serve.
    pub fn is_formed(&self) -> bool {
        self.owner_count() >= self.nodes_min as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MetadataChange;
    use crate::testing::{after, formed, host, member};

    #[test]
    fn drivers_are_not_told_of_a_lost_node_whose_address_another_one_has() {
        let new = Member { cql: member(3).cql, ..member(4) };
        let mut value = after(formed(), &[MetadataChange::Join(new)]);
        value.leaving.insert(host(3), Leaving::Lost { accepts_loss: false });
        let peers = |me| value.peers_of(host(me)).map(|peer| peer.host).collect::<Vec<_>>();
        assert!(value.owns_partitions(host(3)));
        assert_eq!(peers(1), [2, 4].map(host));
        assert_eq!(peers(4), [1, 2].map(host));
    }
}
