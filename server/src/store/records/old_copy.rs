//! Records how far a store has gone back, and whether its rows may therefore predate a purge.
//!
//! `membership/old_copy` writes the record, and has the rule.
//!
//! ```text
//! local: "old-copy/1" -> store id, its tables, the lost time, the verdict    (postcard)
//!        "old-rows/1" -> the tables that may be dropped, or those that were kept
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ring::StoreId;
use serde::{Deserialize, Serialize};

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Batch, Engine, EngineError, Family};

const KEY: &str = "old-copy/1";
const OLD_ROWS: &str = "old-rows/1";

/// How long the status warns of old rows that were kept.
const WARNED_FOR: Duration = Duration::from_hours(24);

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

/// How far `starling rolled-back --drop-old-rows` has got.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DropProgress {
    /// The rows of these table ids and table epochs may be dropped. The store accepts no rows.
    Allowed(BTreeSet<(u32, u32)>),
    /// Some rows were kept, because too many other replicas had gone back too.
    Kept {
        /// The names of their tables.
        tables: String,
        /// When, by the wall clock.
        at_us: i64,
    },
}

/// Ends the refusal once the old rows are dropped, and lets the store accept rows again.
#[derive(Debug)]
pub struct EndRefusal {
    /// The record with the refusal.
    pub copy: OldCopy,
    /// A [`DropProgress::Kept`], if the operator must be warned.
    pub kept: Option<DropProgress>,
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

    /// Whether the operator has allowed dropping the rows of all refused tables.
    pub fn may_drop(&self, engine: &dyn Engine) -> Result<bool, EngineError> {
        let Some(DropProgress::Allowed(allowed)) = DropProgress::load(engine)? else {
            return Ok(false);
        };
        Ok(self.refused.iter().flat_map(BTreeMap::keys).all(|table| allowed.contains(table)))
    }

    /// Allows dropping the rows of the refused tables.
    pub(in crate::store) fn allow_drop(&self, batch: &mut Batch) {
        let tables = self.refused.iter().flat_map(BTreeMap::keys).copied().collect();
        batch.put(Family::Local, OLD_ROWS, super::encode(&DropProgress::Allowed(tables)));
    }

    pub(in crate::store) fn forget(batch: &mut Batch) {
        batch.delete(Family::Local, KEY);
        batch.delete(Family::Local, OLD_ROWS);
    }
}

impl DropProgress {
    /// Reads the record.
    pub fn load(engine: &dyn Engine) -> Result<Option<Self>, EngineError> {
        super::read(engine, OLD_ROWS)
    }

    /// Returns the warning about rows that were recently kept.
    pub fn warning(&self, now_us: i64) -> Option<String> {
        let Self::Kept { tables, at_us } = self else { return None };
        (Duration::from_micros(now_us.abs_diff(*at_us)) < WARNED_FOR).then(|| {
            format!(
                "deleted rows may return in {tables}: this node kept its old rows, because too \
                 many of their replicas had gone back too or were lost"
            )
        })
    }
}

impl Mutation for EndRefusal {
    type Answer = ();

    fn size(&self) -> usize {
        self.copy.size()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        let Self { mut copy, kept } = self;
        // Witnesses present their places again. The record then judges only the other tables.
        let refused = copy.refused.replace(BTreeMap::new()).unwrap_or_default();
        copy.tables.retain(|table| !refused.contains_key(table));
        OldCopy { store: txn.store(), ..copy }.run(txn);
        match kept {
            Some(kept) => txn.put(Family::Local, OLD_ROWS, super::encode(&kept)),
            None => txn.delete(Family::Local, OLD_ROWS),
        }
        txn.set_open(true);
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
        assert_eq!(super::super::encode(&DropProgress::Allowed([(2, 3)].into())), [0, 1, 2, 3]);
        let kept = DropProgress::Kept { tables: "t".to_owned(), at_us: 2 };
        assert_eq!(super::super::encode(&kept), [1, 1, b't', 4]);
    }
}
