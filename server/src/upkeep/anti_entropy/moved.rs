//! Streaming of ring partitions between nodes, implemented as one-way repair sessions.
//!
//! The first replica that a node copies a ring partition from is its *streaming source*. That copy
//! reads all rows. Every later one asks a replica to verify its journal through the streaming
//! source, and compares only what remains.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;
use repair::compare::{Mode, Span};
use ring::{HostId, PartitionId, StoreId};
use schema::{Snapshot, Table};

use super::AntiEntropy;
use super::empty::is_same_table;
use super::session::{SessionFailure, SessionOutcome};
use super::shared_ranges::{SharedRanges, keyspace_shares};
use super::spans::spans_of;
use crate::store::commit::CommitError;

/// The result of pulling ring partitions from a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CopyOutcome {
    /// Whether all of the peer's rows were received.
    pub is_complete: bool,
    /// Whether, in addition, the peer has lost nothing: it is not fenced and can read every row.
    pub is_whole: bool,
    /// The number of bytes received.
    pub bytes: u64,
}

/// Transfers the rows of moving ring partitions to and from this node.
#[derive(Debug)]
pub struct Streaming {
    service: Arc<AntiEntropy>,
    state: Mutex<State>,
}

/// What this node remembers of the ring partitions that have moved.
#[derive(Debug, Default)]
struct State {
    /// By keyspace and ring partition: the source, and the local store that has copied from it.
    sources: BTreeMap<(String, u16), (HostId, StoreId)>,
    /// Whether rows were cleaned up whose hashes the journal may still know.
    has_removed: bool,
}

impl Streaming {
    /// Streams with the sessions of `service`.
    pub fn new(service: Arc<AntiEntropy>) -> Self {
        Self { service, state: Mutex::default() }
    }

    /// Waits until `bytes` that are sent for a move are within `moves.bytes_per_second`.
    pub async fn pace(&self, bytes: usize) {
        self.service.moves_pacer.spend(bytes, self.service.node.clock.now()).await;
    }

    /// Pulls the rows that this node lacks from a peer, for some ring partitions of a keyspace.
    pub async fn copy(&self, keyspace: &str, peer: HostId, partitions: &[u16]) -> CopyOutcome {
        let Some(snapshot) = self.service.node.cluster.snapshot() else {
            return CopyOutcome::default();
        };
        if std::mem::take(&mut self.state.lock().has_removed) {
            self.service.forget_hashes();
        }
        let store = self.service.node.replica.store_identity().store;
        let mut all = SessionOutcome::default();
        for (source, partitions) in self.by_source(keyspace, partitions) {
            let shares = keyspace_shares(&snapshot, keyspace, peer, &partitions);
            all.add(match source {
                Some(source) if !self.service.fence.is_up() => {
                    self.catch_up(&snapshot, peer, &shares, source).await
                }
                _ => self.pull(peer, spans_of(&snapshot, &shares)).await,
            });
            if let Some(failure) = &all.failure {
                tracing::debug!(%peer, %failure, "rows could not be moved, will retry");
                break;
            }
            if source.is_none() {
                let noted = partitions.iter().map(|it| ((keyspace.to_owned(), *it), (peer, store)));
                self.state.lock().sources.extend(noted);
            }
        }
        let is_complete = all.failure.is_none();
        let is_whole = is_complete && !all.is_peer_lacking;
        CopyOutcome { is_complete, is_whole, bytes: all.received }
    }

    /// Makes this node and the other replicas of newly copied ring partitions trust each other,
    /// through the sources. Where that fails, their stored rows are compared later.
    pub async fn introduce(&self, snapshot: &Snapshot, partitions: &[PartitionId]) {
        let me = (self.service.node.cluster.me(), self.service.node.replica.store_identity().store);
        let mut pairs: BTreeMap<(HostId, HostId), Vec<Span>> = BTreeMap::new();
        for (keyspace, entry) in &snapshot.keyspaces {
            let mut shared: BTreeMap<_, Vec<u16>> = BTreeMap::new();
            for partition in partitions {
                let number = partition.number();
                let Some(source) = self.streaming_source(keyspace, number) else { continue };
                let staying = entry.placement.next(*partition).iter();
                for peer in
                    staying.filter(|it| **it != source && self.service.has_rounds_with(**it))
                {
                    shared.entry((*peer, source)).or_default().push(number);
                }
            }
            for (pair, numbers) in shared {
                let shares = keyspace_shares(snapshot, keyspace, pair.0, &numbers);
                pairs.entry(pair).or_default().extend(spans_of(snapshot, &shares));
            }
        }
        let patience = self.service.patience(pairs.values().flatten());
        let introductions = pairs.into_iter().map(async |((peer, source), spans)| {
            let mut session = self.service.session(peer, Mode::Pull)?;
            session.ask_to_verify(me, spans.clone(), Some(source)).await?;
            self.service.verify_with((peer, session.store), spans, Some(source)).await
        });
        _ = tokio::time::timeout(patience, join_all(introductions)).await;
    }

