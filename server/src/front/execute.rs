//! Carrying out one statement: its plan goes to the coordinator or the register, the rows come back
//! in the client's words.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use plan::{
    self, BindContext, PageOp, Plan, PlanError, Prepared, ReadPartitionPlan, ReadRowPlan,
    SchemaPlan, TypeNames,
};
use ring::HostId;
use schema::{MetadataChange, Order, PeerMetadata, RangeRead, RowCopy, RowRead, Snapshot, Table};
use tokio::time::Instant;
use types::Consistency;
use wire::{ErrorKind, ErrorReply, Execute, Prepare, Query, QueryParams, ReplyWriter, RowsHead};

use super::dispatch::Recent;
use super::memory::MemoryPermit;
use super::requests::{Ending, Operation, Series};
use super::session::{ClientReply, RequestContext};
use super::statement::{parse, unprepared};
use super::static_row::read_with_static_row;
use super::truncate::{ATTEMPTS_MAX, truncated_repeatedly};
use super::write::is_logged;
use super::{Front, FrontCounters, errors};
use crate::coord::{Coordinator, FoundRow, ReadError};
use crate::register::Proposed;

/// What a statement leads to.
pub(super) enum Outcome {
    Void,
    Keyspace(String),
    Schema(wire::SchemaChange),
    Rows(plan::LocalRows),
    Row { answer: plan::ResultFormat, key: schema::RowKey, row: RowCopy },
    Page(plan::Page),
}

/// An outcome with the warnings that go with it.
pub(super) struct Done {
    pub(super) outcome: Outcome,
    pub(super) warnings: Vec<String>,
    /// The table, where the client was warned of siblings that it has left.
    pub(super) collects: Option<Arc<Table>>,
    /// Whether it was a batch that happens as a whole, and once.
    pub(super) is_logged: bool,
    /// What long rows take of the memory of all.
    pub(super) _memory: Option<MemoryPermit>,
}

impl From<Outcome> for Done {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, warnings: Vec::new(), collects: None, is_logged: false, _memory: None }
    }
}

impl Front {
    /// Answers QUERY, whose syntax may be known already.
    pub(super) async fn query(
        &self,
        query: Query,
        syntax: Option<Arc<sql::Statement>>,
        context: RequestContext,
    ) -> ClientReply {
        context.note_asked("Execute CQL3 query", &query.text, Some(&query.params));
        let done = match syntax.map_or_else(|| parse(&query.text).map(Arc::new), Ok) {
            Ok(syntax) => {
                context.note(|| "Parsed".to_owned());
                let plan = |snapshot: &Snapshot| {
                    let prepared = plan::prepare(&syntax, context.keyspace.as_deref(), snapshot)?;
                    Ok(Arc::new(prepared))
                };
                self.retry_if_truncated(plan, &query.params, &context).await
            }
            Err(error) => Err(error),
        };
        let text = || query.text.to_string();
        self.note_slow(self.since(context.begun), &context, query.params.consistency, text);
        self.reply(done, &context)
    }

    /// Answers EXECUTE.
    pub(super) async fn execute(&self, execute: Execute, context: RequestContext) -> ClientReply {
        let done = match self.statements.find(&execute.id) {
            Some(known) => {
                context.note_asked(
                    "Execute CQL3 prepared query",
                    &known.text,
                    Some(&execute.params),
                );
                let plan = |snapshot: &Snapshot| match known.under(snapshot) {
                    Err(error) if is_unprepared(&error) && context.known_columns.is_some() => {
                        self.statements.renew(&known, snapshot)
                    }
                    prepared => prepared,
                };
                let done = self.retry_if_truncated(plan, &execute.params, &context).await;
                let text = || known.text.to_string();
                let (took, level) = (self.since(context.begun), execute.params.consistency);
                self.note_slow(took, &context, level, text);
                done
            }
            None => Err(unprepared(&execute.id)),
        };
        self.reply(done, &context)
    }

