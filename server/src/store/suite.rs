//! The conformance suite for engines: one test for each invariant of [`Engine`].
//!
//! To run it on an engine, implement [`Lab`], which simulates power cuts and corruption, and call
//! `conformance!(ItsLab)`.

pub(super) mod model;

use std::ops::Range;
use std::thread;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use repair::cells::{DecodeError, Row, merge_encoded, salvage};
use ring::Token;
use schema::{KeyRange, Order, PartitionPrefix, TableEpoch};

use super::engine::{Batch, Durability, Engine, EngineError, Family, Recovery, RowSpan};
use crate::faults::Faults;
use crate::fixture::{cell_bytes, commit_unsynced, deleted_row};

/// An engine on a disk that the test controls.
pub(super) trait Lab: Sized {
    /// An open engine on an empty disk.
    fn new() -> Self;
    fn engine(&self) -> &dyn Engine;
    /// Simulates a process restart without a power cut.
    fn reopen(&mut self);
    /// Records that everything has just been synced.
    fn note_sync(&mut self) {}
    /// The length of the WAL after the last sync.
    fn unsynced_bytes(&self) -> usize;
    /// Cuts the power. Only `kept_bytes` of the unsynced WAL survive.
    fn crash(&mut self, kept_bytes: usize);
    /// Flushes memtables to `SSTables`, if the engine has them.
    fn flush(&mut self) {}
    /// Gives the memtables and the levels their smallest size, if the engine has them.
    fn shrink_memtables(&mut self) {}
    /// Takes a checkpoint and reads it, if the engine has files.
    fn checkpoint(&self) -> Option<model::Content> {
        None
    }
    /// Counts the versions and deletions in the `SSTables` of each family, if the engine has them.
    fn table_entries(&self) -> Option<[u64; Family::ALL.len()]> {
        None
    }
    /// Counts the blocks that were packed so far, if the engine packs any.
    fn packed_blocks(&self) -> Option<u64> {
        None
    }
    fn leave_only_the_reserve(&mut self);
    fn leave_no_room(&mut self);
    /// Makes the rows unreadable.
    fn spoil_rows(&mut self);
    /// Corrupts the synced part of the WAL and reopens the engine.
    fn spoil_the_synced_log(&mut self);

    fn commit(&mut self, batch: &Batch, durability: Durability) {
        self.engine().commit(batch, durability).unwrap();
        if durability == Durability::Synced {
            self.note_sync();
        }
    }

    fn put(&mut self, key: &str, value: &str) {
        self.commit(&puts(&[(Family::Rows, key, value)]), Durability::Synced);
    }

    fn merge(&mut self, key: &str, operand: &Bytes) {
        commit_unsynced(self.engine(), |batch| {
            batch.merge(Family::Rows, key.to_owned(), operand.clone());
        });
    }

    fn get(&self, key: &str) -> Option<Bytes> {
        self.engine().get(Family::Rows, key.as_bytes()).unwrap()
    }

    fn rows(&self, family: Family) -> Vec<(Bytes, Bytes)> {
        self.engine().rows(family, &KeyRange::all(), Order::Forward, usize::MAX).unwrap()
    }
}

fn puts(rows: &[(Family, &str, &str)]) -> Batch {
    let mut batch = Batch::default();
    for (family, key, value) in rows {
        batch.put(*family, key.to_string(), value.to_string());
    }
    batch
}

macro_rules! conformance {
    ($lab:ty) => {
        mod suite {
            use super::*;

            #[test]
            fn the_whole_store_equals_a_model() {
                crate::store::suite::model::check_seeds(<$lab as crate::store::suite::Lab>::new);
            }

            crate::store::suite::conformance! { @laws $lab;
                a_removed_range_may_come_back_whole_after_a_power_cut
                empty_value_is_a_value
                a_span_is_vacant_only_without_a_row
                readers_see_whole_batches_only
                end_of_the_process_loses_nothing
                power_cut_loses_only_what_was_not_synced
                sync_covers_what_was_committed_before
                torn_batch_is_all_or_nothing
                full_disk_is_an_error_and_nothing_is_half_written
                unreadable_row_is_an_error_and_never_absent
                damage_to_the_synced_log_is_reported_until_it_is_settled
                sequence_grows_with_every_batch_and_survives
                stats_count_syncs_and_bytes
                merges_combine_with_the_previous_value
                merges_outlive_crashes_as_puts_do
                torn_batch_of_merges_is_all_or_nothing
                shuffled_merges_with_flushes_between_give_one_value
                unreadable_operand_poisons_its_own_row_only_and_is_counted
                blind_writes_read_nothing
            }
        }
    };
    (@laws $lab:ty; $($law:ident)*) => {
        $(
            #[test]
            fn $law() {
                crate::store::suite::$law(<$lab as crate::store::suite::Lab>::new());
            }
        )*
    };
}
pub(super) use conformance;

