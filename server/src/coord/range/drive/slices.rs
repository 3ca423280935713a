//! Reads slices of several CQL partitions in one round, with one request to each node.
//!
//! Each partition has its own replicas, tally, digests and read repair, as if it were read alone.
//! Only the messages are shared.
//!
//! Invariant: the result covers the first partitions, without a gap. The round ends before a later
//! partition that fails or exceeds a limit. That partition is the first of the next round, where it
//! has the whole allowance and its error reaches the client.

use std::sync::Arc;

use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use ring::HostId;
use schema::{KeyRange, Order, Pushdown, RangeRead, RowKey, Snapshot, SpeculativeRetry};
use tokio::time::{Instant, timeout_at};

use super::RangeRequestKind;
use super::range_repair::RangeRepair;
use super::slices_codec::{Slices, SlicesQuery, SlicesResponse};
use crate::coord::Coordinator;
use crate::coord::drive::allowance::Reading;
use crate::coord::drive::attempt::{AttemptError, ReplicaEvent, ReplicaWait};
use crate::coord::drive::replica_error::ReplicaError;
use crate::coord::error::ReadError;
use crate::coord::placement::drive::replica_plan::{ReplicaPlan, keyspace_of};
use crate::coord::placement::latency::Kind;
use crate::coord::range::page::{PageResponse, PageResponses, RangePage, merge_slices};
use crate::coord::read::drive::speculation::Speculation;
use crate::coord::read::gather::{Hosts, ReplicaSelector};
use crate::faults::plant;
use crate::memory::Reservation;
use crate::peer::SlicesRequest;
use crate::replica::EncodedPage;

/// The approximate memory of a CQL partition in a round, without its rows.
const PARTITION_BYTES: usize = 1 << 10;

/// The least and the most that the nodes of a round divide among them, as multiples of the limit of
/// a read without a permit. That is 512 KiB, which a scan reads ahead too, and 4 MiB.
const BUDGET_MIN: usize = 16;
const BUDGET_MAX: usize = 128;

/// After a round that its byte limit has ended, the next limit is this many times larger.
const LIMIT_GROWTH: usize = 8;

/// A read of several CQL partitions of one table.
#[derive(Debug, Clone, Copy)]
pub struct SlicesRead<'a> {
    /// The table, the order, the level, and the maximum number of rows of each partition.
    pub read: &'a RangeRead,
    /// What to read of each partition. They may be in any order.
    pub partitions: &'a [Slices],
    /// A node reads no further partition once it has this many rows.
    pub total_rows_max: u32,
    /// What may be left out of a page if all its replicas agree.
    pub pushdown: Option<&'a Arc<dyn Pushdown>>,
}

impl Coordinator {
    /// Returns a page for each of the first CQL partitions.
    ///
    /// The result is empty if the slices of the first partition must be read separately: the level
    /// needs stand-ins, or they do not fit one message.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read_slices(
        &self,
        slices: &SlicesRead<'_>,
        deadline: Instant,
    ) -> Result<Vec<RangePage>, ReadError> {
        plant!(self.faults, ReadInParts, return Ok(Vec::new()));
        if slices.partitions.is_empty() {
            return Ok(Vec::new());
        }
        match self.with_restarts(deadline, || self.attempt_slices(slices, deadline)).await {
            Err(ReadError::Unavailable { .. } | ReadError::TooLarge { .. }) => Ok(Vec::new()),
            pages => pages,
        }
    }

    async fn attempt_slices(
        &self,
        slices: &SlicesRead<'_>,
        deadline: Instant,
    ) -> Result<Vec<RangePage>, AttemptError> {
        let mut allowance = self.allowance(slices.read.table.id, Reading::Page, deadline).await?;
        loop {
            let found = SlicesRound::run(allowance.coordinator(), *slices, deadline).await;
            match found {
                Err(AttemptError { error: ReadError::OverLimit { bytes }, .. }) => {
                    allowance.raise(bytes).await?;
                }
                outcome => return outcome,
            }
        }
    }
}

/// What does not change during a round.
struct SlicesRound<'a> {
    coordinator: &'a Coordinator,
    slices: SlicesRead<'a>,
    snapshot: Arc<Snapshot>,
    plans: Vec<Arc<ReplicaPlan>>,
    begun_us: i64,
    deadline: Instant,
}

