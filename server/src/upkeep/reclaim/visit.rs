//! A visit: one scan of a table in a ring partition, by its first live replica, that removes garbage
//! on all replicas.
//!
//! ```text
//! for each piece   drop expired values ──> confirm or purge tombstones (`purge`) ──> rest
//! ```
//!
//! All replicas drop values by the same time, so their rows stay equal. A replica that misses the
//! request gets the result from anti-entropy. See [`repair::expiry`] for the rule.
//!
//! Invariant: one wrong clock destroys no data. A node refuses a time that its own clock has not
//! reached, and the sender drops nothing until another node has accepted the time. A cluster of one
//! node has no such witness, so the time also follows a jump of the wall clock only slowly.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use repair::expiry::drop_expired;
use repair::forecast::Garbage;
use ring::HostId;
use schema::{RowKey, Snapshot, TableId};

use super::purge::{ANSWER_MAX, Blocked, PurgeTask, row_lists};
use super::schedule::{GRACE_US, Reclaimer};
use crate::durations::signed_micros;
use crate::pacer::Pacer;
use crate::peer::{Call, PeerRequest};
use crate::replica::{Findings, Survey, expiry_rules};
use crate::store::backlog::TablePartition;
use crate::store::engine::Family;
use crate::upkeep::JobContext;
use crate::upkeep::anti_entropy::{AntiEntropy, span_of};

/// A visit that has failed is repeated after a round, and after this time at the latest.
const RETRY_MAX: Duration = Duration::from_mins(1);

/// With a shorter wait, small dead rows keep their values until they are purged.
const KEPT_WAIT_MAX: Duration = Duration::from_hours(24);

impl Reclaimer {
    /// Visits a place, if it is this node's turn. With `compared_by`, each piece is compared with the
    /// other replicas too. Returns `false` if another visit of the place is running.
    pub(in crate::upkeep) async fn visit(
        &self,
        place: TablePartition,
        pacer: &Pacer,
        compared_by: Option<&AntiEntropy>,
    ) -> bool {
        let JobContext { clock, replica, .. } = &self.node;
        let backlog = replica.commits().backlog();
        let at = clock.wall_us() - GRACE_US;
        let before = {
            let mut outlooks = backlog.outlooks();
            let outlook = outlooks.entry(place).or_default();
            if std::mem::replace(&mut outlook.is_visited, true) {
                return false;
            }
            let before = outlook.clone();
            outlook.forecast.clear();
            outlook.scan_at_us = None;
            before
        };
        let only_purges =
            compared_by.is_none() && !before.forecast.is_due(at, signed_micros(self.age), false);
        let is_urgent = before.forecast.is_urgent(at) && !before.is_blocked;
        let scanned = async {
            if before.is_blocked && only_purges {
                // While a node is down, the same tombstones are not read again and again.
                let snapshot = self.node.cluster.snapshot().ok_or(Blocked::Moved)?;
                self.purge_task(&snapshot, place)?.check_members(clock.wall_us()).await?;
            }
            let blocked_since_us = if before.is_blocked { before.due_since_us } else { None };
            self.scan(place, blocked_since_us, (!is_urgent).then_some(pacer), compared_by).await
        };
        let scanned = scanned.await;
        let mut outlooks = backlog.outlooks();
        let Some(outlook) = outlooks.get_mut(&place) else { return true };
        outlook.is_visited = false;
        backlog.note_changed(place);
        match scanned {
            Ok((mut survey, blocked)) => {
                survey.forecast.scanned_us = clock.wall_us() - GRACE_US;
                outlook.forecast.absorb(survey.forecast);
                outlook.is_overcounted = false;
                (outlook.waiting, outlook.is_blocked) = (survey.waiting, blocked.is_some());
                outlook.due_since_us.take_if(|_| blocked.is_none());
                blocked.inspect(|blocked| blocked.log(place.1));
                let is_idle =
                    outlook.forecast.rows == 0 && outlook.forecast.dead(i64::MAX, true) == 0;
                if is_idle && outlook.scan_at_us.is_none() {
                    outlooks.remove(&place);
                }
            }
            Err(blocked) => {
                blocked.log(place.1);
                outlook.forecast.absorb(before.forecast);
                if !(before.is_blocked && only_purges) {
                    outlook.scan_at_us = outlook.scan_at_us.or(before.scan_at_us);
                    outlook.retry_at_us =
                        clock.wall_us() + signed_micros(self.round_interval().min(RETRY_MAX));
                }
            }
        }
        true
    }

