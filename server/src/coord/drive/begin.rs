//! Writes that nobody waits for: a link, the commit loop or a deadline ends them.
//!
//! What is unusual becomes a future, from its begin: a node that only stands in, a DELETE that reads first, a
//! request that is traced, metadata that have changed. Caller: `front`.

use std::sync::Arc;

use futures::future::BoxFuture;
use schema::{CopyChange, PartitionWrite};
use tokio::time::Instant;

use super::Coordinator;
use super::in_flight::WriteInFlight;
use super::replica_plan::ReplicaPlan;
use super::write::{carried, counted};
use crate::coord::error::WriteError;
use crate::coord::write::{WriteOp, WriteResult, WriteStep};
use crate::replica::{StampListener, StampedRows, WriteFailure};

/// How far a write has come that was begun.
pub enum BegunWrite {
    /// It is finished for its client.
    Done(Result<WriteResult, WriteError>),
    /// It has to wait for something: this is the rest of it.
    Rest(BoxFuture<'static, Result<WriteResult, WriteError>>),
}

impl Coordinator {
    /// Begins a write without waiting for it; `then` hears how it went, wherever that is known, and must be
    /// quick.
    pub fn begin_write(
        &self,
        write: PartitionWrite,
        then: impl FnOnce(BegunWrite) + Send + 'static,
    ) {
        let deadline = self.clock.now() + self.timeouts.write;
        let counters = Arc::clone(&self.counters);
        let then = move |begun| {
            then(match begun {
                BegunWrite::Done(outcome) => BegunWrite::Done(counted(&counters, outcome)),
                BegunWrite::Rest(rest) => {
                    BegunWrite::Rest(Box::pin(async move { counted(&counters, rest.await) }))
                }
            });
        };
        match self.replica_plan(write.tables(), write.token, write.level) {
            Err(error) => then(BegunWrite::Done(Err(error.into()))),
            Ok(plan) if write.is_blind() => self.begin_blind(&plan, write, deadline, then),
            Ok(plan) => self.begin_versions(plan, write, deadline, then),
        }
    }

    fn begin_blind(
        &self,
        plan: &Arc<ReplicaPlan>,
        write: PartitionWrite,
        deadline: Instant,
        then: impl FnOnce(BegunWrite) + Send + 'static,
    ) {
        let write = Arc::new(write);
        let (coordinator, again) = (self.clone(), Arc::clone(&write));
        self.begin_cells(plan, &write, deadline, move |outcome, newer| {
            if outcome.is_ok() || !newer.is_some() {
                return then(BegunWrite::Done(outcome.map(WriteResult::by)));
            }
            then(BegunWrite::Rest(Box::pin(async move {
                if coordinator.catch_up(newer, deadline).await {
                    let before = outcome.err();
                    let sent = coordinator.write_cells(&again, before, deadline).await;
                    return sent.map(WriteResult::by);
                }
                outcome.map(WriteResult::by)
            })));
        });
    }

    fn begin_versions(
        &self,
        plan: Arc<ReplicaPlan>,
        write: PartitionWrite,
        deadline: Instant,
        then: impl FnOnce(BegunWrite) + Send + 'static,
    ) {
        let coordinator = self.clone();
        let reads_first = write.changes.iter().any(|it| it.reads_first);
        let is_ordinary = self.is_replica(&plan)
            && plan.may_stamp(self.cluster.me())
            && !reads_first
            && !self.trace.is_on();
        let (op, steps) =
            WriteOp::start(self.cluster.me(), &self.write_targets(&plan), reads_first);
        let (true, Some(WriteStep::Stamp { missed })) = (is_ordinary, steps.into_iter().next())
        else {
            return then(BegunWrite::Rest(Box::pin(async move {
                coordinator.write_versions(write, deadline).await
            })));
        };
        let missed = self.hinted_beside(&plan, &missed);
        let changes: Vec<CopyChange> = write.changes.iter().map(|it| it.change.clone()).collect();
        let stamping = Box::new(Stamping { op, coordinator, plan, write, deadline, then });
        self.replica.write_with_callback(changes, &missed, Begun::Stamping(stamping));
    }
}

/// A write with versions, as the commit loop tells of it.
enum Begun<T> {
    /// Its rows are sent once they are stamped.
    Stamping(Box<Stamping<T>>),
    /// They are sent; whether they are on disk here is still to be heard.
    Sent(Arc<WriteInFlight<WriteOp>>),
    /// Between the two.
    Sending,
}

/// What it takes to send the rows, or to begin the write again.
struct Stamping<T> {
    op: WriteOp,
    coordinator: Coordinator,
    plan: Arc<ReplicaPlan>,
    write: PartitionWrite,
    deadline: Instant,
    then: T,
}

impl<T: FnOnce(BegunWrite) + Send + 'static> Begun<T> {
    fn sent(self, made: &Arc<StampedRows>) -> Self {
        let Self::Stamping(stamping) = self else { return self };
        let Stamping { op, coordinator, plan, write, deadline, then } = *stamping;
        let (written, again) = (Arc::clone(made), coordinator.clone());
        Self::Sent(coordinator.send_stamped(&plan, op, made, deadline, move |outcome, newer| {
            if outcome.is_ok() || !newer.is_some() {
                let outcome = outcome.map(|ack_count| carried(&written, ack_count));
                return then(BegunWrite::Done(outcome));
            }
            then(BegunWrite::Rest(Box::pin(async move {
                let sent = again.send_again(&write, &written, outcome, newer, deadline);
                sent.await.map(|ack_count| carried(&written, ack_count))
            })));
        }))
    }
}

impl<T: FnOnce(BegunWrite) + Send + 'static> StampListener for Begun<T> {
    fn on_made(&mut self, made: &Arc<StampedRows>) {
        *self = std::mem::replace(self, Self::Sending).sent(made);
    }

    fn on_ended(self, outcome: Result<Arc<StampedRows>, WriteFailure>) {
        let begun = match &outcome {
            Ok(made) => self.sent(made),
            Err(_) => self,
        };
        match (begun, outcome) {
            (Self::Sent(write), Ok(_)) => write.on_synced_here(),
            (Self::Sent(write), Err(_)) => write.on_lost_here(),
            (
                Self::Stamping(mut stamping),
                Err(failure @ (WriteFailure::Store | WriteFailure::NoSpaceAfterSending)),
            ) => {
                let error = match stamping.op.on_stamp_failed(&failure).into_iter().next() {
                    Some(WriteStep::Answer(Err(error))) => error,
                    _ => WriteError::Store,
                };
                (stamping.then)(BegunWrite::Done(Err(error)));
            }
            // Nothing was written: what is missing may be had.
            (Self::Stamping(stamping), _) => {
                let Stamping { coordinator, write, deadline, then, .. } = *stamping;
                then(BegunWrite::Rest(Box::pin(async move {
                    coordinator.write_versions(write, deadline).await
                })));
            }
            (Self::Sending, _) => {}
        }
    }
}
