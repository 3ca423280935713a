//! The reads that precede a write to a merge table, and a DELETE without a context.
//!
//! A write replaces the versions that these reads find. At a quorum level the read has the write's
//! level, so it finds every write that was acknowledged at such a level.
//!
//! Drivers default to `LOCAL_ONE`, and a DELETE right after an INSERT has to work there. At the
//! lower levels the read therefore asks all live replicas of this data center. It continues without
//! those that fail or are slow, which can only leave a replaced value behind as a concurrent one.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use repair::version::{Origin, Siblings};
use ring::HostId;
use schema::{RangeRead, RowRead};
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use crate::coord::Coordinator;
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::range::page::MergedPage;
use crate::coord::read::drive::ReadPurpose;
use crate::coord::read::gather::Hosts;
use crate::coord::read::repairs_first;
use crate::faults::Fault;
use crate::replica::RangeDelete;

/// A read below the quorum levels waits for one part in this many of `timeouts.write`.
const PATIENCE_PART: u32 = 10;

/// How long after a restart increments read first. Anti-entropy repairs the rows meanwhile.
const RESTART_CAUTION: Duration = Duration::from_mins(5);

impl Coordinator {
    /// Whether increments read the row from all live replicas first.
    ///
    /// A table with counters keeps its actors across restarts. If the store was rolled back by less
    /// than its peers can detect, it would mint dots that they have already seen. The read finds
    /// those dots, and the stamp then takes a new actor.
    pub(super) fn distrusts_own_shards(&self) -> bool {
        self.clock.now() < self.started + RESTART_CAUTION
            && self.replica.store_identity().is_kept()
            && !self.faults.on(Fault::SendBeforeFsync)
    }

    /// Reads a row before it is written at the level of `read`.
    pub(in crate::coord) async fn read_first(
        &self,
        read: &RowRead,
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<Siblings, ReadError> {
        let plan = self.plan_read(read)?;
        let is_merge = read.table.conflict.is_merge();
        let has_level = if is_merge {
            is_quorum(read.level) && plan.targets.stand_ins.is_empty()
        } else {
            repairs_first(read.level) || self.faults.on(Fault::DeleteAsksOne)
        };
        if has_level {
            match self.read_with_retries(Arc::clone(&plan), (read, purpose), deadline, None).await {
                // A sloppy quorum must not depend on the replicas that are down.
                Err(ReadError::Unavailable { .. }) if !plan.targets.stand_ins.is_empty() => {}
                found => return Ok(found?.row.into_siblings().unwrap_or_default()),
            }
        }
        let mut allowance = self.allowance(read.table.id, purpose.reading(read), deadline).await?;
        loop {
            match allowance.coordinator().read_live_copies(&plan, read, purpose, deadline).await {
                Err(ReadError::OverLimit { bytes }) => allowance.raise(bytes).await?,
                outcome => return outcome,
            }
        }
    }

    /// Reads the rows that a range or partition DELETE removes. Below the quorum levels, it first
    /// tries a level that includes all live replicas of this data center, and then a local quorum.
    ///
    /// A DELETE with an `origin` must also remove the earlier writes of its client that are still in
    /// flight. It is announced first, and tries all replicas at the quorum levels too.
    ///
    /// Also returns the client's warning if stand-ins were needed.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_range_to_delete(
        &self,
        mut read: RangeRead,
        origin: Option<Origin>,
    ) -> Result<(MergedPage, Option<String>), ReadError> {
        let (level, token) = (read.level, *read.tokens.start());
        let plan = self.replica_plan([read.table.as_ref()], token, level)?;
        let (near, required) = (self.near_replicas(&plan), plan.tally().required());
        if let Some(origin) = origin.filter(|_| !self.faults.on(Fault::DeleteUnannounced)) {
            let (start, end) = (read.range.start().clone(), read.range.end().cloned());
            let delete = RangeDelete { origin, token: token.value(), start, end };
            let until = self.clock.now() + self.patience();
            let announce = async |host| self.client(&plan, host, until).announce(&delete).await;
            _ = timeout_at(until, join_all(near.iter().copied().map(announce))).await;
        }
        let of_all = if is_quorum(level) {
            let are_all_near = near.len() == plan.targets.replicas.len();
            (origin.is_some() && are_all_near).then_some(Consistency::All)
        } else {
            level_of_all(&plan, near.len())
        };
        let of_all = of_all.filter(|_| near.len() > required as usize);
        let of_quorum = (near.len() > 2 && required == 1).then_some(Consistency::LocalQuorum);
        for (wider, wait) in [(of_all, self.patience()), (of_quorum, self.timeouts.read)] {
            let Some(wider) = wider else { continue };
            read.level = wider;
            if let Ok(page) = self.read_range(&read, self.clock.now() + wait).await {
                return Ok((page, None));
            }
        }
        let read = RangeRead { level, ..read };
        self.read_range_or_stand_ins(&read, None, self.read_deadline()).await
    }

