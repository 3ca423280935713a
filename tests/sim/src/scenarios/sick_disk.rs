//! Writes succeed through every node while the disks of their replicas are full or slow.
//!
//! ```text
//! 1. One disk is full. The writes begin before gossip has announced that.
//! 2. One disk hangs. The writes begin five seconds later.
//! 3. The disks of all replicas are slow, so no replica is better than another.
//! 4. The flushes of all nodes are behind, and the values are large.
//! 5. Each seed node in turn has a full disk while another node changes the schema.
//! ```
//!
//! Counters and siblings show a write that was stamped twice.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use harness::Consistency::{All, Quorum};
use harness::cql::Ask;
use server::store::simulated::Room;
use tokio::time::sleep;

use super::{ALL, Testbed};
use crate::host::SEEDS;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

/// The name, the type of the value, and the conflict mode of each table.
const TABLES: [(&str, &str, &str); 4] = [
    ("sick_count", "counter", "merge"),
    ("sick_siblings", "text", "siblings"),
    ("sick_merge", "text", "merge"),
    ("sick_lww", "text", "lww"),
];

/// The time until all nodes know the state of a node or its disk.
const ANNOUNCED_AFTER: Duration = Duration::from_secs(5);

/// The time of a commit on the disk that hangs.
const HANG: Duration = Duration::from_secs(10);

/// Clients that write one CQL partition, one through each node.
struct Clients {
    sessions: [Session; ALL.len()],
    key: usize,
    rounds: usize,
}

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let (partition, replicas) = testbed.any_partition()?;
    let key = testbed.rows_of(&[Table::Flock], partition, 1)?[0].1;
    let mut clients = Clients::create(testbed, key).await?;
    // A new node counts a replica as down until its gossip arrives. That would be a second fault.
    sleep(ANNOUNCED_AFTER).await;
    let outcome = disturb(testbed, &mut clients, replicas).await;
    for host in &testbed.hosts {
        host.set_room(Room::Ample);
        host.slow_down(Duration::ZERO);
        host.disk().set_congested(false);
    }
    if let Err(error) = outcome.and(clients.check().await) {
        testbed.ledger.record_violation(format!("{:.300}", format!("{error:#}")));
    }
    Ok(())
}

async fn disturb(testbed: &Testbed, clients: &mut Clients, replicas: [u8; 3]) -> Result<()> {
    let victim = testbed.host(testbed.pick(&replicas)?);
    victim.set_room(testbed.pick(&[Room::ReserveOnly, Room::None])?);
    for _ in 0..3 {
        clients.write("full").await.context("one disk is full")?;
    }
    victim.set_room(Room::Ample);
    sleep(ANNOUNCED_AFTER).await;

    victim.slow_down(HANG);
    let key = clients.key;
    let row = format!("{KEYSPACE}.sick_lww WHERE k = {key} AND c = -1");
    clients.execute(&format!("DELETE FROM {row}")).await?;
    sleep(ANNOUNCED_AFTER).await;
    clients.write("hang").await.context("one disk hangs")?;
    clients.execute(&format!("DELETE FROM {row} IF EXISTS")).await?;
    victim.slow_down(Duration::ZERO);
    sleep(ANNOUNCED_AFTER).await;

    // The writes begin while all replicas still count as stalled.
    testbed.slow_down(&replicas, ANNOUNCED_AFTER);
    let stall = format!("DELETE FROM {row}");
    let end_of_stall = sleep(ANNOUNCED_AFTER.mul_f64(0.97));
    ensure!(clients.execute(&stall).await.is_err(), "the disks have not stalled");
    testbed.slow_down(&replicas, Duration::ZERO);
    end_of_stall.await;
    clients.write("slow").await.context("all disks are slow")?;

    for host in &testbed.hosts {
        host.disk().set_congested(true);
    }
    let value = "x".repeat(40_000);
    let large = format!("UPDATE {KEYSPACE}.sick_lww SET v = '{value}' WHERE k = -1 AND c = 0");
    clients.execute(&large).await.context("the flushes are behind")?;

    for seed in 0..SEEDS {
        testbed.host(seed).set_room(Room::None);
        sleep(ANNOUNCED_AFTER).await;
        let alter = format!("ALTER TABLE {KEYSPACE}.sick_lww ADD extra_{seed} int");
        clients.execute(&alter).await.context("a seed's disk is full")?;
        testbed.host(seed).set_room(Room::Ample);
    }
    testbed.until_known(&ALL).await
}

impl Clients {
    async fn create(testbed: &Testbed, key: usize) -> Result<Self> {
        let mut sessions = ALL.map(|node| Session::new(node, testbed));
        for (node, session) in ALL.into_iter().zip(&mut sessions) {
            session.pinned = Some(node);
        }
        for (name, kind, mode) in TABLES {
            let create = format!(
                "CREATE TABLE IF NOT EXISTS {KEYSPACE}.{name} \
                 (k int, c int, v {kind}, PRIMARY KEY (k, c)) WITH conflict = '{mode}'"
            );
            sessions[0].define(&create).await?;
        }
        testbed.until_known(&ALL).await?;
        Ok(Self { sessions, key, rounds: 0 })
    }

    async fn execute(&mut self, statement: &str) -> Result<()> {
        self.sessions[ALL.len() - 1].execute(statement, &Ask::at(Quorum)).await.map(drop)
    }

    /// Writes a new row of each table through each node.
    async fn write(&mut self, text: &str) -> Result<()> {
        let key = self.key;
        let rows = self.rounds * ALL.len()..;
        self.rounds += 1;
        let writes = rows.zip(&mut self.sessions).map(async |(row, session)| {
            for (name, kind, _) in TABLES {
                let value = if kind == "counter" { "v + 1".into() } else { format!("'{text}'") };
                let update = format!(
                    "UPDATE {KEYSPACE}.{name} SET v = {value} WHERE k = {key} AND c = {row}"
                );
                session.execute(&update, &Ask::at(Quorum)).await?;
            }
            anyhow::Ok(())
        });
        try_join_all(writes).await.map(drop)
    }

    /// Checks that each write was applied once.
    async fn check(&mut self) -> Result<()> {
        for (name, kind, _) in TABLES {
            let select = format!("SELECT v FROM {KEYSPACE}.{name} WHERE k = {}", self.key);
            let values = self.sessions[0].rows(&select, All).await?.shown()?;
            let counts_once = kind != "counter" || values.iter().all(|it| it == "1");
            ensure!(counts_once && values.len() == self.rounds * ALL.len(), "{name}: {values:?}");
        }
        Ok(())
    }
}
