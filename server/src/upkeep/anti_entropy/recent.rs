//! Verifies this node's recent changes with a peer. Only the rows of unknown changes are read.
//!
//! The newest changes go first. A batch with many unknown changes is part of the *backlog*, which a
//! background round compares only in its [turn](super::turns).
//!
//! A node that joins gets its rows from one replica, its *streaming source*. Any other replica can
//! then verify it without a comparison: the source has all rows of that replica, and the new node
//! has all rows of the source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use repair::compare::{Mode, Reply, Request, Span, without};
use repair::journal::{Changes, Position};
use ring::{HostId, PartitionId, Placement, StoreId};
use schema::{RowKey, Snapshot, TableEpoch};
use tokio::time::{Instant, timeout};

use super::AntiEntropy;
use super::session::{Session, SessionFailure};
use super::spans::placement_of;
use crate::faults::plant;

/// The number of hashes in one request.
const HASHES_TOGETHER: usize = 32_768;

/// A batch in which more rows need a comparison is part of the backlog.
const STRAY_ROWS_MAX: usize = 32;

/// The shortest wait for a streaming source, and the speed of a comparison, which lengthens it.
const PATIENCE_MIN: Duration = Duration::from_millis(400);
const COMPARED_BYTES_PER_MS: u64 = 20_000;

/// A lock for each peer, because the journal allows only one batch at a time.
#[derive(Default)]
pub(super) struct PeerLocks(Mutex<BTreeMap<HostId, Arc<tokio::sync::Mutex<()>>>>);

/// The result of an attempt to verify one batch.
enum Step {
    Verified,
    /// The batch has too many rows to compare, and stays unverified.
    Backlog,
    /// No batch is left. The peer is not trusted in these spans.
    Done(Vec<Span>),
}

