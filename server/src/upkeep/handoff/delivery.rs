//! One pass over the hints for one target.
//!
//! ```text
//! list a chunk of hints ─┬─> read rows ─> send ─> delete hints
//!                        ├─> read rows ─> send ─> delete hints
//! ```
//!
//! A chunk has one batch in flight, and the window limits the number of chunks.
//!
//! All reads run on the disk pool. The rows travel on the connection for background work, so no
//! client's request waits behind them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, try_unfold};
use repair::changes::Cause;
use ring::HostId;
use schema::{KeyRange, Snapshot};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::sleep;

use super::HandOff;
use super::batch::{self, Batch, Chunk, Messages, Receiver, Sender};
use super::log::HandOffLog;
use super::window::{BATCHES_MAX, Window};
use crate::faults::plant;
use crate::pacer::Pacer;
use crate::peer::{Call, PeerRequest, TurnRequest};
use crate::replica::DeliveredHint;
use crate::store::engine::{EngineError, Family};
use crate::store::hint_targets::hints_of;
use crate::upkeep::JobContext;

/// The timeout for a receiver to acknowledge a message.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// The most batches whose deletions are in the commit queue. Clients' writes wait behind them.
const DELETIONS_MAX: usize = 4;

/// Delivered hints are compacted after this many: at the end of a pass, and within one.
const COMPACTED_MIN: usize = 4_096;
const UNCOMPACTED_MAX: usize = 1 << 20;

/// Hints that wait for another owner delay the next pass, which would send their rows again.
const REST_PER_HINT: Duration = Duration::from_micros(100);
const REST_MAX: Duration = Duration::from_mins(5);

/// How often a first pass may fail and keep the turn. A node that has just started may refuse rows.
const FIRST_ATTEMPTS_MAX: u8 = 3;

/// What the deliveries to all targets share.
pub(super) struct Deliveries {
    pub(super) log: HandOffLog,
    batches: Semaphore,
    deletions: Semaphore,
    /// The hints that short passes have deleted since the last compaction.
    uncompacted: AtomicUsize,
    /// The number of running passes, which divide the batches among them.
    passes: AtomicUsize,
    /// For each target, the attempts that its first pass has used. A complete pass uses all.
    first_attempts: parking_lot::Mutex<BTreeMap<HostId, u8>>,
}

struct Delivery<'a> {
    service: &'a HandOff,
    shared: &'a Deliveries,
    host: HostId,
    pacer: Pacer,
    /// Held by the one batch that may have large rows.
    large: Mutex<()>,
}

/// The result of delivering some hints.
#[derive(Default)]
struct Outcome {
    examined: usize,
    /// The hints whose rows have reached all their receivers.
    delivered: usize,
    /// Those of them that were not written again meanwhile.
    deleted: usize,
    /// The longest wait for a receiver.
    round_trip: Duration,
    /// Whether the pass must end, because of the target or this node. A later one retries.
    is_stuck: bool,
}

impl Deliveries {
    pub(super) fn new(log: HandOffLog) -> Self {
        let (batches, deletions) = (Semaphore::new(BATCHES_MAX), Semaphore::new(DELETIONS_MAX));
        // The last run may have stopped before its compaction.
        let (uncompacted, first_attempts) = (COMPACTED_MIN.into(), parking_lot::Mutex::default());
        Self { log, batches, deletions, uncompacted, passes: 0.into(), first_attempts }
    }

    /// Makes the next pass a first one, except for the targets that `is_kept` accepts.
    pub(super) fn retain(&self, is_kept: impl Fn(&HostId) -> bool) {
        self.first_attempts.lock().retain(|host, _| is_kept(host));
    }

    /// Runs one pass, and returns `host` when the next one may start.
    pub(super) async fn deliver_to(&self, service: &HandOff, host: HostId) -> HostId {
        let targets = service.targets();
        let mut liveness = service.node.cluster.watch_liveness();
        let (last, pacer) = (targets.last(host), Pacer::new(service.rate, Duration::ZERO));
        let mut epochs = service.node.cluster.watch_epoch();
        liveness.mark_unchanged();
        epochs.mark_unchanged();
        service.progress.begin(host, service.node.clock.now());
        let delivery = Delivery { service, shared: self, host, pacer, large: Mutex::default() };
        let mut passed = hints_of(host);
        self.passes.fetch_add(1, Ordering::Relaxed);
        let outcome = delivery.run_in_turn(&mut passed).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "could not deliver hints, will retry");
            Outcome::stuck()
        });
        self.passes.fetch_sub(1, Ordering::Relaxed);
        let Outcome { examined, delivered, deleted, is_stuck, .. } = outcome;
        if self.uncompacted.fetch_add(deleted, Ordering::Relaxed) + deleted > COMPACTED_MIN {
            self.uncompacted.store(0, Ordering::Relaxed);
            let range = if is_stuck { passed } else { hints_of(host) };
            service.node.replica.garbage().add_emptied(Family::Hints, range);
        }
        if is_stuck {
            service.progress.note(host, 0, 0, true);
            self.log.interrupt(host);
        } else if deleted == examined {
            targets.clear(host, last);
        } else {
            plant!(service.node.faults, OverlookLateHints, {
                if delivered == examined {
                    targets.clear(host, targets.last(host));
                    return host;
                }
            });
            let waiting = u32::try_from(examined - delivered).unwrap_or(u32::MAX);
            tokio::select! {
                biased;
                () = sleep((REST_PER_HINT * waiting).min(REST_MAX)) => {}
                _ = liveness.changed() => {}
                _ = epochs.changed() => {}
            }
        }
        host
    }
}

