//! Tests how copies are merged, and which sets of parts are rejected.

use repair::logged::{BatchId, LoggedBatch, LoggedWrite};
use ring::StoreId;
use schema::testing::{after, founded};
use schema::{Conflict, MetadataChange};
use types::Consistency;

use super::super::logged_rows::encode_cut;
use super::super::manifest::ManifestHeader;
use super::*;
use crate::fixture::{deleted_row, with_table};
use crate::replica::BatchRecord;
use crate::store::engine::{Batch, Durability, Engine as _};
use crate::store::identity::Identity;
use crate::store::rocks::{RocksEngine, RocksOptions};
use crate::store::simulated::MemoryDisk;

const DAY_US: i64 = 24 * HOUR_US;

fn name(node: &str) -> NodeName {
    NodeName { host: node.to_owned(), address: format!("{node}:7000") }
}

/// A row of table 0 that was deleted at this time.
fn row((key, deletion): &(&str, i64)) -> (Bytes, Bytes) {
    ([&[0; 8], key.as_bytes()].concat().into(), deleted_row(*deletion).encode().into())
}

/// The store id of every part.
const OWN_STORE: u128 = 7;

/// The log record of a batch with one write per row.
fn record(created_us: i64, store: u128, rows: &[(&str, i64)]) -> (Bytes, Bytes) {
    let write = |it| LoggedWrite { level: Consistency::One, rows: vec![row(it)] };
    let batch = LoggedBatch { holders: Vec::new(), writes: rows.iter().map(write).collect() };
    BatchRecord { id: BatchId::new(created_us, 0), store: StoreId(store), batch }.encode()
}

/// Writes the part of node a or b of a two-node cluster, with these rows in table 0.
fn part(home: &Path, node: &str, taken_us: i64, rows: &[(&str, i64)]) -> PathBuf {
    part_with_log(home, node, taken_us, rows, &[], Some(&[]))
}

/// Like [`part`], with batch log records in the checkpoint and in the cut.
fn part_with_log(
    home: &Path,
    node: &str,
    taken_us: i64,
    rows: &[(&str, i64)],
    pending: &[(Bytes, Bytes)],
    cut: Option<&[(Bytes, Bytes)]>,
) -> PathBuf {
    let store = RocksEngine::open(&home.join(format!("{node}.store")), RocksOptions::default());
    let (store, mut batch) = (store.unwrap(), Batch::default());
    Identity::boot(&store, Box::new(MemoryDisk::new()), &mut || OWN_STORE).unwrap();
    for (key, row) in rows.iter().map(row) {
        batch.merge(Family::Rows, key, row);
    }
    for (key, record) in pending {
        batch.put(Family::Local, key.clone(), record.clone());
    }
    store.commit(&batch, Durability::Synced).unwrap();
    let part = home.join(format!("node-{node}"));
    std::fs::create_dir(&part).unwrap();
    store.maintenance().copy_to(&part.join(ROWS)).unwrap();
    let heading = ManifestHeader {
        backup: uuid::Uuid::from_u128(1),
        node: name(node),
        members: ["a", "b"].map(name).to_vec(),
        taken_us,
        epoch: 1,
        gc_age_us: 10 * DAY_US,
    };
    Manifest::write(&part, heading, &founded(1), cut.map(encode_cut).as_deref()).unwrap();
    part
}

fn table() -> Table {
    with_table(1).schema.keyspaces["app"].tables["t"].clone()
}

fn refusal(folders: &[PathBuf]) -> String {
    BackupParts::open(folders, false).err().unwrap().to_string()
}

#[test]
fn each_key_is_returned_once_with_all_copies_merged() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 5, &[("k1", 1), ("k3", 3)]);
    part(home.path(), "b", 7, &[("k1", 2), ("k2", 2), ("k3", 3)]);
    let parts = BackupParts::open(&[home.path().to_owned()], false).unwrap();
    assert_eq!(parts.taken_us(), 5);
    let page = parts.page(&table(), None, None, true).unwrap();
    assert_restored(home.path(), false, &[("k1", 2), ("k2", 2), ("k3", 3)]);
    assert_eq!(page.rest, None);
    let rest = parts.page(&table(), Some(b"k2"), None, true).unwrap();
    assert_eq!(rest.rows, page.rows[1..]);
}