    /// Sends a peer the rows that it lacks, for a ring partition of a table. Returns whether the
    /// peer now has all of them.
    pub async fn give(&self, table: &Table, peer: HostId, partition: PartitionId) -> bool {
        self.give_shares(peer, &[SharedRanges::new(table, peer, &[partition.number()])]).await
    }

    /// Like [`Self::give`], but for ascending ring partitions of all tables of a keyspace.
    pub async fn give_keyspace(
        &self,
        snapshot: &Snapshot,
        keyspace: &str,
        peer: HostId,
        partitions: &[u16],
    ) -> bool {
        self.give_shares(peer, &keyspace_shares(snapshot, keyspace, peer, partitions)).await
    }

    /// Records that cleanup is about to delete rows of a ring partition.
    pub fn note_removal(&self, keyspace: &str, partition: PartitionId) {
        let mut state = self.state.lock();
        state.sources.remove(&(keyspace.to_owned(), partition.number()));
        state.has_removed = true;
    }

    /// Stops verifying the changes in a span, of which cleanup has deleted the rows.
    pub fn note_removed(&self, span: &Span) {
        self.service.journal(|journal| journal.distrust(None, span));
    }

    /// Clears the repair history, because this node's ring partitions have changed.
    ///
    /// Stale history is unsafe: a node that believes it once had all of a peer's rows reports a row
    /// that it does not have as deleted.
    ///
    /// # Errors
    /// [`CommitError`]: the history may still be on disk.
    pub async fn forget_exchanges(&self) -> Result<(), CommitError> {
        let kept = self.service.history.forget();
        if kept.is_empty() {
            return Ok(());
        }
        self.service.node.replica.note_exchange_times(kept).await
    }

    /// Pulls what the peer's journal does not prove to be here already.
    async fn catch_up(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
        shares: &[SharedRanges],
        source: HostId,
    ) -> SessionOutcome {
        let mut session = match self.service.session(peer, Mode::Pull) {
            Ok(session) => session,
            Err(failure) => return SessionOutcome::failed(failure),
        };
        let me = (self.service.node.cluster.me(), self.service.node.replica.store_identity().store);
        let spans = spans_of(snapshot, shares);
        let via = (source != peer).then_some(source);
        let result = match session.ask_to_verify(me, spans, via).await {
            Ok(untrusted) => session.compare_spans(untrusted).await,
            Err(failure) => Err(failure),
        };
        session.end(result)
    }

    async fn give_shares(&self, peer: HostId, shares: &[SharedRanges]) -> bool {
        let given = async {
            let position = self.service.collect_all_changes().await;
            let mut session = self.service.session(peer, Mode::Give)?;
            let spans = spans_of(&session.snapshot, shares);
            let untrusted = session.verify_recent(position, &spans).await?;
            session.compare_spans(untrusted).await
        };
        let log = |failure: &SessionFailure| {
            tracing::debug!(%peer, %failure, "rows could not be moved, will retry");
        };
        given.await.inspect_err(log).is_ok()
    }

    /// Compares all stored rows of `spans`, and stops at the first failure.
    async fn pull(&self, peer: HostId, mut spans: Vec<Span>) -> SessionOutcome {
        let mut session = match self.service.session(peer, Mode::Pull) {
            Ok(session) => session,
            Err(failure) => return SessionOutcome::failed(failure),
        };
        let pulled = async {
            // The peer reads some rows twice for this, which the spans of one table are not worth.
            if spans.chunk_by(is_same_table).nth(1).is_some() {
                spans = session.skip_empty(&spans).await?;
            }
            session.compare_spans(spans).await
        };
        let result = pulled.await;
        session.end(result)
    }

    /// Groups ring partitions by their source. Each group is ascending.
    fn by_source(&self, keyspace: &str, partitions: &[u16]) -> BTreeMap<Option<HostId>, Vec<u16>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for partition in partitions {
            groups.entry(self.streaming_source(keyspace, *partition)).or_default().push(*partition);
        }
        for group in groups.values_mut() {
            group.sort_unstable();
        }
        groups
    }

    fn streaming_source(&self, keyspace: &str, partition: u16) -> Option<HostId> {
        let (source, store) = *self.state.lock().sources.get(&(keyspace.to_owned(), partition))?;
        (store == self.service.node.replica.store_identity().store).then_some(source)
    }
}
