use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use schema::Order;
use tempfile::TempDir;

use super::*;
use crate::fixture::{commit_synced, file_names, files_with_extension};
use crate::store::directory::DataDirectory;
use crate::store::engine::{Batch, Durability, Recovery};
use crate::store::peer_mark::PeerMark;
use crate::store::{self, OpenError};

const ROWS: u32 = 20_000;

/// A data directory with rows in several `SSTables` and in the WAL.
struct Home {
    directory: TempDir,
    options: RocksOptions,
}

impl Home {
    fn empty() -> Self {
        let options = RocksOptions { reserve_bytes: 0, floor_bytes: 0, ..RocksOptions::default() };
        Self { directory: tempfile::tempdir().unwrap(), options }
    }

    /// Even rows are in one `SSTable`, odd rows in another, and the last hundred only in the WAL.
    fn filled() -> Self {
        let home = Self::empty();
        let engine = home.open();
        let put = |numbers: &mut dyn Iterator<Item = u32>| {
            let mut batch = Batch::default();
            numbers.for_each(|number| batch.put(Family::Rows, key(number), value(number)));
            batch.put(Family::Local, "identity", "whose it is");
            batch.put(Family::Register, "vote", "a vote");
            batch.put(Family::Hints, "hint", "a hint");
            engine.commit(&batch, Durability::Synced).unwrap();
        };
        put(&mut (0..ROWS - 100).filter(|number| number % 2 == 0));
        engine.flush().unwrap();
        put(&mut (0..ROWS - 100).filter(|number| number % 2 == 1));
        engine.flush().unwrap();
        put(&mut (ROWS - 100..ROWS));
        drop(engine);
        home
    }

    fn rows(&self) -> PathBuf {
        self.directory.path().join("rows")
    }

    fn salvage(&self) -> Salvage<'_> {
        Salvage::of(self.directory.path(), self.rows(), &self.options)
    }

    fn open(&self) -> RocksEngine {
        self.salvage().open().unwrap()
    }

    fn files(&self, extension: &str) -> Vec<PathBuf> {
        let mut found = files_with_extension(&self.rows(), extension);
        found.sort_by_key(|path| fs::metadata(path).unwrap().len());
        found
    }

    fn manifest(&self) -> PathBuf {
        let mut names = fs::read_dir(self.rows()).unwrap().map(|entry| entry.unwrap().path());
        let is_one = |path: &PathBuf| path.to_str().unwrap().contains("/MANIFEST-");
        names.find(is_one).unwrap()
    }

    /// The names in the data directory.
    fn names(&self) -> Vec<String> {
        file_names(self.directory.path())
    }
}

fn key(number: u32) -> Vec<u8> {
    format!("{number:08}").into_bytes()
}

fn value(number: u32) -> Vec<u8> {
    // Incompressible data.
    blake3::hash(&number.to_be_bytes()).as_bytes().to_vec()
}

/// Returns all rows, and verifies each value.
fn rows(engine: &RocksEngine) -> BTreeMap<u32, Bytes> {
    let all = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, usize::MAX).unwrap();
    let read = |(key, found): (Bytes, Bytes)| {
        let number = std::str::from_utf8(&key).unwrap().parse().unwrap();
        assert_eq!(found, value(number), "a row that was never written");
        (number, found)
    };
    all.into_iter().map(read).collect()
}

fn spoil(path: &Path, at: usize, bytes: usize) {
    let mut content = fs::read(path).unwrap();
    content[at..at + bytes].iter_mut().for_each(|byte| *byte ^= 0x55);
    fs::write(path, content).unwrap();
}

fn spoil_middle(path: &Path) {
    spoil(path, fs::read(path).unwrap().len() / 2, 1);
}

fn records(engine: &RocksEngine) -> [Option<Bytes>; 3] {
    [(Family::Local, "identity"), (Family::Register, "vote"), (Family::Hints, "hint")]
        .map(|(family, key)| engine.get(family, key.as_bytes()).unwrap())
}

