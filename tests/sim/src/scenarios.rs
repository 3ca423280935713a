//! Scripted fault sequences that random faults rarely produce, most of them during a move.
//!
//! A scenario waits for a given step of a ring partition's move, isolates nodes, and then writes
//! and reads rows that must not be lost. The seed picks the nodes, the ring partition, the rows,
//! the timing and the clients' work before and after. Every scenario passes unless its bug is
//! planted.
//!
//! An error of a scenario fails its seed, unless it is [`NotReached`].

mod accepted_loss;
mod busy_stand_in;
mod client_order;
mod clock_ahead;
mod conditional;
mod crossing_clients;
mod dead_cells;
mod dropped;
mod dropped_and_back;
mod emptied_replica;
mod ended_logs;
mod erase;
mod expired_winner;
mod expiry;
mod failing_relay;
mod fewer_and_more;
mod fewer_copies;
mod forgotten_vote;
mod idle_tables;
mod late_answer;
mod left_first;
mod lost_answer;
mod lost_dots;
mod lost_log;
mod lost_shard;
mod many_keys;
mod merge_table;
mod new_owner;
mod overlapping_batches;
mod partial_reads;
mod purged;
mod remote_stand_ins;
mod reused_counter;
mod roles;
mod rollbacks;
mod securing;
mod shared_address;
mod shown_once;
mod sick_disk;
mod spare_repair;
mod stale_actor;
mod stale_source;
mod stale_stamps;
mod stale_streaming_source;
mod stalled_delete;
mod twins;
mod two_sides;
mod unseen_writes;
mod until;
mod whole_batches;
mod without_context;
mod write_clock;

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use futures::future::{TryFutureExt as _, join_all};
use ring::register::ChangeId;
use ring::{HostId, PartitionId, Placement, Strategy, Token};
use schema::testing::alter_replication;
use schema::{Conflict, Member, MetadataChange, RowCopy, Snapshot};
use server::clock::Random;
use server::store::simulated::Room;
use tokio::time::sleep;

use crate::copies;
use crate::fabric::Fabric;
use crate::host::{Host, NODES, Removal, address};
use crate::ledger::{Ledger, RowId};
use crate::record::Tracer;
use crate::tables::{KEYSPACE, Table};
use crate::writer::{TRY_AGAIN, Writer};

/// All nodes.
const ALL: [u8; NODES as usize] = [0, 1, 2, 3, 4];

/// Extra latency of a hanging disk, which lasts until a power cut.
const HANGS: Duration = Duration::from_secs(5);

/// The time for a write to be stamped, and to reach the replicas if it is sent at once.
const SENT_AFTER: Duration = Duration::from_millis(100);

/// The time for a restarted node to reach its peers.
const RESTARTED_AFTER: Duration = Duration::from_secs(1);

/// The time until an unreachable node is marked down.
const DOWN_AFTER: Duration = Duration::from_secs(4);

/// Polling interval for the progress of a move.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Timeout for one step of a move.
const STEP_MAX: Duration = Duration::from_secs(4);

/// Maximum time that a node needs to stream rows that no client is writing.
const FETCHED_AFTER: Duration = Duration::from_millis(300);

/// Maximum number of random actions per client before a scenario, and again after it.
const ACTS_MAX: usize = 6;

/// How often the clients try a step. A coordinator may not yet have noticed a cut or a restart, and
/// all clients may draw levels that a stand-in cannot meet.
const ATTEMPTS_MAX: usize = 20;

/// The first row key of scenarios. The random workload uses only lower keys.
const FIRST_KEY: usize = 100;

/// No ring partition has the replicas that a scenario needs.
const NO_ROLES: NotReached = NotReached("a ring with suitable replica sets");

pub(crate) use self::conditional::{ConditionalScenario, TransactionScenario};
pub(crate) use self::dropped::DroppedFocus;
pub(crate) use self::ended_logs::EndedLogs;
pub(crate) use self::erase::SEEDS as ERASE_SEEDS;
pub(crate) use self::expiry::{ExpiryFocus, WAIT_MIN};
pub(crate) use self::purged::PURGE_AGE;
pub(crate) use self::rollbacks::{ROLLBACK_PURGE_AGE, RollbackFocus};
pub(crate) use self::stale_stamps::StaleStamp;
pub(crate) use self::twins::TwinFocus;
pub(crate) use self::until::UntilFocus;
pub(crate) use self::without_context::SEEDS as WITHOUT_CONTEXT_SEEDS;