/// The responses for one CQL partition.
struct PartitionRead {
    gather: ReplicaSelector,
    answers: PageResponses,
    /// The pages of stand-ins.
    held: Vec<Arc<EncodedPage>>,
    /// The size of its largest page.
    bytes: usize,
    is_done: bool,
}

/// The responses for the CQL partitions that the round still covers.
struct Progress {
    partitions: Vec<PartitionRead>,
    /// Whether a byte limit has removed partitions.
    is_full: bool,
    memory: Reservation,
}

/// A node, and what it is asked for each CQL partition, by index.
type NodeRequest = (HostId, Vec<(usize, RangeRequestKind)>);

/// The requests that have yet to be sent.
#[derive(Default)]
struct Unsent(Vec<NodeRequest>);

impl<'a> SlicesRound<'a> {
    async fn run(
        coordinator: &'a Coordinator,
        mut slices: SlicesRead<'a>,
        deadline: Instant,
    ) -> Result<Vec<RangePage>, AttemptError> {
        let snapshot = coordinator.metadata();
        let table = &slices.read.table;
        slices.pushdown = slices.pushdown.filter(|_| snapshot.table_by_id(table.id) == Some(table));
        let mut memory = coordinator.memory().requests.empty();
        if !memory.resize(slices.partitions.len() * PARTITION_BYTES) {
            slices.partitions = &slices.partitions[..1];
        }
        let begun_us = coordinator.clock.wall_us();
        let mut round = Self { coordinator, slices, snapshot, plans: vec![], begun_us, deadline };
        let mut of_replicas = Unsent::default();
        let mut of_stand_ins = Unsent::default();
        let partitions = round.plan(&mut of_replicas, &mut of_stand_ins)?;
        let Some(first) = round.plans.first() else { return Ok(Vec::new()) };
        if coordinator.clock.now() >= deadline {
            return Err(ReadError::timeout(first.tally()).into());
        }
        let mut hosts: Hosts = of_replicas.0.iter().map(|(host, _)| *host).collect();
        hosts.extend(partitions[0].gather.unheard());
        hosts.retain(|host| *host != coordinator.cluster.me());
        let retry = table.speculative_retry;
        let speculation = coordinator.speculation(retry, &hosts, Kind::Range, deadline);
        let at_last = speculation.at_last();
        let mut wait = ReplicaWait::new(speculation);
        let mut progress = Progress { partitions, is_full: false, memory };
        // A stand-in that does not respond needs a timeout of its own.
        let ask = |request| timeout_at(at_last, round.ask(request, at_last));
        let held = join_all(of_stand_ins.0.into_iter().map(ask));
        let (asked, held) =
            join(round.ask_replicas(&mut progress, of_replicas, &mut wait), held).await;
        asked?;
        for (request, response) in held.into_iter().flatten() {
            match response {
                Ok(response) => progress.on_response(request, response),
                Err(ReplicaError::OverLimit { bytes }) => {
                    return Err(ReadError::OverLimit { bytes }.into());
                }
                Err(_) => {}
            }
        }
        round.finish(progress, &wait.speculation).await
    }

