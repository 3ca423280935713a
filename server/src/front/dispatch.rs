//! Requests that need no future of their own: most reads and writes of one row.
//!
//! ```text
//! session ── begin ──> this node's copy, one question, or sends ──> outbox ──> session: the answer
//!                └── anything unusual: a future, as of all other requests (execute.rs) ──┘
//! ```
//!
//! A request under way is one allocation, which the link, the commit loop or the clock ends. Law: it is answered
//! as its future would have answered it. What is carried out again from its begin has written nothing.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;
use plan::{self, BindContext, Changes, Plan, Prepared, ReadRowPlan, ResultFormat, WritePlan};
use schema::{PartitionWrite, RowCopy, RowKey};
use tokio::time::{Instant, Sleep, sleep_until};
use types::Consistency;
use wire::{ErrorReply, Execute, Query, QueryParams};

use super::execute::{Done, Outcome};
use super::memory::MemoryPermit;
use super::requests::Operation;
use super::session::{ClientReply, RequestContext};
use super::statement::{KnownStatement, SentColumns, parse};
use super::static_row::Returning;
use super::write::{Writing, written};
use super::{Front, FrontCounters};
use crate::coord::{BegunWrite, DigestRequest, LocalRead, OnSecond};
use crate::outbox::Outbox;

/// How many statements a connection remembers that it has used last.
const RECENT_MAX: usize = 8;

/// A request to carry out a statement.
#[derive(Debug, Clone)]
pub(super) enum StatementRequest {
    /// One that was prepared.
    Execute(Execute),
    /// One by its text; with its syntax once that is known.
    Query(Query, Option<Arc<sql::Statement>>),
}

impl StatementRequest {
    fn params(&self) -> &QueryParams {
        match self {
            Self::Execute(execute) => &execute.params,
            Self::Query(query, _) => &query.params,
        }
    }
}

/// What has become of a request at once.
pub(super) enum Dispatch {
    /// It is carried out.
    Answered(ClientReply),
    /// It comes back by way of the connection's outbox.
    UnderWay(Arc<InFlightRequest>),
    /// It needs a future.
    Later(StatementRequest, RequestContext),
}

/// What is left of a request when it comes back.
#[expect(clippy::large_enum_variant, reason = "the large one is the ordinary one")]
pub(super) enum Ended {
    /// Only its answer is to be written.
    Done(Result<Done, ErrorReply>),
    /// This is to be waited for.
    Rest(BoxFuture<'static, Result<Done, ErrorReply>>),
    /// It has to be carried out again, from its begin.
    Again,
}

/// A request under way.
pub(super) struct InFlightRequest {
    front: Arc<Front>,
    outbox: Arc<Outbox<Arc<Self>>>,
    pub(super) request: StatementRequest,
    pub(super) context: RequestContext,
    pub(super) prepared: Arc<Prepared>,
    level: Consistency,
    state: Mutex<State>,
    /// Of a read: who must have the same row.
    second: Option<Arc<DigestRequest>>,
    /// What a long row takes of the memory of all.
    memory: Option<MemoryPermit>,
}

enum State {
    /// What this node has of a row, until another replica has said whether it has the same.
    Reading {
        answer: ResultFormat,
        key: RowKey,
        row: RowCopy,
    },
    /// Not enough replicas have acknowledged yet.
    Writing(Writing),
    Ended(Ended),
    /// The connection's task has it.
    Taken,
}

impl fmt::Debug for InFlightRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InFlightRequest")
            .field("begun", &self.context.begun)
            .finish_non_exhaustive()
    }
}

/// The statements that a connection has used last.
#[derive(Debug, Default)]
pub(super) struct Recent {
    statements: Vec<Arc<KnownStatement>>,
    next: usize,
    sent_columns: SentColumns,
}

impl Recent {
    fn find(&mut self, front: &Front, id: &[u8]) -> Option<Arc<KnownStatement>> {
        let at = self.statements.iter().position(|known| known.id == *id);
        if let Some(at) = at {
            let known = &self.statements[at];
            if !known.is_over() {
                return Some(Arc::clone(known));
            }
            self.statements.swap_remove(at);
            self.next = 0;
        }
        let known = front.statements.find(id)?;
        if self.statements.len() < RECENT_MAX {
            self.statements.push(Arc::clone(&known));
        } else {
            self.statements[self.next] = Arc::clone(&known);
            self.next = (self.next + 1) % RECENT_MAX;
        }
        Some(known)
    }

