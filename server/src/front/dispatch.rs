//! The one path of every QUERY, EXECUTE and BATCH: bind, start, finish.
//!
//! ```text
//! bind ─> start ─┬─ already done ─────────────────────────────┬─> finish ─> reply
//!  ^             ├─ a callback ends it, through the outbox ───┤      |
//!  |             └─ a future executes the plan (execute.rs) ──┘      |
//!  └──────────────────── the table was truncated meanwhile ──────────┘
//! ```
//!
//! Most point reads and single-partition writes end by callback, which costs less CPU than a
//! future. The futures wait for the same coordinator code, so both behave alike.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use plan::{Plan, Prepared, WritePlan};
use wire::{ErrorKind, ErrorReply};

use super::bind::RecentStatements;
use super::execute::Work;
use super::memory::{ConnectionMemory, overloaded};
use super::point_read::PendingRead;
use super::request::{ClientReply, Done, InFlightRequest, Outcome, StatementRequest};
use super::requests::{Operation, RequestOutcome, Series};
use super::running::cancelled;
use super::traced::shown;
use super::truncate::{ATTEMPTS_MAX, truncated_repeatedly};
use super::{Front, errors};
use crate::memory::LARGE_BYTES;
use crate::outbox::Outbox;

/// One attempt of a request, with its result.
pub(super) type Attempt = (Box<InFlightRequest>, Result<Done, ErrorReply>);

/// What the connection does next for a request.
#[expect(clippy::large_enum_variant, reason = "the large variant is the common one")]
pub(super) enum Dispatch {
    /// Finish it.
    Done(Attempt),
    /// Wait until a callback puts it into the outbox. A read must be watched for a slow replica.
    Callback(Option<Arc<PendingRead>>),
    /// Poll this future, then finish it.
    Async(BoxFuture<'static, Attempt>),
}

/// What follows an attempt.
pub(super) enum Finish {
    Reply(ClientReply),
    /// A table of the request was truncated or dropped meanwhile. Dispatch the request again.
    Retry(Box<InFlightRequest>),
}

impl Front {
    /// Binds a request and starts to execute it.
    pub(super) fn dispatch(
        self: &Arc<Self>,
        mut request: Box<InFlightRequest>,
        recent: &mut RecentStatements,
        memory: &ConnectionMemory,
        outbox: &Arc<Outbox<Dispatch>>,
    ) -> Dispatch {
        request.attempts += 1;
        if request.attempts == 1 {
            self.trace_request(&request);
        }
        let plan = self.bind(&mut request, recent, memory);
        request.series = plan.as_ref().ok().and_then(series_of);
        if let Ok(
            plan
            @ (Plan::ReadRow(_) | Plan::Write(_) | Plan::Conditional(_) | Plan::Transaction(_)),
        ) = &plan
        {
            self.sample_keys(!matches!(plan, Plan::ReadRow(_)), || plan.partitions());
        }
        if plan.as_ref().is_ok_and(changes_data) && request.context.client.pauses.was_paused() {
            let error = errors::of_pause(request.level());
            return Dispatch::Done((request, Err(error)));
        }
        let outcome = match plan {
            Err(error) => return Dispatch::Done((request, Err(error))),
            Ok(Plan::Nothing) => Outcome::Void,
            Ok(Plan::Warning(warning)) => {
                let done = Done { warnings: vec![warning], ..Outcome::Void.into() };
                return Dispatch::Done((request, Ok(done)));
            }
            Ok(Plan::Use(keyspace)) => Outcome::Keyspace(keyspace),
            Ok(Plan::Rows(rows)) => Outcome::Rows(rows),
            Ok(Plan::IdempotencyKey(key)) => {
                match self.parts.coordinator.store_for_key(&key.table, key.token, key.level) {
                    Ok(store) => Outcome::Rows(key.answer(store)),
                    Err(error) => return Dispatch::Done((request, Err(errors::of_read(&error)))),
                }
            }
            Ok(Plan::Conditional(plan)) => return self.defer(request, Work::Conditional(plan)),
            Ok(Plan::Transaction(plan)) => return self.defer(request, Work::Transaction(plan)),
            Ok(Plan::ReadRow(plan)) => return self.start_read(request, plan, outbox),
            Ok(Plan::Write(plan)) => return self.start_write(request, *plan, memory, outbox),
            Ok(Plan::ReadPartition(plan)) => return self.defer(request, Work::ReadPage(plan)),
            Ok(Plan::ReadChanges(plan)) => return self.defer(request, Work::ReadChanges(plan)),
            Ok(Plan::Schema(plan)) => return self.defer(request, Work::Schema(plan)),
            Ok(Plan::Role(plan)) => return self.defer(request, Work::Role(plan)),
            Ok(Plan::Truncate(plan)) => return self.defer(request, Work::Truncate(plan)),
            Ok(Plan::Node(query)) => return self.defer(request, Work::Node(query)),
            Ok(Plan::Conflicts(op)) => return self.defer(request, Work::Conflicts(op)),
        };
        Dispatch::Done((request, Ok(outcome.into())))
    }

