//! Works out which nodes count towards a consistency level while others are down, and which levels
//! are unavailable.
//!
//! Replica plans use the former. The admin API uses the latter to show the effect of an outage.

use std::collections::BTreeSet;

use ring::{HostId, PartitionId, Placement, StandIn, Tally};
use schema::{KeyspaceEntry, Snapshot};
use types::Consistency;

/// The cluster as one node sees it.
#[derive(Debug, Clone, Copy)]
pub struct ClusterView<'a> {
    /// The latest metadata that the node has.
    pub snapshot: &'a Snapshot,
    /// The live nodes.
    pub alive: &'a BTreeSet<HostId>,
    /// The node whose view this is.
    pub me: HostId,
}

/// How much of a keyspace is unavailable at a consistency level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// The rows of some ring partitions.
    Some,
    /// Every row.
    All,
}

impl<'a> ClusterView<'a> {
    fn datacenter(&self, host: HostId) -> &'a str {
        self.snapshot.member(host).map_or("", |member| &member.datacenter)
    }

    /// Returns the stand-ins for the down replicas of a ring partition, and an empty tally of all
    /// nodes that count towards `level`.
    pub(super) fn stand_ins_and_tally(
        &self,
        placement: &Placement,
        partition: PartitionId,
        level: Consistency,
        is_sloppy: bool,
    ) -> (Vec<StandIn>, Tally) {
        let stand_ins = if is_sloppy {
            placement.stand_ins(&self.snapshot.goal, partition, |host| self.alive.contains(&host))
        } else {
            Vec::new()
        };
        let tally = placement.tally(partition, level, self.datacenter(self.me), &stand_ins);
        (stand_ins, tally)
    }

    /// Whether no row of a keyspace can meet `level` on this node, even with all members up. Moving
    /// ring partitions may still get the missing replicas.
    pub fn can_never_meet(&self, keyspace: &str, level: Consistency) -> bool {
        let Some(entry) = self.snapshot.keyspaces.get(keyspace) else { return false };
        let fails = |partition| {
            let (_, tally) = self.stand_ins_and_tally(&entry.placement, partition, level, false);
            tally.check_alive(|_| true).is_err()
        };
        self.snapshot.ring.partitions().iter().all(fails) && self.snapshot.value.is_settled()
    }

    /// Returns the levels that this node's clients are likely to use in a keyspace, weakest first.
    pub fn usual_levels(&self, entry: &KeyspaceEntry) -> Vec<Consistency> {
        use Consistency::{All, EachQuorum, LocalQuorum, One, Quorum};
        let here = self.datacenter(self.me);
        if self.snapshot.value.members.iter().all(|member| member.datacenter == here) {
            vec![One, Quorum, All]
        } else if self.can_never_meet(&entry.keyspace.name, LocalQuorum) {
            vec![One, Quorum, EachQuorum, All]
        } else {
            vec![One, LocalQuorum, Quorum, EachQuorum, All]
        }
    }

    /// Returns for how much of a keyspace too few replicas are live for `level`, or `None` if it
    /// works for all rows. `is_sloppy` is the table's `sloppy_quorum`.
    pub fn extent_of_failure(
        &self,
        entry: &KeyspaceEntry,
        level: Consistency,
        is_sloppy: bool,
    ) -> Option<Extent> {
        let is_sloppy = allows_stand_ins(level, is_sloppy);
        let partitions = self.snapshot.ring.partitions();
        let fails = |partition: &PartitionId| {
            let (_, tally) =
                self.stand_ins_and_tally(&entry.placement, *partition, level, is_sloppy);
            tally.check_alive(|host| self.alive.contains(&host)).is_err()
        };
        match partitions.iter().filter(fails).count() {
            0 => None,
            all if all == partitions.count() => Some(Extent::All),
            _ => Some(Extent::Some),
        }
    }
}

/// Whether stand-ins count towards `level`.
///
/// They never count at levels that promise true replicas. They always count at `ANY`, which only
/// requires that some node has the write. At other levels the table's `sloppy_quorum` decides.
pub(super) fn allows_stand_ins(level: Consistency, is_sloppy: bool) -> bool {
    match level {
        Consistency::Any => true,
        Consistency::All
        | Consistency::EachQuorum
        | Consistency::Serial
        | Consistency::LocalSerial => false,
        _ => is_sloppy,
    }
}

#[cfg(test)]
mod tests {
    use schema::Conflict;
    use schema::testing::member;

    use super::*;
    use crate::fixture::{create_table_with, metadata_of};

    /// A cluster with replication factor 3 and one table, with or without a sloppy quorum.
    fn cluster(nodes: u8, is_sloppy: bool) -> Snapshot {
        let in_one_rack = |number| schema::Member { rack: member(1).rack, ..member(number) };
        let members: Vec<_> = (1..=nodes).map(in_one_rack).collect();
        let table = create_table_with(|spec| spec.sloppy_quorum = Some(is_sloppy));
        Snapshot::new(metadata_of(&members, &[table])).unwrap()
    }

    fn failing(snapshot: &Snapshot, down: &[u8]) -> Vec<(Consistency, Extent)> {
        let hosts = snapshot.value.members.iter().map(|member| member.host);
        let is_down = |host: &HostId| down.iter().any(|number| member(*number).host == *host);
        let alive = hosts.filter(|host| !is_down(host)).collect();
        let view = ClusterView { snapshot, alive: &alive, me: member(1).host };
        let entry = &snapshot.keyspaces["app"];
        let is_sloppy = entry.tables["t"].sloppy_quorum;
        let failure = |level| Some((level, view.extent_of_failure(entry, level, is_sloppy)?));
        view.usual_levels(entry).into_iter().filter_map(failure).collect()
    }

    #[test]
    fn a_quorum_of_three_replicas_survives_one_down_node_but_not_two() {
        use Consistency::{All, One, Quorum};
        let three = cluster(3, false);
        assert_eq!(three.table("app", "t").unwrap().conflict, Conflict::Siblings);
        assert_eq!(failing(&three, &[]), []);
        assert_eq!(failing(&three, &[2]), [(All, Extent::All)]);
        assert_eq!(failing(&three, &[2, 3]), [(Quorum, Extent::All), (All, Extent::All)]);
        let five = cluster(5, false);
        assert_eq!(failing(&five, &[2]), [(All, Extent::Some)]);
        assert_eq!(failing(&five, &[2, 3]), [(Quorum, Extent::Some), (All, Extent::All)]);
        let all_but_one = failing(&five, &[2, 3, 4, 5]);
        assert_eq!(all_but_one[0], (One, Extent::Some), "{all_but_one:?}");
    }

    #[test]
    fn a_sloppy_quorum_stays_available_with_stand_ins() {
        let five = cluster(5, true);
        assert_eq!(failing(&five, &[2, 3]), [(Consistency::All, Extent::All)]);
    }
}
