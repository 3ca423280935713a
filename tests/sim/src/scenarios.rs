//! Scenarios: what random faults hardly ever bring about, done on purpose, most while a partition moves.
//!
//! A scenario waits for a certain step of the move, cuts nodes off from others, and writes and reads what must not
//! be lost. The seed decides which nodes, partition and rows these are, what clients do before and after, and how
//! long all of this takes. A node passes every scenario, unless the bug of the scenario is planted in it.

mod dropped_and_back;
mod fewer_and_more;
mod fewer_copies;
mod late_answer;
mod left_first;
mod purged;
mod roles;
mod shown_once;
mod spare_repair;
mod two_sides;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use ring::register::ChangeId;
use ring::{HostId, PartitionId, Placement, Strategy, Token};
use schema::{MetadataChange, Snapshot};
use server::clock::Random;
use tokio::time::sleep;

use crate::copies;
use crate::fabric::Fabric;
use crate::host::{Host, NODES, address};
use crate::ledger::{Ledger, RowId};
use crate::record::Record;
use crate::tables::{KEYSPACE, Table};
use crate::writer::Writer;

/// How often it is looked how far a move has come.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// How long a scenario waits for a step of a move.
const STEP_MAX: Duration = Duration::from_secs(4);

/// How long a node takes at most to fetch what nobody has written meanwhile.
const FETCHED_AFTER: Duration = Duration::from_millis(300);

/// How many other things each client does before a scenario, and after it, at most.
const ACTS_MAX: usize = 6;

/// The keys of a scenario's rows begin here: nothing else writes them.
const FIRST_KEY: usize = 100;

pub(crate) use self::purged::PURGE_AGE;

/// What is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// The old list and the new one do not hear each other.
    TwoSides,
    /// A replica hears of another list while a write waits for its disk.
    LateAnswer,
    /// A read shows what only a part of the old list has.
    ShownOnce,
    /// Copies become fewer, and the one that stays lacks something.
    FewerCopies,
    /// Copies become fewer and more again, and one of those who stay lacks something.
    FewerAndMore,
    /// A row is purged while a node is away that has copied it ahead.
    Purged,
    /// A node leaves while another one is down, and has the only copy of what that one has missed.
    LeftFirst,
    /// A read finds a replica behind that cannot be repaired.
    SpareRepair,
    /// A node drops a partition at once, and is to hold it again a moment later.
    DroppedAndBack,
}

impl Scenario {
    /// Those of seven in eight numbers, in turn.
    const MOST: [Self; 6] = [
        Self::TwoSides,
        Self::LateAnswer,
        Self::ShownOnce,
        Self::FewerCopies,
        Self::FewerAndMore,
        Self::Purged,
    ];

    /// The scenario with this number, over and over again.
    pub(crate) fn numbered(number: u64) -> Self {
        if number % 8 == 5 {
            return Self::LeftFirst;
        }
        let count = Self::MOST.len() as u64;
        Self::MOST[usize::try_from(number % count).expect("there are few scenarios")]
    }
}

/// The nodes, the network and chance, as scenarios use them.
pub(crate) struct Testbed {
    pub(crate) hosts: Vec<Rc<Host>>,
    pub(crate) fabric: Fabric,
    pub(crate) ledger: Rc<Ledger>,
    pub(crate) record: Record,
    pub(crate) random: Random,
}

impl Testbed {
    /// Runs a scenario between other work of the clients, and mends all that it has cut.
    pub(crate) async fn run(&self, scenario: Scenario, clients: &mut [Writer]) {
        self.act_at_random(clients).await;
        let has_come = match scenario {
            Scenario::TwoSides => two_sides::run(self, clients).await,
            Scenario::LateAnswer => late_answer::run(self, clients).await,
            Scenario::ShownOnce => shown_once::run(self, clients).await,
            Scenario::FewerCopies => fewer_copies::run(self, clients).await,
            Scenario::FewerAndMore => fewer_and_more::run(self, clients).await,
            Scenario::Purged => purged::run(self, clients).await,
            Scenario::LeftFirst => left_first::run(self, clients).await,
            Scenario::SpareRepair => spare_repair::run(self, clients).await,
            Scenario::DroppedAndBack => dropped_and_back::run(self, clients).await,
        };
        self.record.note(format_args!("{scenario:?} ran to its end: {}", has_come.is_some()));
        let all: Vec<u8> = (0..NODES).collect();
        self.join(&all, &all);
        clients.iter_mut().for_each(Writer::speak_to_all);
        self.act_at_random(clients).await;
    }

    async fn act_at_random(&self, clients: &mut [Writer]) {
        join_all(clients.iter_mut().map(|it| it.act_some(self.random.below(ACTS_MAX)))).await;
    }

    /// The newest metadata that any node has.
    fn metadata(&self) -> Option<Snapshot> {
        copies::metadata(&self.hosts)
    }

    /// The metadata as they would be after some changes.
    fn after(&self, changes: &[&MetadataChange]) -> Option<Snapshot> {
        let mut value = self.metadata()?.value.clone();
        for change in changes {
            value = change.apply(&value, ChangeId(0)).ok()?;
        }
        Snapshot::new(value).ok()
    }

    fn host(&self, node: u8) -> &Host {
        &self.hosts[usize::from(node)]
    }

    /// How many of these rows are on the disk of a node.
    fn count_at(&self, metadata: &Snapshot, node: u8, rows: &[RowId]) -> usize {
        let keys = copies::rows(self.host(node)).into_keys();
        keys.filter_map(|key| copies::row_of(metadata, &key)).filter(|it| rows.contains(it)).count()
    }

