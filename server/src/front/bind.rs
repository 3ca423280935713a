//! Turns a client's QUERY, EXECUTE or BATCH into a plan. Every such request is bound here, once.
//!
//! Binding checks the permissions under the current metadata. No verdict is cached, so a REVOKE
//! also applies to prepared statements, later pages and retries.

use std::collections::BTreeMap;
use std::sync::Arc;

use plan::{self, BindContext, Budget, ClientDriver, LivePeers, Plan, PlanError, Prepared};
use repair::cells::WriteStamp;
use ring::HostId;
use schema::access::Rights;
use schema::{PeerMetadata, Snapshot};
use sql::{BatchShape, Shape};
use wire::{Batch, BatchKind, ErrorKind, ErrorReply, QueryParams, Values};

use super::Front;
use super::memory::ConnectionMemory;
use super::request::{InFlightRequest, RequestContext, StatementRequest};
use super::statement::{KnownStatement, SentColumns, parse, unprepared};
use crate::cluster::Cluster;
use crate::faults::plant;

/// How many prepared statements a connection caches.
const RECENT_MAX: usize = 8;

/// A connection does not cache a larger statement, so that its eviction frees its memory.
const RECENT_BYTES_MAX: usize = 64 << 10;

/// A request keeps the shape of a longer statement as text, because its syntax tree can be large.
const SYNTAX_TEXT_BYTES_MAX: usize = 2 << 10;

impl Front {
    /// Plans a request under the current metadata and binds its values. The planned statements are
    /// left in [`InFlightRequest::prepared`].
    pub(super) fn bind(
        &self,
        request: &mut InFlightRequest,
        recent: &mut RecentStatements,
        memory: &ConnectionMemory,
    ) -> Result<Plan, ErrorReply> {
        // The request itself is reserved first, so that an overloaded node refuses it before
        // planning.
        request.reserve(0, memory)?;
        let texts = Budget::of_plan();
        let plan = self.plan(request, recent, &texts)?;
        request.reserve(plan.bytes() + texts.spent(), memory)?;
        Ok(plan)
    }

    /// Builds the plan. Statements that were not prepared before count against `texts`.
    fn plan(
        &self,
        request: &mut InFlightRequest,
        recent: &mut RecentStatements,
        texts: &Budget,
    ) -> Result<Plan, ErrorReply> {
        let InFlightRequest { statement, context, prepared: planned, known, shape, clock, .. } =
            request;
        let snapshot = self.snapshot()?;
        // An earlier attempt of this request may have left its statements.
        planned.clear();
        let faults = self.parts.config.faults();
        let mut rights = &snapshot.rights;
        let first_snapshot;
        plant!(faults, KeepRights, {
            first_snapshot = Arc::clone(recent.first.get_or_insert(Arc::clone(&snapshot)));
            rights = &first_snapshot.rights;
        });
        let rights = rights.of(&context.actor).map_err(PlanError::from)?;
        let mut clock = *clock;
        plant!(faults, OneClockPerAddress, clock = None);
        let client = context.client.id.get().map(|id| (*id, clock));
        let (prepared, params) = match &*statement {
            StatementRequest::Query(query) => {
                let keyspace = context.keyspace.as_deref();
                let (of_text, prepared) = plan_text(&query.text, keyspace, &snapshot, texts);
                // The shape is set before an error returns, because the statistics count failures
                // too.
                *shape = Some(of_text);
                let prepared = prepared?;
                context.note(|| "Parsed".to_owned());
                (prepared, &query.params)
            }
            StatementRequest::Execute(execute) => {
                let found =
                    recent.find(self, &execute.id).ok_or_else(|| unprepared(&execute.id))?;
                (self.plan_execute(known.insert(found), &snapshot, context)?, &execute.params)
            }
            StatementRequest::Batch(batch) => {
                let mut shapes = BatchShape::default();
                let statements = self.plan_batch(batch, &snapshot, context, texts, &mut shapes);
                *shape = Some(Arc::new(shapes.finish(syntax_of(batch.kind))));
                let statements = statements?;
                let runs = statements.chunk_by(|one, next| Arc::ptr_eq(&one.0, &next.0));
                planned.extend(runs.map(|run| Arc::clone(&run[0].0)));
                let params = batch_params(batch);
                let bind_context = self.bind_context(&params, context.driver, &snapshot, rights);
                let short_stamp = self.short_stamp(planned, &bind_context);
                let bind_context = BindContext { client, short_stamp, ..bind_context };
                return Ok(plan::bind_batch(batch.kind, &statements, &bind_context)?);
            }
        };
        context.note(|| format!("Planned under epoch {} of the metadata", snapshot.epoch()));
        let bind_context = self.bind_context(params, context.driver, &snapshot, rights);
        let short_stamp = self.short_stamp(std::slice::from_ref(&prepared), &bind_context);
        let bind_context = BindContext { client, short_stamp, ..bind_context };
        let plan = prepared.bind(&params.values, &bind_context);
        planned.push(prepared);
        Ok(plan?)
    }

