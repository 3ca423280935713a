//! Parses the `replication` option of a keyspace, and warns about risky replication factors.

use std::collections::BTreeMap;

use ring::Strategy;
use schema::{ClusterMetadata, MetadataChange};

use crate::error::DefinitionError;

/// The optional Java package prefix of Cassandra's replication strategies.
const STRATEGY_PACKAGE: &str = "org.apache.cassandra.locator.";
const SIMPLE: &str = "SimpleStrategy";
const NETWORK_TOPOLOGY: &str = "NetworkTopologyStrategy";
const FACTOR: &str = "replication_factor";

/// The replication that a statement specifies.
#[derive(Debug)]
pub(super) enum Replication {
    /// A strategy with its replication factors.
    Complete(Strategy),
    /// Only a strategy class.
    Class(Class),
}

/// A replication strategy without its factors.
#[derive(Debug, Clone, Copy)]
pub(super) enum Class {
    Simple,
    NetworkTopology,
}

impl Replication {
    /// Parses a replication map.
    pub(super) fn parse(
        options: Vec<(String, String)>,
        metadata: &ClusterMetadata,
    ) -> Result<Self, DefinitionError> {
        let mut options: BTreeMap<String, String> = options.into_iter().collect();
        let class = options.remove("class").ok_or(DefinitionError::StrategyMissing)?;
        let class = match class.strip_prefix(STRATEGY_PACKAGE).unwrap_or(&class) {
            SIMPLE => Class::Simple,
            NETWORK_TOPOLOGY => Class::NetworkTopology,
            _ => return Err(DefinitionError::UnknownStrategy { class }),
        };
        if options.is_empty() {
            return Ok(Self::Class(class));
        }
        let everywhere = options.remove(FACTOR);
        if let (Class::Simple, Some(option)) = (class, options.keys().next().cloned()) {
            return Err(DefinitionError::StrategyOption { option, strategy: SIMPLE });
        }
        // A misspelled exception to a common factor would leave replicas where none are wanted.
        let is_unknown =
            |name: &&String| !metadata.members.iter().any(|it| it.datacenter == **name);
        if let (Some(_), Some(option)) = (&everywhere, options.keys().find(is_unknown).cloned()) {
            return Err(DefinitionError::StrategyOption { option, strategy: NETWORK_TOPOLOGY });
        }
        let mut strategy = match everywhere {
            Some(given) => class.with_factor(parse_factor(&given)?, metadata),
            None => Strategy::NetworkTopology(BTreeMap::new()),
        };
        if let Strategy::NetworkTopology(factors) = &mut strategy {
            for (datacenter, given) in options {
                factors.insert(datacenter, parse_factor(&given)?);
            }
        }
        if strategy.replication_factor() == 0 {
            return Err(DefinitionError::NoReplicas);
        }
        Ok(Self::Complete(strategy))
    }
}

impl Class {
    /// Returns the strategy of this class that keeps the replication factors of `current`, or
    /// `None` if `current` already has this class.
    pub(super) fn convert(
        self,
        current: &Strategy,
        metadata: &ClusterMetadata,
    ) -> Option<Strategy> {
        let factor = match (self, current) {
            (Self::NetworkTopology, Strategy::Simple { replication_factor }) => *replication_factor,
            (Self::Simple, Strategy::NetworkTopology(factors)) => *factors.values().max()?,
            _ => return None,
        };
        Some(self.with_factor(factor, metadata))
    }

    /// With `NetworkTopologyStrategy`, the factor applies to every data center that stores data.
    fn with_factor(self, factor: u8, metadata: &ClusterMetadata) -> Strategy {
        match self {
            Self::Simple => Strategy::Simple { replication_factor: factor },
            Self::NetworkTopology => {
                let owners = metadata.members.iter().filter(|it| metadata.owns_partitions(it.host));
                Strategy::NetworkTopology(
                    owners.map(|it| (it.datacenter.clone(), factor)).collect(),
                )
            }
        }
    }
}

/// Returns a warning if the replication factor exceeds the number of nodes. Consistency levels are
/// computed from the replication factor, not from the node count.
pub(super) fn too_few_nodes(change: &MetadataChange, value: &ClusterMetadata) -> Option<String> {
    let (name, strategy) = match change {
        MetadataChange::CreateKeyspace { keyspace, .. } => (&keyspace.name, &keyspace.strategy),
        MetadataChange::AlterKeyspace { name, strategy, .. } => (name, strategy.as_ref()?),
        _ => return None,
    };
    let warning = |datacenter: Option<&String>, factor: u8| {
        let owners = value.members.iter().filter(|member| value.stays(member.host));
        let nodes =
            owners.filter(|it| datacenter.is_none_or(|name| *name == it.datacenter)).count();
        (usize::from(factor) > nodes).then(|| {
            let place = datacenter.map_or(String::new(), |name| format!(" for datacenter {name}"));
            format!(
                "Your replication factor {factor} for keyspace {name} is higher than the number of \
                 nodes {nodes}{place}"
            )
        })
    };
    match strategy {
        Strategy::Simple { replication_factor } => warning(None, *replication_factor),
        Strategy::NetworkTopology(factors) => {
            factors.iter().find_map(|(datacenter, factor)| warning(Some(datacenter), *factor))
        }
    }
}

