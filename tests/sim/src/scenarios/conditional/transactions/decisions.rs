//! Scenarios that disturb the leader around its decision. Both rows must be written, or neither.

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use super::{ASKED_AFTER, Cast, LOCKED_AFTER, PUTS};
use crate::conditional::transactions::Transactor;
use crate::host::address;

/// Extra latency of the commit that stores a decision. A proposer asks about its lock meanwhile,
/// and the disk does not count as stalled yet.
const SLOW_DECISION: Duration = Duration::from_millis(850);

/// The decision waits for L's disk. L can confirm its term without the disk, and must answer that
/// the transaction is running.
pub(super) async fn delay(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    let faults = async {
        cast.testbed.slow_down(&[cast.leader], SLOW_DECISION);
        cast.release(cast.leader, &[cast.proposer]);
        cast.until_second_is_locked(true).await?;
        sleep(LOCKED_AFTER).await;
        cast.testbed.slow_down(&[cast.leader], Duration::ZERO);
        cast.until("a decision", || cast.has_decision()).await
    };
    cast.write_half_locked(client, PUTS, faults).await.map(drop)
}

/// Only L stores the decision, and its requests are lost. P's question makes L start a term, which
/// recovers the decision. L must not have unlocked the first row without its write.
pub(super) async fn lose(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    let faults = async {
        cast.stop_at_decision().await?;
        cast.lose_requests_to_peers().await;
        cast.release(cast.proposer, &[cast.leader]);
        cast.until_second_is_locked(false).await
    };
    cast.write_half_locked(client, PUTS, faults).await.map(drop)
}

/// L's term ends while the response to the second lock is on its way.
///
/// ```text
/// 1. P asks about its lock. L's requests to confirm its term are lost, so it starts another.
/// 2. That term does not know the transaction, and P ends its lock.
/// 3. The response arrives. L must not decide in the new term.
/// ```
pub(super) async fn end_term(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    let leader = address(cast.leader);
    let proposer = address(cast.proposer);
    let faults = async {
        cast.until_second_is_locked(true).await?;
        cast.hold(cast.leader, &cast.replicas[0]);
        sleep(ASKED_AFTER).await;
        cast.lose_requests_to_peers().await;
        cast.until_second_is_locked(false).await?;
        cast.testbed.fabric.hold_responses(proposer, leader, false);
        Ok(())
    };
    cast.testbed.fabric.hold_responses(proposer, leader, true);
    cast.write_beside(client, PUTS, faults).await.map(drop)
}

/// L loses power when it has written the first row. The next term must keep the decision.
pub(super) async fn crash_leader(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    let faults = async {
        cast.stop_at_second_unlock().await?;
        cast.testbed.cut_power(&[cast.leader]).await?;
        cast.release(cast.proposer, &[cast.leader]);
        Ok(())
    };
    cast.write_half_locked(client, PUTS, faults).await?;
    cast.until_second_is_locked(false).await
}
