use std::fs;
use std::path::Path;

use bytes::Bytes;
use ring::Token;
use schema::{KeyRange, Order, PartitionPrefix, TableEpoch};

use super::super::CheckpointReader;
use super::super::leave_out::{is_manifest, list, tail_contains};
use super::super::open::level_bytes;
use super::*;
use crate::fixture::{RowFormat, cell_bytes, commit_synced, files_with_extension, point};
use crate::store::engine::Engine as _;

const TABLE: TableEpoch = TableEpoch { table: 1, epoch: 0 };
const POINTS: u32 = 20_000;

type Rows = Vec<(Bytes, Bytes)>;

fn key(partition: u8, number: u32) -> Bytes {
    let partition = PartitionPrefix::new(TABLE, Token::new(partition.into()), &[partition]);
    partition.row(&(u64::from(number) * 1_000).to_be_bytes()).into()
}

fn points(format: RowFormat, partition: u8) -> Rows {
    (0..POINTS).map(|number| (key(partition, number), point(format, number))).collect()
}

fn texts(partition: u8) -> Rows {
    let text = |number| cell_bytes(1, 1, format!("row {number} has a text of ordinary length"));
    (0..POINTS).map(|number| (key(partition, number), text(number))).collect()
}

fn open(folder: &Path, packs: bool) -> RocksEngine {
    RocksEngine::open(folder, RocksOptions { packs, ..RocksOptions::default() }).unwrap()
}

fn flush(engine: &RocksEngine, rows: &Rows) {
    commit_synced(engine, |batch| {
        for (key, value) in rows {
            batch.put(Family::Rows, key.clone(), value.clone());
        }
    });
    engine.flush().unwrap();
}

fn ingest(engine: &RocksEngine, rows: &Rows) {
    let mut rows = rows.iter().map(|(key, value)| (&key[..], &value[..]));
    let file = engine.write_sorted(Family::Rows, TABLE.range(), &mut rows).unwrap();
    assert!(engine.ingest(&file).unwrap());
}

fn all_rows(engine: &RocksEngine) -> Rows {
    engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, usize::MAX).unwrap()
}

/// Counts the `SSTables` whose properties or list of metadata blocks have `text`.
fn tables_with(folder: &Path, text: &[u8]) -> usize {
    let tables = files_with_extension(folder, "sst");
    tables.iter().filter(|table| tail_contains(table, 4 << 10, text).unwrap()).count()
}

/// The properties name the manager, and then the compression types of the file's blocks.
fn packed_tables(folder: &Path) -> usize {
    ["80;", "0480;", "0780;"]
        .map(|types| tables_with(folder, format!("StarlingColumns1;{types}").as_bytes()))
        .iter()
        .sum()
}

fn level_bytes_in_options_file(folder: &Path) -> u64 {
    let files = list(folder).unwrap().into_iter();
    let options = files.filter(|path| path.to_string_lossy().contains("OPTIONS-")).max().unwrap();
    let options = fs::read_to_string(options).unwrap();
    let (_, of_rows) = options.split_once("[CFOptions \"rows\"]").unwrap();
    let (_, rest) = of_rows.split_once("max_bytes_for_level_base=").unwrap();
    rest.lines().next().unwrap().parse().unwrap()
}

fn table_bytes(folder: &Path) -> u64 {
    files_with_extension(folder, "sst").iter().map(|table| table.metadata().unwrap().len()).sum()
}

#[test]
fn flushes_ingestions_and_compactions_pack_each_row_format() {
    for format in RowFormat::ALL {
        let rows = [points(format, 1), points(format, 2)];
        let bytes = [false, true].map(|packs| {
            let folder = tempfile::tempdir().unwrap();
            let engine = open(folder.path(), packs);
            flush(&engine, &rows[0]);
            ingest(&engine, &rows[1]);
            assert_eq!(packed_tables(folder.path()), 2 * usize::from(packs), "{format:?}");
            assert!(all_rows(&engine) == rows.concat(), "{format:?}");
            engine.maintenance().compact(&TABLE.range());
            assert_eq!(engine.maintenance().stats().pack_failures, 0);
            drop(engine);
            // A store that no longer packs still reads its files.
            let engine = open(folder.path(), false);
            assert!(all_rows(&engine) == rows.concat(), "{format:?}");
            table_bytes(folder.path())
        });
        assert!(bytes[1] < bytes[0] / 3 * 2, "{format:?}: {bytes:?}");
    }
}

