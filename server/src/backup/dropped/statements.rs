//! Groups the records of all members by statement, and finds the members that are missing.
//!
//! A node that has missed metadata epochs has one record for several statements. A table epoch
//! therefore belongs to the highest number under which any node has recorded it. That record has
//! the newest definitions.

use std::collections::{BTreeMap, BTreeSet};

use api::{DroppedStatement, DroppedStatements, DroppedTable, MissingNode};
use futures::future::try_join_all;
use ring::register::RegisterValue as _;
use ring::{HostId, StoreId};
use schema::{ClusterMetadata, Member, Snapshot, TableEpoch};

use super::reports::{RecordList, RecordMetadata};
use super::{DroppedError, DroppedTables};
use crate::faults::plant;
use crate::reports::{Gathered, MissingMember, MissingReason};
use crate::store::records::dropped::{DroppedRecord, EndedTable, retain_tables};

/// What the members keep of one table epoch.
#[derive(Debug, Default)]
struct Copies {
    /// The highest number of its records.
    number: u64,
    stores: BTreeMap<HostId, StoreId>,
    bytes: u64,
}

/// A statement, as the record of one member describes it.
#[derive(Debug)]
struct Statement<'a> {
    source: &'a Member,
    record: &'a DroppedRecord,
    tables: Vec<&'a EndedTable>,
}

type CopiesByTable = BTreeMap<TableEpoch, Copies>;

impl DroppedTables {
    /// Lists the statements that can be undone.
    ///
    /// # Errors
    /// A temporary [`DroppedError`].
    pub async fn list(&self) -> Result<DroppedStatements, DroppedError> {
        let gathered = self.gather_records().await?;
        let snapshot = self.snapshot()?;
        let copies = copies_of(&gathered.reports);
        let statements = statements_of(&gathered.reports, &copies);
        let described = statements.iter().map(async |statement| {
            let metadata = self.fetch_metadata(statement).await?;
            let describe = |table: &&EndedTable| {
                self.describe(table, &copies[&table.table_epoch()], &metadata, &gathered, &snapshot)
            };
            let mut tables: Vec<_> = statement.tables.iter().map(describe).collect();
            tables.sort_by_key(|table| table.table);
            let DroppedRecord { number, dropped_us, .. } = *statement.record;
            Ok::<_, DroppedError>(DroppedStatement { number, dropped_us, tables })
        });
        let statements = try_join_all(described).await?;
        let missing = gathered.missing.iter().map(MissingNode::from).collect();
        Ok(DroppedStatements { statements, missing })
    }

    /// Returns the metadata from before a statement, with only its tables and their grants.
    ///
    /// # Errors
    /// [`DroppedError`].
    pub async fn metadata(&self, number: u64) -> Result<ClusterMetadata, DroppedError> {
        let gathered = self.gather_records().await?;
        let statements = statements_of(&gathered.reports, &copies_of(&gathered.reports));
        let statement = statements.iter().find(|statement| statement.record.number == number);
        let statement = statement.ok_or(DroppedError::Unknown { number })?;
        let mut metadata = self.fetch_metadata(statement).await?;
        let kept = statement.tables.iter().map(|table| table.table_epoch()).collect();
        retain_tables(&mut metadata, &kept);
        Ok(metadata)
    }

    async fn gather_records(&self) -> Result<Gathered<RecordList>, DroppedError> {
        let generation = self.snapshot()?.value.version().generation;
        Ok(self.reports.gather(&generation).await)
    }

    async fn fetch_metadata(
        &self,
        statement: &Statement<'_>,
    ) -> Result<ClusterMetadata, DroppedError> {
        let Statement { source, record, .. } = statement;
        let report = self.reports.request::<RecordMetadata>(source, &record.number).await;
        let encoded = report.map_err(DroppedError::Unavailable)?.0;
        encoded.and_then(|encoded| ClusterMetadata::decode(&encoded).ok()).ok_or_else(|| {
            let reason = MissingReason::Failed("it has just given some up: try again".to_owned());
            let member = MissingMember { host: source.host, address: source.internode, reason };
            DroppedError::Unavailable(member)
        })
    }

    /// Any member may have been a stand-in, so all count. A lost one had no rows to keep.
    fn describe(
        &self,
        table: &EndedTable,
        copies: &Copies,
        metadata: &ClusterMetadata,
        gathered: &Gathered<RecordList>,
        now: &Snapshot,
    ) -> DroppedTable {
        let is_missing = |member: &&Member| {
            !copies.stores.contains_key(&member.host) && !metadata.is_lost(member.host)
        };
        let mut missing: Vec<_> = metadata.members.iter().filter(is_missing).collect();
        plant!(self.faults, MissingNotCounted, missing.clear());
        let stores: BTreeSet<_> = copies.stores.values().map(StoreId::to_string).collect();
        DroppedTable {
            keyspace: table.keyspace.clone(),
            name: table.name.clone(),
            table: table.id,
            epoch: table.epoch,
            is_truncated: table.is_truncated,
            has_ended_again: has_ended_again(table, now),
            has_rows: copies.bytes > 0,
            bytes: copies.bytes,
            stores: stores.into_iter().collect(),
            missing: missing.into_iter().map(|member| explain(member, gathered)).collect(),
        }
    }
}

