//! Decides whether a node adopts a newer metadata value that a peer has sent.
//!
//! A higher version proves nothing by itself. A copy of a data directory gets one from a reform,
//! or from the votes of other copies.
//!
//! Invariant: without an operator's command, a registered store adopts no value that is known to
//! lack one of its changes, and no reform that is unconfirmed at the addresses which it knows.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use ring::register::{Lineage, RegisterValue};
use ring::{HostId, StoreId};
use schema::{ClusterMetadata, EpochState, KeyspaceEntry, Snapshot, Table};

use super::MetadataCache;
use super::acceptor::AcceptedGeneration;
use super::kept_tables::KeptTables;
use crate::cluster::{Objection, RefusedMetadata};
use crate::faults::plant;
use crate::peer::{Call, Class, PeerAnswer, PeerRequest, Target};
use crate::store::commit::CommitError;
use crate::store::records::dropped::ForgetDropped;

/// The timeout of each request for a confirmation.
const CONFIRM_WAIT: Duration = Duration::from_secs(1);

impl MetadataCache {
    /// Installs the refused value with this id, as an operator has asked.
    ///
    /// # Errors
    /// A message for the operator.
    pub async fn adopt(&self, id: &str) -> Result<(), String> {
        let refused = self.peers.cluster.refused_metadata().filter(|refused| refused.id() == id);
        let refused = refused.ok_or("this node has refused no metadata with that id")?;
        let known = self.peers.cluster.snapshot();
        if known.is_some_and(|known| has_table_clash(&known, &refused.value)) {
            return Err(format!("cannot adopt that metadata: {}", Objection::TableClash));
        }
        self.learn(refused.value.clone()).await.map_err(|error| error.to_string())?;
        if self.peers.cluster.version() < Some(refused.value.version()) {
            return Err("cannot adopt that metadata: this node's log says why".to_owned());
        }
        Ok(())
    }

    /// Returns whether this node may learn a chosen value that `from` has sent. Records a refusal.
    pub(super) async fn admits(&self, value: &ClusterMetadata, from: SocketAddr) -> bool {
        plant!(self.faults, AdoptAnyMetadata, return true);
        let cluster = &self.peers.cluster;
        let known = cluster.snapshot().filter(|known| known.value.version() < value.version());
        let Some(known) = known else { return true };
        if !cluster.contacts().contains(&from) && self.moves_running_member(value).await {
            return false;
        }
        let store = self.commits.store_identity().store;
        let Some(objection) = objection(&known, value, cluster.me(), store) else { return true };
        if objection == Objection::Unconfirmed && self.is_confirmed(value).await {
            return true;
        }
        if cluster.refused_metadata().is_none_or(|before| !before.covers(value.version())) {
            tracing::info!(%from, "refused newer cluster metadata: {objection}");
        }
        let at = self.peers.clock.now();
        cluster.note_refused_metadata(RefusedMetadata {
            value: value.clone(),
            from,
            objection,
            at,
        });
        false
    }

    /// Takes a new store id, which raises the fence, if `next` expects rows that this store may have
    /// deleted. A store that is not registered is behind its fence already.
    pub(super) async fn fence_if_rows_are_gone(
        &self,
        known: &Snapshot,
        next: &Snapshot,
    ) -> Result<(), CommitError> {
        let identity = self.commits.store_identity();
        let is_registered =
            known.member(identity.host).is_some_and(|it| it.store == identity.store);
        if is_registered && undoes_removal(known, next, identity.host) {
            let new = StoreId(self.random.next_u128());
            tracing::warn!(
                old = %identity.store, %new,
                "the reformed metadata has tables or ring partitions whose rows this node has \
                 deleted: it takes a new store id, and recovers them from the other replicas"
            );
            self.commits.renew(new).await?;
        }
        Ok(())
    }

    /// Gives up all dropped rows if `next` may undo their statements. The rows between two undone
    /// truncations would otherwise return with the next TRUNCATE.
    pub(super) async fn give_up_dropped_rows(
        &self,
        kept: &KeptTables,
        known: &Snapshot,
        next: &Snapshot,
    ) -> Result<(), CommitError> {
        plant!(self.faults, KeepAfterReform, return Ok(()));
        if !may_lack_changes(&known.value, &next.value) {
            return Ok(());
        }
        let forgotten = self.commits.commit(ForgetDropped::of_table(None)).await?;
        let deleted = forgotten.and_then(|_| kept.delete_revived(known, next));
        deleted.map_err(|source| CommitError::Failed { source })
    }

    /// Whether `value` registers a twin in place of its original. Copies of most seeds can choose
    /// such a value among themselves.
    async fn moves_running_member(&self, value: &ClusterMetadata) -> bool {
        let cluster = &self.peers.cluster;
        let ping = Call::ping().at_epoch(0);
        let deadline = self.peers.clock.now() + CONFIRM_WAIT / 2;
        let mut probes = Vec::new();
        for member in &value.members {
            if cluster.is_barred(member.host, member.internode) {
                return true;
            }
            if let Some(address) = cluster.registered_elsewhere(member.host, member.internode) {
                let original = Target { address, host: Some(member.host) };
                probes.push(self.peers.send(original, &ping, deadline));
            }
        }
        let mut responders = join_all(probes).await.into_iter().flatten().map(|reply| reply.from);
        responders
            .any(|peer| value.member(peer.host).is_some_and(|it| it.internode != peer.internode))
    }

