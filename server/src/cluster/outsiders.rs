//! Running nodes that have this cluster's id, but must take no part in it.
//!
//! A *twin* has a member's host id, and runs at another address while that member runs too. An
//! *estranged* member has metadata that this node has refused to adopt.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use ring::register::{RegisterValue, Version};
use ring::{HostId, StoreId};
use schema::ClusterMetadata;
use tokio::time::Instant;

use super::{Cluster, TRACKED_MAX};

/// The page of the manual about unreachable and lost seeds.
pub const SEEDS_PAGE: &str = "docs/how-to/restore-seed-vote.md";

/// How long a twin stays barred after its last request. While it keeps running, it therefore cannot
/// take the place of an original that restarts.
const BARRED_FOR: Duration = Duration::from_secs(30);

/// How long a node at a new address is admitted before its registered address is probed again.
const ADMITTED_FOR: Duration = Duration::from_secs(2);

/// How long a refused value is reported after a peer has last offered it.
const REPORTED_FOR: Duration = Duration::from_secs(30);

/// Why a node does not adopt a newer metadata value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Objection {
    #[error("it uses the id of one of this node's tables for another table")]
    TableClash,
    #[error("it lacks schema or membership changes that this node has")]
    Diverged,
    #[error("none of its seeds has confirmed it at a known address")]
    Unconfirmed,
}

/// A newer metadata value that this node has not adopted.
#[derive(Debug)]
pub struct RefusedMetadata {
    /// The value.
    pub value: ClusterMetadata,
    /// The node that has sent it.
    pub from: SocketAddr,
    /// Why it was refused.
    pub objection: Objection,
    /// When it was refused.
    pub at: Instant,
}

/// The twins and the estranged members that this node knows.
#[derive(Debug, Default)]
pub(super) struct Outsiders {
    /// The result of the last probe, for each node that is not at its registered address.
    probes: Mutex<BTreeMap<(HostId, SocketAddr), TwinProbe>>,
    refused: Mutex<Option<Arc<RefusedMetadata>>>,
    estranged: ArcSwap<BTreeSet<HostId>>,
    refused_by: Mutex<Option<SocketAddr>>,
}

#[derive(Debug)]
struct TwinProbe {
    store: StoreId,
    is_twin: bool,
    expires: Instant,
}

impl RefusedMetadata {
    /// Whether a node with `version` has this value or a successor of it.
    pub fn covers(&self, version: Version) -> bool {
        version.generation == self.value.version().generation && version.epoch >= self.value.epoch
    }

    /// The id by which an operator names this value and its successors.
    pub fn id(&self) -> String {
        self.value.version().generation.reform.to_string()
    }
}

impl Cluster {
    /// Returns the registered address of `host` if it is a member at another one than `address`.
    pub fn registered_elsewhere(&self, host: HostId, address: SocketAddr) -> Option<SocketAddr> {
        let registered = self.snapshot.load().as_ref()?.member(host)?.internode;
        (registered != address).then_some(registered)
    }

    /// Records whether the node at an address is a twin.
    pub fn note_twin(
        &self,
        node: (HostId, SocketAddr),
        store: StoreId,
        is_twin: bool,
        now: Instant,
    ) {
        let expires = now + if is_twin { BARRED_FOR } else { ADMITTED_FOR };
        let mut probes = self.outsiders.probes.lock();
        probes.retain(|_, probe| now < probe.expires);
        if probes.len() < TRACKED_MAX {
            probes.insert(node, TwinProbe { store, is_twin, expires });
        }
    }

    /// Returns what [`Self::note_twin`] has recently recorded for this store, and prolongs a bar.
    pub fn known_twin(
        &self,
        node: (HostId, SocketAddr),
        store: StoreId,
        now: Instant,
    ) -> Option<bool> {
        let mut probes = self.outsiders.probes.lock();
        let probe = probes.get_mut(&node).filter(|it| it.store == store && now < it.expires)?;
        if probe.is_twin {
            probe.expires = now + BARRED_FOR;
        }
        Some(probe.is_twin)
    }