    /// The client learns the columns of a statement from the answer to its PREPARE.
    pub(super) fn note_prepared(&mut self, known: &KnownStatement) {
        self.sent_columns.note(known);
    }

    /// The client is told of other columns with the rows, and need not prepare a statement again for them.
    pub(super) fn tell_columns_with_rows(&mut self) {
        self.sent_columns.come_with_rows();
    }

    /// Whether the client has to prepare a statement again before it can read the answer.
    pub(super) fn is_outdated(&mut self, front: &Front, id: &[u8]) -> bool {
        self.find(front, id).is_some_and(|known| self.sent_columns.is_news(&known))
    }
}

impl Front {
    /// Carries a statement out.
    pub(super) async fn carry_out_asked(
        &self,
        request: StatementRequest,
        context: RequestContext,
    ) -> ClientReply {
        match request {
            StatementRequest::Execute(execute) => self.execute(execute, context).await,
            StatementRequest::Query(query, syntax) => self.query(query, syntax, context).await,
        }
    }

    /// Begins to carry a statement out.
    pub(super) fn begin(
        self: &Arc<Self>,
        mut request: StatementRequest,
        context: RequestContext,
        recent: &mut Recent,
        outbox: &Arc<Outbox<Arc<InFlightRequest>>>,
    ) -> Dispatch {
        let Some((prepared, plan)) = self.plan(&mut request, &context, recent) else {
            return Dispatch::Later(request, context);
        };
        let (front, outbox) = (Arc::clone(self), Arc::clone(outbox));
        let (mut second, mut write, mut memory) = (None, None, None);
        let level;
        let state = match plan {
            Plan::ReadRow(plan) if is_read_alone(&plan) => {
                level = plan.level;
                let ReadRowPlan { table, key, answer, .. } = *plan;
                let read = self.parts.coordinator.read_locally(&table, &key, level);
                let Some(LocalRead { row, second: other }) = read else {
                    return Dispatch::Later(request, context);
                };
                second = other;
                memory = match self.memory.share(row.bytes()) {
                    Ok(share) => share,
                    Err(error) => {
                        let refused = Err(error);
                        self.count(Operation::ReadRow, level, &refused, self.since(context.begun));
                        let reply = self.reply(refused, &context);
                        return Dispatch::Answered(ClientReply { is_long: true, ..reply });
                    }
                };
                State::Reading { answer, key, row }
            }
            Plan::Write(plan) => match ordinary(*plan) {
                Some((first, writing)) => {
                    write = Some(first);
                    level = writing.level;
                    State::Writing(writing)
                }
                None => return Dispatch::Later(request, context),
            },
            _ => return Dispatch::Later(request, context),
        };
        if let (State::Reading { .. }, None) = (&state, &second) {
            if !self.is_current(&prepared) {
                return Dispatch::Later(request, context);
            }
            let (done, took) = (Ok(state.row().into()), self.since(context.begun));
            FrontCounters::count(&self.counters.row_reads);
            self.count(Operation::ReadRow, level, &done, took);
            self.note_slow(took, &context, level, || self.text_asked(&request));
            let reply = self.reply(done, &context);
            return Dispatch::Answered(ClientReply { is_long: memory.is_some(), ..reply });
        }
        let state = Mutex::new(state);
        let direct = InFlightRequest {
            front,
            outbox,
            request,
            context,
            prepared,
            level,
            state,
            second,
            memory,
        };
        let direct = Arc::new(direct);
        match write {
            Some(write) => {
                let told = Arc::clone(&direct);
                self.parts.coordinator.begin_write(write, move |begun| told.on_write(begun));
            }
            None => direct.confirm(),
        }
        Dispatch::UnderWay(direct)
    }

