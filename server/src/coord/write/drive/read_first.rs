//! The reads that precede a write to a merge table, and a DELETE or an UPDATE without a context.
//!
//! A write replaces the versions that these reads find. At a quorum level the read has the write's
//! level, so it finds every write that was acknowledged at such a level.
//!
//! Drivers default to `LOCAL_ONE`, and a DELETE right after an INSERT has to work there. At the
//! lower levels the read therefore asks all live replicas of this data center. It continues without
//! those that fail or are slow, which can only leave a replaced value behind as a concurrent one.
//! The client is then warned. Stand-ins take no part in the read before a DELETE.
//!
//! Each replica gets one request for all rows, with the version vectors of the local copies. It
//! sends only the rows that have other writes. Nothing is repaired, because the write sends the
//! merged rows to all replicas.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use repair::version::{Replaceable, Siblings, Skipped, Write, WriteWarning, WriteWarnings};
use ring::HostId;
use schema::RowRead;
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use crate::coord::Coordinator;
use crate::coord::drive::allowance::Reading;
use crate::coord::drive::attempt::{AttemptError, ReplicaEvent, ReplicaWait};
use crate::coord::drive::faults::tally_of_old_list;
use crate::coord::drive::future_set::SmallFutureSet;
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::placement::latency::Kind;
use crate::coord::read::gather::{Hosts, ReplicaSelector};
use crate::coord::read::repairs_first;
use crate::faults::plant;
use crate::row_list::RowList;

/// A read below the quorum levels waits for one part in this many of `timeouts.write`.
const PATIENCE_DIVISOR: u32 = 10;

/// Replicas with sick disks get one part in this many of that time, once all others have responded.
/// Most of them still serve reads, so not waiting at all would cause needless warnings.
const SICK_PATIENCE_DIVISOR: u32 = 10;

/// The usual size of a key and its vector in a request.
const ENTRY_BYTES: usize = 128;

/// Why rows are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::coord) enum ReadPurpose {
    /// Before this node stamps a write. The stamp reads the local row of a merge table itself.
    Stamp,
    /// The same with the local row, for a logged batch or a contested write.
    StampAhead,
    /// Before this node stamps an UPDATE of a siblings table without a context. The result is
    /// merged into the local row, and the write replaces none of it.
    Base,
}

/// What the reads before a write have found of one row.
#[derive(Debug, Default)]
pub(in crate::coord) struct FirstRead {
    pub(in crate::coord) row: Siblings,
    pub(in crate::coord) replaceable: Replaceable,
    pub(in crate::coord) warnings: WriteWarnings,
    /// Whether too few replicas have responded to tell that the row exists: fewer than half of
    /// those that were asked.
    pub(in crate::coord) has_failed: bool,
    /// The local row, if `row` leaves it to the stamp and it is small.
    pub(in crate::coord) local: Option<Bytes>,
}

/// One round of requests for rows of one table and CQL partition.
struct Round<'a> {
    coordinator: &'a Coordinator,
    plan: &'a ReplicaPlan,
    reads: &'a [RowRead],
    /// Whether the stamp's rows count as the response of this node.
    is_stamped_here: bool,
    deadline: Instant,
}

impl FirstRead {
    pub(super) fn memory(&self) -> usize {
        self.row.memory() + self.local.as_ref().map_or(0, Bytes::len)
    }

