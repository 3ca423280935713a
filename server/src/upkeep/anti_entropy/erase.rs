//! The repairs of an [erasure](crate::upkeep::reclaim::erase), and its trimming of the journal.

use std::collections::BTreeSet;

use repair::compare::Mode;
use ring::HostId;

use super::AntiEntropy;
use super::shared_ranges::shares_with;
use super::spans::spans_of;

impl AntiEntropy {
    /// Gives a peer everything that this node has now of the tables with these ids, and verifies
    /// the whole journal with it. Stored rows are compared only where the journal does not suffice.
    pub(in crate::upkeep) async fn give_all(
        &self,
        peer: HostId,
        tables: &BTreeSet<u32>,
    ) -> anyhow::Result<()> {
        let position = self.collect_all_changes().await;
        let mut session = self.session(peer, Mode::Repair)?;
        let mut shares = shares_with(&session.snapshot, self.node.cluster.me(), peer);
        shares.retain(|share| tables.contains(&share.table_epoch.table));
        let spans = spans_of(&session.snapshot, &shares);
        let result = match session.verify_recent(position, &spans).await {
            Ok(untrusted) => session.compare_spans(untrusted).await,
            Err(failure) => Err(failure),
        };
        let outcome = session.end(result);
        self.log(peer, &outcome);
        outcome.failure.map_or(Ok(()), |failure| Err(failure.into()))
    }

    /// Returns the number after the journal's records of all commits so far.
    pub(in crate::upkeep) async fn journal_end(&self) -> u64 {
        self.collect_all_changes().await;
        self.journal(|journal| journal.numbers().end)
    }

    /// Drops the records below `end`. Returns `false` if a peer has not verified all of them.
    pub(in crate::upkeep) fn drop_journal(&self, end: u64) -> bool {
        self.journal(|journal| {
            journal.drop_verified(end);
            journal.numbers().start >= end
        })
    }

    /// Whether the store has records below `end`. The next save removes those that are dropped.
    pub(in crate::upkeep) fn stores_journal_before(&self, end: u64) -> bool {
        self.trust.saved.lock().first < end
    }
}