    /// Answers PREPARE.
    pub(super) fn prepare(
        &self,
        prepare: &Prepare,
        context: &RequestContext,
        recent: &mut Recent,
    ) -> ClientReply {
        FrontCounters::count(&self.counters.prepares);
        context.note_asked("Preparing CQL3 query", &prepare.text, None);
        let known = self.snapshot().and_then(|snapshot| {
            let keyspace = context.keyspace.as_ref();
            let known = self.statements.prepare(&prepare.text, keyspace, &snapshot)?;
            let prepared = known.under(&snapshot)?;
            recent.note_prepared(&known);
            Ok((known.id, prepared))
        });
        let mut reply = ClientReply::default();
        let writer = writer(&mut reply.bytes, context);
        match known {
            Ok((id, prepared)) => writer.prepared(&wire::Prepared {
                id: &id,
                markers: prepared.markers(),
                partition_key: prepared.partition_key(),
                columns: prepared.columns(),
            }),
            Err(error) => {
                FrontCounters::count(&self.counters.errors);
                writer.error(&error);
            }
        }
        self.end_trace(context, reply.bytes.len());
        reply
    }

    pub(super) fn snapshot(&self) -> Result<Arc<Snapshot>, ErrorReply> {
        self.serving().ok_or_else(|| ErrorKind::IsBootstrapping.into())
    }

    /// Carries a statement out on rows that are still those of its tables when it is done.
    async fn retry_if_truncated(
        &self,
        plan: impl Fn(&Snapshot) -> Result<Arc<Prepared>, ErrorReply>,
        params: &QueryParams,
        context: &RequestContext,
    ) -> Result<Done, ErrorReply> {
        for _ in 0..ATTEMPTS_MAX {
            let snapshot = self.snapshot()?;
            let prepared = plan(&snapshot)?;
            context.note(|| format!("Planned under epoch {} of the metadata", snapshot.epoch()));
            let done = self.carry_out(&prepared, params, &snapshot, context).await;
            if self.is_current(&prepared) || is_logged(&done) {
                return done;
            }
        }
        Err(truncated_repeatedly())
    }

    async fn carry_out(
        &self,
        prepared: &Prepared,
        params: &QueryParams,
        snapshot: &Snapshot,
        context: &RequestContext,
    ) -> Result<Done, ErrorReply> {
        let peer_metadata = self.parts.cluster.peer_metadata();
        let request = BindContext {
            type_names: context.type_names,
            ..self.request(params, snapshot, &peer_metadata)
        };
        let plan = prepared.bind(&params.values, &request)?;
        self.run(plan, self.coordinator(context), context.begun).await
    }

