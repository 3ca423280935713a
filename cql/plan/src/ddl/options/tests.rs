//! Tests how table options from schema files are stored or rejected.

use proptest::prelude::*;
use wire::ErrorCode;

use super::*;
use crate::fixture::Fixture;
use crate::{Plan, PlanError};

fn read(options: &str) -> Result<Options, PlanError> {
    let text = format!("ALTER TABLE t WITH {options}");
    let Ok(sql::Statement::AlterTable(alter)) = sql::parse(&text) else { panic!("{text}") };
    let sql::Alteration::Options(properties) = alter.alteration else { panic!("{text}") };
    Options::read(&properties.properties)
}

/// Returns the stored value of an option.
fn kept_of(option: &str) -> String {
    let kept = read(option).unwrap_or_else(|error| panic!("{option}: {error}")).kept;
    kept.into_values().next().unwrap_or_else(|| panic!("{option}: nothing is kept"))
}

#[test]
fn options_are_kept_as_cassandra_shows_them() {
    let sized = "'class': 'org.apache.cassandra.db.compaction.SizeTieredCompactionStrategy'";
    let leveled = "'class': 'org.apache.cassandra.db.compaction.LeveledCompactionStrategy'";
    let unified = "'class': 'org.apache.cassandra.db.compaction.UnifiedCompactionStrategy'";
    let lz4 = "'class': 'org.apache.cassandra.io.compress.LZ4Compressor'";
    let thresholds = "'max_threshold': '32', 'min_threshold': '4'";
    for (given, kept) in [
        ("gc_grace_seconds = '864000'", "864000".to_owned()),
        ("bloom_filter_fp_chance = 1", "1.0".to_owned()),
        ("crc_check_chance = 0.5", "0.5".to_owned()),
        ("cdc = TRUE", "true".to_owned()),
        ("incremental_backups = 'no'", "false".to_owned()),
        ("memtable = 'trie'", "'trie'".to_owned()),
        ("read_repair = 'none'", "'NONE'".to_owned()),
        ("additional_write_policy = '99PERCENTILE'", "'99p'".to_owned()),
        ("additional_write_policy = 'min(99p, 50ms)'", "'MIN(99p,50ms)'".to_owned()),
        ("extensions = {'a': 0x0102}", "{'a': 0x0102}".to_owned()),
        ("caching = {'keys': 'all'}", "{'keys': 'ALL', 'rows_per_partition': 'NONE'}".to_owned()),
        (
            "compaction = {'class': 'SizeTieredCompactionStrategy'}",
            format!("{{{sized}, {thresholds}}}"),
        ),
        (
            "compaction = {'sstable_size_in_mb': 160, 'class': 'LeveledCompactionStrategy'}",
            format!("{{{leveled}, {thresholds}, 'sstable_size_in_mb': '160'}}"),
        ),
        (
            "compaction = {'class': 'UnifiedCompactionStrategy', 'scaling_parameters': 'T4'}",
            format!("{{{unified}, 'scaling_parameters': 'T4'}}"),
        ),
        (
            "compression = {'sstable_compression': 'LZ4Compressor', 'chunk_length_kb': 64}",
            format!("{{'chunk_length_in_kb': '64', {lz4}}}"),
        ),
        (
            "compression = {'class': 'LZ4Compressor'}",
            format!("{{'chunk_length_in_kb': '16', {lz4}}}"),
        ),
        ("compression = {}", "{'enabled': 'false'}".to_owned()),
        ("compression = {'sstable_compression': ''}", "{'enabled': 'false'}".to_owned()),
    ] {
        assert_eq!(kept_of(given), kept, "{given}");
    }
    assert_eq!(read("default_time_to_live = 5").unwrap().default_ttl, Some(5));
}