    /// Has a node propose a change.
    fn order(&self, by: u8, change: MetadataChange) {
        self.record.note(format_args!("{by} is told: {change:?}"));
        self.host(by).order(change);
    }

    /// The same, and waits until the metadata are other ones.
    async fn agree(&self, by: u8, change: MetadataChange) -> Option<()> {
        let epoch = self.metadata()?.epoch();
        self.order(by, change);
        self.until(|now| now.epoch() > epoch).await
    }

    /// Waits until the newest metadata are so; none where that takes too long.
    async fn until(&self, is_so: impl Fn(&Snapshot) -> bool) -> Option<()> {
        let known = RefCell::default();
        self.until_at_most(STEP_MAX, || {
            let chosen: Vec<_> = self.hosts.iter().map(|host| copies::chosen_bytes(host)).collect();
            let is_news = known.replace(chosen.clone()) != chosen;
            is_news && self.metadata().is_some_and(|now| is_so(&now))
        })
        .await
    }

    /// Waits until something is so; none where that takes too long.
    async fn until_at_most(&self, most: Duration, is_so: impl Fn() -> bool) -> Option<()> {
        for _ in 0..most.as_millis() / LOOK_EVERY.as_millis() {
            if is_so() {
                return Some(());
            }
            sleep(LOOK_EVERY).await;
        }
        None
    }

    /// Waits until two lists count for a partition.
    async fn until_joint(&self, partition: PartitionId) -> Option<()> {
        self.until(|now| placement(now).is_some_and(|it| it.is_moving(partition))).await
    }

    /// Waits until exactly these nodes hold a partition.
    async fn until_held(&self, partition: PartitionId, nodes: &[u8]) -> Option<()> {
        self.until(|now| {
            let Some(placement) = placement(now) else { return false };
            let held = placement.replicas(partition);
            held.len() == nodes.len() && held.iter().all(|it| nodes.contains(&node_of(now, *it)))
        })
        .await
    }

    /// Waits until some nodes know the newest metadata.
    async fn until_known(&self, nodes: &[u8]) -> Option<()> {
        self.until_at_most(STEP_MAX, || {
            let newest = self.metadata().map(|now| now.epoch());
            nodes.iter().all(|node| copies::epoch(self.host(*node)) == newest)
        })
        .await
    }

    /// Waits at least so long, and at most twice.
    async fn pause(&self, least: Duration) {
        sleep(least + self.random.up_to(least)).await;
    }

    /// Lets nothing pass between some nodes and others.
    fn part(&self, some: &[u8], others: &[u8]) {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        for (one, other) in pairs(some, others) {
            self.fabric.cut(address(one), address(other), now);
        }
    }

    /// Lets everything pass again.
    fn join(&self, some: &[u8], others: &[u8]) {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        for (one, other) in pairs(some, others) {
            self.fabric.mend(address(one), address(other), now);
        }
    }

    /// So many new rows of a partition, half of them of siblings.
    fn rows(&self, partition: PartitionId, count: usize) -> Option<Vec<RowId>> {
        self.rows_of(&[Table::Flock, Table::Latest], partition, count)
    }

    /// So many new rows of a partition, of these tables in turn.
    fn rows_of(
        &self,
        tables: &[Table],
        partition: PartitionId,
        count: usize,
    ) -> Option<Vec<RowId>> {
        let partitions = self.metadata()?.ring.partitions();
        let is_in = |key: &usize| {
            let key = i32::try_from(*key).expect("it is small");
            partitions.partition_of(Token::of_key(&key.to_be_bytes())) == partition
        };
        let keys = (FIRST_KEY + self.random.below(FIRST_KEY)..).filter(is_in);
        let tables = tables.iter().copied().cycle();
        Some(tables.zip(keys).take(count).collect())
    }
}

/// Has all rows get another number of copies.
fn copies_of_all(replication_factor: u8) -> MetadataChange {
    MetadataChange::AlterKeyspace {
        name: KEYSPACE.to_owned(),
        strategy: Some(Strategy::Simple { replication_factor }),
        durable_writes: None,
        conflict: None,
        sloppy_quorum: None,
    }
}

/// Has each client write one of the rows.
async fn write(clients: &mut [Writer], rows: &[RowId]) {
    join_all(clients.iter_mut().zip(rows).map(|(client, row)| client.write_to(*row))).await;
}

/// Has each client read one of the rows, and check what it finds.
async fn read(clients: &mut [Writer], rows: &[RowId]) {
    join_all(clients.iter_mut().zip(rows).map(|(client, row)| client.read_of(*row))).await;
}

/// Both ways between some nodes and others.
fn pairs(some: &[u8], others: &[u8]) -> impl Iterator<Item = (u8, u8)> {
    let pairs = some.iter().flat_map(move |one| others.iter().map(move |other| (*one, *other)));
    pairs.filter(|(one, other)| one != other).flat_map(|(one, other)| [(one, other), (other, one)])
}

/// How the rows of all clients are placed.
fn placement(metadata: &Snapshot) -> Option<&Placement> {
    Some(metadata.keyspaces.get(KEYSPACE)?.placement.as_ref())
}

/// The node that a member is; one that there is not where it is none.
fn node_of(metadata: &Snapshot, host: HostId) -> u8 {
    let at = metadata.member(host).map(|member| member.internode.ip());
    (0..NODES).find(|node| Some(address(*node)) == at).unwrap_or(NODES)
}
