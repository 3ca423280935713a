//! The plan of a transaction: a batch with conditions that spans several CQL partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use schema::Table;
use types::CqlType;

use super::conditional::ConditionalPlan;
use super::rows::LocalRows;

/// The maximum number of CQL partitions in a transaction.
pub const TRANSACTION_PARTITIONS_MAX: usize = 32;

/// The maximum size of the keys and rows that a transaction writes.
pub const TRANSACTION_BYTES_MAX: usize = 1 << 20;

/// A batch with conditions on several CQL partitions of one keyspace.
#[derive(Debug, Clone)]
pub struct TransactionPlan {
    /// In key order.
    partitions: Vec<Arc<ConditionalPlan>>,
    first: Arc<ConditionalPlan>,
}

impl TransactionPlan {
    /// Takes the plans of at least one partition, beginning with that of the first statement.
    pub(super) fn new(partitions: Vec<ConditionalPlan>) -> Self {
        let mut partitions: Vec<_> = partitions.into_iter().map(Arc::new).collect();
        let first = Arc::clone(&partitions[0]);
        partitions.sort_by(|one, other| one.partition().cmp(other.partition()));
        Self { partitions, first }
    }

    /// What the batch does in each CQL partition, in key order.
    pub fn partitions(&self) -> &[Arc<ConditionalPlan>] {
        &self.partitions
    }

    /// The partition of the first statement, by which drivers route the batch.
    pub fn first(&self) -> &ConditionalPlan {
        &self.first
    }

    /// Returns the client's result. `failed` has the positions of the statements whose conditions
    /// were false, counted from 0. If there are none, the transaction was applied.
    pub fn answer(&self, failed: &BTreeSet<u16>) -> LocalRows {
        let applied = Bytes::from_static(if failed.is_empty() { &[1] } else { &[0] });
        let mut list = Vec::new();
        list.put_u32(u32::try_from(failed.len()).unwrap_or(u32::MAX));
        for position in failed {
            list.put_u32(4);
            list.put_u32((*position).into());
        }
        let Table { keyspace, name: table, .. } = &**self.first.table();
        let positions = CqlType::List(CqlType::Int.into());
        let specs = [("[applied]", &CqlType::Boolean), ("[failed]", &positions)];
        let specs = specs.map(|(name, ty)| wire::ColumnSpec { keyspace, table, name, ty });
        let rows = vec![vec![Some(applied), Some(list.into())]];
        LocalRows { columns: wire::Columns::new(&specs), rows, paging_state: None }
    }

    /// Estimates the memory of the values, keys and changes.
    pub(super) fn bytes(&self) -> usize {
        let bound = self.partitions.iter().map(|plan| plan.bound_bytes).max().unwrap_or(0);
        bound + self.partitions.iter().map(|plan| plan.changes.bytes()).sum::<usize>()
    }
}
