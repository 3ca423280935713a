//! Drops expired values soon after they expire, on all replicas at once.
//!
//! ```text
//! for each table with expiring values and ring partition whose first live replica is this node
//!   scan for expired values ──> send the keys and a time to the replicas ──> each drops them
//! ```
//!
//! All replicas use the same time, so their rows stay equal. A replica that misses the request gets
//! the result from anti-entropy. See [`repair::expiry`] for the rule.
//!
//! Invariant: one wrong clock destroys no data. A node refuses a time that its own clock has not
//! reached, and the sender drops nothing until another node has accepted the time. A cluster of one
//! node has no such witness, so the time also follows a jump of the wall clock only slowly.
//!
//! A ring partition is scanned again only after a write or an expiry in it. The pause between its
//! scans grows while they find little, and all scans together use at most a twentieth of a core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use ring::{HostId, PartitionId};
use schema::{KeyRange, Snapshot, TableEpoch};
use tokio::time::Instant;

use super::purge::{Blocked, PurgeWorker, row_lists};
use crate::cluster::Feature;
use crate::peer::{PeerAnswer, PeerRequest};
use crate::upkeep::duty_cycle::DutyCycle;
use crate::upkeep::steady_time::SteadyTime;

/// The bounds of the pause between rounds, which is a tenth of `gc.age`.
const ROUND_MIN: Duration = Duration::from_millis(500);
const ROUND_MAX: Duration = Duration::from_secs(5);

/// A value is dropped this long after its expiry at the earliest, to allow for clock skew.
const GRACE_US: i64 = 2_000_000;

/// A scan is productive if one part in this many of what it has read is in rows with expired
/// values.
const PRODUCTIVE_PART: usize = 8;

/// The task that drops expired values.
pub struct ExpiryWorker {
    purge: PurgeWorker,
    tables: BTreeMap<TableEpoch, TableSchedule>,
    cycle: DutyCycle,
    time: SteadyTime,
}

/// The schedules of a table's ring partitions, and a summary that lets rounds skip an idle table.
#[derive(Default)]
struct TableSchedule {
    partitions: BTreeMap<PartitionId, Schedule>,
    /// The table's write mark, if no ring partition has been written since its last scan.
    clean_mark: Option<u64>,
    /// The earliest expiry time in any of them.
    next_us: Option<i64>,
    /// When the ring partitions are visited anyway, because other nodes may have gone down.
    visit_at: Option<Instant>,
}

/// What the last scan of a ring partition found.
#[derive(Clone, Copy)]
struct Schedule {
    scanned_at: Instant,
    /// The minimum time until the next scan.
    pause: Duration,
    /// The write mark before the scan.
    mark: u64,
    /// The next expiry time among the rows that it saw.
    next_us: Option<i64>,
}

impl ExpiryWorker {
    /// Creates a worker that uses the parts and the settings of `purge`.
    pub fn new(purge: PurgeWorker) -> Self {
        let time = SteadyTime::new(purge.clock.wall_us(), purge.clock.now());
        Self { purge, tables: BTreeMap::new(), cycle: DutyCycle::one_in(20), time }
    }