    /// What to do for a request; none where there is something wrong with it, which its future will tell.
    fn plan(
        &self,
        request: &mut StatementRequest,
        context: &RequestContext,
        recent: &mut Recent,
    ) -> Option<(Arc<Prepared>, Plan)> {
        if context.traced.is_some() {
            return None;
        }
        let snapshot = self.snapshot().ok()?;
        let prepared = match request {
            StatementRequest::Execute(execute) => {
                recent.find(self, &execute.id)?.under(&snapshot).ok()?
            }
            StatementRequest::Query(query, known) => {
                let syntax = &*known.insert(Arc::new(parse(&query.text).ok()?));
                let prepared = plan::prepare(syntax, context.keyspace.as_deref(), &snapshot);
                Arc::new(prepared.ok()?)
            }
        };
        let (params, peer_metadata) = (request.params(), self.parts.cluster.peer_metadata());
        let request = BindContext {
            type_names: context.type_names,
            ..self.request(params, &snapshot, &peer_metadata)
        };
        let plan = prepared.bind(&params.values, &request).ok()?;
        Some((prepared, plan))
    }

    /// The text of a request.
    fn text_asked(&self, request: &StatementRequest) -> String {
        match request {
            StatementRequest::Execute(execute) => self.text_of(&execute.id),
            StatementRequest::Query(query, _) => query.text.to_string(),
        }
    }

    /// The text of a prepared statement.
    pub(super) fn text_of(&self, id: &[u8]) -> String {
        let known = self.statements.find(id);
        known.map_or_else(
            || "a statement that is not known any more".to_owned(),
            |it| it.text.to_string(),
        )
    }
}

/// Whether one row is all that a statement reads, in whatever state it is.
fn is_read_alone(plan: &ReadRowPlan) -> bool {
    plan.at_least.is_none() && plan.answer.static_row_of(&plan.key).is_none()
}

/// The one write of a statement that changes one row, and reads nothing first.
fn ordinary(plan: WritePlan) -> Option<(PartitionWrite, Writing)> {
    let WritePlan { mut changes, returning } = plan;
    let level = changes.level();
    if changes.next_read().is_some() {
        return None;
    }
    let Changes { writes, warnings, .. } = changes.finish();
    if returning.as_ref().is_some_and(|shown| Returning::of(&writes, shown).is_some()) {
        return None;
    }
    let [write] = <[_; 1]>::try_from(writes).ok()?;
    let [change] = write.changes.as_slice() else { return None };
    let table = Arc::clone(&change.table);
    Some((write, Writing { returning, warnings, level, table }))
}

impl State {
    /// The row of a read that is answered as it is.
    fn row(self) -> Outcome {
        match self {
            Self::Reading { answer, key, row } => Outcome::Row { answer, key, row },
            Self::Writing(_) | Self::Ended(_) | Self::Taken => Outcome::Void,
        }
    }
}

impl InFlightRequest {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the second replica whether it has the same row.
    fn confirm(self: &Arc<Self>) {
        let direct = Arc::downgrade(self);
        let state = self.state();
        if let (State::Reading { key, .. }, Some(second)) = (&*state, &self.second) {
            let key = key.clone();
            drop(state);
            self.front.parts.coordinator.confirm(second, &key, direct);
        }
    }

    fn on_write(self: &Arc<Self>, begun: BegunWrite) {
        let mut state = self.state();
        let State::Writing(writing) = std::mem::replace(&mut *state, State::Taken) else { return };
        *state = State::Ended(match begun {
            BegunWrite::Done(carried) => Ended::Done(written(carried, writing)),
            BegunWrite::Rest(rest) => {
                Ended::Rest(Box::pin(async move { written(rest.await, writing) }))
            }
        });
        drop(state);
        self.outbox.give_back(Arc::clone(self));
    }

    /// Takes what is left of it.
    pub(super) fn take(&self) -> Ended {
        match std::mem::replace(&mut *self.state(), State::Taken) {
            State::Ended(ended) => ended,
            _ => Ended::Again,
        }
    }

