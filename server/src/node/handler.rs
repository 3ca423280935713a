//! What other nodes ask, carried out.
//!
//! A request about rows of a newer epoch is carried out only after this node has fetched that epoch
//! from the sender: an unknown table is never treated as an empty one, and one who owns no part of a
//! row does not answer for it.

mod batches;
mod upkeep;

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::version::SiblingLimits;
use ring::{HostId, Token};
use schema::{KeyRange, Order, ReadDigest, RowKey, Table, TableEpoch};
use tokio::sync::mpsc;
use types::Consistency;
use uuid::Uuid;

use super::table_epoch::current_table;
use crate::backup::Backups;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::coord::{Coordinator, page_answer};
use crate::peer::{
    Answers, Body, Class, Handler, HandlerStart, Hello, PeerAnswer, PeerRequest, Pool, Received,
    Refusal, RowList, Target,
};
use crate::register::{MetadataCache, Proposals};
use crate::replica::{Missed, Replica, ReplicaPage, WriteFailure};
use crate::store::clock_bound::peer_bound;
use crate::store::engine::Engine;
use crate::store::peer_epochs::peer_epoch;
use crate::trace::{Component, Trace, Traces, encode_kept};
use crate::upkeep::anti_entropy::{AntiEntropy, Asked};
use crate::upkeep::gossip::Heartbeat;

/// Carries out requests of other nodes.
pub(crate) struct PeerHandler {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) metadata_cache: Arc<MetadataCache>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    pub(crate) heartbeats: mpsc::Sender<Heartbeat>,
    pub(crate) limits: SiblingLimits,
    /// A row that was made longer ago than this is refused.
    pub(crate) age_max: Duration,
    /// Where other nodes reach this one.
    pub(crate) internode: SocketAddr,
    /// What clients of this node have traced.
    pub(crate) traces: Arc<Traces>,
    /// Copies of this node's store.
    pub(crate) backups: Arc<Backups>,
    /// A bug that tests plant: whether answers tell of the metadata that this node knew when a write came.
    pub(crate) looks_once: bool,
}

impl Handler for PeerHandler {
    fn begin(&self, from: &Hello, received: Received, answers: &Arc<Answers>) -> HandlerStart {
        if received.trace.is_on() || received.epoch > self.cluster.epoch() {
            return HandlerStart::Later(received);
        }
        if is_about_rows(&received.request) && !self.is_member(from) {
            return HandlerStart::Done(PeerAnswer::Refused(Refusal::NotReady), Body::new());
        }
        let (id, body) = (received.id, received.body.clone());
        let done = match &received.request {
            PeerRequest::ReadRow { as_stand_in, digest } => {
                self.read_row(body, *as_stand_in, *digest)
            }
            PeerRequest::Apply { made_us, missed, as_stand_in } => {
                match self.to_apply(body, *made_us, missed, *as_stand_in) {
                    Ok(Merge { rows, missed, table_epochs }) => {
                        let (cluster, answers) = (Arc::clone(&self.cluster), Arc::clone(answers));
                        let known = self.looks_once.then(|| cluster.epoch());
                        self.replica.apply_with_callback(rows, &missed, move |applied| {
                            let applied = applied.map_err(|failure| refusal(&failure));
                            let applied =
                                applied.and_then(|()| still_current(&cluster, &table_epochs));
                            let answer =
                                applied.map_or_else(PeerAnswer::Refused, |()| PeerAnswer::Applied);
                            answers.put(id, known.unwrap_or_else(|| cluster.epoch()), answer);
                        });
                        return HandlerStart::UnderWay;
                    }
                    Err(refusal) => Err(refusal),
                }
            }
            _ => return HandlerStart::Later(received),
        };
        let (answer, body) =
            done.unwrap_or_else(|refusal| (PeerAnswer::Refused(refusal), Body::new()));
        HandlerStart::Done(answer, body)
    }

