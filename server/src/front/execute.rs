//! Executes the plans that need a future: pages, metadata changes, and the reads and writes that
//! callbacks cannot finish.

use std::sync::Arc;
use std::time::Duration;

use plan::{
    ChangeStreamPlan, ChangesRead, ConditionalPlan, ConflictsOp, NodeQuery, ReadPartitionPlan,
    ReadRowPlan, RolePlan, SchemaPlan, TransactionPlan, TruncatePlan, WritePlan,
};
use schema::access::Proof;
use schema::{MetadataChange, Pushdown, RowKey};
use tokio::time::Instant;
use wire::{ErrorKind, ErrorReply};

use super::authors::removals;
use super::nearest::read_nearest;
use super::point_read::FirstRound;
use super::request::{Done, InFlightRequest, Outcome, RequestContext};
use super::slices::RoundJoiner;
use super::write::ReadyWrites;
use super::{Front, errors};
use crate::auth::Event;
use crate::coord::{Coordinator, RangePage, ReadError};
use crate::faults::plant;
use crate::heavy::TimeSlice;
use crate::memory::Reservation;
use crate::register::Proposed;

/// A read stops only between rounds. Once the rows of a round have taken this much CPU time to
/// evaluate, the later rounds are short.
const COSTLY_ROUND: Duration = Duration::from_millis(100);
const SHORT_ROUND_ROWS: u32 = 500;

/// The part of a bound request that a future executes.
pub(super) enum Work {
    /// A point read, from its start or after its first round.
    ReadRow(Box<ReadRowPlan>, Option<Box<FirstRound>>),
    ReadPage(Box<ReadPartitionPlan>),
    ReadChanges(Box<ChangeStreamPlan>),
    /// A write that must read first, with the first of its reads.
    ReadAndWrite(Box<(ChangesRead, WritePlan)>),
    Write(Box<ReadyWrites>),
    Conditional(Box<ConditionalPlan>),
    Transaction(Box<TransactionPlan>),
    Schema(Box<SchemaPlan>),
    Role(Box<RolePlan>),
    Truncate(Box<TruncatePlan>),
    Node(Box<NodeQuery>),
    Conflicts(Box<ConflictsOp>),
}

impl Front {
    /// Each kind of work is boxed separately. Otherwise every request would be as large as the
    /// largest future.
    pub(super) async fn execute(
        &self,
        work: Work,
        request: &InFlightRequest,
    ) -> Result<Done, ErrorReply> {
        let context = &request.context;
        let coordinator = self.coordinator(context.traced.as_deref());
        let share = Arc::clone(&context.client.share);
        let coordinator = &coordinator.for_request(Some(share), request.expected_bytes);
        let audited = |event, done| {
            self.audit_change(event, request, &done);
            done
        };
        match work {
            Work::ReadRow(plan, first) => Box::pin(self.read_row(*plan, first, coordinator)).await,
            Work::ReadPage(plan) => {
                Box::pin(self.read_partition(*plan, request, coordinator)).await
            }
            Work::ReadChanges(plan) => {
                Box::pin(self.read_changes(*plan, request, coordinator)).await
            }
            Work::ReadAndWrite(it) => {
                Box::pin(self.read_and_write(it.0, it.1, request, coordinator)).await
            }
            Work::Write(writes) => {
                Box::pin(writes.execute(&context.client.pauses, coordinator)).await
            }
            Work::Conditional(plan) => Box::pin(self.write_conditional(plan.into(), request)).await,
            Work::Transaction(plan) => Box::pin(self.transact(plan.into(), request)).await,
            Work::Schema(plan) => match Box::pin(self.change_schema(*plan, context)).await {
                unchanged @ Ok(Done { outcome: Outcome::Void, .. }) => unchanged,
                done => audited(Event::SchemaChange, done),
            },
            Work::Role(plan) => {
                audited(Event::RoleChange, Box::pin(self.change_roles(*plan, context)).await)
            }
            Work::Truncate(plan) => {
                let done = Box::pin(self.truncate(*plan, context)).await;
                audited(Event::SchemaChange, done.map(|()| Outcome::Void.into()))
            }
            Work::Node(query) => Box::pin(self.node_rows(*query)).await,
            Work::Conflicts(op) => Box::pin(self.conflicts(*op)).await,
        }
    }