#[test]
fn no_file_names_the_codec_until_packing_starts() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), false);
    let rows = [1, 2, 3, 4].map(|partition| points(RowFormat::Lww, partition));
    flush(&engine, &rows[0]);
    ingest(&engine, &rows[1]);
    assert_eq!(tables_with(folder.path(), b"Starling"), 0);
    engine.maintenance().start_packing().unwrap();
    ingest(&engine, &rows[2]);
    flush(&engine, &rows[3]);
    assert_eq!(packed_tables(folder.path()), 2);
    assert!(all_rows(&engine) == rows.concat());
}

#[test]
fn level_1_is_small_only_while_the_new_rows_are_packed() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), true);
    let usual = level_bytes(&RocksOptions::default());
    let fitted_bytes = || {
        engine.maintenance().fit_levels().unwrap();
        level_bytes_in_options_file(folder.path())
    };
    assert_eq!(fitted_bytes(), usual);
    for (partition, format) in (1..).zip(RowFormat::ALL) {
        flush(&engine, &points(format, partition));
        assert_eq!(fitted_bytes(), usual / 4, "{format:?}");
        engine.maintenance().compact(&TABLE.range());
        assert_eq!(fitted_bytes(), usual / 4, "level 0 is empty");
        let hash = |number: u32| blake3::hash(&number.to_be_bytes()).to_string();
        let row = |number| (key(partition, number), cell_bytes(1, 1, hash(number)));
        flush(&engine, &(0..POINTS).map(row).collect());
        assert_eq!(fitted_bytes(), usual, "{format:?}");
        engine.maintenance().compact(&TABLE.range());
    }
}

#[test]
fn only_a_file_with_text_gets_a_dictionary() {
    for (rows, has_dictionary) in
        [(points(RowFormat::Lww, 1), false), ([texts(1), points(RowFormat::Lww, 2)].concat(), true)]
    {
        let folder = tempfile::tempdir().unwrap();
        let engine = open(folder.path(), true);
        // The files overlap, so the compaction cannot just move them.
        flush(&engine, &rows);
        flush(&engine, &rows);
        engine.maintenance().compact(&TABLE.range());
        drop(engine);
        let engine = open(folder.path(), true);
        assert_eq!(packed_tables(folder.path()), 1);
        assert_eq!(tables_with(folder.path(), b"compression_dict"), usize::from(has_dictionary));
        assert!(all_rows(&engine) == rows);
    }
}

#[test]
fn the_repair_of_rocksdb_keeps_packed_files() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path(), true);
    let rows = [points(RowFormat::Lww, 1), points(RowFormat::Merge, 2)];
    flush(&engine, &rows[0]);
    ingest(&engine, &rows[1]);
    drop(engine);
    assert_eq!(packed_tables(folder.path()), 2);
    for table in files_with_extension(folder.path(), "sst") {
        CheckpointReader::check_table(&table).unwrap();
    }
    for manifest in list(folder.path()).unwrap().iter().filter(|path| is_manifest(path)) {
        fs::remove_file(manifest).unwrap();
    }
    RocksEngine::leave_unreadable_files_out(folder.path(), true).unwrap();
    assert_eq!(packed_tables(folder.path()), 2, "the ingested file was rewritten");
    let engine = RocksEngine::open_read_only(folder.path(), RocksOptions::default()).unwrap();
    assert!(all_rows(&engine) == rows.concat());
}

#[test]
fn a_panic_of_the_codec_is_caught_and_the_next_call_works() {
    assert!(with_codec::<()>(|_| panic!("a fault of the codec")).is_none());
    assert_eq!(with_codec(|codec| codec.unpacked.len()), Some(0));
}
