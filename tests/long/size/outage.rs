//! A crash or an outage costs what the node has missed. No limit here depends on the table's size.

use std::ops::Range;

use anyhow::{Result, ensure};
use harness::Cluster;

use super::clients::{Clients, TABLE};
use super::{ALL_ROWS_WITHIN, catches_up, until};

/// A start seeks to the first row of some ring partitions.
const SCANNED_MAX: u64 = 1_000;

/// The point reads of all nodes, for each row that is written until all pairs are complete.
const READS_PER_WRITE_MAX: u64 = 12;

/// The rows that all nodes have handled.
#[derive(Debug)]
struct Work {
    written: u64,
    scanned: u64,
    read_by_key: u64,
    hinted: u64,
    repaired: u64,
}

#[test]
fn a_missed_row_is_sent_once_whichever_nodes_have_hints() -> Result<()> {
    for forgetful in [0..0, 0..1, 0..2] {
        let builder = Cluster::builder("outage").set("repair.interval=2s");
        let builder = forgetful.fold(builder, |it, at| it.set_on(at, "testing.forget_hints=true"));
        // The handoff outlasts a round.
        let builder = builder.set("hints.rate=256KiB").listed(&["testing.forget_hints"]);
        let mut cluster = builder.start_app(&[TABLE])?;
        let clients = Clients::connect(cluster.addresses()[0])?;
        clients.fill(5_000)?;
        catches_up(&cluster, "the load")?;
        misses(&mut cluster, &clients, 2_500..12_500, 100)?;
        cluster.finish()?;
    }
    Ok(())
}

/// Kills a node and starts it again, while the caller's clients write.
pub(super) fn crashes(cluster: &mut Cluster, clients: &Clients) -> Result<()> {
    cluster.node(0).kill()?;
    let before = Work::of(cluster, clients)?;
    cluster.bring_up(0)?;
    catches_up(cluster, "SIGKILL")?;
    Work::of(cluster, clients)?.check_since(&before).map(drop)
}

/// Writes `rows` while a node is down. It catches up while clients offer `per_second` more writes.
pub(super) fn misses(
    cluster: &mut Cluster,
    clients: &Clients,
    rows: Range<u32>,
    per_second: u32,
) -> Result<()> {
    cluster.take_down(2)?;
    let (before, missed) = (Work::of(cluster, clients)?, rows.len() as u64);
    clients.write_all(rows.clone(), 1)?;
    cluster.bring_up(2)?;
    clients.overwriting(rows.end, per_second, || {
        catches_up(cluster, &format!("{missed} missed writes"))
    })?;
    until("the last hints", ALL_ROWS_WITHIN, || Ok(cluster.total("starling_hints_pending")? == 0))?;
    // The node verifies the rows that it has received, too.
    catches_up(cluster, "the last write")?;
    let work = Work::of(cluster, clients)?.check_since(&before)?;
    let sent = work.hinted + work.repaired;
    ensure!(sent * 10 <= missed * 12, "{sent} rows were sent for {missed} missed ones");
    harness::cluster::wait_equal_at(&cluster.addresses()[..3], 3, ALL_ROWS_WITHIN)
}

impl Work {
    /// A node that is down counts as 0, as it does when it starts.
    fn of(cluster: &Cluster, clients: &Clients) -> Result<Self> {
        let total = |name| cluster.total(&format!("starling_{name}_total"));
        Ok(Self {
            written: clients.written().into(),
            scanned: total("store_rows_read")?,
            read_by_key: total("store_reads")?,
            hinted: total("hints_delivered")?,
            repaired: total("repair_rows_sent")? + total("repair_rows_received")?,
        })
    }

    /// Returns the work since `before`, if its reads are within the limits.
    fn check_since(&self, before: &Self) -> Result<Self> {
        let work = Self {
            written: self.written - before.written,
            scanned: self.scanned - before.scanned,
            read_by_key: self.read_by_key - before.read_by_key,
            hinted: self.hinted - before.hinted,
            repaired: self.repaired - before.repaired,
        };
        eprintln!("{work:?}");
        ensure!(work.scanned <= SCANNED_MAX, "stored rows were compared");
        ensure!(work.read_by_key <= work.written * READS_PER_WRITE_MAX, "too many point reads");
        Ok(work)
    }
}
