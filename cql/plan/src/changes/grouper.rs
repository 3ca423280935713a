//! Groups the changes of a request into one write per CQL partition.
//!
//! The changes of a partition keep their order. All LWW changes of one key become one operand.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use repair::cells::{Ranges, Row};
use ring::Token;
use schema::{PartitionPrefix, PartitionWrite, RowChange, RowKey, Table};
use types::Consistency;

use super::Item;
use crate::remove::Removal;

/// The first partition gets room for at most this many changes in advance.
const RESERVED_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct PartitionGrouper {
    /// The room that the next new partition gets.
    reserved: usize,
    /// The index in `partitions` by keyspace, token and partition key.
    places: BTreeMap<(String, Token, Vec<u8>), usize>,
    /// The result of the last lookup. Most changes follow one of the same partition.
    last: Option<(PartitionPrefix, usize)>,
    partitions: Vec<(Token, Vec<Grouped>)>,
    /// The index of each LWW key among the changes of its partition.
    operands: BTreeMap<Bytes, usize>,
}

#[derive(Debug)]
enum Grouped {
    Versioned(RowChange),
    /// The merged cells or range tombstones for one key of an LWW table.
    Operand {
        table: Arc<Table>,
        key: RowKey,
        row: Row,
        ranges: Ranges,
    },
}

impl PartitionGrouper {
    /// Creates a grouper for about `changes` changes, which usually all have one partition.
    pub(super) fn with_capacity(changes: usize) -> Self {
        Self { reserved: changes.min(RESERVED_MAX), ..Self::default() }
    }

    pub(super) fn add(&mut self, item: Item) {
        match item {
            Item::Versioned { table, key, write, reads_first } => {
                let at = self.place_of(&table, &key);
                let change = RowChange::versioned(table, key, write, reads_first);
                self.partitions[at].1.push(Grouped::Versioned(change));
            }
            Item::Cells { table, key, written, .. } => {
                self.add_operand(table, key, written.row, Ranges::default());
            }
            Item::Ranges { table, partition, removed } => {
                self.add_operand(table, partition.row(&[]), Row::default(), removed.ranges());
            }
            Item::Removal { table, rows } => self.add_removals(&table, rows.finish()),
        }
    }

    pub(super) fn add_removals(&mut self, table: &Arc<Table>, removals: Vec<Removal>) {
        for Removal { key, write } in removals {
            self.add(Item::Versioned { table: Arc::clone(table), key, write, reads_first: false });
        }
    }

    /// Returns one write per CQL partition. Those of a batch must never be divided.
    pub(super) fn finish(self, level: Consistency, is_batch: bool) -> Vec<PartitionWrite> {
        let write = |(token, changes): (Token, Vec<Grouped>)| {
            let is_divisible = !is_batch && changes.len() > PartitionWrite::PART_ROWS;
            let changes = changes.into_iter().map(Grouped::into_change).collect();
            PartitionWrite { token, changes, level, is_divisible }
        };
        self.partitions.into_iter().map(write).collect()
    }

    fn add_operand(&mut self, table: Arc<Table>, key: RowKey, row: Row, ranges: Ranges) {
        let at = self.place_of(&table, &key);
        let changes = &mut self.partitions[at].1;
        match self.operands.entry(key.as_bytes().clone()) {
            Entry::Vacant(entry) => {
                entry.insert(changes.len());
                changes.push(Grouped::Operand { table, key, row, ranges });
            }
            Entry::Occupied(entry) => {
                let Grouped::Operand { row: cells, ranges: tombstones, .. } =
                    &mut changes[*entry.get()]
                else {
                    unreachable!("only operands are indexed");
                };
                cells.merge(&row);
                tombstones.merge(&ranges);
            }
        }
    }

    /// Returns the index of the key's CQL partition, which is added if it is new.
    fn place_of(&mut self, table: &Table, key: &RowKey) -> usize {
        if let Some((prefix, at)) = &self.last
            && key.as_bytes().starts_with(prefix.as_bytes())
        {
            return *at;
        }
        let name = (table.keyspace.clone(), key.token(), key.partition_key());
        let at = *self.places.entry(name).or_insert_with(|| {
            let changes = Vec::with_capacity(std::mem::take(&mut self.reserved));
            self.partitions.push((key.token(), changes));
            self.partitions.len() - 1
        });
        self.last = Some((key.partition(), at));
        at
    }
}

impl Grouped {
    fn into_change(self) -> RowChange {
        match self {
            Self::Versioned(change) => change,
            Self::Operand { table, key, row, ranges } => {
                let operand = if ranges.is_empty() { row.encode() } else { ranges.encode() };
                RowChange::cells(table, key, operand.into())
            }
        }
    }
}
