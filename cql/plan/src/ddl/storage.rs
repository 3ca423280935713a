//! Validates Cassandra's `compaction`, `compression` and `caching` table options.
//!
//! Names and values are checked as in Cassandra. They are normalized to the form that Cassandra
//! shows, with fully qualified class names and defaults. Legacy option names are replaced by their
//! current names.

use std::collections::BTreeMap;

use sql::{Literal, Property, PropertyValue};

use super::property;
use crate::error::DefinitionError;
use crate::kept::{COMPACTION_PACKAGE, COMPRESSION_PACKAGE};

type Settings = BTreeMap<String, String>;

/// The type of a sub-option's value.
#[derive(Debug, Clone, Copy)]
enum Setting {
    Whole,
    Number,
    Truth,
    Word,
}

type Known = &'static [(&'static str, Setting)];

/// Settings of every compaction strategy.
const OF_ALL: Known = &[
    ("enabled", Setting::Truth),
    ("log_all", Setting::Truth),
    ("only_purge_repaired_tombstones", Setting::Truth),
    ("provide_overlapping_tombstones", Setting::Word),
    ("tombstone_compaction_interval", Setting::Whole),
    ("tombstone_threshold", Setting::Number),
    ("unchecked_tombstone_compaction", Setting::Truth),
];

/// Settings of all strategies except `UnifiedCompactionStrategy`.
const OF_TIERS: Known = &[
    ("bucket_high", Setting::Number),
    ("bucket_low", Setting::Number),
    ("max_threshold", Setting::Whole),
    ("min_sstable_size", Setting::Whole),
    ("min_threshold", Setting::Whole),
];

const OF_LEVELS: Known = &[
    ("fanout_size", Setting::Whole),
    ("single_sstable_uplevel", Setting::Truth),
    ("sstable_size_in_mb", Setting::Whole),
];

const OF_WINDOWS: Known = &[
    ("compaction_window_size", Setting::Whole),
    ("compaction_window_unit", Setting::Word),
    ("expired_sstable_check_frequency_seconds", Setting::Whole),
    ("timestamp_resolution", Setting::Word),
    ("unsafe_aggressive_sstable_expiration", Setting::Truth),
];

/// Settings of `DateTieredCompactionStrategy`. Cassandra 5 removed it, but old schema files use it.
const OF_DATES: Known = &[
    ("base_time_seconds", Setting::Whole),
    ("expired_sstable_check_frequency_seconds", Setting::Whole),
    ("max_sstable_age_days", Setting::Number),
    ("max_window_size_seconds", Setting::Whole),
    ("timestamp_resolution", Setting::Word),
];

const OF_SHARDS: Known = &[
    ("base_shard_count", Setting::Whole),
    ("expired_sstable_check_frequency_seconds", Setting::Whole),
    ("flush_size_override", Setting::Word),
    ("max_sstables_to_compact", Setting::Whole),
    ("min_sstable_size", Setting::Word),
    ("overlap_inclusion_method", Setting::Word),
    ("parallelize_output_shards", Setting::Truth),
    ("scaling_parameters", Setting::Word),
    ("sstable_growth", Setting::Number),
    ("target_sstable_size", Setting::Word),
    ("unsafe_aggressive_sstable_expiration", Setting::Truth),
];

const STRATEGIES: &[(&str, &[Known])] = &[
    ("DateTieredCompactionStrategy", &[OF_ALL, OF_TIERS, OF_DATES]),
    ("LeveledCompactionStrategy", &[OF_ALL, OF_TIERS, OF_LEVELS]),
    ("SizeTieredCompactionStrategy", &[OF_ALL, OF_TIERS]),
    ("TimeWindowCompactionStrategy", &[OF_ALL, OF_TIERS, OF_WINDOWS]),
    (UNIFIED, &[OF_ALL, OF_SHARDS]),
];

const UNIFIED: &str = "UnifiedCompactionStrategy";

const OF_CHUNKS: Known = &[
    ("chunk_length_in_kb", Setting::Whole),
    ("crc_check_chance", Setting::Number),
    ("min_compress_ratio", Setting::Number),
];
const OF_LZ4: Known =
    &[("lz4_compressor_type", Setting::Word), ("lz4_high_compressor_level", Setting::Whole)];
