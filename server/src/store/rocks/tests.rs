use std::fs;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;

use super::chains::CHAIN_MAX;
use super::log_padding::PADDING_BYTES;
use super::*;
use crate::faults::Fault;
use crate::fixture::{cell_bytes, commit_synced, commit_unsynced, files_with_extension};
use crate::store::suite::{Lab, conformance, is_vacant, model, row_key};

/// An engine in a temporary directory. A power cut is simulated by a copy without the WAL's tail.
struct RocksLab {
    home: TempDir,
    options: RocksOptions,
    engine: Option<RocksEngine>,
    synced_bytes: u64,
}

impl RocksLab {
    fn log_path(&self) -> PathBuf {
        newest_log(self.home.path())
    }

    /// The end of the last record in the WAL. Padding may follow it.
    fn log_bytes(&self) -> u64 {
        const BLOCK: usize = 32 << 10;
        let log = fs::read(self.log_path()).unwrap();
        let mut end = 0_usize;
        loop {
            let at = if end % BLOCK > BLOCK - 7 { end.next_multiple_of(BLOCK) } else { end };
            match log.get(at + 4..at + 7) {
                Some(&[low, high, 1..=u8::MAX]) => {
                    end = at + 7 + usize::from(u16::from_le_bytes([low, high]));
                }
                _ => return end as u64,
            }
        }
    }

    /// Replaces the directory by a copy of the running engine's, with `spoil` applied to its WAL.
    fn crash_with(&mut self, spoil: impl FnOnce(&fs::File)) {
        let after = tempfile::tempdir().unwrap();
        // No file may be created during the copy. Obsolete files can still be deleted.
        self.engine.as_ref().expect("open").db.cancel_all_background_work(true);
        for entry in fs::read_dir(self.home.path()).unwrap() {
            let entry = entry.unwrap();
            let copied = fs::copy(entry.path(), after.path().join(entry.file_name()));
            assert!(copied.is_ok() || !entry.path().is_file(), "{copied:?}");
        }
        spoil(&fs::OpenOptions::new().write(true).open(newest_log(after.path())).unwrap());
        self.engine = None;
        self.home = after;
        self.reopen();
    }

    fn set_options(&mut self, options: RocksOptions) {
        self.options = options;
        self.reopen();
    }

    /// Closes the engine, changes the content of its WAL, and reopens it.
    fn spoil_log(&mut self, spoil: impl FnOnce(&mut Vec<u8>)) {
        self.spoil(|home| {
            let mut log = fs::read(newest_log(home)).unwrap();
            spoil(&mut log);
            fs::write(newest_log(home), log).unwrap();
        });
    }

    fn recovery(&self) -> Recovery {
        self.engine().maintenance().recovery()
    }

    /// Closes the engine, applies `spoil` to its directory, and reopens it.
    fn spoil(&mut self, spoil: impl FnOnce(&Path)) {
        self.engine = None;
        spoil(self.home.path());
        self.reopen();
    }
}

