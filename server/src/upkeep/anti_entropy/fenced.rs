//! Recovery of a fenced store: the node pulls all rows from its peers and sends none.
//!
//! ```text
//! no table has another replica                          report a loss, and lower the fence
//! half of the replicas, rounded up, are unfenced        pull the ring partition from them
//! too few are unfenced, but all replicas are live       pull from all of them, and report a loss
//! too few are unfenced, and some replicas are down      wait
//! ```
//!
//! Suppose that this store acknowledged a `QUORUM` write and then lost it. At least half of the
//! replicas, rounded down, still have the write. Any half of the replicas, rounded up and not
//! counting this node, therefore includes one of them. A single live replica is not enough, because
//! it may be the one that missed the write. A fenced replica is no proof either, because it may
//! have lost the same write. The report of such a possible loss (`losses`) is on disk before the
//! fence is lowered.
//!
//! Before the fence is lowered, resurrected rows are removed (`suspect_ranges`), and lost hints are
//! restored for the rows held as a stand-in. Last, the Paxos terms that the store may have promised
//! are ended (`serial/settle`). See [`Fence`](crate::replica::Fence) for the rule.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use repair::compare::Mode;
use repair::journal::Journal;
use ring::{HostId, StoreId};
use schema::{KeyRange, Snapshot, TableEpoch};

use super::AntiEntropy;
use super::shared_ranges::{SharedRanges, lists_of, shares};
use crate::faults::{Faults, plant};
use crate::membership::{LISTEN_MAX, has_just_formed};
use crate::replica::GroupId;
use crate::store::engine::EngineError;
use crate::store::identity::{Origin, RenewalReason, StoreIdentity};
use crate::store::loss::LossReport;
use crate::store::records::declared::{Declaration, declaration};

/// The maximum number of ring partitions pulled in one session.
const PARTITIONS_TOGETHER: usize = 16;

/// A table epoch, a peer replica and a ring partition.
type Source = (TableEpoch, HostId, u16);

/// The recovery of a fenced store, and its progress.
pub(super) struct Recovery<'a> {
    pub(super) service: &'a AntiEntropy,
    store: Option<StoreId>,
    /// Completed pulls from unfenced peers. They stay valid as long as the store id is the same.
    complete: BTreeSet<Source>,
    /// The keyspaces for which any attempt had to rely on fenced peers, and their stores.
    pub(super) unproven: LossReport,
    /// The key ranges that may still contain resurrected rows. `None` until they are loaded.
    suspect_ranges: Option<Vec<KeyRange>>,
    /// The Paxos groups that have had a term without this store.
    settled: BTreeSet<GroupId>,
    /// Whether the message about waiting for more replicas has been logged.
    has_logged: bool,
}

/// The other replicas of a ring partition.
#[derive(Debug, Default)]
struct PeerReplicas {
    keyspace: String,
    /// The replica sets that include this node, with this node removed. There can be two during a
    /// move.
    lists: Vec<Vec<HostId>>,
    /// The replicas that are live and unfenced.
    whole: Vec<HostId>,
    /// The replicas that are live and fenced.
    fenced: Vec<HostId>,
}

impl PeerReplicas {
    /// Creates the value from a ring partition's replica sets, with no replica marked live yet.
    fn of(share: &SharedRanges, lists: Vec<Vec<HostId>>, me: HostId) -> Self {
        let keyspace = share.table.split('.').next().unwrap_or_default().to_owned();
        let mine = lists.into_iter().filter(|list| list.contains(&me));
        let others = mine.map(|list| list.into_iter().filter(|host| *host != me).collect());
        Self { keyspace, lists: others.collect(), ..Self::default() }
    }

    /// Returns whether the unfenced replicas `hosts` make up half of each replica set, rounded up.
    fn suffice(&self, faults: Faults, hosts: &[&HostId]) -> bool {
        self.lists.iter().all(|list| {
            let mut half = (list.len() + 1).div_ceil(2);
            plant!(faults, LeaveFenceEarly, half = 1);
            let found = hosts.iter().filter(|host| list.contains(host)).count();
            found >= half.min(list.len())
        })
    }