    /// Hands the rest of an attempt to a future.
    pub(super) fn defer(self: &Arc<Self>, request: Box<InFlightRequest>, work: Work) -> Dispatch {
        let front = Arc::clone(self);
        Dispatch::Async(Box::pin(async move {
            let done = front.execute_watched(work, &request).await;
            (request, done)
        }))
    }

    /// Ends an attempt: updates the metrics, the statistics and the logs, and encodes the reply.
    pub(super) fn finish(&self, (mut request, mut done): Attempt) -> Finish {
        let is_outdated = !request.prepared.iter().all(|it| self.is_current(it));
        if is_outdated && !is_final(&request, &done) && !would_count_twice(&request.prepared) {
            request.has_written |= is_write(&request)
                && !is_conditional(&request)
                && has_several_tables(&request.prepared);
            if request.is_cancelled() {
                done = done.and(Err(cancelled()));
            } else if request.attempts < ATTEMPTS_MAX {
                return Finish::Retry(request);
            } else {
                done = Err(truncated_repeatedly());
            }
        }
        if let Err(error @ ErrorReply { kind: ErrorKind::Unauthorized, .. }) = &done {
            self.audit_refusal(&request, error);
        }
        if let Err(error) = &mut done {
            self.explain_unavailable(error, &request.prepared);
        }
        if request.has_written {
            done = done.map_err(|error| errors::of_repeated_write(error, request.level()));
        }
        let InFlightRequest { context, series, .. } = &*request;
        let took = self.parts.clock.now().saturating_duration_since(context.begun);
        if let Some((operation, level)) = *series {
            let series = Series { operation, level, ending: RequestOutcome::of(&done) };
            self.counters.requests_for_rows.note(series, took);
        }
        self.note_slow(took, &request);
        if let Ok(done) = &mut done {
            self.add_write_warnings(done, &request);
        }
        let has_written = done.is_ok() && is_write(&request);
        if let Ok(Done { outcome: Outcome::Row { row, .. }, .. }) = &done {
            request.set_rows_read((!has_written && !row.is_unwritten()).into());
        }
        // A driver prepares the statement and sends it again, so the application sees one call.
        let is_call = !matches!(done, Err(ErrorReply { kind: ErrorKind::Unprepared { .. }, .. }));
        let mut reply = self.reply(done, context);
        if is_call {
            self.statistics.note(&request, &reply, took);
        }
        if has_written && reply.bytes.len() > LARGE_BYTES {
            let has_counters = request.prepared.iter().any(|it| it.increments());
            let error = errors::of_unread_write(&overloaded(), request.level(), has_counters);
            reply.if_refused = Some(error);
        }
        Finish::Reply(reply)
    }

