//! The CASPaxos proposer: drives one metadata change at a time until the register chooses it.
//!
//! A node's changes wait in one queue, so that their ballots do not compete. Most changes are
//! forwarded to the lowest live acceptor, which proposes for the whole cluster. If that acceptor
//! does not respond, the node proposes the change itself. Forwarding saves rounds but is not needed
//! for safety: a change keeps its id wherever it is proposed, and the value records the ids of
//! recent changes.

mod failure;
mod reform;
mod spread;
mod stall;
mod timeouts;
mod votes;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use ring::register::{
    Acceptors, ChangeId, ProposalParams, Proposer, RegisterAnswer, RetrySchedule, SeedList, Step,
    Stores,
};
use ring::{HostId, StoreId};
use schema::{
    ChangeDeclined, ChangeError, ClusterMetadata, InitialMetadata, Member, MetadataChange,
    SchemaLimits,
};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use self::timeouts::RoundTimer;
use super::metadata_cache::MetadataCache;
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::peer::{
    Call, CallError, CallFailure, Class, Hello, PeerAnswer, PeerRequest, Peers, Refusal, decode,
};
use crate::store::commit::CommitHandle;

/// The maximum number of queued changes on one node.
const QUEUE_MAX: usize = 256;

/// How long a node waits for the lowest live acceptor before it proposes a change itself.
const FORWARD_WAIT: Duration = Duration::from_secs(3);

/// The result of a successful proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposed {
    /// The change took effect at this metadata epoch or an earlier one.
    Chosen {
        /// The epoch of the chosen value.
        epoch: u64,
    },
    /// The metadata was already in the requested state.
    Nothing,
}

/// Why a proposal failed, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ProposeFailure {
    /// The change is not valid for the current metadata. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] ChangeError),
    /// Too few acceptors responded.
    #[error("{why}; reads and writes of rows still work")]
    NoAgreement { why: String, may_have_applied: bool },
    #[error("the cluster is not formed yet")]
    NotFormed,
    /// This node's proposal queue is full.
    #[error("too many schema or membership changes are waiting")]
    Overloaded,
}

impl ProposeFailure {
    /// Adjusts the failure for an earlier attempt by another node, which may still take effect.
    fn after_another_try(self, may_have_applied: bool) -> Self {
        match self {
            Self::NoAgreement { why, may_have_applied: here } => {
                Self::NoAgreement { why, may_have_applied: may_have_applied || here }
            }
            Self::Overloaded | Self::NotFormed if may_have_applied => {
                Self::NoAgreement { why: self.to_string(), may_have_applied }
            }
            other => other,
        }
    }
}

type Outcome = Result<Proposed, ProposeFailure>;

/// A change and its id. The id stays the same on every node that proposes the change.
#[derive(Debug, Serialize, Deserialize)]
struct IdentifiedChange {
    id: ChangeId,
    change: MetadataChange,
    /// A member entry that the value must still have. Such a change is never forwarded.
    #[serde(skip)]
    replaces: Option<Member>,
    /// The node that has asked for the change. The receiver of a forwarded change sets it.
    #[serde(skip)]
    author: Option<HostId>,
}

/// The result of forwarding a change to another node.
enum Forwarded {
    /// The other node returned a final result. On success, this node has the resulting metadata.
    Done(Outcome),
    /// This node must propose the change itself.
    Open {
        /// Whether the other node's attempt may still take effect.
        may_have_applied: bool,
    },
}

/// An event that a running proposal waits for.
enum Event {
    Answered(Box<RegisterAnswer<ClusterMetadata>>),
    /// Newer metadata reached this node by another route.
    News,
    Silence,
}

struct Waiting {
    named: IdentifiedChange,
    limits: SchemaLimits,
    deadline: Instant,
    answer: oneshot::Sender<Outcome>,
}

