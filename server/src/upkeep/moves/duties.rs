//! Pure functions that compute one node's duties for moving ring partitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::faults::{Faults, plant};
use ring::{HostId, PartitionId, Placement, StoreId};
use schema::{Member, PartitionState, Snapshot};

/// A keyspace and the peer to copy it from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) keyspace: String,
    pub(super) peer: HostId,
}

/// The ring partitions to copy from each source.
#[derive(Debug, Default)]
pub(super) struct Sources(BTreeMap<Source, Vec<u16>>);

impl Sources {
    pub(super) fn add(&mut self, partition: u16, sources: Vec<Source>) {
        for source in sources {
            self.0.entry(source).or_default().push(partition);
        }
    }

    pub(super) fn all(self) -> impl Iterator<Item = (Source, Vec<u16>)> {
        self.0.into_iter()
    }
}

/// The state from which a node computes its duties.
#[derive(Debug, Clone, Copy)]
pub(super) struct MoveInputs<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) alive: &'a BTreeSet<HostId>,
    pub(super) me: HostId,
    /// This node's store id.
    pub(super) store: StoreId,
    /// Peers that last reported possibly missing rows. They are used only if others are too few.
    pub(super) lacking: &'a BTreeSet<HostId>,
    pub(super) faults: Faults,
}

impl<'a> MoveInputs<'a> {
    /// Returns the joint ring partitions that this node must report complete, each with the
    /// metadata epoch at which its replica sets changed. This node is either a new replica, or a
    /// remaining one in a replica set that shrinks.
    pub(super) fn to_complete(self) -> Vec<(PartitionId, u64)> {
        let has_part = |partition, placement: &Placement| {
            is_newcomer(placement, partition, self.me)
                || (placement.next(partition).contains(&self.me)
                    && !placement.is_covered(partition, |_| false))
        };
        let open = self.partitions().filter(|(partition, state)| {
            state.joint.is_some()
                && !state.reported_by.contains(&self.store)
                && self.placements().any(|(_, placement)| has_part(*partition, placement))
        });
        open.map(|(partition, state)| (partition, state.since)).collect()
    }

    /// Returns the sources that this node must pull from to complete a ring partition. These are
    /// all leaving replicas that are not lost, and half of the old replica set in each data center,
    /// rounded up, or all that remain after an accepted loss. This node counts towards that half if
    /// `counts_me` is set. Returns `None` if too few are live.
    pub(super) fn sources(self, partition: PartitionId, counts_me: bool) -> Option<Vec<Source>> {
        let mut all = Vec::new();
        for (name, placement) in self.placements() {
            let next = placement.next(partition);
            if !next.contains(&self.me) {
                continue;
            }
            let old = placement.counted(partition).next()?;
            let old: Vec<_> = old.located(partition).collect();
            let is_leaver =
                |host: &HostId| !next.contains(host) && !self.snapshot.value.is_lost(*host);
            let mut asked: Vec<HostId> = old.iter().map(|it| it.0).filter(is_leaver).collect();
            if !asked.iter().all(|host| self.alive.contains(host)) {
                return None;
            }
            let datacenters: BTreeSet<&str> = old.iter().map(|(_, name)| *name).collect();
            for datacenter in datacenters {
                let near = old.iter().filter(|(_, it)| *it == datacenter).map(|(host, _)| *host);
                let near: Vec<HostId> = near.collect();
                let is_heard =
                    |host: &&HostId| asked.contains(host) || (**host == self.me && counts_me);
                let heard = near.iter().filter(is_heard).count();
                let lacking = self.snapshot.value.sources_needed(&near).saturating_sub(heard);
                let others = near.into_iter().filter(|host| {
                    let may_answer =
                        self.alive.contains(host) && !self.snapshot.value.is_lost(*host);
                    *host != self.me && may_answer && !asked.contains(host)
                });
                let mut others: Vec<HostId> = others.collect();
                others.sort_by_key(|host| self.lacking.contains(host));
                others.truncate(lacking);
                if others.len() < lacking {
                    return None;
                }
                asked.extend(others);
            }
            all.extend(asked.into_iter().map(|peer| Source { keyspace: name.clone(), peer }));
        }
        Some(all)
    }

    /// Returns the ring partitions that this node must pre-copy and has not reported ready,
    /// starting with those that have lost replicas. If a partition has no new replica, the first
    /// remaining replica reports it.
    pub(super) fn to_copy(self) -> Vec<PartitionId> {
        let goal = self.snapshot.value.goal();
        let has_part = |partition: PartitionId| {
            let has_newcomers = self.placements().any(|(_, placement)| {
                let next = placement.next(partition);
                next.iter().any(|host| !placement.old(partition).contains(host))
            });
            self.placements().any(|(_, placement)| {
                is_newcomer(placement, partition, self.me)
                    || (!has_newcomers && placement.next(partition).first() == Some(&self.me))
            })
        };
        let open = self.partitions().filter(|(partition, state)| {
            let waits = state.joint.is_none() && state.layout != goal;
            waits && !state.reported_by.contains(&self.store) && has_part(*partition)
        });
        let mut open: Vec<PartitionId> = open.map(|(partition, _)| partition).collect();
        open.sort_by_key(|partition| {
            let mut old = self.placements().flat_map(|(_, placement)| placement.old(*partition));
            !old.any(|host| self.snapshot.value.is_lost(*host))
        });
        open
    }