    /// Returns the replicas to pull from. Fenced ones are included only if too few are unfenced.
    fn asked(&self, faults: Faults) -> impl Iterator<Item = &HostId> {
        let are_few = !self.suffice(faults, &self.whole.iter().collect::<Vec<_>>());
        let fenced = are_few.then_some(&self.fenced);
        self.whole.iter().chain(fenced.into_iter().flatten())
    }

    /// Returns whether enough replicas have sent all their rows.
    fn are_enough(&self, faults: Faults, has_given: impl Fn(&HostId) -> bool) -> bool {
        let whole: Vec<_> = self.whole.iter().filter(|host| has_given(host)).collect();
        let is_there = |host| self.whole.contains(host) || self.fenced.contains(host);
        let is_all = self.lists.iter().flatten().all(is_there);
        self.suffice(faults, &whole)
            || (is_all && self.whole.iter().chain(&self.fenced).all(has_given))
    }
}

impl<'a> Recovery<'a> {
    pub(super) fn new(service: &'a AntiEntropy) -> Self {
        Self {
            service,
            store: None,
            complete: BTreeSet::new(),
            unproven: LossReport::default(),
            suspect_ranges: None,
            settled: BTreeSet::new(),
            has_logged: false,
        }
    }

    /// Pulls from the available replicas and lowers the fence if recovery is complete. Returns
    /// whether the fence is down.
    pub(super) async fn attempt(&mut self) -> bool {
        let store_identity = self.service.node.replica.store_identity();
        let Some(snapshot) = self.service.node.cluster.snapshot() else { return false };
        let me = self.service.node.cluster.me();
        // The metadata in a rolled-back directory may be older than its tables.
        let is_registered =
            snapshot.member(me).is_some_and(|member| member.store == store_identity.store);
        if !is_registered
            || !self.has_heard_of_all(&snapshot)
            || self.service.node.replica.may_predate_purge()
        {
            return false;
        }
        if self.store != Some(store_identity.store) {
            *self = Self { store: Some(store_identity.store), ..Self::new(self.service) };
        }
        let mut shares = shares(&snapshot, me);
        // The first replica sends the rows. The later ones send only those that it lacked.
        let datacenter = |host| snapshot.member(host).map(|it| &it.datacenter);
        shares.sort_by_cached_key(|share| datacenter(share.peer) != datacenter(me));
        if !self.fetch_all(&shares).await {
            return false;
        }
        let ranges =
            self.suspect_ranges.take().or_else(|| self.service.node.replica.suspect_ranges().ok());
        let Some(mut ranges) = ranges else { return false };
        let checked = self.check_suspect_ranges(&snapshot, &mut ranges).await;
        self.suspect_ranges = Some(ranges);
        if let Err(error) = checked {
            tracing::debug!(error, "could not check yet which old rows were deleted");
            return false;
        }
        if let Err(error) = self.restore_lost_hints(&snapshot).await {
            tracing::warn!(error, "could not restore hints of rows held for other nodes yet");
            return false;
        }
        if let Some(serial) = &self.service.serial
            && !serial.settle_after_loss(&snapshot, &mut self.settled).await
        {
            tracing::debug!("could not recover the state of conditional statements yet");
            return false;
        }
        // The journal may know hashes of rows that were lost or removed.
        self.service.forget_hashes();
        self.service.journal(Journal::reset);
        let is_whole = match self.report_loss(&snapshot, store_identity) {
            Ok(may_have_lost) => !may_have_lost,
            Err(error) => {
                tracing::warn!(%error, "could not record that writes may be lost, will retry");
                return false;
            }
        };
        let is_lowered = self.lower_fence(store_identity.store).await;
        if is_lowered && is_whole {
            tracing::info!(store = %store_identity.store, "recovered all rows from the other replicas");
            if let Origin::Generated { reason: RenewalReason::Salvaged, .. } = store_identity.origin
            {
                self.service.node.replica.engine().maintenance().release_damaged();
            }
        }
        is_lowered
    }