    /// Merges the copies of the nearby replicas and of the stand-ins that respond in time.
    async fn read_live_copies(
        &self,
        plan: &ReplicaPlan,
        read: &RowRead,
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<Siblings, ReadError> {
        let me = self.cluster.me();
        // A stand-in reads its own row now, because hinted handoff may remove it before the stamp.
        let is_stamped_here = purpose == ReadPurpose::Stamp && plan.is_stamping_replica(me);
        let replicas = self.near_replicas(plan).into_iter().map(|host| (host, false));
        let targets = replicas.chain(plan.stand_ins().into_iter().map(|host| (host, true)));
        let ask = |(host, as_stand_in): (HostId, bool)| async move {
            let client = self.client(plan, host, deadline);
            (host, client.row(read.table.conflict, &read.key, as_stand_in).await)
        };
        let mut asked: FuturesUnordered<_> =
            targets.filter(|(host, _)| !is_stamped_here || *host != me).map(ask).collect();
        let patient_until = deadline.min(self.clock.now() + self.patience());
        let mut merged = is_stamped_here.then(Siblings::default);
        let mut awaits_local = !is_stamped_here && plan.alive.contains(&me);
        loop {
            let until = if merged.is_some() && !awaits_local { patient_until } else { deadline };
            match timeout_at(until, asked.next()).await {
                Ok(Some((host, row))) => {
                    awaits_local &= host != me;
                    let row = match row {
                        Ok(row) => row,
                        Err(ReplicaError::OverLimit { bytes }) => {
                            return Err(ReadError::OverLimit { bytes });
                        }
                        Err(_) => continue,
                    };
                    let merged = merged.get_or_insert_default();
                    row.and_then(schema::RowCopy::into_siblings)
                        .inspect(|row| _ = merged.merge(row));
                }
                Ok(None) | Err(_) => return merged.ok_or_else(|| ReadError::timeout(plan.tally())),
            }
        }
    }

    /// Returns the live replicas of this data center, or all live replicas if it has none.
    fn near_replicas(&self, plan: &ReplicaPlan) -> Hosts {
        let datacenter = |host| plan.snapshot.member(host).map(|member| &member.datacenter);
        let mine = datacenter(self.cluster.me());
        let near: Hosts = plan.alive.iter().copied().filter(|it| datacenter(*it) == mine).collect();
        if near.is_empty() { plan.alive.clone() } else { near }
    }

    fn patience(&self) -> Duration {
        self.timeouts.write / PATIENCE_PART
    }
}

fn is_quorum(level: Consistency) -> bool {
    use Consistency::{All, EachQuorum, LocalQuorum, Quorum};
    matches!(level, Quorum | LocalQuorum | EachQuorum | All)
}

/// Returns a level that asks all `near` live replicas, if there is one.
fn level_of_all(plan: &ReplicaPlan, near: usize) -> Option<Consistency> {
    match near {
        2 => Some(Consistency::Two),
        3 => Some(Consistency::Three),
        _ => (near == plan.targets.replicas.len()).then_some(Consistency::All),
    }
}
