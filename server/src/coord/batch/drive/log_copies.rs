//! Stores and deletes the copies of a batch log.
//!
//! Invariant: no partition of a logged batch is written before two nodes have its log, unless the
//! cluster has only one. The loss of one disk then cannot leave half of a batch. Coordinators and
//! replaying nodes both follow this rule.
//!
//! Invariant: a client hears "nothing was written" only if no node has the log. A copy on another
//! node is never withdrawn, because the withdrawal could arrive in the middle of a replay.

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use repair::logged::{BatchId, LoggedBatch};
use ring::HostId;
use tokio::time::{Instant, timeout_at};

use super::LoggedBatches;
use crate::coord::batch::log_holders::{HOLDERS, Location, in_order};
use crate::coord::error::BatchError;
use crate::faults::plant;
use crate::peer::{Body, CallError, Class, PeerAnswer, PeerRequest, Refusal, Target};
use crate::replica::WriteFailure;

/// The nodes that can store a batch log.
pub(in crate::coord) struct LogHolders {
    /// The live nodes, best first. This node is one of them.
    candidates: Vec<HostId>,
    /// The number of copies that must be confirmed.
    needed: usize,
}

impl LogHolders {
    /// The nodes that are asked first.
    pub(in crate::coord) fn first(&self) -> Vec<HostId> {
        self.candidates[..self.needed].to_vec()
    }
}

/// The result of asking one node to store a batch log.
enum LogWriteOutcome {
    Stored,
    /// The node responded that it has not stored the log.
    Refused,
    /// The request never left this node.
    NotSent,
    /// The node may have the log on disk.
    Unknown,
}

/// The result of asking several nodes to store a batch log.
#[derive(Default)]
struct LogCopies {
    /// The nodes that may have the log.
    keepers: Vec<HostId>,
    confirmed: usize,
    refused: usize,
}

