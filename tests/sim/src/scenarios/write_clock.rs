//! A node's timestamps stay right while its disk is sick, and after its clock has been corrected.
//!
//! ```text
//! 1. The disk is full, and then hangs, each for longer than the lease of the clock bound. Writes
//!    through the node must replace earlier ones.
//! 2. The clock is a day ahead and is corrected, once while the node runs and once as it restarts.
//!    Later writes must replace those through the node. No restart may look like a rollback.
//! 3. The clock falls an hour behind. The node's own writes must keep their order.
//! 4. A client sends two writes with one timestamp. One must win with all its cells.
//! ```

use std::time::Duration;

use anyhow::Result;
use harness::Consistency;
use harness::cql::Ask;
use server::store::simulated::Room;
use tokio::time::sleep;

use super::{ALL, DOWN_AFTER, Testbed, non_replica};
use crate::host::SKEW_MAX;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

const HOUR_US: i64 = 3_600_000_000;

/// Longer than the lease of the clock bound.
const SICK_FOR: Duration = Duration::from_secs(5);

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let (partition, replicas) = testbed.any_partition()?;
    let (_, k) = testbed.rows_of(&[Table::Latest], partition, 1)?[0];
    let mut rows = Rows { testbed, session: Session::new(0, testbed), k, c: 0 };
    let definition = "(k int, c int, v int, w int, PRIMARY KEY (k, c)) WITH conflict = 'lww'";
    rows.session
        .define(&format!("CREATE TABLE IF NOT EXISTS {KEYSPACE}.timed {definition}"))
        .await?;
    testbed.until_known(&ALL).await?;
    let healthy = replicas[0];
    let sick = testbed.pick(&[replicas[1], non_replica(replicas)])?;
    let host = testbed.host(sick);

    host.set_room(Room::None);
    sleep(SICK_FOR).await;
    rows.write(healthy, 1).await?;
    rows.replace(sick, "a full disk has frozen the timestamps").await?;
    host.set_room(Room::Ample);
    host.slow_down(SICK_FOR * 2);
    sleep(SICK_FOR).await;
    host.slow_down(Duration::ZERO);
    rows.write(healthy, 1).await?;
    rows.replace(sick, "a stalled disk has frozen the timestamps").await?;
    sleep(SICK_FOR * 2).await;

    for restarts in [false, true] {
        host.jump(24 * HOUR_US);
        // Every statement reads the write clock.
        rows.read(sick).await?;
        testbed.pause(Duration::from_secs(2)).await;
        host.jump(-24 * HOUR_US);
        if restarts {
            rows.restart(sick).await;
        }
        rows.write(sick, 1).await?;
        rows.replace(healthy, "the timestamps have stayed ahead").await?;
    }
    rows.restart(sick).await;

    rows.write(sick, 1).await?;
    host.jump(-HOUR_US);
    let outcome = rows.replace(sick, "the timestamps have followed a wrong clock back").await;
    host.jump(HOUR_US);
    outcome?;

    rows.tie(healthy).await
}

/// A client that uses a new row for each check. Only [`Self::tie`] sends timestamps.
struct Rows<'a> {
    testbed: &'a Testbed,
    session: Session,
    k: usize,
    c: usize,
}

impl Rows<'_> {
    async fn write(&mut self, node: u8, v: i32) -> Result<()> {
        let Self { k, c, .. } = *self;
        let update = format!("UPDATE {KEYSPACE}.timed SET v = {v} WHERE k = {k} AND c = {c}");
        self.session.pinned = Some(node);
        self.session.execute(&update, &Ask::at(Consistency::Quorum)).await.map(drop)
    }

    async fn read(&mut self, node: u8) -> Result<Vec<String>> {
        let Self { k, c, .. } = *self;
        let select = format!("SELECT v FROM {KEYSPACE}.timed WHERE k = {k} AND c = {c}");
        self.session.pinned = Some(node);
        self.session.rows(&select, Consistency::Quorum).await?.shown()
    }

    /// Writes the row again, and checks the result through the coordinator of its first write.
    async fn replace(&mut self, node: u8, otherwise: &str) -> Result<()> {
        let first = self.session.pinned.unwrap_or(node);
        sleep(SKEW_MAX * 2).await;
        self.write(node, 2).await?;
        if self.read(first).await? != ["2"] {
            self.testbed.ledger.record_violation(format!("a write is lost: {otherwise}"));
        }
        self.c += 1;
        Ok(())
    }

    /// Writes the row twice with one timestamp. Each write has the greater value in one column.
    async fn tie(&mut self, node: u8) -> Result<()> {
        let Self { k, c, .. } = *self;
        let (table, row) = (format!("{KEYSPACE}.timed"), format!("WHERE k = {k} AND c = {c}"));
        let timestamp_us = Some(self.testbed.host(node).wall_us());
        let ask = Ask { timestamp_us, ..Ask::at(Consistency::Quorum) };
        self.session.pinned = Some(node);
        for cells in ["v = 1, w = 2", "v = 2, w = 1"] {
            self.session.execute(&format!("UPDATE {table} SET {cells} {row}"), &ask).await?;
        }
        let select = format!("SELECT v, w FROM {table} {row}");
        let shown = self.session.rows(&select, Consistency::Quorum).await?.shown()?;
        if shown != ["1 | 2"] && shown != ["2 | 1"] {
            self.testbed.ledger.record_violation(format!("two writes were mixed: {shown:?}"));
        }
        Ok(())
    }

    async fn restart(&mut self, node: u8) {
        self.session.disconnect();
        self.testbed.host(node).request_power_cut();
        sleep(DOWN_AFTER).await;
    }
}