    /// Returns the replicas of a place, if this node is the first live one. A ring partition that is
    /// moving has no visits, because streaming could bring the purged rows back.
    pub(in crate::upkeep) fn replicas_of<'a>(
        &self,
        snapshot: &'a Snapshot,
        place: TablePartition,
    ) -> Option<&'a [HostId]> {
        let (table_epoch, partition) = place;
        let table = snapshot.table_by_id(TableId(table_epoch.table))?;
        let placement = &snapshot.keyspaces.get(&table.keyspace)?.placement;
        let me = self.node.cluster.me();
        let alive = self.node.cluster.alive();
        let replicas = placement.replicas(partition);
        let first = replicas.iter().find(|host| **host == me || alive.contains(host));
        let is_current = table.epoch == table_epoch.epoch && !placement.is_moving(partition);
        (is_current && first == Some(&me) && !self.node.replica.is_fenced()).then_some(replicas)
    }

    /// Drops the expired values of some rows before their visit, on all live replicas. Any replica
    /// may do that, because nothing is purged. It ends at the first failure.
    pub(in crate::upkeep) async fn drop_expired_early(&self, table: TableId, rows: Vec<RowKey>) {
        let JobContext { cluster, replica, .. } = &self.node;
        let Some(snapshot) = cluster.snapshot() else { return };
        if replica.is_fenced() {
            return;
        }
        let Some(table) = snapshot.table_by_id(table) else { return };
        let Some(keyspace) = snapshot.keyspaces.get(&table.keyspace) else { return };
        let (_, expired_us) = self.times();
        let mut by_replicas: BTreeMap<Vec<HostId>, Vec<Bytes>> = BTreeMap::new();
        for row in rows {
            let partition = snapshot.ring.partition_of(row.token());
            let mut others = keyspace.placement.replicas(partition).to_vec();
            if !others.contains(&cluster.me()) || keyspace.placement.is_moving(partition) {
                continue;
            }
            // Another replica may have been faster, and a partly live sibling keeps all its values.
            let stored = replica.engine().get_stored(Family::Rows, row.as_bytes()).ok().flatten();
            if stored.is_some_and(|value| drop_expired(&value, expired_us, &[]).is_some()) {
                others.retain(|host| *host != cluster.me() && cluster.alive().contains(host));
                others.sort_unstable();
                by_replicas.entry(others).or_default().push(row.into());
            }
        }
        let dropped = expiry_rules(table).dropped;
        for (others, keys) in by_replicas {
            if self.drop_everywhere(&snapshot, keys, &others, expired_us, &dropped).await.is_err() {
                return;
            }
        }
    }

    /// Returns what the scan has found, and why it could not confirm all tombstones.
    async fn scan(
        &self,
        place: TablePartition,
        blocked_since_us: Option<i64>,
        pacer: Option<&Pacer>,
        compared_by: Option<&AntiEntropy>,
    ) -> Result<(Survey, Option<Blocked>), Blocked> {
        let JobContext { cluster, clock, replica, .. } = &self.node;
        let tokens = cluster.snapshot().ok_or(Blocked::Moved)?.ring.partitions().tokens_of(place.1);
        let mut survey = Survey::default();
        let mut rest = Some(span_of(place.0, &tokens));
        let mut blocked = None;
        while let Some(span) = rest {
            match pacer {
                Some(pacer) => pacer.wait(clock.now()).await,
                None => tokio::task::yield_now().await,
            }
            // A visit can take long, so each piece is handled under the newest metadata.
            let snapshot = cluster.snapshot().ok_or(Blocked::Moved)?;
            let mut others = self.replicas_of(&snapshot, place).ok_or(Blocked::Moved)?.to_vec();
            others.retain(|host| *host != cluster.me() && cluster.alive().contains(host));
            let table = snapshot.table_by_id(TableId(place.0.table)).ok_or(Blocked::Moved)?;
            survey.rules = expiry_rules(table);
            (survey.now, survey.expired_us) = self.times();
            survey.age = signed_micros(snapshot.wait_of(table.id, self.age));
            survey.skips_waiting = compared_by.is_none();
            survey.drops_small_values = compared_by.is_some();
            // Index entries go with the values, and searches would step over them.
            survey.keeps_dead_values = survey.age < signed_micros(KEPT_WAIT_MAX)
                && !survey.rules.is_indexed
                && blocked_since_us.is_none_or(|since| survey.now - since < survey.age);
            let begun = clock.now();
            let cpu = clock.thread_cpu_time();
            let (piece, mut found) = replica.survey(&span, &mut survey)?;
            pacer.inspect(|it| it.charge_time(clock.thread_cpu_time().saturating_sub(cpu), begun));
            if let Some(anti_entropy) = compared_by {
                anti_entropy.check_piece(&piece, &others).await;
            }
            rest = piece.rest;
            let expired = std::mem::take(&mut found.expired);
            let count = expired.len() as u64;
            self.handled.fetch_add(count.max(found.tombstones() as u64), Ordering::Relaxed);
            let dropped = &survey.rules.dropped;
            let done =
                self.drop_everywhere(&snapshot, expired, &others, survey.expired_us, dropped).await;
            if let Err(why) = done {
                survey.forecast.add(Garbage::Deleted, count);
                blocked = Some(why);
            }
            self.purge_piece(&snapshot, place, found, &mut survey, &mut blocked).await?;
        }
        if blocked.is_some() && survey.kept > 0 {
            // If purging stays blocked for a whole wait, another visit drops the values.
            let since_us = blocked_since_us.unwrap_or(survey.now);
            survey.forecast.add(Garbage::At(since_us + survey.age), survey.kept);
        }
        Ok((survey, blocked))
    }

    /// Takes the next step for the tombstones of a piece, unless an earlier piece was `blocked`.
    async fn purge_piece(
        &self,
        snapshot: &Snapshot,
        place: TablePartition,
        mut found: Findings,
        survey: &mut Survey,
        blocked: &mut Option<Blocked>,
    ) -> Result<(), Blocked> {
        let stale = std::mem::take(&mut found.stale).into_iter().map(|key| (key, None));
        self.node.replica.note_confirmed(stale.collect()).await?;
        let count = found.tombstones() as u64;
        if count > 0 && blocked.is_none() {
            let purged = async { self.purge_task(snapshot, place)?.execute(found, survey).await };
            *blocked = purged.await.err();
        }
        if blocked.is_some() {
            survey.forecast.add(Garbage::Deleted, count);
        }
        Ok(())
    }

    /// Fails unless this node is the first replica.
    fn purge_task<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        place: TablePartition,
    ) -> Result<PurgeTask<'a>, Blocked> {
        let cluster = &self.node.cluster;
        let replicas = self.replicas_of(snapshot, place);
        let (first, others) = replicas.and_then(<[_]>::split_first).ok_or(Blocked::Moved)?;
        if *first != cluster.me() {
            return Err(Blocked::By(*first));
        }
        Ok(PurgeTask {
            node: &self.node,
            witness: &self.witness,
            age: self.age,
            snapshot,
            place,
            others,
        })
    }

    /// Drops the expired values of some rows here and on the `others`.
    async fn drop_everywhere(
        &self,
        snapshot: &Snapshot,
        keys: Vec<Bytes>,
        others: &[HostId],
        expired_us: i64,
        dropped: &[u32],
    ) -> Result<(), Blocked> {
        let node = &self.node;
        if keys.is_empty() {
            return Ok(());
        }
        // Without another live replica, any member can confirm the time.
        let mut is_confirmed = others.is_empty() && node.has_witness(snapshot, expired_us).await;
        for body in row_lists(keys.iter().map(|key| (key.clone(), Bytes::new()))) {
            let call = Call::applied(PeerRequest::DropExpired { expired_us }, body);
            let ask = |host: &HostId| node.peers.call_live(snapshot, *host, &call, ANSWER_MAX);
            is_confirmed |= join_all(others.iter().map(ask)).await.iter().any(Result::is_ok);
        }
        if !is_confirmed {
            return Err(Blocked::Unwitnessed);
        }
        Ok(node.replica.drop_expired(keys, expired_us, dropped).await?)
    }
}
