//! Chooses the replication of a keyspace that a restore creates.
//!
//! A restore writes at QUORUM. The keyspace keeps the replication that it has in the backup, unless
//! the target cluster lacks one of its data centers or has too few nodes for a quorum.

use std::collections::BTreeMap;

use ring::{HostId, Strategy};
use schema::{ClusterMetadata, Member};

/// Adapts a strategy to the `target` cluster. If none of its data centers is there, the replicas go
/// to the data center of `me`.
pub(super) fn adapt(stored: &Strategy, target: &ClusterMetadata, me: HostId) -> Strategy {
    let owners: Vec<&Member> = target.members.iter().filter(|it| target.stays(it.host)).collect();
    let at_most =
        |factor: u8, nodes: usize| u8::try_from(nodes).map_or(factor, |it| it.min(factor));
    let nodes_in = |name: &str| owners.iter().filter(|it| it.datacenter == name).count();
    let (wanted, possible) = match stored {
        Strategy::Simple { replication_factor } => {
            let replication_factor = at_most(*replication_factor, owners.len());
            (stored.clone(), Strategy::Simple { replication_factor })
        }
        Strategy::NetworkTopology(factors) => {
            let mut kept = factors.clone();
            kept.retain(|name, _| target.members.iter().any(|it| it.datacenter == *name));
            if !kept.iter().any(|(name, factor)| *factor > 0 && nodes_in(name) > 0)
                && let Some(home) = owners.iter().find(|it| it.host == me).or(owners.first())
                && let Some(largest) = factors.values().max()
            {
                kept = BTreeMap::from([(home.datacenter.clone(), *largest)]);
            }
            let possible =
                kept.iter().map(|(name, it)| (name.clone(), at_most(*it, nodes_in(name))));
            let possible = Strategy::NetworkTopology(possible.collect());
            (Strategy::NetworkTopology(kept), possible)
        }
    };
    let has_quorum = possible.replication_factor() > wanted.replication_factor() / 2;
    if has_quorum { wanted } else { possible }
}

/// Formats a strategy as the value of the `replication` option.
pub(super) fn as_cql(strategy: &Strategy) -> String {
    match strategy {
        Strategy::Simple { replication_factor } => {
            format!("{{'class': 'SimpleStrategy', 'replication_factor': {replication_factor}}}")
        }
        Strategy::NetworkTopology(factors) => {
            let factors = factors.iter().map(|(name, factor)| format!("'{name}': {factor}"));
            let factors = factors.collect::<Vec<_>>().join(", ");
            format!("{{'class': 'NetworkTopologyStrategy', {factors}}}")
        }
    }
}

#[cfg(test)]
mod tests {
    use schema::MetadataChange;
    use schema::testing::{after, formed, host, member};

    use super::*;

    fn factors(factors: &[(&str, u8)]) -> Strategy {
        Strategy::NetworkTopology(factors.iter().map(|&(name, it)| (name.to_owned(), it)).collect())
    }

    #[test]
    fn replication_changes_only_if_the_target_cannot_provide_it() {
        // Three nodes in dc1, and one in dc2.
        let fourth = Member { datacenter: "dc2".to_owned(), ..member(4) };
        let target = after(formed(), &[MetadataChange::Join(fourth)]);
        let simple = |replication_factor| Strategy::Simple { replication_factor };
        for (stored, me, wanted) in [
            (simple(5), 1, simple(5)),
            (simple(8), 1, simple(4)),
            (factors(&[("dc1", 3), ("dc2", 3)]), 1, factors(&[("dc1", 3), ("dc2", 3)])),
            (factors(&[("dc1", 3), ("old", 0)]), 1, factors(&[("dc1", 3)])),
            (factors(&[("dc1", 2), ("old", 3)]), 4, factors(&[("dc1", 2)])),
            (factors(&[("dc2", 0), ("east", 2), ("west", 3)]), 1, factors(&[("dc1", 3)])),
            (factors(&[("east", 3)]), 4, factors(&[("dc2", 1)])),
        ] {
            assert_eq!(adapt(&stored, &target, host(me)), wanted, "{}", as_cql(&stored));
        }
    }
}
