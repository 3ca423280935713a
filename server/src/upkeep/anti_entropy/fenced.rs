//! How a node gets from behind its fence: it fetches all that its peers hold and gives nothing.
//!
//! ```text
//! a new node, or no table of mine has another replica                  the fence falls at once
//! half of a partition's replicas, rounded up, are before their fences   it is fetched from them
//! too few are, and all others are alive                                 it is fetched from all, fenced or not
//! too few are                                                           the node waits for the others
//! ```
//!
//! A write at QUORUM that this store has acknowledged and lost is at half of the replicas at least,
//! rounded down and without this one: a node that has heard half of them, rounded up, has heard one
//! of those. One that happens to be alive may be the one that has missed it. Before the fence
//! falls, rows that were purged go (`suspect_ranges`), and those that are held for others get back
//! the hints that damage took. The rule is [`Fence`](crate::replica::Fence)'s.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use repair::exchange::Mode;
use ring::{HostId, StoreId};
use schema::{KeyRange, Snapshot, TableEpoch};

use super::AntiEntropy;
use super::shared_ranges::{SharedRanges, lists_of, shares, table_epoch_of};
use crate::faults::{Fault, Faults};
use crate::upkeep::membership::LISTEN_MAX;

/// How many partitions are fetched together.
const PARTITIONS_TOGETHER: usize = 16;

/// A partition of a table, with one of its other replicas.
type Source = (TableEpoch, HostId, u16);

/// What a store behind its fence has fetched so far.
#[derive(Debug, Default)]
pub(super) struct Fetched {
    store: Option<StoreId>,
    /// From peers that are before their fences: good for as long as the store lasts.
    complete: BTreeSet<Source>,
    /// Where rows may still lie that were purged; none before that was read.
    suspect_ranges: Option<Vec<KeyRange>>,
    /// Whether it was said that the store waits for others.
    has_told: bool,
}

/// The other replicas of a partition.
#[derive(Debug, Default)]
struct Others {
    /// The lists that this node is in, without it: two where the partition moves.
    lists: Vec<Vec<HostId>>,
    /// Those that are alive and before their fences.
    whole: Vec<HostId>,
    /// Those that are alive and behind theirs.
    fenced: Vec<HostId>,
}

impl Others {
    /// Those of a partition, of whom it is not known yet who is alive.
    fn of(lists: Vec<Vec<HostId>>, me: HostId) -> Self {
        let mine = lists.into_iter().filter(|list| list.contains(&me));
        let others = mine.map(|list| list.into_iter().filter(|host| *host != me).collect());
        Self { lists: others.collect(), ..Self::default() }
    }

    /// Whether enough of those that are before their fences are among `hosts`: half of each list.
    fn suffice(&self, faults: Faults, hosts: &[&HostId]) -> bool {
        self.lists.iter().all(|list| {
            let half =
                if faults.on(Fault::LeaveFenceEarly) { 1 } else { (list.len() + 1).div_ceil(2) };
            let found = hosts.iter().filter(|host| list.contains(host)).count();
            found >= half.min(list.len())
        })
    }

    /// Whom to ask: those behind their fences only where there are too few others.
    fn asked(&self, faults: Faults) -> impl Iterator<Item = &HostId> {
        let are_few = !self.suffice(faults, &self.whole.iter().collect::<Vec<_>>());
        self.whole.iter().chain(self.fenced.iter().filter(move |_| are_few))
    }

    /// Whether enough have given all that they hold.
    fn are_enough(&self, faults: Faults, has_given: impl Fn(&HostId) -> bool) -> bool {
        let whole: Vec<_> = self.whole.iter().filter(|host| has_given(host)).collect();
        let is_there = |host| self.whole.contains(host) || self.fenced.contains(host);
        let is_all = self.lists.iter().flatten().all(is_there);
        self.suffice(faults, &whole)
            || (is_all && self.whole.iter().chain(&self.fenced).all(has_given))
    }
}

impl AntiEntropy {
    /// Fetches what can be had now, and lowers the fence if that was all. Answers whether it is down.
    pub(super) async fn fetch(&self, fetched: &mut Fetched) -> bool {
        let store_identity = self.replica.store_identity();
        if store_identity.is_of_new_node() {
            // It has never promised anything.
            return self.lower_fence(store_identity.store).await;
        }
        let Some(snapshot) = self.cluster.snapshot() else { return false };
        let me = self.cluster.me();
        // The metadata of a directory that went back may be older than its tables.
        let is_registered =
            snapshot.member(me).is_some_and(|member| member.store == store_identity.store);
        if !is_registered || !self.has_heard_of_all(&snapshot) {
            return false;
        }
        if fetched.store != Some(store_identity.store) {
            *fetched = Fetched { store: Some(store_identity.store), ..Fetched::default() };
        }
        let shares = shares(&snapshot, me);
        if !self.fetch_all(&shares, fetched).await {
            return false;
        }
        if fetched.suspect_ranges.is_none() {
            fetched.suspect_ranges = self.replica.suspect_ranges().ok();
        }
        let Some(suspect_ranges) = &mut fetched.suspect_ranges else { return false };
        if let Err(error) = self.check_suspect_ranges(&snapshot, suspect_ranges).await {
            tracing::debug!(error, "could not check yet which old rows were deleted");
            return false;
        }
        if let Err(error) = self.make_hints_good(&snapshot).await {
            tracing::warn!(error, "could not restore hints of rows held for other nodes yet");
            return false;
        }
        let is_lowered = self.lower_fence(store_identity.store).await;
        if is_lowered {
            tracing::info!(store = %store_identity.store, "recovered all rows from the other replicas");
        }
        is_lowered
    }