impl Lab for RocksLab {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let options = RocksOptions { floor_bytes: 0, reserve_bytes: 0, ..RocksOptions::default() };
        let options = RocksOptions { packs: true, ..options };
        let engine = Some(RocksEngine::open(home.path(), options.clone()).unwrap());
        let mut lab = Self { home, options, engine, synced_bytes: 0 };
        lab.note_sync();
        lab
    }

    fn engine(&self) -> &dyn Engine {
        self.engine.as_ref().expect("open between two steps")
    }

    fn reopen(&mut self) {
        self.engine = None;
        self.engine = Some(RocksEngine::open(self.home.path(), self.options.clone()).unwrap());
        self.note_sync();
    }

    fn note_sync(&mut self) {
        self.synced_bytes = self.log_bytes();
    }

    fn unsynced_bytes(&self) -> usize {
        usize::try_from(self.log_bytes() - self.synced_bytes).unwrap()
    }

    fn crash(&mut self, kept_bytes: usize) {
        let end = self.synced_bytes + kept_bytes as u64;
        self.crash_with(|log| {
            let len = log.metadata().unwrap().len();
            log.set_len(end).unwrap();
            // A lost append leaves a shorter file, and a lost overwrite leaves the padding.
            if kept_bytes % 2 == 1 {
                log.set_len(len).unwrap();
            }
        });
    }

    fn flush(&mut self) {
        self.engine.as_ref().expect("open").flush().unwrap();
    }

    fn shrink_memtables(&mut self) {
        self.set_options(RocksOptions { memtable_bytes: 2 << 20, ..self.options.clone() });
    }

    fn checkpoint(&self) -> Option<model::Content> {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("checkpoint");
        self.engine().maintenance().copy_to(&folder).unwrap();
        let reader = CheckpointReader::open(&folder).unwrap();
        let rows = |family| reader.page(family, &KeyRange::all(), usize::MAX).unwrap().0;
        Some(Family::ALL.map(|family| rows(family).into_iter().collect()))
    }

    fn table_entries(&self) -> Option<[u64; Family::ALL.len()]> {
        let tables = self.engine.as_ref().expect("open").db.live_files().unwrap();
        Some(Family::ALL.map(|family| {
            let own = tables.iter().filter(|table| table.column_family_name == family.name());
            own.map(|table| table.num_entries).sum()
        }))
    }

    fn packed_blocks(&self) -> Option<u64> {
        let stats = self.engine().maintenance().stats();
        assert_eq!(stats.pack_failures, 0);
        Some(stats.packed_blocks)
    }

    fn leave_only_the_reserve(&mut self) {
        self.set_options(RocksOptions { reserve_bytes: u64::MAX, ..self.options.clone() });
    }

    fn leave_no_room(&mut self) {
        self.set_options(RocksOptions { floor_bytes: u64::MAX, ..self.options.clone() });
    }

    fn spoil_rows(&mut self) {
        self.engine.as_ref().expect("open").flush().unwrap();
        self.spoil(|home| {
            for path in files_with_extension(home, "sst") {
                let mut table = fs::read(&path).unwrap();
                let data = table.len() / 2;
                table[..data].iter_mut().for_each(|byte| *byte ^= 0x55);
                fs::write(&path, table).unwrap();
            }
        });
    }

    fn spoil_the_synced_log(&mut self) {
        self.spoil_log(|log| {
            let middle = log.len() / 2;
            log[middle] ^= 1;
        });
    }
}

fn newest_log(home: &Path) -> PathBuf {
    files_with_extension(home, "log").pop().unwrap()
}

conformance!(RocksLab);

/// The bug corrupts RocksDB's memory, so this test runs the model in a copy of its process.
#[test]
fn the_model_finds_the_planted_insertion_hint() {
    const SIGSEGV: i32 = 11;
    if std::env::var_os("ENGINE_PLANTED").is_some() {
        return model::check_seeds(|| {
            let mut lab = RocksLab::new();
            let faults = Faults::only(Fault::InsertHint);
            lab.set_options(RocksOptions { faults, ..lab.options.clone() });
            lab
        });
    }
    let scratch = tempfile::tempdir().unwrap();
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--nocapture", "the_model_finds_the_planted_insertion_hint"])
        .envs([("ENGINE_PLANTED", "1"), ("ENGINE_SEEDS", "20")])
        // A crash leaves its stores, and perhaps a core dump.
        .env("TMPDIR", scratch.path())
        .current_dir(scratch.path())
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    eprintln!("{}\n{errors}", output.status);
    let signs =
        ["differs from the model", "a snapshot has changed", "Corruption: ", ": Assertion "];
    let is_reported = signs.iter().any(|sign| errors.contains(sign));
    assert!(is_reported || output.status.signal() == Some(SIGSEGV));
}

/// A lab with 50 synced rows in its WAL.
fn lab_with_rows() -> RocksLab {
    let mut lab = RocksLab::new();
    for number in 0..50 {
        lab.put(&format!("{number:02}"), "value");
    }
    lab
}

#[test]
fn a_short_or_changed_last_write_is_damage_but_bytes_after_it_are_a_torn_tail() {
    type Spoil = fn(&mut Vec<u8>);
    let cases: [(Spoil, _, _); 4] = [
        (|log| log.truncate(log.len() - 1), Recovery::Damaged, 49),
        (|log| *log.iter_mut().nth_back(2).unwrap() ^= 1, Recovery::Damaged, 49),
        (|log| log.extend([0; 40]), Recovery::Whole, 50),
        (|log| log.extend([0xAB; 40]), Recovery::Whole, 50),
    ];
    for (number, (spoil, recovery, rows)) in cases.into_iter().enumerate() {
        let mut lab = lab_with_rows();
        lab.spoil_log(spoil);
        assert_eq!((lab.recovery(), lab.rows(Family::Rows).len()), (recovery, rows), "{number}");
    }
}

