//! Writing cells: the steps of [`BlindOp`], carried out.
//!
//! A write that too few replicas took because one of them knew newer metadata is placed and sent again, until
//! the deadline: a node that has it already merges the same cells once more.

use std::sync::Arc;

use bytes::Bytes;
use ring::HostId;
use schema::{CopyChange, PartitionWrite, RowChange};
use tokio::time::Instant;

use super::Coordinator;
use super::deadlines::Expires;
use super::in_flight::{Progress, Sending, Sent, WriteInFlight, outcome};
use super::replica_plan::{NewerEpoch, ReplicaPlan};
use super::write::row_list;
use crate::coord::ack_count::AckCount;
use crate::coord::ack_tracker::SendTo;
use crate::coord::blind::{BlindOp, BlindStep, BlindSteps};
use crate::coord::error::{PlacementError, WriteError};
use crate::replica::WriteFailure;
use crate::trace::Component;

/// Keys and what is merged into them.
type Rows = Vec<(Bytes, Bytes)>;

impl Coordinator {
    /// Places cells and sends them; `before` is what has become of them if they were sent already.
    pub(super) async fn write_cells(
        &self,
        write: &PartitionWrite,
        before: Option<WriteError>,
        deadline: Instant,
    ) -> Result<AckCount, WriteError> {
        let mut before = before.filter(WriteError::may_have_applied);
        loop {
            let (then, told) = outcome();
            let plan = match self.replica_plan(write.tables(), write.token, write.level) {
                Ok(plan) => plan,
                // What was sent before may live on, but not in a table that has ended.
                Err(error @ PlacementError::Unavailable(_)) => {
                    return Err(before.unwrap_or_else(|| error.into()));
                }
                Err(error) => return Err(error.into()),
            };
            let in_flight = self.begin_cells(&plan, write, deadline, then);
            let (outcome, newer) = told.of(&in_flight).await;
            let Err(error) = outcome else { return outcome };
            // What was sent before may live on, whatever has become of it now.
            let error = if error.may_have_applied() { error } else { before.unwrap_or(error) };
            if !self.catch_up(newer, deadline).await {
                return Err(error);
            }
            before = Some(error).filter(WriteError::may_have_applied);
        }
    }

    /// Sends cells to all who are to hold them; `then` hears what the client is to be told.
    pub(super) fn begin_cells(
        &self,
        plan: &Arc<ReplicaPlan>,
        write: &PartitionWrite,
        deadline: Instant,
        then: impl FnOnce(Result<AckCount, WriteError>, NewerEpoch) + Send + 'static,
    ) -> Arc<WriteInFlight<BlindOp>> {
        let rows = write.changes.iter().filter_map(cells).collect();
        self.begin_rows(plan, rows, deadline, then)
    }

    /// Sends rows as they are to all who are to hold them; `then` hears what the client is to be told.
    pub(super) fn begin_rows(
        &self,
        plan: &Arc<ReplicaPlan>,
        rows: Rows,
        deadline: Instant,
        then: impl FnOnce(Result<AckCount, WriteError>, NewerEpoch) + Send + 'static,
    ) -> Arc<WriteInFlight<BlindOp>> {
        let body = row_list(&rows);
        let (operation, steps) = BlindOp::start(self.cluster.me(), &self.write_targets(plan));
        let keys = rows.iter().map(|(key, _)| key.clone()).collect();
        let in_flight = WriteInFlight::new(self, plan, operation, keys, deadline, then);
        let (mut rows, mut is_sent) = (Some(rows), false);
        for step in steps {
            let BlindStep::Send(send) = step else { continue };
            is_sent = true;
            match rows.take_if(|_| send.to == self.cluster.me()) {
                Some(rows) => self.merge_here(&in_flight, &send, rows, plan),
                None => in_flight.send(&send, &body),
            }
        }
        if !is_sent {
            in_flight.expire();
        }
        in_flight
    }

    fn merge_here(
        &self,
        in_flight: &Arc<WriteInFlight<BlindOp>>,
        send: &SendTo,
        rows: Rows,
        plan: &ReplicaPlan,
    ) {
        let (to, in_flight) = (send.to, Arc::clone(in_flight));
        if !self.admits(plan, rows.iter().map(|(key, row)| key.len() + row.len())) {
            return in_flight.on_sent(to, &failed(&WriteFailure::Overloaded));
        }
        let trace = self.trace.clone();
        trace.note(Component::Replica, || format!("Merging here: {} rows of cells", rows.len()));
        let missed = self.hinted_beside(plan, &send.missed);
        self.replica.apply_with_callback(rows, &missed, move |outcome| {
            trace.note(Component::Replica, || match &outcome {
                Ok(()) => "Merged, and on disk here".to_owned(),
                Err(failure) => format!("Not merged here: {failure:?}"),
            });
            match outcome {
                Ok(()) => in_flight.on_synced_here(),
                Err(failure) => in_flight.on_sent(to, &failed(&failure)),
            }
        });
    }
}

impl Sending for BlindOp {
    fn on_sent(&mut self, host: HostId, sent: &Sent) -> Progress {
        progress(match sent {
            Sent::Acknowledged => self.on_acknowledged(host),
            Sent::Outdated(_) => self.on_outdated(host),
            Sent::Lost => self.on_lost(host),
            Sent::Refused(why, _) => self.on_refused(host, why),
        })
    }

    fn on_deadline(&mut self) -> Progress {
        progress(BlindOp::on_deadline(self))
    }
}

fn progress(steps: BlindSteps) -> Progress {
    let mut progress = Progress::default();
    for step in steps {
        match step {
            BlindStep::Answer(outcome) => progress.answer = Some(outcome),
            BlindStep::StoreHints(hints) => progress.hints = Some(hints),
            BlindStep::Send(_) => {}
        }
    }
    progress
}

fn cells(change: &RowChange) -> Option<(Bytes, Bytes)> {
    match &change.change {
        CopyChange::Cells { key, operand } => Some((key.clone(), operand.clone())),
        CopyChange::Versioned { .. } => None,
    }
}

fn failed(failure: &WriteFailure) -> Sent {
    let why = match failure {
        WriteFailure::Store | WriteFailure::NoSpaceAfterSending => return Sent::Lost,
        WriteFailure::Damaged | WriteFailure::Row(_) => WriteError::Damaged,
        WriteFailure::Epoch(_) => WriteError::NotReady,
        WriteFailure::Overloaded => WriteError::Overloaded,
        WriteFailure::NoSpace => WriteError::NoSpace,
    };
    Sent::Refused(why, NewerEpoch::default())
}
