//! The read driver for one row: executes the requests and read repairs of a [`ReadOp`].
//!
//! Invariant: a read has one deadline, even if it began in `local_read` or restarts under newer
//! metadata.

pub(in crate::coord) mod local_read;
pub(in crate::coord) mod speculation;

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::Either;
use ring::{HostId, Tally};
use schema::{RangeRead, ReadDigest, RowCopy, RowRead, Table};
use tokio::time::Instant;
use types::Consistency;

use self::local_read::DigestRequest;
use self::speculation::Speculation;
use super::gather::Hosts;
use crate::coord::Coordinator;
use crate::coord::drive::allowance::Reading;
use crate::coord::drive::attempt::{AttemptError, ReplicaEvent, ReplicaWait};
use crate::coord::drive::faults::{as_if_repaired, tally_of_old_list};
use crate::coord::drive::future_set::SmallFutureSet;
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::ReplicaPlan;
use crate::coord::placement::latency::Kind;
use crate::coord::read::{FoundRow, ReadOp, ReadStep, ReadSteps, ReadTargets};
use crate::durations::signed_micros;
use crate::faults::plant;

/// The local row and the digest request with which `local_read` began a read.
type FirstRound = (RowCopy, Arc<DigestRequest>);

/// Why a request is sent. A replica can have one of each kind outstanding.
enum RequestKind {
    Read,
    Repair,
}

/// The response to one request or read repair.
enum ReplicaResponse {
    Row(Option<RowCopy>),
    Digest(ReadDigest),
    Repaired,
}