    fn start_write(
        self: &Arc<Self>,
        mut request: Box<InFlightRequest>,
        mut plan: WritePlan,
        memory: &ConnectionMemory,
        outbox: &Arc<Outbox<Dispatch>>,
    ) -> Dispatch {
        if !plan.may_read {
            request.context.withhold_steps();
        }
        if let Some(first) = plan.changes.next_read() {
            return self.defer(request, Work::ReadAndWrite(Box::new((first, plan))));
        }
        let mut writes = self.ready_writes(plan);
        if let Err(error) = request.reserve(request.reserved() + writes.working_bytes(), memory) {
            return Dispatch::Done((request, Err(error)));
        }
        let Some(write) = writes.take_single() else {
            return self.defer(request, Work::Write(Box::new(writes)));
        };
        let (traced, outbox) = (request.context.traced.clone(), Arc::clone(outbox));
        self.coordinator(traced.as_deref()).start_write(write, move |result| {
            outbox.give_back(Dispatch::Done((request, writes.finish_single(result))));
        });
        Dispatch::Callback(None)
    }

    /// The text of a request, for the slow log and the audit log.
    pub(super) fn describe(&self, request: &InFlightRequest) -> String {
        if let Some(known) = &request.known {
            return known.text.to_string();
        }
        match &request.statement {
            StatementRequest::Query(query) => query.text.to_string(),
            StatementRequest::Execute(execute) => self.text_of(&execute.id),
            StatementRequest::Batch(batch) => {
                let first = batch.statements.first().map(|first| match &first.statement {
                    wire::Statement::Text(text) => shown(text).into_owned(),
                    wire::Statement::Prepared(id) => self.text_of(id),
                });
                let (count, first) = (batch.statements.len(), first.unwrap_or_default());
                format!("a batch of {count} statements, the first: {first}")
            }
        }
    }

    /// The text of a prepared statement.
    pub(super) fn text_of(&self, id: &[u8]) -> String {
        let known = self.statements.find(id);
        known.map_or_else(
            || "a prepared statement that is no longer cached".to_owned(),
            |it| it.text.to_string(),
        )
    }
}

/// Whether a logged batch or a conditional statement may have taken effect, and so must not be
/// executed again. Its rows in tables that were truncated meanwhile are gone, as if it had run first.
fn is_final(request: &InFlightRequest, done: &Result<Done, ErrorReply>) -> bool {
    match done.as_ref().map_err(|error| &error.kind) {
        Ok(done) => done.is_final,
        Err(ErrorKind::WriteTimeout { write_type, .. }) => {
            is_conditional(request) || *write_type == wire::WriteType::Batch
        }
        Err(_) => false,
    }
}

/// Whether a request has increments and several tables. If only one of them was truncated, another
/// attempt would repeat the increments in the others.
fn would_count_twice(statements: &[Arc<Prepared>]) -> bool {
    has_several_tables(statements) && statements.iter().any(|it| it.increments())
}

fn has_several_tables(statements: &[Arc<Prepared>]) -> bool {
    statements.iter().flat_map(|it| it.table_epochs()).collect::<BTreeSet<_>>().len() > 1
}

fn is_conditional(request: &InFlightRequest) -> bool {
    request.series == Some((Operation::Write, types::Consistency::Serial))
}

fn is_write(request: &InFlightRequest) -> bool {
    matches!(request.series, Some((Operation::Write, _)))
}

fn changes_data(plan: &Plan) -> bool {
    matches!(
        plan,
        Plan::Write(_)
            | Plan::Conditional(_)
            | Plan::Transaction(_)
            | Plan::Schema(_)
            | Plan::Role(_)
            | Plan::Truncate(_)
    )
}

fn series_of(plan: &Plan) -> Option<(Operation, types::Consistency)> {
    match plan {
        Plan::Write(plan) => Some((Operation::Write, plan.changes.level())),
        Plan::Conditional(_) | Plan::Transaction(_) => {
            Some((Operation::Write, types::Consistency::Serial))
        }
        Plan::ReadRow(plan) => Some((Operation::ReadRow, plan.level)),
        Plan::ReadPartition(plan) => Some((Operation::ReadPage, plan.level)),
        _ => None,
    }
}