#[test]
fn small_commits_overwrite_padding_that_does_not_accumulate() {
    let mut lab = lab_with_rows();
    let mut lengths = Vec::new();
    let value = "value".repeat(200);
    for _ in 0..10 * PADDING_BYTES / value.len() {
        commit_unsynced(lab.engine(), |batch| batch.put(Family::Rows, "key", value.clone()));
        lengths.push(fs::metadata(lab.log_path()).unwrap().len());
    }
    lengths.dedup();
    assert!(lengths.len() < 25, "the file grew {} times", lengths.len());
    assert!(lengths.last().unwrap() - lab.log_bytes() <= PADDING_BYTES as u64);
    lab.crash_with(|_| {});
    assert_eq!(lab.recovery(), Recovery::Whole);
    assert_eq!(lab.rows(Family::Rows).len(), 51);
}

#[test]
fn padding_hides_no_damage_to_synced_records() {
    let end = lab_with_rows().log_bytes();
    let lost_tails = [1, 20, 200, 1_000].map(|len| (end - len as u64, vec![0; len]));
    let overwritten = [end / 2, end - 1].map(|at| (at, vec![0xAA]));
    for (at, bytes) in lost_tails.into_iter().chain(overwritten).chain([(end / 2, vec![0; 512])]) {
        let mut lab = lab_with_rows();
        assert!(fs::metadata(lab.log_path()).unwrap().len() > end);
        lab.crash_with(|log| log.write_all_at(&bytes, at).unwrap());
        assert_eq!(lab.recovery(), Recovery::Damaged, "{} bytes at {at}", bytes.len());
    }
}

#[test]
fn an_ingestion_hides_no_damage_to_the_wal() {
    let spoilers: [(fn(&fs::File), _); 4] = [
        (|_| {}, Recovery::Whole),
        (|log| log.set_len(0).unwrap(), Recovery::Damaged),
        (|log| log.set_len(500).unwrap(), Recovery::Damaged),
        (|log| log.write_all_at(&[7; 4], 20).unwrap(), Recovery::Damaged),
    ];
    for (number, (spoil, recovery)) in spoilers.into_iter().enumerate() {
        let mut lab = lab_with_rows();
        let engine = lab.engine();
        // The later records are in another block of the WAL than the damage.
        commit_synced(engine, |batch| batch.put(Family::Local, "filler", vec![1; 64 << 10]));
        let mut rows = [(&b"~"[..], &b"row"[..])].into_iter();
        let file = engine.write_sorted(Family::Rows, KeyRange::prefix("~"), &mut rows).unwrap();
        let reader = engine.snapshot(Tier::Disk).unwrap();
        engine.ingest(&file).unwrap();
        drop(reader);
        lab.crash_with(spoil);
        assert_eq!(lab.recovery(), recovery, "case {number}");
        lab.engine().maintenance().settle().unwrap();
        lab.reopen();
        assert_eq!(lab.recovery(), Recovery::Whole, "case {number}");
    }
}

#[test]
fn a_store_that_had_a_torn_write_still_tracks_its_wal_files() {
    let mut lab = lab_with_rows();
    let end = lab.log_bytes();
    lab.crash_with(|log| log.write_all_at(&[1, 2, 3, 4, 100, 0, 1, 9, 9], end).unwrap());
    assert_eq!((lab.recovery(), lab.rows(Family::Rows).len()), (Recovery::Whole, 50));
    let options = fs::read_dir(lab.home.path()).unwrap().map(|entry| entry.unwrap().path());
    let newest = options.filter(|path| path.to_string_lossy().contains("OPTIONS-")).max().unwrap();
    assert!(fs::read_to_string(newest).unwrap().contains("track_and_verify_wals_in_manifest=true"));
}

#[test]
fn log_that_is_missing_is_damaged() {
    let mut lab = lab_with_rows();
    lab.spoil(|home| fs::remove_file(newest_log(home)).unwrap());
    assert_eq!(lab.recovery(), Recovery::Damaged);
}

#[test]
fn rows_after_a_damaged_wal_block_are_kept() {
    let mut lab = RocksLab::new();
    for number in 0..50 {
        lab.put(&format!("{number:02}"), &"value".repeat(1000));
    }
    lab.spoil_the_synced_log();
    assert_eq!(lab.recovery(), Recovery::Damaged);
    let kept = lab.rows(Family::Rows).len();
    assert!((35..50).contains(&kept), "{kept} rows");
    assert!(lab.get("00").is_some() && lab.get("49").is_some());
}