    async fn handle(&self, from: Arc<Hello>, received: Received) -> Option<(PeerAnswer, Body)> {
        if received.request == PeerRequest::Gossip {
            // A full inbox drops heartbeats; the next ones say the same.
            let _ = self.heartbeats.try_send((from.internode, received.body));
            return None;
        }
        let trace = received.trace.clone();
        trace.note(Component::Replica, || {
            format!("Asked by {}: {}", from.internode, work(&received))
        });
        // A greeting is answered after that too: the node that made the change waits for it.
        let knows =
            received.request == PeerRequest::Register || self.catch_up(&from, &received).await;
        if is_about_rows(&received.request) && !(knows && self.is_member(&from)) {
            return Some((PeerAnswer::Refused(Refusal::NotReady), Body::new()));
        }
        let (answer, body) = match self.execute(&from, received).await {
            Ok((answer, body)) => (answer, body),
            Err(refusal) => (PeerAnswer::Refused(refusal), Body::new()),
        };
        trace.note(Component::Replica, || done(&answer, &body));
        Some((answer, body))
    }

    fn epoch(&self) -> u64 {
        self.cluster.epoch()
    }

    fn trace(&self) -> Trace {
        Trace::begin(Arc::clone(&self.clock), self.internode)
    }
}

type Outcome = Result<(PeerAnswer, Body), Refusal>;

impl PeerHandler {
    /// Whether a node may ask about rows. One that is no member any more gives nothing: what it has may have been
    /// deleted and purged since.
    fn is_member(&self, from: &Hello) -> bool {
        self.cluster.snapshot().is_some_and(|snapshot| snapshot.member(from.host).is_some())
    }

    /// Whether this node knows the epoch that the request was made under.
    async fn catch_up(&self, from: &Hello, received: &Received) -> bool {
        if received.epoch <= self.cluster.epoch() {
            return true;
        }
        let deadline = self.clock.now() + Duration::from_millis(received.wait_ms.into());
        self.metadata_cache.catch_up(from.internode, received.epoch, deadline).await
    }

    /// What there is most of is carried out here, all else in a future of its own: each request has
    /// the size of the largest one.
    async fn execute(&self, from: &Hello, received: Received) -> Outcome {
        match received.request {
            PeerRequest::Apply { made_us, missed, as_stand_in } => {
                self.apply(received.body, made_us, &missed, as_stand_in).await
            }
            PeerRequest::ReadRow { as_stand_in, digest } => {
                self.read_row(received.body, as_stand_in, digest)
            }
            _ => Box::pin(self.execute_other(from, received)).await,
        }
    }

    fn read_row(&self, key: Bytes, as_stand_in: bool, digest: bool) -> Outcome {
        if self.anti_entropy.fence().is_up() {
            return Err(Refusal::Fenced);
        }
        let (key, table) = self.row(key, as_stand_in)?;
        if digest {
            let digest = self.replica.digest(table.conflict, &key);
            let ReadDigest(digest) = digest.map_err(|_| Refusal::StoreFailed)?;
            return Ok((PeerAnswer::Digest(digest), Body::new()));
        }
        let row = self.replica.fetch(table.conflict, &key);
        let row = row.map_err(|_| Refusal::StoreFailed)?;
        Ok((PeerAnswer::Row, row.iter().map(|row| Bytes::from(row.encode())).collect()))
    }

