//! Scripted fault sequences for transactions.
//!
//! A transaction has two rows. L leads it, and is also the proposer of the first row. P is the
//! proposer of the second row, and no replica of the first. Each step therefore has a link of its
//! own, on which a script holds the requests. Gossip still passes, so no node is marked down.
//!
//! ```text
//! lock and unlock of the second row   L ─> P
//! decision                            L ─> L's peers
//! question about an old lock          P ─> L
//! ```

mod backups;
mod decisions;
mod locks;
mod successors;

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::join;
use harness::checkers::serializable::{Effect, Outcome};
use schema::{DecisionGroups, TableId};
use server::store::engine::Family;
use server::store::simulated::Room;
use tokio::time::sleep;

use super::reset_connections;
use crate::conditional::transactions::Transactor;
use crate::host::address;
use crate::ledger::RowId;
use crate::scenarios::{ALL, NotReached, STEP_MAX, Testbed, pairs, roles};
use crate::tables::{KEYSPACE, Table};

/// The time in which a transaction gets the locks whose requests are not held.
const LOCKED_AFTER: Duration = Duration::from_millis(300);

/// The time after which the proposer of a lock has asked for the fate of its transaction.
const ASKED_AFTER: Duration = Duration::from_secs(1);

/// A little more than a round trip.
const ROUND_TRIP: Duration = Duration::from_millis(50);

/// A transaction that writes both rows.
const PUTS: [Effect; 2] = [Effect::Put; 2];

/// A scripted fault sequence for transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransactionScenario {
    /// One lock is late, while other writes compete for the other row.
    SlowLock,
    /// An unlock is late, and arrives when another transaction has the lock.
    LateUnlock,
    /// A plain read follows an unlock that two replicas commit late.
    SlowRows,
    /// A question arrives while the decision waits for the leader's disk.
    SlowDecision,
    /// The decision is lost with the leader's connections.
    DoubtfulDecision,
    /// The leader's term ends between the locks and the decision.
    EndedTerm,
    /// The leader loses power between two unlocks.
    CrashedLeader,
    /// A question reaches a former leader, whose term was replaced.
    FormerLeader,
    /// An unlock reaches a former proposer, whose term was replaced.
    FormerProposer,
    /// A replica that does not know a table epoch yet recovers the decision.
    UnknownEpoch,
    /// Writes fall between the steps of backups, and a backup begins between two unlocks.
    Backups,
}

/// The cluster, and the roles of its nodes.
struct Cast<'a> {
    testbed: &'a Testbed,
    rows: [RowId; 2],
    /// Other rows of the first row's table and ring partition.
    neighbors: [RowId; 2],
    tables: [TableId; 2],
    /// The replicas of each row, in list order.
    replicas: [Vec<u8>; 2],
    leader: u8,
    proposer: u8,
}

impl TransactionScenario {
    /// The nodes' timeout for writes. It lets a lock grow old, and clients still get their answers.
    pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_millis(2_400);

    const ALL: [Self; 11] = [
        Self::SlowLock,
        Self::LateUnlock,
        Self::SlowRows,
        Self::SlowDecision,
        Self::DoubtfulDecision,
        Self::EndedTerm,
        Self::CrashedLeader,
        Self::FormerLeader,
        Self::FormerProposer,
        Self::UnknownEpoch,
        Self::Backups,
    ];

    /// Returns the scenario for a number. The sequence repeats.
    pub(crate) fn numbered(number: u64) -> Self {
        let count = Self::ALL.len() as u64;
        Self::ALL[usize::try_from(number % count).expect("there are few scenarios")]
    }

