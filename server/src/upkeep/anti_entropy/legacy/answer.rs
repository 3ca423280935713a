//! The responder side of a repair session. It answers from local data and keeps no session state.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use repair::exchange::{ExchangeReply, ExchangeRequest};
use repair::merkle::Digest;
use ring::HostId;
use schema::{EpochState, TableEpoch, TableId};

use super::STREAMING_AGE_MAX;
use super::session::ranges;
use crate::peer::Refusal;
use crate::upkeep::anti_entropy::AntiEntropy;
use crate::upkeep::anti_entropy::shared_ranges::tokens_of;

/// The header of an anti-entropy request.
#[derive(Debug, Clone, Copy)]
pub struct RepairRequestHeader {
    /// The requesting node.
    pub from: HostId,
    /// The table and its table epoch.
    pub table_epoch: TableEpoch,
    /// Whether the requester is fenced.
    pub is_fenced: bool,
    /// The requester's wall clock time when it made the request, in microseconds.
    pub created_us: i64,
}

impl AntiEntropy {
    /// Handles an encoded request about ring partitions that this node is a replica of.
    ///
    /// Returns a flag and the encoded response. The flag is set if this node may have lost rows,
    /// because it is fenced or has unreadable rows in these ring partitions.
    ///
    /// # Errors
    /// A [`Refusal`]. In particular, a fenced node serves only other fenced nodes.
    pub async fn answer_legacy(
        &self,
        asked: RepairRequestHeader,
        question: &[u8],
    ) -> Result<(bool, Vec<u8>), Refusal> {
        self.check_request(asked.created_us)?;
        let is_fenced = self.fence.is_up();
        let question = postcard::from_bytes(question).map_err(|_| Refusal::Damaged)?;
        let is_greeting =
            matches!(&question, ExchangeRequest::Roots { roots, .. } if roots.is_empty());
        if is_fenced && !asked.is_fenced && !is_greeting {
            return Err(Refusal::Fenced);
        }
        let asked_about: Vec<u16> = match &question {
            ExchangeRequest::Roots { roots, .. } => {
                roots.iter().map(|(partition, _)| *partition).collect()
            }
            _ => Vec::new(),
        };
        let reply = self.legacy_reply(asked, question).await?;
        let reply = postcard::to_stdvec(&reply).expect("serializing to memory cannot fail");
        let are_readable = self.digests.are_readable(asked.table_epoch, &asked_about);
        Ok((is_fenced || !are_readable, reply))
    }

    async fn legacy_reply(
        &self,
        asked: RepairRequestHeader,
        question: ExchangeRequest,
    ) -> Result<ExchangeReply, Refusal> {
        let table_epoch = asked.table_epoch;
        Ok(match question {
            ExchangeRequest::Roots { age_max_ms, roots } => {
                let age_max = Duration::from_millis(age_max_ms);
                if age_max_ms < u64::MAX
                    && let Some(since) = self.clock.now().checked_sub(age_max)
                {
                    self.scrub.ask(since);
                }
                ExchangeReply::Leaves(self.differing(asked, age_max, &roots).await?)
            }
            ExchangeRequest::Buckets(buckets) => {
                let tokens = self.tokens(asked, buckets.iter().map(|bucket| bucket.partition))?;
                let is_move = tokens.keys().any(|partition| self.is_moving(asked, *partition));
                let age_max = if is_move { STREAMING_AGE_MAX } else { Duration::MAX };
                let digests = self.bucket_digests(table_epoch, &tokens, &buckets, age_max).await;
                ExchangeReply::Digests(digests.ok_or(Refusal::Damaged)?)
            }
            ExchangeRequest::Page(bucket_range) => {
                let partitions = bucket_range.buckets.iter().map(|bucket| bucket.partition);
                let tokens = self.tokens(asked, partitions)?;
                let ranges = ranges(table_epoch, &tokens, &bucket_range).ok_or(Refusal::Damaged)?;
                let page = self.digests.rows(&ranges).await;
                let digests = page.rows.into_iter().map(|(_, digest)| digest).collect();
                ExchangeReply::Page { digests, until: page.until }
            }
            ExchangeRequest::Pull { bucket_range, wanted, keys_only } => {
                let partitions = bucket_range.buckets.iter().map(|bucket| bucket.partition);
                let tokens = self.tokens(asked, partitions)?;
                let ranges = ranges(table_epoch, &tokens, &bucket_range).ok_or(Refusal::Damaged)?;
                let found = self.digests.find(&ranges, &wanted, keys_only).await;
                if !found.long.is_empty() {
                    let sent = self.send_long(table_epoch, asked.from, found.long).await;
                    sent.map_err(|error| {
                        tracing::warn!(%error, "could not send a large row to a peer");
                        Refusal::NotReady
                    })?;
                }
                ExchangeReply::Rows { rows: found.rows, until: found.until }
            }
        })
    }

    /// Returns the leaves of each ring partition whose local root differs from the one in `roots`.
    async fn differing(
        &self,
        asked: RepairRequestHeader,
        age_max: Duration,
        roots: &[(u16, Digest)],
    ) -> Result<Vec<(u16, Vec<Digest>)>, Refusal> {
        let tokens = self.tokens(asked, roots.iter().map(|(partition, _)| *partition))?;
        let mut differing = Vec::new();
        for (partition, theirs) in roots {
            let held =
                self.digests.of(asked.table_epoch, *partition, &tokens[partition], age_max).await;
            if held.tree.root() != *theirs {
                differing.push((*partition, held.tree.leaves()));
            } else if !asked.is_fenced && self.is_replica(asked, *partition) {
                let now_us = self.clock.wall_us();
                self.history.note_equal(asked.table_epoch, asked.from, *partition, now_us);
            }
        }
        Ok(differing)
    }

    /// Returns whether streaming waits for the response, because the requester is receiving the
    /// ring partition or giving it up.
    fn is_moving(&self, asked: RepairRequestHeader, partition: u16) -> bool {
        let snapshot = self.cluster.snapshot();
        let state =
            snapshot.as_ref().and_then(|it| it.value.partition_states.get(usize::from(partition)));
        state.is_some_and(|state| state.joint.is_some()) || !self.is_replica(asked, partition)
    }

    /// Returns whether the requester is a replica of a ring partition.
    fn is_replica(&self, asked: RepairRequestHeader, partition: u16) -> bool {
        let snapshot = self.cluster.snapshot();
        snapshot
            .is_some_and(|it| tokens_of(&it, asked.table_epoch, partition, asked.from).is_some())
    }

    /// Returns the token ranges of `partitions`. Fails unless this node is a replica of all of
    /// them.
    fn tokens(
        &self,
        asked: RepairRequestHeader,
        partitions: impl Iterator<Item = u16>,
    ) -> Result<BTreeMap<u16, std::ops::RangeInclusive<ring::Token>>, Refusal> {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let epoch = snapshot.epoch();
        let TableEpoch { table, epoch: table_epoch } = asked.table_epoch;
        match snapshot.epoch_state(TableId(table), table_epoch) {
            EpochState::Current => {}
            EpochState::Ended => return Err(Refusal::TableEnded { epoch }),
            EpochState::Future => return Err(Refusal::UnknownTable { table }),
        }
        let me = self.cluster.me();
        let mut tokens = BTreeMap::new();
        for partition in partitions {
            if let Entry::Vacant(state) = tokens.entry(partition) {
                let found = tokens_of(&snapshot, asked.table_epoch, partition, me);
                state.insert(found.ok_or(Refusal::NotReplica { epoch })?);
            }
        }
        Ok(tokens)
    }
}
