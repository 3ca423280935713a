//! Tombstone purging: removes deleted rows from disk once no late copy can resurrect them.
//!
//! ```text
//! for each table and ring partition whose first replica is this node
//!   local tombstones ──> do all replicas hold identical bytes? ─────────── no ───> wait
//!   does any member keep hints or unowned rows in the ring partition? ──── yes ──> wait
//!   first confirmation ── after `gc.age`, the same checks again ──> purge on every replica
//! ```
//!
//! Rows that are only waiting for `gc.age` cause no requests and do not hold up later rows. Every
//! member must respond: a member that is down blocks purging, because it may hold data that a
//! tombstone still has to cover. Rows under a range tombstone first get their own deletion, by an
//! ordinary write to all replicas, so that they stay deleted when the range tombstone is purged.
//! The null cells of live rows take the same steps (`cells`).
//!
//! See [`repair::tombstone`] for the rule and `replica::reclaim::purge` for the storage.
//!
//! Source: ScyllaDB's purge after repair and Riak's compare-and-delete. This module adds the second
//! confirmation and accounts for hints and unresponsive members.

mod cells;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::future::join_all;
use repair::cells::Row;
use repair::merkle::{DIGEST_LEN, Digest};
use repair::tombstone::PurgeConfirmation;
use ring::{HostId, PartitionId};
use schema::{Snapshot, TableEpoch};

use crate::clock::{Clock, Random};
use crate::cluster::{Cluster, Feature};
use crate::faults::{Fault, Faults};
use crate::peer::{Body, Class, PeerAnswer, PeerReply, PeerRequest, Pool, RowList, Target};
use crate::replica::{GroupId, PurgeCandidates, Replica, occupied_partitions};
use crate::store::commit::CommitError;
use crate::store::engine::{EngineError, Family};

/// The timeout of a request. The peer may have to scan a ring partition.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The maximum number of rows changed in one request. Client writes queue behind them.
const TOGETHER: usize = 1_000;

/// The size at which a request is split, unless it has only one row.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// The task that purges tombstones.
pub struct PurgeWorker {
    /// Liveness and ring ownership.
    pub cluster: Arc<Cluster>,
    /// Connections to other nodes.
    pub pool: Arc<Pool>,
    /// The local replica.
    pub replica: Arc<Replica>,
    /// The clock for the age of confirmations.
    pub clock: Arc<dyn Clock>,
    /// The source of jitter.
    pub random: Random,
    /// The minimum time between the two confirmations.
    pub age: Duration,
    /// Purge statistics.
    pub counters: Arc<PurgeCounters>,
    /// Injected faults.
    pub faults: Faults,
}

/// Purge counters, for metrics.
#[derive(Debug, Default)]
pub struct PurgeCounters {
    /// Rounds completed.
    pub rounds: AtomicU64,
    /// Tombstones waiting for their second confirmation, as of the last round.
    pub waiting: AtomicU64,
    /// Ring partitions that could not be confirmed in the last round, for example because a member
    /// did not respond or keeps hints for them.
    pub blocked: AtomicU64,
}

/// A table's ring partition whose first replica is this node.
struct PurgeTask<'a> {
    snapshot: &'a Snapshot,
    table_epoch: TableEpoch,
    partition: PartitionId,
    /// The other replicas.
    others: Vec<HostId>,
}

/// Why a ring partition is postponed to the next round.
#[derive(Debug)]
pub(super) enum Blocked {
    /// This host did not respond, keeps hints or unowned rows, or rejected a request.
    By(HostId),
    /// The local replica cannot be read or written.
    Here(String),
}

impl From<EngineError> for Blocked {
    fn from(error: EngineError) -> Self {
        Self::Here(error.to_string())
    }
}

impl From<CommitError> for Blocked {
    fn from(error: CommitError) -> Self {
        Self::Here(error.to_string())
    }
}

impl PurgeWorker {
    /// Runs until the task is dropped.
    pub async fn run(&self) {
        loop {
            tokio::time::sleep(self.pause()).await;
            if self.faults.on(Fault::LoseJob) {
                return;
            }
            let Some(snapshot) = self.cluster.snapshot() else { continue };
            if !self.replica.is_fenced() {
                self.round(&snapshot).await;
            }
        }
    }

