//! Plans CREATE, ALTER and DROP KEYSPACE.

use std::collections::BTreeMap;

use ring::Strategy;
use schema::{ClusterMetadata, Conflict, Keyspace, MetadataChange, Snapshot};
use sql::{AlterKeyspace, CreateKeyspace, DropKeyspace, Properties};

use super::{created, dropped, new_keyspace_name, own_keyspace, property, updated};
use crate::catalog::PrepareContext;
use crate::error::DefinitionError;
use crate::error::PlanError;
use crate::plan::SchemaPlan;

/// The optional Java package prefix of Cassandra's replication strategies.
const STRATEGY_PACKAGE: &str = "org.apache.cassandra.locator.";
const SIMPLE: &str = "SimpleStrategy";
const NETWORK_TOPOLOGY: &str = "NetworkTopologyStrategy";
const FACTOR: &str = "replication_factor";
/// The default replication factor, as in Cassandra.
const DEFAULT_FACTOR: u8 = 1;

/// The keyspace options that a statement specifies.
#[derive(Debug, Default)]
struct Options {
    strategy: Option<Strategy>,
    durable_writes: Option<bool>,
    conflict: Option<Conflict>,
    sloppy_quorum: Option<bool>,
}

pub(super) fn create(
    create: &CreateKeyspace,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let name = new_keyspace_name(&own_keyspace(&create.keyspace.text)?)?;
    let options = Options::read(&create.properties, session.snapshot)?;
    let keyspace = Keyspace {
        name,
        strategy: options.strategy.ok_or(DefinitionError::ReplicationMissing)?,
        durable_writes: options.durable_writes.unwrap_or(true),
        conflict: options.conflict,
        sloppy_quorum: options.sloppy_quorum,
        tables: BTreeMap::new(),
        types: BTreeMap::new(),
    };
    let schema = wire::Schema::Keyspace { keyspace: keyspace.name.clone() };
    let if_not_exists = create.if_not_exists;
    Ok(created(schema, MetadataChange::CreateKeyspace { keyspace, if_not_exists }))
}

/// Returns `None` if the statement has IF EXISTS and the keyspace does not exist.
pub(super) fn alter(
    alter: &AlterKeyspace,
    session: PrepareContext<'_>,
) -> Result<Option<SchemaPlan>, PlanError> {
    let name = own_keyspace(&alter.keyspace.text)?;
    let Options { strategy, durable_writes, conflict, sloppy_quorum } =
        Options::read(&alter.properties, session.snapshot)?;
    if alter.if_exists && !session.snapshot.keyspaces.contains_key(&name) {
        return Ok(None);
    }
    let schema = wire::Schema::Keyspace { keyspace: name.clone() };
    let change =
        MetadataChange::AlterKeyspace { name, strategy, durable_writes, conflict, sloppy_quorum };
    Ok(Some(updated(schema, change)))
}

pub(super) fn drop(drop: &DropKeyspace) -> Result<SchemaPlan, PlanError> {
    let name = own_keyspace(&drop.keyspace.text)?;
    let schema = wire::Schema::Keyspace { keyspace: name.clone() };
    Ok(dropped(schema, MetadataChange::DropKeyspace { name, if_exists: drop.if_exists }))
}

impl Options {
    fn read(properties: &Properties, snapshot: &Snapshot) -> Result<Self, PlanError> {
        let mut options = Self::default();
        for property in &properties.properties {
            match property.name.text.as_str() {
                "replication" => {
                    options.strategy = Some(strategy(property::map(property)?, snapshot)?);
                }
                "durable_writes" => options.durable_writes = Some(property::boolean(property)?),
                "conflict" => options.conflict = Some(property::conflict(property)?),
                "sloppy_quorum" => options.sloppy_quorum = Some(property::boolean(property)?),
                _ => return Err(property::unknown(property).into()),
            }
        }
        Ok(options)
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

/// Parses a replication map.
fn strategy(
    options: Vec<(String, String)>,
    snapshot: &Snapshot,
) -> Result<Strategy, DefinitionError> {
    let mut options: BTreeMap<String, String> = options.into_iter().collect();
    let class = options.remove("class").ok_or(DefinitionError::StrategyMissing)?;
    let strategy = match class.strip_prefix(STRATEGY_PACKAGE).unwrap_or(&class) {
        SIMPLE => simple(options)?,
        NETWORK_TOPOLOGY => network_topology(options, snapshot)?,
        _ => return Err(DefinitionError::UnknownStrategy { class }),
    };
    if strategy.replication_factor() == 0 {
        return Err(DefinitionError::NoReplicas);
    }
    Ok(strategy)
}

fn simple(mut options: BTreeMap<String, String>) -> Result<Strategy, DefinitionError> {
    let given = options.remove(FACTOR);
    if let Some((option, _)) = options.pop_first() {
        return Err(DefinitionError::StrategyOption { option, strategy: SIMPLE });
    }
    let replication_factor = given.map_or(Ok(DEFAULT_FACTOR), |given| factor(&given))?;
    Ok(Strategy::Simple { replication_factor })
}

/// `replication_factor` applies to every data center that the statement does not list.
fn network_topology(
    mut options: BTreeMap<String, String>,
    snapshot: &Snapshot,
) -> Result<Strategy, DefinitionError> {
    let mut factors = BTreeMap::new();
    let given = options.remove(FACTOR).map(|given| factor(&given)).transpose()?;
    if let Some(everywhere) = given.or(options.is_empty().then_some(DEFAULT_FACTOR)) {
        let value = &snapshot.value;
        let owners = value.members.iter().filter(|member| value.owns_partitions(member.host));
        factors.extend(owners.map(|member| (member.datacenter.clone(), everywhere)));
    }
    for (datacenter, given) in options {
        factors.insert(datacenter, factor(&given)?);
    }
    Ok(Strategy::NetworkTopology(factors))
}

fn factor(given: &str) -> Result<u8, DefinitionError> {
    given.parse().map_err(|_| DefinitionError::Factor { given: given.to_owned() })
}