/// A scripted fault sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// The old and the new replica set cannot reach each other.
    TwoSides,
    /// A replica learns of a new replica set while a write waits for its disk.
    LateAnswer,
    /// A read returns a write that only part of the old replica set has.
    ShownOnce,
    /// The replication factor drops, and the remaining replica is missing a write.
    FewerCopies,
    /// The replication factor drops and rises, and a remaining replica is missing a write.
    FewerAndMore,
    /// A row is purged while a node that has pre-copied it is unreachable.
    Purged,
    /// A node leaves while another is down, and has the only copy of the writes that one missed.
    LeftFirst,
    /// A read finds a stale replica that cannot be repaired.
    SpareRepair,
    /// A node drops a whole ring partition and becomes its replica again a moment later.
    DroppedAndBack,
    /// A coordinator of logged batches reaches only one other node, and one of them loses its disk.
    LostLog,
    /// A new node gets a ring partition while a member is unreachable, and another replica is lost.
    NewOwner,
    /// A replica is removed with `--accept-loss`, and only one of the others has a write.
    AcceptedLoss,
    /// Rows and map elements are removed while a replica that has them is unreachable.
    DeadCells,
    /// A coordinator of logged batches reads a replica that has missed its last batch.
    StaleActor,
    /// A replica misses writes to tables that anti-entropy has found equal.
    IdleTables,
    /// A new replica streams from a replica that has missed writes.
    StaleStreamingSource,
    /// A new replica reaches only the old replica that has missed writes.
    StaleSource,
    /// The cluster is secured, rights are revoked, and the secret is rotated.
    Securing,
    /// The response to a forwarded increment is lost.
    LostAnswer,
    /// A replica loses power while its increments wait for the disk.
    LostShard,
    /// A value that expires wins against a concurrent value.
    ExpiredWinner,
    /// Deleted counters are used again while they are being purged.
    ReusedCounter,
    /// A replica stamps writes to rows whose other writes it has not received.
    UnseenWrites,
    /// A replica loses its rows to a cleanup while its writes wait for their reads.
    EmptiedReplica,
    /// One client writes through all coordinators without waiting.
    ClientOrder,
    /// One node's clock is far ahead while rows are purged.
    ClockAhead,
    /// A node gives timestamps with a full or stalled disk, and after steps of its clock.
    WriteClock,
    /// Statements without a context meet live rows, deleted rows and stand-ins.
    WithoutContext,
    /// Values are removed in every way, and then erased from the disks.
    Erase,
    /// Clients write with the contexts of reads that returned only some siblings.
    PartialReads,
    /// Several clients write the same cells without waiting.
    CrossingClients,
    /// Clients with different clocks share an address.
    SharedAddress,
    /// Range deletes follow writes whose disks stall.
    StalledDelete,
    /// A replica would stamp a write too late, or on an outdated row.
    StaleStamp(StaleStamp),
    /// The disks of replicas are full, hang, or are behind with their flushes.
    SickDisk,
    /// Reads of several parts: of keys that a replica has missed, and of one CQL partition while
    /// batches change all its parts.
    WholeBatches,
    /// A replica loses power after it has replicated writes that are not on its own disk.
    LostDots,
    /// A stand-in delivers its hints while later writes wait for its disk.
    BusyStandIn,
    /// A seed node forgets its vote for a metadata change.
    ForgottenVote,
    /// The relay of another data center is cut off, or its disk hangs. Then stand-ins are needed
    /// from the other data center.
    FailingRelay,
}

impl Scenario {
    /// The scenarios that rotate through seven of every eight numbers.
    const MOST: [Self; 6] = [
        Self::TwoSides,
        Self::LateAnswer,
        Self::ShownOnce,
        Self::FewerCopies,
        Self::FewerAndMore,
        Self::Purged,
    ];

    /// The scenarios that need merge tables.
    const MERGING: [Self; 6] = [
        Self::LostShard,
        Self::LostAnswer,
        Self::ExpiredWinner,
        Self::UnseenWrites,
        Self::ReusedCounter,
        Self::EmptiedReplica,
    ];

    /// Returns the scenario of merge tables for a number. The sequence repeats.
    pub(crate) fn of_merging(number: u64) -> Self {
        let count = Self::MERGING.len() as u64;
        Self::MERGING[usize::try_from(number % count).expect("there are few scenarios")]
    }

