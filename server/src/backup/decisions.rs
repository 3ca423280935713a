//! Waits for the transactions that were decided before a backup began.
//!
//! No retention has their rows. A decision is released when a quorum has all its rows, so the
//! checkpoints that are taken afterwards have them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::error::BackupError;
use crate::replica::{Hold, Replica};

/// The limit on the wait. A decision without a leader is recovered within about ten seconds.
pub(super) const DECISIONS_WAIT_MAX: Duration = Duration::from_secs(30);

/// The interval between two scans of the Paxos records.
const SCAN_EVERY: Duration = Duration::from_millis(200);

/// Waits until the decisions that this node stores now are gone. Later ones do not delay it.
pub(super) async fn wait_for_decisions(replica: &Arc<Replica>) -> Result<(), BackupError> {
    let wait = async {
        // A vote may be queued, and the queue may be full for a moment.
        while replica.wait_for_commits().await.is_err() {
            sleep(SCAN_EVERY).await;
        }
        let mut old = stored_decisions(replica).await?;
        while !old.is_empty() {
            sleep(SCAN_EVERY).await;
            let stored = stored_decisions(replica).await?;
            old.retain(|key| stored.contains(key));
        }
        Ok::<_, BackupError>(())
    };
    timeout(DECISIONS_WAIT_MAX, wait).await.unwrap_or(Err(BackupError::OpenTransaction))
}

/// Returns the keys of the decisions. A recovery changes the ballot of a decision, but not its key.
async fn stored_decisions(replica: &Arc<Replica>) -> Result<BTreeSet<Bytes>, BackupError> {
    let holds = replica.read_in_pool(Replica::stored_holds).await?;
    let decisions = holds.into_iter().filter(|stored| matches!(stored.hold, Hold::Decision { .. }));
    Ok(decisions.map(|stored| stored.key).collect())
}

#[cfg(test)]
mod tests {
    use ring::StoreId;
    use ring::register::{Generation, Version};
    use ring::serial::{Ballot, Progress, Proposal};
    use schema::testing::host;
    use schema::{DecisionGroups, TableEpoch};

    use super::*;
    use crate::fixture::{open_store, running_replica};
    use crate::replica::{GroupId, ProposedRows, Vote};
    use crate::store::simulated::MemoryDisk;

    fn group(partition: u16) -> GroupId {
        GroupId::new(TableEpoch { table: DecisionGroups::TABLE.0, epoch: 7 }, partition)
    }

    /// Stores the only decision of a group, under the ballot with this counter.
    async fn decide(replica: &Replica, partition: u16, counter: u64) {
        let ballot = Ballot { since: 0, counter, host: host(1), store: StoreId(1) };
        let known_in = Version { generation: Generation::FIRST, epoch: 1 };
        let value = ProposedRows::holding(&Hold::Decision { known_in, partitions: Vec::new() }, 0);
        let proposal = Proposal { ballot, sequence: 0, key: partition.to_string().into(), value };
        let progress = Progress::default();
        let vote = Vote::Accept { proposal, is_established: true, progress, commits: false };
        replica.vote(group(partition), vote, |_| true).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn only_older_decisions_delay_a_backup_and_one_that_stays_fails_it() {
        let replica = Arc::new(running_replica(open_store(&MemoryDisk::new(), 1)));
        wait_for_decisions(&replica).await.unwrap();
        decide(&replica, 1, 1).await;
        let mut wait = std::pin::pin!(wait_for_decisions(&replica));
        timeout(5 * SCAN_EVERY, &mut wait).await.unwrap_err();
        decide(&replica, 1, 2).await;
        decide(&replica, 2, 1).await;
        assert!(timeout(5 * SCAN_EVERY, &mut wait).await.is_err(), "a new term has it again");
        replica.forget_groups(vec![group(1)], |_| true).await.unwrap();
        wait.await.unwrap();
        let failed = wait_for_decisions(&replica).await;
        assert!(matches!(failed, Err(BackupError::OpenTransaction)), "{failed:?}");
    }
}