    /// The mean time between rounds: a tenth of the age, and at most an hour.
    pub(in crate::upkeep) fn interval(&self) -> Duration {
        (self.age / 10).clamp(Duration::from_millis(100), Duration::from_hours(1))
    }

    /// Returns the interval with jitter, so that nodes do not run in lockstep.
    fn pause(&self) -> Duration {
        self.interval() / 2 + self.random.up_to(self.interval())
    }

    /// Whether these nodes can drop expired values and purge cells.
    pub(super) fn all_support(&self, hosts: &[HostId]) -> bool {
        hosts.iter().all(|host| self.cluster.supports(*host, Feature::DeadCells) == Some(true))
    }

    async fn round(&self, snapshot: &Arc<Snapshot>) {
        let (mut waiting, mut blocked) = (0, 0);
        for duty in self.duties(snapshot).await {
            match self.execute(&duty).await {
                Ok(count) => waiting += count,
                Err(Blocked::By(host)) => {
                    tracing::debug!(
                        partition = %duty.partition, %host,
                        "purging tombstones is waiting for a node"
                    );
                    blocked += 1;
                }
                Err(Blocked::Here(error)) => {
                    tracing::warn!(
                        partition = %duty.partition, error,
                        "could not purge tombstones of a partition, will retry"
                    );
                    blocked += 1;
                }
            }
        }
        self.counters.waiting.store(waiting as u64, Ordering::Relaxed);
        self.counters.blocked.store(blocked, Ordering::Relaxed);
        self.counters.rounds.fetch_add(1, Ordering::Relaxed);
    }