    /// Returns the scenario for a number. The sequence repeats.
    pub(crate) fn numbered(number: u64) -> Self {
        if number % 8 == 5 {
            return Self::LeftFirst;
        }
        let count = Self::MOST.len() as u64;
        Self::MOST[usize::try_from(number % count).expect("there are few scenarios")]
    }
}

/// The state that a scenario has waited for in vain, because of this seed's timing or ring. The seed
/// passes, but does not count for `--each-scenario`. A refused statement is never a reason for this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NotReached(&'static str);

impl NotReached {
    /// How the message begins.
    pub(crate) const PREFIX: &str = "not reached: ";
}

impl fmt::Display for NotReached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::PREFIX, self.0)
    }
}

/// The hosts, network and random source that scenarios control.
pub(crate) struct Testbed {
    pub(crate) hosts: Vec<Rc<Host>>,
    pub(crate) fabric: Fabric,
    pub(crate) ledger: Rc<Ledger>,
    pub(crate) record: Tracer,
    pub(crate) random: Random,
    /// Whether the run has merge tables instead of the other tables.
    pub(crate) is_merging: bool,
}

impl Testbed {
    /// Runs a scenario between random client actions, and heals all its cuts.
    pub(crate) async fn run(&self, scenario: Scenario, clients: &mut [Writer]) {
        self.act_at_random(clients).await;
        let outcome = match scenario {
            Scenario::TwoSides => two_sides::run(self, clients).await,
            Scenario::LateAnswer => late_answer::run(self, clients).await,
            Scenario::ShownOnce => shown_once::run(self, clients).await,
            Scenario::FewerCopies => fewer_copies::run(self, clients).await,
            Scenario::FewerAndMore => fewer_and_more::run(self, clients).await,
            Scenario::Purged => purged::run(self, clients).await,
            Scenario::LeftFirst => left_first::run(self, clients).await,
            Scenario::SpareRepair => spare_repair::run(self, clients).await,
            Scenario::StaleStreamingSource => stale_streaming_source::run(self, clients).await,
            Scenario::StaleSource => stale_source::run(self, clients).await,
            Scenario::IdleTables => idle_tables::run(self, clients).await,
            Scenario::DroppedAndBack => dropped_and_back::run(self, clients).await,
            Scenario::Securing => securing::run(self, clients).await,
            Scenario::LostLog => lost_log::run(self, clients).await,
            Scenario::NewOwner => new_owner::run(self).await,
            Scenario::AcceptedLoss => accepted_loss::run(self, clients).await,
            Scenario::DeadCells => dead_cells::run(self, clients).await,
            Scenario::StaleActor => stale_actor::run(self, clients).await,
            Scenario::LostAnswer => lost_answer::run(self, clients).await,
            Scenario::LostShard => lost_shard::run(self, clients).await,
            Scenario::ExpiredWinner => expired_winner::run(self, clients).await,
            Scenario::ReusedCounter => reused_counter::run(self, clients).await,
            Scenario::UnseenWrites => unseen_writes::run(self, clients).await,
            Scenario::EmptiedReplica => emptied_replica::run(self, clients).await,
            Scenario::ClientOrder => client_order::run(self).await,
            Scenario::WholeBatches => many_keys::run(self)
                .await
                .and(whole_batches::run(self).await)
                .and(overlapping_batches::run(self).await),
            Scenario::ClockAhead => clock_ahead::run(self).await,
            Scenario::WriteClock => write_clock::run(self).await,
            Scenario::WithoutContext => without_context::run(self).await,
            Scenario::Erase => erase::run(self, clients).await,
            Scenario::PartialReads => partial_reads::run(self).await,
            Scenario::CrossingClients => crossing_clients::run(self).await,
            Scenario::SharedAddress => shared_address::run(self).await,
            Scenario::StaleStamp(kind) => kind.run(self).await,
            Scenario::StalledDelete => stalled_delete::run(self).await,
            Scenario::SickDisk => sick_disk::run(self).await,
            Scenario::FailingRelay => {
                failing_relay::run(self).and_then(|()| remote_stand_ins::run(self)).await
            }
            Scenario::LostDots => lost_dots::run(self, clients).await,
            Scenario::BusyStandIn => busy_stand_in::run(self, clients).await,
            Scenario::ForgottenVote => forgotten_vote::run(self, &mut clients[0]).await,
        };
        self.end_scenario(outcome);
        self.join(&ALL, &ALL);
        clients.iter_mut().for_each(Writer::speak_to_all);
        self.act_at_random(clients).await;
    }

