//! Removes the rows of dropped and truncated tables from disk in the background.
//!
//! The keys of one table epoch are contiguous. Finding a table epoch therefore takes one seek, and
//! removing it takes one range deletion. A write that was in flight when its table epoch ended is
//! removed by a later round.
//!
//! Invariant: a table epoch is removed only if this node's chosen metadata says that it has ended.
//! An unknown table epoch belongs to newer metadata and is kept.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use schema::{EpochState, Order, Snapshot, TableEpoch, TableId};

use crate::cluster::{Cluster, Phase};
use crate::replica::Garbage;
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::occupied::occupied_tables;
use crate::store::records::old_copy::is_in_doubt;

/// The interval between rounds while the metadata does not change.
const PAUSE: Duration = Duration::from_mins(5);

/// Removes the rows of ended table epochs.
pub struct DroppedRows {
    /// The metadata that says which table epochs have ended.
    pub cluster: Arc<Cluster>,
    /// The storage engine.
    pub engine: Arc<dyn Engine>,
    /// Learns which ranges to compact.
    pub garbage: Arc<Garbage>,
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
        let mut epochs = self.cluster.watch_epoch();
        loop {
            epochs.mark_unchanged();
            if let Some(snapshot) = self.cluster.snapshot()
                && !is_in_doubt(self.engine.as_ref())
            {
                match sweep(self.engine.as_ref(), &snapshot) {
                    Ok(table_epochs) if table_epochs.is_empty() => {}
                    Ok(table_epochs) => {
                        for range in table_epochs.iter().map(|it| it.range()) {
                            self.garbage.add_emptied(Family::Rows, range.clone());
                            self.garbage.add_emptied(Family::Derived, range);
                        }
                        tracing::info!(
                            ?table_epochs,
                            "removed data of dropped or truncated tables"
                        );
                    }
                    Err(error) => tracing::warn!(
                        %error,
                        "could not remove data of dropped or truncated tables"
                    ),
                }
            }
            // A metadata change and a timeout both start the next round.
            let _ = tokio::time::timeout(PAUSE, epochs.changed()).await;
        }
    }
}

/// Removes the rows of every table epoch that has ended according to `snapshot`, and returns those
/// table epochs.
///
/// # Errors
/// An engine error. The table epochs found before the error stay removed.
fn sweep(engine: &dyn Engine, snapshot: &Snapshot) -> Result<Vec<TableEpoch>, EngineError> {
    let mut ended = Vec::from_iter(occupied_tables(engine)?);
    ended.retain(|it| snapshot.epoch_state(TableId(it.table), it.epoch) == EpochState::Ended);
    for range in ended.iter().map(|table_epoch| table_epoch.range()) {
        // The confirmations of its tombstones go first, because only rows bring a later round here.
        if !engine.rows(Family::Derived, &range, Order::Forward, 1)?.is_empty() {
            engine.remove_range(Family::Derived, &range)?;
        }
        engine.remove_range(Family::Rows, &range)?;
        engine.maintenance().reclaim_range(Family::Rows, &range)?;
    }
    Ok(ended)
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;
    use schema::testing::{after, create_table, drop_table};
    use schema::{ClusterMetadata, KeyRange};

    use super::*;
    use crate::fixture::{cluster_of, truncate_table, with_table};
    use crate::store::engine::{Batch, Durability};
    use crate::store::simulated::MemoryDisk;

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

    #[tokio::test]
    async fn newer_metadata_starts_a_round_immediately() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryDisk::new().open());
        put(engine.as_ref(), 1, 1);
        let value = value();
        let cluster = cluster_of(schema::testing::host(1), value.clone());
        let worker = DroppedRows {
            cluster: Arc::clone(&cluster),
            engine: Arc::clone(&engine),
            garbage: Arc::default(),
        };
        let news = async {
            tokio::task::yield_now().await;
            assert_eq!(
                table_epochs(engine.as_ref()),
                [(1, 1)],
                "a round keeps the current table epoch"
            );
            let truncated = truncate_table().apply(&value, ChangeId(9)).unwrap();
            cluster.install(Snapshot::new(truncated).unwrap());
            while !table_epochs(engine.as_ref()).is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            () = worker.run() => panic!("the task never returns"),
            ended = tokio::time::timeout(PAUSE / 10, news) => ended.unwrap(),
        }
    }
}