pub(super) fn a_removed_range_may_come_back_whole_after_a_power_cut(mut lab: impl Lab) {
    for key in ["a1", "a2", "a3", "b"] {
        lab.put(key, "v");
    }
    lab.engine().remove_range(Family::Rows, &KeyRange::prefix("a")).unwrap();
    lab.crash(lab.unsynced_bytes());
    assert_eq!(lab.rows(Family::Rows).len(), 1, "all of the log survived");
    lab.put("a1", "v");
    lab.put("a2", "v");
    lab.engine().remove_range(Family::Rows, &KeyRange::prefix("a")).unwrap();
    lab.crash(lab.unsynced_bytes() / 2);
    assert_eq!(lab.rows(Family::Rows).len(), 3, "the removal was cut off");
    lab.engine().remove_range(Family::Rows, &KeyRange::prefix("a")).unwrap();
    lab.engine().sync().unwrap();
    lab.note_sync();
    lab.crash(0);
    assert_eq!(lab.rows(Family::Rows).len(), 1);
    lab.leave_no_room();
    let removed = lab.engine().remove_range(Family::Rows, &KeyRange::all());
    assert!(matches!(removed, Err(EngineError::NoSpace { .. })), "{removed:?}");
}

pub(super) fn empty_value_is_a_value(mut lab: impl Lab) {
    lab.put("k", "");
    lab.reopen();
    assert_eq!(lab.get("k"), Some(Bytes::new()));
    assert_eq!(lab.get("other"), None);
}

/// The key of a row in the CQL partition that the tests of spans use.
pub(super) fn row_key(row: u8) -> Bytes {
    PartitionPrefix::new(TableEpoch { table: 1, epoch: 0 }, Token::new(1), b"k").row(&[row]).into()
}

pub(super) fn is_vacant(lab: &impl Lab, rows: Range<u8>) -> bool {
    let keys: Vec<_> = rows.rev().map(row_key).collect();
    lab.engine().is_vacant(&RowSpan::of(keys.iter().map(AsRef::as_ref), Faults::NONE).unwrap())
}

pub(super) fn a_span_is_vacant_only_without_a_row(mut lab: impl Lab) {
    // The row takes most of its SSTable, so that only its block is damaged below.
    let mut batch = Batch::default();
    let mut value = vec![0; 16 << 10];
    StdRng::seed_from_u64(1).fill_bytes(&mut value);
    batch.put(Family::Rows, row_key(50), value);
    lab.commit(&batch, Durability::Synced);
    for _ in 0..2 {
        for rows in (0..60).map(|first| first..first + 20) {
            assert_eq!(is_vacant(&lab, rows.clone()), !rows.contains(&50), "{rows:?}");
        }
        lab.flush();
    }
    lab.spoil_rows();
    assert!(!is_vacant(&lab, 40..60));
}

pub(super) fn readers_see_whole_batches_only(mut lab: impl Lab) {
    lab.reopen();
    let engine = lab.engine();
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 0..300 {
                let value = round.to_string();
                let rows = ["a", "b", "c"].map(|key| (Family::Rows, key, value.as_str()));
                engine.commit(&puts(&rows), Durability::Unsynced).unwrap();
            }
        });
        while !writer.is_finished() {
            let rows = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, 9).unwrap();
            assert!(rows.windows(2).all(|pair| pair[0].1 == pair[1].1), "{rows:?}");
            assert!(matches!(rows.len(), 0 | 3));
        }
    });
}

pub(super) fn end_of_the_process_loses_nothing(mut lab: impl Lab) {
    lab.put("synced", "1");
    lab.commit(&puts(&[(Family::Derived, "unsynced", "2")]), Durability::Unsynced);
    lab.reopen();
    assert_eq!(lab.get("synced").as_deref(), Some(&b"1"[..]));
    assert_eq!(lab.rows(Family::Derived).len(), 1);
    assert_eq!(lab.engine().maintenance().recovery(), Recovery::Whole);
}