    /// Waits until no node stores a range tombstone.
    pub(crate) async fn until_ranges_are_purged(&self) {
        let rows = || self.hosts.iter().flat_map(|host| copies::rows(host).into_values());
        let kinds = [Conflict::Lww, Conflict::Siblings];
        let is_purged =
            || rows().all(|row| kinds.iter().any(|it| RowCopy::decode(*it, &row).is_ok()));
        // A row that reaches a node after its cleanup blocks purging until the next cleanup.
        let until = turmoil::elapsed() + Duration::from_secs(30) + PURGE_AGE * 10;
        while !is_purged() {
            if turmoil::elapsed() > until {
                return self.ledger.record_violation("range tombstones are not purged".to_owned());
            }
            sleep(PURGE_AGE / 8).await;
        }
    }

    /// Keeps the error of a scenario for the end of the run, so that the other checks still run.
    fn end_scenario(&self, outcome: Result<()>) {
        let Err(error) = outcome else {
            return self.record.note(format_args!("the scenario is complete"));
        };
        self.record.note(format_args!("the scenario ends early: {error:#}"));
        self.ledger.scenario_error.set(Some(error));
        self.slow_down(&ALL, Duration::ZERO);
        for host in &self.hosts {
            host.set_room(Room::Ample);
        }
    }

    async fn act_at_random(&self, clients: &mut [Writer]) {
        join_all(clients.iter_mut().map(|it| it.act_some(self.random.below(ACTS_MAX)))).await;
    }

    /// The newest metadata that any node has.
    fn metadata(&self) -> Result<Snapshot> {
        copies::metadata(&self.hosts).context("the cluster has no metadata")
    }

    /// Returns the metadata that `changes` would produce.
    fn after(&self, changes: &[&MetadataChange]) -> Result<Snapshot> {
        let mut value = self.metadata()?.value.clone();
        for change in changes {
            value = change.apply(&value, ChangeId(0)).map_err(|why| anyhow!("{why:?}"))?;
        }
        Ok(Snapshot::new(value)?)
    }

    fn host(&self, node: u8) -> &Host {
        &self.hosts[usize::from(node)]
    }

    /// Picks one of the ways in which the ring suits a scenario.
    fn pick<T: Clone>(&self, fitting: &[T]) -> Result<T> {
        fitting.get(self.random.below(fitting.len())).cloned().context(NO_ROLES)
    }

    /// Picks a ring partition.
    pub(crate) fn pick_partition(&self) -> Result<PartitionId> {
        let partitions: Vec<_> = self.metadata()?.ring.partitions().iter().collect();
        Ok(partitions[self.random.below(partitions.len())])
    }

    /// Picks a ring partition, and returns it with its three replicas.
    fn any_partition(&self) -> Result<(PartitionId, [u8; 3])> {
        let partition = self.pick_partition()?;
        let (replicas, _) = roles::lists(&self.metadata()?, partition).context("no keyspace")?;
        Ok((partition, replicas[..].try_into()?))
    }

    /// Sets the extra commit latency of `nodes`.
    fn slow_down(&self, nodes: &[u8], by: Duration) {
        for node in nodes {
            self.host(*node).slow_down(by);
        }
    }

    /// Cuts the power of `nodes`, and waits until they have restarted with fast disks.
    async fn cut_power(&self, nodes: &[u8]) -> Result<()> {
        for node in nodes {
            self.host(*node).request_power_cut();
        }
        self.slow_down(nodes, Duration::ZERO);
        self.until_restarted(*nodes.last().context("no node loses power")?).await
    }

    /// Waits for the next start of a node, which also heals its links.
    async fn until_restarted(&self, node: u8) -> Result<()> {
        let starts = self.host(node).starts();
        let started = self.until_at_most(STEP_MAX, || self.host(node).starts() > starts).await;
        started.with_context(|| format!("node {node} has not started"))
    }

    /// Counts how many of `rows` are on a node's disk.
    fn count_at(&self, metadata: &Snapshot, node: u8, rows: &[RowId]) -> usize {
        let keys = copies::rows(self.host(node)).into_keys();
        keys.filter_map(|key| copies::row_of(metadata, &key)).filter(|it| rows.contains(it)).count()
    }