    /// Lists this node's ring partitions that have rows or confirmations, for each table.
    async fn duties<'a>(&self, snapshot: &'a Snapshot) -> Vec<PurgeTask<'a>> {
        let (me, ring) = (self.cluster.me(), snapshot.ring.partitions());
        let engine = self.replica.engine().as_ref();
        let mut duties = Vec::new();
        for entry in snapshot.keyspaces.values() {
            let placement = &entry.placement;
            // Concurrent streaming could resurrect the rows purged in a moving ring partition.
            let is_mine = |partition: &PartitionId| {
                placement.replicas(*partition).first() == Some(&me)
                    && !placement.is_moving(*partition)
            };
            let mine: Vec<_> = ring.iter().filter(is_mine).collect();
            for table in entry.tables.values() {
                let table_epoch = TableEpoch { table: table.id.0, epoch: table.epoch };
                let occupied: BTreeSet<_> = [Family::Rows, Family::Marks]
                    .into_iter()
                    .flat_map(|it| occupied_partitions(engine, it, table_epoch, ring, &mine))
                    .collect();
                duties.extend(occupied.into_iter().map(|partition| {
                    let others = placement.replicas(partition)[1..].to_vec();
                    PurgeTask { snapshot, table_epoch, partition, others }
                }));
                tokio::task::yield_now().await;
            }
        }
        duties
    }

    /// Purges the eligible tombstones of a ring partition. Returns the number of rows that wait for
    /// a second confirmation.
    async fn execute(&self, duty: &PurgeTask<'_>) -> Result<usize, Blocked> {
        let tokens = duty.snapshot.ring.partitions().tokens_of(duty.partition);
        let age = i64::try_from(self.age.as_micros()).unwrap_or(i64::MAX);
        let (now, with_cells) = (self.clock.wall_us(), self.all_support(&duty.others));
        let removed = self.replica.removed(duty.table_epoch, &tokens, now, age, with_cells).await?;
        let PurgeCandidates { new, ripe, covered, new_cells, ripe_cells, stale, waiting } = removed;
        if self.faults.on(Fault::PurgeEarly) {
            return self.purge(duty, new).await.map(|()| 0);
        }
        self.forget(stale).await?;
        let waiting = waiting + self.purge_cells(duty, new_cells, ripe_cells).await?;
        if new.is_empty() && ripe.is_empty() && covered.is_empty() {
            return Ok(waiting);
        }
        self.check_no_hints(duty).await?;
        self.fold(duty, &covered).await?;
        let asked = new.iter().chain(&ripe).map(|(_, digest)| *digest).collect();
        let held = self.held_by_all(duty, asked).await?;
        let is_held = |(_, digest): &(Bytes, Digest)| held.contains(digest);
        // These confirmations are spent, whether the row is purged now or a replica differs.
        let used = ripe.iter().map(|(key, _)| key.clone()).collect();
        self.purge(duty, ripe.into_iter().filter(is_held).collect()).await?;
        self.forget(used).await?;
        let noted = self.note(new.into_iter().filter(is_held)).await?;
        Ok(waiting + noted)
    }

    /// Records that all replicas now hold these rows, and returns their number.
    async fn note(&self, rows: impl Iterator<Item = (Bytes, Digest)>) -> Result<usize, Blocked> {
        let since = self.clock.wall_us();
        let note = |digest| Some(PurgeConfirmation { digest, since }.encode().into());
        let notes: Vec<_> = rows.map(|(key, digest)| (key, note(digest))).collect();
        let count = notes.len();
        self.replica.note_confirmed(notes).await?;
        Ok(count)
    }

    /// Deletes the confirmations of `keys`.
    async fn forget(&self, keys: Vec<Bytes>) -> Result<(), Blocked> {
        let notes = keys.into_iter().map(|key| (key, None)).collect();
        Ok(self.replica.note_confirmed(notes).await?)
    }

    /// Checks that no member has hints for the ring partition, and hence no stand-in copies. Old
    /// proposals of conditional statements count as hints.
    async fn check_no_hints(&self, duty: &PurgeTask<'_>) -> Result<(), Blocked> {
        let tokens = duty.snapshot.ring.partitions().tokens_of(duty.partition);
        let me = self.cluster.me();
        let group = GroupId::new(duty.table_epoch, duty.partition.number());
        if self.replica.has_hints(duty.table_epoch, &tokens)?
            || self.replica.has_old_proposal(group, self.clock.wall_us())
        {
            return Err(Blocked::By(me));
        }
        let TableEpoch { table, epoch } = duty.table_epoch;
        let (partition, table_epoch) = (duty.partition.number(), epoch);
        let owners_only = self.faults.on(Fault::PurgeByOwners);
        let members = duty.snapshot.value.members.iter().map(|member| member.host);
        let members = members.filter(|host| !owners_only || duty.others.contains(host));
        let asked = members.filter(|host| *host != me).map(async |host| {
            let request = PeerRequest::HasHints { table, table_epoch, partition };
            match self.ask(duty.snapshot, host, request, Bytes::new()).await {
                Some(PeerReply { answer: PeerAnswer::Hints(false), .. }) => Ok(()),
                _ => Err(Blocked::By(host)),
            }
        });
        join_all(asked).await.into_iter().collect()
    }

    /// Returns those of the digests in `held` whose rows all other replicas also hold.
    async fn held_by_all(
        &self,
        duty: &PurgeTask<'_>,
        mut held: BTreeSet<Digest>,
    ) -> Result<BTreeSet<Digest>, Blocked> {
        if held.is_empty() {
            return Ok(held);
        }
        let TableEpoch { table, epoch: table_epoch } = duty.table_epoch;
        let partition = duty.partition.number();
        let body = digests_body(&held);
        let asked = duty.others.iter().map(async |host| {
            let request = PeerRequest::Holding { table, table_epoch, partition };
            match self.ask(duty.snapshot, *host, request, body.clone()).await {
                Some(PeerReply { answer: PeerAnswer::Holding, body, .. }) => {
                    read_digests(body).ok_or(Blocked::By(*host))
                }
                _ => Err(Blocked::By(*host)),
            }
        });
        for theirs in join_all(asked).await {
            let theirs = theirs?;
            held.retain(|digest| theirs.contains(digest));
        }
        Ok(held)
    }

    /// Writes the deletion of the covering range tombstone into each row, on all replicas.
    async fn fold(&self, duty: &PurgeTask<'_>, covered: &[(Bytes, i64)]) -> Result<(), Blocked> {
        let operand = |(key, deletion): &(Bytes, i64)| {
            let mut row = Row::default();
            row.delete(*deletion);
            (key.clone(), Bytes::from(row.encode()))
        };
        self.write_to_all(duty, covered.iter().map(operand).collect()).await
    }

    /// Merges tombstones into the rows of all replicas.
    async fn write_to_all(
        &self,
        duty: &PurgeTask<'_>,
        rows: Vec<(Bytes, Bytes)>,
    ) -> Result<(), Blocked> {
        for body in row_lists(rows) {
            let created_us = self.clock.wall_us();
            let applied = self.replica.apply(RowList::read(body.clone()).unwrap_or_default(), &[]);
            applied.await.map_err(|failure| Blocked::Here(format!("{failure:?}")))?;
            let sends = duty.others.iter().map(async |host| {
                let request =
                    PeerRequest::Apply { created_us, missed: Vec::new(), as_stand_in: false };
                let reply = self.ask(duty.snapshot, *host, request, body.clone()).await;
                let is_applied = reply.is_some_and(|reply| reply.answer == PeerAnswer::Applied);
                is_applied.then_some(()).ok_or(Blocked::By(*host))
            });
            join_all(sends).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    /// Purges rows on all replicas. If a replica misses the request, anti-entropy restores its
    /// tombstones to the others and the process starts over.
    async fn purge(&self, duty: &PurgeTask<'_>, rows: Vec<(Bytes, Digest)>) -> Result<(), Blocked> {
        let created_us = self.clock.wall_us();
        for piece in rows.chunks(TOGETHER) {
            let mut list = RowList::default();
            for (key, digest) in piece {
                list.push(key, digest.as_bytes());
            }
            let body = list.into_body();
            let sends = duty.others.iter().map(async |host| {
                self.ask(duty.snapshot, *host, PeerRequest::Purge { created_us }, body.clone())
                    .await
            });
            join_all(sends).await;
            self.replica.purge(piece.to_vec()).await?;
        }
        Ok(())
    }

    /// Sends a request to a live member. Returns `None` if no response arrives.
    pub(in crate::upkeep) async fn ask(
        &self,
        snapshot: &Snapshot,
        host: HostId,
        request: PeerRequest,
        body: Bytes,
    ) -> Option<PeerReply> {
        let member = snapshot.member(host)?;
        if !self.cluster.alive().contains(&host) {
            return None;
        }
        let target = Target { address: member.internode, host: Some(host) };
        let (epoch, deadline) = (snapshot.epoch(), self.clock.now() + ANSWER_MAX);
        let body = Body::from_iter([body]);
        self.pool.call(target, Class::Upkeep, epoch, request, body, deadline).await.ok()
    }
}

/// Encodes rows as the bodies of as many requests as their number and size need.
pub(super) fn row_lists(rows: impl IntoIterator<Item = (Bytes, Bytes)>) -> Vec<Bytes> {
    let (mut bodies, mut list, mut count) = (Vec::new(), RowList::default(), 0);
    for (key, row) in rows {
        if count == TOGETHER || count > 0 && list.len() + row.len() > REQUEST_BYTES_MAX {
            bodies.push(std::mem::take(&mut list).into_body());
            count = 0;
        }
        list.push(&key, &row);
        count += 1;
    }
    bodies.extend((count > 0).then(|| list.into_body()));
    bodies
}

/// Decodes the keys and null cells of a [`PeerRequest::PurgeCells`].
pub fn read_cells(body: Bytes) -> Option<Vec<(Bytes, Row)>> {
    let rows = RowList::read(body)?.into_iter();
    rows.map(|(key, cells)| Some((key, Row::decode(&cells).ok()?))).collect()
}

/// Encodes digests for the wire by concatenating them.
pub fn digests_body<'a>(digests: impl IntoIterator<Item = &'a Digest>) -> Bytes {
    let mut body = BytesMut::new();
    for digest in digests {
        body.put_slice(digest.as_bytes());
    }
    body.freeze()
}

/// Decodes concatenated digests. Returns `None` if the body ends in a partial digest.
pub fn read_digests(mut body: Bytes) -> Option<BTreeSet<Digest>> {
    let mut digests = BTreeSet::new();
    while body.has_remaining() {
        let mut bytes = [0; DIGEST_LEN];
        body.try_copy_to_slice(&mut bytes).ok()?;
        digests.insert(Digest::from_bytes(bytes));
    }
    Some(digests)
}

#[cfg(test)]
mod tests;
