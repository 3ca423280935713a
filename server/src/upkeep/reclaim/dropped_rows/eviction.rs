//! Chooses the records of dropped rows that a node gives up before they expire.
//!
//! A record without rows takes no space, and without it the node would count as missing in a
//! restore. Only the limit on the number of records therefore ends it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of records.
const RECORDS_MAX: usize = 100;

/// A record with its size.
#[derive(Debug, Clone)]
pub(super) struct MeasuredRecord {
    pub(super) number: u64,
    /// The qualified names of its tables.
    pub(super) names: BTreeSet<String>,
    pub(super) bytes: u64,
}

/// Returns the numbers of the records to delete. `records` are ordered by age, oldest first.
///
/// If the disk `is_short` of space, the largest record is among them. It is only one, because the
/// next call knows how much that has freed.
pub(super) fn evicted(records: &[MeasuredRecord], is_short: bool) -> BTreeSet<u64> {
    let mut evicted = repeated(records);
    let mut kept: Vec<_> = records.iter().filter(|kept| !evicted.contains(&kept.number)).collect();
    while kept.len() > RECORDS_MAX {
        let older = 0..kept.len() / 2;
        let smallest = older.min_by_key(|at| kept[*at].bytes).unwrap_or(0);
        evicted.insert(kept.remove(smallest).number);
    }
    if is_short {
        evicted
            .extend(largest(&kept).filter(|record| record.bytes > 0).map(|record| record.number));
    }
    evicted
}

/// Of the records with the same tables, the newest stays, and the largest of the others. A job that
/// truncates regularly then keeps two copies, and a second TRUNCATE does not end the first one's.
fn repeated(records: &[MeasuredRecord]) -> BTreeSet<u64> {
    let mut by_names: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for record in records.iter().filter(|record| record.bytes > 0) {
        by_names.entry(&record.names).or_default().push(record);
    }
    let mut evicted = BTreeSet::new();
    for mut older in by_names.into_values() {
        older.pop();
        let spared = largest(&older).map(|record| record.number);
        let numbers = older.iter().map(|record| record.number);
        evicted.extend(numbers.filter(|number| Some(*number) != spared));
    }
    evicted
}

/// Returns the oldest of the largest records.
fn largest<'a>(records: &[&'a MeasuredRecord]) -> Option<&'a MeasuredRecord> {
    records.iter().copied().min_by_key(|record| Reverse(record.bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers the tables and sizes from 0, and returns the evicted numbers.
    fn evict(records: &[(u64, u64)], is_short: bool) -> Vec<u64> {
        let measured = (0..).zip(records).map(|(number, &(table, bytes))| MeasuredRecord {
            number,
            names: BTreeSet::from([table.to_string()]),
            bytes,
        });
        evicted(&measured.collect::<Vec<_>>(), is_short).into_iter().collect()
    }

    #[test]
    fn a_table_keeps_its_newest_rows_and_the_largest_older_ones() {
        assert_eq!(evict(&[(1, 5), (1, 9)], false), [0; 0]);
        assert_eq!(evict(&[(1, 5), (1, 9), (2, 1), (1, 3), (1, 2)], false), [0, 3]);
        assert_eq!(evict(&[(1, 9), (1, 5), (1, 0), (1, 0)], false), [0; 0]);
    }

    #[test]
    fn a_short_disk_evicts_the_largest_record_but_no_empty_one() {
        assert_eq!(evict(&[(1, 5), (2, 9), (3, 0)], true), [1]);
        assert_eq!(evict(&[(3, 0)], true), [0; 0]);
    }

    #[test]
    fn above_the_limit_the_smallest_of_the_older_half_goes() {
        let mut records: Vec<_> = (0..102).map(|table| (table, 5)).collect();
        records[7].1 = 4;
        records[90].1 = 0;
        assert_eq!(evict(&records, false), [0, 7]);
    }
}