    /// Makes a node propose a metadata change.
    fn order(&self, by: u8, change: MetadataChange) {
        self.record.note(format_args!("{by} proposes {change:?}"));
        self.host(by).order(change);
    }

    /// Like [`Self::order`], but waits until the metadata epoch advances.
    async fn agree(&self, by: u8, change: MetadataChange) -> Result<()> {
        let epoch = self.metadata()?.epoch();
        self.order(by, change);
        self.until(|now| now.epoch() > epoch).await.context(NotReached("a new metadata epoch"))
    }

    /// Removes a node, and waits until a new one has started at its address.
    async fn replace_node(&self, node: u8, removal: Removal, most: Duration) -> Result<()> {
        let (host, disks) = (self.host(node), self.host(node).new_disks());
        host.request_removal(removal);
        self.until_at_most(most, || host.new_disks() > disks)
            .await
            .context(NotReached("a new node"))
    }

    /// Waits until the newest metadata satisfies `is_so`. Returns `None` on timeout.
    async fn until(&self, is_so: impl Fn(&Snapshot) -> bool) -> Option<()> {
        let known = RefCell::default();
        self.until_at_most(STEP_MAX, || {
            let chosen: Vec<_> = self.hosts.iter().map(|host| copies::chosen_bytes(host)).collect();
            let is_news = known.replace(chosen.clone()) != chosen;
            is_news && self.metadata().is_ok_and(|now| is_so(&now))
        })
        .await
    }

    /// Waits until `is_so` returns `true`. Returns `None` on timeout.
    async fn until_at_most(&self, most: Duration, is_so: impl Fn() -> bool) -> Option<()> {
        for _ in 0..most.as_millis() / LOOK_EVERY.as_millis() {
            if is_so() {
                return Some(());
            }
            sleep(LOOK_EVERY).await;
        }
        None
    }

    /// Waits until a ring partition is joint: both its old and new replica sets count.
    async fn until_joint(&self, partition: PartitionId) -> Result<()> {
        let is_joint = |now: &Snapshot| placement(now).is_some_and(|it| it.is_moving(partition));
        self.until(is_joint).await.context(NotReached("a joint ring partition"))
    }

    /// Waits until exactly `nodes` are the replicas of a ring partition.
    async fn until_held(&self, partition: PartitionId, nodes: &[u8]) -> Result<()> {
        self.until(|now| {
            let Some(placement) = placement(now) else { return false };
            let held = placement.replicas(partition);
            held.len() == nodes.len() && held.iter().all(|it| nodes.contains(&node_of(now, *it)))
        })
        .await
        .context(NotReached("the end of the move"))
    }

    /// Like [`Self::until_held`], for a move that a cut may rightly block. The cuts are healed if the
    /// move waits. Otherwise they stay, so that reads show whether it has ended too early.
    async fn finish_blocked_move(&self, partition: PartitionId, nodes: &[u8]) -> Result<()> {
        if self.until_held(partition, nodes).await.is_ok() {
            return Ok(());
        }
        self.join(&ALL, &ALL);
        sleep(DOWN_AFTER).await;
        self.until_held(partition, nodes).await
    }

    /// Waits until `nodes` have the newest metadata.
    async fn until_known(&self, nodes: &[u8]) -> Result<()> {
        self.until_at_most(STEP_MAX, || {
            let newest = self.metadata().ok().map(|now| now.epoch());
            nodes.iter().all(|node| copies::epoch(self.host(*node)) == newest)
        })
        .await
        .context(NotReached("the spread of the metadata"))
    }

    /// Sleeps for between `least` and twice as long.
    async fn pause(&self, least: Duration) {
        sleep(least + self.random.up_to(least)).await;
    }

    /// Blocks all traffic between `some` and `others`.
    fn part(&self, some: &[u8], others: &[u8]) {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        for (one, other) in pairs(some, others) {
            self.fabric.cut(address(one), address(other), now);
        }
    }

    /// Unblocks all traffic between `some` and `others`.
    fn join(&self, some: &[u8], others: &[u8]) {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        for (one, other) in pairs(some, others) {
            self.fabric.heal(address(one), address(other), now);
        }
    }

