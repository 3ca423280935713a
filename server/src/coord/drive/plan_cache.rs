//! The places of partitions that were found, for as long as the metadata and who is alive stay the same.
//!
//! Where a row lies, who of its replicas is alive and what a level needs of them is the same for every
//! request of a partition, until a node comes or goes. Law: a place is handed out only under the very
//! metadata and the very view of the living that it was found under. Bound: one place for each partition
//! of each keyspace and level that is in use. Caller: [`plan`](super::replica_plan).

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use ring::{HostId, PartitionId, Placement};
use schema::Snapshot;
use types::Consistency;

use super::replica_plan::ReplicaPlan;

/// The places that are known.
#[derive(Debug, Default)]
pub struct ReplicaPlanCache(ArcSwap<View>);

/// What was found under one view of the cluster.
#[derive(Debug, Clone, Default)]
struct View {
    of: Option<(Arc<Snapshot>, Alive)>,
    groups: Vec<Group>,
}

type Alive = Arc<BTreeSet<HostId>>;

/// The places of all partitions of a keyspace at one level.
#[derive(Debug, Clone)]
struct Group {
    placement: Arc<Placement>,
    level: Consistency,
    is_sloppy: bool,
    plans: Arc<[OnceLock<Arc<ReplicaPlan>>]>,
}

/// Which place is meant.
pub(super) struct PlanKey<'a> {
    pub(super) snapshot: &'a Arc<Snapshot>,
    pub(super) alive: &'a Alive,
    pub(super) placement: &'a Arc<Placement>,
    pub(super) partition: PartitionId,
    pub(super) level: Consistency,
    pub(super) is_sloppy: bool,
}

impl ReplicaPlanCache {
    /// The place, if it is known.
    pub(super) fn find(&self, wanted: &PlanKey<'_>) -> Option<Arc<ReplicaPlan>> {
        let view = self.0.load();
        let group = view.group(wanted)?;
        group.plans[wanted.partition.index()].get().cloned()
    }

    /// Remembers a place.
    pub(super) fn keep(&self, wanted: &PlanKey<'_>, plan: &Arc<ReplicaPlan>) {
        self.0.rcu(|view| {
            if view.group(wanted).is_some() {
                return Arc::clone(view);
            }
            let is_same = view.is_of(wanted);
            let mut view = if is_same { View::clone(view) } else { View::default() };
            view.of = Some((Arc::clone(wanted.snapshot), Arc::clone(wanted.alive)));
            let count = wanted.snapshot.ring.partitions().count();
            view.groups.push(Group {
                placement: Arc::clone(wanted.placement),
                level: wanted.level,
                is_sloppy: wanted.is_sloppy,
                plans: (0..count).map(|_| OnceLock::new()).collect(),
            });
            Arc::new(view)
        });
        if let Some(group) = self.0.load().group(wanted) {
            // The first one has found the same.
            let _ = group.plans[wanted.partition.index()].set(Arc::clone(plan));
        }
    }
}

impl View {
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