    /// Proposes a client's change. The register checks the client's rights again, because this
    /// node's metadata may be old. For a change of roles, it also checks `proof`.
    pub(super) async fn propose(
        &self,
        change: MetadataChange,
        proof: Option<Proof>,
        context: &RequestContext,
        deadline: Instant,
    ) -> Result<Proposed, ErrorReply> {
        let of_client = |change: MetadataChange| {
            self.snapshot().map(|it| change.on_behalf_of(&context.actor, &it.value.access))
        };
        plant!(self.parts.config.faults(), TrustCoordinator, {
            let proposed = self.parts.proposals.propose(change, deadline).await;
            return proposed.map_err(|failure| errors::of_proposal(&failure));
        });
        let removed = removals(&change);
        let change = match (change, proof) {
            (MetadataChange::Role(change), Some(proof)) => {
                MetadataChange::WithProof { actor: context.actor.clone(), proof, change }
            }
            (MetadataChange::WithLog(change), _) => {
                MetadataChange::WithLog(Box::new(of_client(*change)?))
            }
            (change, _) => of_client(change)?,
        };
        let proposed = self.parts.proposals.propose(change, deadline).await;
        if let (Ok(Proposed::Chosen { epoch }), Some(role)) = (&proposed, context.actor.role()) {
            for removal in removed {
                self.parts.cluster.note_author(self.parts.clock.wall_us(), removal, role, *epoch);
            }
        }
        proposed.map_err(|failure| errors::of_proposal(&failure))
    }

    async fn change_schema(
        &self,
        plan: SchemaPlan,
        context: &RequestContext,
    ) -> Result<Done, ErrorReply> {
        self.counters.schema_changes.increment();
        let deadline = self.parts.clock.now() + self.parts.config.timeouts.metadata;
        let exists = plan.change.adds_only_existing(&self.snapshot()?.value);
        let replicates =
            matches!(plan.change, MetadataChange::AlterKeyspace { strategy: Some(_), .. });
        let sets_options =
            matches!(plan.change, MetadataChange::AlterKeyspace { strategy: None, .. });
        let SchemaPlan { change, event, mut warnings } = plan;
        let logged =
            change.sets_cdc().map(|(keyspace, name)| (keyspace.to_owned(), name.to_owned()));
        let mut of_log = Vec::new();
        let change =
            if logged.is_some() { MetadataChange::WithLog(Box::new(change)) } else { change };
        let proposed = if exists {
            self.propose_briefly(change, context, deadline).await?
        } else {
            Some(self.propose(change, None, context, deadline).await?)
        };
        let Some(proposed) = proposed else {
            let warning = "the seeds have not confirmed that the object exists: this node has it, but \
                           may have missed a DROP";
            return Ok(Done { warnings: vec![warning.to_owned()], ..Outcome::Void.into() });
        };
        if let Some((keyspace, name)) = &logged {
            of_log.extend(self.confirm_log(keyspace, name).await);
        }
        match proposed {
            Proposed::Chosen { .. } => {
                let snapshot = self.parts.cluster.snapshot();
                let moves = replicates && snapshot.is_some_and(|it| !it.value.is_settled());
                let warning = "partitions are moving: `starling status` shows the progress";
                warnings.extend(of_log.into_iter().chain(moves.then(|| warning.to_owned())));
                warnings.extend(self.parts.proposals.unconfirmed_warning().await);
                Ok(Done { warnings, ..Outcome::Schema(event).into() })
            }
            // An option that has no effect changes nothing, and its warning says why.
            Proposed::Nothing if sets_options => Ok(Done { warnings, ..Outcome::Void.into() }),
            Proposed::Nothing => Ok(Done { warnings: of_log, ..Outcome::Void.into() }),
        }
    }

    /// Proposes a change that the client can do without. Returns `None` if the seeds do not agree
    /// within `timeouts.write`. Its default of 2 s equals the Java driver's request timeout, so that
    /// driver can time out first.
    async fn propose_briefly(
        &self,
        change: MetadataChange,
        context: &RequestContext,
        deadline: Instant,
    ) -> Result<Option<Proposed>, ErrorReply> {
        if !self.parts.cluster.has_live_majority() {
            return Ok(None);
        }
        let deadline = deadline.min(self.parts.clock.now() + self.parts.config.timeouts.write);
        match self.propose(change, None, context, deadline).await {
            Err(ErrorReply { kind: ErrorKind::Server, .. }) => Ok(None),
            proposed => proposed.map(Some),
        }
    }

    async fn read_partition(
        &self,
        mut plan: ReadPartitionPlan,
        request: &InFlightRequest,
        coordinator: &Coordinator,
    ) -> Result<Done, ErrorReply> {
        self.counters.page_reads.increment();
        let mut stood_in = None;
        let memory = self.read_rounds(&mut plan, &mut stood_in, coordinator).await;
        let page = plan.page;
        request.set_rows_read(page.rows_read());
        self.counters.deleted_rows.add(page.deleted() as u64);
        let (memory, page) = (memory?, page.finish());
        let warnings = page.warnings().iter().cloned().chain(stood_in).collect();
        Ok(Done { warnings, _memory: memory, ..Outcome::Page(page).into() })
    }

