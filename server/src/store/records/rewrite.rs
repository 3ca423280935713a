//! The progress of the latest [rewrite](crate::upkeep::rewrite) of the store.
//!
//! ```text
//! local: "rewrite/1" -> its id, the key ranges that are left, and its result (postcard)
//! ```

use bytes::Bytes;
use schema::KeyRange;
use serde::{Deserialize, Serialize};

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};

const KEY: &str = "rewrite/1";

/// The progress of a rewrite. Committing it stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewriteRecord {
    /// The number that its caller has chosen.
    pub id: u128,
    /// The size of its ranges at its start.
    pub total_bytes: u64,
    /// The ranges that are left, in the order of their turns.
    pub ranges: Vec<FamilyRange>,
    /// Once it has ended: the damaged files that it had to keep.
    pub kept_files: Option<Vec<String>>,
}

/// A range of keys in a column family.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FamilyRange {
    family: usize,
    start: Bytes,
    end: Option<Bytes>,
}

impl RewriteRecord {
    /// Reads the record, if the store has one.
    pub fn read(engine: &dyn Engine) -> Result<Option<Self>, EngineError> {
        super::read(engine, KEY)
    }
}

impl FamilyRange {
    /// The keys of `range` in `family`.
    pub fn new(family: Family, range: &KeyRange) -> Self {
        Self { family: family.index(), start: range.start().clone(), end: range.end().cloned() }
    }

    /// Returns the family and the keys, unless this release lacks the family.
    pub fn get(&self) -> Option<(Family, KeyRange)> {
        let family = *Family::ALL.get(self.family)?;
        Some((family, KeyRange::new(self.start.clone(), self.end.clone())))
    }
}

impl Mutation for RewriteRecord {
    type Answer = ();

    fn size(&self) -> usize {
        size_of::<Self>() + self.ranges.iter().map(|range| range.start.len()).sum::<usize>()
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
    fn the_format_is_stable() {
        let ranges = vec![FamilyRange::new(Family::Hints, &KeyRange::between("a", "b"))];
        let kept_files = Some(vec!["c".to_owned()]);
        let record = RewriteRecord { id: 7, total_bytes: 9, ranges, kept_files };
        let bytes = [7, 9, 1, 2, 1, b'a', 1, 1, b'b', 1, 1, 1, b'c'];
        assert_eq!(super::super::encode(&record), bytes);
    }
}
