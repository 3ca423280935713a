//! Tests of the size, the reads and the damage of `SSTables` with a dictionary.

use std::fs;
use std::ops::ControlFlow;
use std::path::PathBuf;

use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use rocksdb::{BlockBasedOptions, DB, Options};
use schema::{KeyRange, Order};

use super::*;
use crate::fixture::{commit_synced, open_rocks};
use crate::store::engine::{Batch, Durability, Engine, EngineError, Family, Recovery};
use crate::store::records::suspect_ranges::suspect_ranges;
use crate::store::rocks::{CheckpointReader, RocksEngine, RocksOptions};
use crate::store::salvage::Salvage;

/// These rows exceed the buffer for the samples.
const ROWS: u16 = 2_000;

fn key(prefix: u8, number: u16) -> Vec<u8> {
    [&[prefix][..], &number.to_be_bytes()].concat()
}

/// One of seven random values. No block has the same value twice.
fn value(number: u16) -> Vec<u8> {
    let mut value = vec![0; 1_000];
    blake3::Hasher::new().update(&(number % 7).to_be_bytes()).finalize_xof().fill(&mut value);
    value
}

/// Writes the rows with this prefix as one file of the lowest level, and returns that file.
fn write_table(engine: &RocksEngine, prefix: u8) -> PathBuf {
    // Two overlapping files are rewritten, and not just moved.
    for first in 0..2 {
        let mut batch = Batch::default();
        for number in (first..ROWS).step_by(2) {
            batch.put(Family::Rows, key(prefix, number), value(number));
        }
        engine.commit(&batch, Durability::Synced).and_then(|()| engine.flush()).unwrap();
    }
    engine.maintenance().compact(&KeyRange::prefix(vec![prefix]));
    let tables = engine.db.live_files().unwrap();
    let table = tables.iter().find(|table| table.start_key == Some(key(prefix, 0))).unwrap();
    assert_eq!(table.num_entries, u64::from(ROWS));
    engine.path.join(table.name.trim_start_matches('/'))
}

/// Flips a bit in the last literal copy of a value. The dictionary follows the data blocks.
fn damage_dictionary(table: &Path) {
    let mut content = fs::read(table).unwrap();
    let sample = value(0);
    let at = content.windows(sample.len()).rposition(|window| window == sample).unwrap();
    content[at] ^= 1;
    fs::write(table, content).unwrap();
}

#[test]
fn values_that_recur_in_many_blocks_take_little_space() {
    let (_folder, engine) = open_rocks();
    let bytes = write_table(&engine, 1).metadata().unwrap().len();
    assert!(bytes < 100 * u64::from(ROWS), "{bytes} bytes");
    for number in 0..ROWS {
        assert_eq!(engine.get(Family::Rows, &key(1, number)), Ok(Some(value(number).into())));
    }
}

#[test]
fn bulk_reads_do_not_load_the_dictionary_for_each_block() {
    let folder = tempfile::tempdir().unwrap();
    let options = RocksOptions { cache_bytes: 1, ..RocksOptions::default() };
    let engine = RocksEngine::open(&folder.path().join("rows"), options).unwrap();
    let file_bytes = write_table(&engine, 1).metadata().unwrap().len();
    let copy = folder.path().join("copy");
    engine.maintenance().copy_to(&copy).unwrap();
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    counters.reset();
    let all = KeyRange::all();
    let mut visit = |_: &[u8], _: &[u8]| ControlFlow::Continue(());
    engine.scan_once(Family::Rows, &all, Order::Forward, &mut visit).unwrap();
    engine.maintenance().reread(&[], &mut |_| {}).unwrap();
    CheckpointReader::open(&copy).unwrap().page(Family::Rows, &all, usize::MAX).unwrap();
    let bytes = counters.metric(PerfMetric::BlockReadByte);
    assert!((1..4 * file_bytes).contains(&bytes), "{bytes} bytes for a file of {file_bytes}");
}

#[test]
fn a_damaged_dictionary_is_found_and_costs_only_its_own_file() {
    for is_scrubbed in [true, false] {
        let home = tempfile::tempdir().unwrap();
        let options = RocksOptions::default();
        let salvage = Salvage::of(home.path(), home.path().join("rows"), &options);
        let engine = salvage.open().unwrap();
        let [_, damaged, _] = [1, 2, 3].map(|prefix| write_table(&engine, prefix));
        commit_synced(&engine, |batch| batch.put(Family::Rows, key(2, 7), value(7)));
        CheckpointReader::check_table(&damaged).unwrap();
        damage_dictionary(&damaged);
        let is_found = |outcome| matches!(outcome, Err(EngineError::Corrupt { .. }));
        assert!(is_found(CheckpointReader::check_table(&damaged)));
        if is_scrubbed {
            assert!(is_found(engine.maintenance().reread(&[], &mut |_| {})));
            assert!(engine.maintenance().watch_damage().borrow().is_some());
        }
        drop(engine);

        let engine = salvage.open().unwrap();
        assert_eq!(engine.maintenance().recovery(), Recovery::Salvaged);
        let suspect = suspect_ranges(&engine).unwrap();
        for (prefix, number) in
            (0..ROWS).flat_map(|number| [1, 2, 3].map(|prefix| (prefix, number)))
        {
            let key = key(prefix, number);
            let kept = (prefix != 2 || number == 7).then(|| value(number).into());
            assert_eq!(engine.get(Family::Rows, &key), Ok(kept), "{key:?}");
            assert!(prefix != 2 || suspect.iter().any(|range| range.contains(&key)), "{key:?}");
        }
        assert!(!suspect.iter().any(|range| range.contains(&key(1, 0))), "{suspect:?}");
    }
}

#[test]
fn nothing_is_pinned_while_dictionaries_or_files_with_undivided_filters_exceed_the_cache() {
    let folder = tempfile::tempdir().unwrap();
    let mut blocks = BlockBasedOptions::default();
    blocks.set_bloom_filter(10.0, false);
    let mut options = Options::default();
    options.set_compression_type(rocksdb::DBCompressionType::None);
    options.create_if_missing(true);
    options.set_block_based_table_factory(&blocks);
    let db = DB::open(&options, folder.path()).unwrap();
    db.put("key", value(0).repeat(100)).and_then(|()| db.flush()).unwrap();
    assert_eq!([99_000, 200_000].map(|bytes| can_pin(folder.path(), bytes, 1)), [false, true]);

    let (folder, engine) = open_rocks();
    write_table(&engine, 1);
    drop(engine);
    assert_eq!([0, PINNED_BYTES].map(|bytes| can_pin(folder.path(), bytes, 1)), [false, true]);
}