    /// Chooses the nodes of each CQL partition, up to the first one that cannot be read this way.
    fn plan(
        &mut self,
        of_replicas: &mut Unsent,
        of_stand_ins: &mut Unsent,
    ) -> Result<Vec<PartitionRead>, AttemptError> {
        let coordinator = self.coordinator;
        let snapshot = &self.snapshot;
        let read = self.slices.read;
        let keyspace = keyspace_of(snapshot, &read.table)?;
        // Partitions with the same replicas rank them alike, so that fewer nodes are asked.
        let mut rankings = Vec::<Hosts>::new();
        let mut partitions = Vec::with_capacity(self.slices.partitions.len());
        for (at, ranges) in self.slices.partitions.iter().enumerate() {
            let Some(token) = RowKey::token_of(ranges[0].start()) else { break };
            let id = snapshot.ring.partition_of(token);
            let plan = coordinator.replica_plan_in(snapshot, keyspace, id, read.level, false);
            let Ok(plan) = plan else { break };
            let stand_ins = coordinator.range_stand_ins(&plan, &read.table, &(token..=token));
            let known = rankings.iter().position(|ranking| {
                ranking.len() == plan.alive.len()
                    && ranking.iter().all(|host| plan.alive.contains(host))
            });
            let ranking = known.unwrap_or_else(|| {
                rankings.push(coordinator.nearest(&plan));
                rankings.len() - 1
            });
            let (gather, hosts) = ReplicaSelector::begin(&rankings[ranking], plan.tally().clone());
            // The rows of stand-ins must be merged with whole rows and range tombstones.
            let mut wanted = RangeRequestKind::Page;
            if stand_ins.is_empty() {
                wanted = RangeRequestKind::Evaluated;
            }
            let (sender, others) = hosts.split_at(hosts.len().min(1));
            of_replicas.add(sender, at, wanted);
            of_replicas.add(others, at, RangeRequestKind::Digest);
            of_stand_ins.add(&stand_ins, at, RangeRequestKind::HeldPage);
            let answers = PageResponses::default();
            let held = Vec::new();
            partitions.push(PartitionRead { gather, answers, held, bytes: 0, is_done: false });
            self.plans.push(plan);
        }
        Ok(partitions)
    }

    /// Sends a request. The node's part of the round's bytes equals its part of the CQL partitions,
    /// so the memory of a round does not grow with the cluster.
    async fn ask(
        &self,
        (host, wanted): NodeRequest,
        deadline: Instant,
    ) -> (NodeRequest, Result<SlicesResponse, ReplicaError>) {
        let SlicesRead { read, partitions, total_rows_max, pushdown } = self.slices;
        let limit = self.coordinator.bytes_max();
        let small = self.coordinator.memory().large_bytes;
        let budget = limit.clamp(BUDGET_MIN * small, BUDGET_MAX * small);
        // A fetch names few partitions, which may be the largest ones.
        let least = if wanted[0].1 == RangeRequestKind::Page { small } else { 0 };
        let bytes_max = least.max(budget * wanted.len() / self.plans.len());
        let request = SlicesRequest {
            table: read.table.id.0,
            table_epoch: read.table.epoch,
            rows_max: read.rows_max,
            total_rows_max,
            bytes_max: u32::try_from(bytes_max).unwrap_or(u32::MAX),
            needs_first: wanted[0].0 == 0,
            is_reverse: read.order == Order::Reverse,
            metadata_epoch: self.snapshot.epoch(),
        };
        let query = SlicesQuery {
            table: Arc::clone(&read.table),
            request,
            pushdown: pushdown.cloned(),
            partitions: wanted
                .iter()
                .map(|&(at, kind)| (kind, Arc::clone(&partitions[at])))
                .collect(),
        };
        let plans: Vec<&ReplicaPlan> = wanted.iter().map(|&(at, _)| &*self.plans[at]).collect();
        let response =
            self.coordinator.client(plans[0], host, deadline).slices(query, &plans).await;
        ((host, wanted), response)
    }

    /// Sends the requests, and then fetches the pages whose digests differ and replaces the replicas
    /// that fail or are slow.
    async fn ask_replicas(
        &self,
        progress: &mut Progress,
        mut unsent: Unsent,
        wait: &mut ReplicaWait,
    ) -> Result<(), AttemptError> {
        let mut asked = FuturesUnordered::new();
        loop {
            for (at, partition) in progress.unfinished() {
                if partition.gather.is_met() {
                    let different =
                        partition.gather.on_different(partition.answers.take_different());
                    partition.is_done = different.is_empty();
                    plant!(self.coordinator.faults, CompareFirstKey, partition.is_done |= at > 0);
                    unsent.add(&different, at, RangeRequestKind::Page);
                }
            }
            let Some(first) = progress.partitions.iter().position(|partition| !partition.is_done)
            else {
                return Ok(());
            };
            for request in unsent.0.drain(..) {
                asked.push(self.ask(request, self.deadline));
            }
            match wait.next(&mut asked).await {
                ReplicaEvent::Response(request, found) => progress.on_response(request, found),
                ReplicaEvent::Failed((from, wanted)) => {
                    for (at, _) in wanted {
                        if let Some(partition) =
                            progress.partitions.get_mut(at).filter(|partition| !partition.is_done)
                        {
                            unsent.add(
                                &partition.gather.on_failed(from),
                                at,
                                RangeRequestKind::Page,
                            );
                        }
                    }
                }
                ReplicaEvent::Slow => {
                    for (at, partition) in progress.unfinished() {
                        let plan = &self.plans[at];
                        let table = &self.slices.read.table;
                        if self.coordinator.retry_of(plan, table) != SpeculativeRetry::Never {
                            unsent.add(&partition.gather.on_slow(), at, RangeRequestKind::Page);
                        }
                    }
                    wait.speculation.note_asked(unsent.0.first().map(|(host, _)| *host));
                }
                ReplicaEvent::Deadline if first > 0 => progress.partitions.truncate(first),
                ReplicaEvent::Restart | ReplicaEvent::Deadline => {
                    return Err(wait.fail(progress.partitions[first].gather.timeout()));
                }
            }
        }
    }

