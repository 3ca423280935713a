//! Compares many tables with a peer at once, so that only those that differ need a repair session.
//!
//! The protocol is in [`repair::summary`]. This module has both its sides.
//!
//! Invariant: a table that is found equal stands for a completed session. Both nodes used the same
//! table epoch, the same ring partitions and the Merkle roots that the session would have compared.
//! The peer is a replica of these ring partitions, is not fenced, and can read all their rows.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use repair::summary::{GroupDigests, SummaryOp, TableDigests};
use ring::HostId;
use schema::Snapshot;
use serde::{Deserialize, Serialize};

use super::AntiEntropy;
use super::moved::STREAMING_AGE_MAX;
use super::session::{SessionFailure, SessionOutcome};
use super::shared_ranges::{SharedRanges, keyspace_shares, shares_with};
use crate::cluster::Feature;
use crate::peer::{PeerAnswer, PeerRequest, Refusal};

/// Each side scans rows for at most this fraction of the request timeout. The tables that it has
/// not digested by then get sessions of their own.
const SCAN_PART: u32 = 12;

/// The tables and ring partitions to compare.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Scope {
    /// Everything that both nodes are replicas of.
    Shared,
    /// The tables of a keyspace in some ring partitions, for streaming.
    Keyspace {
        /// The name of the keyspace.
        name: String,
        /// The ring partition numbers, ascending.
        partitions: Vec<u16>,
    },
}

/// The body of [`PeerRequest::CompareTables`]. The response is the set of equal groups.
type Request = (Scope, GroupDigests);

impl AntiEntropy {
    /// Returns the ids of the tables among `shares` that `peer` has the same rows of. `shares` is
    /// what `scope` means on this node. No table is equal if the peer runs an earlier release.
    pub(super) async fn equal_tables(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
        scope: &Scope,
        shares: &[SharedRanges],
    ) -> Result<BTreeSet<u32>, SessionFailure> {
        if self.cluster.supports(peer, Feature::TableSummary) != Some(true) {
            return Ok(BTreeSet::new());
        }
        let age_max = if *scope == Scope::Shared { Duration::MAX } else { STREAMING_AGE_MAX };
        let mut op = SummaryOp::new(self.table_digests(snapshot, shares, age_max).await);
        let mut outcome = SessionOutcome::default();
        while let Some(groups) = op.next_request() {
            let equal = self.ask_groups(snapshot, peer, (scope, &groups), &mut outcome).await;
            let handled = equal
                .and_then(|equal| op.on_reply(&groups, &equal).map_err(|_| SessionFailure::Unfit));
            if let Err(failure) = handled {
                tracing::debug!(%peer, %failure, "could not compare all tables at once");
                outcome.failure = Some(failure);
                break;
            }
        }
        if outcome.sent > 0 {
            self.count(&outcome);
        }
        outcome.failure.map_or_else(|| Ok(op.into_equal()), Err)
    }

    /// Handles an encoded [`PeerRequest::CompareTables`] and returns the encoded response.
    ///
    /// # Errors
    /// A [`Refusal`]. In particular, a fenced node compares nothing.
    pub async fn compare_tables(
        &self,
        from: HostId,
        is_fenced: bool,
        created_us: i64,
        request: &[u8],
    ) -> Result<Vec<u8>, Refusal> {
        self.check_request(created_us)?;
        if self.fence.is_up() {
            return Err(Refusal::Fenced);
        }
        let (scope, groups): Request =
            postcard::from_bytes(request).map_err(|_| Refusal::Damaged)?;
        let start = self.round_start();
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let me = self.cluster.me();
        let mut shares = match &scope {
            Scope::Shared => shares_with(&snapshot, me, from),
            Scope::Keyspace { name, partitions } => {
                if !holds_all(&snapshot, me, name, partitions) {
                    return Err(Refusal::NotReplica { epoch: snapshot.epoch() });
                }
                keyspace_shares(&snapshot, name, from, partitions)
            }
        };
        let tables = shares.len();
        shares.retain(|share| groups.contains(share.table_epoch.table));
        let begun_us = self.clock.wall_us();
        let equal =
            groups.equal_in(&self.table_digests(&snapshot, &shares, STREAMING_AGE_MAX).await);
        if scope == Scope::Shared && !is_fenced {
            shares.retain(|share| equal.contains(&groups.group_of(share.table_epoch.table)));
            self.history.note_equal_tables(&shares, begun_us);
            if shares.len() == tables {
                self.verified.note_equal(start, &snapshot, from);
            }
        }
        Ok(postcard::to_stdvec(&equal).expect("serializing to memory cannot fail"))
    }

    async fn table_digests(
        &self,
        snapshot: &Snapshot,
        shares: &[SharedRanges],
        age_max: Duration,
    ) -> TableDigests {
        let ring = snapshot.ring.partitions();
        let deadline = self.clock.now() + self.options.answer_wait / SCAN_PART;
        let mut digests = TableDigests::new();
        for SharedRanges { table_epoch, partitions, .. } in shares {
            let digest = self.digests.of_table(*table_epoch, ring, partitions, age_max, deadline);
            digests.insert(table_epoch.table, digest.await);
            tokio::task::consume_budget().await;
        }
        digests
    }

    /// Sends one request and returns the equal groups. Adds the traffic to `outcome`.
    async fn ask_groups(
        &self,
        snapshot: &Snapshot,
        peer: HostId,
        request: (&Scope, &GroupDigests),
        outcome: &mut SessionOutcome,
    ) -> Result<BTreeSet<u32>, SessionFailure> {
        let body = postcard::to_stdvec(&request).expect("serializing to memory cannot fail");
        outcome.sent += body.len() as u64;
        let (is_fenced, created_us) = (self.fence.is_up(), self.clock.wall_us());
        let request = PeerRequest::CompareTables { is_fenced, created_us };
        let (answer, body) = self.call(snapshot, peer, request, Bytes::from(body)).await?;
        outcome.received += body.len() as u64;
        if answer != (PeerAnswer::Exchanged { is_fenced: false }) {
            return Err(SessionFailure::Unfit);
        }
        postcard::from_bytes(&body).map_err(|_| SessionFailure::Unfit)
    }
}

/// Whether `partitions` are ascending ring partitions of `keyspace` that `host` is a replica of.
fn holds_all(snapshot: &Snapshot, host: HostId, keyspace: &str, partitions: &[u16]) -> bool {
    let Some(entry) = snapshot.keyspaces.get(keyspace) else { return false };
    let holds = |number: &u16| {
        let partition = snapshot.ring.partitions().numbered(*number);
        partition.is_some_and(|it| entry.placement.replicas(it).contains(&host))
    };
    partitions.is_sorted_by(|one, next| one < next) && partitions.iter().all(holds)
}