#[test]
fn database_whose_manifest_is_damaged_is_an_error() {
    let lab = lab_with_rows();
    let home = lab.home.path().to_owned();
    let RocksLab { home: _kept, engine, .. } = lab;
    drop(engine);
    fs::write(home.join("CURRENT"), "MANIFEST-999999\n").unwrap();
    let refused = RocksEngine::open(&home, RocksOptions::default()).err().unwrap();
    assert!(matches!(refused, EngineError::Corrupt { .. } | EngineError::Io { .. }), "{refused}");
}

/// RocksDB alone treats a record with an excessive length as the end of the manifest, and loses
/// `SSTables`.
#[test]
fn a_flipped_bit_anywhere_in_the_manifest_is_repaired_or_an_error() {
    let mut lab = lab_with_rows();
    lab.flush();
    lab.engine().sync().unwrap();
    let RocksLab { home, options, engine, .. } = lab;
    drop(engine);
    let current = fs::read_to_string(home.path().join("CURRENT")).unwrap();
    let manifest = home.path().join(current.trim_end());
    let sound = fs::read(&manifest).unwrap();
    for at in 0..sound.len() {
        let mut bad = sound.clone();
        bad[at] ^= 1 << (at % 8);
        fs::write(&manifest, bad).unwrap();
        headers::repair(home.path()).unwrap();
        if fs::read(&manifest).unwrap() == sound {
            continue;
        }
        let refused = RocksEngine::open(home.path(), options.clone()).err();
        assert!(matches!(refused, Some(EngineError::Corrupt { .. })), "byte {at}: {refused:?}");
    }
    fs::write(&manifest, sound).unwrap();
    let engine = RocksEngine::open(home.path(), options).unwrap();
    assert_eq!(engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, 99).unwrap().len(), 50);
}

/// Returns the number of operands that one read of the key merges.
fn operands_read(lab: &RocksLab, key: &str) -> u64 {
    let before = lab.engine().maintenance().stats().operands_merged;
    lab.get(key).unwrap();
    lab.engine().maintenance().stats().operands_merged - before
}

#[test]
fn operand_chain_stays_short_under_ten_thousand_blind_writes() {
    let mut lab = RocksLab::new();
    let row = |timestamp: i64| cell_bytes(1, timestamp, timestamp.to_be_bytes().to_vec());
    for timestamp in 0..10_000 {
        lab.merge("hot", &row(timestamp));
        if timestamp % 1_000 == 7 {
            lab.flush();
        }
        if timestamp % 611 == 0 {
            let length = operands_read(&lab, "hot");
            assert!(length <= u64::from(CHAIN_MAX), "{length} operands of one row");
        }
    }
    assert_eq!(lab.get("hot"), Some(row(9_999)));
    assert_eq!(lab.engine().maintenance().stats().reads, 10_000_u64.div_ceil(611) + 1);
    lab.flush();
    join_tables(&lab);
    assert_eq!(operands_read(&lab, "hot"), 0, "a compaction leaves one value");
}

#[test]
fn operand_chain_of_an_uncached_row_stays_short_on_a_slow_disk() {
    let mut lab = RocksLab::new();
    let operand = |timestamp| cell_bytes(1, timestamp, "v");
    lab.merge("hot", &operand(0));
    lab.flush();
    lab.reopen();
    let engine = lab.engine.as_ref().unwrap();
    (0..100).for_each(|_| engine.read_time.note(std::time::Duration::from_millis(1)));
    assert!(engine.is_disk_slow());
    (1..1_000).for_each(|timestamp| lab.merge("hot", &operand(timestamp)));
    assert!(operands_read(&lab, "hot") <= u64::from(CHAIN_MAX));
    assert_eq!(lab.get("hot"), Some(operand(999)));
}

