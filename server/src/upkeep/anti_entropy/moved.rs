//! Rows of partitions that go from one node to another: they come or go as in any exchange.

use std::ops::RangeInclusive;
use std::time::Duration;

use repair::exchange::Mode;
use ring::{HostId, Token};
use schema::Table;

use super::AntiEntropy;
use super::session::SessionOutcome;
use super::shared_ranges::{SharedRanges, name_of, table_epoch_of};
use crate::store::commit::CommitError;

/// How many partitions one question is about: a peer may have to read all of them first.
const PARTITIONS_TOGETHER: usize = 64;

/// Digests of any age will do, but who waits for them holds up others: they are not made at the pace of those that
/// nobody waits for.
pub(super) const IN_A_HURRY: Duration = Duration::from_millis(u64::MAX);

/// What became of copying.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Copied {
    /// Whether all came that the peer has.
    pub is_complete: bool,
    /// Whether that is all that the peer ever had: it is not behind its fence, and can read every row.
    pub is_whole: bool,
    /// How many bytes came.
    pub bytes: u64,
}

impl AntiEntropy {
    /// Fetches what a peer holds of partitions of a keyspace and this node lacks.
    pub async fn copy(&self, keyspace: &str, peer: HostId, partitions: &[u16]) -> Copied {
        let mut copied = Copied { is_complete: true, is_whole: true, bytes: 0 };
        let Some(snapshot) = self.cluster.snapshot() else { return Copied::default() };
        let tables = snapshot.keyspaces.get(keyspace).into_iter().flat_map(|it| it.tables.values());
        for table in tables {
            let outcome = self.exchange_moved(table, peer, partitions, Mode::Pull).await;
            copied.bytes += outcome.received;
            copied.is_complete &= outcome.failure.is_none();
            copied.is_whole &= copied.is_complete && !outcome.is_peer_lacking;
            if !copied.is_complete {
                break;
            }
        }
        copied
    }

    /// Gives a peer what this node has of partitions of a table and the peer lacks; whether it has all now.
    pub async fn give(&self, table: &Table, peer: HostId, partitions: &[u16]) -> bool {
        self.exchange_moved(table, peer, partitions, Mode::Give).await.failure.is_none()
    }

    /// How many rows of a partition of a table this node has; none where some cannot be read. What is read for
    /// this, giving them need not read again.
    pub async fn count_rows(
        &self,
        table: &Table,
        partition: u16,
        tokens: &RangeInclusive<Token>,
    ) -> Option<u64> {
        let table_epoch = table_epoch_of(table);
        let held = self.digests.of(table_epoch, partition, tokens, IN_A_HURRY).await;
        self.digests.are_readable(table_epoch, &[partition]).then_some(held.rows)
    }

    async fn exchange_moved(
        &self,
        table: &Table,
        peer: HostId,
        partitions: &[u16],
        mode: Mode,
    ) -> SessionOutcome {
        let mut all = SessionOutcome::default();
        let share = SharedRanges {
            table_epoch: table_epoch_of(table),
            table: name_of(table),
            peer,
            partitions: partitions.to_vec(),
        };
        for part in share.parts(PARTITIONS_TOGETHER) {
            all.add(self.run_session(&part, mode, IN_A_HURRY).await);
            if let Some(failure) = &all.failure {
                let table = &part.table;
                tracing::debug!(%table, %peer, %failure, "rows could not be moved, will retry");
                break;
            }
        }
        all
    }

    /// Forgets when partitions were last compared: this node holds others now, and who held all that a peer had
    /// says of a row without a trace that it was deleted.
    ///
    /// # Errors
    /// [`CommitError`]: the disk may remember.
    pub async fn forget_exchanges(&self) -> Result<(), CommitError> {
        let kept = self.history.forget();
        if kept.is_empty() {
            return Ok(());
        }
        self.replica.note_exchange_times(kept).await
    }
}
