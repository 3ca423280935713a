//! Forwards a write that this node cannot stamp to a node that can. Both sides are here.
//!
//! Invariant: a write is forwarded over at most one hop. It goes to a second target only if the
//! first one refused it or was never sent it, so it is stamped at most once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::version::{
    CausalContext, Change, Guard, Origin, SiblingLimits, Siblings, VersionVector, Write,
    WriteWarnings,
};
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
use crate::peer::{Body, CallError, PeerAnswer, PeerRequest, Refusal, RowList, encode};

/// The receiver shortens its timeout by 1/20, so that the sender still learns how many replicas
/// acknowledged a write that timed out.
const ANSWER_EARLY_DIVISOR: u32 = 20;

/// The byte before each change of a divisible write. No [`ForwardedChange`] begins with it.
const DIVISIBLE: u8 = 0x7F;

/// The internode encoding of one row's change. It is sent together with the row's key.
///
/// The [`Origin`] and its clock follow it in a merge table, and the spared dots in a siblings
/// table.
#[derive(Serialize, Deserialize)]
enum ForwardedChange {
    Versioned {
        context: VersionVector,
        change: Change,
        now: i64,
        write_time: i64,
        reads_first: bool,
    },
    Cells {
        operand: Bytes,
    },
    /// A guarded or strict write, which has no context. It needs
    /// [`Feature::Release018`](crate::cluster::Feature::Release018).
    Checked {
        change: Change,
        now: i64,
        write_time: i64,
        reads_first: bool,
        guard: Guard,
        is_strict: bool,
    },
}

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
        changes: Vec<(Arc<Table>, RowKey, Bytes)>,
        level: Consistency,
        wait: Duration,
        limits: SiblingLimits,
    ) -> Result<Bytes, Refusal> {
        let write = read_forwarded(changes, level, limits).ok_or(Refusal::Damaged)?;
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
        let mut body = forwarded_body(write);
        plant!(self.faults, EraseUnset, body = forwarded_body(&without_upserts(write)));
        if body.len() > self.size_max(plan, write) {
            return Some(Err(WriteError::TooLarge));
        }
        let stand_in = plan.first_stand_in();
        let as_stand_in = stand_in.is_some();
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
            let request = PeerRequest::Write { level: write.level, as_stand_in };
            let body = Body::from_iter([body.clone()]);
            let reply = match self.call(plan, to, request, body, deadline).await {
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

/// Encodes a write as a list of keys and their changes.
pub(in crate::coord) fn forwarded_body(write: &PartitionWrite) -> Bytes {
    let mut rows = RowList::default();
    for change in &write.changes {
        let forwarded = match &change.change {
            ReplicaMutation::Versioned { write, .. }
                if write.is_strict || write.guard != Guard::Off =>
            {
                ForwardedChange::Checked {
                    change: write.change.clone(),
                    now: write.now,
                    write_time: write.write_time,
                    reads_first: change.reads_first,
                    guard: write.guard.clone(),
                    is_strict: write.is_strict,
                }
            }
            ReplicaMutation::Versioned { write, .. } => ForwardedChange::Versioned {
                context: write.context.clone(),
                change: write.change.clone(),
                now: write.now,
                write_time: write.write_time,
                reads_first: change.reads_first,
            },
            ReplicaMutation::Cells { operand, .. } => {
                ForwardedChange::Cells { operand: operand.clone() }
            }
        };
        let origin = change.change.cell_write().and_then(|cells| cells.origin);
        let forwarded = match (origin, &change.change) {
            (Some(origin), _) => postcard::to_stdvec(&(forwarded, origin, origin.clock)),
            (None, ReplicaMutation::Versioned { write, .. }) if !write.spared.is_empty() => {
                postcard::to_stdvec(&(
                    forwarded,
                    CausalContext::encode(&write.context, &write.spared),
                ))
            }
            _ => postcard::to_stdvec(&forwarded),
        };
        let mut forwarded = forwarded.expect("serializing a write cannot fail");
        if write.is_divisible {
            forwarded.insert(0, DIVISIBLE);
        }
        rows.push(change.change.key(), &forwarded);
    }
    rows.into_body()
}

/// Decodes a forwarded write. Returns `None` if it is malformed or spans several tokens or
/// keyspaces.
pub(in crate::coord) fn read_forwarded(
    changes: Vec<(Arc<Table>, RowKey, Bytes)>,
    level: Consistency,
    limits: SiblingLimits,
) -> Option<PartitionWrite> {
    let (first_table, first_key, first_body) = changes.first()?;
    let is_divisible = first_body.starts_with(&[DIVISIBLE]);
    let keyspace = first_table.keyspace.clone();
    let token = first_key.token();
    let read = |(table, key, body): (Arc<Table>, RowKey, Bytes)| {
        if table.keyspace != keyspace || key.token() != token {
            return None;
        }
        let body = body.strip_prefix(&[DIVISIBLE]).unwrap_or(&body);
        let (forwarded, rest) = postcard::take_from_bytes(body).ok()?;
        let (mut write, reads_first) = match forwarded {
            ForwardedChange::Versioned { context, change, now, write_time, reads_first } => {
                (Write { context, now, limits, ..Write::blind(change, write_time) }, reads_first)
            }
            ForwardedChange::Checked { change, now, write_time, reads_first, guard, is_strict } => {
                let blind = Write::blind(change, write_time);
                (Write { now, limits, guard, is_strict, ..blind }, reads_first)
            }
            ForwardedChange::Cells { operand } => {
                return Some(RowChange::cells(table, key, operand));
            }
        };
        match &mut write.change {
            _ if rest.is_empty() => {}
            Change::Cells(cells) => {
                let (origin, rest) = postcard::take_from_bytes(rest).ok()?;
                cells.origin = Some(Origin { clock: appended(rest)?, ..origin });
            }
            _ => write.spared = CausalContext::decode(appended(rest)?).ok()?.spared,
        }
        Some(RowChange::versioned(table, key, write, reads_first))
    };
    let changes = changes.into_iter().map(read).collect::<Option<Vec<_>>>()?;
    Some(PartitionWrite { token, changes, level, is_divisible })
}

/// Decodes the last part of a message, which may be absent.
fn appended<'a, T: Deserialize<'a> + Default>(rest: &'a [u8]) -> Option<T> {
    if rest.is_empty() { Some(T::default()) } else { postcard::from_bytes(rest).ok() }
}

fn read_outcome(body: &[u8], plan: &ReplicaPlan) -> Result<WriteResult, WriteError> {
    let tally = plan.tally();
    // After an unreadable response the write may have been applied, which a timeout expresses.
    let (outcome, rest): (Result<(Vec<ForwardedRow>, AckCount), WriteError>, _) =
        postcard::take_from_bytes(body).map_err(|_| WriteError::timeout(tally))?;
    let (written, ack_count) = outcome?;
    let written = written.into_iter().map(ForwardedRow::read).collect::<Option<Vec<_>>>();
    let written = written.ok_or_else(|| WriteError::timeout(tally))?;
    let warnings: WriteWarnings = appended(rest).ok_or_else(|| WriteError::timeout(tally))?;
    Ok(WriteResult { written, ack_count, stand_ins: plan.stand_in_names(ack_count), warnings })
}
