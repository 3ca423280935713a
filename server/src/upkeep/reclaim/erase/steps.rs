//! The work of each step of an erasure on one node.
//!
//! | step | work | why all members finish it first |
//! | --- | --- | --- |
//! | repair | deliver hints, batches and proposals; repair | a replica may have missed a deletion |
//! | rows | see `rows` | an unclean row could be copied later |
//! | repair again | the same; trim the journal | those copies are logged and indexed |
//! | logs | decisions, dropped tables, indexes, change logs, statements | |
//! | rewrite | see [`crate::upkeep::rewrite`] | |
//!
//! Every step can be repeated. Each waits only for what existed when it began, or for one quiet
//! moment of each ring partition, so clients that never pause do not keep it from ending.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use schema::{DecisionGroups, KeyRange, Snapshot, Table, TableEpoch, TableId};
use tokio::time::{sleep, sleep_until};

use super::Eraser;
use super::record::{EraseOrder, EraseRecord, Step};
use crate::faults::plant;
use crate::replica::{GroupId, Sweep, TrimPoint, occupied_partitions};
use crate::store::change_log::LocalLogId;
use crate::store::engine::{EngineError, Family};
use crate::store::index::{IndexSubject, LocalIndex};
use crate::store::records::dropped::ForgetDropped;
use crate::upkeep::JobContext;
use crate::upkeep::reclaim::dropped_rows::unswept;

/// The time for rows in flight to arrive. They may have been read before their sender cleaned them.
const FLIGHT_TIME: Duration = Duration::from_secs(2);

/// The time that consumers get to read the entries of a change log before those are removed.
const CONSUMER_TIME: Duration = Duration::from_secs(10);

/// The last entries that an erasure removes from the change logs.
type Cuts = Vec<(LocalLogId, TrimPoint)>;

impl Eraser {
    /// Does the work of the step that `record` has reached.
    pub(super) async fn take_step(&self, record: &mut EraseRecord) -> Result<()> {
        let JobContext { replica, faults, .. } = &self.parts.node;
        self.until_not("it is recovering its rows", || Ok(replica.is_fenced())).await;
        match record.step {
            Step::Repair => {
                plant!(faults, TrimBeforeVisits, self.trim_logs(self.cuts(&record.order)?).await?);
                self.repair(&record.order).await
            }
            Step::Rows => self.clean_rows(record).await,
            Step::RepairAgain => self.repair_again(&record.order).await,
            Step::Logs => self.clean_logs(&record.order).await,
            Step::Rewrite => {
                let files = self.rewrite(&record.order).await;
                record.leftovers.extend(files.iter().map(|path| {
                    format!("the damaged files in {path}, which may be the last copy of some rows")
                }));
                record.leftovers.extend(self.parts.metadata_cache.kept_problem());
                Ok(())
            }
            Step::Done => Ok(()),
        }
    }

    /// Gives the other replicas everything that this node has now.
    async fn repair(&self, order: &EraseOrder) -> Result<()> {
        let JobContext { cluster, faults, .. } = &self.parts.node;
        let snapshot = self.snapshot(order).await;
        self.wait_for_unfinished_writes().await?;
        self.wait_for_hints(order, &snapshot).await;
        plant!(faults, EraseWithoutRepair, return Ok(()));
        let tables = order.tables(&snapshot).iter().map(|table| table.id.0).collect();
        let members = &snapshot.value.members;
        for (done, member) in members.iter().enumerate() {
            if member.host != cluster.me() {
                let given = self.parts.anti_entropy.give_all(member.host, &tables).await;
                given.with_context(|| format!("the repair with {} failed", member.internode))?;
                self.show_progress(done + 1, members.len());
            }
        }
        Ok(())
    }

    /// Repairs, and removes the verified records of the journal, which has the keys of rows.
    async fn repair_again(&self, order: &EraseOrder) -> Result<()> {
        let anti_entropy = &self.parts.anti_entropy;
        let end = anti_entropy.journal_end().await;
        sleep(FLIGHT_TIME).await;
        self.repair(order).await?;
        plant!(self.parts.node.faults, EraseWithoutRepair, return Ok(()));
        ensure!(anti_entropy.drop_journal(end), "a comparison still needs the journal");
        let is_stored = || Ok(anti_entropy.stores_journal_before(end));
        self.until_not("the journal is being trimmed", is_stored).await;
        Ok(())
    }