    /// Reads rounds until the page is complete. Returns the memory permit for the page's rows.
    /// `stood_in` gets the warning of a round that needed stand-ins.
    async fn read_rounds(
        &self,
        plan: &mut ReadPartitionPlan,
        stood_in: &mut Option<String>,
        coordinator: &Coordinator,
    ) -> Result<Option<Reservation>, ErrorReply> {
        let (mut memory, mut search) = (None, None);
        if let Some(nearest) = plan.nearest.take() {
            Box::pin(read_nearest(plan, &nearest, coordinator)).await?;
            memory = self.memory.share(plan.page.bytes())?;
        }
        let (clock, mut deadline) = (self.parts.clock.as_ref(), coordinator.read_deadline());
        let mut slice = TimeSlice::new(clock.now());
        let pushdown = plan.page.pushdown().map(|it| Arc::new(it) as Arc<dyn Pushdown>);
        let (mut previous, mut joiner) = (None, RoundJoiner::new(pushdown.clone()));
        let mut is_costly = false;
        while let Some(mut round) = plan.page.next_round() {
            let rows_max = if is_costly { SHORT_ROUND_ROWS } else { u32::MAX };
            round.rows_max = round.rows_max.min(rows_max);
            let is_new = previous.replace(*round.tokens.start()) != Some(*round.tokens.start());
            if is_new && plan.table.view_of.is_none() {
                self.sample_keys(false, || plan.page.partition().cloned());
            }
            let mut is_partial = false;
            let may_search = !plan.searches.is_empty() && !round.is_static();
            let read = plan.range_read(round);
            let ReadPartitionPlan { table, page, serial_key, searches, .. } = &mut *plan;
            if let Some(key) = serial_key {
                Box::pin(self.read_page_serially((table, key), read.order, page, deadline)).await?;
            } else {
                if may_search && search.is_none() {
                    search = Box::pin(coordinator.most_selective(&read, searches)).await.cloned();
                }
                let merged = if let Some(view) = &table.view_of {
                    let now_us = page.now_us();
                    let keeps_siblings = page.needs_all_siblings();
                    let found =
                        coordinator.read_view(&read, view, now_us, keeps_siblings, deadline);
                    Box::pin(found).await.map(|rows| Some(RangePage::from(rows)))
                } else if let Some(it) = search.as_ref()
                    && may_search
                {
                    let found = Box::pin(coordinator.read_matching(&read, it, deadline)).await;
                    found.map(|rows| rows.map(RangePage::from))
                } else if searches.is_empty()
                    && let Some(found) =
                        joiner.read(page, &read, rows_max, coordinator, deadline).await
                {
                    found.map(Some)
                } else {
                    let found = coordinator
                        .read_range_or_stand_ins(&read, pushdown.as_ref(), deadline)
                        .await;
                    found.map(|(merged, warning)| {
                        *stood_in = warning.or(stood_in.take());
                        Some(merged)
                    })
                };
                match merged {
                    Ok(Some(merged)) => {
                        let is_long =
                            merged.rows.len() + joiner.later_rows() > SHORT_ROUND_ROWS as usize;
                        let limit = is_long.then(|| clock.thread_cpu_time() + COSTLY_ROUND);
                        is_partial = joiner.is_partial();
                        joiner.answer(page, merged, |partition| {
                            previous = RowKey::token_of(partition.as_bytes());
                            self.sample_keys(false, || Some(partition.clone()));
                        })?;
                        is_costly |= limit.is_some_and(|it| clock.thread_cpu_time() > it);
                    }
                    // The rest of the page is scanned.
                    Ok(None) => searches.clear(),
                    Err(ReadError::Timeout { .. } | ReadError::Overloaded) if page.on_late() => {
                        break;
                    }
                    Err(error) => return Err(errors::of_read(&error)),
                }
            }
            drop(memory.take());
            memory = self.memory.share(page.bytes())?;
            if page.is_complete() {
                break;
            }
            slice.pause(clock).await;
            let is_over = clock.now() >= deadline && !page.extends_deadline();
            let is_late = is_over || (page.is_searching() && coordinator.is_late(deadline));
            if is_late && page.on_late() {
                break;
            } else if is_over && !is_partial {
                // After a partial read, the next round reports the error of the missing partition.
                return Err(errors::of_late_page(plan.level));
            } else if page.extends_deadline() {
                deadline = coordinator.read_deadline();
            }
            skip_dead_rows(plan, coordinator, deadline).await?;
        }
        Ok(memory)
    }
}

/// Skips deleted and expired rows on the replicas, if the last round ended with many of them.
async fn skip_dead_rows(
    plan: &mut ReadPartitionPlan,
    coordinator: &Coordinator,
    deadline: Instant,
) -> Result<(), ErrorReply> {
    let reads_ranges =
        plan.serial_key.is_none() && plan.searches.is_empty() && plan.table.view_of.is_none();
    let Some(round) = plan.page.next_skip().filter(|_| reads_ranges) else { return Ok(()) };
    let (read, now_us) = (plan.range_read(round), plan.page.now_us());
    if let Some(run) = Box::pin(coordinator.skip_dead(&read, now_us, deadline)).await {
        plan.page.on_skipped(run.count, run.next.as_deref())?;
    }
    Ok(())
}
