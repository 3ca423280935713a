//! Chooses the nodes that store a batch log: preferably two other nodes, so that the batch is
//! replayed soon after a crash of the coordinator.
//!
//! As in Cassandra, nodes of the coordinator's data center come first. If possible, their racks
//! differ from the coordinator's and from each other. The replicas of the batch's rows play no
//! role.

use ring::HostId;
use schema::Member;

/// The number of nodes that store a batch log, if the cluster has that many.
pub(super) const HOLDERS: usize = 2;

/// The location of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Location<'a> {
    /// Its data center.
    pub(super) datacenter: &'a str,
    /// Its rack.
    pub(super) rack: &'a str,
}

impl<'a> Location<'a> {
    /// The location of a member.
    pub(in crate::coord) fn of(member: &'a Member) -> Self {
        Self { datacenter: &member.datacenter, rack: &member.rack }
    }
}

/// Sorts the other nodes by their suitability as log holders. The sort is stable.
pub(super) fn in_order(me: Location<'_>, others: &[(HostId, Location<'_>)]) -> Vec<HostId> {
    let mut racks = vec![me];
    let mut first = Vec::new();
    let mut rest = Vec::new();
    for (host, place) in others {
        if place.datacenter == me.datacenter && !racks.contains(place) {
            racks.push(*place);
            first.push(*host);
        } else {
            rest.push((place.datacenter != me.datacenter, *host));
        }
    }
    rest.sort_by_key(|(is_far, _)| *is_far);
    first.extend(rest.into_iter().map(|(_, host)| host));
    first
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn ordered(others: &[(&'static str, &'static str)]) -> Vec<u128> {
        let place = |(datacenter, rack)| Location { datacenter, rack };
        let others: Vec<_> = (1..)
            .zip(others)
            .map(|(number, at)| (HostId(Uuid::from_u128(number)), place(*at)))
            .collect();
        in_order(place(("here", "a")), &others).iter().map(|host| host.0.as_u128()).collect()
    }

    #[test]
    fn other_racks_of_the_local_data_center_come_first() {
        assert_eq!(
            ordered(&[("here", "a"), ("here", "b"), ("here", "b"), ("here", "c")]),
            [2, 4, 1, 3]
        );
        assert_eq!(ordered(&[("far", "b"), ("here", "a"), ("far", "c")]), [2, 1, 3]);
        assert_eq!(ordered(&[]), []);
    }
}