/// Whether the current metadata shows a later TRUNCATE or DROP of a table with this name.
fn has_ended_again(ended: &EndedTable, now: &Snapshot) -> bool {
    match now.table(&ended.keyspace, &ended.name) {
        Some(table) if table.id.0 == ended.id => table.epoch > ended.epoch + 1,
        Some(table) => ended.is_truncated || table.epoch > 0,
        None => ended.is_truncated,
    }
}

/// Says why a member is missing.
fn explain(member: &Member, gathered: &Gathered<RecordList>) -> MissingNode {
    if let Some(silent) = gathered.missing.iter().find(|silent| silent.host == member.host) {
        return silent.into();
    }
    let has_reported = gathered.reports.iter().any(|(other, _)| other.host == member.host);
    let reason = if has_reported { "it has not kept them" } else { "it has left the cluster" };
    MissingNode {
        host_id: member.host.to_string(),
        address: member.internode.to_string(),
        reason: reason.to_owned(),
    }
}

fn copies_of(reports: &[(Member, RecordList)]) -> CopiesByTable {
    let mut by_table = CopiesByTable::new();
    for (member, list) in reports {
        for (record, sizes) in &list.records {
            for (table, bytes) in record.tables.iter().zip(sizes) {
                let copies = by_table.entry(table.table_epoch()).or_default();
                copies.number = copies.number.max(record.number);
                copies.stores.insert(member.host, list.store);
                copies.bytes = copies.bytes.saturating_add(*bytes);
            }
        }
    }
    by_table
}

/// Returns the statements, oldest first. Those without rows are left out if a later one has their
/// tables, because only the members without rows may have kept their records.
fn statements_of<'a>(
    reports: &'a [(Member, RecordList)],
    copies: &CopiesByTable,
) -> Vec<Statement<'a>> {
    let mut candidates = Vec::new();
    for (source, list) in reports {
        for (record, _) in &list.records {
            let is_own = |table: &&EndedTable| copies[&table.table_epoch()].number == record.number;
            let tables: Vec<_> = record.tables.iter().filter(is_own).collect();
            candidates.extend((!tables.is_empty()).then_some(Statement { source, record, tables }));
        }
    }
    // The record that has skipped the fewest metadata epochs has the most exact members.
    candidates.sort_by_key(|Statement { record, tables, .. }| {
        (record.number, usize::MAX - tables.len(), record.learned_epoch, record.dropped_us)
    });
    candidates.dedup_by_key(|statement| statement.record.number);
    let mut later = BTreeSet::new();
    candidates.reverse();
    candidates.retain(|statement| {
        let names: BTreeSet<_> = statement.tables.iter().map(|table| table.full_name()).collect();
        let has_rows = statement.tables.iter().any(|table| copies[&table.table_epoch()].bytes > 0);
        later.insert(names) || has_rows
    });
    candidates.reverse();
    candidates
}

#[cfg(test)]
mod tests {
    use schema::testing::member;

    use super::*;

    /// A record of tables with their ids, table epochs and sizes.
    fn record(number: u64, learned: u64, ended: &[(u32, u32, u64)]) -> (DroppedRecord, Vec<u64>) {
        let table = |&(id, epoch, _): &(u32, u32, u64)| EndedTable {
            id,
            epoch,
            keyspace: "app".to_owned(),
            name: id.to_string(),
            is_truncated: true,
        };
        let tables = ended.iter().map(table).collect();
        let record = DroppedRecord { number, learned_epoch: learned, dropped_us: 0, tables };
        (record, ended.iter().map(|table| table.2).collect())
    }

    /// Returns the number, the learned epoch and the table ids of each statement.
    fn listed(nodes: Vec<Vec<(DroppedRecord, Vec<u64>)>>) -> Vec<(u64, u64, Vec<u32>)> {
        let report = |(node, records)| (member(node), RecordList { store: StoreId(1), records });
        let reports: Vec<_> = (1..).zip(nodes).map(report).collect();
        let statements = statements_of(&reports, &copies_of(&reports));
        let shown = |Statement { record, tables, .. }: &Statement<'_>| {
            (record.number, record.learned_epoch, tables.iter().map(|table| table.id).collect())
        };
        statements.iter().map(shown).collect()
    }

    #[test]
    fn the_record_of_a_node_that_was_behind_joins_no_statements() {
        let behind = || vec![record(10, 15, &[(1, 0, 5), (2, 0, 5)])];
        let current = vec![record(10, 10, &[(1, 0, 5)]), record(12, 12, &[(2, 0, 5)])];
        assert_eq!(listed(vec![behind(), current]), [(10, 10, vec![1]), (12, 12, vec![2])]);
        assert_eq!(listed(vec![behind()]), [(10, 15, vec![1, 2])]);
    }

    #[test]
    fn only_the_last_statement_on_a_table_is_listed_without_rows() {
        let records = [(7, 0, 5), (8, 1, 0), (9, 2, 0)];
        let records = records.map(|(number, epoch, bytes)| record(number, 0, &[(1, epoch, bytes)]));
        assert_eq!(listed(vec![records.into()]), [(7, 0, vec![1]), (9, 0, vec![1])]);
    }
}
