//! Removes the rows of dropped and truncated tables from disk in the background.
//!
//! The rows stay while they have a [record](crate::store::records::dropped), so that their
//! statement can be undone. `retention` deletes only records, and the sweep then deletes the rows.
//!
//! The keys of one table epoch are contiguous. Finding a table epoch therefore takes one seek, and
//! removing it takes one range deletion. A write that was in flight when its table epoch ended is
//! removed by a later sweep.
//!
//! Invariant: a table epoch is removed only if this node's chosen metadata says that it has ended.
//! An unknown table epoch belongs to newer metadata and is kept.

mod eviction;
mod retention;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use schema::{EpochState, Snapshot, TableEpoch, TableId};

use self::retention::Retention;
use crate::cluster::Phase;
use crate::replica::Garbage;
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::occupied::{occupied_tables, remove_table_epoch};
use crate::store::records::dropped::DroppedRecords;
use crate::store::records::old_copy::is_in_doubt;
use crate::upkeep::JobContext;

/// The interval between checks of the records, and of the free space if there are any.
const PAUSE: Duration = Duration::from_secs(1);

/// The interval between sweeps while neither the metadata nor the records change.
const SWEEP_PAUSE: Duration = Duration::from_mins(5);

/// Removes the rows of ended table epochs.
pub struct DroppedRows {
    /// The shared parts of this node.
    pub node: JobContext,
    /// How long their records stay.
    pub keep: Duration,
}