    /// What one execution under these parameters brings with it.
    pub(super) fn request<'a>(
        &'a self,
        params: &'a QueryParams,
        snapshot: &'a Snapshot,
        peer_metadata: &'a BTreeMap<HostId, PeerMetadata>,
    ) -> BindContext<'a> {
        let wall_us = self.parts.clock.wall_us();
        BindContext {
            now_us: params.now_us().unwrap_or(wall_us),
            wall_us,
            write_time_us: self.parts.write_clock.tick_us(),
            client_timestamp_us: params.timestamp_us,
            operation: self.parts.random.next_u64(),
            consistency: params.consistency,
            page_size: params.page_size,
            paging_state: params.paging_state.as_deref(),
            snapshot,
            type_names: TypeNames::Quoted,
            local: &self.parts.local,
            peer_metadata,
            limits: &self.limits,
        }
    }

    /// Carries out a plan for a request that was `begun` some time ago.
    ///
    /// Each kind of plan has a future of its own: a request has the size of the largest one in it.
    pub(super) async fn run(
        &self,
        plan: Plan,
        coordinator: &Coordinator,
        begun: Instant,
    ) -> Result<Done, ErrorReply> {
        let counted = match &plan {
            Plan::Write(plan) => Some((Operation::Write, plan.changes.level())),
            Plan::ReadRow(plan) => Some((Operation::ReadRow, plan.level)),
            Plan::ReadPartition(plan) => Some((Operation::ReadPage, plan.level)),
            _ => None,
        };
        let done = self.run_plan(plan, coordinator).await;
        if let Some((operation, level)) = counted {
            self.count(operation, level, &done, self.since(begun));
        }
        done
    }

    /// How long ago something was.
    pub(super) fn since(&self, begun: Instant) -> Duration {
        self.parts.clock.now().saturating_duration_since(begun)
    }

    /// Counts a request for rows that has ended.
    pub(super) fn count(
        &self,
        operation: Operation,
        level: Consistency,
        done: &Result<Done, ErrorReply>,
        took: Duration,
    ) {
        let series = Series { operation, level, ending: Ending::of(done) };
        self.counters.requests_for_rows.note(series, took);
    }

    async fn run_plan(&self, plan: Plan, coordinator: &Coordinator) -> Result<Done, ErrorReply> {
        match plan {
            Plan::Nothing => Ok(Outcome::Void.into()),
            Plan::Use(keyspace) => Ok(Outcome::Keyspace(keyspace).into()),
            Plan::Rows(rows) => Ok(Outcome::Rows(rows).into()),
            Plan::Schema(plan) => Box::pin(self.change_schema(*plan)).await,
            Plan::Truncate(plan) => {
                Box::pin(self.truncate(*plan)).await.map(|()| Outcome::Void.into())
            }
            Plan::Write(plan) => Box::pin(self.write(*plan, coordinator)).await,
            Plan::ReadRow(plan) => Box::pin(self.read_row(*plan, coordinator)).await,
            Plan::ReadPartition(plan) => Box::pin(self.read_partition(*plan, coordinator)).await,
            Plan::Node(query) => Box::pin(self.node_rows(*query)).await,
            Plan::Conflicts(op) => Box::pin(self.conflicts(*op)).await,
        }
    }

    async fn change_schema(&self, plan: SchemaPlan) -> Result<Done, ErrorReply> {
        FrontCounters::count(&self.counters.schema_changes);
        let deadline = self.parts.clock.now() + self.parts.config.timeouts.metadata;
        let replicates =
            matches!(plan.change, MetadataChange::AlterKeyspace { strategy: Some(_), .. });
        match self.parts.proposals.propose(plan.change, deadline).await {
            Ok(Proposed::Chosen { .. }) => {
                let snapshot = self.parts.cluster.snapshot();
                let moves = replicates && snapshot.is_some_and(|it| !it.value.is_settled());
                let warning = "partitions are moving: `starling status` shows how far they are";
                let mut warnings = plan.warnings;
                warnings.extend(moves.then(|| warning.to_owned()));
                Ok(Done { warnings, ..Outcome::Schema(plan.event).into() })
            }
            Ok(Proposed::Nothing) => Ok(Outcome::Void.into()),
            Err(failure) => Err(errors::of_proposal(&failure)),
        }
    }

    async fn read_row(
        &self,
        plan: ReadRowPlan,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        FrontCounters::count(&self.counters.row_reads);
        let ReadRowPlan { table, key, level, at_least, mut answer } = plan;
        let asked = at_least.is_some().then(|| Arc::clone(&table));
        let read = RowRead { table, key: key.clone(), level, at_least };
        match read_with_static_row(read, &mut answer, coordinator).await {
            Ok(FoundRow { row, ack_count }) => Ok(Done {
                collects: None,
                is_logged: false,
                _memory: self.memory.share(row.bytes())?,
                outcome: Outcome::Row { answer, key, row },
                warnings: ack_count.warning().into_iter().collect(),
            }),
            Err(error) => Err(self.with_reasons(errors::of_read(&error), asked.as_ref(), &key)),
        }
    }

    async fn read_partition(
        &self,
        plan: ReadPartitionPlan,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        FrontCounters::count(&self.counters.page_reads);
        let mut page = plan.page;
        let read = self.read_rounds(&plan.table, plan.order, plan.level, &mut page, coordinator);
        let memory = read.await;
        FrontCounters::add(&self.counters.deleted_rows, page.deleted());
        let (memory, page) = (memory?, page.finish());
        let warnings = page.warnings().to_vec();
        Ok(Done { warnings, _memory: memory, ..Outcome::Page(page).into() })
    }

    /// Reads until the page is complete; what it takes of the memory of all.
    async fn read_rounds(
        &self,
        table: &Arc<Table>,
        order: Order,
        level: Consistency,
        page: &mut PageOp,
        coordinator: &Coordinator,
    ) -> Result<Option<MemoryPermit>, ErrorReply> {
        let mut deadline = coordinator.read_deadline();
        let mut memory = None;
        while let Some(round) = page.next_round() {
            let read = RangeRead {
                table: Arc::clone(table),
                tokens: round.tokens,
                range: round.range,
                rows_max: round.rows_max,
                order,
                level,
            };
            match coordinator.read_range(&read, deadline).await {
                Ok(merged) => page.on_rows(merged.rows, merged.resume_after)?,
                Err(ReadError::Timeout { .. }) if page.on_late() => break,
                Err(error) => return Err(errors::of_read(&error)),
            }
            drop(memory.take());
            memory = self.memory.share(page.bytes())?;
            if page.is_searching() && coordinator.is_late(deadline) && page.on_late() {
                break;
            }
            if page.earns_time() {
                deadline = coordinator.read_deadline();
            }
        }
        Ok(memory)
    }

    /// The answer to a request that was carried out, or was not.
    pub(super) fn reply(
        &self,
        done: Result<Done, ErrorReply>,
        context: &RequestContext,
    ) -> ClientReply {
        let mut reply = ClientReply::default();
        let written = done.and_then(|done| {
            if let Outcome::Keyspace(keyspace) = &done.outcome {
                reply.keyspace = Some(keyspace.as_str().into());
            }
            if let Some(table) = &done.collects {
                FrontCounters::count(&self.counters.writes_leaving_siblings);
                self.collectors.name(table, self.parts.clock.now());
            }
            write_done(&done, &mut reply.bytes, context).map_err(|error| {
                if let PlanError::Damaged(damage) = &error {
                    tracing::error!(%damage, "a stored key cannot be read");
                }
                error.into()
            })
        });
        if let Err(error) = written {
            FrontCounters::count(&self.counters.errors);
            reply.bytes.clear();
            context.note(|| format!("Refused: {}", error.message));
            writer(&mut reply.bytes, context).error(&error);
        }
        self.end_trace(context, reply.bytes.len());
        reply
    }
}