/// Queues metadata changes and proposes them to the register.
#[derive(Debug)]
pub struct Proposals {
    cluster: Arc<Cluster>,
    metadata_cache: Arc<MetadataCache>,
    commits: CommitHandle,
    peers: Peers,
    clock: Arc<dyn Clock>,
    random: Random,
    seeds: SeedList,
    /// Fault injection: vote under this store id instead of the store's own.
    voter: Option<StoreId>,
    counter: AtomicU64,
    /// The largest schema that an acceptor has reported since this node's last chosen proposal.
    accepted_bytes: AtomicUsize,
    /// Why the last proposal of this node failed, until the acceptors agree again.
    stall: Mutex<Option<String>>,
    queue: mpsc::Sender<Waiting>,
}

/// The receiving end of this node's proposal queue.
pub struct ProposalQueue(mpsc::Receiver<Waiting>);

impl Proposals {
    /// Creates the proposer and the queue to pass to [`Proposals::work`].
    pub fn new(
        peers: Peers,
        metadata_cache: Arc<MetadataCache>,
        commits: CommitHandle,
        random: Random,
        seeds: SeedList,
    ) -> (Self, ProposalQueue) {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let this = Self {
            cluster: Arc::clone(&peers.cluster),
            clock: Arc::clone(&peers.clock),
            peers,
            metadata_cache,
            commits,
            random,
            seeds,
            voter: None,
            counter: AtomicU64::new(0),
            accepted_bytes: AtomicUsize::new(0),
            stall: Mutex::default(),
            queue,
        };
        (this, ProposalQueue(waiting))
    }

    /// Fault injection: makes this node vote under the id of another store.
    #[must_use]
    pub fn voting_as(mut self, voter: Option<StoreId>) -> Self {
        self.voter = voter;
        self
    }

    /// Returns the seeds in this node's configuration.
    pub fn seeds(&self) -> &SeedList {
        &self.seeds
    }

    /// Proposes a metadata change and waits until it is chosen and installed on this node. A large
    /// schema extends the deadline.
    ///
    /// # Errors
    /// See [`ProposeFailure`].
    pub async fn propose(&self, change: MetadataChange, deadline: Instant) -> Outcome {
        if let Some(snapshot) = self.cluster.snapshot() {
            // The proposer checks again, but an oversized change should not be sent to it.
            change.check_size(&snapshot.value).map_err(ChangeError::from)?;
        }
        let named = self.identify(change);
        let extension = self.proposal_extension();
        let forward_deadline = deadline.min(self.clock.now() + FORWARD_WAIT) + extension;
        let deadline = deadline + extension * 2;
        match self.forward(&named, forward_deadline).await {
            Forwarded::Done(outcome) => {
                if matches!(outcome, Ok(Proposed::Chosen { .. })) {
                    // The peers already have the value. This records that fact on this node too.
                    self.settle(deadline).await;
                }
                outcome
            }
            Forwarded::Open { may_have_applied } => {
                let outcome = self.propose_here(named, SchemaLimits::STATEMENT, deadline).await;
                outcome.map_err(|failure| failure.after_another_try(may_have_applied))
            }
        }
    }

    /// Like [`Self::propose`], for a definition from a backup. The limits are wider, and only this
    /// node knows that, so the change is not forwarded.
    ///
    /// # Errors
    /// See [`ProposeFailure`].
    pub async fn propose_restored(&self, change: MetadataChange, deadline: Instant) -> Outcome {
        let named = self.identify(change);
        self.propose_here(named, SchemaLimits::RESTORE, deadline + self.proposal_extension()).await
    }

    /// Like [`Self::propose`], but changes nothing unless the acceptors' value has the member
    /// `entry`. This node then has their value. It proposes the change itself, so the condition
    /// holds with acceptors of any release.
    ///
    /// # Errors
    /// See [`ProposeFailure`].
    pub async fn propose_replacing(
        &self,
        entry: Member,
        change: MetadataChange,
        deadline: Instant,
    ) -> Outcome {
        let named = IdentifiedChange { replaces: Some(entry), ..self.identify(change) };
        self.propose_here(named, SchemaLimits::STATEMENT, deadline + self.proposal_extension())
            .await
    }

    /// Returns the cache of the chosen values.
    pub fn metadata_cache(&self) -> &Arc<MetadataCache> {
        &self.metadata_cache
    }

