//! Reading one row: whom [`ReadOp`] names is asked, and brought up to date, at most until the deadline.

use bytes::Bytes;
use ring::{HostId, Tally, Token};
use schema::{Conflict, RangeRead, ReadDigest, RowCopy, RowKey, RowRead, Table};
use tokio::time::{Instant, timeout_at};
use types::Consistency;

use super::future_set::SmallFutureSet;
use super::planted::as_if_repaired;
use super::replica_plan::{NewerEpoch, ReplicaPlan};
use super::{CoordCounters, Coordinator};
use crate::config::Planted;
use crate::coord::error::ReadError;
use crate::coord::gather::Hosts;
use crate::coord::latency::Kind;
use crate::coord::read::{FoundRow, ReadOp, ReadStep, ReadSteps, ReadTargets};

/// What became of one question, or of one repair.
enum ReplicaResponse {
    Row(Option<RowCopy>),
    Digest(ReadDigest),
    /// Of a failure only what it tells of newer metadata matters: another node is asked then.
    Failed(NewerEpoch),
    Repaired(Result<(), NewerEpoch>),
}

impl Coordinator {
    /// Reads one row from as many replicas as the level asks for, and merges what they have.
    ///
    /// The row of a key that was never written is empty.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_row(&self, read: RowRead) -> Result<FoundRow, ReadError> {
        let deadline = self.clock.now() + self.timeouts.read;
        self.read_row_by(&read, deadline).await
    }

    pub(super) async fn read_row_by(
        &self,
        read: &RowRead,
        deadline: Instant,
    ) -> Result<FoundRow, ReadError> {
        loop {
            let plan = self.replica_plan([read.table.as_ref()], read.key.token(), read.level)?;
            let mut newer = NewerEpoch::default();
            let outcome = self.read_row_at(&plan, read, deadline, &mut newer).await;
            if outcome.is_ok() || !self.catch_up(newer, deadline).await {
                return outcome;
            }
        }
    }

    async fn read_row_at(
        &self,
        plan: &ReplicaPlan,
        read: &RowRead,
        deadline: Instant,
        newer: &mut NewerEpoch,
    ) -> Result<FoundRow, ReadError> {
        let conflict = read.table.conflict;
        let begun_us = self.clock.wall_us();
        let (retry, nearest) = (read.table.speculative_retry, self.nearest(plan));
        let mut speculation = self.speculation(retry, &nearest, Kind::Row, deadline);
        let (mut op, mut steps) = ReadOp::ask(self.asking(plan, read, nearest));
        let (mut asked, mut is_repairing) = (SmallFutureSet::new(), false);
        loop {
            if is_repairing && self.planted.is(Planted::SkipSpareRow) {
                steps = as_if_repaired(&mut op, steps);
            }
            if !is_repairing && op.is_repairing() {
                is_repairing = true;
                speculation.on_repairs(self.clock.now());
            }
            let mut outcome = None;
            for step in steps {
                if matches!(step, ReadStep::Repair { .. }) {
                    CoordCounters::count(&self.counters.repairs_awaited);
                }
                match step {
                    ReadStep::Answer(answer) => outcome = Some(answer),
                    ReadStep::RepairLater { to, row } => {
                        let rows = encoded(&[(read.key.as_bytes().clone(), row)]);
                        self.repair_later(plan, to, rows, begun_us);
                    }
                    step => asked
                        .push(self.execute(plan, conflict, &read.key, step, begun_us, deadline)),
                }
            }
            if let Some(outcome) = outcome {
                if let Ok(found) = &outcome {
                    self.note_merged(&found.row);
                }
                if outcome.as_ref().is_ok_and(|found| found.ack_count.stand_ins > 0) {
                    CoordCounters::count(&self.counters.sloppy_reads);
                }
                return outcome;
            }
            steps = match timeout_at(speculation.until(), asked.next()).await {
                Ok(Some((from, ReplicaResponse::Row(row)))) => {
                    speculation.note_answered(from);
                    op.on_row(from, row)
                }
                Ok(Some((from, ReplicaResponse::Digest(digest)))) => {
                    speculation.note_answered(from);
                    op.on_digest(from, digest)
                }
                Ok(Some((
                    _,
                    ReplicaResponse::Failed(told) | ReplicaResponse::Repaired(Err(told)),
                ))) if told.is_some() => {
                    // Others may hold the row by now: all begins again.
                    newer.note(told);
                    return Err(ReadError::timeout(plan.tally()));
                }
                Ok(Some((from, ReplicaResponse::Failed(_)))) => op.on_failed(from),
                Ok(Some((to, ReplicaResponse::Repaired(outcome)))) => {
                    op.on_repaired(to, outcome.is_ok())
                }
                Err(_) => match speculation.on_slow() {
                    Some(true) => {
                        self.note(|| "Replicas are slow: asking one more".to_owned());
                        let more = op.on_slow();
                        speculation.note_asked(asked_of(&more));
                        more
                    }
                    Some(false) => ReadSteps::new(),
                    None => op.on_deadline(),
                },
                Ok(None) => op.on_deadline(),
            };
        }
    }

    fn asking(&self, plan: &ReplicaPlan, read: &RowRead, replicas: Hosts) -> ReadTargets {
        let others = read.at_least.as_ref().map(|_| self.may_have_stood_in(plan));
        ReadTargets {
            replicas,
            stand_ins: plan.stand_ins(),
            others: others.unwrap_or_default(),
            tally: self.tally_unless(Planted::AskOldList, plan),
            write_quorum: (read.level == Consistency::All)
                .then(|| Self::quorum_at(plan, &read.table, read.key.token()))
                .or_else(|| self.repaired_by_bug(plan)),
            conflict: read.table.conflict,
            at_least: read.at_least.clone(),
        }
    }

    /// The tally of those who must have what a read of a range shows: of a quorum at level ALL.
    pub(super) fn write_quorum_of(plan: &ReplicaPlan, read: &RangeRead) -> Tally {
        match read.level {
            Consistency::All => Self::quorum_at(plan, &read.table, *read.tokens.start()),
            _ => plan.tally().clone(),
        }
    }

    fn quorum_at(plan: &ReplicaPlan, table: &Table, token: Token) -> Tally {
        let snapshot = &plan.snapshot;
        let keyspace = snapshot.keyspaces.get(&table.keyspace);
        let placement = &keyspace.expect("the place was found in it").placement;
        placement.tally(snapshot.ring.partition_of(token), Consistency::Quorum, "", &[])
    }

    /// Asks one node, or brings one up to date.
    async fn execute(
        &self,
        plan: &ReplicaPlan,
        conflict: Conflict,
        key: &RowKey,
        step: ReadStep,
        made_us: i64,
        deadline: Instant,
    ) -> (HostId, ReplicaResponse) {
        match step {
            ReadStep::AskRow { of, as_stand_in } => {
                let row = self.client(plan, of, deadline).row(conflict, key, as_stand_in).await;
                (of, row.map_or_else(ReplicaResponse::Failed, ReplicaResponse::Row))
            }
            ReadStep::AskDigest { of } => {
                let digest = self.client(plan, of, deadline).digest(conflict, key).await;
                (of, digest.map_or_else(ReplicaResponse::Failed, ReplicaResponse::Digest))
            }
            ReadStep::Repair { to, .. } if self.planted.is(Planted::SkipReadRepair) => {
                (to, ReplicaResponse::Repaired(Ok(())))
            }
            ReadStep::Repair { to, row } => {
                let rows = encoded(&[(key.as_bytes().clone(), row)]);
                let client = self.client(plan, to, deadline);
                (to, ReplicaResponse::Repaired(Box::pin(client.apply(rows, made_us)).await))
            }
            ReadStep::RepairLater { .. } | ReadStep::Answer(_) => {
                unreachable!("nobody waits for these")
            }
        }
    }

    /// Merges rows that were read into a replica that is behind; nobody waits for it.
    pub(super) fn repair_later(
        &self,
        plan: &ReplicaPlan,
        to: HostId,
        rows: Vec<(Bytes, Bytes)>,
        made_us: i64,
    ) {
        CoordCounters::count(&self.counters.repairs_behind);
        let deadline = self.clock.now() + self.timeouts.write;
        self.client(plan, to, deadline).apply_later(rows, made_us);
    }
}

/// Keys and rows as they are stored.
pub(super) fn encoded(rows: &[(Bytes, RowCopy)]) -> Vec<(Bytes, Bytes)> {
    rows.iter().map(|(key, row)| (key.clone(), Bytes::from(row.encode()))).collect()
}

/// Whom the steps ask.
fn asked_of(steps: &ReadSteps) -> Option<HostId> {
    steps.iter().find_map(|step| match step {
        ReadStep::AskRow { of, .. } | ReadStep::AskDigest { of } => Some(*of),
        _ => None,
    })
}