    /// Returns the pre-copy sources of a ring partition: one live replica per keyspace in which
    /// this node is a new replica, in its own data center if possible. Returns `None` while a
    /// participant is down, because the joint phase would soon be withdrawn.
    pub(super) fn copy_sources(self, partition: PartitionId) -> Option<Vec<Source>> {
        let mut sources = Vec::new();
        for (name, placement) in self.placements() {
            if !self.can_move(placement, partition, |host| self.alive.contains(&host)) {
                return None;
            }
            let old = placement.old(partition);
            // If all old replicas were given up, there is nothing to copy.
            let has_copies = !old.iter().all(|host| self.snapshot.value.is_given_up(*host));
            if is_newcomer(placement, partition, self.me) && has_copies {
                let living = old.iter().filter(|host| self.alive.contains(host));
                let mut living: Vec<&HostId> = living.collect();
                let datacenter = |host| self.snapshot.member(host).map(|it| &it.datacenter);
                let is_near = |host: &&HostId| datacenter(**host) == datacenter(self.me);
                if living.iter().any(is_near) {
                    living.retain(is_near);
                }
                // A replica that leaves can later delete its rows without another comparison.
                let leaves = |host: &&HostId| !placement.next(partition).contains(host);
                if living.iter().any(leaves) {
                    living.retain(leaves);
                }
                // Spread neighboring ring partitions over different sources.
                let peer = **living.get(partition.index() % living.len().max(1))?;
                sources.push(Source { keyspace: name.clone(), peer });
            }
        }
        Some(sources)
    }

    /// Returns the joint ring partitions that are stuck because a participant is down, and that
    /// this node must withdraw as the first live member of the old replica set.
    pub(super) fn to_withdraw(self, is_dead: impl Fn(HostId) -> bool) -> Vec<(u16, u64)> {
        let stuck = self.partitions().filter(|(partition, state)| {
            let mut old = self.placements().flat_map(|(_, placement)| placement.old(*partition));
            state.joint.is_some()
                && old.find(|host| self.alive.contains(host)) == Some(&self.me)
                && self.placements().any(|(_, placement)| {
                    !self.can_move(placement, *partition, |host| !is_dead(host))
                })
        });
        stuck.map(|(partition, state)| (partition.number(), state.since)).collect()
    }

    /// Returns each keyspace's ring partitions that this node neither owns nor is about to own.
    pub(super) fn foreign(self) -> impl Iterator<Item = (&'a String, PartitionId)> {
        self.placements().flat_map(move |(name, placement)| {
            let partitions = self.snapshot.ring.partitions().iter();
            let foreign = partitions.filter(move |it| self.is_foreign_in(placement, *it));
            foreign.map(move |partition| (name, partition))
        })
    }

    /// Returns whether [`Self::foreign`] includes this ring partition of `keyspace`.
    pub(super) fn is_foreign(self, keyspace: &str, partition: PartitionId) -> bool {
        let entry = self.snapshot.keyspaces.get(keyspace);
        entry.is_some_and(|entry| self.is_foreign_in(&entry.placement, partition))
    }

    fn is_foreign_in(self, placement: &Placement, partition: PartitionId) -> bool {
        if placement.old(partition).contains(&self.me) {
            return false;
        }
        plant!(self.faults, CleanEagerly, return true);
        !placement.is_moving(partition) && !placement.goal(partition).contains(&self.me)
    }

    /// Returns whether this node is a new replica of the ring partition in any keyspace.
    pub(super) fn is_new_to(self, partition: PartitionId) -> bool {
        self.placements().any(|(_, placement)| is_newcomer(placement, partition, self.me))
    }

    /// Returns whether any node has already reported on the ring partition's current step.
    pub(super) fn has_reports(self, partition: PartitionId) -> bool {
        !self.snapshot.value.partition_states[partition.index()].reported_by.is_empty()
    }

    /// Returns the store of a leaving acceptor and the store to replace it with. Returns `None`
    /// unless this node is the first live acceptor, which proposes the replacement.
    pub(super) fn seats(self) -> Option<(StoreId, StoreId)> {
        let value = &self.snapshot.value;
        let votes = |member: &&Member| value.acceptors.now().contains(member.store);
        let is_alive = |member: &&Member| self.alive.contains(&member.host);
        let is_going = |member: &&Member| value.leaving.contains_key(&member.host);
        let going = value.members.iter().filter(votes).find(is_going)?;
        let first = value.members.iter().filter(votes).find(is_alive)?;
        let staying = value.members.iter().filter(|it| !votes(it) && !is_going(it));
        let new = staying.into_iter().find(is_alive)?;
        (first.host == self.me).then_some((going.store, new.store))
    }