    /// Proposes a change that another node forwarded. After a refusal, that node proposes it.
    pub async fn propose_forwarded(
        &self,
        from: &Hello,
        body: &[u8],
        wait: Duration,
    ) -> Result<Outcome, Refusal> {
        let named = IdentifiedChange { author: Some(from.host), ..decode(body)? };
        // The previous release encodes definitions differently. It must not join after the upgrade,
        // even over a connection from before.
        if from.is_previous_release
            && (named.change.may_grow_schema() || self.cluster.is_upgraded())
        {
            return Err(Refusal::NotReady);
        }
        Ok(self.propose_here(named, SchemaLimits::STATEMENT, self.clock.now() + wait).await)
    }

    /// Runs the queued proposals one at a time until the queue is closed.
    pub async fn work(&self, mut queue: ProposalQueue) {
        while let Some(Waiting { named, limits, deadline, answer }) = self.next(&mut queue).await {
            if answer.is_closed() {
                // The caller is no longer waiting, and nothing has been sent yet.
                continue;
            }
            let outcome = if self.clock.now() < deadline {
                let outcome = self.run(named, limits, deadline).await;
                self.note_outcome(&outcome);
                outcome
            } else {
                let why = "timed out behind earlier schema or membership changes".to_owned();
                Err(ProposeFailure::NoAgreement { why, may_have_applied: false })
            };
            // The caller may have stopped waiting.
            let _ = answer.send(outcome);
        }
    }

    /// Forms a cluster whose acceptors are `stores`, the stores of all configured seeds.
    ///
    /// # Errors
    /// [`ProposeFailure::NoAgreement`]. The caller then contacts the seeds again and retries.
    pub async fn form(
        &self,
        stores: &BTreeMap<StoreId, SocketAddr>,
        founding: &InitialMetadata,
        deadline: Instant,
    ) -> Result<(), ProposeFailure> {
        let named = Stores::new(stores.keys().copied()).map_err(|error| {
            ProposeFailure::NoAgreement { why: error.to_string(), may_have_applied: false }
        })?;
        let (proposer, steps) = Proposer::form(self.seeds.clone(), named, self.terms());
        // A store that has lost its metadata still has the rows of its earlier cluster.
        let first_free = self.first_free_table_id()?;
        let make = |_: Option<ClusterMetadata>, acceptors: Option<Acceptors>| {
            let mut first = founding.value(acceptors.ok_or(ChangeDeclined::Nothing)?);
            reform::skip_used_ids(first.schema_mut(), first_free, self.was_damaged());
            Ok(first)
        };
        self.drive(proposer, steps, stores, make, deadline).await.map(|_| ())
    }

    fn identify(&self, change: MetadataChange) -> IdentifiedChange {
        let id = ChangeId(self.random.next_u128());
        IdentifiedChange { id, change, replaces: None, author: Some(self.cluster.me()) }
    }

    /// Waits for the next queued change. Meanwhile, checks whether a stalled register has recovered.
    async fn next(&self, queue: &mut ProposalQueue) -> Option<Waiting> {
        tokio::select! {
            biased;
            waiting = queue.0.recv() => waiting,
            () = self.retry_while_stalled() => queue.0.recv().await,
        }
    }

    async fn propose_here(
        &self,
        named: IdentifiedChange,
        limits: SchemaLimits,
        deadline: Instant,
    ) -> Outcome {
        let (answer, answered) = oneshot::channel();
        let waiting = Waiting { named, limits, deadline, answer };
        self.queue.try_send(waiting).map_err(|_| ProposeFailure::Overloaded)?;
        let outcome = answered.await.unwrap_or(Err(ProposeFailure::Overloaded))?;
        if matches!(outcome, Proposed::Chosen { .. }) {
            self.settle(deadline).await;
        }
        Ok(outcome)
    }