impl Delivery<'_> {
    /// Runs a pass. Only the first one delays anti-entropy, because new hints may never stop.
    async fn run_in_turn(&self, passed: &mut KeyRange) -> Result<Outcome, EngineError> {
        let (anti_entropy, attempts) = (&self.service.anti_entropy, &self.shared.first_attempts);
        let used = *attempts.lock().entry(self.host).or_default();
        let is_first = used < FIRST_ATTEMPTS_MAX;
        let outcome = tokio::select! {
            biased;
            never = anti_entropy.keep_turn(self.host, TurnRequest::Handoff), if is_first => {
                match never {}
            }
            outcome = self.run(passed, Window::new(self.service.rate, is_first)) => outcome,
        };
        if is_first {
            let is_complete = outcome.as_ref().is_ok_and(|it| !it.is_stuck);
            let used = if is_complete { FIRST_ATTEMPTS_MAX } else { used + 1 };
            attempts.lock().entry(self.host).and_modify(|it| *it = used);
            if used == FIRST_ATTEMPTS_MAX {
                anti_entropy.ask_turn(self.host, TurnRequest::EndHandoff).await;
            }
        }
        outcome
    }

    /// Sets `passed` to the keys before the last chunk.
    async fn run(&self, passed: &mut KeyRange, mut window: Window) -> Result<Outcome, EngineError> {
        let mut chunks = pin!(try_unfold(Some(hints_of(self.host)), |rest| self.list(rest)));
        let mut running = FuturesUnordered::new();
        let (mut all, mut compacted, mut has_more) = (Outcome::default(), 0, true);
        loop {
            let share = BATCHES_MAX.div_ceil(self.shared.passes.load(Ordering::Relaxed));
            let has_room = has_more && !all.is_stuck && running.len() < window.size.min(share);
            tokio::select! {
                biased;
                chunk = chunks.next(), if has_room => {
                    let chunk = chunk.transpose()?.unwrap_or_default();
                    let Some((first, _)) = chunk.first() else {
                        has_more = false;
                        continue;
                    };
                    *passed = hints_of(self.host).before(first);
                    if all.deleted >= compacted + UNCOMPACTED_MAX {
                        compacted = all.deleted;
                        let garbage = self.service.node.replica.garbage();
                        garbage.add_emptied(Family::Hints, passed.clone());
                    }
                    running.push(self.deliver_chunk(chunk));
                }
                Some(outcome) = running.next() => {
                    let outcome: Result<Outcome, EngineError> = outcome;
                    all.add(&outcome.inspect(|it| window.adapt(it.round_trip))?);
                }
                else => return Ok(all),
            }
        }
    }

    async fn list(
        &self,
        rest: Option<KeyRange>,
    ) -> Result<Option<(Chunk, Option<KeyRange>)>, EngineError> {
        let Some(rest) = rest else { return Ok(None) };
        let replica = &self.service.node.replica;
        replica.read_in_pool(move |it| batch::list(it.engine().as_ref(), &rest).map(Some)).await
    }

    async fn deliver_chunk(&self, chunk: Chunk) -> Result<Outcome, EngineError> {
        let (mut all, mut takes_large) = (Outcome::default(), false);
        while all.examined < chunk.len() && !all.is_stuck {
            let _large = if takes_large { Some(self.large.lock().await) } else { None };
            self.pacer.wait(self.service.node.clock.now()).await;
            let _permit = self.shared.batches.acquire().await;
            let outcome = self.deliver_batch(chunk[all.examined..].to_vec(), takes_large).await?;
            takes_large = outcome.examined == 0;
            all.add(&outcome);
        }
        Ok(all)
    }

    /// Sends the rows of the first `hints`, and deletes the hints of those that arrived.
    async fn deliver_batch(&self, hints: Chunk, takes_large: bool) -> Result<Outcome, EngineError> {
        let JobContext { cluster, replica, clock, .. } = &self.service.node;
        let progress = &self.service.progress;
        let host = self.host;
        // Reload the metadata: a delivery can take hours, and tables may change meanwhile.
        let Some(snapshot) = cluster.snapshot() else { return Ok(Outcome::stuck()) };
        let (begun, created_us) = (clock.now(), clock.wall_us());
        let (batch, messages) = self.read(Arc::clone(&snapshot), hints, takes_large).await?;
        if replica.is_fenced() {
            return Ok(Outcome::stuck());
        }
        self.pacer.charge(batch.bytes(), begun);
        let sent_at = clock.now();
        let reached = self.send(&snapshot, messages, created_us).await;
        let round_trip = clock.now().saturating_duration_since(sent_at);
        let hints = batch.delivered_to(&reached);
        let delivered = hints.len();
        let Some(deleted) = self.delete(&snapshot, hints).await else {
            return Ok(Outcome::stuck());
        };
        // Continue if only another owner of a stand-in row failed. That owner may be down.
        let is_live = cluster.alive().contains(&host);
        let is_stuck =
            batch.receivers().any(|to| !reached.contains(to) && (to.host == host || !is_live));
        if !is_stuck {
            progress.note(host, delivered, batch.bytes(), false);
            self.shared.log.note(host, delivered, batch.bytes(), clock.now());
        }
        Ok(Outcome { examined: batch.hints(), delivered, deleted, round_trip, is_stuck })
    }

    async fn read(
        &self,
        snapshot: Arc<Snapshot>,
        hints: Chunk,
        takes_large: bool,
    ) -> Result<(Batch, Messages), EngineError> {
        let JobContext { cluster, replica, peers, .. } = &self.service.node;
        let anti_entropy = &self.service.anti_entropy;
        let heirs = self.service.is_leaving(&snapshot).then(|| cluster.alive());
        let (me, host, row_bytes_max) = (cluster.me(), self.host, peers.pool.row_bytes_max());
        let anti_entropy = Arc::clone(anti_entropy);
        let read = replica.read_in_pool(move |replica| {
            let sender = Sender { me, heirs: heirs.as_deref(), takes_large };
            let batch = Batch::read(replica.engine().as_ref(), &snapshot, sender, host, &hints)?;
            anti_entropy.note_sent(batch.kept_hashes());
            let messages = batch.sends(row_bytes_max);
            Ok((batch, messages))
        });
        read.await
    }

    /// Returns the receivers that have acknowledged all their messages.
    async fn send(&self, snapshot: &Snapshot, all: Messages, created_us: i64) -> Vec<Receiver> {
        let JobContext { peers, faults, .. } = &self.service.node;
        plant!(faults, LeaveUndelivered, {
            if self.service.is_leaving(snapshot) {
                return all.into_keys().collect();
            }
        });
        let sends = all.into_iter().map(|(to, messages)| async move {
            for message in messages {
                let missed = to.missed.clone();
                let request = PeerRequest::Apply { created_us, missed, as_stand_in: false };
                let request = request.with_cause(Cause::Repair, snapshot);
                let call = Call::applied(request, message.into_body()).at_epoch(snapshot.epoch());
                if let Err(error) = peers.call_live(snapshot, to.host, &call, ANSWER_MAX).await {
                    let to = to.host;
                    tracing::debug!(%to, %error, "hinted rows were not accepted, will retry");
                    return None;
                }
            }
            Some(to)
        });
        join_all(sends).await.into_iter().flatten().collect()
    }

    /// Returns the number of deleted hints, or `None` if the store refused.
    async fn delete(&self, snapshot: &Snapshot, mut hints: Vec<DeliveredHint>) -> Option<usize> {
        let JobContext { cluster, replica, .. } = &self.service.node;
        if hints.is_empty() {
            return Some(0);
        }
        let _permit = self.shared.deletions.acquire().await;
        // A move waits only for queued deletions, so nothing may wait between this check and that.
        if let Some(now) = cluster.snapshot().filter(|now| now.epoch() != snapshot.epoch()) {
            for hint in &mut hints {
                hint.held.take_if(|_| batch::is_kept_by(&now, &hint.row, cluster.me()));
            }
        }
        let deleted = replica.forget(hints).await;
        if let Err(error) = &deleted {
            tracing::warn!(%error, "could not delete delivered hints, will retry");
        }
        deleted.ok()
    }
}

impl Outcome {
    fn stuck() -> Self {
        Self { is_stuck: true, ..Self::default() }
    }

    fn add(&mut self, other: &Self) {
        self.examined += other.examined;
        self.delivered += other.delivered;
        self.deleted += other.deleted;
        self.round_trip = self.round_trip.max(other.round_trip);
        self.is_stuck |= other.is_stuck;
    }
}
