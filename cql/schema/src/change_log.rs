//! The metadata of the change stream: which tables are logged, and which stores' logs have ended.
//!
//! A write that was acknowledged at QUORUM is in as many logs as make a quorum. A consumer that has
//! missed parts of fewer logs has therefore missed no such write.
//!
//! Invariant: while any table is logged, every store that leaves the cluster is recorded.

use std::collections::{BTreeMap, BTreeSet};

use repair::changes::ChangePosition;
use ring::{HostId, StoreId, Strategy};
use serde::{Deserialize, Serialize};

use super::alter::Alteration;
use super::change::{ChangeError, MetadataChange};
use super::moves;
use super::tables::{Table, TableId};
use super::value::{ClusterMetadata, Member};

/// The name of the option in [`Table::options`].
pub const CDC: &str = "cdc";

/// The number of ended stores that the metadata lists.
const ENDED_MAX: usize = 64;

/// The number of logs that [`LostEntries`] lists one by one.
const LISTED_MAX: usize = 8;

/// The change logs of a cluster. It is empty while no table is logged.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ChangeLogs {
    tables: BTreeMap<TableId, ChangeLog>,
    /// Oldest first.
    ended: Vec<EndedStore>,
    /// The metadata epoch of the last store that was dropped from `ended`.
    forgotten_epoch: u64,
}

/// Names the log of a table, from when `cdc` is set until it is unset or the table is truncated.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct LogId {
    /// The table.
    pub table: TableId,
    /// The metadata epoch in which the log began.
    pub since: u64,
}

/// The log of one table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeLog {
    /// Its name.
    pub id: LogId,
    /// The table epoch whose rows it has.
    pub table_epoch: u32,
    /// Whether every member is known to write the log.
    pub is_confirmed: bool,
    /// The number of logs that have a write which is acknowledged now.
    pub copies: u16,
    /// The last metadata epoch in which `copies` changed, and its lowest value until then.
    earlier_copies: (u64, u16),
}

/// A store whose node has left, was removed or has taken a new store id.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct EndedStore {
    store: StoreId,
    epoch: u64,
    lost: LostEntries,
}

/// For each log of a store that has ended, the last number that was not handed over.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LostEntries {
    listed: BTreeMap<LogId, u64>,
    others: u64,
}

impl LostEntries {
    const ALL: Self = Self { listed: BTreeMap::new(), others: u64::MAX };

    /// Lists the highest of these numbers, and keeps an upper bound for the rest.
    pub fn new(numbers: impl IntoIterator<Item = (LogId, u64)>) -> Self {
        let mut numbers: Vec<_> = numbers.into_iter().filter(|(_, number)| *number > 0).collect();
        numbers.sort_by_key(|(_, number)| std::cmp::Reverse(*number));
        let others = numbers.get(LISTED_MAX).map_or(0, |(_, number)| *number);
        Self { listed: numbers.into_iter().take(LISTED_MAX).collect(), others }
    }

    fn until(&self, log: LogId) -> u64 {
        self.listed.get(&log).copied().unwrap_or(self.others)
    }
}

impl ChangeLog {
    /// The fewest logs that have a write which was acknowledged since a metadata epoch.
    pub fn fewest_copies_since(&self, epoch: u64) -> u16 {
        let (changed, lowest) = self.earlier_copies;
        if epoch < changed { lowest } else { self.copies }
    }
}

impl ChangeLogs {
    /// Whether no table is logged.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// The log of a table, if it has one.
    pub fn of(&self, table: TableId) -> Option<&ChangeLog> {
        self.tables.get(&table)
    }

    /// The log with this id, unless it has ended or has not begun.
    pub fn get(&self, id: LogId) -> Option<&ChangeLog> {
        self.of(id.table).filter(|log| log.id == id)
    }

    /// All logs, ordered by table id.
    pub fn iter(&self) -> impl Iterator<Item = &ChangeLog> {
        self.tables.values()
    }