impl LoggedBatches<'_> {
    /// Returns the nodes that can store a log now.
    ///
    /// # Errors
    /// Too few nodes are live.
    pub(in crate::coord) fn log_holders(&self) -> Result<LogHolders, BatchError> {
        let snapshot = self.coordinator.metadata();
        let alive = self.coordinator.cluster.alive();
        let me = self.coordinator.cluster.me();
        let members = snapshot.value.members.iter();
        let others: Vec<_> = members
            .filter(|member| member.host != me && !snapshot.value.is_lost(member.host))
            .collect();
        let mut is_alone = others.is_empty();
        plant!(self.coordinator.faults, LogOnOneNode, is_alone = true);
        let needed = if is_alone { 1 } else { HOLDERS };
        let mut able: Vec<_> =
            others.into_iter().filter(|member| alive.contains(&member.host)).collect();
        if able.is_empty() {
            let alone = LogHolders { candidates: vec![me], needed };
            return if is_alone { Ok(alone) } else { Err(BatchError::NoLogHolder) };
        }
        let turn = self.coordinator.random.below(able.len());
        able.rotate_left(turn);
        let able: Vec<_> =
            able.into_iter().map(|member| (member.host, Location::of(member))).collect();
        let own = snapshot.member(me).map_or(able[0].1, Location::of);
        let mut candidates = in_order(own, &able);
        // This node is the first substitute, because no network fault can separate it.
        candidates.insert(HOLDERS.min(candidates.len()), me);
        // A healthy node in another data center is better than a disk that cannot store the log.
        candidates.sort_by_cached_key(|host| self.coordinator.cluster.has_sick_disk(*host));
        Ok(LogHolders { candidates, needed })
    }

    /// Stores the log of a new batch, and returns the nodes that may have it now.
    ///
    /// # Errors
    /// The log is too long, or too few nodes have confirmed it.
    pub(in crate::coord) async fn log_batch(
        &self,
        id: BatchId,
        batch: &LoggedBatch,
        holders: &LogHolders,
    ) -> Result<Vec<HostId>, BatchError> {
        let body = Bytes::from(batch.encode());
        let bytes = body.len();
        let max = self.coordinator.pool.row_bytes_max();
        if bytes > max {
            return Err(BatchError::TooLong { bytes, max });
        }
        let LogHolders { candidates, needed } = holders;
        let LogCopies { keepers, confirmed, .. } =
            self.store_log(id, body, candidates, *needed).await;
        self.coordinator.note(|| format!("{confirmed} of {needed} nodes have logged the batch"));
        if confirmed == *needed {
            return Ok(keepers);
        }
        let mut is_gone = match keepers[..] {
            [] => true,
            [only] if only == self.coordinator.cluster.me() => self.withdraw_own_log(id).await,
            _ => false,
        };
        plant!(self.coordinator.faults, DenyLoggedBatch, {
            is_gone |= keepers[..] != [self.coordinator.cluster.me()];
        });
        let needed = *needed;
        Err(if is_gone { BatchError::NotLogged { needed } } else { BatchError::InDoubt { needed } })
    }

    /// Makes sure that another node has a log which this node is about to replay. Returns the nodes
    /// that may have it, or `None` if the replay must wait.
    ///
    /// The replay goes ahead if every other live node refuses the copy, for example because the
    /// batch is too old or their logs are full. Waiting would then keep it incomplete.
    pub(super) async fn share_log(
        &self,
        id: BatchId,
        body: Bytes,
        listed: &[HostId],
    ) -> Option<Vec<HostId>> {
        let mut others = match self.log_holders() {
            Ok(LogHolders { candidates, needed: HOLDERS }) => candidates,
            Err(BatchError::NoLogHolder) => return None,
            Ok(_) | Err(_) => return Some(Vec::new()),
        };
        others.retain(|host| *host != self.coordinator.cluster.me());
        // A fixed order keeps repeated attempts from spreading the log to all nodes.
        others.sort_by_key(|host| (!listed.contains(host), host.0.as_u128() ^ id.0.as_u128()));
        others.sort_by_cached_key(|host| self.coordinator.cluster.has_sick_disk(*host));
        let copies = self.store_log(id, body, &others, 1).await;
        (copies.confirmed == 1 || copies.refused == others.len()).then_some(copies.keepers)
    }

    /// Asks `candidates` in order until `needed` have confirmed the log, or the write timeout ends.
    async fn store_log(
        &self,
        id: BatchId,
        body: Bytes,
        candidates: &[HostId],
        needed: usize,
    ) -> LogCopies {
        let deadline = self.coordinator.clock.now() + self.coordinator.timeouts.write;
        // Each node gets half of the timeout, which leaves time to try another one.
        let patience = self.coordinator.timeouts.write / 2;
        let ask = |host: HostId| {
            let body = body.clone();
            let until = deadline.min(self.coordinator.clock.now() + patience);
            async move { (host, self.store_log_on(host, id, body, until).await) }
        };
        let mut candidates = candidates.iter().copied();
        let mut asked = FuturesUnordered::new();
        let mut copies = LogCopies::default();
        while copies.confirmed < needed {
            while copies.confirmed + asked.len() < needed
                && self.coordinator.clock.now() < deadline
                && let Some(next) = candidates.next()
            {
                copies.keepers.push(next);
                asked.push(ask(next));
            }
            let Some((host, outcome)) = asked.next().await else { break };
            copies.confirmed += usize::from(matches!(outcome, LogWriteOutcome::Stored));
            copies.refused += usize::from(matches!(outcome, LogWriteOutcome::Refused));
            if matches!(outcome, LogWriteOutcome::Refused | LogWriteOutcome::NotSent) {
                copies.keepers.retain(|keeper| *keeper != host);
            }
        }
        copies
    }

    async fn store_log_on(
        &self,
        host: HostId,
        id: BatchId,
        batch: Bytes,
        until: Instant,
    ) -> LogWriteOutcome {
        if host == self.coordinator.cluster.me() {
            let log = self.coordinator.replica.batch_log();
            return match timeout_at(until, log.keep(host, id, batch)).await {
                Ok(Ok(())) => LogWriteOutcome::Stored,
                Ok(Err(WriteFailure::Store | WriteFailure::NoSpaceAfterSending)) | Err(_) => {
                    LogWriteOutcome::Unknown
                }
                Ok(Err(_)) => LogWriteOutcome::Refused,
            };
        }
        match self.ask_holder(host, PeerRequest::KeepBatch { id: id.0 }, batch, until).await {
            Some(Ok(PeerAnswer::Applied)) => LogWriteOutcome::Stored,
            Some(Ok(PeerAnswer::Refused(refusal))) if refusal != Refusal::StoreFailed => {
                LogWriteOutcome::Refused
            }
            Some(Err(CallError::NotSent { .. })) | None => LogWriteOutcome::NotSent,
            Some(Ok(_) | Err(CallError::Lost)) => LogWriteOutcome::Unknown,
        }
    }

    /// Deletes this node's copy of a log, unless its replay has begun. Returns whether it is gone.
    async fn withdraw_own_log(&self, id: BatchId) -> bool {
        let until = self.coordinator.clock.now() + self.coordinator.timeouts.write / 2;
        timeout_at(until, self.coordinator.replica.batch_log().forget(id, true)).await
            == Ok(Ok(true))
    }

    /// Deletes the log of a finished batch from `keepers`. A log that survives is replayed, which
    /// is harmless.
    pub(super) async fn forget_log(&self, id: BatchId, keepers: &[HostId]) {
        let until = self.coordinator.clock.now() + self.coordinator.timeouts.write;
        let notifications = keepers.iter().map(async |host| {
            if *host == self.coordinator.cluster.me() {
                drop(self.coordinator.replica.batch_log().forget(id, false).await);
            } else {
                let request = PeerRequest::ForgetBatch { id: id.0, is_withdrawn: false };
                self.ask_holder(*host, request, Bytes::new(), until).await;
            }
        });
        futures::future::join_all(notifications).await;
    }

    /// Returns `None` if `host` is no longer a member.
    async fn ask_holder(
        &self,
        host: HostId,
        request: PeerRequest,
        body: Bytes,
        until: Instant,
    ) -> Option<Result<PeerAnswer, CallError>> {
        let snapshot = self.coordinator.metadata();
        let target = Target { address: snapshot.member(host)?.internode, host: Some(host) };
        let epoch = snapshot.epoch();
        let body = Body::from_iter([body]);
        let reply =
            self.coordinator.pool.call(target, Class::Rows, epoch, request, body, until).await;
        Some(reply.map(|reply| reply.answer))
    }
}