    /// Runs the scenario, and heals its faults. Returns the rows that it has used.
    pub(crate) async fn run(
        self,
        testbed: &Testbed,
        tables: [Table; 3],
        clients: &mut [Transactor],
    ) -> Vec<RowId> {
        let cast = match Cast::find(self, testbed, [tables[0], tables[1]]) {
            Ok(cast) => cast,
            Err(error) => {
                testbed.end_scenario(Err(error));
                return Vec::new();
            }
        };
        testbed.end_scenario(self.play(&cast, clients).await);
        for (from, to) in pairs(&ALL, &ALL) {
            cast.release(from, &[to]);
            testbed.fabric.hold_responses(address(from), address(to), false);
        }
        for node in ALL {
            testbed.fabric.refuse_metadata(address(node), false);
            testbed.host(node).set_room(Room::Ample);
        }
        testbed.slow_down(&ALL, Duration::ZERO);
        for client in clients {
            client.pin(None);
        }
        cast.rows.to_vec()
    }

    async fn play(self, cast: &Cast<'_>, clients: &mut [Transactor]) -> Result<()> {
        let [client, rival] = clients.first_chunk_mut::<2>().context("too few clients")?;
        if self != Self::UnknownEpoch {
            cast.warm_up(client).await?;
        }
        match self {
            Self::SlowLock => locks::delay_lock(cast, client, rival).await,
            Self::LateUnlock => locks::delay_unlock(cast, client, rival).await,
            Self::SlowRows => locks::delay_rows(cast, client).await,
            Self::SlowDecision => decisions::delay(cast, client).await,
            Self::DoubtfulDecision => decisions::lose(cast, client).await,
            Self::EndedTerm => decisions::end_term(cast, client).await,
            Self::CrashedLeader => decisions::crash_leader(cast, client).await,
            Self::FormerLeader => successors::return_to(cast, client, cast.replicas[0][0]).await,
            Self::FormerProposer => successors::return_to(cast, client, cast.replicas[1][0]).await,
            Self::UnknownEpoch => successors::return_to_outdated(cast, client, rival).await,
            Self::Backups => backups::take(cast, client).await,
        }
    }

    /// The positions of L and P in the replica lists of their rows.
    fn positions(self) -> [usize; 2] {
        match self {
            Self::FormerLeader | Self::UnknownEpoch => [1, 0],
            Self::FormerProposer => [0, 1],
            _ => [0, 0],
        }
    }
}

impl<'a> Cast<'a> {
    fn find(
        scenario: TransactionScenario,
        testbed: &'a Testbed,
        tables: [Table; 2],
    ) -> Result<Self> {
        let metadata = testbed.metadata()?;
        let [leader_at, proposer_at] = scenario.positions();
        let listed = |partition| Some((partition, roles::lists(&metadata, partition)?.0));
        let lists: Vec<_> = metadata.ring.partitions().iter().filter_map(listed).collect();
        let mut fitting = Vec::new();
        for first in &lists {
            let is_apart =
                |list: &[u8]| list[..=proposer_at].iter().all(|it| !first.1.contains(it));
            let apart = lists.iter().filter(|second| is_apart(&second.1));
            fitting.extend(apart.map(|second| [first.clone(), second.clone()]));
        }
        let [first, second] = testbed.pick(&fitting)?;
        let rows = |table: Table, partition| testbed.rows_of(&[table], partition, 3);
        let of_first = rows(tables[0], first.0)?;
        let id = |table: Table| metadata.table(KEYSPACE, table.name()).map(|table| table.id);
        Ok(Self {
            testbed,
            rows: [of_first[0], rows(tables[1], second.0)?[0]],
            neighbors: [of_first[1], of_first[2]],
            tables: [id(tables[0]).context("no table")?, id(tables[1]).context("no table")?],
            leader: first.1[leader_at],
            proposer: second.1[proposer_at],
            replicas: [first.1, second.1],
        })
    }

    /// Applies a transaction, which starts all terms, and waits until its decision is released.
    async fn warm_up(&self, client: &mut Transactor) -> Result<()> {
        client.pin(Some(self.leader));
        client.write_until_applied(&self.rows).await?;
        self.until_released().await
    }

