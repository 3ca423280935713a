//! Parses table options.
//!
//! Cassandra options that have no effect in Starling are validated as in Cassandra and stored.

use std::collections::BTreeMap;

use schema::{
    Alteration, CONDITIONAL_ONLY, Conflict, MetadataChange, SLOPPY_READS, Snapshot,
    SpeculativeRetry, TableOptions,
};
use sql::{Literal, Property, PropertyValue};
use uuid::Uuid;

use super::{property, storage};
use crate::error::{ConditionError, DefinitionError, PlanError};
use crate::expiry::TTL_MAX;
use crate::kept::{self, plain};

/// The table options that a statement specifies.
#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) comment: Option<String>,
    pub(super) conflict: Option<Conflict>,
    pub(super) sloppy_quorum: Option<bool>,
    pub(super) speculative_retry: Option<SpeculativeRetry>,
    /// In seconds. 0 means no TTL.
    pub(super) default_ttl: Option<u32>,
    /// `sloppy_reads`, `conditional_only` and the options that have no effect, as CQL literals.
    pub(super) kept: BTreeMap<String, String>,
}

impl Options {
    pub(super) fn read(properties: &[Property]) -> Result<Self, PlanError> {
        let mut options = Self::default();
        for property in properties {
            match property.name.text.as_str() {
                "comment" => options.comment = Some(property::text(property)?),
                "conflict" => options.conflict = Some(property::conflict(property)?),
                "default_time_to_live" => options.default_ttl = Some(default_ttl(property)?),
                "speculative_retry" => {
                    options.speculative_retry = Some(property::speculative_retry(property)?);
                }
                "sloppy_quorum" => options.sloppy_quorum = Some(property::boolean(property)?),
                name @ (SLOPPY_READS | CONDITIONAL_ONLY) => {
                    let value = property::boolean(property)?.to_string();
                    options.kept.insert(name.to_owned(), value);
                }
                name => drop(options.kept.insert(name.to_owned(), kept_value(property)?)),
            }
        }
        Ok(options)
    }

    /// Converts the options into an ALTER TABLE change.
    pub(super) fn alteration(self) -> Alteration {
        Alteration::Options(TableOptions {
            comment: self.comment,
            sloppy_quorum: self.sloppy_quorum,
            speculative_retry: self.speculative_retry,
            default_ttl: self.default_ttl,
            others: self.kept,
        })
    }

    /// Rejects options that conflict with each other or with the table's current options.
    pub(super) fn check_together(
        &self,
        before: &BTreeMap<String, String>,
    ) -> Result<(), DefinitionError> {
        let interval = |name: &str, default: i32| {
            let text = self.kept.get(name).or_else(|| before.get(name));
            text.and_then(|text| text.parse().ok()).unwrap_or(default)
        };
        let (least, most) =
            (interval("min_index_interval", 128), interval("max_index_interval", 2_048));
        if most < least {
            let bounds = format!("greater than or equal to min_index_interval ({least})");
            let property = "max_index_interval".to_owned();
            return Err(DefinitionError::Bounds { property, bounds, given: most.to_string() });
        }
        Ok(())
    }
}

/// Refuses a change that leaves `sloppy_reads` in a table without stand-ins.
pub(super) fn check_sloppy_reads(
    change: &MetadataChange,
    snapshot: &Snapshot,
) -> Result<(), DefinitionError> {
    let (value, sloppy_quorum) = match change {
        MetadataChange::CreateTable { spec, default_conflict, .. } => {
            let Some(entry) = snapshot.keyspaces.get(&spec.keyspace) else { return Ok(()) };
            let conflict = spec.conflict.or(entry.keyspace.conflict).unwrap_or(*default_conflict);
            let chosen = spec.sloppy_quorum.or(entry.keyspace.sloppy_quorum);
            (spec.options.get(SLOPPY_READS), chosen.unwrap_or(conflict.is_sloppy_by_default()))
        }
        MetadataChange::AlterTable {
            keyspace, name, alteration: Alteration::Options(new), ..
        } => {
            let Some(table) = snapshot.table(keyspace, name) else { return Ok(()) };
            let value = new.others.get(SLOPPY_READS).or(table.options.get(SLOPPY_READS));
            (value, new.sloppy_quorum.unwrap_or(table.sloppy_quorum))
        }
        _ => return Ok(()),
    };
    if value.is_some_and(|value| value == "true") && !sloppy_quorum {
        let (property, given) = (SLOPPY_READS.to_owned(), "true".to_owned());
        let bounds = "false in a table without sloppy_quorum".to_owned();
        return Err(DefinitionError::Bounds { property, bounds, given });
    }
    Ok(())
}

/// Refuses to set `conditional_only` while some node may ignore it. The register may run on such a
/// node, so its own check is not enough.
pub(super) fn check_conditional_only(
    change: &MetadataChange,
    snapshot: &Snapshot,
) -> Result<(), ConditionError> {
    let options = match change {
        MetadataChange::CreateTable { spec, .. } => &spec.options,
        MetadataChange::AlterTable { alteration: Alteration::Options(new), .. } => &new.others,
        _ => return Ok(()),
    };
    if sets_conditional_only(options) && !snapshot.value.is_upgraded {
        return Err(ConditionError::NotUpgraded);
    }
    Ok(())
}

/// Whether these options have `conditional_only = true`.
pub(super) fn sets_conditional_only(options: &BTreeMap<String, String>) -> bool {
    options.get(CONDITIONAL_ONLY).is_some_and(|value| value == "true")
}