pub(super) fn power_cut_loses_only_what_was_not_synced(mut lab: impl Lab) {
    lab.put("synced", "1");
    lab.commit(&puts(&[(Family::Rows, "unsynced", "2")]), Durability::Unsynced);
    lab.crash(0);
    assert_eq!(lab.get("synced").as_deref(), Some(&b"1"[..]));
    assert_eq!(lab.get("unsynced"), None);
    assert_eq!(lab.engine().maintenance().recovery(), Recovery::Whole);
    lab.put("later", "3");
    lab.crash(0);
    assert_eq!(lab.rows(Family::Rows).len(), 2);
}

pub(super) fn sync_covers_what_was_committed_before(mut lab: impl Lab) {
    lab.commit(&puts(&[(Family::Rows, "a", "1")]), Durability::Unsynced);
    lab.engine().sync().unwrap();
    lab.note_sync();
    lab.commit(&puts(&[(Family::Rows, "b", "2")]), Durability::Unsynced);
    lab.put("c", "3");
    lab.crash(0);
    assert_eq!(lab.rows(Family::Rows).len(), 3);
}

/// Commits without a sync. Returns the length of the unsynced WAL after each batch.
fn commit_all(lab: &mut impl Lab, batches: &[Batch; 3]) -> [usize; 3] {
    batches.each_ref().map(|batch| {
        lab.commit(batch, Durability::Unsynced);
        lab.unsynced_bytes()
    })
}

/// Truncates a WAL of three batches at various lengths. A prefix of complete batches must survive.
pub(super) fn torn_batch_is_all_or_nothing(mut lab: impl Lab) {
    let batches = ["1", "2", "3"].map(|number| {
        puts(&[
            (Family::Rows, number, "a"),
            (Family::Hints, number, "b"),
            (Family::Rows, "x", number),
        ])
    });
    let lengths = commit_all(&mut lab, &batches);
    lab.crash(lengths[2]);
    assert_eq!(lab.rows(Family::Rows).len(), 4, "a log that was not cut");
    let step = 1 + lengths[2] / 9;
    for cut in (0..lengths[2]).step_by(step).chain([lengths[0], lengths[1], lengths[2] - 1]) {
        let mut wipe = Batch::default();
        for key in ["1", "2", "3", "x"] {
            wipe.delete(Family::Rows, key);
            wipe.delete(Family::Hints, key);
        }
        lab.commit(&wipe, Durability::Synced);
        commit_all(&mut lab, &batches);
        lab.crash(cut);
        let whole = lengths.iter().filter(|length| **length <= cut).count();
        let rows = if whole == 0 { 0 } else { whole + 1 };
        let found = (lab.rows(Family::Rows).len(), lab.rows(Family::Hints).len());
        assert_eq!(found, (rows, whole), "cut at {cut} of {lengths:?}");
        let last = (whole > 0).then(|| whole.to_string());
        assert_eq!(lab.get("x"), last.map(Bytes::from));
        assert_eq!(
            lab.engine().maintenance().recovery(),
            Recovery::Whole,
            "cut at {cut} of {lengths:?}"
        );
    }
}

pub(super) fn full_disk_is_an_error_and_nothing_is_half_written(mut lab: impl Lab) {
    lab.put("before", "1");
    assert_eq!(lab.engine().room(), Ok(()));
    lab.leave_only_the_reserve();
    assert!(matches!(lab.engine().room(), Err(EngineError::NoSpace { .. })));
    lab.put("from the reserve", "2");
    lab.leave_no_room();
    let rows = puts(&[(Family::Rows, "after", "3"), (Family::Derived, "after", "3")]);
    for durability in [Durability::Synced, Durability::Unsynced] {
        let refused = lab.engine().commit(&rows, durability);
        assert!(matches!(refused, Err(EngineError::NoSpace { .. })), "{refused:?}");
    }
    assert!(matches!(lab.engine().room(), Err(EngineError::NoSpace { .. })));
    assert_eq!(lab.get("before").as_deref(), Some(&b"1"[..]), "reads still succeed");
    lab.crash(0);
    assert_eq!((lab.rows(Family::Rows).len(), lab.rows(Family::Derived).len()), (2, 0));
}

