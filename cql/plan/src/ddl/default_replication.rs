//! The replication of a keyspace that specifies no factor, and advice once a cluster has outgrown
//! it.

use std::collections::BTreeMap;

use ring::Strategy;
use schema::ClusterMetadata;
use sql::{Literal, Name};

use super::replication::Class;

/// The replication factor of a data center with enough nodes.
const FACTOR: u8 = 3;
/// How many keyspaces get their own line of advice.
const ADVICE_MAX: usize = 5;

/// Returns the ALTER KEYSPACE for each keyspace with one replica, if there are nodes for more.
pub fn replication_advice(metadata: &ClusterMetadata) -> Vec<String> {
    let possible = factors(metadata);
    let mut lines = metadata.schema.keyspaces.values().filter_map(|keyspace| {
        let raised = option(&raised(&keyspace.strategy, &possible)?);
        let name = Name::new(keyspace.name.as_str());
        let each = if keyspace.strategy.replication_factor() > 1 { " per data center" } else { "" };
        Some(format!(
            "keyspace {name} has only one replica{each}: ALTER KEYSPACE {name} WITH {raised};"
        ))
    });
    let mut advice: Vec<String> = lines.by_ref().take(ADVICE_MAX).collect();
    let more = lines.count();
    advice.extend((more > 0).then(|| format!("further keyspaces with one replica: {more}")));
    advice
}

/// Returns the default strategy of a class and the warning that names it, or `None` while all nodes
/// that store data are leaving.
pub(super) fn choose(
    keyspace: &Name,
    class: Class,
    metadata: &ClusterMetadata,
) -> Option<(Strategy, String)> {
    let possible = factors(metadata);
    let (strategy, each) = match class {
        Class::Simple => (Strategy::Simple { replication_factor: simple_factor(&possible) }, ""),
        Class::NetworkTopology => (Strategy::NetworkTopology(possible), " per data center"),
    };
    let warning = format!(
        "keyspace {keyspace} gets one replica per node, up to {FACTOR}{each}: {}",
        option(&strategy)
    );
    (strategy.replication_factor() > 0).then_some((strategy, warning))
}

/// Counts the nodes of each data center, up to [`FACTOR`]. Joining and leaving nodes do not count,
/// because a quorum must be possible both before and after their moves.
fn factors(metadata: &ClusterMetadata) -> BTreeMap<String, u8> {
    let mut factors = BTreeMap::new();
    for member in &metadata.members {
        if metadata.stays(member.host) && metadata.owns_partitions(member.host) {
            let factor: &mut u8 = factors.entry(member.datacenter.clone()).or_default();
            *factor = FACTOR.min(*factor + 1);
        }
    }
    factors
}

/// Counts the nodes of all data centers, up to [`FACTOR`].
fn simple_factor(possible: &BTreeMap<String, u8>) -> u8 {
    possible.values().fold(0, |sum, nodes| FACTOR.min(sum + nodes))
}

/// Raises factors of 1 to the `possible` ones. The class and the data centers stay the same.
fn raised(current: &Strategy, possible: &BTreeMap<String, u8>) -> Option<Strategy> {
    let mut raised = current.clone();
    match &mut raised {
        Strategy::Simple { replication_factor } if *replication_factor == 1 => {
            *replication_factor = simple_factor(possible);
        }
        Strategy::NetworkTopology(factors) if factors.values().all(|factor| *factor <= 1) => {
            for (datacenter, factor) in factors {
                *factor *= possible.get(datacenter).copied().unwrap_or(1);
            }
        }
        _ => {}
    }
    (raised.replication_factor() > current.replication_factor()).then_some(raised)
}

/// Formats a strategy as the option `replication`.
fn option(strategy: &Strategy) -> String {
    let entries = match strategy {
        Strategy::Simple { replication_factor } => {
            format!("'SimpleStrategy', 'replication_factor': {replication_factor}")
        }
        Strategy::NetworkTopology(factors) => {
            let each =
                factors.iter().map(|(name, n)| format!("{}: {n}", Literal::Text(name.clone())));
            format!("'NetworkTopologyStrategy', {}", each.collect::<Vec<_>>().join(", "))
        }
    };
    format!("replication = {{'class': {entries}}}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Plan;
    use crate::fixture::Fixture;

    #[test]
    fn a_keyspace_without_replication_says_what_it_gets() {
        let Ok(Plan::Schema(plan)) = Fixture::new().plan("CREATE DATABASE x") else { panic!() };
        let wanted = "keyspace x gets one replica per node, up to 3 per data center: replication = \
                      {'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 1}";
        assert_eq!(plan.warnings, [wanted]);
    }

    #[test]
    fn a_class_without_a_factor_gets_the_default_factors() {
        let network = [("dc1".to_owned(), 2), ("dc2".to_owned(), 1)];
        for (class, wanted) in [
            ("SimpleStrategy", Strategy::Simple { replication_factor: 3 }),
            ("NetworkTopologyStrategy", Strategy::NetworkTopology(network.into())),
        ] {
            let mut fixture = Fixture::new();
            let text = format!("CREATE KEYSPACE x WITH replication = {{'class': '{class}'}}");
            let Ok(Plan::Schema(plan)) = fixture.plan(&text) else { panic!("{text}") };
            assert!(plan.warnings[0].ends_with(&option(&wanted)), "{:?}", plan.warnings);
            fixture.define(&text);
            assert_eq!(fixture.snapshot.value.schema.keyspaces["x"].strategy, wanted);
        }
    }

    #[test]
    fn advice_is_given_only_where_more_replicas_fit() {
        let mut fixture = Fixture::new();
        for (name, replication) in [
            ("\"A\"", "'SimpleStrategy', 'replication_factor': 1"),
            ("b", "'NetworkTopologyStrategy', 'dc1': 1"),
            ("c", "'NetworkTopologyStrategy', 'dc2': 1"),
        ] {
            fixture.define(&format!(
                "CREATE KEYSPACE {name} WITH replication = {{'class': {replication}}}"
            ));
        }
        let wanted = [
            "keyspace \"A\" has only one replica: ALTER KEYSPACE \"A\" WITH replication = \
             {'class': 'SimpleStrategy', 'replication_factor': 3};",
            "keyspace b has only one replica: ALTER KEYSPACE b WITH replication = \
             {'class': 'NetworkTopologyStrategy', 'dc1': 2};",
        ];
        assert_eq!(replication_advice(&fixture.snapshot.value), wanted);
    }
}
