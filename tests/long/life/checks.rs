//! Compares the replicas and the backups with the model.
//!
//! At `ONE`, a node reads the rows that it replicates from its own store, and repairs nothing. A read
//! through every node therefore covers every replica.

use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::checkers::table::FoundRows;
use harness::cluster::{settle, wait_equal_at};
use harness::cql::Ask;
use harness::{Client, Cluster, Consistency, Node, Rows, admin, remains, wait};

use super::load::Load;
use super::operations::{Backup, define, retry};
use super::tables::{GROUPS, Query, Table, Usage, tick};
use crate::packed::PACK_FAILURES;

/// The limit until the tombstones of the replicas are equal too. That can take a daily pass, which
/// starts within two minutes and is slow on a busy machine.
const EQUAL_WITHIN: Duration = Duration::from_mins(5);

/// Checks what can be checked under load. A later repair or move could hide a loss on one replica.
pub(super) fn after_operation(cluster: &mut Cluster, load: &Load) -> Result<()> {
    cluster.wait_ready()?;
    cluster.check_logs()?;
    cluster.wait_alive()?;
    ensure!(retry(|| cluster.total(PACK_FAILURES))? == 0, "a block could not be packed");
    for table in load.tables.iter().filter(|table| table.usage == Usage::Archive) {
        for node in cluster.running() {
            Reader::of_replica(node.address()).check(table, Query::Scan)?;
        }
    }
    load.follow_changes(&mut cluster.nodes()[0].client()?)?;
    load.check()
}

/// Checks everything while the clients pause. Afterwards the model has no unknown outcomes.
pub(super) fn checkpoint(cluster: &mut Cluster, load: &Load, backup: &Backup) -> Result<()> {
    let nodes: Vec<_> = cluster.running().map(Node::address).collect();
    let began = wait::now();
    load.bank.check(cluster).context("in the bank")?;
    restore_keyspace(nodes[0], backup)?;
    check_restored(nodes[0], load, backup).context("in the restored backup")?;
    eprintln!("         the backup is checked after {:.1?}", began.elapsed());
    wait_repaired(cluster)?;
    eprintln!("         anti-entropy is complete after {:.1?}", began.elapsed());
    for table in &load.tables {
        // The first node decides the unknown outcomes, and all nodes must agree with it.
        let found = Reader::of_replica(nodes[0]).check(table, Query::Scan)?;
        table.history.lock().settle(&found, tick());
        nodes.iter().try_for_each(|node| Reader::of_replica(*node).check_table(table))?;
    }
    let expected = load.contended.expected_after(|| Ok(()))?;
    for &node in &nodes {
        retry(|| {
            load.contended.read_all(&mut Client::connect(node)?, "app", Consistency::One, &expected)
        })?;
    }
    eprintln!("         the replicas are checked after {:.1?}", began.elapsed());
    wait_equal_at(&nodes, 3, EQUAL_WITHIN)?;
    after_operation(cluster, load)
}

/// Checks that the life has tested packed blocks. The narrow archive alone has three replicas of
/// each row, but some may be in memtables or share a block with another table.
pub(super) fn expect_packed(cluster: &Cluster) -> Result<()> {
    let mut rows = 0;
    for node in cluster.running() {
        let blocks = remains::packed_blocks(&node.data_dir().join("rows"))?;
        rows += blocks.iter().map(|(_, block)| block.entries).sum::<usize>();
    }
    eprintln!("         {rows} rows are in packed blocks");
    ensure!(rows >= Table::all_keys().len(), "only {rows} rows are in packed blocks");
    Ok(())
}

/// Waits until no write is under way, and each node reports that its peers have all its rows.
fn wait_repaired(cluster: &Cluster) -> Result<()> {
    for gauge in ["logged_batches_waiting", "hints_pending", "repair_never_complete"] {
        settle(gauge, || {
            let value = cluster.total(&format!("starling_{gauge}"))?;
            ensure!(value == 0, "it is {value}");
            Ok(())
        })?;
    }
    let drained = wait::now();
    cluster.running().map(Node::address).try_for_each(|node| {
        settle("a complete round of anti-entropy", || {
            let waited_s = drained.elapsed().as_secs_f64();
            let age_s = admin::values(node, "starling_repair_last_complete_age_seconds")?[0];
            // The age is rounded down.
            ensure!(age_s + 1.0 < waited_s, "the last one of {node} is {age_s} s old");
            Ok(())
        })
    })
}

/// Checks a restored table, which has the rows of the time `taken_us` or else the current ones.
pub(super) fn check_copy(node: IpAddr, table: &Table, taken_us: Option<Range<i64>>) -> Result<()> {
    let reader = Reader { node, keyspace: "app", level: Consistency::Quorum, taken_us };
    reader.check_table(table).context("after the restore")
}

/// Restores a backup as the keyspace `restored`.
pub(super) fn restore_keyspace(node: IpAddr, backup: &Backup) -> Result<()> {
    retry(|| backup.restore(node, &["--keyspace", "app", "--into", "restored"]))
}

/// Checks that the keyspace `restored` has the rows of a backup, and drops it.
pub(super) fn check_restored(node: IpAddr, load: &Load, backup: &Backup) -> Result<()> {
    let level = Consistency::Quorum;
    let reader =
        Reader { node, keyspace: "restored", level, taken_us: Some(backup.taken_us.clone()) };
    load.tables.iter().try_for_each(|table| reader.check_table(table))?;
    retry(|| {
        load.contended.read_all(&mut Client::connect(node)?, "restored", level, &backup.contended)
    })?;
    load.bank.check_keyspace(node, "restored", backup.transfers)?;
    load.check()?;
    define(node, &["DROP KEYSPACE IF EXISTS restored".to_owned()])
}

/// Reads a keyspace through one node. It repeats a request that fails, but never a wrong result.
struct Reader {
    node: IpAddr,
    keyspace: &'static str,
    level: Consistency,
    /// When the rows were backed up, if they are restored ones.
    taken_us: Option<Range<i64>>,
}

impl Reader {
    fn of_replica(node: IpAddr) -> Self {
        Self { node, keyspace: "app", level: Consistency::One, taken_us: None }
    }

    /// Checks the rows, the index and the view.
    fn check_table(&self, table: &Table) -> Result<()> {
        self.check(table, Query::Scan)?;
        for group in (0..GROUPS).filter(|_| table.is_indexed()) {
            self.check(table, Query::Index(group))?;
            self.check(table, Query::View(group))?;
        }
        Ok(())
    }

    fn check(&self, table: &Table, query: Query) -> Result<FoundRows> {
        let began_us = tick();
        let page_rows = if matches!(query, Query::Scan) { 1_000 } else { 100 };
        let rows = retry(|| self.all_pages(&table.select(self.keyspace, query), page_rows))?;
        table
            .check(query, began_us, self.taken_us.as_ref(), &rows)
            .with_context(|| format!("through {}", self.node))
    }

    fn all_pages(&self, select: &str, page_rows: i32) -> Result<Rows> {
        let mut client = Client::connect(self.node)?;
        let ask = Ask { page_rows: Some(page_rows), ..Ask::at(self.level) };
        let mut rows = client.rows_asked(select, &ask)?;
        while let Some(state) = rows.paging_state.take() {
            let page = client.rows_asked(select, &Ask { paging_state: Some(&state), ..ask })?;
            rows.cells.extend(page.cells);
            rows.paging_state = page.paging_state;
        }
        Ok(rows)
    }
}
