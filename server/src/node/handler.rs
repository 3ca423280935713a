//! Executes requests from other nodes.
//!
//! Invariant: a row request with a newer metadata epoch is executed only after this node has
//! fetched that metadata from the sender. An unknown table is never treated as empty, and a node
//! serves a row only as its replica or as a stand-in.

mod batches;
mod change_log;
mod metadata;
mod reads;
mod rollbacks;
mod rows;
mod search;
mod upkeep;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use repair::changes::Cause;
use repair::version::SiblingLimits;
use ring::HostId;
use schema::{Snapshot, TableEpoch};
use tokio::sync::mpsc;
use uuid::Uuid;

use self::rows::IncomingRows;
use crate::auth::{Clients, Security};
use crate::backup::Backups;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::coord::Coordinator;
use crate::faults::{Faults, plant};
use crate::front::Front;
use crate::membership::gossip::Heartbeat;
use crate::membership::may_be_twin;
use crate::membership::notary::Notary;
use crate::membership::witness::Witness;
use crate::peer::{
    Answers, Body, Call, Class, Handler, HandlerStart, Hello, PeerAnswer, PeerRequest, Peers,
    ReceivedRequest, Refusal, decode, encode, legacy,
};
use crate::register::{MetadataCache, Proposals};
use crate::replica::{Replica, WriteFailure};
use crate::reports::Reports;
use crate::serial::Serial;
use crate::store::engine::Engine;
use crate::store::peer_mark::PeerMark;
use crate::trace::{Component, Trace, Traces, encode_trace};
use crate::upkeep::anti_entropy::AntiEntropy;
use crate::upkeep::shared_time;

/// Executes requests from other nodes.
pub(crate) struct PeerHandler {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) metadata_cache: Arc<MetadataCache>,
    pub(crate) peers: Peers,
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) serial: Arc<Serial>,
    /// Binds forwarded conditional statements.
    pub(crate) front: Arc<Front>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    pub(crate) witness: Arc<Witness>,
    pub(crate) heartbeats: mpsc::Sender<Heartbeat>,
    pub(crate) limits: SiblingLimits,
    /// Half of `gc.age`. Older rows are rejected in every table.
    pub(crate) age_max: Duration,
    /// This node's advertised internode address.
    pub(crate) internode: SocketAddr,
    /// The traces of this node's client requests.
    pub(crate) traces: Arc<Traces>,
    /// Creates backup copies of this node's store.
    pub(crate) backups: Arc<Backups>,
    pub(crate) security: Option<Arc<Security>>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) reports: Arc<Reports>,
    pub(crate) notary: Notary,
    pub(crate) peer_mark: Arc<PeerMark>,
    pub(crate) faults: Faults,
}

impl Handler for PeerHandler {
    fn begin(
        &self,
        from: &Hello,
        received: ReceivedRequest,
        answers: &Arc<Answers>,
    ) -> HandlerStart {
        // A traced response carries this node's events, which only `handle` can add.
        let is_ready = !received.trace.is_on() && received.epoch <= self.cluster.epoch();
        let may_wait = matches!(from.class, Class::LargeRows | Class::Upkeep);
        if !is_ready || may_wait || !self.may_serve(from, &received) {
            return HandlerStart::Later(received);
        }
        let read = match received.request {
            PeerRequest::Apply { created_us, missed, as_stand_in } => {
                let (id, answers) = (received.id, Arc::clone(answers));
                let body = received.body;
                let rows =
                    IncomingRows { body, created_us, missed, as_stand_in, cause: Cause::Write };
                plant!(self.faults, LookOnce, {
                    let early_epoch = self.cluster.epoch();
                    self.apply(rows, move |_, answer| answers.put(id, early_epoch, answer));
                    return HandlerStart::UnderWay;
                });
                self.apply(rows, move |cluster, answer| answers.put(id, cluster.epoch(), answer));
                return HandlerStart::UnderWay;
            }
            _ => self.read_now(&received),
        };
        match read.map(response) {
            Some((answer, body)) => HandlerStart::Done(answer, body),
            None => HandlerStart::Later(received),
        }
    }