    /// Runs until the task is dropped.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(self.round_pause()).await;
            self.purge.replica.age_recent_purges();
            self.time.advance(self.purge.clock.wall_us(), self.purge.clock.now());
            if let Some(snapshot) = self.purge.cluster.snapshot()
                && !self.purge.replica.is_fenced()
            {
                self.round(&snapshot).await;
            }
        }
    }

    fn round_pause(&self) -> Duration {
        (self.purge.age / 10).clamp(ROUND_MIN, ROUND_MAX)
    }

    pub(in crate::upkeep) async fn round(&mut self, snapshot: &Snapshot) {
        let tables = snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
        let mut earlier = std::mem::take(&mut self.tables);
        for table in self.purge.replica.expiring_tables(tables.map(Arc::as_ref)) {
            let table_epoch = TableEpoch { table: table.id.0, epoch: table.epoch };
            let mut schedule = earlier.remove(&table_epoch).unwrap_or_default();
            let (clock, mark) = (&self.purge.clock, self.purge.replica.table_mark(table_epoch));
            let is_idle = schedule.clean_mark == Some(mark)
                && schedule.next_us.is_none_or(|at| at > clock.wall_us())
                && schedule.visit_at.is_some_and(|at| at > clock.now());
            if !is_idle {
                schedule = self.visit(snapshot, &table.keyspace, table_epoch, schedule).await;
            }
            self.tables.insert(table_epoch, schedule);
        }
    }

    /// Scans the ring partitions of a table that are due, and returns its new schedule.
    async fn visit(
        &mut self,
        snapshot: &Snapshot,
        keyspace: &str,
        table_epoch: TableEpoch,
        mut earlier: TableSchedule,
    ) -> TableSchedule {
        let mut table = TableSchedule {
            clean_mark: Some(self.purge.replica.table_mark(table_epoch)),
            visit_at: Some(self.purge.clock.now() + self.purge.interval()),
            ..TableSchedule::default()
        };
        for partition in snapshot.ring.partitions().iter() {
            let Some(others) = self.other_replicas(snapshot, keyspace, partition) else { continue };
            let last = earlier.partitions.remove(&partition);
            let schedule =
                self.scan_if_due(snapshot, (table_epoch, partition), &others, last).await;
            let tokens = snapshot.ring.partitions().tokens_of(partition);
            if schedule.mark != self.purge.replica.write_mark(table_epoch, &tokens) {
                table.clean_mark = None;
            }
            table.next_us = table.next_us.into_iter().chain(schedule.next_us).min();
            table.partitions.insert(partition, schedule);
        }
        table
    }

    /// Returns the other live replicas of a ring partition, if this node is to scan it now.
    fn other_replicas(
        &self,
        snapshot: &Snapshot,
        keyspace: &str,
        partition: PartitionId,
    ) -> Option<Vec<HostId>> {
        let (cluster, placement) =
            (&self.purge.cluster, &snapshot.keyspaces.get(keyspace)?.placement);
        let (me, alive, replicas) = (cluster.me(), cluster.alive(), placement.replicas(partition));
        let mut live = replicas.iter().copied().filter(|host| *host == me || alive.contains(host));
        if placement.is_moving(partition) || live.next()? != me {
            return None;
        }
        let others: Vec<_> = live.collect();
        self.purge.all_support(&others).then_some(others)
    }

    /// Scans a ring partition if it is due, and returns its schedule.
    async fn scan_if_due(
        &mut self,
        snapshot: &Snapshot,
        (table_epoch, partition): (TableEpoch, PartitionId),
        others: &[HostId],
        last: Option<Schedule>,
    ) -> Schedule {
        let tokens = snapshot.ring.partitions().tokens_of(partition);
        let (scanned_at, mark) =
            (self.purge.clock.now(), self.purge.replica.write_mark(table_epoch, &tokens));
        let expired_us = self.time.advance(self.purge.clock.wall_us(), scanned_at) - GRACE_US;
        if let Some(last) = last {
            let has_work = last.mark != mark || last.next_us.is_some_and(|at| at <= expired_us);
            if !has_work || scanned_at < last.scanned_at + last.pause {
                return last;
            }
        }
        let range = table_epoch.range_of_tokens(&tokens);
        let (is_productive, next_us) = match self.scan(snapshot, range, others, expired_us).await {
            Ok(found) => found,
            Err(blocked) => {
                tracing::debug!(%partition, ?blocked, "could not drop expired values, will retry");
                (false, Some(expired_us))
            }
        };
        let pause = last.map_or(Duration::ZERO, |last| last.pause);
        let pause = if is_productive { pause / 4 } else { pause * 2 };
        let pause = pause.min(self.purge.interval()).max(self.round_pause());
        Schedule { scanned_at, pause, mark, next_us }
    }

    /// Drops the values in a range that have expired at `expired_us`. Returns whether that was
    /// productive, and the next expiry time.
    async fn scan(
        &mut self,
        snapshot: &Snapshot,
        range: KeyRange,
        others: &[HostId],
        expired_us: i64,
    ) -> Result<(bool, Option<i64>), Blocked> {
        let (mut rest, mut next_us, mut bytes, mut expired_bytes) = (Some(range), None, 0, 0);
        while let Some(range) = rest {
            let begun = self.purge.clock.now();
            let found = self.purge.replica.find_expired(&range, expired_us)?;
            self.cycle.rest(begun, self.purge.clock.now()).await;
            (bytes, expired_bytes) = (bytes + found.bytes, expired_bytes + found.expired_bytes);
            (rest, next_us) = (found.rest, found.next_us.into_iter().chain(next_us).min());
            if !found.keys.is_empty() {
                self.drop_everywhere(snapshot, found.keys, others, expired_us).await?;
            }
        }
        Ok((expired_bytes * PRODUCTIVE_PART >= bytes, next_us))
    }

    async fn drop_everywhere(
        &self,
        snapshot: &Snapshot,
        keys: Vec<Bytes>,
        others: &[HostId],
        expired_us: i64,
    ) -> Result<(), Blocked> {
        let (purge, me) = (&self.purge, self.purge.cluster.me());
        let is_accepted = async |hosts: &[HostId], body: Bytes| {
            let asked = hosts.iter().map(|host| {
                purge.ask(snapshot, *host, PeerRequest::DropExpired { expired_us }, body.clone())
            });
            join_all(asked).await.into_iter().flatten().any(|it| it.answer == PeerAnswer::Applied)
        };
        let mut is_confirmed = snapshot.value.members.len() == 1;
        if others.is_empty() {
            // Without another live replica, any member can confirm the time.
            let members = snapshot.value.members.iter().map(|member| member.host);
            let is_able = |host: &HostId| purge.cluster.supports(*host, Feature::DeadCells);
            for host in members.filter(|host| *host != me && is_able(host) == Some(true)) {
                is_confirmed = is_confirmed || is_accepted(&[host], Bytes::new()).await;
            }
        } else {
            for body in row_lists(keys.iter().map(|key| (key.clone(), Bytes::new()))) {
                is_confirmed = is_accepted(others, body).await;
            }
        }
        if !is_confirmed {
            return Err(Blocked::Here("no other node has confirmed the time".to_owned()));
        }
        Ok(purge.replica.drop_expired(keys, expired_us).await?)
    }
}