    /// Waits until the logged batches and the proposals that are stored now are gone. They have
    /// values, and may have deletions that no row has yet. Locks and decisions are proposals too.
    async fn wait_for_unfinished_writes(&self) -> Result<()> {
        let batch_log = self.parts.node.replica.batch_log();
        let batches = batch_log.pending();
        let proposals = self.proposals()?;
        let has_batches = || Ok(!batch_log.pending().is_disjoint(&batches));
        self.until_not("a logged batch is unfinished", has_batches).await;
        let has_proposals = || Ok(!self.proposals()?.is_disjoint(&proposals));
        self.until_not("a conditional statement is unfinished", has_proposals).await;
        Ok(())
    }

    /// Waits until the decisions that are stored now are gone. A transaction that had locked a row
    /// before it was cleaned may have been decided after this node's last repair began.
    async fn wait_for_decisions(&self) -> Result<()> {
        let mut decisions = self.proposals()?;
        decisions.retain(|(group, ..)| group.table_epoch().table == DecisionGroups::TABLE.0);
        let has_decisions = || Ok(!self.proposals()?.is_disjoint(&decisions));
        self.until_not("a transaction is unfinished", has_decisions).await;
        Ok(())
    }

    /// Identifies the stored proposals. A recovery changes a proposal's ballot, but not its time.
    fn proposals(&self) -> Result<BTreeSet<(GroupId, Bytes, i64)>, EngineError> {
        let mut found = BTreeSet::new();
        self.parts.node.replica.visit_groups(|group, state| {
            let Some(state) = state else {
                // The recovery of the store replaces a damaged record.
                found.insert((group, Bytes::new(), 0));
                return;
            };
            for proposal in state.proposals() {
                found.insert((group, proposal.key.clone(), proposal.value.created_us));
            }
        })?;
        Ok(found)
    }

    /// Waits until each ring partition has had neither hints nor rows of other nodes for a moment.
    async fn wait_for_hints(&self, order: &EraseOrder, snapshot: &Snapshot) {
        let JobContext { cluster, replica, .. } = &self.parts.node;
        let ring = snapshot.ring.partitions();
        for table in order.tables(snapshot) {
            let table_epoch = table.table_epoch();
            let placement = &snapshot.keyspaces[&table.keyspace].placement;
            let mut hinted: Vec<_> = ring.iter().collect();
            let mut foreign = hinted.clone();
            foreign.retain(|partition| !placement.replicas(*partition).contains(&cluster.me()));
            let has_hints = || {
                hinted.retain(|partition| {
                    replica.has_hints(table_epoch, &ring.tokens_of(*partition)) != Ok(false)
                });
                let engine = replica.engine().as_ref();
                foreign = occupied_partitions(engine, Family::Rows, table_epoch, ring, &foreign);
                // The rows of a table that is truncated meanwhile stay until a later step.
                let is_current = self.current_table(table_epoch).is_some();
                Ok(is_current && !(hinted.is_empty() && foreign.is_empty()))
            };
            let obstacle = format!("it is handing off rows of {}", table.full_name());
            self.until_not(&obstacle, has_hints).await;
            tokio::task::yield_now().await;
        }
    }

    /// Returns the newest definition of a table, unless this table epoch has ended.
    fn current_table(&self, table_epoch: TableEpoch) -> Option<Arc<Table>> {
        let snapshot = self.parts.node.cluster.snapshot()?;
        let table = snapshot.table_by_id(TableId(table_epoch.table))?;
        (table.epoch == table_epoch.epoch).then(|| Arc::clone(table))
    }

    async fn clean_logs(&self, order: &EraseOrder) -> Result<()> {
        let JobContext { replica, clock, faults, .. } = &self.parts.node;
        self.wait_for_decisions().await?;
        let cut_at = clock.now() + CONSUMER_TIME;
        let mut cuts = self.cuts(order)?;
        plant!(faults, TrimBeforeVisits, cuts.clear());
        self.remove_dropped_rows(order).await?;
        let indexes = replica.indexes().all();
        for (done, index) in indexes.iter().enumerate() {
            self.show_progress(done, indexes.len());
            self.clean_index(order, index).await?;
        }
        if !cuts.is_empty() {
            sleep_until(cut_at).await;
        }
        self.trim_logs(cuts).await?;
        (self.parts.forget_statements)();
        Ok(())
    }

