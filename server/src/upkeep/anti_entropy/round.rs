//! Repair rounds requested by an operator (`starling repair`).
//!
//! The node compares all stored rows with every live replica, whatever its journal says.

use std::collections::VecDeque;

use api::{Round, RoundRequest};
use parking_lot::Mutex;
use repair::compare::{Mode, Request};
use ring::HostId;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::AntiEntropy;
use super::session::SessionOutcome;
use super::shared_ranges::{SharedRanges, shares};

/// The number of ring partitions after which the progress is updated.
const PARTITIONS_TOGETHER: usize = 16;

/// The maximum number of extra passes that forward rows from one peer to the others.
const SPREADS_MAX: usize = 2;

/// The maximum number of failures that a round reports.
const FAILURES_MAX: usize = 20;

/// The number of earlier rounds that are kept for the commands that wait for them.
const EARLIER_MAX: usize = 16;

/// Why a round cannot start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RoundRefusal {
    #[error("a repair is already running")]
    Busy,
    #[error("this node is still recovering rows from the other replicas: repair it afterwards")]
    Fenced,
    #[error("this node is not a replica of {table}")]
    NoTable { table: String },
}

/// The state of the most recently requested round.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    last: Mutex<Option<Round>>,
    /// The rounds before `last`, newest first. Lock `last` first.
    earlier: Mutex<VecDeque<Round>>,
    is_asked: Notify,
}

impl Rounds {
    fn update(&self, change: impl FnOnce(&mut Round)) {
        if let Some(round) = self.last.lock().as_mut() {
            change(round);
        }
    }
}

impl AntiEntropy {
    /// Starts a round and returns its id.
    ///
    /// # Errors
    /// See [`RoundRefusal`].
    pub fn ask_round(&self, request: RoundRequest) -> Result<u64, RoundRefusal> {
        if self.fence.is_up() {
            return Err(RoundRefusal::Fenced);
        }
        if let Some(table) = &request.table {
            let snapshot = self.node.cluster.snapshot();
            let held = snapshot
                .map(|snapshot| super::shared_ranges::held(&snapshot, self.node.cluster.me()));
            let mut held = held.iter().flatten();
            if !held.any(|(_, name, partitions)| name == table && !partitions.is_empty()) {
                return Err(RoundRefusal::NoTable { table: table.clone() });
            }
        }
        let mut last = self.rounds.last.lock();
        if last.as_ref().is_some_and(|round| !round.is_done) {
            return Err(RoundRefusal::Busy);
        }
        let id = last.as_ref().map_or(0, |round| round.id) + 1;
        if let Some(finished) = last.replace(Round { id, request, ..Round::default() }) {
            let mut earlier = self.rounds.earlier.lock();
            earlier.push_front(finished);
            earlier.truncate(EARLIER_MAX);
        }
        self.rounds.is_asked.notify_one();
        Ok(id)
    }

    /// Returns the progress of the most recently requested round, if any.
    pub fn last_round(&self) -> Option<Round> {
        self.rounds.last.lock().clone()
    }

    /// Returns the progress of a recent round.
    pub fn round_numbered(&self, id: u64) -> Option<Round> {
        let last = self.rounds.last.lock();
        let earlier = self.rounds.earlier.lock();
        last.iter().chain(earlier.iter()).find(|round| round.id == id).cloned()
    }

    /// Runs the scrubber and the requested rounds until the task is dropped.
    pub(super) async fn run_rounds(&self) {
        tokio::join!(self.scrub.run(), self.run_requested_rounds());
    }

    async fn run_requested_rounds(&self) {
        loop {
            self.rounds.is_asked.notified().await;
            let request = self.last_round().map(|round| round.request).unwrap_or_default();
            let started = self.node.clock.now();
            self.run_round(request, started).await;
            let took_ms = u64::try_from((self.node.clock.now() - started).as_millis());
            self.rounds.update(|round| {
                (round.is_done, round.took_ms) = (true, took_ms.unwrap_or(u64::MAX));
            });
        }
    }