    /// Issues a short operation id for the request's timestamp, if it writes to an LWW table.
    fn short_stamp(
        &self,
        statements: &[Arc<Prepared>],
        request: &BindContext<'_>,
    ) -> Option<WriteStamp> {
        let timestamp = request.client_timestamp_us.unwrap_or(request.write_time_us);
        // A timestamp from the far future would keep all others out of its slot.
        let is_near = timestamp.saturating_sub(request.wall_us) <= self.limits.future_max_us;
        let writes_lww = statements.iter().any(|statement| statement.writes_lww());
        if is_near && writes_lww { self.operation_ids.issue(timestamp) } else { None }
    }

    fn plan_execute(
        &self,
        known: &KnownStatement,
        snapshot: &Snapshot,
        context: &RequestContext,
    ) -> Result<Arc<Prepared>, ErrorReply> {
        match known.under(snapshot) {
            // Protocol v5 sends changed result columns with the rows, so no new PREPARE is needed.
            Err(ErrorReply { kind: ErrorKind::Unprepared { .. }, .. })
                if context.known_columns.is_some() =>
            {
                self.statements.renew(known, snapshot, &context.actor)
            }
            prepared => prepared,
        }
    }

    fn plan_batch(
        &self,
        batch: &Batch,
        snapshot: &Snapshot,
        context: &RequestContext,
        texts: &Budget,
        shapes: &mut BatchShape,
    ) -> Result<Vec<(Arc<Prepared>, Values)>, ErrorReply> {
        let count = batch.statements.len();
        let max = self.limits.batch_statements_max;
        if count > max as usize {
            return Err(PlanError::BatchTooLong { count, max }.into());
        }
        let mut plan = |statement: &wire::Statement| match statement {
            wire::Statement::Text(text) => {
                let keyspace = context.keyspace.as_deref();
                let (shape, prepared) = plan_text(text, keyspace, snapshot, texts);
                shapes.add(&shape);
                prepared
            }
            wire::Statement::Prepared(id) => {
                let known = self.statements.find(id).ok_or_else(|| unprepared(id))?;
                shapes.add(&known.shape);
                known.under(snapshot)
            }
        };
        let mut planned = Vec::with_capacity(count);
        // Most batches repeat one prepared statement, which is looked up once.
        for run in
            batch.statements.chunk_by(|one, next| is_same_id(&one.statement, &next.statement))
        {
            let prepared = plan(&run[0].statement)?;
            planned.extend(run.iter().map(|it| (Arc::clone(&prepared), it.values.clone())));
        }
        Ok(planned)
    }