    /// Whether `write` would replace a contested cell. The stamp would find that out too, but only
    /// after a commit. A contested local row is merged into the result.
    pub(super) fn find_contested(&mut self, write: &Write) -> bool {
        let has_origin = write.change.as_cells().is_some_and(|cells| cells.origin.is_some());
        if let Some(local) = self.local.as_ref().filter(|_| has_origin)
            && Skipped::for_stamp(local, write).is_ok_and(|(part, _)| write.is_contested_in(&part))
            && let Ok(local) = Siblings::decode(local)
        {
            self.row.merge(&local);
        }
        write.is_contested_in(&self.row)
    }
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
        if self.reads_like_client(read, purpose) {
            let plan = self.plan_read(read)?;
            let has_stand_ins = !plan.targets.stand_ins.is_empty();
            match Box::pin(self.read_with_retries(plan, read, deadline, None)).await {
                // A sloppy quorum must not depend on the replicas that are down.
                Err(ReadError::Unavailable { .. }) if has_stand_ins => {}
                found => return Ok(found?.row.into_siblings().unwrap_or_default().into()),
            }
        }
        let mut allowance = self.allowance(read.table.id, Reading::Row, deadline).await?;
        loop {
            let reads = std::slice::from_ref(read);
            match allowance.coordinator().read_newer(reads, purpose, deadline).await {
                Err(ReadError::OverLimit { bytes }) => allowance.raise(bytes).await?,
                outcome => return Ok(outcome?.swap_remove(0)),
            }
        }
    }

    /// Like [`Self::read_first`], for rows of one table and CQL partition in key order. Returns no
    /// rows if each needs a read of its own, for example because they are large.
    pub(super) async fn read_first_together(
        &self,
        reads: &[RowRead],
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<Vec<FirstRead>, ReadError> {
        if let [only] = reads {
            return Ok(vec![self.read_first(only, purpose, deadline).await?]);
        }
        if self.reads_like_client(&reads[0], purpose) {
            return Ok(Vec::new());
        }
        match self.read_newer(reads, purpose, deadline).await {
            Err(ReadError::OverLimit { .. }) => Ok(Vec::new()),
            outcome => outcome,
        }
    }

    /// Decides which contested cells a write may replace: those that a quorum has before the last
    /// read of the row. A quorum read brings them there by its read repair.
    ///
    /// A write whose level needs no strict quorum continues without one, and gets a warning.
    pub(in crate::coord) async fn read_contested(
        &self,
        (mut read, purpose): (RowRead, ReadPurpose),
        mut found: FirstRead,
        deadline: Instant,
    ) -> Result<FirstRead, ReadError> {
        found.replaceable = Replaceable::All;
        plant!(self.faults, ReplaceUnconfirmed, return Ok(found));
        self.note(|| "Another client has just written these cells: reading again".to_owned());
        self.counters.contested_rows.increment();
        let is_strict = is_quorum(read.level) && !self.plan_read(&read)?.relies_on_stand_ins();
        // A write that continues after a failed read needs time for that.
        let until = if is_strict { deadline } else { self.halfway_to(deadline) };
        if !is_quorum(read.level) {
            read.level = Consistency::LocalQuorum;
        }
        read.at_least = (!is_strict).then(|| found.row.vector().clone());
        let reads = async {
            let repaired = self.read_row_by(&read, until).await?;
            if repaired.ack_count.stand_ins > 0 {
                found.warnings.insert(WriteWarning::Unconfirmed);
            }
            let vector = repaired.row.into_siblings().unwrap_or_default().vector().clone();
            let read = RowRead { at_least: None, ..read };
            Ok((vector, self.read_first(&read, purpose, until).await?))
        };
        match reads.await {
            Ok((vector, again)) => {
                found.row.merge(&again.row);
                found.warnings.insert(again.warnings);
                found.replaceable = Replaceable::Covered(vector);
            }
            Err(error) if is_strict => return Err(error),
            Err(_) => found.warnings.insert(WriteWarning::Unconfirmed),
        }
        Ok(found)
    }

    /// Whether the read before an UPDATE has only missed its level, such as ALL, because a minority
    /// of the live replicas was slow. The UPDATE then keeps its guard.
    pub(in crate::coord) fn has_reached_half(&self, read: &RowRead, error: &ReadError) -> bool {
        let ReadError::Timeout { received, .. } = *error else { return false };
        self.plan_read(read).is_ok_and(|plan| 2 * received as usize >= plan.alive.len().max(1))
    }

    /// Whether a DELETE in a siblings table takes the context that a SELECT at its level would
    /// return.
    fn reads_like_client(&self, read: &RowRead, purpose: ReadPurpose) -> bool {
        let mut is_monotonic = repairs_first(read.level);
        plant!(self.faults, DeleteAsksOne, is_monotonic = true);
        purpose != ReadPurpose::Base && !read.table.conflict.is_merge() && is_monotonic
    }

    /// Reads in one round, unless the metadata changes.
    async fn read_newer(
        &self,
        reads: &[RowRead],
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<Vec<FirstRead>, ReadError> {
        self.with_restarts(deadline, || self.read_round(reads, purpose, deadline)).await
    }

    async fn read_round(
        &self,
        reads: &[RowRead],
        purpose: ReadPurpose,
        deadline: Instant,
    ) -> Result<Vec<FirstRead>, AttemptError> {
        let plan = self.plan_read(&reads[0])?;
        let (leaves_local_row, asks_quorum) = match purpose {
            ReadPurpose::Stamp => (reads[0].table.conflict.is_merge(), is_quorum(reads[0].level)),
            ReadPurpose::StampAhead => (false, is_quorum(reads[0].level)),
            ReadPurpose::Base => (true, repairs_first(reads[0].level)),
        };
        // A stand-in reads its own row now, because hinted handoff may remove it before the stamp.
        let is_stamped_here = leaves_local_row && plan.is_stamping_replica(self.cluster.me());
        let round = Round { coordinator: self, plan: &plan, reads, is_stamped_here, deadline };
        let (mut found, known) = round.read_local()?;
        if asks_quorum && !plan.relies_on_stand_ins() {
            round.ask_quorum(&known, &mut found).await?;
        } else if asks_quorum && !reads[0].level.is_local() {
            round.ask_live_copies(&plan.alive, &known, &mut found).await?;
        } else {
            round.ask_live_copies(&self.near_replicas(&plan), &known, &mut found).await?;
        }
        Ok(found)
    }

    /// Returns the live replicas of this data center, or all live replicas if it has none.
    pub(super) fn near_replicas(&self, plan: &ReplicaPlan) -> Hosts {
        let datacenter = |host| plan.snapshot.member(host).map(|member| &member.datacenter);
        let mine = datacenter(self.cluster.me());
        let near: Hosts =
            plan.alive.iter().copied().filter(|host| datacenter(*host) == mine).collect();
        if near.is_empty() { plan.alive.clone() } else { near }
    }

    pub(super) fn patience(&self) -> Duration {
        self.timeouts.write / PATIENCE_DIVISOR
    }
}

impl Round<'_> {
    /// Returns what the local replica has, and the body of the requests. A row that is unreadable
    /// or on a slow disk has no vector there, so every replica sends it.
    fn read_local(&self) -> Result<(Vec<FirstRead>, Bytes), ReadError> {
        let Self { coordinator, plan, reads, .. } = *self;
        let may_have = plan.alive.contains(&coordinator.cluster.me())
            && !coordinator.replica.lacks_all(reads.iter().map(|read| read.key.as_ref()));
        let mut known = RowList::with_capacity(reads.len() * ENTRY_BYTES);
        let mut all: Vec<_> = reads.iter().map(|_| FirstRead::default()).collect();
        let mut bytes = 0;
        for (RowRead { key, .. }, found) in reads.iter().zip(&mut all) {
            let read = || {
                coordinator
                    .replica
                    .read_now(|reader| reader.row_and_vector(key.as_bytes()))?
                    .ok()?
            };
            let Some((row, vector)) = may_have.then(read).flatten() else {
                known.push(key.as_bytes(), &[]);
                continue;
            };
            bytes += row.len();
            // Rows that are left to the stamp need not be in memory together.
            let held_bytes = if self.is_stamped_here { row.len() } else { bytes };
            if held_bytes > coordinator.bytes_max() {
                return Err(ReadError::OverLimit { bytes });
            }
            let vector = if self.is_stamped_here {
                found.local = (bytes <= coordinator.memory().large_bytes).then_some(row);
                &vector
            } else {
                found.row = Siblings::decode(&row).unwrap_or_default();
                found.row.vector()
            };
            // Leaving out a long vector bounds the request. The replicas then send the row.
            let vector = if vector.is_long() { Vec::new() } else { vector.encode() };
            known.push(key.as_bytes(), &vector);
        }
        Ok((all, known.into_body()))
    }

    /// Merges the rows of as many replicas as the level requires.
    async fn ask_quorum(&self, known: &Bytes, found: &mut [FirstRead]) -> Result<(), AttemptError> {
        let Self { coordinator, plan, reads, deadline, .. } = *self;
        let nearest = coordinator.nearest(plan);
        let retry = coordinator.retry_of(plan, &reads[0].table);
        let kind = if reads.len() == 1 { Kind::Row } else { Kind::Range };
        let mut wait = ReplicaWait::new(coordinator.speculation(retry, &nearest, kind, deadline));
        let mut tally = plan.tally().clone();
        plant!(coordinator.faults, AskOldList, tally = tally_of_old_list(plan));
        let (mut selector, mut next) = ReplicaSelector::begin(&nearest, tally);
        let mut asked = SmallFutureSet::new();
        loop {
            for host in std::mem::take(&mut next) {
                if self.is_stamped_here && host == coordinator.cluster.me() {
                    selector.on_answer(host);
                } else {
                    asked.push(self.ask(host, known, false));
                }
            }
            if selector.is_met() {
                return Ok(());
            }
            match wait.next(&mut asked).await {
                ReplicaEvent::Response(host, rows) => {
                    selector.on_answer(host);
                    merge_rows(found, rows);
                }
                ReplicaEvent::Failed(host) => next = selector.on_failed(host),
                ReplicaEvent::Slow => {
                    coordinator.note(|| "Replicas are slow: asking one more".to_owned());
                    next = selector.on_slow();
                    wait.speculation.note_asked(next.first().copied());
                }
                ReplicaEvent::Restart | ReplicaEvent::Deadline => {
                    return Err(wait.fail(selector.timeout()));
                }
            }
        }
    }

    /// Merges the rows of those of `replicas` and of the stand-ins that respond in time.
    async fn ask_live_copies(
        &self,
        replicas: &[HostId],
        known: &Bytes,
        found: &mut [FirstRead],
    ) -> Result<(), ReadError> {
        let Self { coordinator, plan, is_stamped_here, deadline, .. } = *self;
        let me = coordinator.cluster.me();
        let stand_ins = plan.stand_ins();
        let mut asked = SmallFutureSet::new();
        let mut answered = usize::from(is_stamped_here);
        let mut count = answered;
        let mut failed = 0;
        let is_sick = |host: &HostId| coordinator.cluster.has_sick_disk(*host);
        let mut awaited = Hosts::new();
        for host in replicas.iter().chain(&stand_ins) {
            if !is_stamped_here || *host != me {
                asked.push(self.ask(*host, known, stand_ins.contains(host)));
                awaited.push(*host);
                count += 1;
            }
        }
        let mut patient_until = deadline.min(coordinator.clock.now() + coordinator.patience());
        let mut awaits_local = !is_stamped_here && plan.alive.contains(&me);
        loop {
            // The write needs at least one copy, and the local one if there is one. The others are
            // optional.
            let until = if answered > 0 && !awaits_local { patient_until } else { deadline };
            let Ok(Some((host, rows))) = timeout_at(until, asked.next()).await else { break };
            awaits_local &= host != me;
            awaited.retain(|other| *other != host);
            if !awaited.is_empty() && awaited.iter().all(is_sick) && rows.is_ok() && !is_sick(&host)
            {
                let patience = coordinator.patience() / SICK_PATIENCE_DIVISOR;
                patient_until = patient_until.min(coordinator.clock.now() + patience);
            }
            match rows {
                Ok(rows) => {
                    answered += 1;
                    merge_rows(found, rows);
                }
                Err(ReplicaError::OverLimit { bytes }) => {
                    return Err(ReadError::OverLimit { bytes });
                }
                Err(_) => failed += 1,
            }
        }
        if answered == 0 {
            return Err(ReadError::timeout(plan.tally()));
        }
        // A minority that refuses, as a recovering replica does for hours, counts as down.
        if answered + failed < count || 2 * failed > count {
            for row in found {
                row.warnings.insert(WriteWarning::IncompleteRead);
                row.has_failed = 2 * answered < count;
            }
        }
        Ok(())
    }

    async fn ask(
        &self,
        host: HostId,
        known: &Bytes,
        as_stand_in: bool,
    ) -> (HostId, Result<Vec<(usize, Siblings)>, ReplicaError>) {
        let client = self.coordinator.client(self.plan, host, self.deadline);
        (host, client.newer_rows(self.reads, known.clone(), as_stand_in).await)
    }
}

fn merge_rows(found: &mut [FirstRead], rows: Vec<(usize, Siblings)>) {
    for (at, row) in rows {
        if found[at].row.is_unwritten() {
            found[at].row = row;
        } else {
            found[at].row.merge(&row);
        }
    }
}

pub(super) fn is_quorum(level: Consistency) -> bool {
    use Consistency::{All, EachQuorum, LocalQuorum, Quorum};
    matches!(level, Quorum | LocalQuorum | EachQuorum | All)
}