const OF_ZSTD: Known = &[("compression_level", Setting::Whole)];

const COMPRESSORS: &[(&str, &[Known])] = &[
    ("DeflateCompressor", &[OF_CHUNKS]),
    ("LZ4Compressor", &[OF_CHUNKS, OF_LZ4]),
    ("NoopCompressor", &[OF_CHUNKS]),
    ("SnappyCompressor", &[OF_CHUNKS]),
    ("ZstdCompressor", &[OF_CHUNKS, OF_ZSTD]),
];

/// Legacy sub-option names and their current names.
const FORMER_NAMES: &[(&str, &str)] =
    &[("chunk_length_kb", "chunk_length_in_kb"), ("sstable_compression", "class")];

/// Validates `caching`: the `keys` and `rows_per_partition` sub-options.
pub(super) fn caching(property: &Property) -> Result<String, DefinitionError> {
    let mut given = settings(property)?;
    let mut caching = Settings::new();
    for (name, takes_numbers) in [("keys", false), ("rows_per_partition", true)] {
        let value = given.remove(name).unwrap_or_else(|| "NONE".to_owned()).to_ascii_uppercase();
        let is_number = takes_numbers && value.parse::<u32>().is_ok();
        if !matches!(value.as_str(), "ALL" | "NONE") && !is_number {
            let expected = if takes_numbers {
                "only 'ALL', 'NONE', and integer values are allowed"
            } else {
                "only 'ALL' and 'NONE' are allowed"
            };
            return Err(wrong(property, name, &value, expected));
        }
        caching.insert(name.to_owned(), value);
    }
    check_unknown(given, "caching")?;
    Ok(written(caching))
}

/// Validates `compaction`: a strategy class and its settings.
pub(super) fn compaction(property: &Property) -> Result<String, DefinitionError> {
    let mut given = settings(property)?;
    let missing = || DefinitionError::ClassMissing { property: property.name.text.clone() };
    let class = whole_name(COMPACTION_PACKAGE, &given.remove("class").ok_or_else(missing)?);
    let strategy = find(STRATEGIES, COMPACTION_PACKAGE, &class);
    let Some((name, known)) = strategy else {
        return Err(DefinitionError::UnknownCompaction { class });
    };
    check(property, name, &given, known)?;
    if name != UNIFIED {
        check_thresholds(property, &mut given)?;
    }
    given.insert("class".to_owned(), class);
    Ok(written(given))
}

/// Fills in default thresholds and checks that the maximum is not below the minimum.
fn check_thresholds(property: &Property, given: &mut Settings) -> Result<(), DefinitionError> {
    let mut threshold = |name: &str, default: u32| {
        let text = given.entry(name.to_owned()).or_insert_with(|| default.to_string());
        text.parse::<u32>().unwrap_or(default)
    };
    let (least, most) = (threshold("min_threshold", 4), threshold("max_threshold", 32));
    if least < 2 {
        let expected = "it must be at least 2; 'enabled': false disables compaction";
        return Err(wrong(property, "min_threshold", &least.to_string(), expected));
    }
    if most < least {
        let expected = "it must not be less than min_threshold";
        return Err(wrong(property, "max_threshold", &most.to_string(), expected));
    }
    Ok(())
}

