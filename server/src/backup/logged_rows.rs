//! The rows of the logged batches in a backup. A restore merges them like the rows of a checkpoint,
//! which replays the batches.
//!
//! A part has batch log records in two places: in its checkpoint, and in the file with the node's
//! cut. A part may lack that file.
//!
//! ```text
//! file = format:u8=1  RowList of the records' keys and values, as the batch log stores them
//! ```
//!
//! Invariant: as in a live replay, a batch from an older data directory is skipped if a tombstone
//! that covers its rows may have been purged since.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use repair::is_sound;
use repair::logged::BatchId;
use schema::{KeyRange, Waits};

use super::parts::{Part, PartsError, merged};
use crate::peer::RowList;
use crate::replica::BatchRecord;
use crate::store::engine::{EngineError, Family};
use crate::store::rocks::CheckpointPage;

/// The format version of the file.
const FORMAT: u8 = 1;

/// The rows of all batches, merged by key. They are held in memory, which the limits on a node's
/// batch log and retention bound.
#[derive(Default)]
pub(super) struct LoggedRows {
    batches: BTreeSet<BatchId>,
    rows: BTreeMap<Bytes, Bytes>,
}

/// Encodes the file with the records of a cut.
pub(super) fn encode_cut(records: &[(Bytes, Bytes)]) -> Vec<u8> {
    let mut list = RowList::default();
    for (key, record) in records {
        list.push(key, record);
    }
    [&[FORMAT][..], &list.into_body()].concat()
}

fn decode_cut(file: &Bytes) -> Option<Vec<(Bytes, Bytes)>> {
    file.starts_with(&[FORMAT]).then(|| RowList::read(file.slice(1..)))?
}

impl LoggedRows {
    /// Adds the batches of a part.
    pub(super) fn add_part(&mut self, part: &Part, waits: &Waits) -> Result<(), PartsError> {
        let unreadable = |why: String| PartsError::BatchLog { part: part.folder.clone(), why };
        let damaged = || unreadable("a record is damaged or has an unknown format".to_owned());
        // A failed download says nothing about the part, so `--accept-missing` does not skip it.
        let failed = |source: EngineError| match source {
            EngineError::Unfetched { .. } => {
                PartsError::Store { part: part.folder.clone(), source }
            }
            source => unreadable(source.to_string()),
        };
        let own_store = part.rows.store_id().map_err(failed)?;
        let page = part.rows.page(Family::Local, &BatchRecord::keys(), usize::MAX);
        let (mut records, _) = page.map_err(failed)?;
        if let Some(file) = part.manifest.read_batches(&part.folder)? {
            records.extend(decode_cut(&file.into()).ok_or_else(damaged)?);
        }
        let limit = Duration::from_micros(part.manifest.gc_age_us.unsigned_abs() / 2);
        for (key, value) in records {
            let record = BatchRecord::decode(&key, &value).ok_or_else(damaged)?;
            let wait = waits.of_keys(record.batch.keys());
            let is_stale = Some(record.store) != own_store
                && wait.is_stale(record.id.created_us(), part.manifest.taken_us, limit);
            if !is_stale && !self.batches.contains(&record.id) {
                self.add_batch(&record).ok_or_else(damaged)?;
            }
        }
        Ok(())
    }

    /// Adds all rows of a batch. Adds none and returns `None` if one is unreadable.
    fn add_batch(&mut self, record: &BatchRecord) -> Option<()> {
        let mut changed: BTreeMap<Bytes, Bytes> = BTreeMap::new();
        for (key, row) in record.batch.writes.iter().flat_map(|write| &write.rows) {
            let row = match changed.get(key).or_else(|| self.rows.get(key)) {
                Some(known) => merged(&[((), known.clone()), ((), row.clone())]).ok()?,
                None => is_sound(row).then(|| row.clone())?,
            };
            changed.insert(key.clone(), row);
        }
        self.rows.extend(changed);
        self.batches.insert(record.id);
        Some(())
    }

    /// The number of batches.
    pub(super) fn batch_count(&self) -> usize {
        self.batches.len()
    }

    /// Returns about `bytes_max` bytes of rows from the start of a range, and at least one row
    /// unless the range is empty.
    pub(super) fn page(&self, range: &KeyRange, bytes_max: usize) -> CheckpointPage {
        let from = self.rows.range::<Bytes, _>((Bound::Included(range.start()), Bound::Unbounded));
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (key, row) in from.take_while(|(key, _)| range.contains(key)) {
            if bytes >= bytes_max {
                return (rows, true);
            }
            bytes += key.len() + row.len();
            rows.push((key.clone(), row.clone()));
        }
        (rows, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_format_is_stable() {
        let records = vec![(Bytes::from("k"), Bytes::from("vv"))];
        let file = Bytes::from(encode_cut(&records));
        assert_eq!(file, b"\x01\0\0\0\x01\0\0\0\x02kvv"[..]);
        assert_eq!(decode_cut(&file), Some(records));
        assert_eq!(decode_cut(&Bytes::from_static(&[2])), None, "a newer format");
        assert_eq!(decode_cut(&Bytes::new()), None);
    }
}