#[test]
fn an_intact_store_is_not_salvaged() {
    let home = Home::filled();
    let engine = home.open();
    assert_eq!(engine.maintenance().recovery(), Recovery::Whole);
    assert_eq!(rows(&engine).len(), ROWS as usize);
    assert_eq!(home.names(), ["rows"]);
}

#[test]
fn damage_that_a_compaction_finds_during_a_start_leads_to_a_salvage() {
    // A start draws a random number before each of its two writes.
    for damaged_before in [1, 2] {
        let home = Home::filled();
        let start = || store::open(home.directory.path(), &home.options, &mut || 1).unwrap();
        drop(start());
        spoil(&home.files("sst").pop().unwrap(), 10_000, 1);
        let engine = Arc::new(home.open());
        let files = DataDirectory::lock(home.directory.path()).unwrap();
        let mut draws = 0;
        let peer_mark = PeerMark::new(home.directory.path().to_owned(), home.directory.path());
        let failure = store::boot(engine.clone(), Box::new(files), peer_mark, &mut || {
            draws += 1;
            if draws == damaged_before {
                engine.maintenance().compact(&KeyRange::all());
            }
            1
        });
        assert!(matches!(failure.err(), Some(OpenError::Damaged { .. })));
        drop(engine);
        drop(start());
        assert_eq!(damaged::count(&home.rows()), 1);
    }
}

#[test]
fn a_damaged_block_loses_only_its_own_rows() {
    let home = Home::filled();
    spoil_middle(&home.files("sst").pop().unwrap());
    let engine = home.open();
    let met = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, usize::MAX).err();
    assert!(matches!(met, Some(EngineError::Corrupt { .. })), "{met:?}");
    assert!(engine.maintenance().watch_damage().borrow().is_some());
    drop(engine);
    let engine = home.open();
    assert_eq!(engine.maintenance().recovery(), Recovery::Salvaged);
    let left = rows(&engine);
    let lost: Vec<_> = (0..ROWS).filter(|number| !left.contains_key(number)).collect();
    assert!(!lost.is_empty() && lost.len() < 300, "{} rows are lost", lost.len());
    let parity = lost[0] % 2;
    assert!(lost.iter().all(|number| number % 2 == parity), "the other SSTable's rows survive");
    assert!(records(&engine).iter().all(Option::is_some));
    assert_eq!(home.names(), ["rows", "rows.damaged-1"]);
    assert_eq!(engine.maintenance().stats().salvages, 1);
}

#[test]
fn rows_that_reappear_beneath_damage_are_recorded_as_suspect() {
    let home = Home::filled();
    let engine = home.open();
    // As the fourth file of level 0, the tombstones would start a compaction that removes them.
    engine.maintenance().compact(&KeyRange::all());
    commit_synced(&engine, |batch| {
        (0..ROWS / 2).for_each(|number| batch.delete(Family::Rows, key(number)));
    });
    engine.flush().unwrap();
    assert_eq!(suspect_ranges::suspect_ranges(&engine), Ok(Vec::new()));
    drop(engine);
    spoil_middle(&home.files("sst").into_iter().max().unwrap());
    mark_damaged(&home.rows(), "a block is bad").unwrap();
    let engine = home.open();
    let risen: Vec<_> = rows(&engine).into_keys().filter(|number| *number < ROWS / 2).collect();
    assert!(!risen.is_empty(), "their tombstones were in the damaged block");
    let noted = suspect_ranges::suspect_ranges(&engine).unwrap();
    let is_noted = |number: &u32| noted.iter().any(|range| range.contains(&key(*number)));
    assert!(risen.iter().all(is_noted), "{noted:?}");
    assert!(!is_noted(&(ROWS - 1)), "{noted:?}");
}