/// Reads all rows in every way that `tier` applies to.
fn read_all(lab: &RocksLab, tier: Tier, keys: &[String]) -> [Result<Vec<Bytes>, EngineError>; 4] {
    let engine = lab.engine();
    let snapshot = engine.snapshot(tier).unwrap();
    let scan = |order| {
        let mut values = Vec::new();
        let mut keep = |_: &[u8], value: &[u8]| {
            values.push(Bytes::copy_from_slice(value));
            std::ops::ControlFlow::Continue(())
        };
        match order {
            Order::Forward => {
                engine.scan_in(tier, Family::Rows, &KeyRange::all(), order, &mut keep)
            }
            Order::Reverse => snapshot.scan(&KeyRange::all(), order, &mut keep),
        }
        .map(|()| values)
    };
    let keys = || keys.iter().map(String::as_bytes);
    [
        keys().filter_map(|key| engine.get_in(tier, Family::Rows, key).transpose()).collect(),
        keys().filter_map(|key| snapshot.get(key).transpose()).collect(),
        scan(Order::Forward),
        scan(Order::Reverse),
    ]
}

#[test]
fn the_cache_tier_returns_whole_rows_or_reports_a_miss() {
    let mut lab = RocksLab::new();
    let mut random = StdRng::seed_from_u64(1);
    let keys: Vec<String> = (0..300).map(|number| format!("{number:03}")).collect();
    // Each round writes one column, so a row is spread over SSTables and the memtable.
    let mut write_column = |lab: &mut RocksLab, column: u32| {
        let mut batch = Batch::default();
        for key in keys.iter().filter(|_| random.next_u32() % 4 > 0) {
            batch.merge(Family::Rows, key.clone(), cell_bytes(column, 1, key.repeat(100)));
        }
        lab.commit(&batch, Durability::Synced);
    };
    for column in 1..=2 {
        write_column(&mut lab, column);
        lab.flush();
    }
    lab.reopen();
    write_column(&mut lab, 3);
    let get = |tier, key: &String| lab.engine().get_in(tier, Family::Rows, key.as_bytes());
    assert_eq!(read_all(&lab, Tier::Cache, &keys), [const { Err(EngineError::NotCached) }; 4]);
    // Each read from the disk caches some blocks of later rows, but not all.
    let mut misses = 0;
    for key in &keys {
        let cached = get(Tier::Cache, key);
        let stored = get(Tier::Disk, key);
        misses += usize::from(cached.is_err());
        assert!(cached == stored || cached == Err(EngineError::NotCached), "{key}: {cached:?}");
    }
    assert!((10..100).contains(&misses), "{misses} misses");
    let stored = read_all(&lab, Tier::Disk, &keys);
    assert_eq!(read_all(&lab, Tier::Cache, &keys), stored);
    assert_eq!(*lab.engine().maintenance().watch_damage().borrow(), None);
}

#[test]
fn no_info_log_is_left_in_the_directory() {
    let lab = lab_with_rows();
    assert!(!lab.home.path().join("LOG").exists());
}

/// A lab whose last write spans many pages and was not synced. Page number `page` of it is lost.
fn lab_with_torn_write(page: usize) -> RocksLab {
    let mut lab = lab_with_rows();
    lab.note_sync();
    let mut batch = Batch::default();
    (0..20).for_each(|number| batch.put(Family::Rows, format!("torn {number}"), vec![7; 4096]));
    lab.engine().commit(&batch, Durability::Unsynced).unwrap();
    let synced = usize::try_from(lab.synced_bytes).unwrap();
    let begin = synced.next_multiple_of(4096) + page * 4096;
    lab.spoil_log(|log| log[begin..begin + 4096].fill(0));
    lab
}

#[test]
fn a_write_that_was_not_synced_may_be_torn_anywhere() {
    for page in [0, 3, 8, 15] {
        let mut lab = lab_with_torn_write(page);
        assert_eq!(lab.recovery(), Recovery::Whole, "page {page}");
        assert_eq!(lab.rows(Family::Rows).len(), 50, "page {page}");
        lab.put("later", "value");
        lab.reopen();
        assert_eq!(lab.recovery(), Recovery::Whole, "page {page}");
    }
}

/// A lab with `SSTables` on several levels, in which each row was written several times.
fn lab_with_tables() -> RocksLab {
    let mut lab = RocksLab::new();
    lab.shrink_memtables();
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..6_u8 {
        let mut batch = Batch::default();
        for number in 0..400_u32 {
            let mut value = vec![round; 4_096];
            random.fill_bytes(&mut value);
            batch.put(Family::Rows, number.to_be_bytes().to_vec(), value);
        }
        lab.commit(&batch, Durability::Synced);
        lab.flush();
        // Otherwise a compaction changes the SSTables while a test measures them.
        let engine = lab.engine.as_ref().unwrap();
        engine.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
    }
    lab
}