    async fn execute_other(&self, from: &Hello, received: Received) -> Outcome {
        let wait = Duration::from_millis(received.wait_ms.into());
        match received.request {
            PeerRequest::Ping | PeerRequest::Gossip => Ok((PeerAnswer::Pong, Body::new())),
            PeerRequest::Metadata => {
                let value = self.cluster.snapshot().map(|snapshot| snapshot.value.encode());
                Ok((PeerAnswer::Metadata, value.into_iter().collect()))
            }
            PeerRequest::Register => self.vote(received.body).await,
            PeerRequest::Propose => {
                let outcome = self.proposals.propose_forwarded(&received.body, wait).await;
                Ok((PeerAnswer::Proposed, Body::from_iter([outcome.ok_or(Refusal::Damaged)?])))
            }
            PeerRequest::HighestEpoch { store } => {
                let epoch = peer_epoch(self.engine.as_ref(), store);
                let epoch = epoch.map_err(|_| Refusal::StoreFailed)?.unwrap_or(0);
                let bound_us = peer_bound(self.engine.as_ref(), store);
                let bound_us = bound_us.map_err(|_| Refusal::StoreFailed)?;
                let bound_us = bound_us.max(self.cluster.clock_bound_of(store));
                Ok((PeerAnswer::HighestEpoch { epoch, bound_us }, Body::new()))
            }
            PeerRequest::Write { level, as_stand_in } => {
                self.write(received.body, level, as_stand_in, wait, received.trace).await
            }
            PeerRequest::Apply { .. } | PeerRequest::ReadRow { .. } => {
                unreachable!("`carry_out` has carried them out")
            }
            PeerRequest::RepairRows { made_us } => self.repair_rows(received.body, made_us).await,
            PeerRequest::ReadRange { .. } if self.anti_entropy.fence().is_up() => {
                Err(Refusal::Fenced)
            }
            PeerRequest::ReadRange {
                table,
                table_epoch,
                first,
                last,
                start_len,
                rows_max,
                is_reverse,
                as_stand_in,
                digest,
            } => {
                let (start, end) = received.split_body(start_len).ok_or(Refusal::Damaged)?;
                let order = if is_reverse { Order::Reverse } else { Order::Forward };
                let table_epoch = TableEpoch { table, epoch: table_epoch };
                let tokens = Token::new(first)..=Token::new(last);
                let asked = if end.is_empty() {
                    KeyRange::from(start)
                } else {
                    KeyRange::between(start, end)
                };
                let table = self.table(table_epoch, &tokens, as_stand_in)?;
                let page =
                    self.read_range(&table, table_epoch, &tokens, &asked, order, rows_max)?;
                Ok(page_answer(&page, digest))
            }
            PeerRequest::Probe { host } => self.probe(host, wait).await,
            PeerRequest::Hint { missed } => self.keep_hints(received.body, &missed).await,
            PeerRequest::Exchange { table, table_epoch, is_fenced, made_us } => {
                let table_epoch = TableEpoch { table, epoch: table_epoch };
                let asked = Asked { from: from.host, table_epoch, is_fenced, made_us };
                let answer = self.anti_entropy.answer(asked, &received.body).await;
                let (is_fenced, reply) = answer?;
                Ok((PeerAnswer::Exchanged { is_fenced }, Body::from_iter([Bytes::from(reply)])))
            }
            PeerRequest::HasHints { table, table_epoch, partition } => {
                self.has_hints(TableEpoch { table, epoch: table_epoch }, partition)
            }
            PeerRequest::Holding { table, table_epoch, partition } => {
                let table_epoch = TableEpoch { table, epoch: table_epoch };
                self.holding(table_epoch, partition, received.body).await
            }
            PeerRequest::Purge { made_us } => self.purge(received.body, made_us).await,
            PeerRequest::Recall => {
                let recalls = self.anti_entropy.recall(from.host, received.body).await?;
                Ok((PeerAnswer::Recall, Body::from_iter([Bytes::from(recalls)])))
            }
            PeerRequest::KeepBatch { id } => self.keep_batch(id, received.body).await,
            PeerRequest::ForgetBatch { id, is_withdrawn } => {
                self.forget_batch(id, is_withdrawn).await
            }
            PeerRequest::Trace { session } => Ok((PeerAnswer::Trace, self.trace_of(session))),
            PeerRequest::Copy => {
                let copied = self.backups.copy_for(&received.body).await;
                Ok((PeerAnswer::Copied, Body::from_iter([copied.ok_or(Refusal::Damaged)?])))
            }
        }
    }

    /// The trace of this name, if this node keeps it.
    fn trace_of(&self, session: Uuid) -> Body {
        let kept = self.traces.find(session, self.clock.now());
        Body::from_iter(kept.map(|session| encode_kept(&session.show())))
    }

    /// Asks a member on behalf of a node that it does not answer.
    async fn probe(&self, host: HostId, wait: Duration) -> Outcome {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let member = snapshot.member(host).ok_or(Refusal::NotReady)?;
        let target = Target { address: member.internode, host: Some(host) };
        // What is left is for the way back.
        let deadline = self.clock.now() + wait / 4 * 3;
        let (class, body) = (Class::Control, Body::new());
        let asked = self.pool.call(target, class, 0, PeerRequest::Ping, body, deadline).await;
        let answers = asked.is_ok_and(|reply| reply.answer == PeerAnswer::Pong);
        Ok((if answers { PeerAnswer::Pong } else { PeerAnswer::Silent }, Body::new()))
    }

    async fn vote(&self, request: Bytes) -> Outcome {
        let answer = self.proposals.vote(request).await.ok_or(Refusal::StoreFailed)?;
        let answer = postcard::to_stdvec(&answer).expect("an answer in memory can be written");
        Ok((PeerAnswer::Register, Body::from_iter([Bytes::from(answer)])))
    }