    async fn handle(
        &self,
        from: Arc<Hello>,
        mut received: ReceivedRequest,
    ) -> Option<(PeerAnswer, Body)> {
        let is_outsider = self.is_outsider(&from, &received).await;
        if is_outsider && !is_open_to_outsiders(&received.request) {
            let has_response =
                !matches!(received.request, PeerRequest::Gossip | PeerRequest::RelayedRows { .. });
            return has_response.then(|| response(Err(Refusal::NotReady)));
        }
        if received.request == PeerRequest::Gossip {
            // A full inbox drops heartbeats. Later ones carry the same state.
            let _ = self.heartbeats.try_send((from.internode, received.body));
            return None;
        }
        if let PeerRequest::RelayedRows { id } = received.request {
            let wait = Duration::from_millis(received.wait_ms.into());
            self.coordinator.on_relayed_rows(id, received.body, wait);
            return None;
        }
        let trace = received.trace.clone();
        trace.note(Component::Replica, || {
            format!("Asked by {}: {}", from.internode, work(&received))
        });
        // Pings wait for the catch-up too: the node that changed the metadata relies on that.
        let is_vote =
            matches!(received.request, PeerRequest::Register | PeerRequest::RegisterDelta { .. });
        if !is_vote && !is_outsider {
            self.catch_up(&from, &mut received).await;
        }
        let (answer, body) = response(if self.may_serve(&from, &received) {
            self.execute(&from, received).await
        } else {
            Err(Refusal::NotReady)
        });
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
    /// A request about rows is served only under metadata at least as new as the sender's, and only
    /// for a member at its registered address. A former member or a copy may hold rows that were
    /// deleted and purged since.
    fn may_serve(&self, from: &Hello, received: &ReceivedRequest) -> bool {
        let is_current_member = |snapshot: Arc<Snapshot>| {
            snapshot.epoch() >= received.epoch
                && snapshot.member(from.host).is_some_and(|it| it.internode == from.internode)
                && !self.cluster.is_estranged(from.host)
        };
        !needs_membership(&received.request)
            || self.cluster.snapshot().is_some_and(is_current_member)
    }

    /// Whether the sender is estranged or may be a twin, as far as that matters for this request.
    async fn is_outsider(&self, from: &Hello, received: &ReceivedRequest) -> bool {
        plant!(self.faults, AdmitTwin, return false);
        // The probe for a twin is itself such a request, and must not cause another probe.
        if is_open_to_outsiders(&received.request) && received.epoch <= self.cluster.epoch() {
            return false;
        }
        if self.cluster.registered_elsewhere(from.host, from.internode).is_some() {
            return from.internode != self.internode
                && Box::pin(may_be_twin(&self.peers, from)).await;
        }
        // Gossip shows when an estranged member has other metadata again.
        received.request != PeerRequest::Gossip && self.cluster.is_estranged(from.host)
    }

    /// Fetches the sender's metadata if it is newer. [`Self::may_serve`] detects a failure.
    async fn catch_up(&self, from: &Hello, received: &mut ReceivedRequest) {
        if received.epoch > self.cluster.epoch() {
            let deadline = self.clock.now() + Duration::from_millis(received.wait_ms.into());
            self.metadata_cache.catch_up(from.internode, received.epoch, deadline).await;
            if received.request.is_write() {
                // The write must not be stamped after its sender has reported a timeout.
                let left = deadline.saturating_duration_since(self.clock.now());
                received.wait_ms = left.as_millis().try_into().unwrap_or(received.wait_ms);
            }
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each message")]
    async fn execute(&self, from: &Hello, received: ReceivedRequest) -> Outcome {
        let wait = Duration::from_millis(received.wait_ms.into());
        let verdict = |agrees: bool| with_body(PeerAnswer::Applied, encode(&agrees));
        let copied = |body: Bytes| with_body(PeerAnswer::Copied, body);
        match received.request {
            PeerRequest::Ping | PeerRequest::Gossip | PeerRequest::RelayedRows { .. } => {
                Ok((PeerAnswer::Pong, self.shared_time()))
            }
            PeerRequest::ReadClock => {
                Ok(with_body(PeerAnswer::Pong, encode(&self.clock.wall_us())))
            }
            PeerRequest::Metadata => self.metadata(None),
            PeerRequest::MetadataDelta { base } => self.metadata(Some(base)),
            PeerRequest::Register => self.vote(from.host, received.body, None).await,
            PeerRequest::RegisterDelta { base } => {
                self.vote(from.host, received.body, Some(base)).await
            }
            PeerRequest::Propose => {
                let outcome = self.proposals.propose_forwarded(from, &received.body, wait).await?;
                Ok(with_body(PeerAnswer::Proposed, encode(&outcome)))
            }
            PeerRequest::HighestEpoch { store } => self.highest_bound(store),
            PeerRequest::CheckPlace => self.check_place(&received.body, received.epoch).await,
            PeerRequest::DepositTicket { number } => {
                Ok(verdict(self.notary.accept(&self.cluster, from.host, number)))
            }
            PeerRequest::RedeemTicket { number } => {
                Ok(verdict(self.notary.approve(from.host, number)))
            }
            PeerRequest::Write { level, as_stand_in } => {
                self.write(decode(&received.body)?, level, as_stand_in, wait, received.trace).await
            }
            PeerRequest::LegacyWrite { level, as_stand_in } => {
                let write = legacy::decode_write(received.body).ok_or(Refusal::Damaged)?;
                self.write(write, level, as_stand_in, wait, received.trace).await
            }
            PeerRequest::ReadRow { .. }
            | PeerRequest::ReadNewer { .. }
            | PeerRequest::ReadRange(_)
            | PeerRequest::SeekRange { .. }
            | PeerRequest::SkipDead { .. }
            | PeerRequest::ReadSlices(_)
            | PeerRequest::EvaluateRange { .. }
            | PeerRequest::ReadSelected(_) => self.read_small(&received).await,
            PeerRequest::ReadLarge { bytes_max, ref read, .. } => {
                self.read_large(&received, bytes_max, read).await
            }
            PeerRequest::Apply { created_us, missed, as_stand_in } => {
                let (body, cause) = (received.body, Cause::Write);
                let rows = IncomingRows { body, created_us, missed, as_stand_in, cause };
                self.apply_and_wait(from.class, rows, wait).await
            }
            PeerRequest::ApplyOther { created_us, missed, as_stand_in, cause } => {
                let rows =
                    IncomingRows { body: received.body, created_us, missed, as_stand_in, cause };
                self.apply_and_wait(from.class, rows, wait).await
            }
            PeerRequest::ApplyRelayed(apply) => {
                self.apply_relayed(from.class, *apply, received.body, wait).await
            }
            PeerRequest::ReadChanges => self.read_changes(&received.body, wait).await,
            PeerRequest::InheritChanges => self.inherit_changes(&received.body).await,
            PeerRequest::AnnounceDelete => self.announce_delete(&received.body).await,
            PeerRequest::Search => self.search(&received.body, wait).await,
            PeerRequest::Probe { host } => self.probe(from, host, wait).await,
            PeerRequest::Hint { missed } => self.keep_hints(received.body, &missed).await,
            // No supported release sends these.
            PeerRequest::Exchange
            | PeerRequest::Copy
            | PeerRequest::Holding
            | PeerRequest::RepairRows
            | PeerRequest::CompareTables => Err(Refusal::NotReady),
            PeerRequest::Compare { created_us } => {
                self.anti_entropy.answer(from.host, created_us, &received.body).await.map(exchanged)
            }
            PeerRequest::Turn(turn) => Ok(verdict(self.anti_entropy.grant_turn(from.host, turn))),
            PeerRequest::LoadRows { created_us } => self.load_rows(received.body, created_us).await,
            PeerRequest::HoldingRows => self.holding_rows(received.body).await,
            PeerRequest::HoldingStretches => self.holding_stretches(&received.body).await,
            PeerRequest::PurgeStretches { created_us } => {
                self.purge_stretches(&received.body, created_us).await
            }
            PeerRequest::CoveredRows => self.covered_rows(&received.body),
            PeerRequest::HasHints { table, table_epoch, partition } => {
                self.has_hints(TableEpoch { table, epoch: table_epoch }, partition).await
            }
            PeerRequest::Purge { created_us } => self.purge(received.body, created_us).await,
            PeerRequest::DropExpired { expired_us } => {
                self.drop_expired(received.body, expired_us).await
            }
            PeerRequest::PurgeCells { created_us } => {
                self.purge_cells(received.body, created_us).await
            }
            PeerRequest::Recall => {
                let recalls = self.anti_entropy.recall(from.host, received.body).await?;
                Ok(with_body(PeerAnswer::Recall, recalls))
            }
            PeerRequest::KeepBatch { id } => self.keep_batch(id, received.body).await,
            PeerRequest::ForgetBatch { id, is_withdrawn } => {
                self.forget_batch(id, is_withdrawn).await
            }
            PeerRequest::Trace { session } => Ok((PeerAnswer::Trace, self.trace_of(session))),
            PeerRequest::Security => {
                let report = Security::report(self.security.as_deref(), &self.clients);
                Ok(with_body(PeerAnswer::Security, encode(&report)))
            }
            PeerRequest::Report { name } => {
                Ok((PeerAnswer::Report, self.reports.serve(&name, received.body).await))
            }
            PeerRequest::Conditional => self.conditional(from.host, &received.body, wait).await,
            PeerRequest::Paxos => Ok((PeerAnswer::Paxos, self.serial.serve(&received.body).await?)),
            PeerRequest::PaxosGroups => Ok((PeerAnswer::Paxos, self.serial.serve_groups().await?)),
            PeerRequest::BackupStep => self.backups.step_for(&received.body).await.map(copied),
            PeerRequest::BackupFiles => self.backups.files_for(&received.body).await.map(copied),
        }
    }

    /// Returns the encoded trace with this session id, or an empty body if it is not stored.
    fn trace_of(&self, session: Uuid) -> Body {
        let kept = self.traces.find(session, self.clock.now());
        Body::from_iter(kept.map(|session| encode_trace(&session.show())))
    }

    fn shared_time(&self) -> Body {
        shared_time::response(&self.front.time, self.clock.as_ref())
    }

    /// Pings a member on behalf of a node that gets no response from it.
    async fn probe(&self, from: &Hello, host: HostId, wait: Duration) -> Outcome {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let member = snapshot.member(host).ok_or(Refusal::NotReady)?;
        // Leave a quarter of the sender's timeout for the response.
        let deadline = self.clock.now() + wait / 4 * 3;
        let reply = self.peers.send(member, &Call::ping().at_epoch(0), deadline).await;
        // A node that looks for its twin may itself be reachable at its old address.
        let answers = reply.is_ok_and(|reply| reply.from.internode != from.internode);
        Ok((if answers { PeerAnswer::Pong } else { PeerAnswer::NoResponse }, Body::new()))
    }
}

fn response(outcome: Outcome) -> (PeerAnswer, Body) {
    outcome.unwrap_or_else(|refusal| (PeerAnswer::Refused(refusal), Body::new()))
}

/// Whether a request changes nothing, and lets an outsider learn what the cluster has decided.
fn is_open_to_outsiders(request: &PeerRequest) -> bool {
    matches!(
        request,
        PeerRequest::Ping
            | PeerRequest::Probe { .. }
            | PeerRequest::Metadata
            | PeerRequest::MetadataDelta { .. }
    )
}

/// Whether a request reads or changes rows. The match has no wildcard, so that a new message cannot
/// skip the membership check by accident.
fn needs_membership(request: &PeerRequest) -> bool {
    match request {
        PeerRequest::Write { .. }
        | PeerRequest::LegacyWrite { .. }
        | PeerRequest::Apply { .. }
        | PeerRequest::ReadRow { .. }
        | PeerRequest::ReadNewer { .. }
        | PeerRequest::ReadRange(_)
        | PeerRequest::SeekRange { .. }
        | PeerRequest::SkipDead { .. }
        | PeerRequest::ReadSlices(_)
        | PeerRequest::EvaluateRange { .. }
        | PeerRequest::Search
        | PeerRequest::ReadSelected(_)
        | PeerRequest::Hint { .. }
        | PeerRequest::Exchange
        | PeerRequest::CompareTables
        | PeerRequest::Compare { .. }
        | PeerRequest::Turn(_)
        | PeerRequest::LoadRows { .. }
        | PeerRequest::ReadLarge { .. }
        | PeerRequest::AnnounceDelete
        | PeerRequest::ApplyOther { .. }
        | PeerRequest::ApplyRelayed(_)
        | PeerRequest::ReadChanges
        | PeerRequest::InheritChanges
        | PeerRequest::HoldingRows
        | PeerRequest::HoldingStretches
        | PeerRequest::PurgeStretches { .. }
        | PeerRequest::CoveredRows
        | PeerRequest::RepairRows
        | PeerRequest::HasHints { .. }
        | PeerRequest::Holding
        | PeerRequest::Purge { .. }
        | PeerRequest::DropExpired { .. }
        | PeerRequest::PurgeCells { .. }
        | PeerRequest::Recall
        | PeerRequest::Copy
        | PeerRequest::BackupStep
        | PeerRequest::BackupFiles
        | PeerRequest::Report { .. }
        | PeerRequest::Conditional
        | PeerRequest::Paxos
        | PeerRequest::PaxosGroups
        | PeerRequest::KeepBatch { .. }
        | PeerRequest::ForgetBatch { .. } => true,
        PeerRequest::Ping
        | PeerRequest::ReadClock
        | PeerRequest::Metadata
        | PeerRequest::MetadataDelta { .. }
        | PeerRequest::Register
        | PeerRequest::RegisterDelta { .. }
        | PeerRequest::Propose
        | PeerRequest::DepositTicket { .. }
        | PeerRequest::RedeemTicket { .. }
        | PeerRequest::HighestEpoch { .. }
        | PeerRequest::CheckPlace
        | PeerRequest::Gossip
        | PeerRequest::RelayedRows { .. }
        | PeerRequest::Probe { .. }
        | PeerRequest::Security
        | PeerRequest::Trace { .. } => false,
    }
}

/// Describes a request for a trace event.
fn work(received: &ReceivedRequest) -> String {
    let bytes = received.body.len();
    match &received.request {
        PeerRequest::Write { level, .. } | PeerRequest::LegacyWrite { level, .. } => {
            format!("a write to be stamped at {level}, {bytes} bytes")
        }
        PeerRequest::Apply { .. } | PeerRequest::ApplyOther { .. } => {
            format!("rows to merge, {bytes} bytes")
        }
        PeerRequest::ApplyRelayed(_) if bytes == 0 => "rows to merge, from a relay".to_owned(),
        PeerRequest::ApplyRelayed(_) => format!("rows to merge and to relay, {bytes} bytes"),
        PeerRequest::ReadRow { digest: true, .. } => "a digest of a row".to_owned(),
        PeerRequest::ReadRow { .. } => "a row".to_owned(),
        PeerRequest::SkipDead { .. } => "a digest of dead rows".to_owned(),
        PeerRequest::ReadNewer { rows, .. } => format!("the newer of {rows} rows"),
        PeerRequest::ReadRange(range)
        | PeerRequest::SeekRange { range, .. }
        | PeerRequest::EvaluateRange { range, .. } => {
            let digest = if range.digest { "a digest of " } else { "" };
            format!("{digest}up to {} rows of a range", range.rows_max)
        }
        PeerRequest::ReadSlices(_) => "slices of partitions".to_owned(),
        PeerRequest::Search => "a search of an index".to_owned(),
        PeerRequest::ReadSelected(_) => "the rows that an index has found".to_owned(),
        PeerRequest::ReadLarge { bytes_max, .. } => format!("up to {bytes_max} bytes of rows"),
        PeerRequest::AnnounceDelete => "a range that is about to be deleted".to_owned(),
        PeerRequest::Hint { .. } => "hints to keep".to_owned(),
        _ => format!("{bytes} bytes"),
    }
}

/// Describes a response for a trace event.
fn done(answer: &PeerAnswer, body: &Body) -> String {
    let bytes: usize = body.iter().map(Bytes::len).sum();
    match answer {
        PeerAnswer::Applied => "Merged, and on disk here".to_owned(),
        PeerAnswer::NotRelayed => "The rows have not arrived from the relay".to_owned(),
        PeerAnswer::Written => "Executed the forwarded write".to_owned(),
        PeerAnswer::Row if bytes == 0 => "There is no such row here".to_owned(),
        PeerAnswer::Row => format!("Read the row here: {bytes} bytes"),
        PeerAnswer::NewerRows => format!("Read the newer rows here: {bytes} bytes"),
        PeerAnswer::Digest(_) => "Read a digest here".to_owned(),
        PeerAnswer::Rows { .. }
        | PeerAnswer::AbridgedRows { .. }
        | PeerAnswer::EvaluatedRows { .. } => {
            format!("Read rows of a range here: {bytes} bytes")
        }
        PeerAnswer::Refused(refusal) => format!("Refused: {refusal}"),
        _ => format!("Answered with {bytes} bytes"),
    }
}

fn refusal(failure: &WriteFailure) -> Refusal {
    match failure {
        WriteFailure::Damaged | WriteFailure::Row(_) | WriteFailure::Receipt(_) => Refusal::Damaged,
        WriteFailure::Epoch(_) | WriteFailure::Withdrawn => Refusal::NotReady,
        WriteFailure::Overloaded | WriteFailure::OverLimit { .. } => Refusal::Overloaded,
        WriteFailure::NoSpace => Refusal::NoSpace,
        WriteFailure::Store | WriteFailure::NoSpaceAfterSending => Refusal::StoreFailed,
    }
}

fn exchanged((is_fenced, reply): (bool, Vec<u8>)) -> (PeerAnswer, Body) {
    with_body(PeerAnswer::Exchanged { is_fenced }, reply)
}

fn with_body(answer: PeerAnswer, body: impl Into<Bytes>) -> (PeerAnswer, Body) {
    (answer, Body::from_iter([body.into()]))
}
