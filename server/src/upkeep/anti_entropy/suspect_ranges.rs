//! Removes purged rows that corruption or an old data directory has resurrected, before they can be
//! read.
//!
//! Only a fenced node can have such rows. After pulling everything from its peers, it asks the
//! other owners about each row that is old enough. If an owner was in sync with this node after the
//! row was written and now has no trace of the row, then the row was purged.
//!
//! A row is kept if the other owners are not sure. Rows held as a stand-in are also kept, because
//! no owner can tell. See [`Recall`] for the rule and `replica::repair::suspect_ranges` for the storage.

use std::collections::BTreeMap;

use bytes::Bytes;
use repair::tombstone::{Recall, was_purged};
use ring::HostId;
use schema::{KeyRange, RowKey, Snapshot};

use super::AntiEntropy;
use super::fenced::Recovery;
use super::shared_ranges::owners_of;
use crate::durations::signed_micros;
use crate::peer::{Call, CallFailure, PeerAnswer, PeerRequest, Refusal, RowList};
use crate::replica::OldRow;

/// The number of rows read between two yields.
const READS_TOGETHER: usize = 32;

impl Recovery<'_> {
    /// Removes the resurrected rows in `ranges`, and removes each finished range from the list.
    ///
    /// # Errors
    /// Rows cannot be read, or a live peer does not respond. The unfinished ranges stay in the
    /// list.
    pub(super) async fn check_suspect_ranges(
        &self,
        snapshot: &Snapshot,
        ranges: &mut Vec<KeyRange>,
    ) -> Result<(), String> {
        while let Some(range) = ranges.last() {
            let now = self.service.node.clock.wall_us();
            let found =
                self.service.node.replica.old_rows(range, now, now - self.service.age_max_us());
            let (rows, behind) = found.map_err(|error| error.to_string())?;
            let purged = self.purged_of(snapshot, rows).await?;
            if !purged.is_empty() {
                let purged = purged.into_iter().map(|row| (row.key, row.digest)).collect();
                let removed =
                    self.service.node.replica.purge(purged).await.map_err(|it| it.to_string())?;
                tracing::warn!(removed, "deleted rows had reappeared and were removed");
            }
            ranges.pop();
            ranges.extend(behind);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Returns those of `rows` that the other owners know were purged. A row is left out if one of
    /// its owners is down, or if a hint shows that an owner missed it.
    async fn purged_of(
        &self,
        snapshot: &Snapshot,
        rows: Vec<OldRow>,
    ) -> Result<Vec<OldRow>, String> {
        let me = self.service.node.cluster.me();
        let alive = self.service.node.cluster.alive();
        let mut asked: BTreeMap<HostId, Vec<usize>> = BTreeMap::new();
        let mut others = vec![0; rows.len()];
        for (at, row) in rows.iter().enumerate() {
            let owners = owners_of(snapshot, &row.key);
            let keeps_hint = self.service.node.replica.keeps_hint(&row.key, owners);
            if !owners.contains(&me)
                || !owners.iter().all(|owner| alive.contains(owner))
                || keeps_hint.map_err(|error| error.to_string())?
            {
                continue;
            }
            others[at] = owners.len() - 1;
            for owner in owners.iter().filter(|owner| **owner != me) {
                asked.entry(*owner).or_default().push(at);
            }
        }
        let mut recalls = vec![Vec::new(); rows.len()];
        for (host, places) in asked {
            let asked = places.iter().map(|at| &rows[*at]);
            let Some(answers) = self.recall_at(snapshot, host, asked).await? else { continue };
            if answers.len() != places.len() {
                return Err(format!("{} sent an unexpected response", snapshot.node_name(host)));
            }
            places.iter().zip(answers).for_each(|(at, recall)| recalls[*at].push(recall));
        }
        let known = rows.into_iter().zip(recalls.iter().zip(others));
        let purged = known.filter(|(_, (recalls, others))| was_purged(recalls, *others));
        Ok(purged.map(|(row, _)| row).collect())
    }

    /// Asks a peer what it knows about `rows`. Returns `None` if the peer is fenced and may have
    /// lost data.
    async fn recall_at<'a>(
        &self,
        snapshot: &Snapshot,
        host: HostId,
        rows: impl Iterator<Item = &'a OldRow>,
    ) -> Result<Option<Vec<Recall>>, String> {
        let member = snapshot.member(host).ok_or("the cluster's members have changed")?;
        let mut list = RowList::default();
        rows.for_each(|row| list.push(&row.key, &row.written_us.to_be_bytes()));
        let read = |body: Bytes| Some(body.iter().map(|byte| Recall::read(*byte)).collect());
        let call = Call::new(PeerRequest::Recall, list.into_body(), PeerAnswer::Recall, read);
        match self.service.node.peers.call(member, &call, self.service.options.answer_wait).await {
            Ok(recalls) => Ok(Some(recalls)),
            Err(CallFailure::Refused(Refusal::Fenced)) => Ok(None),
            Err(failure) => Err(format!("{}: {failure}", snapshot.node_name(host))),
        }
    }
}

impl AntiEntropy {
    /// Tells a peer what this node knows about rows that may have been resurrected on that peer.
    /// The request and the response are in wire format.
    ///
    /// # Errors
    /// A [`Refusal`]. In particular, a fenced node cannot tell.
    pub async fn recall(&self, peer: HostId, question: Bytes) -> Result<Vec<u8>, Refusal> {
        if self.fence.is_unasked() {
            return Err(Refusal::NotReady);
        }
        if self.fence.is_up() {
            return Err(Refusal::Fenced);
        }
        let rows = RowList::read(question).ok_or(Refusal::Damaged)?;
        let mut recalls = Vec::with_capacity(rows.len());
        for (key, written_us) in rows {
            let key = RowKey::read(key).map_err(|_| Refusal::Damaged)?;
            let written_us = written_us.as_ref().try_into().map_err(|_| Refusal::Damaged)?;
            let held_it = self.held_all_of(peer, &key, i64::from_be_bytes(written_us));
            recalls.push(self.node.replica.recall(&key, held_it).byte());
            if recalls.len().is_multiple_of(READS_TOGETHER) {
                tokio::task::yield_now().await;
            }
        }
        Ok(recalls)
    }

    /// Returns whether this node was in sync with `peer` on the row's ring partition after the row
    /// was written. The sync must be at least `age_max` later, to rule out clock skew.
    fn held_all_of(&self, peer: HostId, key: &RowKey, written_us: i64) -> bool {
        let Some(snapshot) = self.node.cluster.snapshot() else { return false };
        let partition = snapshot.ring.partition_of(key.token()).number();
        let store = self.node.replica.store_identity().store;
        let complete_us = self.history.complete_us(store, key.table_epoch(), peer, partition);
        complete_us.is_some_and(|at| at.saturating_sub(written_us) >= self.age_max_us())
    }

    /// Returns the age at which messages are rejected as stale, in microseconds.
    pub(super) fn age_max_us(&self) -> i64 {
        signed_micros(self.options.age_max)
    }
}