/// Repairing the readable files is slow, and a damaged machine is likely to lose power again.
#[test]
fn an_interrupted_salvage_loses_no_further_rows() {
    let home = Home::filled();
    spoil_middle(&home.files("sst").pop().unwrap());
    mark_damaged(&home.rows(), "a block is bad").unwrap();
    let salvaged = home.salvage().fill().unwrap();
    home.salvage().open_rest().unwrap();
    assert_eq!(home.salvage().fill(), Ok(salvaged));
    let engine = home.open();
    assert!(rows(&engine).len() > ROWS as usize - 300, "one block is lost, not its table");
    assert_eq!(home.names(), ["rows", "rows.damaged-1"]);
}

#[test]
fn several_damaged_blocks_lose_only_their_own_rows() {
    let home = Home::filled();
    let table = home.files("sst").pop().unwrap();
    let len = usize::try_from(fs::metadata(&table).unwrap().len()).unwrap();
    (1..8).for_each(|eighth| spoil(&table, len / 8 * eighth, 1));
    mark_damaged(&home.rows(), "blocks are bad").unwrap();
    let left = rows(&home.open());
    let lost = ROWS as usize - left.len();
    assert!((1..7 * 300).contains(&lost), "{lost} rows are lost");
}

#[test]
fn a_missing_manifest_loses_no_row() {
    for is_current in [true, false] {
        let home = Home::filled();
        let gone = if is_current { home.rows().join("CURRENT") } else { home.manifest() };
        fs::remove_file(&gone).unwrap();
        let engine = home.open();
        assert_eq!(engine.maintenance().recovery(), Recovery::Salvaged, "{gone:?}");
        assert_eq!(rows(&engine).len(), ROWS as usize, "{gone:?}: tables and log");
        assert!(records(&engine).iter().all(Option::is_some), "{gone:?}");
    }
}

#[test]
fn a_missing_manifest_loses_no_ingested_row_and_no_later_deletion() {
    let home = Home::filled();
    let engine = home.open();
    let added: Vec<_> = (ROWS..2 * ROWS).map(|number| (key(number), value(number))).collect();
    let mut sorted = added.iter().map(|(key, value)| (key.as_slice(), value.as_slice()));
    let file = engine.write_sorted(Family::Rows, KeyRange::from(key(ROWS)), &mut sorted).unwrap();
    engine.ingest(&file).unwrap();
    commit_synced(&engine, |batch| batch.delete(Family::Rows, key(ROWS + 7)));
    drop(engine);
    fs::remove_file(home.manifest()).unwrap();
    let engine = home.open();
    assert_eq!(engine.maintenance().recovery(), Recovery::Salvaged);
    assert!(rows(&engine).into_keys().eq((0..2 * ROWS).filter(|number| *number != ROWS + 7)));
}

#[test]
fn a_missing_manifest_loses_no_row_of_a_store_without_sstables() {
    let home = Home::empty();
    let engine = home.open();
    commit_synced(&engine, |batch| batch.put(Family::Rows, key(7), value(7)));
    drop(engine);
    fs::write(home.rows().join("CURRENT"), "MANIFEST-999999\n").unwrap();
    let engine = home.open();
    assert_eq!((engine.maintenance().recovery(), rows(&engine).len()), (Recovery::Salvaged, 1));
}

/// The manifest's last records are missing, so it lists deleted `SSTables` or omits existing ones.
#[test]
fn a_truncated_manifest_loses_no_row() {
    let whole = {
        let home = Home::filled();
        fs::metadata(home.manifest()).unwrap().len()
    };
    for kept in (0..=whole).step_by(usize::try_from(whole / 40).unwrap().max(1)) {
        let home = Home::filled();
        let manifest = fs::OpenOptions::new().write(true).open(home.manifest()).unwrap();
        manifest.set_len(kept).unwrap();
        assert_eq!(rows(&home.open()).len(), ROWS as usize, "{kept} of {whole} bytes are left");
    }
}