    /// Forwards a change to the lowest live acceptor, unless that is this node.
    async fn forward(&self, named: &IdentifiedChange, deadline: Instant) -> Forwarded {
        // The previous release encodes definitions differently.
        let is_readable = self.cluster.is_upgraded() || !named.change.may_grow_schema();
        let Some(to) = self.lowest_acceptor().filter(|_| is_readable) else {
            return Forwarded::Open { may_have_applied: false };
        };
        let call =
            Call::postcard(PeerRequest::Propose, named, PeerAnswer::Proposed).on(Class::Control);
        let reply = match self.peers.send(&to, &call, deadline).await {
            Ok(reply) => reply,
            Err(CallError::NotSent { .. }) => return Forwarded::Open { may_have_applied: false },
            Err(CallError::Lost) => return Forwarded::Open { may_have_applied: true },
        };
        // Catch up whatever the result is, because the client may query this node next.
        let is_here = self.metadata_cache.catch_up(to.internode, reply.epoch, deadline).await;
        let may_have_applied = match call.response(reply) {
            Ok(Err(ProposeFailure::NoAgreement { may_have_applied, .. })) => may_have_applied,
            Ok(Err(ProposeFailure::Overloaded | ProposeFailure::NotFormed))
            | Err(CallFailure::Refused(_)) => false,
            Ok(Ok(_)) if !is_here => true,
            Ok(outcome) => return Forwarded::Done(outcome),
            Err(_) => true,
        };
        Forwarded::Open { may_have_applied }
    }

    /// Fails if a change raises the metadata format while nodes of a refused release may read it.
    fn check_outdated(
        &self,
        current: &ClusterMetadata,
        next: &ClusterMetadata,
    ) -> Result<(), ChangeError> {
        // The first byte is the format.
        if let Some(why) = self.cluster.outdated_obstacle(self.clock.now())
            && next.encode()[0] > current.encode()[0]
        {
            return Err(ChangeError::Unsupported { why });
        }
        Ok(())
    }

    fn lowest_acceptor(&self) -> Option<Member> {
        let snapshot = self.cluster.snapshot()?;
        let alive = self.cluster.alive();
        let acceptors = snapshot.value.acceptors.now().as_slice();
        let is_healthy =
            |it: &&Member| alive.contains(&it.host) && !self.cluster.has_sick_disk(it.host);
        let member_of =
            |store: &StoreId| snapshot.value.members.iter().find(|member| member.store == *store);
        let lowest = acceptors.iter().filter_map(member_of).find(is_healthy)?;
        (lowest.host != self.cluster.me()).then(|| lowest.clone())
    }

    async fn run(
        &self,
        named: IdentifiedChange,
        limits: SchemaLimits,
        deadline: Instant,
    ) -> Outcome {
        let snapshot = self.cluster.snapshot().ok_or(ProposeFailure::NotFormed)?;
        let IdentifiedChange { id, change, replaces, author } = named;
        let author = if needs_membership(&change) { author } else { None };
        let (proposer, steps) = Proposer::change(snapshot.value.clone(), id, self.terms());
        let make = |current: Option<ClusterMetadata>, _| match current {
            Some(current) if replaces.as_ref().is_some_and(|it| !current.members.contains(it)) => {
                Err(ChangeDeclined::Nothing)
            }
            Some(current) => {
                // A removed node serves clients until it learns of its removal.
                if let Some(host) = author.filter(|host| current.member(*host).is_none()) {
                    return Err(ChangeDeclined::Refused(ChangeError::NoHost { host }));
                }
                let next = change.apply_within(&current, id, limits)?;
                self.check_outdated(&current, &next)?;
                Ok(next)
            }
            None => Err(ChangeDeclined::Nothing),
        };
        self.drive(proposer, steps, &BTreeMap::new(), make, deadline).await
    }

    fn terms(&self) -> ProposalParams {
        let store_identity = self.commits.store_identity();
        ProposalParams {
            proposer: store_identity.store,
            seed: self.random.next_u64(),
            counter: self.counter.load(Ordering::Relaxed),
            pace: RetrySchedule::default(),
        }
    }

