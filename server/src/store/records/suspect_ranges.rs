//! Records the key ranges whose rows may have been deleted and purged on the other replicas.
//!
//! Versions beneath an unreadable block are older than the block's content, and a rolled-back
//! directory holds old rows too. If such a row was deleted and its tombstone purged, no trace of
//! the deletion remains. So a salvage records the ranges where it read beneath damage, and a
//! rolled-back store records the whole key space. The node checks old rows in these ranges with its
//! peers before it serves them.
//!
//! ```text
//! local: "unearthed" -> version 1 (u8), a list of start and end keys (postcard)
//! ```
//!
//! [`crate::store::salvage`] and [`crate::store::identity`] write the record, and
//! `upkeep/anti_entropy` reads it. It is deleted when the fence is lifted.

use bytes::Bytes;
use schema::KeyRange;

use crate::store::commit::WriteTxn;
use crate::store::engine::{Batch, Durability, Engine, EngineError, Family};

const KEY: &str = "unearthed";
const VERSION: u8 = 1;

/// More ranges than this are replaced by one range that covers them all.
const RANGES_MAX: usize = 1_000;

/// Returns the recorded ranges. An unreadable record counts as the whole key space.
///
/// # Errors
/// The disk cannot be read.
pub fn suspect_ranges(engine: &dyn Engine) -> Result<Vec<KeyRange>, EngineError> {
    let note = engine.get(Family::Local, KEY.as_bytes())?;
    Ok(note.map_or_else(Vec::new, |note| decode(&note).unwrap_or_else(|| vec![KeyRange::all()])))
}

/// Deletes all recorded ranges.
pub fn forget(txn: &mut WriteTxn<'_>) {
    txn.delete(Family::Local, KEY);
}

/// Adds these ranges to those already recorded.
pub(in crate::store) fn note(
    engine: &dyn Engine,
    ranges: Vec<KeyRange>,
) -> Result<(), EngineError> {
    if ranges.is_empty() {
        return Ok(());
    }
    let mut all = suspect_ranges(engine)?;
    all.extend(ranges);
    if all.len() > RANGES_MAX {
        all = vec![hull(&all)];
    }
    let mut batch = Batch::default();
    batch.put(Family::Local, KEY, encode(&all));
    engine.commit(&batch, Durability::Unsynced)
}

/// Returns the smallest range that covers all of these.
fn hull(ranges: &[KeyRange]) -> KeyRange {
    let start = ranges.iter().map(KeyRange::start).min().cloned().unwrap_or_default();
    let ends: Option<Vec<_>> = ranges.iter().map(KeyRange::end).collect();
    KeyRange::new(start, ends.and_then(|ends| ends.into_iter().max().cloned()))
}

fn encode(ranges: &[KeyRange]) -> Bytes {
    let bounds: Vec<_> = ranges.iter().map(|range| (range.start(), range.end())).collect();
    postcard::to_extend(&bounds, vec![VERSION]).expect("encoding to memory cannot fail").into()
}

fn decode(note: &[u8]) -> Option<Vec<KeyRange>> {
    let (&[VERSION], bounds) = note.split_first_chunk()? else { return None };
    let bounds: Vec<(Bytes, Option<Bytes>)> = postcard::from_bytes(bounds).ok()?;
    let range = |(start, end)| KeyRange::new(start, end);
    Some(bounds.into_iter().map(range).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::commit_synced;
    use crate::store::simulated::MemoryDisk;

    #[test]
    fn ranges_accumulate_and_too_many_are_replaced_by_their_hull() {
        let engine = MemoryDisk::new().open();
        assert_eq!(suspect_ranges(&engine), Ok(Vec::new()));
        let first = KeyRange::between("b", "c");
        let second = KeyRange::between("x", "y");
        note(&engine, vec![first.clone()]).unwrap();
        note(&engine, vec![second.clone()]).unwrap();
        assert_eq!(suspect_ranges(&engine), Ok(vec![first, second.clone()]));
        note(&engine, vec![second; RANGES_MAX]).unwrap();
        assert_eq!(suspect_ranges(&engine), Ok(vec![KeyRange::between("b", "y")]));
        note(&engine, vec![KeyRange::from("a"); RANGES_MAX]).unwrap();
        assert_eq!(suspect_ranges(&engine), Ok(vec![KeyRange::from("a")]));
    }

    #[test]
    fn record_format_is_stable_and_a_damaged_record_covers_all_keys() {
        let ranges = [KeyRange::between("b", "cd"), KeyRange::from("x")];
        let note = encode(&ranges);
        assert_eq!(note.as_ref(), b"\x01\x02\x01b\x01\x02cd\x01x\0");
        assert_eq!(decode(&note), Some(ranges.to_vec()));
        let engine = MemoryDisk::new().open();
        for bad in [&b""[..], b"\x02\0", &note[..5]] {
            commit_synced(&engine, |batch| batch.put(Family::Local, KEY, bad.to_vec()));
            assert_eq!(suspect_ranges(&engine), Ok(vec![KeyRange::all()]));
        }
    }
}
