//! Counts the local rows with siblings or hidden values, with a bounded amount of work.
//!
//! The tables take turns, so that a large table cannot use the budget of the small ones.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use repair::version::Siblings;
use ring::Partitions;
use schema::{KeyRange, Order, RowKey, Table, TableId};
use serde::{Deserialize, Serialize};

use crate::store::engine::{Engine, EngineError, Family};

/// The budget of one count, in units of one small row.
const WORK_MAX: usize = 20_000;
/// A row costs one more unit for this many bytes.
const BYTES_PER_UNIT: usize = 1_024;
/// The cost of starting a scan, or of estimating a table's size.
pub(super) const SEEK_WORK: usize = 5;
/// The most work in one turn of a table.
const TURN_WORK_MAX: usize = 1_000;

/// The rows with siblings of one table on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SiblingCounts {
    /// The number of such rows in each ring partition that has some.
    pub(super) rows: BTreeMap<u16, u64>,
    /// The largest number of siblings in one row.
    pub(super) most: usize,
    /// Whether some rows were not read.
    pub(super) is_partial: bool,
}

/// Counts the rows with siblings at `now_us` in each table's key range. Also returns the work done.
pub(super) fn count_siblings(
    engine: &dyn Engine,
    mut tables: VecDeque<(Arc<Table>, KeyRange)>,
    partitions: Partitions,
    now_us: i64,
) -> Result<(BTreeMap<TableId, SiblingCounts>, usize), EngineError> {
    let mut found: BTreeMap<TableId, SiblingCounts> = BTreeMap::new();
    // Every table gets its first turn, however many tables there are.
    let work_max = WORK_MAX + tables.len() * SEEK_WORK;
    let turn_work = (WORK_MAX / tables.len().max(1)).clamp(1, TURN_WORK_MAX);
    let mut work = 0;
    while let Some((table, range)) = tables.pop_front() {
        let counts = found.entry(table.id).or_default();
        if work >= work_max {
            counts.is_partial = true;
            continue;
        }
        work += SEEK_WORK;
        let turn_end = work + turn_work;
        engine.scan_once(Family::Rows, &range, Order::Forward, &mut |key, value| {
            counts.add(&table, key, value, partitions, now_us);
            work += 1 + value.len() / BYTES_PER_UNIT;
            if work < turn_end {
                return ControlFlow::Continue(());
            }
            tables.push_back((Arc::clone(&table), range.after(&Bytes::copy_from_slice(key))));
            ControlFlow::Break(())
        })?;
    }
    Ok((found, work))
}

impl SiblingCounts {
    /// Adds the counts of another node. Replicas store the same rows, so each ring partition counts
    /// once, with the highest count of its replicas.
    pub(super) fn merge(&mut self, other: &Self) {
        for (partition, rows) in &other.rows {
            let known = self.rows.entry(*partition).or_default();
            *known = (*known).max(*rows);
        }
        self.most = self.most.max(other.most);
        self.is_partial |= other.is_partial;
    }

    fn add(
        &mut self,
        table: &Table,
        key: &[u8],
        value: &[u8],
        partitions: Partitions,
        now_us: i64,
    ) {
        let row = Siblings::decode(&Bytes::copy_from_slice(value));
        let (Ok(row), Some(token)) = (row, RowKey::token_of(key)) else {
            self.is_partial = true;
            return;
        };
        let siblings = table.conflicts_in(&row, now_us).writes.len();
        if siblings > 1 {
            *self.rows.entry(partitions.partition_of(token).number()).or_default() += 1;
            self.most = self.most.max(siblings);
        }
    }
}

#[cfg(test)]
mod tests {
    use ring::Token;
    use schema::TableEpoch;

    use super::*;
    use crate::fixture::with_table;
    use crate::store::engine::{Batch, Durability};
    use crate::store::simulated::MemoryDisk;

    #[test]
    fn a_large_table_is_scanned_in_part_and_a_small_one_in_full() {
        let (engine, mut batch) = (MemoryDisk::new().open(), Batch::default());
        let mut tables = VecDeque::new();
        let metadata = with_table(1);
        let model = &metadata.schema.keyspaces["app"].tables["t"];
        for (table, rows) in [(1, 2 * WORK_MAX), (2, 3 * TURN_WORK_MAX)] {
            let epoch = TableEpoch { table, epoch: 0 };
            for row in (0..rows).map(usize::to_be_bytes) {
                let key = RowKey::new(epoch, Token::of_key(&row), &row, &[]);
                let value = Siblings::default().encode();
                batch.put(Family::Rows, key.as_bytes().clone(), value);
            }
            let table = Table { id: TableId(table), ..model.clone() };
            tables.push_back((Arc::new(table), epoch.range()));
        }
        engine.commit(&batch, Durability::Unsynced).unwrap();
        let partitions = Partitions::new(256).unwrap();
        let (found, work) = count_siblings(&engine, tables, partitions, 0).unwrap();
        assert!(found[&TableId(1)].is_partial && !found[&TableId(2)].is_partial, "{found:?}");
        assert!(work < WORK_MAX + 2 * TURN_WORK_MAX, "{work}");
    }

    #[test]
    fn a_row_counts_once_however_many_replicas_store_it() {
        let mut counts =
            SiblingCounts { rows: [(1, 4), (2, 1)].into(), most: 2, is_partial: false };
        counts.merge(&SiblingCounts { rows: [(1, 3), (7, 2)].into(), most: 5, is_partial: true });
        let rows = [(1, 4), (2, 1), (7, 2)].into();
        assert_eq!(counts, SiblingCounts { rows, most: 5, is_partial: true });
    }
}