    /// Whether all logs that had some write may have ended before the consumer read it.
    pub fn may_have_lost(&self, log: &ChangeLog, position: &ChangePosition) -> bool {
        let is_missed = |ended: &&EndedStore| {
            ended.epoch > position.epoch
                && position.cursor(ended.store).number() < ended.lost.until(log.id)
        };
        let missed = self.ended.iter().filter(is_missed).map(|it| &it.store);
        let missed: BTreeSet<_> = missed.chain(&position.guessed).collect();
        let copies = log.fewest_copies_since(position.epoch);
        position.epoch < self.forgotten_epoch || missed.len() >= usize::from(copies)
    }

    /// The stores that have ended after a metadata epoch, or `None` if some are no longer listed.
    pub fn ended_since(&self, epoch: u64) -> Option<BTreeSet<StoreId>> {
        let ended = self.ended.iter().filter(|ended| ended.epoch > epoch);
        (epoch >= self.forgotten_epoch).then(|| ended.map(|ended| ended.store).collect())
    }

    /// The metadata epoch of the last change that [`Self::may_have_lost`] depends on.
    pub fn last_change(&self) -> u64 {
        let of_copies = self.iter().map(|log| log.earlier_copies.0);
        of_copies.chain(self.ended.last().map(|ended| ended.epoch)).max().unwrap_or(0)
    }
}

impl ClusterMetadata {
    /// The members whose logs a consumer reads.
    pub fn logging_members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !self.is_lost(member.host))
    }

    /// Notes that a consumer has read the logs of all these members to their end. The stores that
    /// have ended so far no longer concern it.
    pub fn forget_ended_stores(&self, position: &mut ChangePosition) {
        position.epoch = position.epoch.max(self.epoch);
        position.guessed.clear();
        for EndedStore { store, .. } in &self.change_logs.ended {
            // The removal of a member can be cancelled.
            if !self.members.iter().any(|member| member.store == *store) {
                position.cursors.remove(store);
                position.places.remove(store);
            }
        }
    }

    fn logging_stores(&self) -> BTreeSet<StoreId> {
        self.logging_members().map(|member| member.store).collect()
    }

    /// The fewest logs that a write at QUORUM has, under any strategy that is still in use. Where a
    /// data center has several replicas, `LOCAL_QUORUM` counts too.
    fn copies_of(&self, keyspace: &str) -> u16 {
        let quorum = |strategy: &Strategy| match strategy {
            Strategy::Simple { replication_factor } => u16::from(*replication_factor) / 2 + 1,
            Strategy::NetworkTopology(factors) => {
                let factors = || factors.values().map(|factor| u16::from(*factor));
                let local = factors().filter(|factor| *factor > 1).min().unwrap_or(u16::MAX);
                factors().sum::<u16>().min(local) / 2 + 1
            }
        };
        let earlier = self.layouts.iter().filter_map(|layout| layout.strategies.get(keyspace));
        let goal = self.schema.keyspaces.get(keyspace).map(|it| &it.strategy);
        earlier.chain(goal).map(quorum).min().unwrap_or(1)
    }
}

impl Table {
    /// Whether the table has `cdc = true`. One that got the option from an earlier release has no
    /// log until it is set again.
    pub fn has_cdc_option(&self) -> bool {
        has_cdc(&self.options)
    }
}

impl MetadataChange {
    /// Returns the keyspace and the name of the table for which the change sets `cdc = true`.
    pub fn sets_cdc(&self) -> Option<(&str, &str)> {
        let (keyspace, name, options) = match self {
            Self::CreateTable { spec, .. } => (&spec.keyspace, &spec.name, &spec.options),
            Self::RestoreTable { table } => (&table.keyspace, &table.name, &table.options),
            Self::AlterTable { keyspace, name, alteration: Alteration::Options(new), .. } => {
                (keyspace, name, &new.others)
            }
            Self::OnBehalfOf { change, .. } => return change.sets_cdc(),
            _ => return None,
        };
        has_cdc(options).then_some((keyspace, name))
    }