    /// Whether the last probe has found a twin of `host` at `address`.
    pub fn is_barred(&self, host: HostId, address: SocketAddr) -> bool {
        let is_twin =
            self.outsiders.probes.lock().get(&(host, address)).is_some_and(|it| it.is_twin);
        is_twin && self.registered_elsewhere(host, address).is_some()
    }

    /// Records a refused value.
    pub fn note_refused_metadata(&self, refused: RefusedMetadata) {
        *self.outsiders.refused.lock() = Some(Arc::new(refused));
    }

    /// Returns the last refused value, while it is newer than the installed one.
    pub fn refused_metadata(&self) -> Option<Arc<RefusedMetadata>> {
        let refused = self.outsiders.refused.lock().clone()?;
        (Some(refused.value.version()) > self.version()).then_some(refused)
    }

    /// Replaces the set of members that announce a refused value.
    pub fn set_estranged(&self, hosts: BTreeSet<HostId>) {
        self.outsiders.estranged.store(Arc::new(hosts));
    }

    /// Whether a member announces a refused value.
    pub fn is_estranged(&self, host: HostId) -> bool {
        self.outsiders.estranged.load().contains(&host) && self.refused_metadata().is_some()
    }

    /// Records a live peer that has changes which this node's reform lacks, or that there is none.
    pub fn set_refused_by(&self, peer: Option<SocketAddr>) {
        *self.outsiders.refused_by.lock() = peer;
    }

    /// Returns that peer.
    pub fn refused_by(&self) -> Option<SocketAddr> {
        *self.outsiders.refused_by.lock()
    }

    /// Whether a majority of the acceptors is live.
    pub fn has_live_majority(&self) -> bool {
        let Some(snapshot) = self.snapshot() else { return false };
        let acceptors = snapshot.value.acceptors.now();
        let alive = self.alive();
        let live = snapshot.value.members.iter().filter(|member| alive.contains(&member.host));
        live.filter(|member| acceptors.contains(member.store)).count() >= acceptors.majority()
    }

    /// Describes the twins and the refused metadata, with the commands that resolve them.
    /// `store` is this node's.
    pub fn outsider_problems(&self, store: StoreId, now: Instant) -> Vec<String> {
        let probes = self.outsiders.probes.lock();
        let twins = probes.iter().filter(|(_, probe)| probe.is_twin && now < probe.expires);
        let twins = twins.filter_map(|((host, address), _)| {
            let registered = self.registered_elsewhere(*host, *address)?;
            Some(format!(
                "{address} is a copy of the member at {registered}: it is kept out until it has \
                 been stopped for {BARRED_FOR:?}"
            ))
        });
        let refused_by = self.refused_by().map(|peer| {
            format!(
                "{peer} has changes that the last reform lacks, and stays apart: see its status"
            )
        });
        twins.chain(self.refused_problem(store, now)).chain(refused_by).collect()
    }

    fn refused_problem(&self, store: StoreId, now: Instant) -> Option<String> {
        let refused = self.refused_metadata()?;
        let can_change = self.has_live_majority();
        if can_change && now >= refused.at + REPORTED_FOR {
            return None;
        }
        let RefusedMetadata { from, objection, .. } = &*refused;
        // If a seed runs from an old copy, its vote is gone. Other seeds may only be unreachable.
        let known = &self.snapshot()?.value;
        let mut voters = known.members.iter().filter(|it| known.acceptors.now().contains(it.store));
        let reform = if !can_change && voters.any(|voter| voter.internode == *from) {
            format!(", and if most seeds are lost, run `starling seed reform --force {store}` here")
        } else {
            String::new()
        };
        let adopt = match objection {
            Objection::TableClash => "restart this node without its subdirectory `rows`".to_owned(),
            _ => format!("run `starling seed adopt --force {}` here", refused.id()),
        };
        Some(format!(
            "this node refuses the cluster metadata of {from}, because {objection}. If that node \
             runs from an old copy, stop it{reform}. If its metadata is right, back up the tables \
             that it lacks (see {SEEDS_PAGE}), and {adopt}"
        ))
    }
}