fn writer<'a>(out: &'a mut BytesMut, context: &RequestContext) -> ReplyWriter<'a> {
    ReplyWriter::new(out, context.stream)
        .of_version(context.version)
        .compressed(context.compression)
        .traced(context.tracing_id())
}

fn is_unprepared(error: &ErrorReply) -> bool {
    matches!(error.kind, ErrorKind::Unprepared { .. })
}

/// Writes what a statement led to. The columns of a result are always told, also to a client that
/// asked to leave them out: they may be other ones than when it prepared the statement, and version
/// 4 of the protocol has no other way to say that. In version 5 the client names those that it knows.
fn write_done(done: &Done, out: &mut BytesMut, context: &RequestContext) -> Result<(), PlanError> {
    let writer = writer(out, context)
        .warned(&done.warnings)
        .with_known_columns(context.known_columns.as_deref());
    let skip_metadata = context.may_skip_columns;
    let head = |columns, paging_state| RowsHead { columns, paging_state, skip_metadata };
    match &done.outcome {
        Outcome::Void => writer.void(),
        Outcome::Keyspace(keyspace) => writer.set_keyspace(keyspace),
        Outcome::Schema(event) => writer.schema_change(event),
        Outcome::Rows(local) => {
            let mut rows = writer.rows(&head(&local.columns, local.paging_state.as_deref()));
            local.write(&mut rows);
            rows.finish();
        }
        Outcome::Row { answer, key, row } => {
            let mut rows = writer.rows(&head(answer.columns(), None));
            answer.write(&mut rows, key, row)?;
            rows.finish();
        }
        Outcome::Page(page) => {
            let mut rows = writer.rows(&head(page.columns(), page.paging_state()));
            page.write(&mut rows)?;
            rows.finish();
        }
    }
    Ok(())
}