/// Returns the keys and deletion times of all pages, and the number of pages.
fn restored(home: &Path, accepts_missing: bool) -> (Vec<(String, i64)>, usize) {
    let parts = BackupParts::open(&[home.to_owned()], accepts_missing).unwrap();
    let (mut rows, mut from) = (Vec::new(), None::<Bytes>);
    for pages in 1..10 {
        let page = parts.page(&table(), from.as_deref(), None, true).unwrap();
        rows.extend(page.rows.iter().map(|(key, row)| {
            let deletion = Row::decode(row).unwrap().deletion().unwrap();
            (String::from_utf8(key.to_vec()).unwrap(), deletion)
        }));
        from = page.rest;
        if from.is_none() {
            return (rows, pages);
        }
    }
    panic!("the pages do not end");
}

#[track_caller]
fn assert_restored(home: &Path, accepts_missing: bool, expected: &[(&str, i64)]) {
    let expected: Vec<_> = expected.iter().map(|(key, at)| ((*key).to_owned(), *at)).collect();
    assert_eq!(restored(home, accepts_missing).0, expected);
}

#[test]
fn batches_in_a_checkpoint_or_a_cut_are_completed_and_replace_nothing_newer() {
    let home = tempfile::tempdir().unwrap();
    let pending = [record(1, OWN_STORE, &[("k1", 1), ("k2", 1), ("k3", 1)])];
    let cut = [record(2, OWN_STORE, &[("k3", 2), ("k4", 2)])];
    // Part a is like that of an earlier release: it has no cut.
    part_with_log(home.path(), "a", 0, &[("k1", 1), ("k2", 9)], &pending, None);
    part_with_log(home.path(), "b", 0, &[("k5", 5)], &[], Some(&cut));
    assert_restored(home.path(), false, &[("k1", 1), ("k2", 9), ("k3", 2), ("k4", 2), ("k5", 5)]);
}

#[test]
fn logged_rows_are_paged_like_stored_ones() {
    let home = tempfile::tempdir().unwrap();
    let keys: Vec<_> = (0..250).map(|number| format!("{number:010000}")).collect();
    let rows: Vec<_> = keys.iter().map(|key| (key.as_str(), 1)).collect();
    part_with_log(home.path(), "a", 0, &[], &[], Some(&[record(1, OWN_STORE, &rows)]));
    part(home.path(), "b", 0, &[(&keys[200], 2)]);
    let (found, pages) = restored(home.path(), false);
    assert!(found.iter().map(|(key, _)| key).eq(&keys));
    assert_eq!((found[200].1, pages), (2, 3));
}

#[test]
fn only_an_old_batch_of_an_older_store_is_skipped() {
    let home = tempfile::tempdir().unwrap();
    let pending = [
        record(1, OWN_STORE, &[("old", 1)]),
        record(2, OWN_STORE + 1, &[("old, foreign", 1)]),
        record(2 * DAY_US, OWN_STORE + 1, &[("recent, foreign", 1)]),
    ];
    part_with_log(home.path(), "a", 6 * DAY_US, &[], &pending, None);
    part(home.path(), "b", 6 * DAY_US, &[]);
    assert_restored(home.path(), false, &[("old", 1), ("recent, foreign", 1)]);
}

#[test]
fn a_damaged_log_record_is_an_error_that_can_be_accepted() {
    let home = tempfile::tempdir().unwrap();
    let (key, value) = record(1, OWN_STORE, &[("logged", 1)]);
    let damaged = [(key, value.slice(..value.len() - 1))];
    let spoilt = part_with_log(home.path(), "a", 0, &[("stored", 1)], &damaged, None);
    part(home.path(), "b", 0, &[]);
    let error = refusal(&[home.path().to_owned()]);
    assert!(error.starts_with(&format!("cannot read the batch log of {}", spoilt.display())));
    assert_restored(home.path(), true, &[("stored", 1)]);
}

#[test]
fn a_missing_part_is_reported_and_can_be_skipped() {
    let home = tempfile::tempdir().unwrap();
    let one = part(home.path(), "a", 0, &[]);
    assert!(refusal(std::slice::from_ref(&one)).starts_with("missing backup part of b:7000: "));
    BackupParts::open(&[one], true).unwrap();
    std::fs::create_dir(home.path().join("empty")).unwrap();
    assert!(refusal(&[home.path().join("empty")]).ends_with("contains no backup part"));
}