/// Returns a warning for each replication factor that an ALTER KEYSPACE lowers.
pub(super) fn lowered_factors(change: &MetadataChange, metadata: &ClusterMetadata) -> Vec<String> {
    let MetadataChange::AlterKeyspace { name, strategy: Some(after), .. } = change else {
        return Vec::new();
    };
    let Some(keyspace) = metadata.schema.keyspaces.get(name) else { return Vec::new() };
    let warning = |place: &str, before: u32, after: u32| {
        (after < before).then(|| {
            format!(
                "The replication factor of keyspace {name}{place} was lowered from {before} to \
                 {after}: the surplus replicas will be deleted"
            )
        })
    };
    match (&keyspace.strategy, after) {
        (Strategy::NetworkTopology(before), Strategy::NetworkTopology(after)) => {
            let of_datacenter = |(datacenter, before): (&String, &u8)| {
                let after = after.get(datacenter).copied().unwrap_or(0);
                warning(&format!(" in datacenter {datacenter}"), (*before).into(), after.into())
            };
            before.iter().filter_map(of_datacenter).collect()
        }
        (before, after) => {
            Vec::from_iter(warning("", before.replication_factor(), after.replication_factor()))
        }
    }
}

fn parse_factor(given: &str) -> Result<u8, DefinitionError> {
    given.parse().map_err(|_| DefinitionError::Factor { given: given.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Plan;
    use crate::fixture::Fixture;

    const BOTH: &str = "'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 1";

    /// Creates a keyspace with one replication map and alters it to another. Returns its strategy
    /// and the warnings about lowered factors.
    fn alter(before: &str, after: &str) -> (Strategy, Vec<String>) {
        let mut fixture = Fixture::new();
        fixture.define(&format!("CREATE KEYSPACE x WITH replication = {{{before}}}"));
        let text = format!("ALTER KEYSPACE x WITH replication = {{{after}}}");
        let Ok(Plan::Schema(mut plan)) = fixture.plan(&text) else { panic!("{text}") };
        let MetadataChange::AlterKeyspace { strategy, .. } = plan.change else { panic!("{text}") };
        let current = &fixture.snapshot.value.schema.keyspaces["x"].strategy;
        plan.warnings.retain(|warning| warning.contains("lowered"));
        (strategy.unwrap_or_else(|| current.clone()), plan.warnings)
    }

    fn per_datacenter(dc1: u8, dc2: u8) -> Strategy {
        Strategy::NetworkTopology([("dc1".to_owned(), dc1), ("dc2".to_owned(), dc2)].into())
    }

    #[test]
    fn alter_keyspace_without_a_factor_keeps_the_factors() {
        let three = "'class': 'SimpleStrategy', 'replication_factor': 3";
        let (simple, network) = ("'class': 'SimpleStrategy'", "'class': 'NetworkTopologyStrategy'");
        assert_eq!(alter(three, network), (per_datacenter(3, 3), vec![]));
        assert_eq!(alter(three, simple), (Strategy::Simple { replication_factor: 3 }, vec![]));
        assert_eq!(alter(BOTH, network), (per_datacenter(2, 1), vec![]));
        assert_eq!(alter(BOTH, simple).0, Strategy::Simple { replication_factor: 2 });
    }

    #[test]
    fn a_factor_is_not_guessed_for_a_keyspace_that_this_node_does_not_know() {
        let text = "ALTER KEYSPACE x WITH replication = {'class': 'SimpleStrategy'}";
        let error = Fixture::new().plan(text).unwrap_err();
        assert_eq!(error.to_string(), "Keyspace 'x' does not exist");
    }

    #[test]
    fn every_lowered_factor_gets_a_warning() {
        let lowered = |what: &str| {
            format!(
                "The replication factor of keyspace x {what}: the surplus replicas will be deleted"
            )
        };
        let (_, warnings) = alter(BOTH, "'class': 'NetworkTopologyStrategy', 'dc1': 1");
        let wanted = ["dc1 was lowered from 2 to 1", "dc2 was lowered from 1 to 0"];
        assert_eq!(warnings, wanted.map(|what| lowered(&format!("in datacenter {what}"))));
        let (_, warnings) = alter(BOTH, "'class': 'SimpleStrategy', 'replication_factor': 2");
        assert_eq!(warnings, [lowered("was lowered from 3 to 2")]);
        let raised = alter(BOTH, "'class': 'NetworkTopologyStrategy', 'replication_factor': 2");
        assert_eq!(raised, (per_datacenter(2, 2), vec![]));
    }
}
