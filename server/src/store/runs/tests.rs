use std::sync::Arc;

use super::*;
use crate::fixture::{batch_of, open_store};
use crate::store::engine::Durability;
use crate::store::identity::{IdentityError, OldRows, declare_rollback};
use crate::store::simulated::MemoryDisk;
use crate::store::{OpenError, open_in_memory};

/// One run on a disk.
struct Started {
    engine: Arc<dyn Engine>,
    runs: Arc<Runs>,
}

impl Started {
    fn on(disk: &MemoryDisk, id: u128) -> Self {
        let opened = open_store(disk, id);
        Self { runs: Arc::clone(opened.identity.runs()), engine: opened.engine }
    }

    /// Stores the run at a wall time, and returns the place after that write.
    fn save_at(&self, wall_s: i64) -> PlaceReport {
        self.runs.advance(wall_s * 1_000_000);
        self.write(Durability::Synced)
    }

    fn write(&self, durability: Durability) -> PlaceReport {
        let current = records::encode(&*self.runs.current.lock());
        self.engine
            .commit(&batch_of(|batch| batch.put(Family::Local, CURRENT, current)), durability)
            .unwrap();
        self.runs.note_stored(self.runs.current.lock().time_us);
        self.runs.report(self.engine.as_ref())
    }

    fn lacks(&self, report: PlaceReport) -> bool {
        self.runs.lacks(self.engine.as_ref(), &report, Faults::NONE)
    }
}

#[test]
fn a_copy_lacks_exactly_the_later_places_however_much_it_writes() {
    let disk = MemoryDisk::new();
    let first = Started::on(&disk, 1);
    let before = first.save_at(1);
    let copy = disk.copy();
    let after = first.save_at(2);
    let next_run = Started::on(&disk, 2).save_at(3);
    for id in 3..20 {
        let restored = Started::on(&copy, id);
        assert_eq!(
            [before, after, next_run].map(|place| restored.lacks(place)),
            [false, true, true]
        );
    }
}

#[test]
fn an_intact_disk_has_every_place_after_more_power_cuts_than_it_lists() {
    let disk = MemoryDisk::new();
    let mut reports = Vec::new();
    for id in 1..RUNS_MAX as u128 + 100 {
        let run = Started::on(&disk, id);
        run.save_at(if id % 2 == 0 { 1_000_000 } else { 5 });
        reports.push(run.write(Durability::Unsynced));
        disk.crash(0);
    }
    let copy = disk.copy();
    let last = Started::on(&disk, 5_000);
    assert!(reports.iter().all(|report| !last.lacks(*report)));
    assert_eq!(last.runs.earlier.listed.len(), RUNS_MAX);
    assert!(Started::on(&copy, 5_001).lacks(last.save_at(9)));
    assert!(last.lacks(PlaceReport { generation: 1, ..reports[0] }), "a later, empty store");
}

#[test]
fn the_age_of_a_copy_outlasts_later_starts_and_clocks_that_go_back() {
    let disk = MemoryDisk::new();
    let first = Started::on(&disk, 1);
    first.save_at(1_000);
    let copy = disk.copy();
    first.save_at(100);
    let same_run = first.save_at(150);
    let next_run = Started::on(&disk, 2).save_at(170);
    for id in 3..6 {
        let restored = Started::on(&copy, id);
        restored.save_at(2_000);
        assert_eq!(
            [same_run, next_run].map(|lost| restored.runs.gap_before(&lost).as_secs()),
            [50, 70]
        );
    }
}

#[test]
fn a_downtime_is_reported_only_after_it_is_stored() {
    let disk = MemoryDisk::new();
    Started::on(&disk, 1).save_at(1_000);
    let returned = Started::on(&disk, 2);
    returned.runs.advance(900_000 * 1_000_000);
    assert!(returned.runs.is_report_behind());
    let early = returned.runs.report(returned.engine.as_ref());
    let copy = Started::on(&disk.copy(), 3);
    assert_eq!(copy.runs.gap_before(&early).as_secs(), 60);
    assert_eq!(copy.runs.gap_before(&returned.save_at(900_000)).as_secs(), 899_000);
}

#[test]
fn failed_starts_never_evict_the_last_run_with_a_time() {
    let mut earlier = EarlierRuns::default();
    let timed = Run { times_us: Some((1, 2)), ..Run::default() };
    earlier.push(timed, 5);
    (0..2 * RUNS_MAX).for_each(|_| earlier.push(Run::default(), 9));
    assert_eq!((earlier.listed[0], earlier.listed.len()), ((timed, 5), RUNS_MAX));
}

#[test]
fn a_store_that_began_empty_has_no_age_even_with_a_slow_clock() {
    let lost = Started::on(&MemoryDisk::new(), 1).save_at(1_000);
    let disk = MemoryDisk::new();
    let wiped = Started::on(&disk, 2);
    wiped.runs.supersede(lost.generation);
    wiped.save_at(5);
    assert_eq!(Started::on(&disk, 3).runs.gap_before(&lost), Duration::ZERO);
}

#[test]
fn a_refused_copy_opens_only_if_its_old_rows_are_accepted() {
    let disk = MemoryDisk::new();
    let run = Started::on(&disk, 1);
    run.runs.refuse();
    let lost = PlaceReport { time_us: i64::MAX, ..run.save_at(1) };
    declare_rollback(&disk, OldRows::Refuse).unwrap();
    let refusal = open_in_memory(&disk, &mut || 2).err();
    assert!(matches!(refusal, Some(OpenError::Identity(IdentityError::PredatesPurge { .. }))));
    declare_rollback(&disk, OldRows::Keep).unwrap();
    for id in [3, 4] {
        assert_eq!(Started::on(&disk, id).runs.gap_before(&lost), Duration::ZERO);
    }
}

#[test]
fn record_formats_are_stable() {
    let run = Run { id: RunId(7), generation: 1, times_us: Some((2, 3)) };
    let store = StoreId(8);
    let is_refused = false;
    let current = CurrentRun { run, store, counter: 9, time_us: 3, wall_us: 1, is_refused };
    assert_eq!(records::encode(&current), [7, 1, 1, 4, 6, 8, 9, 6, 2, 0]);
    let earlier = EarlierRuns { listed: [(run, 20)].into(), forgotten: Some(10) };
    assert_eq!(records::encode(&earlier), [1, 7, 1, 1, 4, 6, 20, 1, 10]);
}