/// Compacts all `SSTables`, so that the set of files is stable.
fn join_tables(lab: &RocksLab) {
    let engine = lab.engine.as_ref().unwrap();
    engine.db.compact_range_cf(engine.family(Family::Rows), None::<&[u8]>, None::<&[u8]>);
}

fn table_bytes(lab: &RocksLab) -> u64 {
    lab.engine().maintenance().space().unwrap().used_bytes
}

#[test]
fn overwritten_rows_are_compacted_only_when_the_disk_is_full() {
    let mut lab = lab_with_tables();
    let rows = lab.rows(Family::Rows);
    let before = table_bytes(&lab);
    lab.engine().maintenance().make_room().unwrap();
    assert_eq!(table_bytes(&lab), before, "there is room");
    lab.leave_only_the_reserve();
    lab.engine().maintenance().make_room().unwrap();
    let after = table_bytes(&lab);
    assert!(after <= before, "{before} bytes have become {after}");
    assert_eq!(lab.rows(Family::Rows), rows);
}

#[test]
fn the_space_of_a_deleted_range_is_freed_immediately() {
    let lab = lab_with_tables();
    join_tables(&lab);
    let before = table_bytes(&lab);
    lab.engine().remove_range(Family::Rows, &KeyRange::all()).unwrap();
    lab.engine().maintenance().reclaim_range(Family::Rows, &KeyRange::all()).unwrap();
    let after = table_bytes(&lab);
    assert!(after * 4 < before, "{before} bytes have become {after}");
    assert_eq!(lab.rows(Family::Rows), []);
}

#[test]
fn many_range_deletions_force_a_flush() {
    let lab = RocksLab::new();
    let engine = lab.engine.as_ref().unwrap();
    for number in 0..300_u32 {
        engine.remove_range(Family::Rows, &KeyRange::prefix(number.to_string())).unwrap();
    }
    let entries = properties::NUM_ENTRIES_ACTIVE_MEM_TABLE;
    let entries = engine.db.property_int_value_cf(engine.family(Family::Rows), entries).unwrap();
    assert!(entries.is_some_and(|entries| entries < 100), "{entries:?}");
}

#[test]
fn damage_of_a_table_is_found_although_a_cache_has_its_rows() {
    assert_scrub_finds_damage(|len| len / 2);
    // This is the footer, which an open table has already read.
    assert_scrub_finds_damage(|len| len - 1);
}

/// Flips a bit of the largest `SSTable`, at the offset that `place` derives from its length.
fn assert_scrub_finds_damage(place: impl Fn(usize) -> usize) {
    let lab = lab_with_tables();
    join_tables(&lab);
    let rows = lab.rows(Family::Rows);
    lab.engine().maintenance().reread(&[], &mut |_| {}).unwrap();
    let tables = files_with_extension(lab.home.path(), "sst").into_iter();
    let largest = tables.max_by_key(|path| fs::metadata(path).unwrap().len()).unwrap();
    let mut table = fs::read(&largest).unwrap();
    let place = place(table.len());
    table[place] ^= 1;
    fs::write(&largest, table).unwrap();
    assert_eq!(lab.rows(Family::Rows), rows, "a cache has them");
    let damage = lab.engine().maintenance().watch_damage();
    let found = lab.engine().maintenance().reread(&[], &mut |_| {});
    assert!(matches!(found, Err(EngineError::Corrupt { .. })), "{found:?}");
    assert!(damage.borrow().is_some());
}

#[test]
fn the_seek_for_a_vacant_span_gives_up_among_many_deleted_keys() {
    let mut lab = RocksLab::new();
    let mut batch = Batch::default();
    (0..200).for_each(|row| batch.delete(Family::Rows, row_key(row)));
    lab.commit(&batch, Durability::Synced);
    assert_eq!([0..20, 0..200].map(|rows| is_vacant(&lab, rows)), [true, false]);
}

#[test]
fn a_stop_during_a_checkpoint_is_no_disk_failure() {
    let lab = RocksLab::new();
    let engine = lab.engine.as_ref().unwrap();
    let parent = tempfile::tempdir().unwrap();
    engine.maintenance().stop();
    // A row that arrives after the first flush makes the checkpoint flush again.
    engine.db.put_cf(engine.family(Family::Rows), "key", "row").unwrap();
    let created = engine.create_checkpoint(&parent.path().join("checkpoint"));
    assert_eq!(created, Err(EngineError::Closed));
}
