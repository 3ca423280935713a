//! Records how far a store has gone back, and whether its rows may therefore predate a purge.
//!
//! `membership/old_copy` writes the record, and has the rule.
//!
//! ```text
//! local: "old-copy/1" -> store id, its tables, the lost time, the verdict    (postcard)
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use ring::StoreId;
use schema::TableEpoch;
use serde::{Deserialize, Serialize};

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Batch, Engine, EngineError, Family};

const KEY: &str = "old-copy/1";

/// A rollback that exceeds the limit of some table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldCopy {
    /// The store id under which `tables` were listed.
    pub store: StoreId,
    /// The table ids and table epochs that had rows before the recovery added any.
    pub tables: Vec<(u32, u32)>,
    /// The longest loss that a peer has reported.
    pub lost: LostTime,
    /// The tables that are too old, with their names. `None` until they are checked.
    pub refused: Option<BTreeMap<(u32, u32), String>>,
}

/// The part of a store's history that a copy lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostTime {
    /// When the copy was made, by the wall clock.
    pub copied_us: i64,
    /// How much later the store was last seen.
    pub gap: Duration,
    /// The witness's metadata epoch. Older metadata may lack the waits of the lost time.
    pub epoch: u64,
}

/// Whether the store must neither send nor delete rows, because they may predate a purge.
pub fn is_in_doubt(engine: &dyn Engine) -> bool {
    let is_accepted = |copy: OldCopy| copy.refused.is_some_and(|tables| tables.is_empty());
    !OldCopy::load(engine).is_ok_and(|copy| copy.is_none_or(is_accepted))
}

impl OldCopy {
    /// Reads the record.
    pub fn load(engine: &dyn Engine) -> Result<Option<Self>, EngineError> {
        super::read(engine, KEY)
    }

    /// Returns the names of the refused tables, if there are any.
    pub fn refused_names(&self) -> Option<String> {
        let names: Vec<_> = self.refused.as_ref()?.values().map(String::as_str).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Deletes the rows of the refused tables in `batch`. The new `store` checks the others again.
    pub(in crate::store) fn drop_refused(mut self, store: StoreId, batch: &mut Batch) {
        let refused = self.refused.take().unwrap_or_default();
        for &(table, epoch) in refused.keys() {
            for family in [Family::Derived, Family::Rows] {
                batch.remove_range(family, TableEpoch { table, epoch }.range());
            }
        }
        self.tables.retain(|table| !refused.contains_key(table));
        batch.put(Family::Local, KEY, super::encode(&Self { store, ..self }));
    }

    pub(in crate::store) fn forget(batch: &mut Batch) {
        batch.delete(Family::Local, KEY);
    }
}

impl Mutation for OldCopy {
    type Answer = ();

    fn size(&self) -> usize {
        size_of_val(self.tables.as_slice())
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        txn.put(Family::Local, KEY, super::encode(&self));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_format_is_stable() {
        let lost = LostTime { copied_us: 2, gap: Duration::from_secs(5), epoch: 6 };
        let refused = Some([((2, 3), "t".to_owned())].into());
        let copy = OldCopy { store: StoreId(9), tables: vec![(2, 3)], lost, refused };
        assert_eq!(super::super::encode(&copy), [9, 1, 2, 3, 4, 5, 0, 6, 1, 1, 2, 3, 1, b't']);
    }
}
