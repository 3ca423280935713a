//! Forwards a write that this node cannot stamp to a node that can. Both sides are here.
//!
//! Invariant: a write is forwarded over at most one hop. It goes to a second target only if the
//! first one refused it or was never sent it, so it is stamped at most once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::version::{Change, Origin, SiblingLimits, Siblings, Write, WriteWarnings};
use ring::HostId;
use schema::{PartitionWrite, ReplicaMutation, RowChange, RowKey, Table};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use types::Consistency;

use super::{WriteOrigin, WriteRequest, wait_for_write};
use crate::coord::Coordinator;
use crate::coord::ack_count::AckCount;
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::{PlacementError, WriteError};
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::read::gather::Hosts;
use crate::coord::write::{RowState, WriteResult, WrittenRow};
use crate::faults::plant;
use crate::peer::{
    Body, CallError, ForwardedChange, ForwardedWrite, PeerAnswer, PeerRequest, Refusal,
    VersionedChange, decode, encode, legacy,
};

/// The receiver shortens its timeout by 1/20, so that the sender still learns how many replicas
/// acknowledged a write that timed out.
const ANSWER_EARLY_DIVISOR: u32 = 20;

/// The internode encoding of a [`WrittenRow`].
#[derive(Serialize, Deserialize)]
pub(in crate::coord) struct ForwardedRow {
    pub(in crate::coord) row: Bytes,
    pub(in crate::coord) replaced: usize,
    pub(in crate::coord) has_equal_sibling: bool,
    pub(in crate::coord) is_crowded: bool,
}

impl Coordinator {
    /// Coordinates a write to one CQL partition that another node has forwarded, and returns the
    /// encoded result. This node must be a replica of the rows, or their first stand-in.
    ///
    /// # Errors
    /// [`Refusal`] if nothing was written, so that the sender may try another replica.
    pub async fn write_forwarded(
        &self,
        changes: Vec<(Arc<Table>, RowKey, ForwardedChange)>,
        is_divisible: bool,
        level: Consistency,
        wait: Duration,
        limits: SiblingLimits,
    ) -> Result<Bytes, Refusal> {
        let write = read_forwarded(changes, is_divisible, level, limits).ok_or(Refusal::Damaged)?;
        let deadline = self.clock.now() + wait - wait / ANSWER_EARLY_DIVISOR;
        let outcome = match self.plan_write(&write) {
            Ok(plan) if !plan.may_stamp(self.cluster.me()) => {
                return Err(Refusal::NotReplica { epoch: plan.snapshot.epoch() });
            }
            // The time in the socket is an estimate, so the sender may still be waiting.
            Ok(_) if wait.is_zero() => return Err(Refusal::NotReady),
            Ok(plan) => {
                let request = |done| WriteRequest::new(write, WriteOrigin::Peer, deadline, done);
                let attempt = |done| self.attempt_with(Arc::clone(&plan), request(done));
                match wait_for_write(attempt).await {
                    Err(WriteError::NotReady | WriteError::KeyReplicaDown { .. }) => {
                        // `NotReplica` makes the sender fetch the newer metadata.
                        return Err(match self.check_local_epoch(plan.plan_epoch()) {
                            Ok(()) => Refusal::NotReady,
                            Err(_) => Refusal::NotReplica { epoch: self.cluster.epoch() },
                        });
                    }
                    outcome => outcome,
                }
            }
            Err(PlacementError::Outdated) => {
                return Err(Refusal::TableEnded { epoch: self.cluster.epoch() });
            }
            Err(unavailable) => Err(unavailable.into()),
        };
        let outcome = outcome.map(|done| {
            let written: Vec<ForwardedRow> =
                done.written.into_iter().map(ForwardedRow::from).collect();
            (written, done.ack_count, done.warnings)
        });
        Ok(encode(&outcome))
    }

    /// Returns the live replicas that may stamp, best first.
    pub(super) fn stampers(&self, plan: &ReplicaPlan) -> Hosts {
        let mut hosts = self.nearest(plan);
        hosts.retain(|host| plan.is_stamping_replica(*host));
        hosts.sort_by_key(|host| {
            (self.changes_level(plan, *host), self.cluster.has_sick_disk(*host))
        });
        hosts
    }