/// What a hash stands for.
enum Change<'a> {
    Row(&'a [u8]),
    Load(&'a Span),
}

/// Finds the placement of row keys. Consecutive changes are mostly of the same table.
struct Locator<'a> {
    snapshot: &'a Snapshot,
    last: Option<(TableEpoch, Option<&'a Placement>)>,
}

impl Session<'_> {
    /// Verifies the changes before `until`. Returns the parts of `spans` in which the peer is not
    /// trusted. In the others, the peer now has everything that this node had at `until`.
    pub(super) async fn verify_recent(
        &mut self,
        until: Position,
        spans: &[Span],
    ) -> Result<Vec<Span>, SessionFailure> {
        self.probe().await?;
        loop {
            if let Step::Done(untrusted) = self.verify_next(until, spans, usize::MAX).await? {
                return Ok(untrusted);
            }
        }
    }

    /// Like [`Self::verify_recent`], for a background round. Returns `None` if a backlog remains
    /// when the next round is `due`.
    pub(super) async fn verify_in_turns(
        &mut self,
        until: Position,
        spans: &[Span],
        due: Instant,
    ) -> Result<Option<Vec<Span>>, SessionFailure> {
        let service = self.service;
        let peer = self.peer;
        let mut is_due = false;
        loop {
            match self.verify_next(until, spans, STRAY_ROWS_MAX).await? {
                Step::Done(untrusted) => return Ok(Some(untrusted)),
                Step::Verified => {}
                Step::Backlog if is_due => return Ok(None),
                Step::Backlog => {
                    let batch = self.verify_next(until, &[], usize::MAX);
                    if service.in_turn(peer, due, batch).await.transpose()?.is_none() {
                        return Ok(None);
                    }
                    is_due = service.node.clock.now() >= due || service.is_pressing(peer);
                }
            }
        }
    }

    /// Verifies the newest batch before `until`, unless it must compare more than `rows_max` rows.
    async fn verify_next(
        &mut self,
        until: Position,
        spans: &[Span],
        rows_max: usize,
    ) -> Result<Step, SessionFailure> {
        let service = self.service;
        let peer = self.peer;
        let peer_lock = service.peer_locks.of(peer);
        let _locked = peer_lock.lock().await;
        service.follow();
        let next = service.journal(|journal| {
            journal.next_batch(peer, until).ok_or_else(|| journal.untrusted(peer, spans))
        });
        let numbers = match next {
            Ok(numbers) => numbers,
            Err(untrusted) => return Ok(Step::Done(untrusted)),
        };
        // The metadata must know every table of the batch.
        self.snapshot = service.follow().ok_or(SessionFailure::Outdated)?;
        if self.snapshot.member(peer).is_none_or(|member| member.store != self.store) {
            return Err(SessionFailure::Outdated);
        }
        let (changes, end) = service.read_records(&numbers, u64::MAX)?;
        let keys = self.unknown_keys(&changes).await?;
        if keys.len() > rows_max {
            return Ok(Step::Backlog);
        }
        self.compare_changed(keys).await?;
        service.journal(|journal| journal.advance(peer, numbers.start..end));
        Ok(Step::Verified)
    }

    /// Returns the trusted keys of the changes that the peer does not know, ascending and each
    /// once.
    async fn unknown_keys<'k>(
        &mut self,
        batch: &'k Changes,
    ) -> Result<Vec<&'k [u8]>, SessionFailure> {
        let service = self.service;
        let peer = self.peer;
        let snapshot = Arc::clone(&self.snapshot);
        let mut locator = Locator { snapshot: &snapshot, last: None };
        let kept = batch.rows().filter(|(_, key)| {
            locator.find(key).is_some_and(|(it, partition)| it.is_kept_by(partition, peer))
        });
        let mut changes: Vec<_> = kept.map(|(hash, key)| (hash, Change::Row(key))).collect();
        changes.extend(batch.loads().iter().map(|(hash, span)| (*hash, Change::Load(span))));
        let mut keys = Vec::new();
        for changes in changes.chunks(HASHES_TOGETHER) {
            let hashes: Vec<_> = changes.iter().map(|(hash, _)| hash.to_be_bytes()).collect();
            let request = Request::Hashes(hashes.into_flattened().into());
            let (Reply::Unknown(unknown), _) = self.ask(request).await? else {
                return Err(SessionFailure::BadResponse);
            };
            for index in unknown {
                match changes.get(index as usize).ok_or(SessionFailure::BadResponse)?.1 {
                    Change::Row(key) => keys.push(key),
                    Change::Load(span) => service.journal(|it| it.distrust(Some(peer), span)),
                }
            }
        }
        keys.sort_unstable();
        keys.dedup();
        service.journal(|journal| keys.retain(|key| journal.trusts(peer, key)));
        Ok(keys)
    }

    /// Compares rows. Those of which only one node is a replica are only sent.
    async fn compare_changed(&mut self, keys: Vec<&[u8]>) -> Result<(), SessionFailure> {
        let mut locator = Locator { snapshot: &self.snapshot, last: None };
        let pair = [self.service.node.cluster.me(), self.peer];
        let (shared, given) = keys.into_iter().map(Bytes::copy_from_slice).partition(|key| {
            let replicas = locator.find(key).map(|(it, partition)| it.replicas(partition));
            replicas.is_some_and(|replicas| pair.iter().all(|host| replicas.contains(host)))
        });
        let mode = self.mode;
        self.compare_keys(shared).await?;
        self.mode = Mode::Give;
        let result = self.compare_keys(given).await;
        self.mode = mode;
        result
    }

    /// Has the peer verify its recent changes with the node `to`. Returns the parts of `spans` in
    /// which that node may lack rows of the peer.
    pub(super) async fn ask_to_verify(
        &mut self,
        to: (HostId, StoreId),
        spans: Vec<Span>,
        via: Option<HostId>,
    ) -> Result<Vec<Span>, SessionFailure> {
        match self.ask(Request::Verify { to, spans, via }).await? {
            (Reply::Untrusted(spans), _) => Ok(spans),
            _ => Err(SessionFailure::BadResponse),
        }
    }
}

