//! Plans CREATE, ALTER and DROP KEYSPACE.

use std::collections::BTreeMap;

use schema::{Conflict, Keyspace, MetadataChange, Snapshot};
use sql::{AlterKeyspace, CreateKeyspace, DropKeyspace, Properties};

use super::replication::{Class, Replication};
use super::{
    created, default_replication, dropped, new_keyspace_name, own_keyspace, property, updated,
};
use crate::catalog::PrepareContext;
use crate::error::DefinitionError;
use crate::error::PlanError;
use crate::plan::SchemaPlan;

const TABLETS_WARNING: &str =
    "ScyllaDB's option tablets has no effect: all keyspaces use the same ring partitions";

/// The keyspace options that a statement specifies.
#[derive(Debug, Default)]
struct Options {
    replication: Option<Replication>,
    durable_writes: Option<bool>,
    conflict: Option<Conflict>,
    sloppy_quorum: Option<bool>,
    warnings: Vec<String>,
}

pub(super) fn create(
    create: &CreateKeyspace,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let name = new_keyspace_name(&own_keyspace(&create.keyspace.text)?)?;
    let options = Options::read(&create.properties, session.snapshot)?;
    let metadata = &session.snapshot.value;
    let mut warnings = options.warnings;
    let strategy = match options.replication.unwrap_or(Replication::Class(Class::NetworkTopology)) {
        Replication::Complete(strategy) => strategy,
        Replication::Class(class) => {
            let (strategy, warning) =
                default_replication::choose(&create.keyspace, class, metadata)
                    .ok_or(DefinitionError::ReplicationMissing)?;
            warnings.push(warning);
            strategy
        }
    };
    let keyspace = Keyspace {
        name,
        strategy,
        durable_writes: options.durable_writes.unwrap_or(true),
        conflict: options.conflict,
        sloppy_quorum: options.sloppy_quorum,
        tables: BTreeMap::new(),
        types: BTreeMap::new(),
    };
    let schema = wire::Schema::Keyspace { keyspace: keyspace.name.clone() };
    let if_not_exists = create.if_not_exists;
    let change = MetadataChange::CreateKeyspace { keyspace, if_not_exists };
    Ok(SchemaPlan { warnings, ..created(schema, change) })
}

/// Returns `None` if the statement has IF EXISTS and the keyspace does not exist.
pub(super) fn alter(
    alter: &AlterKeyspace,
    session: PrepareContext<'_>,
) -> Result<Option<SchemaPlan>, PlanError> {
    let name = own_keyspace(&alter.keyspace.text)?;
    let Options { replication, durable_writes, conflict, sloppy_quorum, warnings } =
        Options::read(&alter.properties, session.snapshot)?;
    if alter.if_exists && !session.snapshot.keyspaces.contains_key(&name) {
        return Ok(None);
    }
    let metadata = &session.snapshot.value;
    let strategy = match replication {
        None => None,
        Some(Replication::Complete(strategy)) => Some(strategy),
        Some(Replication::Class(class)) => {
            let unknown = || PlanError::NoSuchKeyspace { keyspace: name.clone() };
            let current = metadata.schema.keyspaces.get(&name).ok_or_else(unknown)?;
            class.convert(&current.strategy, metadata)
        }
    };
    let schema = wire::Schema::Keyspace { keyspace: name.clone() };
    let change =
        MetadataChange::AlterKeyspace { name, strategy, durable_writes, conflict, sloppy_quorum };
    Ok(Some(SchemaPlan { warnings, ..updated(schema, change) }))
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
                    let map = property::map(property)?;
                    options.replication = Some(Replication::parse(map, &snapshot.value)?);
                }
                "durable_writes" => options.durable_writes = Some(property::boolean(property)?),
                "conflict" => options.conflict = Some(property::conflict(property)?),
                "sloppy_quorum" => options.sloppy_quorum = Some(property::boolean(property)?),
                "tablets" => {
                    property::map(property)?;
                    options.warnings.push(TABLETS_WARNING.to_owned());
                }
                _ => return Err(property::unknown(property).into()),
            }
        }
        Ok(options)
    }
}