/// Options that Cassandra rejects, with the error code and a fragment of the message.
const REFUSED: &[(&str, ErrorCode, &str)] = &[
    ("gc_grace_seconds = 2147483648", ErrorCode::Syntax, "Invalid integer value 2147483648"),
    ("bloom_filter_fp_chance = NaN", ErrorCode::Config, "bloom_filter_fp_chance must be"),
    ("crc_check_chance = 1.5", ErrorCode::Config, "crc_check_chance must be"),
    (
        "default_time_to_live = -5",
        ErrorCode::Config,
        "default_time_to_live must be greater than or equal to 0 (got -5)",
    ),
    (
        "compaction = {'class': 'SizeTieredCompactionStrategy', 'size': 4}",
        ErrorCode::Config,
        "Properties specified [size] are not understood by SizeTieredCompactionStrategy",
    ),
    (
        "compaction = {'class': 'SizeTieredCompactionStrategy', 'min_threshold': 1}",
        ErrorCode::Config,
        "at least 2",
    ),
    (
        "compaction = {'class': 'SizeTieredCompactionStrategy', 'max_threshold': 3}",
        ErrorCode::Config,
        "less than min_threshold",
    ),
    (
        "compaction = {'class': 'SizeTieredCompactionStrategy', 'log_all': 'x'}",
        ErrorCode::Config,
        "'log_all': it must be 'true' or 'false'",
    ),
    (
        "compaction = {'class': 'LeveledCompactionStrategy', 'fanout_size': 'x'}",
        ErrorCode::Config,
        "'fanout_size': it must be an integer",
    ),
    (
        "compression = {'chunk_length_in_kb': 4}",
        ErrorCode::Config,
        "Missing sub-option 'class' for the 'compression' option",
    ),
    (
        "compression = {'class': 'LZ4Compressor', 'chunk_length_in_kb': 5}",
        ErrorCode::Config,
        "power of 2",
    ),
    (
        "compression = {'enabled': false, 'class': 'LZ4Compressor'}",
        ErrorCode::Config,
        "no other options",
    ),
    ("caching = {'rows_per_partition': 'x'}", ErrorCode::Config, "integer values"),
    ("caching = {'rows': 1}", ErrorCode::Config, "[rows]"),
    ("additional_write_policy = 'often'", ErrorCode::Config, "Invalid value often for option"),
    ("extensions = {'a': null}", ErrorCode::Syntax, "It should be a map"),
    ("id = 'x'", ErrorCode::Config, "Invalid table id x"),
];

#[test]
fn invalid_options_are_refused_with_cassandras_code_and_message() {
    for (option, code, phrase) in REFUSED {
        let error = read(option).map(|read| format!("{read:?}")).unwrap_err();
        assert!(error.to_string().contains(phrase), "{option}: {error}");
        assert_eq!(wire::ErrorReply::from(error).kind.code(), *code, "{option}");
    }
}

#[test]
fn alter_replaces_only_the_named_options() {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TABLE x (k int PRIMARY KEY) WITH gc_grace_seconds = 5 AND cdc = true");
    fixture.define("ALTER TABLE x WITH gc_grace_seconds = 6 AND default_time_to_live = 60");
    let table = fixture.snapshot.table("app", "x").unwrap();
    let kept = |name: &str| table.options.get(name).map(String::as_str);
    assert_eq!((kept("gc_grace_seconds"), kept("cdc")), (Some("6"), Some("true")));
    assert_eq!(table.default_ttl, 60);
    fixture.define("ALTER TABLE x WITH default_time_to_live = 0 AND comment = 'x'");
    let table = fixture.snapshot.table("app", "x").unwrap();
    assert_eq!((table.default_ttl, table.comment.as_str()), (0, "x"));
    let Ok(Plan::Schema(_)) = fixture.plan("ALTER TABLE x WITH min_index_interval = 64") else {
        panic!("the table has the default of the other interval")
    };
}

proptest! {
    #[test]
    fn stored_options_round_trip(
        name in prop::sample::select(vec![
            "additional_write_policy", "bloom_filter_fp_chance", "caching", "cdc", "compaction",
            "compression", "crc_check_chance", "extensions", "gc_grace_seconds", "id", "memtable",
            "min_index_interval", "read_repair",
        ]),
        value in prop::sample::select(vec![
            "'99p'", "'NONE'", "0.25", "1e-4", "true", "7", "{}", "{'keys': 'ALL'}", "{'a': 0x01}",
            "{'class': 'TimeWindowCompactionStrategy', 'compaction_window_unit': 'DAYS'}",
            "{'class': 'ZstdCompressor', 'compression_level': 3}", "'it''s'",
            "5a1c395e-b41f-11e5-9f22-ba0be0483c18",
        ]),
    ) {
        if let Ok(first) = read(&format!("{name} = {value}")) {
            let kept = &first.kept[name];
            let again = read(&format!("{name} = {kept}"));
            prop_assert!(again.is_ok(), "{} = {}", name, kept);
            prop_assert_eq!(&again.unwrap().kept[name], kept);
        }
    }
}