    /// Reports the writes that may be lost, and returns whether there may be any.
    fn report_loss(&self, snapshot: &Snapshot, me: StoreIdentity) -> Result<bool, EngineError> {
        let losses = &self.service.losses;
        let declared = declaration(self.service.node.replica.engine().as_ref());
        let mut report = LossReport {
            keyspaces: unreplicated_keyspaces(snapshot, me.host),
            stores: [me.store].into(),
        };
        // All nodes of a clone are fenced, although none has lost anything.
        if declared != Some(Declaration::Cloned) {
            report.add(&self.unproven);
        }
        // A lone node also has the only copy of the schema, and a new cluster has no copy.
        let has_lost_cluster = declared.is_none() && has_just_formed(snapshot, me.store);
        if report.keyspaces.is_empty() && snapshot.value.members.len() > 1 && !has_lost_cluster {
            // An earlier process may have reported a loss, and ended before it lowered the fence.
            return Ok(losses.is_shared_with(me.store));
        }
        // An operator who has gone back to a copy needs no reminder.
        if declared.is_none() {
            losses.report(&report)?;
        }
        losses.share_with(&report.stores);
        let cause = match me.origin {
            Origin::Generated { reason, .. } => Some(reason.to_string()),
            Origin::Kept => None,
        };
        tracing::error!(
            cause,
            keyspaces = ?Vec::from_iter(&report.keyspaces),
            "acknowledged writes may be lost, and no other replica has them: check the rows, or \
             restore a backup"
        );
        Ok(true)
    }

    /// Asks a peer whether it is fenced. Returns `None` if the request fails.
    async fn is_fenced(&self, peer: HostId) -> Option<bool> {
        let mut session = self.service.session(peer, Mode::Pull).ok()?;
        session.probe().await.ok()?;
        Some(session.outcome.is_peer_lacking)
    }

    async fn lower_fence(&self, store: StoreId) -> bool {
        if self.service.node.replica.may_predate_purge() {
            return false;
        }
        if let Err(error) = self.service.fence.lower(store).await {
            tracing::warn!(%error, "could not record that recovery is complete, will retry");
        }
        self.service.fence.is_exchanged()
    }

    /// Returns whether all members are live, or this node has waited long enough to consider the
    /// rest down. A member that is about to be discovered may have the only copy of a row.
    fn has_heard_of_all(&self, snapshot: &Snapshot) -> bool {
        let alive = self.service.node.cluster.alive();
        self.service.uptime() >= LISTEN_MAX
            || snapshot.value.members.iter().all(|member| alive.contains(&member.host))
    }