impl Coordinator {
    /// Reads one row from as many replicas as the level requires, and merges their copies.
    ///
    /// A key that was never written yields an empty row.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_row(&self, read: RowRead) -> Result<FoundRow, ReadError> {
        let deadline = self.clock.now() + self.timeouts.read;
        self.read_row_by(&read, deadline).await
    }

    /// Continues a read whose local `row` was not confirmed in time by `request`. The row and the
    /// digest are reused, so a mismatch costs only the fetch of the other replica's row.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn continue_read(
        &self,
        read: RowRead,
        row: RowCopy,
        request: Arc<DigestRequest>,
    ) -> Result<FoundRow, ReadError> {
        let plan = Arc::clone(&request.plan);
        let deadline = request.timing.deadline;
        self.read_with_retries(plan, &read, deadline, Some((row, request))).await
    }

    pub(in crate::coord) async fn read_row_by(
        &self,
        read: &RowRead,
        deadline: Instant,
    ) -> Result<FoundRow, ReadError> {
        self.read_with_retries(self.plan_read(read)?, read, deadline, None).await
    }

    /// Reads, and starts over whenever a replica reports newer metadata.
    pub(in crate::coord) async fn read_with_retries(
        &self,
        plan: Arc<ReplicaPlan>,
        read: &RowRead,
        deadline: Instant,
        first_round: Option<FirstRound>,
    ) -> Result<FoundRow, ReadError> {
        // Only the first attempt uses these. A restart plans under the newer metadata.
        let mut first = Some((plan, first_round));
        let attempt = || {
            let first = first.take();
            async move {
                let (plan, mut first_round) = match first {
                    Some(first) => first,
                    None => (self.plan_read(read)?, None),
                };
                // The row's size is unknown. If it exceeds the allowance, the read reserves more
                // memory and repeats.
                let mut allowance = self.allowance(read.table.id, Reading::Row, deadline).await?;
                loop {
                    let limited = allowance.coordinator();
                    let first = first_round.take();
                    match limited.read_row_at(&plan, read, deadline, first).await {
                        Err(AttemptError { error: ReadError::OverLimit { bytes }, .. }) => {
                            allowance.raise(bytes).await?;
                        }
                        outcome => return outcome,
                    }
                }
            }
        };
        self.with_restarts(deadline, attempt).await
    }

    /// Returns the live replicas in request order, the read's speculative retry, and the wall time
    /// at which the read began.
    fn begin_read(
        &self,
        plan: &ReplicaPlan,
        read: &RowRead,
        deadline: Instant,
        sent: Option<&DigestRequest>,
    ) -> (Hosts, Speculation, i64) {
        let retry = self.retry_of(plan, &read.table);
        let mut replicas = self.nearest(plan);
        let Some(DigestRequest { timing, retry_delay, .. }) = sent else {
            let speculation = self.speculation(retry, &replicas, Kind::Row, deadline);
            return (replicas, speculation, self.clock.wall_us());
        };
        // `ReadOp` must begin with the two requests that the first round has made.
        replicas.sort_by_key(|host| (*host != self.cluster.me(), *host != timing.host));
        let speculation = self.speculation_since(timing.begun, retry, *retry_delay, deadline);
        let elapsed = self.clock.now().saturating_duration_since(timing.begun);
        let elapsed_us = signed_micros(elapsed);
        (replicas, speculation, self.clock.wall_us().saturating_sub(elapsed_us))
    }

    async fn read_row_at(
        &self,
        plan: &ReplicaPlan,
        read: &RowRead,
        deadline: Instant,
        first_round: Option<FirstRound>,
    ) -> Result<FoundRow, AttemptError> {
        let (mut local_row, mut sent) = first_round.unzip();
        let (nearest, speculation, begun_us) =
            self.begin_read(plan, read, deadline, sent.as_deref());
        let mut wait = ReplicaWait::new(speculation);
        let (mut op, mut steps) = ReadOp::ask(self.read_targets(plan, read, nearest));
        let mut asked = SmallFutureSet::new();
        let mut is_repairing = false;
        loop {
            plant!(self.faults, SkipSpareRow, {
                if is_repairing {
                    steps = as_if_repaired(&mut op, steps);
                }
            });
            if !is_repairing && op.is_repairing() {
                is_repairing = true;
                wait.speculation.on_repairs(self.clock.now());
            }
            // Background repairs follow the answer among the steps, so it is returned after the
            // loop.
            let mut outcome = None;
            for step in steps {
                if matches!(step, ReadStep::Repair { .. }) {
                    self.counters.repairs_awaited.increment();
                }
                match step {
                    ReadStep::Answer(answer) => outcome = Some(answer),
                    ReadStep::RepairLater { to, row } => {
                        let rows = encoded(&[(read.key.as_bytes().clone(), row)]);
                        self.repair_later(plan, to, rows, begun_us);
                    }
                    // The first round has read the local row, which saves a second read.
                    ReadStep::AskRow { of, .. }
                        if of == self.cluster.me() && local_row.is_some() =>
                    {
                        let response = Ok(ReplicaResponse::Row(local_row.take()));
                        asked.push(Either::Left(ready(((of, RequestKind::Read), response))));
                    }
                    step => {
                        let is_asked = |request: &mut Arc<DigestRequest>| {
                            step == ReadStep::AskDigest { of: request.timing.host }
                        };
                        // The digest request of the first round is awaited, not sent again.
                        let sent = sent.take_if(is_asked);
                        let step = self.execute(plan, read, step, sent, begun_us, deadline);
                        asked.push(Either::Right(step));
                    }
                }
            }
            if let Some(mut outcome) = outcome {
                if let Ok(found) = &mut outcome {
                    found.stand_ins = plan.stand_in_names(found.ack_count);
                    self.note_merged(&found.row);
                }
                if outcome.as_ref().is_ok_and(|found| found.ack_count.stand_ins > 0) {
                    self.counters.sloppy_reads.increment();
                }
                return outcome.map_err(|error| wait.fail(error));
            }
            steps = match wait.next(&mut asked).await {
                ReplicaEvent::Response((host, _), response) => match response {
                    ReplicaResponse::Row(row) => op.on_row(host, row),
                    ReplicaResponse::Digest(digest) => op.on_digest(host, digest),
                    ReplicaResponse::Repaired => op.on_repaired(host, true),
                },
                ReplicaEvent::Failed((host, RequestKind::Read)) => op.on_failed(host),
                ReplicaEvent::Failed((host, RequestKind::Repair)) => op.on_repaired(host, false),
                ReplicaEvent::Slow => {
                    self.note(|| "Replicas are slow: asking one more".to_owned());
                    let more = op.on_slow();
                    wait.speculation.note_asked(asked_of(&more));
                    more
                }
                ReplicaEvent::Restart => return Err(wait.fail(ReadError::timeout(plan.tally()))),
                ReplicaEvent::Deadline => op.on_deadline(),
            };
        }
    }

    fn read_targets(&self, plan: &ReplicaPlan, read: &RowRead, replicas: Hosts) -> ReadTargets {
        let others = read.at_least.as_ref().map(|_| self.former_stand_ins(plan));
        let mut tally = plan.tally().clone();
        plant!(self.faults, AskOldList, tally = tally_of_old_list(plan));
        let mut write_quorum =
            (read.level == Consistency::All).then(|| Self::quorum_of(plan, &read.table));
        plant!(self.faults, RepairOldList, {
            write_quorum.get_or_insert_with(|| tally_of_old_list(plan));
        });
        ReadTargets {
            replicas,
            stand_ins: plan.stand_ins(),
            is_sloppy: !plan.targets.stand_ins.is_empty() && read.table.has_sloppy_reads(),
            others: others.unwrap_or_default(),
            tally,
            write_quorum,
            conflict: read.table.conflict,
            at_least: read.at_least.clone(),
        }
    }

    /// Returns an empty tally of the replicas that must have the rows before a range read returns
    /// them. It is that of the read's level, except that a quorum suffices at `ALL`.
    pub(in crate::coord) fn write_quorum_of(plan: &ReplicaPlan, read: &RangeRead) -> Tally {
        match read.level {
            Consistency::All => Self::quorum_of(plan, &read.table),
            _ => plan.tally().clone(),
        }
    }

    fn quorum_of(plan: &ReplicaPlan, table: &Table) -> Tally {
        let snapshot = &plan.snapshot;
        let keyspace = snapshot.keyspaces.get(&table.keyspace);
        let placement = &keyspace.expect("the plan was computed from this keyspace").placement;
        placement.tally(plan.partition, Consistency::Quorum, "", &[])
    }

    /// Executes one request or read repair. `sent` is the request, if the first round has sent it.
    async fn execute(
        &self,
        plan: &ReplicaPlan,
        read: &RowRead,
        step: ReadStep,
        sent: Option<Arc<DigestRequest>>,
        created_us: i64,
        deadline: Instant,
    ) -> ((HostId, RequestKind), Result<ReplicaResponse, ReplicaError>) {
        let conflict = read.table.conflict;
        let key = &read.key;
        match step {
            ReadStep::AskRow { of, as_stand_in } => {
                let row = self.client(plan, of, deadline).row(conflict, key, as_stand_in).await;
                ((of, RequestKind::Read), row.map(ReplicaResponse::Row))
            }
            ReadStep::AskDigest { of } => {
                let client = self.client(plan, of, deadline);
                plant!(self.faults, IgnoreDigestMismatch, {
                    if let Some(sent) = &sent {
                        let digest = ReplicaResponse::Digest(sent.local_digest);
                        return ((of, RequestKind::Read), Ok(digest));
                    }
                });
                let digest = match sent {
                    Some(sent) => client.digest_of(sent.response().await).await,
                    None => client.digest(conflict, key).await,
                };
                ((of, RequestKind::Read), digest.map(ReplicaResponse::Digest))
            }
            ReadStep::Repair { to, row } => {
                plant!(self.faults, SkipReadRepair, {
                    return ((to, RequestKind::Repair), Ok(ReplicaResponse::Repaired));
                });
                let rows = encoded(&[(key.as_bytes().clone(), row)]);
                let applied =
                    Box::pin(self.client(plan, to, deadline).apply(rows, created_us)).await;
                ((to, RequestKind::Repair), applied.map(|()| ReplicaResponse::Repaired))
            }
            ReadStep::RepairLater { .. } | ReadStep::Answer(_) => {
                unreachable!("the caller handles these steps")
            }
        }
    }

    /// Starts a background read repair of a stale replica.
    pub(in crate::coord) fn repair_later(
        &self,
        plan: &ReplicaPlan,
        to: HostId,
        rows: Vec<(Bytes, Bytes)>,
        created_us: i64,
    ) {
        self.counters.repairs_behind.increment();
        let deadline = self.clock.now() + self.timeouts.write;
        self.client(plan, to, deadline).apply_later(rows, created_us);
    }
}

/// Converts keys and rows to their stored encoding.
pub(in crate::coord) fn encoded(rows: &[(Bytes, RowCopy)]) -> Vec<(Bytes, Bytes)> {
    rows.iter().map(|(key, row)| (key.clone(), Bytes::from(row.encode()))).collect()
}

/// Returns the target of the first read request among `steps`.
fn asked_of(steps: &ReadSteps) -> Option<HostId> {
    steps.iter().find_map(|step| match step {
        ReadStep::AskRow { of, .. } | ReadStep::AskDigest { of } => Some(*of),
        _ => None,
    })
}
