//! Streaming of ring partitions between nodes, implemented as one-way repair sessions.

use std::ops::RangeInclusive;
use std::time::Duration;

use repair::exchange::Mode;
use ring::{HostId, Token};
use schema::{Snapshot, Table};

use super::AntiEntropy;
use super::session::SessionOutcome;
use super::shared_ranges::{SharedRanges, keyspace_shares, table_epoch_of};
use super::summary::Scope;
use crate::store::commit::CommitError;

/// The maximum number of ring partitions per request. The peer may have to scan all of them first.
const PARTITIONS_TOGETHER: usize = 64;

/// A special `age_max`: digests of any age are accepted, but missing ones are computed faster than
/// in background repair, because a move is waiting for them.
pub(super) const STREAMING_AGE_MAX: Duration = Duration::from_millis(u64::MAX);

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

impl AntiEntropy {
    /// Pulls the rows that this node lacks from a peer, for some ring partitions of a keyspace.
    pub async fn copy(&self, keyspace: &str, peer: HostId, partitions: &[u16]) -> CopyOutcome {
        let mut copied = CopyOutcome { is_complete: true, is_whole: true, bytes: 0 };
        let Some(snapshot) = self.cluster.snapshot() else { return CopyOutcome::default() };
        for share in self.differing_tables(&snapshot, keyspace, peer, partitions).await {
            let outcome = self.exchange_moved(&share, Mode::Pull).await;
            copied.bytes += outcome.received;
            copied.is_complete &= outcome.failure.is_none();
            copied.is_whole &= copied.is_complete && !outcome.is_peer_lacking;
            if !copied.is_complete {
                break;
            }
        }
        copied
    }

    /// Sends a peer the rows that it lacks, for some ring partitions of a table. Returns whether
    /// the peer now has all of them.
    pub async fn give(&self, table: &Table, peer: HostId, partitions: &[u16]) -> bool {
        let share = SharedRanges::new(table, peer, partitions);
        self.exchange_moved(&share, Mode::Give).await.failure.is_none()
    }

    /// Like [`Self::give`], but for all tables of a keyspace.
    pub async fn give_keyspace(
        &self,
        snapshot: &Snapshot,
        keyspace: &str,
        peer: HostId,
        partitions: &[u16],
    ) -> bool {
        for share in self.differing_tables(snapshot, keyspace, peer, partitions).await {
            if self.exchange_moved(&share, Mode::Give).await.failure.is_some() {
                return false;
            }
        }
        true
    }

    /// Counts the local rows of a table in a ring partition. Returns `None` if some are unreadable.
    /// The digests computed here are cached, so [`Self::give`] need not scan the rows again.
    pub async fn count_rows(
        &self,
        table: &Table,
        partition: u16,
        tokens: &RangeInclusive<Token>,
    ) -> Option<u64> {
        let table_epoch = table_epoch_of(table);
        let held = self.digests.of(table_epoch, partition, tokens, STREAMING_AGE_MAX).await;
        self.digests.are_readable(table_epoch, &[partition]).then_some(held.rows)
    }

    /// Returns the tables of a keyspace that may differ on `peer` in these ring partitions.
    async fn differing_tables(
        &self,
        snapshot: &Snapshot,
        keyspace: &str,
        peer: HostId,
        partitions: &[u16],
    ) -> Vec<SharedRanges> {
        let mut partitions = partitions.to_vec();
        partitions.sort_unstable();
        let mut shares = keyspace_shares(snapshot, keyspace, peer, &partitions);
        let scope = Scope::Keyspace { name: keyspace.to_owned(), partitions };
        // After a failure, the session of the first table finds out whether the peer can serve.
        let equal = self.equal_tables(snapshot, peer, &scope, &shares).await.unwrap_or_default();
        shares.retain(|share| !equal.contains(&share.table_epoch.table));
        shares
    }

    async fn exchange_moved(&self, share: &SharedRanges, mode: Mode) -> SessionOutcome {
        let mut all = SessionOutcome::default();
        for part in share.parts(PARTITIONS_TOGETHER) {
            all.add(self.run_session(&part, mode, STREAMING_AGE_MAX).await);
            if let Some(failure) = &all.failure {
                let (table, peer) = (&part.table, part.peer);
                tracing::debug!(%table, %peer, %failure, "rows could not be moved, will retry");
                break;
            }
        }
        all
    }

    /// Clears the repair history, because this node's ring partitions have changed.
    ///
    /// Stale history is unsafe: a node that believes it once had all of a peer's rows reports a row
    /// that it does not have as deleted.
    ///
    /// # Errors
    /// [`CommitError`]: the history may still be on disk.
    pub async fn forget_exchanges(&self) -> Result<(), CommitError> {
        let kept = self.history.forget();
        if kept.is_empty() {
            return Ok(());
        }
        self.replica.note_exchange_times(kept).await
    }
}