    /// Whether this node's disk is sick, and a replica with a healthy one can stamp instead.
    pub(super) fn has_healthier_stamper(&self, plan: &ReplicaPlan) -> bool {
        self.cluster.has_sick_disk(self.cluster.me())
            && self.stampers(plan).first().is_some_and(|best| !self.cluster.has_sick_disk(*best))
    }

    /// Whether the level is local, and `host` would meet it in another data center.
    fn changes_level(&self, plan: &ReplicaPlan, host: HostId) -> bool {
        let datacenter = |host| plan.snapshot.member(host).map(|member| &member.datacenter);
        plan.tally().level().is_local() && datacenter(host) != datacenter(self.cluster.me())
    }

    /// Forwards a write to another live replica, or to the first stand-in if all replicas are down.
    ///
    /// Returns `None` if this node has fetched newer metadata and the write needs a new replica
    /// plan. If every target refuses, the error is `refusal`, [`WriteError::NotReady`] or
    /// [`WriteError::NoSpace`].
    pub(in crate::coord) async fn forward(
        &self,
        plan: &ReplicaPlan,
        write: &PartitionWrite,
        mut refusal: WriteError,
        deadline: Instant,
    ) -> Option<Result<WriteResult, WriteError>> {
        let mut forwarded = to_forwarded(write);
        plant!(self.faults, EraseUnset, forwarded = to_forwarded(&without_upserts(write)));
        let stand_in = plan.first_stand_in();
        let (request, body) = self.forward_request(&forwarded, write.level, stand_in.is_some());
        // The write may be large, and the body is a copy.
        drop(forwarded);
        if body.len() > self.size_max(plan, write) {
            return Some(Err(WriteError::TooLarge));
        }
        let stampers = self.stampers(plan).into_iter();
        let key_replica = write.idempotency_key().map(|key| self.host_of_key(plan, key.store).ok());
        let targets =
            stampers.chain(stand_in).filter(|to| key_replica.is_none_or(|host| host == Some(*to)));
        // A write at a local level stays in its data center, even if a disk there is sick.
        let mut stays_near =
            refusal == WriteError::NoSpace || self.cluster.has_sick_disk(self.cluster.me());
        for to in targets.filter(|host| *host != self.cluster.me()) {
            if stays_near && key_replica.is_none() && self.changes_level(plan, to) {
                break;
            }
            let body = Body::from_iter([body.clone()]);
            let reply = match self.call(plan, to, request.clone(), body, deadline).await {
                Ok(reply) => reply,
                Err(CallError::NotSent { why, .. }) => {
                    tracing::debug!(%to, %why, "could not forward a write to a replica");
                    continue;
                }
                Err(CallError::Lost) => {
                    plant!(self.faults, StampAgain, continue);
                    // The target may have stamped the write, so no other one may.
                    return Some(Err(WriteError::timeout(plan.tally())));
                }
            };
            match &reply.answer {
                PeerAnswer::Written => match read_outcome(&reply.body, plan) {
                    Err(WriteError::NoSpace) => {
                        plant!(self.faults, StopAtFullDisk, return Some(Err(WriteError::NoSpace)));
                        refusal = WriteError::NoSpace;
                        stays_near = true;
                    }
                    outcome => return Some(outcome),
                },
                PeerAnswer::Refused(refused) => {
                    tracing::debug!(%to, %refused, "a replica refused a forwarded write");
                    if let Some(newer) =
                        ReplicaError::of(&reply, plan.snapshot.epoch()).newer_epoch()
                        && self.catch_up(newer, deadline).await
                    {
                        return None;
                    }
                    if *refused == Refusal::NotReady {
                        refusal = WriteError::NotReady;
                    }
                }
                _ => return Some(Err(WriteError::timeout(plan.tally()))),
            }
        }
        Some(Err(refusal))
    }

    /// Returns the request that forwards a write, and its body.
    fn forward_request(
        &self,
        write: &ForwardedWrite,
        level: Consistency,
        as_stand_in: bool,
    ) -> (PeerRequest, Bytes) {
        if !self.cluster.is_upgraded()
            && let Some(body) = legacy::encode_write(write)
        {
            return (PeerRequest::LegacyWrite { level, as_stand_in }, body);
        }
        (PeerRequest::Write { level, as_stand_in }, encode(write))
    }
}