    /// Counts the request, which has ended and is answered now.
    pub(super) fn count(&self, done: &Result<Done, ErrorReply>) {
        let (front, level, took) = (&self.front, self.level, self.front.since(self.context.begun));
        let (operation, counter) = match &self.second {
            Some(_) => (Operation::ReadRow, &front.counters.row_reads),
            None => (Operation::Write, &front.counters.writes),
        };
        FrontCounters::count(counter);
        front.count(operation, level, done, took);
        front.note_slow(took, &self.context, level, || front.text_asked(&self.request));
    }

    /// Whether it has a long row.
    pub(super) fn is_long(&self) -> bool {
        self.memory.is_some()
    }

    fn is_reading(&self) -> bool {
        matches!(*self.state(), State::Reading { .. })
    }

    /// Carries a read out again whose second replica takes long.
    pub(super) async fn carry_out_again(&self) -> ClientReply {
        let reply = self.front.carry_out_asked(self.request.clone(), self.context.clone()).await;
        if let Some(second) = &self.second {
            self.front.parts.coordinator.note_over(second);
        }
        reply
    }

    /// The second replica takes long: whether the read begins again, and asks others.
    fn gives_up(&self) -> bool {
        let Some(second) = &self.second else { return false };
        if !self.is_reading() || !self.front.parts.coordinator.may_ask_more(second) {
            return false;
        }
        // The second replica may have answered meanwhile: that answer stays.
        let mut state = self.state();
        let gives_up = matches!(*state, State::Reading { .. });
        if gives_up {
            *state = State::Taken;
        }
        gives_up
    }
}

impl OnSecond for InFlightRequest {
    fn on_second(self: Arc<Self>, has_the_same: bool) {
        let mut state = self.state();
        if !matches!(*state, State::Reading { .. }) {
            return; // It took too long.
        }
        let read = std::mem::replace(&mut *state, State::Taken);
        let ended = if has_the_same { Ended::Done(Ok(read.row().into())) } else { Ended::Again };
        *state = State::Ended(ended);
        drop(state);
        let outbox = Arc::clone(&self.outbox);
        outbox.give_back(self);
    }
}

/// The reads of a connection that wait for another replica, and when that takes long.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// In about the order of their times.
    soon: VecDeque<(Instant, Arc<InFlightRequest>)>,
    /// Those for which nobody more could be asked then.
    late: VecDeque<(Instant, Arc<InFlightRequest>)>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Confirmations {
    /// Watches a request, if it is a read.
    pub(super) fn watch(&mut self, direct: Arc<InFlightRequest>) {
        self.forget_ended();
        if let Some(second) = &direct.second {
            self.soon.push_back((second.slow_at, direct));
        }
    }

    fn forget_ended(&mut self) {
        for waiting in [&mut self.soon, &mut self.late] {
            while waiting.front().is_some_and(|(_, direct)| !direct.is_reading()) {
                waiting.pop_front();
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.soon.is_empty() && self.late.is_empty()
    }

    /// Waits until one may take long. A timer that was set for an earlier one stays: setting it
    /// again for each would cost more than to wake in vain now and then.
    pub(super) async fn is_due(&mut self) {
        let first = |waiting: &VecDeque<(Instant, _)>| waiting.front().map(|(at, _)| *at);
        let Some(due) = first(&self.soon).into_iter().chain(first(&self.late)).min() else {
            return std::future::pending().await;
        };
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(due)));
        if timer.is_elapsed() || timer.deadline() > due {
            timer.as_mut().reset(due);
        }
        timer.as_mut().await;
    }

    /// Those that take long by now, to be carried out again.
    pub(super) fn slow(&mut self, now: Instant) -> Vec<Arc<InFlightRequest>> {
        self.forget_ended();
        let mut slow = Vec::new();
        while let Some((_, direct)) = self.soon.pop_front_if(|(at, _)| *at <= now) {
            if direct.gives_up() {
                slow.push(direct);
            } else if let Some(second) = direct.second.as_ref().filter(|_| direct.is_reading()) {
                self.late.push_back((second.slow_at_last, Arc::clone(&direct)));
            }
        }
        while let Some((_, direct)) = self.late.pop_front_if(|(at, _)| *at <= now) {
            if direct.gives_up() {
                slow.push(direct);
            }
        }
        slow
    }
}
