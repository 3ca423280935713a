//! Caches replica plans until the metadata or the set of live nodes changes.
//!
//! All requests with the same keyspace, ring partition and consistency level have the same
//! [`ReplicaPlan`]. The cache holds at most one plan per such combination in use, and one more if
//! the keyspace has both sloppy and strict quorums.
//!
//! Invariant: a plan is returned only for the very metadata snapshot and live set from which it was
//! computed. They are compared by pointer.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use ring::{HostId, PartitionId, Placement};
use schema::Snapshot;
use types::Consistency;

use super::replica_plan::ReplicaPlan;

/// The cached replica plans.
#[derive(Debug, Default)]
pub struct ReplicaPlanCache(ArcSwap<CachedPlans>);

/// The plans that were computed from one metadata snapshot and one live set.
#[derive(Debug, Clone, Default)]
struct CachedPlans {
    of: Option<(Arc<Snapshot>, Alive)>,
    groups: Vec<Group>,
}

type Alive = Arc<BTreeSet<HostId>>;

/// The plans of one keyspace and level, indexed by ring partition.
#[derive(Debug, Clone)]
struct Group {
    placement: Arc<Placement>,
    level: Consistency,
    is_sloppy: bool,
    plans: Arc<[OnceLock<Arc<ReplicaPlan>>]>,
}

/// Everything that a replica plan depends on.
pub(super) struct PlanKey<'a> {
    pub(super) snapshot: &'a Arc<Snapshot>,
    pub(super) alive: &'a Alive,
    pub(super) placement: &'a Arc<Placement>,
    pub(super) partition: PartitionId,
    pub(super) level: Consistency,
    pub(super) is_sloppy: bool,
}

impl ReplicaPlanCache {
    /// Returns the cached plan, if there is one.
    pub(super) fn find(&self, wanted: &PlanKey<'_>) -> Option<Arc<ReplicaPlan>> {
        let cached = self.0.load();
        let group = cached.group(wanted)?;
        group.plans[wanted.partition.index()].get().cloned()
    }

    /// Caches a plan. Plans of another snapshot or live set are discarded.
    pub(super) fn keep(&self, wanted: &PlanKey<'_>, plan: &Arc<ReplicaPlan>) {
        self.0.rcu(|cached| {
            if cached.group(wanted).is_some() {
                return Arc::clone(cached);
            }
            let is_same = cached.is_of(wanted);
            let mut cached =
                if is_same { CachedPlans::clone(cached) } else { CachedPlans::default() };
            cached.of = Some((Arc::clone(wanted.snapshot), Arc::clone(wanted.alive)));
            let count = wanted.snapshot.ring.partitions().count();
            cached.groups.push(Group {
                placement: Arc::clone(wanted.placement),
                level: wanted.level,
                is_sloppy: wanted.is_sloppy,
                plans: (0..count).map(|_| OnceLock::new()).collect(),
            });
            Arc::new(cached)
        });
        if let Some(group) = self.0.load().group(wanted) {
            // If another thread was first, it has stored an equal plan.
            let _ = group.plans[wanted.partition.index()].set(Arc::clone(plan));
        }
    }
}

impl CachedPlans {
    fn is_of(&self, wanted: &PlanKey<'_>) -> bool {
        self.of.as_ref().is_some_and(|(snapshot, alive)| {
            Arc::ptr_eq(snapshot, wanted.snapshot) && Arc::ptr_eq(alive, wanted.alive)
        })
    }

    fn group(&self, wanted: &PlanKey<'_>) -> Option<&Group> {
        let is_it = |group: &&Group| {
            Arc::ptr_eq(&group.placement, wanted.placement)
                && (group.level, group.is_sloppy) == (wanted.level, wanted.is_sloppy)
        };
        self.groups.iter().find(is_it).filter(|_| self.is_of(wanted))
    }
}