    async fn run_round(&self, request: RoundRequest, started: Instant) {
        if let Err(error) = self.scrub.read_since(started).await {
            let failure = format!("the files of this node could not be read from disk: {error}");
            self.rounds.update(|round| round.failures.push(failure));
        }
        let start = self.begin_verifying();
        let Some(snapshot) = self.node.cluster.snapshot() else { return };
        let mut shares = shares(&snapshot, self.node.cluster.me());
        shares.retain(|share| request.table.as_ref().is_none_or(|table| *table == share.table));
        // One peer at a time, so that rows repaired from one are not pulled from the next.
        shares.sort_by_key(|share| share.peer);
        let count = |shares: &[SharedRanges]| -> u64 {
            shares.iter().map(|share| share.partitions.len() as u64).sum()
        };
        self.rounds.update(|round| round.partitions = count(&shares));
        let alive = self.node.cluster.alive();
        let (shares, dead): (Vec<_>, Vec<_>) =
            shares.into_iter().partition(|share| alive.contains(&share.peer));
        for share in &dead {
            self.rounds.update(|round| add_failure(round, share, &"the node is down"));
        }
        for peer in shares.chunk_by(|one, next| one.peer == next.peer).map(|it| it[0].peer) {
            if let Ok(mut session) = self.session(peer, Mode::Preview) {
                let age_ms = (self.node.clock.now() - started).as_millis().try_into().unwrap_or(0);
                // The sessions report a peer that does not respond.
                _ = session.tell(Request::Scrub(age_ms)).await;
            }
        }
        let mode = if request.preview { Mode::Preview } else { Mode::Repair };
        let mut sources = self.compare(&shares, mode).await;
        if mode == Mode::Repair && request.table.is_none() {
            let peers: Vec<_> = alive.iter().copied().collect();
            self.finish_verifying(start, &snapshot, &peers);
        }
        for _ in 0..SPREADS_MAX {
            if mode == Mode::Preview || sources.is_empty() {
                break;
            }
            sources = self.spread(&shares, &sources).await;
        }
    }

    /// Runs sessions for all `shares` and returns the peers that sent rows.
    async fn compare(&self, shares: &[SharedRanges], mode: Mode) -> Vec<HostId> {
        let mut sources = Vec::new();
        for share in shares {
            for part in share.parts(PARTITIONS_TOGETHER) {
                let outcome = self.run_session(&part, mode).await;
                if outcome.found.pulled > 0 && !sources.contains(&share.peer) {
                    sources.push(share.peer);
                }
                self.rounds.update(|round| {
                    add_outcome(round, &part, &outcome);
                    round.partitions_done += part.partitions.len() as u64;
                });
                if mode != Mode::Preview {
                    self.note(&part, &outcome);
                }
            }
        }
        sources
    }

    /// Offers the rows received from `sources` to the peers that were compared before they arrived.
    async fn spread(&self, shares: &[SharedRanges], sources: &[HostId]) -> Vec<HostId> {
        let is_only_source = |peer: HostId| sources.iter().all(|source| *source == peer);
        let others: Vec<_> = shares.iter().filter(|share| !is_only_source(share.peer)).collect();
        let mut sources = Vec::new();
        for share in others.chunk_by(|one, next| one.peer == next.peer).map(|it| it[0]) {
            let Ok(mut session) = self.session(share.peer, Mode::Repair) else { continue };
            let result = session.verify_recent(self.collect_all_changes().await, &[]).await;
            let outcome = session.end(result.map(drop));
            sources.extend((outcome.found.pulled > 0).then_some(share.peer));
            self.rounds.update(|round| add_outcome(round, share, &outcome));
        }
        sources
    }
}

fn add_outcome(round: &mut Round, share: &SharedRanges, outcome: &SessionOutcome) {
    round.rows_compared += outcome.rows;
    round.differences += outcome.found.differences;
    round.mended_here += outcome.found.pulled;
    round.mended_there += outcome.found.pushed;
    round.bytes_sent += outcome.sent;
    round.bytes_received += outcome.received;
    let peer = round.peers.entry(share.peer.to_string()).or_default();
    peer.differences += outcome.found.differences;
    peer.bytes_sent += outcome.sent;
    peer.bytes_received += outcome.received;
    if let Some(failure) = &outcome.failure {
        add_failure(round, share, failure);
    }
}

fn add_failure(round: &mut Round, share: &SharedRanges, why: &dyn std::fmt::Display) {
    if round.failures.len() < FAILURES_MAX {
        let peer = share.peer;
        let table = &share.table;
        let count = share.partitions.len();
        round.failures.push(format!("{count} partitions of {table} with {peer}: {why}"));
    }
}