    /// Returns each keyspace's ring partitions that this node owns, with the other owners that are
    /// not lost.
    pub(super) fn held(
        self,
    ) -> impl Iterator<Item = (&'a str, PartitionId, impl Iterator<Item = HostId> + 'a)> {
        self.placements().flat_map(move |(name, placement)| {
            let partitions = self.snapshot.ring.partitions().iter();
            let held = partitions.filter(move |it| placement.old(*it).contains(&self.me));
            held.map(move |partition| {
                let others = placement.old(partition).iter().copied();
                let stays =
                    move |host: &HostId| *host != self.me && !self.snapshot.value.is_lost(*host);
                (name.as_str(), partition, others.filter(stays))
            })
        })
    }

    /// Returns whether only down nodes keep this node from passing on its remaining ring partitions
    /// or its vote.
    pub(super) fn waits_for_dead(self, is_dead: impl Fn(HostId) -> bool) -> bool {
        let value = &self.snapshot.value;
        let is_stuck = |partition: PartitionId, state: &PartitionState| {
            state.joint.is_none()
                && state.layout != value.goal()
                && self
                    .placements()
                    .any(|(_, placement)| !self.can_move(placement, partition, |it| !is_dead(it)))
        };
        let is_held = |partition: PartitionId| {
            self.placements().any(|(_, placement)| placement.old(partition).contains(&self.me))
        };
        let votes = |member: &Member| value.acceptors.now().contains(member.store);
        let keeps_vote = value.member(self.me).is_some_and(votes);
        let may_vote = |it: &Member| !value.leaving.contains_key(&it.host) && !votes(it);
        let has_heir = value.members.iter().any(|it| may_vote(it) && self.alive.contains(&it.host));
        let mut held = self.partitions().filter(|(partition, _)| is_held(*partition));
        let mut all = self.partitions();
        (!keeps_vote || !has_heir)
            && held.all(|(partition, state)| is_stuck(partition, state))
            && (keeps_vote || all.any(|(partition, state)| is_stuck(partition, state)))
    }

    /// Returns whether the live nodes form a majority without this node, both among the acceptors
    /// and in each data center for every ring partition that it owns.
    pub(super) fn is_spare(self) -> bool {
        let value = &self.snapshot.value;
        let lives =
            |host: HostId| host != self.me && self.alive.contains(&host) && !value.is_lost(host);
        let voters = value.acceptors.now();
        let living = value.members.iter().filter(|it| voters.contains(it.store) && lives(it.host));
        let are_covered = |placement: &Placement, partition| {
            let Some(old) = placement.counted(partition).next() else { return true };
            let mut datacenters: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
            for (host, datacenter) in old.located(partition) {
                let (all, living) = datacenters.entry(datacenter).or_default();
                *all += 1;
                *living += usize::from(lives(host));
            }
            datacenters.values().all(|(all, living)| 2 * living > *all)
        };
        2 * living.count() > voters.as_slice().len()
            && self.placements().all(|(_, placement)| {
                let partitions = self.snapshot.ring.partitions().iter();
                let mut held = partitions.filter(|it| placement.old(*it).contains(&self.me));
                held.all(|partition| are_covered(placement, partition))
            })
    }

    fn partitions(self) -> impl Iterator<Item = (PartitionId, &'a PartitionState)> {
        self.snapshot.ring.partitions().iter().zip(&self.snapshot.value.partition_states)
    }

    fn placements(self) -> impl Iterator<Item = (&'a String, &'a Placement)> {
        self.snapshot.keyspaces.iter().map(|(name, entry)| (name, entry.placement.as_ref()))
    }

    /// Returns whether all participants in a move are live: the new replicas, the leaving replicas
    /// that are not lost and, if the replica set shrinks, a majority of the remaining replicas.
    fn can_move(
        self,
        placement: &Placement,
        partition: PartitionId,
        is_alive: impl Fn(HostId) -> bool,
    ) -> bool {
        let (old, next) = (placement.old(partition), placement.next(partition));
        let leavers = old.iter().filter(|host| !next.contains(host));
        let mut leavers = leavers.filter(|host| !self.snapshot.value.is_lost(**host));
        let mut newcomers = next.iter().filter(|host| !old.contains(host));
        leavers.all(|host| is_alive(*host))
            && newcomers.all(|host| is_alive(*host))
            && placement.is_covered(partition, is_alive)
    }
}

fn is_newcomer(placement: &Placement, partition: PartitionId, host: HostId) -> bool {
    placement.next(partition).contains(&host) && !placement.old(partition).contains(&host)
}

#[cfg(test)]
mod tests;