pub(super) fn unreadable_row_is_an_error_and_never_absent(mut lab: impl Lab) {
    for number in 0..200 {
        lab.commit(
            &puts(&[(Family::Rows, &format!("{number:03}"), &"value".repeat(40))]),
            Durability::Unsynced,
        );
    }
    lab.spoil_rows();
    let found = lab.engine().get(Family::Rows, b"100");
    assert!(
        matches!(found, Err(EngineError::Corrupt { .. } | EngineError::Io { .. })),
        "{found:?}"
    );
    for order in [Order::Forward, Order::Reverse] {
        lab.engine().rows(Family::Rows, &KeyRange::all(), order, usize::MAX).unwrap_err();
    }
}

pub(super) fn damage_to_the_synced_log_is_reported_until_it_is_settled(mut lab: impl Lab) {
    for number in 0..50 {
        lab.put(&format!("{number:02}"), "value");
    }
    lab.spoil_the_synced_log();
    assert_eq!(lab.engine().maintenance().recovery(), Recovery::Damaged);
    lab.put("after", "the damage");
    lab.reopen();
    assert_eq!(lab.engine().maintenance().recovery(), Recovery::Damaged, "it has not been settled");
    lab.engine().maintenance().settle().unwrap();
    assert_eq!(lab.engine().maintenance().recovery(), Recovery::Whole);
    lab.put("again", "settled");
    lab.reopen();
    assert_eq!(lab.engine().maintenance().recovery(), Recovery::Whole);
    assert_eq!(lab.get("after").as_deref(), Some(&b"the damage"[..]));
}

pub(super) fn sequence_grows_with_every_batch_and_survives(mut lab: impl Lab) {
    let mut last = lab.engine().sequence();
    for number in 0..5 {
        lab.put(&format!("{number}"), "value");
        let next = lab.engine().sequence();
        assert!(next > last);
        last = next;
        if number % 2 == 0 {
            lab.reopen();
        } else {
            lab.crash(0);
        }
        assert!(lab.engine().sequence() >= last);
        last = lab.engine().sequence();
    }
}

pub(super) fn stats_count_syncs_and_bytes(mut lab: impl Lab) {
    lab.put("k", "1234");
    lab.commit(&puts(&[(Family::Rows, "l", "12")]), Durability::Unsynced);
    let stats = lab.engine().maintenance().stats();
    assert_eq!((stats.commits, stats.log_syncs, stats.log_bytes), (2, 1, 8));
    lab.engine().sync().unwrap();
    assert_eq!(lab.engine().maintenance().stats().log_syncs, 2);
    assert!(lab.engine().maintenance().space().unwrap().free_bytes > 0);
}

/// A row with a value in one column.
fn cell(column: u32, timestamp: i64, value: &str) -> Bytes {
    cell_bytes(column, timestamp, value.to_owned())
}

fn joined(operands: &[&Bytes]) -> Bytes {
    merge_encoded(None, operands.iter().copied().map(Bytes::as_ref)).into()
}

pub(super) fn merges_combine_with_the_previous_value(mut lab: impl Lab) {
    let old = cell(1, 1, "old");
    let new = cell(1, 2, "new");
    let other_column = cell(2, 1, "other");
    let mut batch = Batch::default();
    for key in ["put", "deleted"] {
        batch.put(Family::Rows, key, new.clone());
    }
    lab.commit(&batch, Durability::Unsynced);
    let mut batch = Batch::default();
    batch.delete(Family::Rows, "deleted");
    lab.commit(&batch, Durability::Unsynced);
    lab.merge("blank", &new);
    for key in ["blank", "put", "deleted"] {
        lab.merge(key, &old);
        lab.merge(key, &other_column);
    }
    // The first round reads the memtable, and the second one reads the files.
    for _ in 0..2 {
        assert_eq!(lab.get("blank"), Some(joined(&[&new, &other_column])));
        assert_eq!(lab.get("put"), Some(joined(&[&new, &other_column])));
        assert_eq!(lab.get("deleted"), Some(joined(&[&old, &other_column])));
        lab.flush();
        lab.reopen();
    }
}

pub(super) fn merges_outlive_crashes_as_puts_do(mut lab: impl Lab) {
    let first = cell(1, 1, "1");
    let second = cell(2, 2, "2");
    let lost = cell(1, 3, "3");
    lab.merge("k", &first);
    let mut batch = Batch::default();
    batch.merge(Family::Rows, "k", second.clone());
    lab.commit(&batch, Durability::Synced);
    lab.merge("k", &lost);
    lab.merge("l", &lost);
    assert_eq!(lab.get("k"), Some(joined(&[&first, &second, &lost])));
    lab.crash(0);
    assert_eq!((lab.get("k"), lab.get("l")), (Some(joined(&[&first, &second])), None));
    lab.crash(0);
    lab.merge("k", &lost);
    lab.reopen();
    assert_eq!(lab.get("k"), Some(joined(&[&first, &second, &lost])));
}