    /// Finds the current ends of the change logs of the erased tables and of dropped ones.
    fn cuts(&self, order: &EraseOrder) -> Result<Cuts> {
        let JobContext { cluster, replica, .. } = &self.parts.node;
        let snapshot = cluster.snapshot().context("it has no metadata")?;
        let mut cuts = Vec::new();
        for (id, head) in replica.commits().logs().all() {
            if snapshot.table_by_id(id.log.table).is_none_or(|table| order.covers(table)) {
                cuts.extend(replica.last_entry_until((id, head), u64::MAX)?.map(|last| (id, last)));
            }
        }
        Ok(cuts)
    }

    async fn trim_logs(&self, cuts: Cuts) -> Result<()> {
        for (id, last) in cuts {
            self.parts.node.replica.trim_log(id, Some(last)).await?;
        }
        Ok(())
    }

    /// Ends the undo of TRUNCATE and DROP, and waits until the sweep has removed those rows.
    async fn remove_dropped_rows(&self, order: &EraseOrder) -> Result<()> {
        let replica = &self.parts.node.replica;
        let snapshot = self.snapshot(order).await;
        replica.commits().commit(ForgetDropped::of_table(order.table.clone())).await??;
        let has_rows = || Ok(!unswept(replica.engine().as_ref(), &snapshot)?.is_empty());
        self.until_not("the rows of dropped tables are being removed", has_rows).await;
        Ok(())
    }

    /// Deletes all stale entries of an index, or waits until it is gone if it has been dropped.
    async fn clean_index(&self, order: &EraseOrder, index: &Arc<LocalIndex>) -> Result<()> {
        let replica = &self.parts.node.replica;
        if !order.covers(&index.definition.table) {
            return Ok(());
        }
        let indexes = replica.indexes();
        let has_index =
            |table: Arc<Table>| IndexSubject::all_of(&table).any(|other| other.id() == index.id());
        let is_dropped = || {
            index.is_retired() || !self.current_table(index.table_epoch()).is_some_and(has_index)
        };
        let name = index.definition.index.name();
        // A build may have read the rows before they were cleaned.
        let is_building = || Ok(index.unbuilt().is_some() && !is_dropped());
        self.until_not(&format!("the index {name} is being built"), is_building).await;
        if index.definition.index.similarity().is_none() && !is_dropped() {
            let mut sweep = Sweep::of_existing(Arc::clone(index), replica.engine().as_ref())?;
            while indexes.sweep_piece(&mut sweep).await? {
                tokio::task::yield_now().await;
            }
        }
        let is_stored = || indexes.all().iter().any(|other| Arc::ptr_eq(other, index));
        let is_left = || Ok(is_dropped() && is_stored());
        self.until_not(&format!("the index {name} is being removed"), is_left).await;
        Ok(())
    }

    /// Rewrites the store, and returns the damaged files that remain.
    async fn rewrite(&self, order: &EraseOrder) -> Vec<String> {
        let rewriter = &self.parts.rewriter;
        let snapshot = self.snapshot(order).await;
        rewriter.start(order.rewrite_id(), &ranges_of(order, &snapshot));
        loop {
            let status = rewriter.status().expect("a rewrite has started");
            if let Some(files) = status.kept_files {
                return files;
            }
            let kib = |bytes: u64| usize::try_from(bytes >> 10).unwrap_or(usize::MAX);
            self.show_progress(kib(status.done_bytes), kib(status.total_bytes));
            self.activity.lock().obstacle = status.obstacle;
            sleep(super::PAUSE_MAX / 4).await;
        }
    }

    /// Waits while `obstacle` applies, or cannot be checked.
    pub(super) async fn until_not(
        &self,
        obstacle: &str,
        mut applies: impl FnMut() -> Result<bool, EngineError>,
    ) {
        let check = || match applies() {
            Ok(false) => Ok(()),
            Ok(true) => Err(obstacle.to_owned()),
            Err(error) => Err(error.to_string()),
        };
        self.until(check).await;
    }
}

/// Returns the keys of all rows but those of the tables that the order leaves out. That includes
/// all dropped tables, because any of them may have had the name of the erased one.
fn ranges_of(order: &EraseOrder, snapshot: &Snapshot) -> Vec<KeyRange> {
    let tables = snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
    let others: BTreeSet<_> =
        tables.filter(|table| !order.covers(table)).map(|table| table.id.0).collect();
    let mut ranges = Vec::new();
    let mut rest = KeyRange::all();
    for skipped in others.into_iter().map(TableEpoch::range_of_table) {
        ranges.push(rest.before(skipped.start()));
        rest = KeyRange::from(skipped.end().expect("no table has the last id").clone());
    }
    ranges.push(rest);
    ranges.retain(|range| !range.is_empty());
    ranges
}