impl AntiEntropy {
    /// Gives a node what this one has now in `spans`, as far as that needs no comparison of stored
    /// rows. Returns the parts that do need one. `via` is the streaming source.
    pub(super) async fn verify_with(
        &self,
        to: (HostId, StoreId),
        spans: Vec<Span>,
        via: Option<HostId>,
    ) -> Result<Vec<Span>, SessionFailure> {
        if self.fence.is_up() {
            return Ok(spans);
        }
        let position = self.collect_all_changes().await;
        let mut session = self.session(to.0, Mode::Give)?;
        if session.store != to.1 {
            return Err(SessionFailure::Outdated);
        }
        let open = session.verify_recent(position, &spans).await?;
        if open.is_empty() {
            return Ok(open);
        }
        let open = session.trust_where_empty(&open, position).await?;
        if let Some(via) = via
            && !open.is_empty()
        {
            let run = || self.node.replica.peer_places().get(to.0).map(|it| it.place.run);
            let first_run = run();
            let verifying = self.verify_through(via, to, &open, position);
            let verified = timeout(self.patience(&open), verifying).await;
            // A later place of the same run covers the rows that the source has passed on.
            session.probe().await?;
            if run() != first_run {
                return Err(SessionFailure::Restarted);
            }
            match verified.unwrap_or(Err(SessionFailure::Late)) {
                Ok(passed) => self.trust(to.0, to.1, &passed, position),
                Err(failure) => {
                    tracing::debug!(%via, %failure, "could not verify through a streaming source");
                }
            }
        }
        session.verify_recent(position, &spans).await
    }

    /// Returns how long to wait for a streaming source: about as long as comparing `spans` takes.
    pub(super) fn patience<'a>(&self, spans: impl IntoIterator<Item = &'a Span>) -> Duration {
        let millis = self.bytes_of(spans) / COMPARED_BYTES_PER_MS;
        (PATIENCE_MIN + Duration::from_millis(millis)).min(self.options.answer_wait / 2)
    }

    /// Returns the parts of `spans` in which `to` has got, through `via`, everything that this node
    /// had at `position`.
    async fn verify_through(
        &self,
        via: HostId,
        to: (HostId, StoreId),
        spans: &[Span],
        position: Position,
    ) -> Result<Vec<Span>, SessionFailure> {
        let mut session = self.session(via, Mode::Give)?;
        plant!(self.node.faults, SourceUnverified, return session.pass_on(to, spans).await);
        let passed = without(spans, &session.verify_recent(position, spans).await?);
        session.pass_on(to, &passed).await
    }
}

impl Session<'_> {
    /// Asks the peer to verify `spans` with `to`, and returns the parts that it has verified.
    async fn pass_on(
        &mut self,
        to: (HostId, StoreId),
        spans: &[Span],
    ) -> Result<Vec<Span>, SessionFailure> {
        let open = self.ask_to_verify(to, spans.to_vec(), None).await?;
        Ok(if self.outcome.is_peer_lacking { Vec::new() } else { without(spans, &open) })
    }
}

impl PeerLocks {
    fn of(&self, peer: HostId) -> Arc<tokio::sync::Mutex<()>> {
        let mut peer_locks = self.0.lock();
        peer_locks.retain(|_, peer_lock| Arc::strong_count(peer_lock) > 1);
        Arc::clone(peer_locks.entry(peer).or_default())
    }
}

impl<'a> Locator<'a> {
    fn find(&mut self, key: &[u8]) -> Option<(&'a Placement, PartitionId)> {
        let table_epoch = TableEpoch::of_key(key)?;
        let snapshot = self.snapshot;
        self.last.take_if(|(last, _)| *last != table_epoch);
        let (_, placement) =
            self.last.get_or_insert_with(|| (table_epoch, placement_of(snapshot, table_epoch)));
        Some(((*placement)?, snapshot.ring.partition_of(RowKey::token_of(key)?)))
    }
}
