//! Scripted fault sequences for conditional statements.
//!
//! A, B and C are the replicas of the contended ring partition, in list order. A is therefore the
//! proposer while it is live, and B succeeds it. Each client works on its own key.

mod abandoned_proposal;
mod lost_acceptance;
mod slow_commit;
mod stale_successor;
mod transactions;
mod unreported_commit;
mod unsynced_accept;

use std::time::Duration;

use anyhow::Result;
use futures::future::{join, join_all};
use tokio::time::sleep;

use super::{ALL, Testbed, pairs, replicas};
use crate::conditional::Contender;
use crate::host::address;

pub(crate) use self::transactions::TransactionScenario;

/// Extra commit latency of a proposer, which separates the steps of its statements.
const SLOW_COMMIT: Duration = Duration::from_millis(250);

/// The time after which a proposer has read from a quorum. Its slow disk still delays the proposal.
const READ_AFTER: Duration = Duration::from_millis(150);

/// How far A's clock is ahead in some scenarios. Its writes then have the greater timestamps, even
/// if B has taken over meanwhile.
const CLOCK_AHEAD_US: i64 = 8_000_000;

/// A scripted fault sequence for conditional statements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConditionalScenario {
    /// A proposer is cut off with proposals that only it has, and returns after another term.
    AbandonedProposal,
    /// The same, but a replica that has promised the other term loses the end of its WAL.
    ForgottenPromise,
    /// The same, but that replica's Paxos records are damaged.
    DamagedPromise,
    /// One replica commits a proposal, and is cut off before the proposer learns that.
    UnreportedCommit,
    /// The same, but the ring partition then moves away from the proposer.
    MovedProposal,
    /// The responses to a proposal are lost with their connections.
    LostAcceptance,
    /// A plain read follows a write that two replicas commit slowly.
    SlowCommit,
    /// Replicas lose power while a proposal waits for their disks.
    UnsyncedAccept,
    /// A replica that has missed writes becomes the proposer, and its clock is behind.
    StaleSuccessor,
}

impl ConditionalScenario {
    const ALL: [Self; 9] = [
        Self::AbandonedProposal,
        Self::ForgottenPromise,
        Self::DamagedPromise,
        Self::UnreportedCommit,
        Self::MovedProposal,
        Self::LostAcceptance,
        Self::SlowCommit,
        Self::UnsyncedAccept,
        Self::StaleSuccessor,
    ];

    /// Returns the scenario for a number. The sequence repeats.
    pub(crate) fn numbered(number: u64) -> Self {
        let count = Self::ALL.len() as u64;
        Self::ALL[usize::try_from(number % count).expect("there are few scenarios")]
    }

    /// Runs the scenario, and heals its cuts and slow disks.
    pub(crate) async fn run(self, testbed: &Testbed, clients: &mut [Contender]) {
        testbed.end_scenario(self.play(testbed, clients).await);
        testbed.join(&ALL, &ALL);
        testbed.slow_down(&ALL, Duration::ZERO);
        for client in clients {
            client.pin(None);
        }
    }

    async fn play(self, testbed: &Testbed, clients: &mut [Contender]) -> Result<()> {
        let replicas = replicas(&testbed.hosts, &testbed.ledger)[..].try_into()?;
        let script = &mut Script { testbed, clients, replicas };
        match self {
            Self::AbandonedProposal => abandoned_proposal::run(script).await,
            Self::ForgottenPromise => abandoned_proposal::run_with_rollback(script).await,
            Self::DamagedPromise => abandoned_proposal::run_with_damage(script).await,
            Self::UnreportedCommit => unreported_commit::run(script).await,
            Self::MovedProposal => unreported_commit::run_with_move(script).await,
            Self::LostAcceptance => lost_acceptance::run(script).await,
            Self::SlowCommit => slow_commit::run(script).await,
            Self::UnsyncedAccept => unsynced_accept::run(script).await,
            Self::StaleSuccessor => stale_successor::run(script).await,
        }
    }
}

/// The cluster and the clients of a running scenario.
struct Script<'a> {
    testbed: &'a Testbed,
    clients: &'a mut [Contender],
    /// A, B and C.
    replicas: [u8; 3],
}

impl Script<'_> {
    /// Makes all clients act concurrently through one coordinator.
    async fn through<T>(&mut self, node: u8, act: impl AsyncFn(&mut Contender) -> T) -> Vec<T> {
        let acts = self.clients.iter_mut().map(|client| {
            client.pin(Some(node));
            act(client)
        });
        join_all(acts).await
    }

    /// Applies one write to each key through `node`.
    async fn write_all(&mut self, node: u8) -> Result<()> {
        self.through(node, Contender::write_until_applied).await.into_iter().collect()
    }

    /// Reads each key at SERIAL through `node`.
    async fn read_all(&mut self, node: u8) -> Result<()> {
        self.through(node, Contender::read_until_answered).await.into_iter().collect()
    }

    /// Reads each key at SERIAL through `node`, and then writes about half of them.
    async fn read_and_write_some(&mut self, node: u8) -> Result<()> {
        self.read_all(node).await?;
        let random = &self.testbed.random;
        self.through(node, async |client| random.below(2) == 0 && client.write().await).await;
        Ok(())
    }

    /// Sends one write per key to A. `interrupt` starts when A has read the keys from a quorum, and
    /// has not yet sent its proposals.
    async fn interrupt_writes(&mut self, interrupt: impl Future<Output = ()>) {
        let (testbed, proposer) = (self.testbed, self.replicas[0]);
        testbed.slow_down(&[proposer], SLOW_COMMIT);
        let interrupt = async {
            sleep(READ_AFTER).await;
            interrupt.await;
        };
        join(self.through(proposer, Contender::write), interrupt).await;
        testbed.slow_down(&[proposer], Duration::ZERO);
    }
}

/// Resets the connections between `some` and `others`, which discards the messages in transit.
fn reset_connections(testbed: &Testbed, some: &[u8], others: &[u8]) {
    for (one, other) in pairs(some, others) {
        testbed.fabric.break_between(address(one), address(other));
    }
}

/// Blocks the traffic from one node to another, but not the opposite direction.
fn cut_one_way(testbed: &Testbed, from: u8, to: u8) {
    testbed.fabric.cut(address(from), address(to), turmoil::sim_elapsed().unwrap_or_default());
}
