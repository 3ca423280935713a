//! The stored and transmitted state of an erasure.
//!
//! ```text
//! local: "erase/1" -> EraseRecord    (postcard)
//! ```
//!
//! The record has no key of a row, because that could be an erased value.

use std::collections::BTreeSet;

use api::Erasure;
use schema::{Snapshot, Table};
use serde::{Deserialize, Serialize};

use crate::peer::{decode, encode};
use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, Family};

/// What all members are to erase. A higher order replaces a lower one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EraseOrder {
    /// Counts the erasures of the cluster.
    pub(super) number: u64,
    /// Tells apart two erasures that begin at once.
    pub(super) id: u64,
    /// How often the erasure has started over.
    pub(super) attempt: u32,
    /// The metadata epoch that a node needs before it works.
    pub(super) epoch: u64,
    /// The result of [`placement_of`] for which the steps count.
    pub(super) placement: u128,
    /// The keyspace and the name of the only table that is erased.
    pub(super) table: Option<(String, String)>,
    /// The values that have expired at this time are erased.
    pub(super) begun_us: i64,
}

/// The steps of an erasure, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// Gives every deletion to all replicas.
    Repair,
    /// Removes the values that are still in their rows.
    Rows,
    /// Waits for the copies of rows that were made before the last step.
    RepairAgain,
    /// Removes the values that are outside the rows of current tables.
    Logs,
    /// Rewrites the files.
    Rewrite,
    /// All members have finished all steps.
    Done,
}

/// One node's progress. Committing it stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseRecord {
    pub(super) order: EraseOrder,
    /// The step that the node has reached.
    pub step: Step,
    /// Whether it has finished that step, and waits for the other members.
    pub(super) is_finished: bool,
    pub(super) position: RowPosition,
    /// Describes what the node could not remove.
    pub leftovers: BTreeSet<String>,
}

/// Where [`Step::Rows`] continues.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RowPosition {
    pub(super) table: u32,
    pub(super) partition: u32,
    /// The rows in the table's earlier ring partitions that keep dead values.
    pub(super) kept_rows: u64,
    /// Whether those ring partitions have unreadable rows.
    pub(super) has_unreadable: bool,
}

impl EraseOrder {
    /// Whether both are attempts of one erasure.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        (self.number, self.id) == (other.number, other.id)
    }

    pub(super) fn covers(&self, table: &Table) -> bool {
        let is_named = |(keyspace, name): &(String, String)| {
            *keyspace == table.keyspace && *name == table.name
        };
        self.table.as_ref().is_none_or(is_named)
    }

    /// Returns the tables that are erased, by id.
    pub(super) fn tables<'a>(&self, snapshot: &'a Snapshot) -> Vec<&'a Table> {
        let all = snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
        let mut tables: Vec<&Table> = all.map(AsRef::as_ref).collect();
        tables.retain(|table| self.covers(table));
        tables.sort_by_key(|table| table.id);
        tables
    }

    /// The id of this attempt's rewrite.
    pub(super) fn rewrite_id(&self) -> u128 {
        hash_of(self)
    }

    pub(super) fn describe(&self) -> Erasure {
        Erasure {
            id: format!("{:016x}", self.id),
            number: self.number,
            table: self.table.clone(),
            begun_us: self.begun_us,
        }
    }
}

impl Step {
    pub(super) fn next(self) -> Self {
        match self {
            Self::Repair => Self::Rows,
            Self::Rows => Self::RepairAgain,
            Self::RepairAgain => Self::Logs,
            Self::Logs => Self::Rewrite,
            Self::Rewrite | Self::Done => Self::Done,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Repair => "1/5 repair",
            Self::Rows => "2/5 rows",
            Self::RepairAgain => "3/5 repair again",
            Self::Logs => "4/5 indexes and logs",
            Self::Rewrite => "5/5 rewrite",
            Self::Done => "done",
        }
    }
}

impl EraseRecord {
    /// The key of the record in [`Family::Local`].
    pub const KEY: &'static [u8] = b"erase/1";

    /// Decodes a stored record.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        decode(bytes).ok()
    }

    /// The number of the erasure.
    pub fn number(&self) -> u64 {
        self.order.number
    }

    pub(super) fn new(order: EraseOrder) -> Self {
        let position = RowPosition::default();
        Self { order, step: Step::Repair, is_finished: false, position, leftovers: BTreeSet::new() }
    }

    pub(super) fn load(engine: &dyn Engine) -> Option<Self> {
        Self::decode(&engine.get(Family::Local, Self::KEY).ok()??)
    }

    pub(super) fn has_finished(&self, step: Step) -> bool {
        (self.step, self.is_finished) >= (step, true)
    }
}

impl Mutation for EraseRecord {
    type Answer = ();

    fn size(&self) -> usize {
        size_of::<Self>() + self.leftovers.iter().map(String::len).sum::<usize>()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        txn.put(Family::Local, Self::KEY, encode(&self));
    }
}

/// Returns a hash that changes with the members' stores, and with the replicas of any ring
/// partition.
pub(super) fn placement_of(snapshot: &Snapshot) -> u128 {
    let stores: Vec<_> = snapshot.value.members.iter().map(|member| member.store).collect();
    let moved = snapshot.value.partition_states.iter().map(|state| state.since).max();
    hash_of(&(stores, moved))
}

fn hash_of(value: &impl Serialize) -> u128 {
    let hash = blake3::hash(&encode(value));
    u128::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_keeps_its_encoding() {
        let table = Some(("k".to_owned(), "t".to_owned()));
        let order =
            EraseOrder { number: 1, id: 2, attempt: 3, epoch: 4, placement: 5, table, begun_us: 3 };
        let record = EraseRecord {
            order,
            step: Step::Logs,
            is_finished: true,
            position: RowPosition { table: 7, partition: 8, kept_rows: 9, has_unreadable: false },
            leftovers: ["l".to_owned()].into(),
        };
        let bytes = b"\x01\x02\x03\x04\x05\x01\x01k\x01t\x06\x03\x01\x07\x08\x09\0\x01\x01l";
        assert_eq!(encode(&record), bytes[..]);
        assert_eq!(EraseRecord::decode(bytes), Some(record));
    }
}