impl From<WrittenRow> for ForwardedRow {
    fn from(written: WrittenRow) -> Self {
        let WrittenRow { row, replaced, has_equal_sibling, is_crowded } = written;
        Self { row: row.encode(), replaced, has_equal_sibling, is_crowded }
    }
}

impl ForwardedRow {
    fn read(self) -> Option<WrittenRow> {
        let Self { row, replaced, has_equal_sibling, is_crowded } = self;
        Siblings::decode_vector(&row).ok()?;
        Some(WrittenRow { row: RowState::Stored(row), replaced, has_equal_sibling, is_crowded })
    }
}

/// Fault injection: makes a write store null for its unset values.
fn without_upserts(write: &PartitionWrite) -> PartitionWrite {
    let mut rewritten = write.clone();
    for write in rewritten.versioned_mut() {
        if let Change::Upsert { changes, marker } = &write.change {
            write.change = Change::insert_of(changes, *marker);
        }
    }
    rewritten
}

/// Converts a write to the form in which it travels.
pub(in crate::coord) fn to_forwarded(write: &PartitionWrite) -> ForwardedWrite {
    let changes = write.changes.iter().map(|row| {
        let change = match &row.change {
            ReplicaMutation::Versioned { write, .. } => {
                let origin = row.change.cell_write().and_then(|cells| cells.origin);
                ForwardedChange::Versioned(VersionedChange {
                    context: write.context.clone(),
                    spared: write.spared.clone(),
                    change: write.change.clone(),
                    origin: origin.map(|origin| (origin, origin.clock)),
                    now: write.now,
                    write_time: write.write_time,
                    reads_first: row.reads_first,
                    guard: write.guard.clone(),
                    is_strict: write.is_strict,
                })
            }
            ReplicaMutation::Cells { operand, .. } => ForwardedChange::Cells(operand.clone()),
        };
        (row.change.key().clone(), change)
    });
    ForwardedWrite { changes: changes.collect(), is_divisible: write.is_divisible }
}

/// Converts a forwarded write back. Returns `None` if it is empty, or spans several tokens or
/// keyspaces.
pub(in crate::coord) fn read_forwarded(
    changes: Vec<(Arc<Table>, RowKey, ForwardedChange)>,
    is_divisible: bool,
    level: Consistency,
    limits: SiblingLimits,
) -> Option<PartitionWrite> {
    let (first_table, first_key, _) = changes.first()?;
    let token = first_key.token();
    let is_one_partition = changes
        .iter()
        .all(|(table, key, _)| table.keyspace == first_table.keyspace && key.token() == token);
    if !is_one_partition {
        return None;
    }
    let changes = changes.into_iter().map(|(table, key, change)| match change {
        ForwardedChange::Versioned(change) => read_versioned(table, key, change, limits),
        ForwardedChange::Cells(operand) => RowChange::cells(table, key, operand),
    });
    Some(PartitionWrite { token, changes: changes.collect(), level, is_divisible })
}

fn read_versioned(
    table: Arc<Table>,
    key: RowKey,
    versioned: VersionedChange,
    limits: SiblingLimits,
) -> RowChange {
    let VersionedChange {
        context,
        spared,
        mut change,
        origin,
        now,
        write_time,
        reads_first,
        guard,
        is_strict,
    } = versioned;
    if let Some(cells) = change.as_cells_mut() {
        cells.origin = origin.map(|(origin, clock)| Origin { clock, ..origin });
    }
    let write = Write { context, spared, change, now, write_time, limits, guard, is_strict };
    RowChange::versioned(table, key, write, reads_first)
}

fn read_outcome(body: &[u8], plan: &ReplicaPlan) -> Result<WriteResult, WriteError> {
    let tally = plan.tally();
    // After an unreadable response the write may have been applied, which a timeout expresses.
    let outcome: Result<(Vec<ForwardedRow>, AckCount, WriteWarnings), WriteError> =
        decode(body).map_err(|_| WriteError::timeout(tally))?;
    let (written, ack_count, warnings) = outcome?;
    let written = written.into_iter().map(ForwardedRow::read).collect::<Option<Vec<_>>>();
    let written = written.ok_or_else(|| WriteError::timeout(tally))?;
    Ok(WriteResult { written, ack_count, stand_ins: plan.stand_in_names(ack_count), warnings })
}