    /// The time, randomness, metadata and rights with which one attempt is bound.
    pub(super) fn bind_context<'a>(
        &'a self,
        params: &'a QueryParams,
        driver: ClientDriver,
        snapshot: &'a Snapshot,
        rights: &'a Rights,
    ) -> BindContext<'a> {
        let wall_us = self.parts.clock.wall_us();
        BindContext {
            now_us: params.now_us().unwrap_or(plan::expiry_clock_us(wall_us)),
            wall_us,
            own_wall_us: wall_us,
            write_time_us: self.parts.write_clock.tick_us(),
            client_timestamp_us: params.timestamp_us,
            client: None,
            operation: self.parts.random.next_u64(),
            short_stamp: None,
            consistency: params.consistency,
            page_size: params.page_size,
            paging_state: params.paging_state.as_deref(),
            snapshot,
            rights,
            driver,
            local: &self.parts.local,
            peer_metadata: self.parts.cluster.as_ref(),
            limits: &self.limits,
        }
    }
}

impl LivePeers for Cluster {
    fn live_peers(&self) -> BTreeMap<HostId, PeerMetadata> {
        let known = self.peer_metadata();
        let alive = self.alive();
        alive.iter().filter_map(|host| Some((*host, *known.get(host)?))).collect()
    }
}

/// The parameters that all statements of a batch share.
pub(super) fn batch_params(batch: &Batch) -> QueryParams {
    QueryParams {
        serial_consistency: batch.serial_consistency,
        timestamp_us: batch.timestamp_us,
        overrides: batch.overrides.clone(),
        ..QueryParams::at(batch.consistency)
    }
}

/// Parses and plans a statement that was not prepared. Its plan counts against `texts`. The shape
/// is returned even if the statement is invalid.
pub(super) fn plan_text(
    text: &str,
    keyspace: Option<&str>,
    snapshot: &Snapshot,
    texts: &Budget,
) -> (Arc<Shape>, Result<Arc<Prepared>, ErrorReply>) {
    let syntax = match parse(text) {
        Ok(syntax) => syntax,
        Err(error) => return (Arc::new(Shape::named("(a syntax error)")), Err(error)),
    };
    let prepared = plan::prepare(&syntax, keyspace, snapshot).and_then(|prepared| {
        texts.spend(prepared.bytes())?;
        Ok(Arc::new(prepared))
    });
    let shape = Shape::of(syntax, keyspace);
    let shape = if text.len() > SYNTAX_TEXT_BYTES_MAX { shape.printed() } else { shape };
    (Arc::new(shape), prepared.map_err(ErrorReply::from))
}

fn is_same_id(one: &wire::Statement, other: &wire::Statement) -> bool {
    matches!(one, wire::Statement::Prepared(_)) && one == other
}

fn syntax_of(kind: BatchKind) -> sql::BatchKind {
    match kind {
        BatchKind::Logged => sql::BatchKind::Logged,
        BatchKind::Unlogged => sql::BatchKind::Unlogged,
        BatchKind::Counter => sql::BatchKind::Counter,
    }
}

/// A connection's cache of its most recently used prepared statements.
#[derive(Debug, Default)]
pub(super) struct RecentStatements {
    statements: Vec<Arc<KnownStatement>>,
    next: usize,
    sent_columns: SentColumns,
    /// Fault injection: the metadata of the connection's first request.
    first: Option<Arc<Snapshot>>,
}

impl RecentStatements {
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
        if known.bytes > RECENT_BYTES_MAX {
            return Some(known);
        }
        if self.statements.len() < RECENT_MAX {
            self.statements.push(Arc::clone(&known));
        } else {
            self.statements[self.next] = Arc::clone(&known);
            self.next = (self.next + 1) % RECENT_MAX;
        }
        Some(known)
    }

    /// Records that the response to a PREPARE has sent the statement's columns to the client.
    pub(super) fn note_prepared(&mut self, known: &KnownStatement) {
        self.sent_columns.note(known);
    }

    /// Records that this connection sends changed result columns with the rows (protocol v5), so
    /// that they require no new PREPARE.
    pub(super) fn tell_columns_with_rows(&mut self) {
        self.sent_columns.come_with_rows();
    }

    /// Whether the client must prepare a statement again before it can decode the result.
    pub(super) fn is_outdated(&mut self, front: &Front, id: &[u8]) -> bool {
        self.find(front, id).is_some_and(|known| self.sent_columns.needs_new_prepare(&known))
    }
}