    /// Merges the pages of each CQL partition, and runs all their read repairs at once.
    async fn finish(
        &self,
        progress: Progress,
        speculation: &Speculation,
    ) -> Result<Vec<RangePage>, AttemptError> {
        let Self { coordinator, slices, begun_us, deadline, .. } = *self;
        let most = BUDGET_MAX * coordinator.memory().large_bytes;
        let larger = coordinator.bytes_max().saturating_mul(LIMIT_GROWTH).min(most);
        coordinator.expect_bytes(progress.bytes().max(if progress.is_full { larger } else { 0 }));
        let mut pages = Vec::with_capacity(self.plans.len());
        let mut repairs = Vec::new();
        for (at, partition) in progress.partitions.into_iter().enumerate() {
            let PartitionRead { gather, answers, held, .. } = partition;
            // The range tombstones of the pages are already cut to the slices.
            let range = &KeyRange::all();
            let (page, lacking) =
                coordinator.merge(range, slices.read, merge_slices, answers, &held)?;
            pages.push(page);
            if !lacking.is_empty() {
                let plan = &*self.plans[at];
                let wait = ReplicaWait::new(speculation.clone());
                let repair = RangeRepair { coordinator, plan, lacking, begun_us, deadline };
                repairs.push(async move { (at, repair.run(slices.read, &gather, wait).await) });
            }
        }
        for outcome in join_all(repairs).await {
            match outcome {
                (_, Ok(())) => {}
                (0, Err(failure)) => return Err(failure),
                (at, Err(_)) => pages.truncate(at),
            }
        }
        Ok(pages)
    }
}

impl Progress {
    fn unfinished(&mut self) -> impl Iterator<Item = (usize, &mut PartitionRead)> {
        self.partitions.iter_mut().enumerate().filter(|(_, partition)| !partition.is_done)
    }

    fn bytes(&self) -> usize {
        self.partitions.iter().map(|partition| partition.bytes).sum()
    }

    fn on_response(&mut self, (from, wanted): NodeRequest, response: SlicesResponse) {
        let mut pages = response.pages.into_iter();
        for (at, kind) in wanted {
            let page = pages.next();
            let is_held = kind == RangeRequestKind::HeldPage;
            let partition =
                self.partitions.get_mut(at).filter(|partition| is_held || !partition.is_done);
            let Some(partition) = partition else { continue };
            let Some((page, bytes)) = page else {
                self.partitions.truncate(at);
                self.is_full |= response.is_full;
                break;
            };
            partition.bytes = partition.bytes.max(bytes);
            if !is_held {
                partition.gather.on_answer(from);
                partition.answers.add(from, page);
            } else if let PageResponse::Page(page) = page {
                partition.held.push(page);
            }
        }
        // The allowance covers the first partition.
        let later =
            self.partitions.iter().skip(1).map(|partition| PARTITION_BYTES + partition.bytes);
        if !self.memory.resize(later.sum()) {
            self.partitions.truncate(1);
        }
    }
}

impl Unsent {
    fn add(&mut self, hosts: &[HostId], at: usize, kind: RangeRequestKind) {
        for host in hosts {
            match self.0.iter_mut().find(|(known, _)| known == host) {
                Some((_, wanted)) => wanted.push((at, kind)),
                None => self.0.push((*host, vec![(at, kind)])),
            }
        }
    }
}