    async fn until_released(&self) -> Result<()> {
        let is_released = || ALL.iter().all(|node| !self.stores_hold(*node, DecisionGroups::TABLE));
        self.until("the release of a decision", is_released).await
    }

    /// Sends a transaction to L. `faults` begins when its first row is locked.
    async fn write_beside(
        &self,
        client: &mut Transactor,
        effects: [Effect; 2],
        faults: impl Future<Output = Result<()>>,
    ) -> Result<Outcome> {
        let effects = [(self.rows[0], effects[0]), (self.rows[1], effects[1])];
        let faults = async {
            sleep(LOCKED_AFTER).await;
            faults.await
        };
        client.pin(Some(self.leader));
        let (outcome, reached) = join(client.write(&effects), faults).await;
        reached.map(|()| outcome)
    }

    /// Like [`Self::write_beside`], but the request for the second lock is held.
    async fn write_half_locked(
        &self,
        client: &mut Transactor,
        effects: [Effect; 2],
        faults: impl Future<Output = Result<()>>,
    ) -> Result<Outcome> {
        self.hold(self.leader, &[self.proposer]);
        self.write_beside(client, effects, faults).await
    }

    /// Lets a half-locked transaction continue until only L stores its decision. Afterwards the
    /// requests between L and P are held too.
    async fn stop_at_decision(&self) -> Result<()> {
        let leader = self.leader;
        let proposer = self.proposer;
        self.hold(leader, &self.replicas[0]);
        self.release(leader, &[proposer]);
        self.until("a decision", || self.has_decision()).await?;
        self.hold(leader, &[proposer]);
        self.hold(proposer, &[leader]);
        Ok(())
    }

    /// Lets a half-locked transaction commit and write its first row. The second stays locked.
    async fn stop_at_second_unlock(&self) -> Result<()> {
        self.stop_at_decision().await?;
        self.release(self.leader, &self.replicas[0]);
        self.until("the first unlock", || !self.stores_hold(self.leader, self.tables[0])).await?;
        sleep(2 * ROUND_TRIP).await;
        Ok(())
    }

    /// Discards the held requests from L to its peers, and lets later ones pass.
    async fn lose_requests_to_peers(&self) {
        reset_connections(self.testbed, &[self.leader], &self.replicas[0]);
        sleep(ROUND_TRIP).await;
        self.release(self.leader, &self.replicas[0]);
    }

    async fn until_second_is_locked(&self, is_locked: bool) -> Result<()> {
        let state = if is_locked { "the second lock" } else { "the end of the second lock" };
        self.until(state, || self.stores_hold(self.proposer, self.tables[1]) == is_locked).await
    }

    async fn until(&self, state: &'static str, is_so: impl Fn() -> bool) -> Result<()> {
        self.testbed.until_at_most(STEP_MAX, is_so).await.context(NotReached(state))
    }

    fn has_decision(&self) -> bool {
        self.stores_hold(self.leader, DecisionGroups::TABLE)
    }

    /// Whether a node's Paxos records of a table have a lock or a decision. Only these contain the
    /// key of a decision, which begins with the table id of the decision groups.
    fn stores_hold(&self, node: u8, table: TableId) -> bool {
        let prefix = [b"serial/".as_slice(), table.0.to_be_bytes().as_slice()].concat();
        let mark = DecisionGroups::TABLE.0.to_be_bytes();
        let local = self.testbed.host(node).disk().content(Family::Local);
        let mut records = local.iter().filter(|(key, _)| key.starts_with(&prefix));
        records.any(|(_, record)| record.windows(mark.len()).any(|bytes| bytes == mark))
    }

    /// Holds the statements and the Paxos requests from a node to others.
    fn hold(&self, from: u8, to: &[u8]) {
        for to in to {
            self.testbed.fabric.hold_requests(address(from), address(*to), true);
        }
    }

    fn release(&self, from: u8, to: &[u8]) {
        for to in to {
            self.testbed.fabric.hold_requests(address(from), address(*to), false);
        }
    }
}
