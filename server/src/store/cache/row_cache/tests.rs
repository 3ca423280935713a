use std::collections::BTreeMap;
use std::sync::Weak;

use proptest::prelude::*;

use super::*;
use crate::fixture::{cell_bytes, commit_synced};
use crate::store::cache::write_tracker::CommitObserver;
use crate::store::simulated::MemoryDisk;

fn cached(disk: &MemoryDisk, bytes_max: usize) -> RowCache {
    RowCache::before(Arc::new(disk.open()), bytes_max, Faults::NONE)
}

fn row(timestamp: i64) -> Bytes {
    cell_bytes(1, timestamp, timestamp.to_string())
}

fn get(engine: &dyn Engine, key: &'static str) -> Option<Bytes> {
    engine.get(Family::Rows, key.as_bytes()).unwrap()
}

#[test]
fn a_row_is_read_from_the_engine_once_and_reflects_the_last_write() {
    let disk = MemoryDisk::new();
    let cache = cached(&disk, 1 << 20);
    commit_synced(&cache, |batch| batch.put(Family::Rows, "k", row(1)));
    for _ in 0..3 {
        assert_eq!(get(&cache, "k"), Some(row(1)));
    }
    assert_eq!(disk.open().maintenance().stats().reads, 0);
    let cache = cached(&disk, 1 << 20);
    assert_eq!((get(&cache, "k"), get(&cache, "k")), (Some(row(1)), Some(row(1))));
    assert_eq!((cache.engine.maintenance().stats().reads, cache.hits()), (1, 1));
    commit_synced(&cache, |batch| batch.put(Family::Rows, "k", row(2)));
    assert_eq!(get(&cache, "k"), Some(row(2)));
    commit_synced(&cache, |batch| batch.merge(Family::Rows, "k", row(3)));
    assert_eq!(get(&cache, "k"), Some(row(3)));
    commit_synced(&cache, |batch| batch.delete(Family::Rows, "k"));
    assert_eq!(get(&cache, "k"), None);
    commit_synced(&cache, |batch| batch.put(Family::Rows, "k", row(4)));
    cache.remove_range(Family::Rows, &KeyRange::all()).unwrap();
    assert_eq!(get(&cache, "k"), None);
}

#[test]
fn a_removed_row_leaves_the_cache_before_its_commit_counts_as_finished() {
    struct Reading(Weak<RowCache>, Mutex<Vec<Option<Bytes>>>);
    impl CommitObserver for Reading {
        fn on_commit(&self, _: &Batch, _: bool) {
            self.1.lock().push(get(&*self.0.upgrade().unwrap(), "k"));
        }
    }
    let cache = Arc::new(cached(&MemoryDisk::new(), 1 << 20));
    commit_synced(&*cache, |batch| batch.put(Family::Rows, "k", row(1)));
    assert_eq!(get(&*cache, "k"), Some(row(1)));
    let reading = Arc::new(Reading(Arc::downgrade(&cache), Mutex::default()));
    assert!(cache.write_tracker.observe(reading.clone()));
    cache.remove_range(Family::Rows, &KeyRange::all()).unwrap();
    assert_eq!(*reading.1.lock(), [None]);
}

#[test]
fn a_removed_range_takes_its_own_rows_out_of_the_cache_and_no_others() {
    let disk = MemoryDisk::new();
    let cache = cached(&disk, 1 << 20);
    commit_synced(&cache, |batch| batch.put(Family::Rows, "other", row(1)));
    assert_eq!(get(&cache, "other"), Some(row(1)));
    disk.lose(Family::Rows, b"other");
    for removal in 0..=2 * REMOVED_MAX {
        commit_synced(&cache, |batch| batch.put(Family::Rows, "k", row(2)));
        assert_eq!(get(&cache, "k"), Some(row(2)));
        cache.remove_range(Family::Rows, &KeyRange::prefix("k")).unwrap();
        assert_eq!(cache.known(Family::Rows, b"k"), None);
        assert_eq!(get(&cache, "k"), None);
        assert_eq!(get(&cache, "other").is_some(), removal < REMOVED_MAX, "{removal}");
    }
}

#[test]
fn get_stored_detects_a_row_lost_from_the_disk() {
    let disk = MemoryDisk::new();
    let cache = cached(&disk, 1 << 20);
    commit_synced(&cache, |batch| batch.put(Family::Rows, "k", row(1)));
    assert_eq!(get(&cache, "k"), Some(row(1)));
    disk.lose(Family::Rows, b"k");
    assert_eq!(get(&cache, "k"), Some(row(1)));
    assert_eq!(cache.get_stored(Family::Rows, b"k"), Ok(None));
}