fn default_ttl(property: &Property) -> Result<u32, DefinitionError> {
    let given = property::integer(property)?;
    if given > TTL_MAX {
        return Err(out_of(property, format!("less than or equal to {TTL_MAX}"), &given));
    }
    u32::try_from(given).map_err(|_| at_least(property, 0, given))
}

/// Validates an option that has no effect and returns its value as a CQL literal.
fn kept_value(property: &Property) -> Result<String, DefinitionError> {
    Ok(match property.name.text.as_str() {
        "additional_write_policy" => quoted(write_policy(property)?),
        "allow_auto_snapshot" | "incremental_backups" => property::boolean(property)?.to_string(),
        "bloom_filter_fp_chance" => bloom_filter_chance(property)?,
        "caching" => storage::caching(property)?,
        "cdc" => cdc(property)?.to_string(),
        "compaction" => storage::compaction(property)?,
        "compression" => storage::compression(property)?,
        "crc_check_chance" | "dclocal_read_repair_chance" | "read_repair_chance" => {
            chance(property)?
        }
        "extensions" => extensions(property)?,
        "gc_grace_seconds" | "memtable_flush_period_in_ms" => whole(property, 0)?,
        kept::ID => id(property)?,
        "max_index_interval" | "min_index_interval" => whole(property, 1)?,
        "memtable" => quoted(property::text(property)?),
        "read_repair" => quoted(read_repair(property)?),
        _ => return Err(property::unknown(property)),
    })
}

/// Accepts a boolean, or ScyllaDB's map if it asks for nothing beyond its defaults.
fn cdc(property: &Property) -> Result<bool, DefinitionError> {
    const EXPECTED: &str = "true, false or a map with 'enabled'; events have no 'preimage' or \
                            'postimage', and the setting cdc.retention replaces 'ttl'";
    if !matches!(property.value, PropertyValue::Map(_)) {
        return property::boolean(property);
    }
    let mut is_enabled = None;
    for (key, value) in property::map(property)? {
        match (key.as_str(), value.to_ascii_lowercase().as_str()) {
            ("enabled", "true" | "1") => is_enabled = Some(true),
            ("enabled", "false" | "0") => is_enabled = Some(false),
            ("preimage" | "postimage", "false" | "0") | ("delta", "full") | ("ttl", "86400") => {}
            _ => return Err(property::wrong(property, EXPECTED)),
        }
    }
    is_enabled.ok_or_else(|| property::wrong(property, EXPECTED))
}

fn quoted(text: String) -> String {
    Literal::Text(text).to_string()
}

fn whole(property: &Property, least: i32) -> Result<String, DefinitionError> {
    let given = property::integer(property)?;
    if given < least { Err(at_least(property, least, given)) } else { Ok(given.to_string()) }
}

fn chance(property: &Property) -> Result<String, DefinitionError> {
    let given = property::double(property)?;
    if (0.0..=1.0).contains(&given) {
        return Ok(format!("{given:?}"));
    }
    let bounds = "larger than or equal to 0 and smaller than or equal to 1.0";
    Err(out_of(property, bounds.to_owned(), &format!("{given:?}")))
}

/// The lower bound of Cassandra's Bloom filter false-positive chance.
const BLOOM_FILTER_CHANCE_MIN: f64 = 6.71e-5;

fn bloom_filter_chance(property: &Property) -> Result<String, DefinitionError> {
    let given = property::double(property)?;
    if given > BLOOM_FILTER_CHANCE_MIN && given <= 1.0 {
        return Ok(format!("{given:?}"));
    }
    let bounds = "larger than 6.71E-5 and less than or equal to 1.0";
    Err(out_of(property, bounds.to_owned(), &format!("{given:?}")))
}

/// Accepts a `speculative_retry` policy, or the `MIN` or `MAX` of two policies.
fn write_policy(property: &Property) -> Result<String, DefinitionError> {
    let given = property::text(property)?;
    let hybrid = || {
        let (which, [part, time]) = property::hybrid_policy(&given)?;
        Some(format!("{which}({part},{time})"))
    };
    let policy = given.parse::<SpeculativeRetry>().ok().map(|one| one.to_string()).or_else(hybrid);
    policy.ok_or(DefinitionError::WritePolicy { given })
}

fn read_repair(property: &Property) -> Result<String, DefinitionError> {
    let given = property::text(property)?;
    let wanted = given.to_ascii_uppercase();
    if matches!(wanted.as_str(), "BLOCKING" | "NONE") {
        return Ok(wanted);
    }
    Err(DefinitionError::ReadRepair { given })
}

fn id(property: &Property) -> Result<String, DefinitionError> {
    let given = property::text(property)?;
    let id = given.parse::<Uuid>().map_err(|_| DefinitionError::TableId { given })?;
    Ok(id.to_string())
}

/// Accepts a map from strings to blobs or strings.
fn extensions(property: &Property) -> Result<String, DefinitionError> {
    let is_value =
        |literal: &Literal| matches!(literal, Literal::Blob(_)) || plain(literal).is_some();
    match &property.value {
        PropertyValue::Map(pairs)
            if pairs.iter().all(|(key, value)| plain(key).is_some() && is_value(value)) =>
        {
            Ok(property.value.to_string())
        }
        _ => Err(property::wrong(property, "a map")),
    }
}

fn at_least(property: &Property, least: i32, given: i32) -> DefinitionError {
    out_of(property, format!("greater than or equal to {least}"), &given)
}

fn out_of(property: &Property, bounds: String, given: &impl ToString) -> DefinitionError {
    let (property, given) = (property.name.text.clone(), given.to_string());
    DefinitionError::Bounds { property, bounds, given }
}

#[cfg(test)]
mod tests;