#[test]
fn a_truncated_or_missing_sstable_loses_only_its_own_rows() {
    for kept in [None, Some(0), Some(5_000)] {
        let home = Home::filled();
        let table = home.files("sst").pop().unwrap();
        match kept {
            None => fs::remove_file(&table).unwrap(),
            Some(kept) => {
                fs::OpenOptions::new().write(true).open(&table).unwrap().set_len(kept).unwrap();
            }
        }
        let engine = home.open();
        assert_eq!(engine.maintenance().recovery(), Recovery::Salvaged, "{kept:?}");
        let left = rows(&engine).len();
        assert!(left >= ROWS as usize / 2, "{kept:?}: {left} rows are left");
    }
}

#[test]
fn a_directory_of_rubbish_becomes_an_empty_store() {
    let home = Home::filled();
    for entry in fs::read_dir(home.rows()).unwrap() {
        fs::write(entry.unwrap().path(), "rubbish").unwrap();
    }
    let engine = home.open();
    assert_eq!(engine.maintenance().recovery(), Recovery::Salvaged);
    assert!(rows(&engine).is_empty());
}

/// Sets up each state that a crash between two steps can leave.
#[test]
fn a_salvage_resumes_after_a_crash_at_any_step() {
    let whole = |home: &Home, recovery| {
        let engine = home.open();
        assert_eq!(
            (engine.maintenance().recovery(), rows(&engine).len()),
            (recovery, ROWS as usize)
        );
        drop(engine);
        assert_eq!(home.names(), ["rows", "rows.damaged-1"]);
        assert!(!home.rows().join(NOTE).exists());
    };
    // The `DAMAGED` file has been written.
    let home = Home::filled();
    mark_damaged(&home.rows(), "for a test").unwrap();
    whole(&home, Recovery::Salvaged);
    // The new store is incomplete.
    let home = Home::filled();
    mark_damaged(&home.rows(), "for a test").unwrap();
    drop(RocksEngine::open(&home.salvage().new, home.options.clone()).unwrap());
    whole(&home, Recovery::Salvaged);
    // Between the two renames.
    let home = Home::filled();
    mark_damaged(&home.rows(), "for a test").unwrap();
    home.salvage().fill().unwrap();
    fs::rename(home.rows(), home.directory.path().join("rows.damaged-1")).unwrap();
    whole(&home, Recovery::Salvaged);
}

#[test]
fn a_salvage_deletes_only_the_damaged_directories_that_were_released() {
    let home = Home::filled();
    for is_released in [false, true, true] {
        mark_damaged(&home.rows(), "for a test").unwrap();
        let engine = home.open();
        if is_released {
            engine.maintenance().release_damaged();
        }
    }
    assert_eq!(home.names(), ["rows", "rows.damaged-1", "rows.damaged-3"]);
    assert_eq!(home.open().maintenance().stats().salvages, 3);
}

#[test]
fn a_long_reason_is_truncated_at_a_character_boundary() {
    let home = Home::filled();
    mark_damaged(&home.rows(), &"ä".repeat(REASON_MAX)).unwrap();
    let note = read_small(&home.rows().join(NOTE)).unwrap().unwrap();
    assert!(note.len() <= REASON_MAX && std::str::from_utf8(&note).is_ok());
}

/// One flipped bit would make RocksDB loop forever. Restoring the record type repairs all damage.
#[test]
fn a_record_that_looks_recycled_is_repaired() {
    for is_log in [false, true] {
        let home = Home::filled();
        let file = if is_log { home.files("log").pop().unwrap() } else { home.manifest() };
        let mut content = fs::read(&file).unwrap();
        let first = 7 + usize::from(u16::from_le_bytes([content[4], content[5]]));
        content[if is_log { 6 } else { first + 6 }] ^= 4;
        fs::write(&file, content).unwrap();
        let engine = home.open();
        assert_eq!(engine.maintenance().recovery(), Recovery::Whole, "log: {is_log}");
        assert_eq!(rows(&engine).len(), ROWS as usize);
        drop(engine);
        assert_eq!(home.names(), ["rows"]);
    }
}
