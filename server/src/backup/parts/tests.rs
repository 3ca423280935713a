//! Tests how copies are merged, and which sets of parts are rejected.

use repair::cells::Row;
use schema::testing::founded;

use super::super::manifest::ManifestHeader;
use super::*;
use crate::store::engine::{Batch, Durability, Engine as _, Family};
use crate::store::rocks::{RocksEngine, RocksOptions};

const DAY_US: i64 = 24 * HOUR_US;

fn name(node: &str) -> NodeName {
    NodeName { host: node.to_owned(), address: format!("{node}:7000") }
}

/// Writes the part of node a or b of a two-node cluster, with these rows in table 0.
fn part(home: &Path, node: &str, taken_us: i64, rows: &[(&str, i64)]) -> PathBuf {
    let store = RocksEngine::open(&home.join(format!("{node}.store")), RocksOptions::default());
    let (store, mut batch) = (store.unwrap(), Batch::default());
    for (key, deletion) in rows {
        let mut row = Row::default();
        row.delete(*deletion);
        batch.merge(Family::Rows, [&[0; 8], key.as_bytes()].concat(), row.encode());
    }
    store.commit(&batch, Durability::Synced).unwrap();
    let part = home.join(format!("node-{node}"));
    std::fs::create_dir(&part).unwrap();
    store.copy_to(&part.join(ROWS)).unwrap();
    let heading = ManifestHeader {
        backup: uuid::Uuid::from_u128(1),
        node: name(node),
        members: ["a", "b"].map(name).to_vec(),
        taken_us,
        epoch: 1,
        gc_age_us: 10 * DAY_US,
    };
    Manifest::write(&part, heading, &founded(1)).unwrap();
    part
}

fn table() -> Table {
    use schema::MetadataChange;
    use schema::testing::{create_table, keyspace};

    use ring::register::ChangeId;
    let strategy = ring::Strategy::Simple { replication_factor: 1 };
    let keyspace = keyspace("app", strategy);
    let made = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    let value = made.apply(&founded(1), ChangeId(1)).unwrap();
    let value = create_table(false).apply(&value, ChangeId(2)).unwrap();
    value.schema.keyspaces["app"].tables["t"].clone()
}

fn refusal(folders: &[PathBuf]) -> String {
    Parts::open(folders, false).err().unwrap().to_string()
}

#[test]
fn each_key_is_returned_once_with_all_copies_merged() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 5, &[("k1", 1), ("k3", 3)]);
    part(home.path(), "b", 7, &[("k1", 2), ("k2", 2), ("k3", 3)]);
    let parts = Parts::open(&[home.path().to_owned()], false).unwrap();
    assert_eq!(parts.taken_us(), 5);
    let piece = parts.piece(&table(), None).unwrap();
    let found = piece.rows.iter().map(|(key, row)| {
        let deletion = Row::decode(row).unwrap().deletion().unwrap();
        (std::str::from_utf8(key).unwrap(), deletion)
    });
    assert_eq!(found.collect::<Vec<_>>(), [("k1", 2), ("k2", 2), ("k3", 3)]);
    assert_eq!(piece.rest, None);
    let rest = parts.piece(&table(), Some(b"k2")).unwrap();
    assert_eq!(rest.rows, piece.rows[1..]);
}

#[test]
fn a_missing_part_is_reported_and_can_be_skipped() {
    let home = tempfile::tempdir().unwrap();
    let one = part(home.path(), "a", 0, &[]);
    assert!(refusal(std::slice::from_ref(&one)).starts_with("missing backup part of b:7000: "));
    Parts::open(&[one], true).unwrap();
    std::fs::create_dir(home.path().join("empty")).unwrap();
    assert!(refusal(&[home.path().join("empty")]).ends_with("contains no backup part"));
}

#[test]
fn copies_made_too_far_apart_are_rejected() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 0, &[]);
    part(home.path(), "b", 5 * DAY_US + 1, &[]);
    assert!(refusal(&[home.path().to_owned()]).contains("made 120 hours apart"));
}

#[test]
fn every_file_is_verified_against_the_manifest() {
    let home = tempfile::tempdir().unwrap();
    part(home.path(), "a", 0, &[("k", 1)]);
    let part = part(home.path(), "b", 0, &[("k", 1)]);
    let folder = [home.path().to_owned()];
    Parts::open(&folder, false).unwrap();
    let files = std::fs::read_dir(part.join(ROWS)).unwrap().map(|it| it.unwrap().path());
    let files = files.chain([part.join("metadata"), part.join("MANIFEST")]);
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
        assert!(Parts::open(&folder, false).is_err(), "{name} is gone");
        std::fs::write(&file, &content).unwrap();
        if file.extension().is_none_or(|it| it != "sst") && !content.is_empty() {
            let mut spoilt = content.clone();
            spoilt[content.len() / 2] ^= 1;
            replace(&spoilt);
            assert!(refusal(&folder).contains("damaged"), "{name}");
        }
        replace(&content);
    }
    Parts::open(&folder, false).unwrap();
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
    let parts = Parts::open(&[home.path().to_owned()], false).unwrap();
    let error = parts.piece(&table(), None).err().unwrap().to_string();
    assert!(error.contains(&spoilt.display().to_string()), "{error}");
}
