//! Keeps the counts of garbage complete through changes of the metadata, and stores them.
//!
//! The commit loop counts only what is written. A ring partition needs a scan if this node has just
//! become its first replica, or if its table has other rules now.
//!
//! Invariant: a change of the tables is stored only after the scans that it requires, so a restart
//! either finds these scans or notices the change again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ring::PartitionId;
use schema::{EpochState, Snapshot, TableId};
use tokio::time::Instant;

use super::schedule::interval_of;
use crate::durations::signed_micros;
use crate::replica::{expiry_rules, occupied_partitions};
use crate::store::backlog::{CountedTable, CountedTables, TablePartition};
use crate::store::commit::SaveBacklog;
use crate::store::engine::Family;
use crate::upkeep::JobContext;

/// The shortest time between two saves of a place.
pub(super) const SAVE_PAUSE: Duration = Duration::from_secs(30);

/// The most places in one commit.
const SAVED_PLACES_MAX: usize = 1_024;

/// The metadata that the counts reflect, and the progress of storing them.
pub(super) struct Counts<'a> {
    node: &'a JobContext,
    /// `gc.age`.
    age: Duration,
    epoch: Option<u64>,
    tables: Option<CountedTables>,
    are_tables_changed: bool,
    /// What the current save has not stored yet.
    unsaved: SaveBacklog,
    save_at: Instant,
}

impl<'a> Counts<'a> {
    /// Continues with the counts of the last run, if they are those of this store.
    pub(super) fn resume(node: &'a JobContext, age: Duration) -> Self {
        let JobContext { replica, clock, .. } = node;
        // Without the record, everything is scanned once.
        let tables = CountedTables::load(replica.engine().as_ref()).ok().flatten();
        Self {
            node,
            age,
            epoch: None,
            tables: tables.filter(|it| it.store == replica.store_identity().store),
            are_tables_changed: false,
            unsaved: SaveBacklog { places: Vec::new(), tables: None },
            save_at: clock.now(),
        }
    }

    /// Schedules a visit of the ring partitions whose garbage the commit loop has not counted.
    pub(super) async fn follow(&mut self) -> Option<Arc<Snapshot>> {
        let JobContext { cluster, replica, clock, .. } = self.node;
        let backlog = replica.commits().backlog();
        let ring = cluster.snapshot()?.ring.partitions();
        backlog.start(ring, replica.engine().as_ref()).ok()?;
        let snapshot = cluster.snapshot()?;
        if self.epoch == Some(snapshot.epoch()) {
            return Some(snapshot);
        }
        let mut tables = BTreeMap::new();
        for entry in snapshot.keyspaces.values() {
            let is_led = |it: &PartitionId| entry.placement.old(*it).first() == Some(&cluster.me());
            let led: Vec<_> = ring.iter().filter(is_led).collect();
            for table in entry.tables.values() {
                let table_epoch = table.table_epoch();
                let rules = expiry_rules(table);
                let wait = snapshot.wait_of(table.id, self.age);
                let id = (table.id.0, table.epoch);
                let mut unknown = led.clone();
                let mut delay =
                    if table.default_ttl > 0 { Duration::ZERO } else { interval_of(wait) };
                match self.tables.as_ref().and_then(|it| it.tables.get(&id)) {
                    Some(known) if known.rules != rules => delay = Duration::ZERO,
                    Some(known) => unknown.retain(|it| {
                        let ripens_sooner = wait < known.wait && self.may_wait((table_epoch, *it));
                        ripens_sooner || known.led.binary_search(&it.number()).is_err()
                    }),
                    None if self.tables.is_none() => {}
                    None if rules.dropped.is_empty() => unknown.clear(),
                    None => delay = Duration::ZERO,
                }
                let engine = replica.engine().as_ref();
                let at_us = clock.wall_us().saturating_add(signed_micros(delay));
                for partition in
                    occupied_partitions(engine, Family::Rows, table_epoch, ring, &unknown)
                {
                    let mut outlooks = backlog.outlooks();
                    let outlook = outlooks.entry((table_epoch, partition)).or_default();
                    (outlook.scan_at_us, outlook.is_blocked, outlook.retry_at_us) =
                        (Some(at_us), false, 0);
                    backlog.note_changed((table_epoch, partition));
                }
                let led = led.iter().map(|it| it.number()).collect();
                tables.insert(id, CountedTable { rules, wait, led });
                tokio::task::yield_now().await;
            }
        }
        backlog.outlooks().retain(|place, outlook| {
            let has_ended =
                snapshot.epoch_state(TableId(place.0.table), place.0.epoch) == EpochState::Ended;
            if has_ended || outlook.was_open {
                backlog.note_changed(*place);
            }
            if std::mem::take(&mut outlook.was_open) {
                outlook.forecast.add_uncounted(clock.wall_us());
            }
            !has_ended
        });
        let store = replica.store_identity().store;
        let tables = Some(CountedTables { store, partitions: ring.count(), tables });
        self.are_tables_changed |= tables != self.tables;
        (self.epoch, self.tables) = (Some(snapshot.epoch()), tables);
        Some(snapshot)
    }

    /// Stores some of the counts that have changed. After a failure, the next call tries again.
    pub(super) async fn save(&mut self) {
        let commits = self.node.replica.commits();
        let now = self.node.clock.now();
        let SaveBacklog { places, tables } = &mut self.unsaved;
        if places.is_empty() && now >= self.save_at {
            (*places, self.save_at) = (commits.backlog().take_changed(), now + SAVE_PAUSE);
            if std::mem::take(&mut self.are_tables_changed) {
                tables.clone_from(&self.tables);
            }
        }
        if places.is_empty() && tables.is_none() {
            return;
        }
        let left = places.len().saturating_sub(SAVED_PLACES_MAX);
        let last = if left == 0 { tables.clone() } else { None };
        if commits
            .commit(SaveBacklog { places: places[left..].to_vec(), tables: last })
            .await
            .is_ok()
        {
            places.truncate(left);
            tables.take_if(|_| left == 0);
        }
    }

    /// Whether a place may have work that was planned by its table's earlier wait.
    fn may_wait(&self, place: TablePartition) -> bool {
        let outlooks = self.node.replica.commits().backlog().outlooks();
        outlooks.get(&place).is_some_and(|it| {
            it.waiting > 0 || it.is_visited || it.is_blocked || it.scan_at_us.is_some()
        })
    }
}
