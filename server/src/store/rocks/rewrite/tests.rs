use std::fs;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::fixture::{cell_bytes, commit_synced, files_with_extension, open_rocks};
use crate::store::engine::{Maintenance as _, Tier};
use crate::store::suite::model::rewrite;

/// Returns bytes that no compression hides.
fn secret(seed: u64) -> Vec<u8> {
    let mut bytes = vec![0; 32];
    StdRng::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

/// Returns the names of the files that have `bytes`.
fn files_with(folder: &Path, bytes: &[u8]) -> Vec<String> {
    let has_bytes = |file: &PathBuf| {
        let content = fs::read(file).unwrap_or_default();
        content.windows(bytes.len()).any(|window| window == bytes)
    };
    let files = list(folder).unwrap().into_iter().filter(has_bytes);
    files.map(|file| file.file_name().unwrap().to_string_lossy().into_owned()).collect()
}

#[test]
fn no_sstable_log_or_manifest_keeps_an_old_value_or_key() {
    let (folder, engine) = open_rocks();
    let secrets = [1, 2, 3, 4].map(secret);
    let [cell, key, logged, kept] = secrets.clone();
    commit_synced(&engine, |batch| {
        batch.merge(Family::Rows, "row", cell_bytes(0, 1, cell));
        batch.put(Family::Derived, key.clone(), "");
        batch.put(Family::Local, "kept", kept);
    });
    rewrite(&engine, 1);
    commit_synced(&engine, |batch| batch.put(Family::Hints, "hint", logged));
    commit_synced(&engine, |batch| {
        batch.merge(Family::Rows, "row", cell_bytes(0, 2, "new"));
        batch.delete(Family::Derived, key.clone());
        batch.remove_range(Family::Hints, KeyRange::prefix("h"));
    });
    let found = || secrets.each_ref().map(|bytes| !files_with(folder.path(), bytes).is_empty());
    assert_eq!(found(), [true; 4]);
    assert!(files_with(folder.path(), &key).iter().any(|name| name.starts_with("MANIFEST")));
    rewrite(&engine, 1);
    assert_eq!(found(), [false, false, false, true]);
}

#[test]
fn a_rewrite_waits_for_an_older_snapshot() {
    let (_folder, engine) = open_rocks();
    commit_synced(&engine, |batch| batch.put(Family::Rows, "row", "old"));
    let older = engine.snapshot(Tier::Disk).unwrap();
    commit_synced(&engine, |batch| batch.delete(Family::Rows, "row"));
    let _newer = engine.snapshot(Tier::Disk).unwrap();
    let sequence = engine.sequence();
    assert_eq!(engine.begin_rewrite(sequence), Ok(false));
    drop(older);
    assert_eq!(engine.begin_rewrite(sequence), Ok(true));
}

#[test]
fn a_replaced_sstable_counts_until_its_reader_has_ended() {
    let (folder, engine) = open_rocks();
    commit_synced(&engine, |batch| batch.put(Family::Rows, "row", "value"));
    engine.flush().unwrap();
    let table = files_with_extension(folder.path(), "sst").remove(0);
    let reader = engine.db.raw_iterator_cf(engine.family(Family::Rows));
    engine.rewrite_part(Family::Rows, &KeyRange::all(), 1).unwrap();
    let old = engine.old_files().unwrap();
    assert!(engine.retire_files(&old).unwrap().contains(&table));
    drop(reader);
    while engine.retire_files(&old).unwrap().contains(&table) {
        std::thread::yield_now();
    }
    assert!(!table.exists());
}

#[test]
fn a_part_leaves_the_files_behind_it_alone() {
    let (_folder, engine) = open_rocks();
    for key in ["a", "b", "c"] {
        commit_synced(&engine, |batch| batch.put(Family::Rows, key, "value"));
        engine.compact(&KeyRange::prefix(key));
    }
    let names = || engine.tables_of(Family::Rows).unwrap().into_iter().map(|table| table.name);
    let before: Vec<_> = names().collect();
    let part = engine.rewrite_part(Family::Rows, &KeyRange::from("b"), 1).unwrap();
    assert_eq!(part, KeyRange::single(b"b"));
    let is_kept: Vec<_> = names().map(|name| before.contains(&name)).collect();
    assert_eq!(is_kept, [true, false, true]);
}

#[test]
fn a_compaction_that_has_failed_or_was_cancelled_is_an_error() {
    for is_cancelled in [true, false] {
        let (folder, engine) = open_rocks();
        commit_synced(&engine, |batch| batch.put(Family::Rows, "row", secret(1)));
        engine.flush().unwrap();
        if is_cancelled {
            engine.stop();
        } else {
            let table = files_with_extension(folder.path(), "sst").remove(0);
            let mut content = fs::read(&table).unwrap();
            content[20] ^= 1;
            fs::write(table, content).unwrap();
        }
        assert!(engine.rewrite_part(Family::Rows, &KeyRange::all(), 1).is_err());
        assert_eq!(engine.is_damaged(), !is_cancelled);
    }
}