    /// Coordinates a write that another node has forwarded.
    async fn write(
        &self,
        body: Bytes,
        level: Consistency,
        as_stand_in: bool,
        wait: Duration,
        trace: Trace,
    ) -> Outcome {
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        let placed =
            |(key, change)| self.row(key, as_stand_in).map(|(key, table)| (table, key, change));
        let changes = rows.into_iter().map(placed).collect::<Result<Vec<_>, _>>()?;
        let table_epochs = table_epochs(changes.iter().map(|(_, key, _)| key));
        let traced = trace.is_on().then(|| self.coordinator.tracing(trace));
        let coordinator = traced.as_ref().unwrap_or(&self.coordinator);
        let written = coordinator.write_forwarded(changes, level, wait, self.limits).await?;
        still_current(&self.cluster, &table_epochs)?;
        Ok((PeerAnswer::Written, Body::from_iter([written])))
    }

    async fn apply(
        &self,
        body: Bytes,
        made_us: i64,
        missed: &[HostId],
        as_stand_in: bool,
    ) -> Outcome {
        let Merge { rows, missed, table_epochs } =
            self.to_apply(body, made_us, missed, as_stand_in)?;
        self.replica.apply(rows, &missed).await.map_err(|failure| refusal(&failure))?;
        still_current(&self.cluster, &table_epochs)?;
        Ok((PeerAnswer::Applied, Body::new()))
    }

    /// The rows that another node has sent to be merged, if they may be.
    fn to_apply(
        &self,
        body: Bytes,
        made_us: i64,
        missed: &[HostId],
        as_stand_in: bool,
    ) -> Result<Merge, Refusal> {
        self.refuse_old(made_us)?;
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        let keys =
            rows.iter().map(|(key, _)| self.row(key.clone(), as_stand_in).map(|(key, _)| key));
        let table_epochs = table_epochs(&keys.collect::<Result<Vec<_>, _>>()?);
        if as_stand_in {
            self.admit(rows.iter().map(|(key, row)| key.len() + row.len()).sum())?;
        }
        let missed = if as_stand_in { missed.into() } else { self.coordinator.hinted(missed) };
        Ok(Merge { rows, missed, table_epochs })
    }

    /// Refuses rows that were read or made too long ago.
    fn refuse_old(&self, made_us: i64) -> Result<(), Refusal> {
        let age_us = self.clock.wall_us().saturating_sub(made_us);
        let is_old = i128::from(age_us) > self.age_max.as_micros().cast_signed();
        if is_old { Err(Refusal::Stale { age_us }) } else { Ok(()) }
    }

    /// Takes in rows of another node, if there is room for them.
    fn admit(&self, bytes: usize) -> Result<(), Refusal> {
        if self.replica.stand_in_quota().admit(bytes) { Ok(()) } else { Err(Refusal::NoStandIn) }
    }

    fn read_range(
        &self,
        table: &Table,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        asked: &KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<ReplicaPage, Refusal> {
        // What this node has outside of these tokens may be of partitions that are not its own.
        let range = asked.within(&table_epoch.range_of_tokens(tokens));
        if range.is_empty() {
            return Err(Refusal::Damaged);
        }
        let page = self.replica.fetch_range(table.conflict, &range, order, rows_max);
        page.map_err(|_| Refusal::StoreFailed)
    }

    /// The row of a key, if the table epoch that the key names is the current one and this node
    /// owns a part of the row, or stands in for one who does.
    fn row(&self, key: Bytes, as_stand_in: bool) -> Result<(RowKey, Arc<Table>), Refusal> {
        let key = RowKey::read(key).map_err(|_| Refusal::Damaged)?;
        let token = key.token();
        let table = self.table(key.table_epoch(), &(token..=token), as_stand_in)?;
        Ok((key, table))
    }

    /// The table, if this is its current epoch and this node owns a part of all these tokens, or
    /// stands in for those who do.
    fn table(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        as_stand_in: bool,
    ) -> Result<Arc<Table>, Refusal> {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let epoch = snapshot.epoch();
        let table = current_table(&snapshot, table_epoch)?;
        let keyspace = snapshot.keyspaces.get(&table.keyspace);
        let placement = &keyspace.ok_or(Refusal::NotReplica { epoch })?.placement;
        let ring = &snapshot.ring;
        let mine = |partition| placement.replicas(partition).contains(&self.cluster.me());
        let (first, last) = (ring.partition_of(*tokens.start()), ring.partition_of(*tokens.end()));
        let owns_all = if as_stand_in {
            true
        } else if first == last {
            mine(first)
        } else {
            ring.partitions().iter().filter(|it| (first..=last).contains(it)).all(mine)
        };
        if owns_all { Ok(Arc::clone(table)) } else { Err(Refusal::NotReplica { epoch }) }
    }
}

/// Rows that are to be merged into this node's own.
struct Merge {
    /// Keys and rows.
    rows: Vec<(Bytes, Bytes)>,
    /// Who is to be hinted that it has missed them.
    missed: Missed,
    table_epochs: Vec<TableEpoch>,
}

/// Whether rows that were written belong to current epochs of their tables still: else the client
/// that asked must not count them.
fn still_current(cluster: &Cluster, table_epochs: &[TableEpoch]) -> Result<(), Refusal> {
    let snapshot = cluster.snapshot().ok_or(Refusal::NotReady)?;
    table_epochs
        .iter()
        .try_for_each(|table_epoch| current_table(&snapshot, *table_epoch).map(|_| ()))
}

/// The epochs of tables that rows of one write belong to; of neighbours that have the same, one.
fn table_epochs<'a>(keys: impl IntoIterator<Item = &'a RowKey>) -> Vec<TableEpoch> {
    let mut table_epochs: Vec<TableEpoch> = keys.into_iter().map(RowKey::table_epoch).collect();
    table_epochs.dedup();
    table_epochs
}

