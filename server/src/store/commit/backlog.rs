//! The mutation that stores the [expected garbage](crate::store::backlog).

use super::{Mutation, WriteTxn};
use crate::store::backlog::{CountedTables, TablePartition};

/// The approximate size of the record of a place or a table.
const RECORD_BYTES: usize = 256;

/// Stores the current counts of some places. No other lane adds garbage meanwhile.
#[derive(Debug)]
pub struct SaveBacklog {
    /// The places.
    pub places: Vec<TablePartition>,
    /// The tables, if they have changed and all scans that the change requires are stored.
    pub tables: Option<CountedTables>,
}

impl Mutation for SaveBacklog {
    type Answer = ();

    fn size(&self) -> usize {
        RECORD_BYTES
            * (self.places.len() + self.tables.as_ref().map_or(0, |counted| counted.tables.len()))
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        txn.shared.backlog.save(&self.places, txn.batch);
        if let Some(tables) = self.tables {
            tables.save(txn.batch);
        }
    }
}