pub(super) fn torn_batch_of_merges_is_all_or_nothing(mut lab: impl Lab) {
    let batches = [1, 2, 3].map(|number: u32| {
        let mut batch = Batch::default();
        batch.merge(Family::Rows, "shared", cell(number, 1, "x"));
        batch.merge(Family::Rows, number.to_string(), cell(number, 1, "x"));
        batch
    });
    let lengths = commit_all(&mut lab, &batches);
    for cut in [0, 1, lengths[0] - 1, lengths[0], lengths[1] - 1, lengths[1], lengths[2]] {
        let mut wipe = Batch::default();
        for key in ["1", "2", "3", "shared"] {
            wipe.delete(Family::Rows, key);
        }
        lab.commit(&wipe, Durability::Synced);
        commit_all(&mut lab, &batches);
        lab.crash(cut);
        let whole = lengths.iter().filter(|length| **length <= cut).count();
        let cells = [cell(1, 1, "x"), cell(2, 1, "x"), cell(3, 1, "x")];
        let shared = joined(&cells[..whole].iter().collect::<Vec<_>>());
        let expected = (whole > 0).then_some(shared);
        assert_eq!(lab.get("shared"), expected, "cut at {cut} of {lengths:?}");
        assert_eq!(lab.rows(Family::Rows).len(), if whole == 0 { 0 } else { whole + 1 });
    }
}

pub(super) fn shuffled_merges_with_flushes_between_give_one_value(mut lab: impl Lab) {
    let mut random = StdRng::seed_from_u64(0x3E6E);
    let mut operands: Vec<Bytes> = (0..40_u32)
        .map(|number| cell(number % 4, i64::from(number % 7), &number.to_string()))
        .collect();
    operands.push(deleted_row(2).encode().into());
    let expected = Some(joined(&operands.iter().collect::<Vec<_>>()));
    for round in 0..6_u32 {
        let key = round.to_string();
        operands.shuffle(&mut random);
        for operand in &operands {
            lab.merge(&key, operand);
            match random.next_u32() % 16 {
                0 => lab.flush(),
                1 => lab.reopen(),
                2 => lab.merge(&key, operand),
                _ => {}
            }
        }
        assert_eq!(lab.get(&key), expected, "round {round}");
    }
    assert!(lab.rows(Family::Rows).into_iter().all(|(_, value)| Some(value) == expected));
}

pub(super) fn unreadable_operand_poisons_its_own_row_only_and_is_counted(mut lab: impl Lab) {
    let old = cell(1, 1, "old");
    let new = cell(1, 2, "new");
    lab.merge("a", &old);
    lab.merge("b", &old);
    assert_eq!(lab.engine().maintenance().stats().unreadable_operands, 0);
    lab.merge("b", &Bytes::from_static(b"?"));
    lab.merge("b", &new);
    lab.merge("c", &old);
    for _ in 0..2 {
        let poisoned = lab.get("b").unwrap();
        assert_eq!(Row::decode(&poisoned), Err(DecodeError::Poisoned));
        assert_eq!(salvage(&poisoned).row, Row::decode(&new).ok());
        assert_eq!(lab.rows(Family::Rows).len(), 3, "scans continue past it");
        assert_eq!((lab.get("a"), lab.get("c")), (Some(old.clone()), Some(old.clone())));
        assert!(lab.engine().maintenance().stats().unreadable_operands > 0);
        lab.flush();
    }
}

pub(super) fn blind_writes_read_nothing(mut lab: impl Lab) {
    let before = lab.engine().maintenance().stats();
    for number in 0..1_000 {
        lab.merge(&(number % 10).to_string(), &cell(1, number, "x"));
    }
    let written = lab.engine().maintenance().stats();
    assert_eq!((written.reads, written.rows_read), (before.reads, before.rows_read));
    lab.get("0");
    lab.get("not there");
    let range = KeyRange::from("3");
    lab.engine().rows(Family::Rows, &range, Order::Forward, 4).unwrap();
    lab.engine().get(Family::Local, b"0").unwrap();
    let read = lab.engine().maintenance().stats();
    assert_eq!((read.reads - before.reads, read.rows_read - before.rows_read), (2, 4));
}