fn is_about_rows(request: &PeerRequest) -> bool {
    matches!(
        request,
        PeerRequest::Write { .. }
            | PeerRequest::Apply { .. }
            | PeerRequest::ReadRow { .. }
            | PeerRequest::ReadRange { .. }
            | PeerRequest::Hint { .. }
            | PeerRequest::Exchange { .. }
            | PeerRequest::RepairRows { .. }
            | PeerRequest::HasHints { .. }
            | PeerRequest::Holding { .. }
            | PeerRequest::Purge { .. }
            | PeerRequest::Recall
            | PeerRequest::Copy
            | PeerRequest::KeepBatch { .. }
            | PeerRequest::ForgetBatch { .. }
    )
}

/// What another node asks for, in the words of a trace.
fn work(received: &Received) -> String {
    let bytes = received.body.len();
    match &received.request {
        PeerRequest::Write { level, .. } => {
            format!("a write to be stamped at {level}, {bytes} bytes")
        }
        PeerRequest::Apply { .. } => format!("rows to merge, {bytes} bytes"),
        PeerRequest::ReadRow { digest: true, .. } => "a digest of a row".to_owned(),
        PeerRequest::ReadRow { .. } => "a row".to_owned(),
        PeerRequest::ReadRange { digest: true, rows_max, .. } => {
            format!("a digest of up to {rows_max} rows of a range")
        }
        PeerRequest::ReadRange { rows_max, .. } => format!("up to {rows_max} rows of a range"),
        PeerRequest::Hint { .. } => "hints to keep".to_owned(),
        _ => format!("{bytes} bytes"),
    }
}

/// What it is answered.
fn done(answer: &PeerAnswer, body: &Body) -> String {
    let bytes: usize = body.iter().map(Bytes::len).sum();
    match answer {
        PeerAnswer::Applied => "Merged, and on disk here".to_owned(),
        PeerAnswer::Written => "The write is carried out".to_owned(),
        PeerAnswer::Row if bytes == 0 => "There is no such row here".to_owned(),
        PeerAnswer::Row => format!("Read the row here: {bytes} bytes"),
        PeerAnswer::Digest(_) => "Read a digest here".to_owned(),
        PeerAnswer::Rows { .. } => format!("Read rows of a range here: {bytes} bytes"),
        PeerAnswer::Refused(refusal) => format!("Refused: {refusal}"),
        _ => format!("Answered with {bytes} bytes"),
    }
}

fn refusal(failure: &WriteFailure) -> Refusal {
    match failure {
        WriteFailure::Damaged | WriteFailure::Row(_) => Refusal::Damaged,
        WriteFailure::Epoch(_) => Refusal::NotReady,
        WriteFailure::Overloaded => Refusal::Overloaded,
        WriteFailure::NoSpace => Refusal::NoSpace,
        WriteFailure::Store | WriteFailure::NoSpaceAfterSending => Refusal::StoreFailed,
    }
}
