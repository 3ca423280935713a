//! Cassandra table options that Starling stores as text. Most of them have no effect.
//!
//! The `ddl` module validates them and stores them as CQL literals. DESCRIBE and the schema tables
//! then return what a schema file or object mapper specified. The schema tables show Cassandra's
//! default for an option that was not set.

use std::collections::BTreeMap;

use sql::{Literal, PropertyValue};
use types::Value;
use uuid::Uuid;

/// The option that carries the table id in a schema dump.
pub(crate) const ID: &str = "id";

/// The optional Java package prefix of Cassandra's compaction strategies.
pub(crate) const COMPACTION_PACKAGE: &str = "org.apache.cassandra.db.compaction.";
/// The optional Java package prefix of Cassandra's compressors.
pub(crate) const COMPRESSION_PACKAGE: &str = "org.apache.cassandra.io.compress.";

const COMPACTION: &str = "{'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy', \
                          'max_threshold': '32', 'min_threshold': '4'}";
const COMPRESSION: &str = "{'chunk_length_in_kb': '16', \
                           'class': 'org.apache.cassandra.io.compress.LZ4Compressor'}";

/// The type of an option in the schema tables.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Text,
    Boolean,
    Int,
    Double,
    Texts,
    Blobs,
}

/// Each option's name, type and Cassandra default. An empty default stands for null.
const OPTIONS: &[(&str, Kind, &str)] = &[
    ("additional_write_policy", Kind::Text, "'99p'"),
    ("allow_auto_snapshot", Kind::Boolean, ""),
    ("bloom_filter_fp_chance", Kind::Double, "0.01"),
    ("caching", Kind::Texts, "{'keys': 'ALL', 'rows_per_partition': 'NONE'}"),
    ("cdc", Kind::Boolean, ""),
    ("compaction", Kind::Texts, COMPACTION),
    ("compression", Kind::Texts, COMPRESSION),
    ("crc_check_chance", Kind::Double, "1.0"),
    ("dclocal_read_repair_chance", Kind::Double, "0.0"),
    ("extensions", Kind::Blobs, "{}"),
    ("gc_grace_seconds", Kind::Int, "864000"),
    ("incremental_backups", Kind::Boolean, ""),
    ("max_index_interval", Kind::Int, "2048"),
    ("memtable", Kind::Text, ""),
    ("memtable_flush_period_in_ms", Kind::Int, "0"),
    ("min_index_interval", Kind::Int, "128"),
    ("read_repair", Kind::Text, "'BLOCKING'"),
    ("read_repair_chance", Kind::Double, "0.0"),
];

/// Returns all non-null options as the schema tables show them.
pub(crate) fn shown(kept: Option<&BTreeMap<String, String>>) -> Vec<(&'static str, Value)> {
    let shown = |(name, kind, default): &(&'static str, Kind, &str)| {
        let text = kept.and_then(|kept| kept.get(*name)).map_or(*default, String::as_str);
        Some((*name, kind.value(&text.parse().ok()?)?))
    };
    OPTIONS.iter().filter_map(shown).collect()
}

/// Returns the id that the table was created with, if any.
pub(crate) fn id(kept: &BTreeMap<String, String>) -> Option<Uuid> {
    kept.get(ID)?.parse().ok()
}

impl Kind {
    fn value(self, value: &PropertyValue) -> Option<Value> {
        Some(match (self, value) {
            (Self::Text, value) => Value::Text(text(value)?),
            (Self::Boolean, value) => Value::Boolean(text(value)?.parse().ok()?),
            (Self::Int, value) => Value::Int(text(value)?.parse().ok()?),
            (Self::Double, value) => Value::Double(text(value)?.parse().ok()?),
            (Self::Texts, PropertyValue::Map(pairs)) => {
                let pair = |(key, value): &(Literal, Literal)| {
                    Some((Value::Text(plain(key)?), Value::Text(plain(value)?)))
                };
                Value::Map(pairs.iter().map(pair).collect::<Option<_>>()?)
            }
            (Self::Blobs, PropertyValue::Map(pairs)) => {
                let pair = |(key, value): &(Literal, Literal)| {
                    let value = match value {
                        Literal::Blob(bytes) => bytes.clone(),
                        value => plain(value)?.into(),
                    };
                    Some((Value::Text(plain(key)?), Value::Blob(value)))
                };
                Value::Map(pairs.iter().map(pair).collect::<Option<_>>()?)
            }
            (Self::Texts | Self::Blobs, _) => return None,
        })
    }
}

fn text(value: &PropertyValue) -> Option<String> {
    match value {
        PropertyValue::Literal(literal) => plain(literal),
        PropertyValue::Word(_) | PropertyValue::Map(_) => None,
    }
}

/// Returns a constant's text without quotes, or `None` for null and blobs.
pub(crate) fn plain(literal: &Literal) -> Option<String> {
    match literal {
        Literal::Boolean(claim) => Some(claim.to_string()),
        Literal::Integer(text)
        | Literal::Float(text)
        | Literal::Text(text)
        | Literal::Duration(text) => Some(text.clone()),
        Literal::Uuid(id) => Some(id.to_string()),
        Literal::Null | Literal::Blob(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_a_value_of_its_type() {
        let shown = shown(None);
        let defaults = OPTIONS.iter().filter(|(.., default)| !default.is_empty());
        assert_eq!(shown.len(), defaults.count());
    }

    #[test]
    fn explicit_table_options_override_defaults() {
        let kept = [("gc_grace_seconds", "5"), ("cdc", "true"), ("extensions", "{'a': 0x01}")];
        let kept = kept.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let shown: BTreeMap<_, _> = shown(Some(&kept)).into_iter().collect();
        assert_eq!(shown["gc_grace_seconds"], Value::Int(5));
        assert_eq!(shown["cdc"], Value::Boolean(true));
        let extension = (Value::Text("a".to_owned()), Value::Blob(vec![1].into()));
        assert_eq!(shown["extensions"], Value::Map(vec![extension]));
        assert_eq!(shown["min_index_interval"], Value::Int(128));
    }
}