/// Validates `compression`: a compressor class and its settings. An empty map or `'enabled': false`
/// disables compression.
pub(super) fn compression(property: &Property) -> Result<String, DefinitionError> {
    let mut given = settings(property)?;
    for (former, name) in FORMER_NAMES {
        if let Some(value) = given.remove(*former) {
            given.insert((*name).to_owned(), value);
        }
    }
    let class = given.remove("class");
    let is_enabled = match given.remove("enabled").as_deref() {
        Some(claim) => claim.eq_ignore_ascii_case("true"),
        // Older Cassandra releases disable compression with an empty class name.
        None => class.as_ref().map_or(!given.is_empty(), |class| !class.is_empty()),
    };
    let class = class.filter(|class| !class.is_empty());
    let class = match class {
        Some(class) if is_enabled => whole_name(COMPRESSION_PACKAGE, &class),
        None if is_enabled => {
            return Err(DefinitionError::ClassMissing { property: property.name.text.clone() });
        }
        None if given.is_empty() => {
            return Ok(written([("enabled".to_owned(), "false".to_owned())].into()));
        }
        _ => {
            let expected = "no other options must be specified then";
            return Err(wrong(property, "enabled", "false", expected));
        }
    };
    let Some((name, known)) = find(COMPRESSORS, COMPRESSION_PACKAGE, &class) else {
        return Err(DefinitionError::UnknownCompressor { class });
    };
    check(property, name, &given, known)?;
    // Cassandra shows the ratio as a double, and omits its default of 0.
    let ratio = given.remove("min_compress_ratio").and_then(|ratio| ratio.parse::<f64>().ok());
    if let Some(ratio) = ratio.filter(|ratio| *ratio > 0.0) {
        given.insert("min_compress_ratio".to_owned(), format!("{ratio:?}"));
    }
    let chunk = given.entry("chunk_length_in_kb".to_owned()).or_insert_with(|| "16".to_owned());
    if !chunk.parse::<u32>().is_ok_and(u32::is_power_of_two) {
        return Err(wrong(property, "chunk_length_in_kb", chunk, "it must be a power of 2"));
    }
    given.insert("class".to_owned(), class);
    Ok(written(given))
}

fn settings(property: &Property) -> Result<Settings, DefinitionError> {
    Ok(property::map(property)?.into_iter().collect())
}

/// Returns the fully qualified class name.
fn whole_name(package: &str, class: &str) -> String {
    if class.contains('.') { class.to_owned() } else { format!("{package}{class}") }
}

fn find(
    classes: &'static [(&'static str, &'static [Known])],
    package: &str,
    class: &str,
) -> Option<(&'static str, &'static [Known])> {
    let name = class.strip_prefix(package)?;
    classes.iter().find(|(known, _)| *known == name).copied()
}

/// Checks that the class supports these settings and that their values have the right types.
fn check(
    property: &Property,
    class: &str,
    given: &Settings,
    known: &[Known],
) -> Result<(), DefinitionError> {
    let kind = |name: &str| known.iter().copied().flatten().find(|(known, _)| *known == name);
    let unknown = given.iter().filter(|(name, _)| kind(name).is_none());
    check_unknown(unknown.map(|(name, value)| (name.clone(), value.clone())).collect(), class)?;
    for (name, value) in given {
        let Some((_, setting)) = kind(name) else { continue };
        let (is_right, expected) = match setting {
            Setting::Whole => {
                (value.parse::<u64>().is_ok(), "it must be an integer, and not negative")
            }
            Setting::Number => (
                value.parse::<f64>().is_ok_and(|number| number >= 0.0),
                "it must be a number, and not negative",
            ),
            Setting::Truth => {
                let is_claim = ["true", "false"].iter().any(|it| value.eq_ignore_ascii_case(it));
                (is_claim, "it must be 'true' or 'false'")
            }
            Setting::Word => (!value.is_empty(), "it must not be empty"),
        };
        if !is_right {
            return Err(wrong(property, name, value, expected));
        }
    }
    Ok(())
}

fn check_unknown(unknown: Settings, class: &str) -> Result<(), DefinitionError> {
    if unknown.is_empty() {
        return Ok(());
    }
    let names = unknown.into_keys().collect::<Vec<_>>().join(", ");
    Err(DefinitionError::UnknownSettings { names, class: class.to_owned() })
}

fn wrong(property: &Property, name: &str, given: &str, expected: &'static str) -> DefinitionError {
    DefinitionError::Setting {
        property: property.name.text.clone(),
        name: name.to_owned(),
        given: given.to_owned(),
        expected,
    }
}

/// Formats the settings as a CQL map literal.
fn written(settings: Settings) -> String {
    let pair = |(name, value)| (Literal::Text(name), Literal::Text(value));
    PropertyValue::Map(settings.into_iter().map(pair).collect()).to_string()
}