impl DroppedRows {
    /// Runs until the task is dropped. It first waits until the cluster has accepted this node,
    /// because a refused copy must keep the tables that were dropped after it was taken.
    pub async fn run_as_member(self, phase: Arc<ArcSwap<Phase>>) {
        while !matches!(**phase.load(), Phase::Listening { .. } | Phase::Member) {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        self.run().await;
    }

    async fn run(&self) {
        let JobContext { cluster, clock, replica, .. } = &self.node;
        let engine = replica.engine().as_ref();
        let mut retention = Retention::new(&self.node, self.keep);
        let mut epochs = cluster.watch_epoch();
        let mut sweeps_at = clock.now();
        let mut spared = BTreeSet::new();
        let mut has_failed = false;
        loop {
            if !is_in_doubt(engine) {
                if let Err(error) = retention.apply(&self.node).await {
                    tracing::debug!(%error, "could not give up dropped rows, will retry");
                }
                let recorded = recorded(engine).unwrap_or_default();
                if has_failed || clock.now() >= sweeps_at || recorded != spared {
                    let swept = self.sweep_and_log();
                    if !has_failed && let Err(error) = &swept {
                        tracing::warn!(
                            %error,
                            "could not remove data of dropped or truncated tables"
                        );
                    }
                    has_failed = swept.is_err();
                    spared = recorded;
                    sweeps_at = clock.now() + SWEEP_PAUSE;
                }
            }
            if tokio::time::timeout(PAUSE, epochs.changed()).await.is_ok() {
                sweeps_at = clock.now();
            }
        }
    }

    fn sweep_and_log(&self) -> Result<(), EngineError> {
        let JobContext { cluster, replica, .. } = &self.node;
        let Some(snapshot) = cluster.snapshot() else { return Ok(()) };
        let table_epochs = sweep(replica.engine().as_ref(), &snapshot, replica.garbage())?;
        if !table_epochs.is_empty() {
            tracing::info!(?table_epochs, "removed data of dropped or truncated tables");
        }
        Ok(())
    }
}

/// Returns the table epochs that have ended according to `snapshot`, and have rows but no record.
///
/// # Errors
/// The disk cannot be read.
pub fn unswept(engine: &dyn Engine, snapshot: &Snapshot) -> Result<Vec<TableEpoch>, EngineError> {
    // A record is on disk before its snapshot is installed, so none is missed.
    let recorded = recorded(engine)?;
    let mut ended: Vec<_> = occupied_tables(engine)?.difference(&recorded).copied().collect();
    ended.retain(|own| snapshot.epoch_state(TableId(own.table), own.epoch) == EpochState::Ended);
    Ok(ended)
}

fn recorded(engine: &dyn Engine) -> Result<BTreeSet<TableEpoch>, EngineError> {
    Ok(DroppedRecords::load(engine)?.map(|stored| stored.table_epochs()).unwrap_or_default())
}

/// Removes the rows of the [`unswept`] table epochs, and returns those.
///
/// # Errors
/// An engine error. The table epochs found before the error stay removed.
fn sweep(
    engine: &dyn Engine,
    snapshot: &Snapshot,
    garbage: &Garbage,
) -> Result<Vec<TableEpoch>, EngineError> {
    let ended = unswept(engine, snapshot)?;
    for table_epoch in &ended {
        remove_table_epoch(engine, *table_epoch)?;
        garbage.add_emptied(Family::Rows, table_epoch.range());
        garbage.add_emptied(Family::Derived, table_epoch.range());
    }
    Ok(ended)
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;
    use schema::testing::{after, create_keyspace, create_table, drop_table, founded, host};
    use schema::{ClusterMetadata, KeyRange, Order};

    use super::*;
    use crate::clock::{Clock as _, ManualClock};
    use crate::durations::signed_micros;
    use crate::fixture::{
        WAIT, cluster_of, job_context, mutation, open_store, running_replica, truncate_table,
        with_table,
    };
    use crate::store::engine::{Batch, Durability};
    use crate::store::simulated::{MemoryDisk, Room};

    /// Table 0 was dropped, and table 1 is at table epoch 1.
    fn value() -> ClusterMetadata {
        after(with_table(3), &[drop_table(false), create_table(false), truncate_table()])
    }

    fn put(engine: &dyn Engine, table: u32, epoch: u32) {
        let mut batch = Batch::default();
        for last in [0, 1, 255] {
            let key = [&TableEpoch { table, epoch }.range().start()[..], &[7; 9], &[last]].concat();
            batch.put(Family::Rows, key, "row");
        }
        engine.commit(&batch, Durability::Unsynced).unwrap();
    }

    fn table_epochs(engine: &dyn Engine) -> Vec<(u32, u32)> {
        let rows = engine.rows(Family::Rows, &KeyRange::all(), Order::Forward, usize::MAX).unwrap();
        let mut table_epochs: Vec<_> = rows
            .iter()
            .filter_map(|(key, _)| TableEpoch::of_key(key))
            .map(|table_epoch| (table_epoch.table, table_epoch.epoch))
            .collect();
        table_epochs.dedup();
        table_epochs
    }

    fn sweep(engine: &dyn Engine, snapshot: &Snapshot) -> Result<Vec<TableEpoch>, EngineError> {
        super::sweep(engine, snapshot, &Garbage::default())
    }

    #[test]
    fn ended_table_epochs_are_removed_and_current_and_unknown_ones_are_kept() {
        let engine = MemoryDisk::new().open();
        for (table, epoch) in [(0, 0), (0, 3), (1, 0), (1, 1), (1, 2), (2, 0), (u32::MAX, u32::MAX)]
        {
            put(&engine, table, epoch);
        }
        let snapshot = Snapshot::new(value()).unwrap();
        let removed = sweep(&engine, &snapshot).unwrap();
        let removed: Vec<_> =
            removed.iter().map(|table_epoch| (table_epoch.table, table_epoch.epoch)).collect();
        assert_eq!(removed, [(0, 0), (0, 3), (1, 0)]);
        assert_eq!(table_epochs(&engine), [(1, 1), (1, 2), (2, 0), (u32::MAX, u32::MAX)]);
        assert_eq!(sweep(&engine, &snapshot), Ok(Vec::new()), "there is nothing left to do");
    }

    #[test]
    fn a_late_write_to_an_ended_table_epoch_is_removed_in_a_later_round() {
        let engine = MemoryDisk::new().open();
        let before = Snapshot::new(value()).unwrap();
        put(&engine, 1, 1);
        assert_eq!(sweep(&engine, &before), Ok(Vec::new()));
        let after = truncate_table().apply(&before.value, ChangeId(9)).unwrap();
        let after = Snapshot::new(after).unwrap();
        for _ in 0..2 {
            assert_eq!(sweep(&engine, &after).unwrap().len(), 1);
            assert_eq!(table_epochs(&engine), []);
            put(&engine, 1, 1);
        }
    }

    const KEEP: Duration = Duration::from_hours(1);

    /// A lone node with rows in its table.
    fn node(disk: &MemoryDisk, clock: &Arc<ManualClock>) -> JobContext {
        let value = after(founded(1), &[create_keyspace("app", 1), create_table(false)]);
        let replica = Arc::new(running_replica(open_store(disk, 1)));
        put(replica.engine().as_ref(), 0, 0);
        job_context(&cluster_of(host(1), value), replica, clock.clone())
    }

    /// Truncates the table. With `dropped_us`, the store records that first.
    async fn truncate(node: &JobContext, dropped_us: Option<i64>) {
        let old = node.cluster.snapshot().unwrap().value.clone();
        let new = truncate_table().apply(&old, ChangeId(9)).unwrap();
        let snapshot = Snapshot::new(new.clone()).unwrap();
        if let Some(dropped_us) = dropped_us {
            let record = mutation(move |txn| DroppedRecords::add(txn, &old, &new, dropped_us));
            node.replica.commits().commit(record).await.unwrap();
        }
        node.cluster.install(snapshot);
    }

    async fn beside_job(node: &JobContext, test: impl Future<Output = ()>) {
        let job = DroppedRows { node: node.clone(), keep: KEEP };
        tokio::select! {
            biased;
            () = job.run() => panic!("the task never returns"),
            ended = tokio::time::timeout(WAIT, test) => ended.unwrap(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn newer_metadata_starts_a_sweep_immediately() {
        let node = node(&MemoryDisk::new(), &Arc::default());
        let engine = node.replica.engine().as_ref();
        let test = async {
            tokio::task::yield_now().await;
            assert_eq!(table_epochs(engine), [(0, 0)], "a sweep keeps the current table epoch");
            truncate(&node, None).await;
            tokio::time::sleep(PAUSE / 10).await;
            assert_eq!(table_epochs(engine), []);
        };
        beside_job(&node, test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_sweep_that_finds_the_disk_full_is_repeated_soon() {
        let disk = MemoryDisk::new();
        let node = node(&disk, &Arc::default());
        let engine = node.replica.engine().as_ref();
        let test = async {
            disk.set_room(Room::None);
            truncate(&node, None).await;
            tokio::time::sleep(PAUSE * 2).await;
            assert_eq!(table_epochs(engine), [(0, 0)]);
            disk.set_room(Room::Ample);
            tokio::time::sleep(PAUSE * 2).await;
            assert_eq!(table_epochs(engine), []);
        };
        beside_job(&node, test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn recorded_rows_stay_until_their_time_has_passed_or_the_disk_is_full() {
        for cause in ["age", "age with a clock that was ahead", "full disk"] {
            let disk = MemoryDisk::new();
            let clock = Arc::new(ManualClock::default());
            let node = node(&disk, &clock);
            let engine = node.replica.engine().as_ref();
            let start_us = clock.wall_us();
            let test = async {
                let is_ahead = cause.ends_with("ahead");
                truncate(&node, Some(if is_ahead { i64::MAX } else { start_us })).await;
                clock.set_wall_us(start_us + 2 * signed_micros(KEEP));
                tokio::time::sleep(PAUSE * 2).await;
                assert_eq!(table_epochs(engine), [(0, 0)], "a jump of the clock ends nothing");
                match cause {
                    "age" => clock.advance(KEEP / 2),
                    "full disk" => disk.set_room(Room::ReserveOnly),
                    _ => clock.advance(KEEP),
                }
                tokio::time::sleep(PAUSE * 2).await;
                assert_eq!(table_epochs(engine), [], "{cause}");
            };
            beside_job(&node, test).await;
        }
    }
}
