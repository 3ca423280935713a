//! The reads that precede a write to a merge table, and a DELETE without a context.
//!
//! A write replaces the versions that these reads find. At a quorum level the read has the write's
//! level, so it finds every write that was acknowledged at such a level.
//!
//! Drivers default to `LOCAL_ONE`, and a DELETE right after an INSERT has to work there. At the
//! lower levels the read therefore asks all live replicas of this data center. It continues without
//! those that fail or are slow, which can only leave a replaced value behind as a concurrent one. The
//! client is then warned.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use repair::version::{Doubt, Doubts, Replaceable, Siblings};
use ring::HostId;
use schema::RowRead;
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::read::drive::ReadPurpose;
use crate::coord::read::gather::Hosts;
use crate::coord::read::repairs_first;
use crate::coord::{CoordCounters, Coordinator};
use crate::faults::Fault;

/// A read below the quorum levels waits for one part in this many of `timeouts.write`.
const PATIENCE_DIVISOR: u32 = 10;

/// What the reads before a write have found of one row.
#[derive(Debug, Default)]
pub(in crate::coord) struct FirstRead {
    pub(in crate::coord) row: Siblings,
    pub(in crate::coord) replaceable: Replaceable,
    pub(in crate::coord) doubts: Doubts,
}

impl From<Siblings> for FirstRead {
    fn from(row: Siblings) -> Self {
        Self { row, ..Self::default() }
    }
}

impl Coordinator {
    /// Reads a row before it is written at the level of `read`.
    pub(in crate::coord) async fn read_first(
        &self,
        read: &RowRead,
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<FirstRead, ReadError> {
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
                found => return Ok(found?.row.into_siblings().unwrap_or_default().into()),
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

    /// Decides which contested cells a write may replace: those that a quorum has before the last
    /// read of the row. A quorum read brings them there by its read repair.
    ///
    /// A write whose level needs no strict quorum continues without one, and gets a doubt.
    pub(in crate::coord) async fn read_contested(
        &self,
        (mut read, purpose): (RowRead, ReadPurpose),
        mut found: FirstRead,
        deadline: Instant,
    ) -> Result<FirstRead, ReadError> {
        found.replaceable = Replaceable::All;
        if self.faults.on(Fault::ReplaceUnconfirmed) {
            return Ok(found);
        }
        self.note(|| "Another client has just written these cells: reading again".to_owned());
        CoordCounters::count(&self.counters.contested_rows);
        let is_strict =
            is_quorum(read.level) && self.plan_read(&read)?.targets.stand_ins.is_empty();
        let until = if is_strict { deadline } else { self.halfway_to(deadline) };
        if !is_quorum(read.level) {
            read.level = Consistency::LocalQuorum;
        }
        read.at_least = (!is_strict).then(|| found.row.vector().clone());
        let reads = async {
            let repaired = self.read_row_by(&read, until).await?;
            if repaired.ack_count.stand_ins > 0 {
                found.doubts.insert(Doubt::Unconfirmed);
            }
            let vector = repaired.row.into_siblings().unwrap_or_default().vector().clone();
            let read = RowRead { at_least: None, ..read };
            Ok((vector, self.read_first(&read, purpose, until).await?))
        };
        match reads.await {
            Ok((vector, again)) => {
                found.row.merge(&again.row);
                found.doubts.insert(again.doubts);
                found.replaceable = Replaceable::Covered(vector);
            }
            Err(error) if is_strict => return Err(error),
            Err(_) => found.doubts.insert(Doubt::Unconfirmed),
        }
        Ok(found)
    }

    /// Merges the copies of the nearby replicas and of the stand-ins that respond in time.
    async fn read_live_copies(
        &self,
        plan: &ReplicaPlan,
        read: &RowRead,
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<FirstRead, ReadError> {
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
        let (count, mut failed) = (asked.len() + usize::from(is_stamped_here), 0);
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
                        Err(_) => {
                            failed += 1;
                            continue;
                        }
                    };
                    let merged = merged.get_or_insert_default();
                    row.and_then(schema::RowCopy::into_siblings)
                        .inspect(|row| _ = merged.merge(row));
                }
                Ok(None) | Err(_) => break,
            }
        }
        let mut found = FirstRead::from(merged.ok_or_else(|| ReadError::timeout(plan.tally()))?);
        // A minority that refuses, as a recovering replica does for hours, counts as down.
        if !asked.is_empty() || 2 * failed > count {
            found.doubts.insert(Doubt::IncompleteRead);
        }
        Ok(found)
    }

    /// Returns the live replicas of this data center, or all live replicas if it has none.
    pub(super) fn near_replicas(&self, plan: &ReplicaPlan) -> Hosts {
        let datacenter = |host| plan.snapshot.member(host).map(|member| &member.datacenter);
        let mine = datacenter(self.cluster.me());
        let near: Hosts = plan.alive.iter().copied().filter(|it| datacenter(*it) == mine).collect();
        if near.is_empty() { plan.alive.clone() } else { near }
    }

    pub(super) fn patience(&self) -> Duration {
        self.timeouts.write / PATIENCE_DIVISOR
    }
}

pub(super) fn is_quorum(level: Consistency) -> bool {
    use Consistency::{All, EachQuorum, LocalQuorum, Quorum};
    matches!(level, Quorum | LocalQuorum | EachQuorum | All)
}
