//! Reads one page from several key ranges: the rows that an index search has found.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::cells::Ranges;
use schema::{Conflict, CopyError, KeyRange, Order, RowKey};

use super::fetch::Scan;
use crate::replica::{EncodedPage, FetchFailure, Reader};
use crate::store::engine::RowSnapshot;

impl Reader<'_> {
    /// Reads up to `rows_max` rows of `ranges`, from one snapshot. The ranges are sorted and
    /// disjoint, and each lies within one CQL partition.
    ///
    /// The page has the range tombstones of all ranges that it spans, also where it has no row.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn select(
        &self,
        conflict: Conflict,
        ranges: &[KeyRange],
        rows_max: u32,
    ) -> Result<EncodedPage, FetchFailure> {
        if self.replica.is_fenced() {
            return Err(FetchFailure);
        }
        let snapshot = self.replica.engine.snapshot(self.tier);
        let snapshot = snapshot.map_err(|error| self.failed(&[], &error))?;
        let mut scan = Scan::new(conflict, rows_max, self.page_bytes_max());
        let mut head = None;
        for range in ranges {
            if conflict == Conflict::Lww {
                self.add_tombstones(snapshot.as_ref(), range, &mut head, &mut scan)?;
            }
            self.add_rows(snapshot.as_ref(), range, &mut scan)?;
            if scan.page.has_more {
                break;
            }
        }
        self.count(scan.bytes)?;
        Ok(scan.page.finish())
    }

    fn add_rows(
        &self,
        snapshot: &dyn RowSnapshot,
        range: &KeyRange,
        scan: &mut Scan,
    ) -> Result<(), FetchFailure> {
        let mut damage: Option<CopyError> = None;
        let mut visit = |key: &[u8], value: &[u8]| {
            scan.take(key, value).unwrap_or_else(|error| {
                damage = Some(error);
                ControlFlow::Break(())
            })
        };
        let key = range.start();
        // A point read can use the Bloom filters.
        let read = if range.is_single_key() {
            snapshot.get(key).map(|value| _ = value.map(|value| visit(key, &value)))
        } else {
            snapshot.scan(range, Order::Forward, &mut visit)
        };
        read.map_err(|error| self.failed(key, &error))?;
        damage.map_or(Ok(()), |error| Err(self.replica.counters.damaged(key, &error)))
    }

    /// Adds the range tombstones within a range that starts inside its CQL partition. `head` keeps
    /// all of them for the next range.
    fn add_tombstones(
        &self,
        snapshot: &dyn RowSnapshot,
        range: &KeyRange,
        head: &mut Option<(Bytes, Ranges)>,
        scan: &mut Scan,
    ) -> Result<(), FetchFailure> {
        let first = RowKey::read(range.start().clone()).ok();
        let Some(first) = first.filter(|key| !key.clustering().is_empty()) else { return Ok(()) };
        let prefix = first.partition().as_bytes().clone();
        if head.as_ref().is_none_or(|(known, _)| *known != prefix) {
            let stored = snapshot.get(&prefix).map_err(|error| self.failed(&prefix, &error))?;
            let all = stored.as_ref().map(Ranges::decode).transpose();
            let all = all.map_err(|error| self.replica.counters.damaged(&prefix, &error))?;
            *head = Some((prefix.clone(), all.unwrap_or_default()));
        }
        let Some((_, all)) = head else { return Ok(()) };
        let keys = range.strip_prefix(&prefix);
        scan.page.push_ranges(&prefix, all.within(keys.start(), keys.end()));
        Ok(())
    }
}