#[test]
fn merges_are_folded_only_into_small_recently_read_rows() {
    let cache = cached(&MemoryDisk::new(), 1 << 20);
    let known = || cache.known(Family::Rows, b"k");
    assert_eq!(known(), None);
    assert_eq!(get(&cache, "k"), None);
    assert_eq!((known(), known()), (Some(None), None));
    commit_synced(&cache, |batch| batch.put(Family::Rows, "k", row(1)));
    assert_eq!(known(), None, "written, and not read since");
    get(&cache, "k");
    assert_eq!(known(), Some(Some(row(1))));
    commit_synced(&cache, |batch| batch.put(Family::Rows, "k", vec![7; JOINED_BYTES_MAX + 1]));
    get(&cache, "k");
    assert_eq!(known(), None);
}

#[test]
fn a_cached_row_outlives_a_few_merges_between_two_reads() {
    let cache = cached(&MemoryDisk::new(), 4 << 20);
    let mut timestamps = 1..;
    let mut merge_column = |column: u32| {
        let timestamp = timestamps.next().unwrap();
        let operand = cell_bytes(column, timestamp, "v".repeat(JOINED_BYTES_MAX));
        commit_synced(&cache, |batch| batch.merge(Family::Rows, "k", operand));
    };
    let is_hit = || {
        let hits = cache.hits();
        assert_eq!(Ok(get(&cache, "k")), cache.get_stored(Family::Rows, b"k"));
        cache.hits() > hits
    };
    merge_column(1);
    assert!(!is_hit());
    for column in [2, 3] {
        merge_column(column);
        assert!(is_hit() && is_hit());
    }
    for merges in [UNREAD_MERGES_MAX, UNREAD_MERGES_MAX, UNREAD_MERGES_MAX + 1] {
        (0..merges).for_each(|number| merge_column(1 + u32::from(number % 2)));
        assert_eq!(is_hit(), merges <= UNREAD_MERGES_MAX);
    }
    commit_synced(&cache, |batch| batch.merge(Family::Rows, "k", "unreadable"));
    assert!(is_hit(), "the cache poisons the row as the engine does");
    commit_synced(&cache, |batch| batch.merge(Family::Rows, "k", ""));
    assert!(!is_hit());
}

#[test]
fn a_large_row_is_cached_once_it_was_read_if_the_cache_is_large_enough() {
    const BYTES: usize = 4 * SMALL_BYTES_MAX;
    let cache = cached(&MemoryDisk::new(), SHARDS * LARGE_ROWS_MIN * BYTES);
    let is_hit_after_put = |byte: u8, bytes: usize| {
        let value = Bytes::from(vec![byte; bytes]);
        commit_synced(&cache, |batch| batch.put(Family::Rows, "k", value.clone()));
        let hits = cache.hits();
        assert_eq!(get(&cache, "k"), Some(value));
        cache.hits() > hits
    };
    assert_eq!(get(&cache, "k"), None);
    assert!(!is_hit_after_put(1, BYTES));
    assert!(is_hit_after_put(2, BYTES));
    assert!(!is_hit_after_put(3, BYTES + 1));
    assert!(!is_hit_after_put(4, BYTES), "the previous row was too large");
}

#[test]
fn memory_is_bounded_even_if_every_cached_row_is_hit_between_two_insertions() {
    const BYTES_MAX: usize = 8_000;
    let mut shard = Shard::default();
    for number in 0..100_u64 {
        for earlier in 0..number {
            shard.find(earlier, &earlier.to_be_bytes());
        }
        let entry = Entry {
            hash: number,
            data: entry_data(&number.to_be_bytes(), Some(&vec![0; 400].into())),
            key_len: 8,
            operand_len: 0,
            merges: 0,
            has_value: true,
            is_read: true,
            round: shard.round,
            outlived: 0,
        };
        shard.insert(entry, BYTES_MAX);
        let bytes: usize = shard.rows.iter().map(Entry::bytes).sum();
        assert!(bytes <= BYTES_MAX + 1_000, "{bytes} after {number}");
    }
}

