//! Reforms, which start a new generation of the register after most acceptors are lost.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ring::StoreId;
use ring::register::{Acceptors, ChangeId, Generation, Proposer, RegisterValue, Stores};
use schema::{ChangeDeclined, ChangeError, ClusterMetadata, Schema};
use tokio::time::Instant;

use super::{Outcome, Proposals, ProposeFailure};
use crate::store::identity::{Origin, RenewalReason};

/// The number of table ids and index ids that are skipped after metadata may have been lost. The
/// lost changes may have used them. Other nodes may have rows under them, and any node may have
/// index entries, logged batches and Paxos proposals.
const IDS_SKIPPED: u32 = 1 << 16;

impl Proposals {
    /// Forces a new register generation with `stores` as its acceptors. It starts from the newest
    /// value known to this node or to one of them. Use it only if a majority of the acceptors is
    /// permanently lost. If this store is the only new acceptor, it confirms itself, because no
    /// peer is left that could have seen a newer state of it.
    ///
    /// The call is idempotent: the same stores and starting generation identify the same reform on
    /// any node.
    ///
    /// # Errors
    /// See [`ProposeFailure`].
    pub async fn reform(&self, stores: &[StoreId], deadline: Instant) -> Outcome {
        let known = self.cluster.snapshot().ok_or(ProposeFailure::NotFormed)?.value.clone();
        let mine = self.commits.store_identity().store;
        // Allow this node's store even if it is not registered yet. If all acceptors are lost, a
        // new store has no other way to become one.
        let is_known =
            |store| store == mine || known.members.iter().any(|member| member.store == store);
        if let Some(store) = stores.iter().copied().find(|store| !is_known(*store)) {
            return Err(ChangeError::NoMember { store }.into());
        }
        let stores = Stores::new(stores.iter().copied())
            .map_err(|error| ChangeError::Acceptors { why: error.to_string() })?;
        let here = self.peers.pool.local_address();
        let unregistered = self.cluster.registered_elsewhere(self.cluster.me(), here).map(|_| here);
        let id = reform_id(&known, &stores, unregistered);
        self.run_reform(known, stores, id, true, deadline).await
    }

    /// Gives the vote of a cluster's only member to its new store. The reform's id is that store id.
    ///
    /// # Errors
    /// See [`ProposeFailure`].
    pub async fn reform_alone(&self, known: ClusterMetadata, deadline: Instant) -> Outcome {
        let mine = self.commits.store_identity().store;
        let stores = Stores::new([mine]).expect("one store is a valid set");
        self.run_reform(known, stores, ChangeId(mine.0), self.was_damaged(), deadline).await
    }

    /// Whether `value` is of a generation that this store has started with [`Self::reform_alone`].
    pub fn has_reformed_alone(&self, value: &ClusterMetadata) -> bool {
        value.version().generation.reform == ChangeId(self.commits.store_identity().store.0)
    }

    /// Whether damage has given the store its current id.
    pub(super) fn was_damaged(&self) -> bool {
        let Origin::Generated { reason, retired: Some(_) } = self.commits.store_identity().origin
        else {
            return false;
        };
        // A salvage that has lost the identity record has a reason other than `Salvaged`.
        !matches!(reason, RenewalReason::Declared | RenewalReason::PeerSawMore)
    }

    /// Returns the table id above all that have rows in this store.
    pub(super) fn first_free_table_id(&self) -> Result<u32, ProposeFailure> {
        self.metadata_cache.first_free_table_id().map_err(|error| ProposeFailure::NoAgreement {
            why: format!("the store of this node failed: {error}"),
            may_have_applied: false,
        })
    }

    async fn run_reform(
        &self,
        known: ClusterMetadata,
        stores: Stores,
        id: ChangeId,
        may_lack_changes: bool,
        deadline: Instant,
    ) -> Outcome {
        let is_alone = stores.as_slice() == [self.commits.store_identity().store];
        let first_free = self.first_free_table_id()?;
        // Nodes that have a refused generation can follow only a higher one.
        let refused = self.cluster.refused_metadata();
        let other = refused.map_or(Generation::FIRST, |it| it.value.version().generation);
        let (proposer, steps) = Proposer::reform_above(other, known, stores, id, self.terms());
        let make = |current: Option<ClusterMetadata>, acceptors: Option<Acceptors>| {
            let (Some(mut next), Some(acceptors)) = (current, acceptors) else {
                return Err(ChangeDeclined::Nothing);
            };
            next.epoch = acceptors.since().epoch;
            next.acceptors = acceptors;
            skip_used_ids(next.schema_mut(), first_free, may_lack_changes);
            Ok(next)
        };
        let outcome = self.drive(proposer, steps, &BTreeMap::new(), make, deadline).await?;
        self.settle(deadline).await;
        if is_alone && let Err(error) = self.commits.confirm().await {
            tracing::warn!(%error, "could not confirm this store's identity yet");
        }
        Ok(outcome)
    }
}

/// Raises the id counters of a schema that may lack changes, or lacks ids below `first_free`.
pub(super) fn skip_used_ids(schema: &mut Schema, first_free: u32, may_lack_changes: bool) {
    if may_lack_changes || first_free > schema.next_table {
        schema.next_table = schema.next_table.max(first_free).saturating_add(IDS_SKIPPED);
        if schema.uses_indexes() {
            schema.next_index = schema.next_index.saturating_add(IDS_SKIPPED);
        }
    }
}

/// Derives the id of a reform from the cluster id, the current generation and the new acceptors.
/// A rehearsal on a copy has the same ones, so the copy's `unregistered` address is included.
fn reform_id(
    known: &ClusterMetadata,
    stores: &Stores,
    unregistered: Option<SocketAddr>,
) -> ChangeId {
    let generation = known.version().generation;
    let mut hasher = blake3::Hasher::new();
    hasher.update(known.cluster_id.as_bytes());
    hasher.update(&generation.number.to_be_bytes());
    hasher.update(&generation.reform.0.to_be_bytes());
    for store in stores.as_slice() {
        hasher.update(&store.0.to_be_bytes());
    }
    if let Some(address) = unregistered {
        hasher.update(address.to_string().as_bytes());
    }
    let mut half = [0; 16];
    half.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    ChangeId(u128::from_be_bytes(half))
}