    async fn lower_fence(&self, store: StoreId) -> bool {
        if let Err(error) = self.fence.lower(store).await {
            tracing::warn!(%error, "could not record that recovery is complete, will retry");
        }
        self.fence.is_exchanged()
    }

    /// Whether all members are alive, or this node has listened for so long that the others are dead. Who
    /// is only about to be heard of may be the one that has what no other has.
    fn has_heard_of_all(&self, snapshot: &Snapshot) -> bool {
        let alive = self.cluster.alive();
        let listened = self.clock.now().saturating_duration_since(self.begun);
        listened >= LISTEN_MAX
            || snapshot.value.members.iter().all(|member| alive.contains(&member.host))
    }

    /// Keeps a hint of each row that this node holds for others and that has none. Damage may have taken
    /// the hint and left the row, which nobody would give back then, and which would block no purge.
    async fn make_hints_good(&self, snapshot: &Snapshot) -> Result<(), String> {
        for (range, owners) in held_for_others(snapshot, self.cluster.me()) {
            let mut rest = Some(range);
            while let Some(range) = rest {
                let found = self.replica.without_hints(&range, owners);
                let (rows, behind) = found.map_err(|error| error.to_string())?;
                if !rows.is_empty() {
                    tracing::warn!(
                        count = rows.len(),
                        "restoring lost hints of rows held for other nodes"
                    );
                    // One is enough: a node that only stands in tells all owners.
                    let kept = self.replica.keep_hints(rows, &owners[..1]).await;
                    kept.map_err(|error| error.to_string())?;
                }
                rest = behind;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Whether everything was fetched that has to be.
    pub(super) async fn fetch_all(&self, shares: &[SharedRanges], fetched: &mut Fetched) -> bool {
        let alive = self.cluster.alive();
        let mut are_fenced = BTreeMap::new();
        for share in shares.iter().filter(|share| alive.contains(&share.peer)) {
            if let Entry::Vacant(place) = are_fenced.entry(share.peer) {
                // Who does not answer is not known to be alive: a later round asks again.
                let Some(is_fenced) = self.is_fenced(share).await else { return false };
                place.insert(is_fenced);
            }
        }
        let mut partitions: BTreeMap<(TableEpoch, u16), Others> = BTreeMap::new();
        let (Some(snapshot), me) = (self.cluster.snapshot(), self.cluster.me()) else {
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
                let others = others.or_insert_with(|| Others::of(lists(), me));
                match are_fenced.get(&share.peer) {
                    Some(false) => others.whole.push(share.peer),
                    Some(true) => others.fenced.push(share.peer),
                    None => {}
                }
            }
        }
        let faults = self.options.faults;
        let mut given = BTreeSet::new();
        for share in shares {
            let is_open = |partition: &u16| {
                let others = &partitions[&(share.table_epoch, *partition)];
                others.asked(faults).any(|peer| *peer == share.peer)
                    && !fetched.complete.contains(&(share.table_epoch, share.peer, *partition))
            };
            let open = share.of(share.partitions.iter().copied().filter(is_open).collect());
            for part in open.parts(PARTITIONS_TOGETHER) {
                let outcome = self.run_session(&part, Mode::Pull, Duration::MAX).await;
                if outcome.failure.is_none() {
                    let sources = part.partitions.iter();
                    given.extend(sources.map(|number| (part.table_epoch, part.peer, *number)));
                }
                self.note(&part, &outcome);
            }
        }
        let of_whole = |(_, peer, _): &Source| !are_fenced[peer];
        fetched.complete.extend(given.iter().copied().filter(of_whole));
        let lacking = partitions.iter().filter(|((table_epoch, number), others)| {
            let has_given = |peer: &HostId| {
                let source = (*table_epoch, *peer, *number);
                given.contains(&source) || fetched.complete.contains(&source)
            };
            !others.are_enough(faults, has_given)
        });
        let lacking = lacking.count();
        if lacking > 0 && !std::mem::replace(&mut fetched.has_told, true) {
            tracing::info!(
                partitions = lacking,
                "recovery is waiting for more replicas: those alive may lack rows that were lost here"
            );
        }
        lacking == 0
    }
}

/// The ranges of rows that `me` can only hold for others, each with its owners: there is something
/// in few of them.
fn held_for_others(snapshot: &Snapshot, me: HostId) -> impl Iterator<Item = (KeyRange, &[HostId])> {
    let partitions = snapshot.ring.partitions();
    snapshot.keyspaces.values().flat_map(move |entry| {
        let owners = move |partition| (partition, entry.placement.replicas(partition));
        let foreign = partitions.iter().map(owners);
        let foreign = foreign.filter(move |(_, it)| !it.is_empty() && !it.contains(&me));
        foreign.flat_map(move |(partition, owners)| {
            let tokens = partitions.tokens_of(partition);
            let table_epochs = entry.tables.values().map(|table| table_epoch_of(table));
            table_epochs.map(move |table_epoch| (table_epoch.range_of_tokens(&tokens), owners))
        })
    })
}