    /// Whether an acceptor of `value` has its generation, here or at a known address.
    ///
    /// One is enough, because all acceptors have voted in a reform. Acceptors that needed a majority
    /// would wait for each other.
    async fn is_confirmed(&self, value: &ClusterMetadata) -> bool {
        let accepted = self.commits.commit(AcceptedGeneration).await.ok().flatten();
        if accepted == Some(value.version().generation) {
            return true;
        }
        let contacts = self.peers.cluster.contacts().into_iter();
        let mut checks: FuturesUnordered<_> = contacts.map(|it| self.confirms(it, value)).collect();
        while let Some(confirms) = checks.next().await {
            if confirms == Some(true) {
                return true;
            }
        }
        false
    }

    async fn confirms(&self, address: SocketAddr, value: &ClusterMetadata) -> Option<bool> {
        let target = Target { address, host: None };
        let deadline = self.peers.clock.now() + CONFIRM_WAIT;
        let peer = self.peers.send(target, &Call::ping().at_epoch(0), deadline).await.ok()?.from;
        // The seeds may still name the address of a removed node.
        if value.member(peer.host).is_none() && self.peers.cluster.has_live_majority() {
            return None;
        }
        // The node may have taken a new store id since the handshake.
        let mut stores = value.member(peer.host).map(|it| it.store).into_iter().chain([peer.store]);
        stores.find(|store| value.acceptors.now().contains(*store))?;
        let decode = |body: Bytes| ClusterMetadata::decode(&body).ok();
        let fetch = Call::new(PeerRequest::Metadata, Bytes::new(), PeerAnswer::Metadata, decode);
        let fetch = fetch.on(Class::Control).at_epoch(0);
        let theirs = self.peers.call(target, &fetch, CONFIRM_WAIT * 10).await.ok()?;
        Some(theirs.version().generation == value.version().generation)
    }
}

/// Whether `next` may lack a change that `known` has.
pub(super) fn may_lack_changes(known: &ClusterMetadata, next: &ClusterMetadata) -> bool {
    match next.changes.lineage(&known.changes) {
        Lineage::Descends => false,
        Lineage::Diverged => true,
        Lineage::Unknown => known.version().generation != next.version().generation,
    }
}

/// Whether `next` makes `me` a replica of rows that `known` has dropped, truncated or moved away.
fn undoes_removal(known: &Snapshot, next: &Snapshot, me: HostId) -> bool {
    let is_affected = |(name, entry): (&String, &KeyspaceEntry)| {
        let state = |table: &Arc<Table>| known.epoch_state(table.id, table.epoch);
        let has_table = |wanted| entry.tables.values().map(state).any(|it| it == wanted);
        let has_ended = has_table(EpochState::Ended);
        let before = known.keyspaces.get(name).filter(|_| has_table(EpochState::Current));
        let mut own =
            next.ring.partitions().iter().filter(|it| entry.placement.old(*it).contains(&me));
        own.any(|partition| {
            has_ended || before.is_some_and(|it| !it.placement.replicas(partition).contains(&me))
        })
    };
    may_lack_changes(&known.value, &next.value) && next.keyspaces.iter().any(is_affected)
}

/// Compares a newer value with the known one, for the node `me` with `store`. A confirmation
/// overrules [`Objection::Unconfirmed`].
fn objection(
    known: &Snapshot,
    newer: &ClusterMetadata,
    me: HostId,
    store: StoreId,
) -> Option<Objection> {
    let entry = known.member(me);
    let is_registered = entry.is_some_and(|entry| entry.store == store);
    let is_evicted = entry.is_some() && newer.member(me).is_none();
    let is_reformed = known.value.version().generation != newer.version().generation;
    match newer.changes.lineage(&known.value.changes) {
        Lineage::Diverged | Lineage::Unknown if has_table_clash(known, newer) => {
            Some(Objection::TableClash)
        }
        // A lone node's automatic reform of an old value has no other members.
        Lineage::Diverged if is_registered || is_evicted => Some(Objection::Diverged),
        Lineage::Unknown if is_reformed && is_evicted => Some(Objection::Diverged),
        _ => (is_registered && is_reformed).then_some(Objection::Unconfirmed),
    }
}

/// Whether `newer` would serve the rows of one of this node's tables as those of another table.
fn has_table_clash(known: &Snapshot, newer: &ClusterMetadata) -> bool {
    let mut tables = newer.schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
    tables.any(|table| {
        let own = known.table_by_id(table.id);
        own.is_some_and(|own| own.keyspace != table.keyspace || own.name != table.name)
    })
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;
    use schema::MetadataChange;
    use schema::testing::{drop_table, host};

    use super::*;
    use crate::fixture::{truncate_table, with_table};

    #[test]
    fn only_a_value_that_undoes_a_removal_of_rows_needs_the_fence() {
        let snapshot = |replication_factor| Snapshot::new(with_table(replication_factor)).unwrap();
        let changed = |base: &Snapshot, change: MetadataChange| {
            Snapshot::new(change.apply(&base.value, ChangeId(901)).unwrap()).unwrap()
        };
        let old = snapshot(3);
        let weigh = || MetadataChange::SetWeight { host: host(2), weight: 2 };
        for (known, needs_fence) in [
            (changed(&old, truncate_table()), true),
            (changed(&old, drop_table(false)), true),
            (changed(&snapshot(1), weigh()), true),
            (changed(&old, weigh()), false),
        ] {
            assert_eq!(undoes_removal(&known, &old, host(1)), needs_fence);
            assert!(!undoes_removal(&old, &known, host(1)), "a successor undoes nothing");
        }
    }
}