#[test]
fn a_missing_part_or_batch_log_may_split_the_transactions_of_a_keyspace() {
    let home = tempfile::tempdir().unwrap();
    let add = MetadataChange::AddDecisionGroups { keyspace: "app".to_owned(), drawn: 1 };
    let metadata = after(with_table(1), &[add]);
    let may_split = |folders: &[&PathBuf]| {
        let folders: Vec<_> = folders.iter().copied().cloned().collect();
        let mut parts = BackupParts::open(&folders, true).unwrap();
        parts.metadata = metadata.clone();
        assert!(!parts.may_split_transactions("other"));
        parts.may_split_transactions("app")
    };
    let [a, b] = ["a", "b"].map(|node| part(home.path(), node, 0, &[]));
    assert!(!may_split(&[&a, &b]));
    assert!(may_split(&[&a]));
    let elsewhere = tempfile::tempdir().unwrap();
    let damaged = [(record(1, OWN_STORE, &[]).0, Bytes::new())];
    let spoilt = part_with_log(elsewhere.path(), "b", 0, &[], &[], Some(&damaged));
    assert!(may_split(&[&a, &spoilt]));
}

#[test]
fn copies_made_too_far_apart_are_rejected() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 0, &[]);
    part(home.path(), "b", 5 * DAY_US + 1, &[]);
    assert!(refusal(&[home.path().to_owned()]).contains("made 120 hours apart"));
}

#[test]
fn copies_too_far_apart_for_a_short_wait_are_rejected_only_for_that_table() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 0, &[]);
    part(home.path(), "b", HOUR_US, &[("k", 1)]);
    let mut parts = BackupParts::open(&[home.path().to_owned()], false).unwrap();
    let options = [("gc_grace_seconds".to_owned(), "0".to_owned())].into();
    let short = Table { conflict: Conflict::Lww, options, ..table() };
    let empty = Table { epoch: 1, ..short.clone() };
    parts.page(&short, None, None, false).unwrap();
    let strategy = ring::Strategy::Simple { replication_factor: 1 };
    let mut keyspace = schema::testing::keyspace("app", strategy);
    keyspace.tables.insert("t".to_owned(), short.clone());
    let (value, bounds) = (&mut parts.metadata, Duration::from_hours(1)..Duration::from_hours(9));
    value.schema_mut().keyspaces.insert("app".to_owned(), keyspace);
    value.waits = value.waits.next(&value.schema, &bounds, 0);
    let page = |table: &Table| parts.page(table, None, None, false);
    assert!(matches!(page(&short), Err(PartsError::TableApart { .. })));
    page(&empty).unwrap();
}

#[test]
fn every_file_is_verified_against_the_manifest() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 0, &[("k", 1)]);
    let part = part(home.path(), "b", 0, &[("k", 1)]);
    let folder = [home.path().to_owned()];
    BackupParts::open(&folder, false).unwrap();
    let files = std::fs::read_dir(part.join(ROWS)).unwrap().map(|it| it.unwrap().path());
    let files = files.chain(["metadata", "batches", "MANIFEST"].map(|name| part.join(name)));
    for file in files {
        let content = std::fs::read(&file).unwrap();
        // SSTables are hard links, so replace the file instead of writing to it.
        let replace = |content: &[u8]| {
            std::fs::remove_file(&file).unwrap();
            std::fs::write(&file, content).unwrap();
        };
        let name = file.display().to_string();
        replace(&[&content[..], b"x"].concat());
        assert!(refusal(&folder).contains(&name), "{name}");
        std::fs::remove_file(&file).unwrap();
        assert!(BackupParts::open(&folder, false).is_err(), "{name} is gone");
        std::fs::write(&file, &content).unwrap();
        if file.extension().is_none_or(|it| it != "sst") && !content.is_empty() {
            let mut spoilt = content.clone();
            spoilt[content.len() / 2] ^= 1;
            replace(&spoilt);
            assert!(refusal(&folder).contains("damaged"), "{name}");
        }
        replace(&content);
    }
    BackupParts::open(&folder, false).unwrap();
}

#[test]
fn a_damaged_block_is_an_error_that_names_the_part() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 0, &[("k", 1)]);
    let spoilt = part(home.path(), "b", 0, &[("k", 1)]);
    let files = std::fs::read_dir(spoilt.join(ROWS)).unwrap().map(|it| it.unwrap().path());
    for file in files.filter(|file| file.extension().is_some_and(|it| it == "sst")) {
        let mut content = std::fs::read(&file).unwrap();
        content[10] ^= 1;
        std::fs::remove_file(&file).unwrap();
        std::fs::write(&file, content).unwrap();
    }
    let error = refusal(&[home.path().to_owned()]);
    assert!(error.contains(&format!("the batch log of {}", spoilt.display())), "{error}");
    let parts = BackupParts::open(&[home.path().to_owned()], true).unwrap();
    let error = parts.page(&table(), None, None, true).err().unwrap().to_string();
    assert!(error.contains(&spoilt.display().to_string()), "{error}");
}