    /// Runs one proposal to completion. `addresses` locates stores that belong to no member.
    async fn drive(
        &self,
        mut proposer: Proposer<ClusterMetadata>,
        mut steps: Vec<Step<ClusterMetadata>>,
        addresses: &BTreeMap<StoreId, SocketAddr>,
        make: impl Fn(
            Option<ClusterMetadata>,
            Option<Acceptors>,
        ) -> Result<ClusterMetadata, ChangeDeclined>,
        deadline: Instant,
    ) -> Outcome {
        let mut calls = FuturesUnordered::new();
        let mut news = self.cluster.watch_epoch();
        let mut wake = (deadline, None);
        let mut timer = RoundTimer::default();
        loop {
            let mut next = Vec::new();
            for step in steps {
                match step {
                    Step::Send { to, request } => {
                        timer.on_send();
                        calls.push(self.ask(to, addresses.get(&to).copied(), request, deadline));
                    }
                    Step::Change { current, acceptors } => {
                        next.extend(proposer.on_changed(make(current, acceptors)));
                    }
                    Step::Wake { after, ticket } => {
                        let after = timer.start(after, self.value_bytes());
                        wake = (deadline.min(self.clock.now() + after), Some(ticket));
                    }
                    Step::Learned { value } => self.learn(value).await?,
                    Step::Chosen { value } => {
                        let epoch = value.epoch;
                        self.accepted_bytes.store(0, Ordering::Relaxed);
                        self.learn(value).await?;
                        return Ok(Proposed::Chosen { epoch });
                    }
                    Step::Rejected { reject: ChangeDeclined::Nothing } => {
                        return Ok(Proposed::Nothing);
                    }
                    Step::Rejected { reject: ChangeDeclined::Refused(error) } => {
                        return Err(error.into());
                    }
                    Step::Failed { error } => return Err(self.explain(&error, addresses)),
                }
            }
            self.counter.fetch_max(proposer.counter(), Ordering::Relaxed);
            if !next.is_empty() {
                steps = next;
                continue;
            }
            steps = match next_event(&mut calls, &mut news, wake.0).await {
                Event::Answered(answer) => {
                    self.note_accepted(&answer);
                    proposer.on_answer(*answer)
                }
                Event::News => match self.cluster.snapshot() {
                    Some(snapshot) => proposer.learn(snapshot.value.clone()),
                    None => Vec::new(),
                },
                Event::Silence => match wake.1.take() {
                    Some(ticket) if self.clock.now() < deadline => {
                        timer.on_expiry(calls.len());
                        proposer.on_wake(ticket)
                    }
                    _ => proposer.give_up(),
                },
            };
        }
    }

    async fn learn(&self, value: ClusterMetadata) -> Result<(), ProposeFailure> {
        self.metadata_cache.learn(value).await.map_err(|error| ProposeFailure::NoAgreement {
            why: format!("the store of this node failed: {error}"),
            may_have_applied: true,
        })
    }
}

/// Whether only a member may ask for a change. A node asks for the others as it joins or leaves.
fn needs_membership(change: &MetadataChange) -> bool {
    use MetadataChange::{Join, JoinInOrder, Left, Replacement, SetWeight};
    !matches!(change, Join(_) | JoinInOrder(_) | Replacement(_) | SetWeight { .. } | Left { .. })
}

/// Waits for a response, newer metadata or the time `until`, whichever comes first.
async fn next_event<F>(
    calls: &mut FuturesUnordered<F>,
    news: &mut watch::Receiver<u64>,
    until: Instant,
) -> Event
where
    F: Future<Output = Option<RegisterAnswer<ClusterMetadata>>>,
{
    tokio::select! {
        biased;
        answer = next_answer(calls) => Event::Answered(Box::new(answer)),
        Ok(()) = news.changed() => Event::News,
        () = sleep_until(until) => Event::Silence,
    }
}

/// Returns the next response and skips failed calls. Never completes if no calls are left.
async fn next_answer<F>(calls: &mut FuturesUnordered<F>) -> RegisterAnswer<ClusterMetadata>
where
    F: Future<Output = Option<RegisterAnswer<ClusterMetadata>>>,
{
    loop {
        match calls.next().await {
            Some(Some(answer)) => return answer,
            Some(None) => {}
            None => std::future::pending().await,
        }
    }
}