    /// Returns `count` unused rows of a ring partition, half of them in each strict table.
    fn rows(&self, partition: PartitionId, count: usize) -> Result<Vec<RowId>> {
        let tables = if self.is_merging {
            [Table::Merged, Table::Hits]
        } else {
            [Table::Flock, Table::Latest]
        };
        self.rows_of(&tables, partition, count)
    }

    /// Returns `count` unused rows of a ring partition, cycling through `tables`.
    pub(crate) fn rows_of(
        &self,
        tables: &[Table],
        partition: PartitionId,
        count: usize,
    ) -> Result<Vec<RowId>> {
        let partitions = self.metadata()?.ring.partitions();
        let is_in = |key: &usize| {
            let key = i32::try_from(*key).expect("the key fits in i32");
            partitions.partition_of(Token::of_key(&key.to_be_bytes())) == partition
        };
        let keys = (FIRST_KEY + self.random.below(FIRST_KEY)..).filter(is_in);
        let tables = tables.iter().copied().cycle();
        Ok(tables.zip(keys).take(count).collect())
    }
}

/// Returns the replicas of the contended ring partition in list order, or none if the run has no
/// such partition. During a move, these are the old replicas.
pub(crate) fn replicas(hosts: &[Rc<Host>], ledger: &Ledger) -> Vec<u8> {
    let lists = ledger.contended.get().and_then(|it| roles::lists(&copies::metadata(hosts)?, it));
    lists.into_iter().flat_map(|(old, _)| old).filter(|node| *node < NODES).collect()
}

/// Returns the metadata change that sets the replication factor.
fn copies_of_all(replication_factor: u8) -> MetadataChange {
    alter_replication(Strategy::Simple { replication_factor })
}

/// Makes each client write one of the rows, until at least one write is acknowledged.
async fn write(clients: &mut [Writer], rows: &[RowId]) -> Result<()> {
    let acknowledged = |all: &[Writer]| all.iter().map(Writer::acknowledged).sum::<u32>();
    let before = acknowledged(clients);
    for _ in 0..ATTEMPTS_MAX {
        try_write(clients, rows).await;
        if acknowledged(clients) > before {
            return Ok(());
        }
        sleep(TRY_AGAIN).await;
    }
    bail!("no write of {rows:?} was acknowledged")
}

/// Like [`write()`], but only once, because a fault may fail all writes.
async fn try_write(clients: &mut [Writer], rows: &[RowId]) {
    join_all(clients.iter_mut().zip(rows).map(|(client, row)| client.write_to(*row))).await;
}

/// Makes each client read and check one of the rows, until at least one read succeeds.
async fn read(clients: &mut [Writer], rows: &[RowId]) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        if try_read(clients, rows).await.contains(&true) {
            return Ok(());
        }
        sleep(TRY_AGAIN).await;
    }
    bail!("no read of {rows:?} has succeeded")
}

/// Like [`read`], but only once, because a fault may fail all reads. Returns which have succeeded.
async fn try_read(clients: &mut [Writer], rows: &[RowId]) -> Vec<bool> {
    join_all(clients.iter_mut().zip(rows).map(|(client, row)| client.read_of(*row))).await
}

/// Returns the links between `some` and `others`, in both directions.
fn pairs(some: &[u8], others: &[u8]) -> impl Iterator<Item = (u8, u8)> {
    let pairs = some.iter().flat_map(move |one| others.iter().map(move |other| (*one, *other)));
    pairs.filter(|(one, other)| one != other).flat_map(|(one, other)| [(one, other), (other, one)])
}

/// Returns the replica placement of the test keyspace.
fn placement(metadata: &Snapshot) -> Option<&Placement> {
    Some(metadata.keyspaces.get(KEYSPACE)?.placement.as_ref())
}

/// Returns the first node that is not among `replicas`.
fn non_replica(replicas: [u8; 3]) -> u8 {
    (0..NODES).find(|node| !replicas.contains(node)).expect("there are more than three nodes")
}

/// Returns the member at a node's address.
fn member_at(metadata: &Snapshot, node: u8) -> Result<&Member> {
    let found = metadata.value.members.iter().find(|it| it.internode.ip() == address(node));
    found.with_context(|| format!("node {node} is not a member"))
}

/// Returns a member's node index, or `NODES` if the host is not a member.
fn node_of(metadata: &Snapshot, host: HostId) -> u8 {
    let at = metadata.member(host).map(|member| member.internode.ip());
    (0..NODES).find(|node| Some(address(*node)) == at).unwrap_or(NODES)
}
