//! The fault sequences around a purge that random faults rarely produce.

use std::time::Duration;

use anyhow::Result;
use harness::Consistency;
use tokio::time::sleep;

use super::series::Series;
use super::{LONG_S, Run, WAIT_MIN, alter};
use crate::host::address;
use crate::scenarios::{ALL, SENT_AFTER, STEP_MAX};

/// The time in which a new store has recorded its time, which tells the age of its copies.
const TIMED_AFTER: Duration = Duration::from_secs(5);

/// The number of adjacent dead rows that a real node purges as a whole.
const STRETCH: usize = 16;

impl Run<'_> {
    /// On slow disks, a confirmation misses the write that is queued ahead of its purge.
    pub(super) async fn backfill(&self, series: &mut Series<'_>) {
        let (testbed, [first, ..]) = (self.testbed, self.replicas);
        let rows = series.append(STRETCH * 10, 0).await;
        series.delete(&rows).await;
        sleep(WAIT_MIN).await;
        for live in 0..10 {
            let before = series.stored_on(first);
            testbed.until_at_most(STEP_MAX, || series.stored_on(first) < before).await;
            testbed.slow_down(&self.replicas, SENT_AFTER);
            sleep(testbed.random.up_to(SENT_AFTER * 2)).await;
            // The purge goes in key order, so it reaches these rows next.
            let purged = rows.len() + live - series.stored_on(first);
            let Some(next) = rows.get(purged..purged + STRETCH * 2) else { break };
            series.insert(&[next[2] + 1], 0).await;
        }
        self.testbed.slow_down(&self.replicas, Duration::ZERO);
    }

    /// The tombstones must stay until the replica is back.
    pub(super) async fn outage(&self, series: &mut Series<'_>) {
        let [first, _, absent] = self.replicas;
        series.session.pinned = Some(first);
        let rows = series.append(STRETCH * 3, 0).await;
        sleep(SENT_AFTER).await;
        self.testbed.part(&[absent], &ALL);
        series.delete(&rows[..STRETCH]).await;
        series.insert(&rows[STRETCH * 2..], 1).await;
        sleep(WAIT_MIN * 3).await;
    }

    /// The replica must refuse the write, although it is far younger than `gc.age`.
    pub(super) async fn late_write(&mut self, series: &mut Series<'_>) -> Result<()> {
        let (fabric, [first, sender, late]) = (&self.testbed.fabric, self.replicas);
        series.session.pinned = Some(sender);
        let mut rows = series.append(STRETCH, 0).await;
        series.read_all().await?;
        fabric.hold_requests(address(sender), address(late), true);
        rows.extend(series.append(STRETCH, 0).await);
        series.session.pinned = Some(first);
        self.purge(series, &rows).await?;
        fabric.hold_requests(address(sender), address(late), false);
        Ok(())
    }

    /// The copy must refuse to run, although its own metadata has a long wait.
    pub(super) async fn old_copy(&mut self, series: &mut Series<'_>) -> Result<()> {
        let (testbed, node) = (self.testbed, self.replicas[self.testbed.random.below(3)]);
        let rows = series.append(STRETCH * 2, 0).await;
        sleep(TIMED_AFTER).await;
        let disk = testbed.host(node).disk().copy();
        self.admin.define(&alter(0)).await?;
        self.purge(series, &rows).await?;
        series.append(STRETCH, 0).await;
        testbed.host(node).start_from(disk);
        testbed.cut_power(&[node]).await?;
        if testbed.until_at_most(STEP_MAX, || testbed.host(node).refusals() > 0).await.is_none() {
            testbed.ledger.record_violation("a copy from before a purge runs".to_owned());
        }
        Ok(())
    }

    /// A read that skips the dead rows must still repair the tombstone on which it relies.
    pub(super) async fn lone_delete(&self, series: &mut Series<'_>) -> Result<()> {
        let (testbed, [deleter, empty, holder]) = (self.testbed, self.replicas);
        series.session.pinned = Some(deleter);
        let rows = series.append(STRETCH * 8, 0).await;
        series.delete(&rows[..rows.len() - 2]).await;
        series.read_all().await?;
        let row = [rows[STRETCH * 7] + 1];
        testbed.part(&[deleter], &[empty]);
        series.insert(&row, 0).await;
        testbed.part(&[deleter], &[holder]);
        series.level = Consistency::One;
        series.delete(&row).await;
        sleep(SENT_AFTER).await;
        for other in [empty, holder] {
            testbed.fabric.break_between(address(deleter), address(other));
        }
        testbed.join(&[deleter], &[empty]);
        series.read_first(2, Consistency::Quorum).await?;
        series.session.pinned = Some(holder);
        series.read_first(2, Consistency::Quorum).await?;
        testbed.join(&ALL, &ALL);
        series.read_all().await.map(drop)
    }

    /// Deletes all `rows` of a series and waits for their purge. May then raise the wait.
    async fn purge(&mut self, series: &mut Series<'_>, rows: &[usize]) -> Result<()> {
        series.delete(rows).await;
        self.until_purged(series, 0).await?;
        if self.testbed.random.below(2) == 0 {
            self.admin.define(&alter(LONG_S)).await?;
            sleep(self.testbed.random.up_to(STEP_MAX)).await;
        }
        Ok(())
    }
}