#[test]
fn memory_is_bounded_and_hot_rows_stay_cached() {
    let cache = cached(&MemoryDisk::new(), SHARDS * 4_096);
    for number in 0..10_000_u32 {
        cache.get(Family::Rows, &number.to_be_bytes()).unwrap();
        get(&cache, "used");
    }
    let entries = |shard: &Mutex<Shard>| shard.lock().rows.len();
    let bytes: usize = cache.shards.iter().map(entries).sum::<usize>() * ENTRY_BYTES;
    assert!(bytes <= SHARDS * (4_096 + 2 * ENTRY_BYTES), "{bytes}");
    let before = cache.engine.maintenance().stats().reads;
    get(&cache, "used");
    assert_eq!(cache.engine.maintenance().stats().reads, before);
}

#[test]
fn rows_that_grow_in_the_cache_are_counted_at_their_new_size() {
    const ROWS: usize = 8;
    let cache = cached(&MemoryDisk::new(), SHARDS * 4_096);
    let keys: Vec<Bytes> = (0..ROWS * SHARDS).map(|key| key.to_string().into()).collect();
    for bytes in [1, 1_000] {
        for key in &keys {
            commit_synced(&cache, |batch| batch.put(Family::Rows, key.clone(), vec![0; bytes]));
            cache.get(Family::Rows, key).unwrap();
        }
    }
    let values = |shard: &Mutex<Shard>| {
        shard.lock().rows.iter_mut().filter_map(Entry::value).map(|value| value.len()).sum()
    };
    let longest: usize = cache.shards.iter().map(values).max().unwrap();
    assert!(longest <= 4_096 + 1_000, "{longest}");
}

/// Readers run concurrently with commits, and never see an older value after a newer one.
#[test]
#[expect(clippy::disallowed_methods, reason = "the readers of the test")]
fn reads_are_monotonic_during_concurrent_writes() {
    let rows: Arc<Vec<Bytes>> = Arc::new((0..3_000).map(row).collect());
    let cache = Arc::new(cached(&MemoryDisk::new(), 1 << 20));
    commit_synced(cache.as_ref(), |batch| batch.put(Family::Rows, "k", rows[0].clone()));
    let read = |cache: Arc<RowCache>, rows: Arc<Vec<Bytes>>| {
        let mut newest = 0;
        while newest + 1 < rows.len() {
            let value = get(cache.as_ref(), "k").unwrap();
            let ahead = rows[newest..].iter().position(|row| *row == value);
            newest += ahead.expect("a row went back");
        }
    };
    let readers = [(); 2].map(|()| {
        let cache = Arc::clone(&cache);
        let rows = Arc::clone(&rows);
        std::thread::spawn(move || read(cache, rows))
    });
    for row in &rows[1..] {
        commit_synced(cache.as_ref(), |batch| batch.put(Family::Rows, "k", row.clone()));
    }
    for reader in readers {
        reader.join().unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// Any sequence of reads, puts, merges and deletes gives the same results as without a cache.
    #[test]
    fn the_cache_does_not_change_read_results(
        steps in prop::collection::vec((0..7_u8, 0..3_u8, 1..99_i64), 1..80),
        bytes_max in prop::sample::select(vec![0, 64 * 600, 1 << 20]),
    ) {
        let cache = cached(&MemoryDisk::new(), bytes_max);
        let mut expected = BTreeMap::<u8, Bytes>::new();
        for (kind, key, timestamp) in steps {
            let bytes = vec![key];
            let change = match kind {
                0 => StoreOp::Put(row(timestamp)),
                1 => StoreOp::Merge(row(timestamp)),
                2 => StoreOp::Delete,
                // Such rows are too large for `known`.
                3 => {
                    let column = u32::try_from(timestamp % 4).unwrap();
                    StoreOp::Merge(cell_bytes(column, timestamp, "v".repeat(JOINED_BYTES_MAX)))
                }
                _ => {
                    let found = cache.get(Family::Rows, &bytes).unwrap();
                    prop_assert_eq!(found.as_ref(), expected.get(&key));
                    continue;
                }
            };
            let value = change.applied_to(expected.get(&key).map(AsRef::as_ref));
            match value {
                Some(value) => drop(expected.insert(key, value)),
                None => drop(expected.remove(&key)),
            }
            commit_synced(&cache, |batch| match change {
                StoreOp::Put(value) => batch.put(Family::Rows, bytes, value),
                StoreOp::Merge(operand) => {
                    if let Some(known) = cache.known(Family::Rows, &bytes) {
                        match known {
                            Some(value) => batch.put(Family::Rows, bytes.clone(), value),
                            None => batch.delete(Family::Rows, bytes.clone()),
                        }
                    }
                    batch.merge(Family::Rows, bytes, operand);
                }
                StoreOp::Delete => batch.delete(Family::Rows, bytes),
            });
        }
    }
}
