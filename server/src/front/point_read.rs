//! Reads of one row. They begin with the local row and a digest request, without a future.
//!
//! If the digest does not confirm the row in time, a future continues the same read.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use plan::ReadRowPlan;
use schema::{RowCopy, RowRead};
use tokio::time::{Instant, Sleep, sleep_until};
use types::Consistency;
use wire::ErrorReply;

use super::dispatch::Dispatch;
use super::execute::Work;
use super::request::{Done, InFlightRequest, Outcome};
use super::static_row::read_with_static_row;
use super::{Front, errors};
use crate::coord::{Coordinator, DigestListener, DigestRequest, FoundRow, LocalRead};
use crate::outbox::Outbox;

/// A read that has its local row.
struct LocalRow {
    plan: Box<ReadRowPlan>,
    row: RowCopy,
    /// See [`LocalRead::whole`].
    whole: Option<Bytes>,
}

/// A read that waits for a digest.
pub(super) struct PendingRead {
    front: Arc<Front>,
    outbox: Arc<Outbox<Dispatch>>,
    digest_request: Arc<DigestRequest>,
    /// Taken by the digest or by the timer, whichever comes first.
    waiting: Mutex<Option<(Box<InFlightRequest>, LocalRow)>>,
}

/// The pending reads of one connection. It owns them, and continues those whose replica is slow.
#[derive(Default)]
pub(super) struct PendingReads {
    /// Sorted by the time at which each counts as slow.
    reads: VecDeque<(Instant, Arc<PendingRead>)>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Front {
    pub(super) fn start_read(
        self: &Arc<Self>,
        mut request: Box<InFlightRequest>,
        plan: Box<ReadRowPlan>,
        outbox: &Arc<Outbox<Dispatch>>,
    ) -> Dispatch {
        self.counters.row_reads.increment();
        let traced = request.context.traced.clone();
        let coordinator = self.coordinator(traced.as_deref());
        let is_one_row = plan.at_least.is_none() && plan.answer.static_row_of(&plan.key).is_none();
        let is_direct = is_one_row && plan.level != Consistency::Serial;
        let local = is_direct.then(|| {
            coordinator.read_locally(&plan.table, &plan.key, plan.level, &plan.answer.row_part())
        });
        let LocalRead { row, whole, digest_request } = match local.flatten() {
            Some(Ok(local)) => local,
            other => {
                if let Some(Err(large)) = other {
                    request.expected_bytes = large.bytes;
                }
                return self.defer(request, Work::ReadRow(plan, None));
            }
        };
        let local = LocalRow { plan, row, whole };
        let Some(digest_request) = digest_request else { return self.answer_with(request, local) };
        let key = local.plan.key.clone();
        let read = Arc::new(PendingRead {
            front: Arc::clone(self),
            outbox: Arc::clone(outbox),
            digest_request,
            waiting: Mutex::new(Some((request, local))),
        });
        let listener = Arc::downgrade(&read);
        coordinator.request_digest(&read.digest_request, &key, listener);
        Dispatch::Callback(Some(read))
    }

    /// Reads a row, or continues the read after its `first_round`.
    pub(super) async fn read_row(
        &self,
        plan: ReadRowPlan,
        first_round: Option<Box<FirstRound>>,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        if plan.level == Consistency::Serial {
            let done = Box::pin(self.read_row_serially(plan.clone())).await?;
            // A context may name plain writes that a quorum lacks. An ordinary read then finds them.
            if plan.at_least.is_none() && plan.answer.static_seen().is_none() {
                return Ok(done);
            }
        }
        let ReadRowPlan { table, key, level, at_least, mut answer } = plan;
        let with_context = at_least.is_some().then(|| Arc::clone(&table));
        let read = RowRead { at_least, ..RowRead::new(table, key.clone(), level) };
        let found = match first_round.map(|it| *it) {
            Some(FirstRound { row, digest_request }) => {
                coordinator.continue_read(read, row, digest_request).await
            }
            None => read_with_static_row(read, &mut answer, coordinator).await,
        };
        let FoundRow { row, ack_count, stand_ins } = found.map_err(|error| {
            self.with_reasons(errors::of_read(&error), with_context.as_ref(), &key)
        })?;
        let (memory, warnings) = (self.memory.share(row.bytes())?, ack_count.warning(&stand_ins));
        let warnings = warnings.into_iter().collect();
        Ok(Done { warnings, _memory: memory, ..Outcome::Row { answer, key, row }.into() })
    }

    fn answer_with(&self, request: Box<InFlightRequest>, local: LocalRow) -> Dispatch {
        let LocalRow { plan, row, .. } = local;
        self.coordinator(request.context.traced.as_deref()).note_merged(&row);
        let outcome = Outcome::Row { answer: plan.answer, key: plan.key, row };
        Dispatch::Done((request, Ok(outcome.into())))
    }
}

/// The state of a read when a future takes it over.
pub(super) struct FirstRound {
    row: RowCopy,
    digest_request: Arc<DigestRequest>,
}

impl PendingRead {
    fn is_waiting(&self) -> bool {
        self.waiting.lock().is_some()
    }

    /// Returns the request to its connection, unless that has happened already.
    fn end_first_round(&self, is_confirmed: bool) {
        let waiting = self.waiting.lock().take();
        let Some((request, local)) = waiting else { return };
        self.outbox.give_back(if is_confirmed {
            self.front.answer_with(request, local)
        } else {
            let digest_request = Arc::clone(&self.digest_request);
            let LocalRow { plan, row, whole } = local;
            // Merges and repairs need the whole row.
            let row = whole.map_or(Ok(row), |it| RowCopy::decode(plan.table.conflict, &it));
            let first = row.ok().map(|row| Box::new(FirstRound { row, digest_request }));
            self.front.defer(request, Work::ReadRow(plan, first))
        });
    }
}

impl DigestListener for PendingRead {
    fn on_digest(self: Arc<Self>, is_confirmed: bool) {
        self.end_first_round(is_confirmed);
    }
}

impl PendingReads {
    pub(super) fn push(&mut self, read: Arc<PendingRead>) {
        self.drop_ended();
        // Tables differ in `speculative_retry`, so a later read may be due earlier.
        let slow_at = read.digest_request.slow_at();
        let at = self.reads.partition_point(|(other, _)| *other <= slow_at);
        self.reads.insert(at, (slow_at, read));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }

    /// Waits until a read may be slow. A timer that was set for an earlier read is left alone:
    /// resetting it for every read would cost more than an occasional needless wake-up.
    pub(super) async fn wait_until_due(&mut self) {
        let Some(&(due, _)) = self.reads.front() else { return std::future::pending().await };
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(due)));
        if timer.is_elapsed() || timer.deadline() > due {
            timer.as_mut().reset(due);
        }
        timer.as_mut().await;
    }

    /// Hands the reads that are slow by `now` to futures, through the outbox.
    pub(super) fn continue_slow(&mut self, now: Instant) {
        while let Some((_, read)) = self.reads.pop_front_if(|(slow_at, _)| *slow_at <= now) {
            read.end_first_round(false);
        }
        self.drop_ended();
    }

    fn drop_ended(&mut self) {
        while self.reads.pop_front_if(|(_, read)| !read.is_waiting()).is_some() {}
    }
}