    fn creates_table(&self) -> bool {
        match self {
            Self::OnBehalfOf { change, .. } => change.creates_table(),
            change => matches!(change, Self::CreateTable { .. } | Self::RestoreTable { .. }),
        }
    }
}

/// Makes a change that sets `cdc = true`, and begins the table's log unless it has one.
pub(super) fn start_with(
    next: &mut ClusterMetadata,
    change: &MetadataChange,
) -> Result<(), ChangeError> {
    let first_new = TableId(next.schema.next_table);
    change.change(next)?;
    let table = |(keyspace, name)| next.schema.keyspaces.get(keyspace)?.tables.get(name);
    let Some(table) = change.sets_cdc().and_then(table) else { return Ok(()) };
    // A node that knows a new table also knows its log.
    let is_confirmed = table.id >= first_new;
    if is_confirmed || !change.creates_table() {
        let log = begun(table, next.epoch + 1, next.copies_of(&table.keyspace));
        next.change_logs.tables.entry(table.id).or_insert(ChangeLog { is_confirmed, ..log });
    }
    Ok(())
}

/// Records that every member writes the log.
pub(super) fn confirm(next: &mut ClusterMetadata, id: LogId) {
    if let Some(log) = next.change_logs.tables.get_mut(&id.table).filter(|log| log.id == id) {
        log.is_confirmed = true;
    }
}

/// Removes a leaving member that has handed over the logs of `store`, except for `lost`.
///
/// A member that is still a replica may log more writes if its proposal times out and is chosen
/// later. Its logs therefore count as lost.
pub(super) fn left(next: &mut ClusterMetadata, host: HostId, store: StoreId, lost: &LostEntries) {
    let is_handed_over = next.is_free(host) && next.logging_stores().contains(&store);
    moves::left(next, host);
    if is_handed_over && next.member(host).is_none() {
        let epoch = next.epoch + 1;
        next.change_logs.ended.push(EndedStore { store, epoch, lost: lost.clone() });
    }
}

/// Brings the logs of `next` in line with its tables and members, after any change of `current`.
pub(super) fn follow(current: &ClusterMetadata, next: &mut ClusterMetadata) {
    let (epoch, mut logs) = (next.epoch + 1, std::mem::take(&mut next.change_logs));
    let before = std::mem::take(&mut logs.tables);
    let tables = next.schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
    for (table, log) in tables.filter_map(|table| Some((table, *before.get(&table.id)?))) {
        let copies = next.copies_of(&table.keyspace);
        let log = if !table.has_cdc_option() {
            continue;
        } else if log.table_epoch != table.epoch {
            begun(table, epoch, copies)
        } else if log.copies != copies {
            ChangeLog { copies, earlier_copies: (epoch, copies.min(log.earlier_copies.1)), ..log }
        } else {
            log
        };
        logs.tables.insert(table.id, log);
    }
    if logs.is_empty() {
        return;
    }
    for &store in current.logging_stores().difference(&next.logging_stores()) {
        if !logs.ended.iter().any(|ended| (ended.store, ended.epoch) == (store, epoch)) {
            logs.ended.push(EndedStore { store, epoch, lost: LostEntries::ALL });
        }
    }
    let forgotten = logs.ended.drain(..logs.ended.len().saturating_sub(ENDED_MAX)).next_back();
    logs.forgotten_epoch = forgotten.map_or(logs.forgotten_epoch, |ended| ended.epoch);
    next.change_logs = logs;
}

fn has_cdc(options: &BTreeMap<String, String>) -> bool {
    options.get(CDC).is_some_and(|value| value == "true")
}

fn begun(table: &Table, since: u64, copies: u16) -> ChangeLog {
    let (id, table_epoch) = (LogId { table: table.id, since }, table.epoch);
    ChangeLog { id, table_epoch, is_confirmed: true, copies, earlier_copies: (since, copies) }
}

#[cfg(test)]
mod tests;