    /// Stores a hint for each row that this node holds as a stand-in and that has no hint.
    /// Corruption may have destroyed the hint but not the row. Such a row would never be handed off
    /// and would not block a purge.
    async fn restore_lost_hints(&self, snapshot: &Snapshot) -> Result<(), String> {
        for (range, owners) in held_for_others(snapshot, self.service.node.cluster.me()) {
            let mut rest = Some(range);
            while let Some(range) = rest {
                let found = self.service.node.replica.without_hints(&range, owners);
                let (rows, behind) = found.map_err(|error| error.to_string())?;
                if !rows.is_empty() {
                    tracing::warn!(
                        count = rows.len(),
                        "restoring lost hints of rows held for other nodes"
                    );
                    // One hint is enough, because a stand-in sends the row to all owners.
                    let kept = self.service.node.replica.keep_hints(rows, &owners[..1]).await;
                    kept.map_err(|error| error.to_string())?;
                }
                rest = behind;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Pulls the ring partitions of `shares`. Returns whether enough replicas of each were pulled
    /// from.
    pub(super) async fn fetch_all(&mut self, shares: &[SharedRanges]) -> bool {
        let alive = self.service.node.cluster.alive();
        let mut are_fenced = BTreeMap::new();
        for share in shares.iter().filter(|share| alive.contains(&share.peer)) {
            if let Entry::Vacant(place) = are_fenced.entry(share.peer) {
                // A peer that does not respond counts as down. A later attempt asks it again.
                place.insert(self.is_fenced(share.peer).await);
            }
        }
        let mut partitions: BTreeMap<(TableEpoch, u16), PeerReplicas> = BTreeMap::new();
        let (Some(snapshot), me) =
            (self.service.node.cluster.snapshot(), self.service.node.cluster.me())
        else {
            return false;
        };
        for share in shares {
            for partition in &share.partitions {
                let lists = || {
                    let mut lists = lists_of(&snapshot, share.table_epoch, *partition);
                    for list in &mut lists {
                        list.retain(|host| !snapshot.value.is_given_up(*host));
                    }
                    lists
                };
                let others = partitions.entry((share.table_epoch, *partition));
                let others = others.or_insert_with(|| PeerReplicas::of(share, lists(), me));
                match are_fenced.get(&share.peer).copied().flatten() {
                    Some(false) => others.whole.push(share.peer),
                    Some(true) => others.fenced.push(share.peer),
                    None => {}
                }
            }
        }
        let faults = self.service.node.faults;
        let blocked = partitions.values().filter(|others| !others.are_enough(faults, |_| true));
        let replicas = blocked.flat_map(|others| others.lists.iter().flatten().copied());
        let down: BTreeSet<_> = replicas.filter(|host| !alive.contains(host)).collect();
        self.service.fence.awaited.store(down.into());
        let mut given = BTreeSet::new();
        for share in shares {
            let is_open = |partition: &u16| {
                let others = &partitions[&(share.table_epoch, *partition)];
                others.asked(faults).any(|peer| *peer == share.peer)
                    && !self.complete.contains(&(share.table_epoch, share.peer, *partition))
            };
            let open = share.of(share.partitions.iter().copied().filter(is_open).collect());
            for part in open.parts(PARTITIONS_TOGETHER) {
                let outcome = self.service.run_session(&part, Mode::Pull).await;
                if outcome.failure.is_none() {
                    let sources = part.partitions.iter();
                    let sources = sources.map(|number| (part.table_epoch, part.peer, *number));
                    if are_fenced[&part.peer] == Some(false) && !outcome.is_peer_lacking {
                        self.complete.extend(sources);
                    } else {
                        given.extend(sources);
                    }
                }
                self.service.note(&part, &outcome);
            }
        }
        let mut lacking = 0_usize;
        for ((table_epoch, number), others) in &partitions {
            let source = |peer: &HostId| (*table_epoch, *peer, *number);
            let is_proof = |peer: &HostId| self.complete.contains(&source(peer));
            let live = others.whole.iter().chain(&others.fenced);
            let proofs: Vec<_> = live.filter(|peer| is_proof(peer)).collect();
            if !others.are_enough(faults, |peer| is_proof(peer) || given.contains(&source(peer))) {
                lacking += 1;
            } else if !others.suffice(faults, &proofs) {
                let fenced = others.fenced.iter().filter_map(|peer| snapshot.member(*peer));
                self.unproven.stores.extend(fenced.map(|member| member.store));
                self.unproven.keyspaces.insert(others.keyspace.clone());
            }
        }
        if lacking > 0 && !std::mem::replace(&mut self.has_logged, true) {
            tracing::info!(
                partitions = lacking,
                "recovery is waiting for more replicas: the live ones may lack rows lost here"
            );
        }
        lacking == 0
    }
}

/// Returns the keyspaces in which `me` has the only replica of some rows.
fn unreplicated_keyspaces(snapshot: &Snapshot, me: HostId) -> BTreeSet<String> {
    let is_other = |host: &HostId| *host != me && !snapshot.value.is_given_up(*host);
    let unreplicated = snapshot.keyspaces.iter().filter(|(_, entry)| {
        let partitions = snapshot.ring.partitions().iter();
        let mut lists = partitions.map(|partition| entry.placement.old(partition));
        !entry.tables.is_empty()
            && lists.any(|list| list.contains(&me) && !list.iter().any(is_other))
    });
    unreplicated.map(|(name, _)| name.clone()).collect()
}

/// Returns the key ranges that `me` can hold only as a stand-in, each with its owners. Most of
/// these ranges are empty.
fn held_for_others(snapshot: &Snapshot, me: HostId) -> impl Iterator<Item = (KeyRange, &[HostId])> {
    let partitions = snapshot.ring.partitions();
    snapshot.keyspaces.values().flat_map(move |entry| {
        let owners = move |partition| (partition, entry.placement.replicas(partition));
        let foreign = partitions.iter().map(owners);
        let foreign = foreign.filter(move |(_, it)| !it.is_empty() && !it.contains(&me));
        foreign.flat_map(move |(partition, owners)| {
            let tokens = partitions.tokens_of(partition);
            let table_epochs = entry.tables.values().map(|table| table.table_epoch());
            table_epochs.map(move |table_epoch| (table_epoch.range_of_tokens(&tokens), owners))
        })
    })
}
