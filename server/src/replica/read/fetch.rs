//! Local reads. They see only committed rows.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::cells::{Kind, Ranges, Row, RowPart, kind_of};
use schema::{Conflict, CopyError, KeyRange, Order, ReadDigest, RowCopy, RowKey};

use super::page::PageBuilder;
use super::reader::ReadSource;
use crate::replica::{EncodedPage, Reader, ReplicaPage};
use crate::store::cache::range_index::IndexedSnapshot;

/// A row is unreadable, or the replica is fenced. This never means that the row does not exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the stored row cannot be read")]
pub struct FetchFailure;

impl Reader<'_> {
    /// Reads the local copy of a row. Returns `None` if there is none.
    ///
    /// In a last-write-wins table, a range tombstone that covers the key is applied as a row
    /// deletion, even if the row itself is not stored.
    ///
    /// # Errors
    /// [`FetchFailure`] if the row is unreadable or the replica is fenced.
    pub fn fetch(&self, conflict: Conflict, key: &RowKey) -> Result<Option<RowCopy>, FetchFailure> {
        Ok(self.fetch_part(conflict, key, &RowPart::default())?.map(|(row, _)| row))
    }

    /// Like [`Reader::fetch`], but decodes only `part`. Also returns the encoding of the whole row.
    ///
    /// # Errors
    /// As [`Reader::fetch`].
    pub fn fetch_part(
        &self,
        conflict: Conflict,
        key: &RowKey,
        part: &RowPart,
    ) -> Result<Option<(RowCopy, Bytes)>, FetchFailure> {
        let Some(encoded) = self.encoded(conflict, key)? else { return Ok(None) };
        let row = RowCopy::decode_part(conflict, &encoded, part);
        let (row, _) = row.map_err(|error| self.replica.counters.damaged(key.as_ref(), &error))?;
        Ok(Some((row, encoded)))
    }

    /// Returns the digest of the local copy of a row. A missing row has the digest of an empty row.
    ///
    /// # Errors
    /// As [`Reader::fetch`].
    pub fn digest(&self, conflict: Conflict, key: &RowKey) -> Result<ReadDigest, FetchFailure> {
        let Some(row) = self.encoded(conflict, key)? else {
            return Ok(RowCopy::new(conflict).digest());
        };
        RowCopy::digest_of(conflict, &row)
            .map_err(|error| self.replica.counters.damaged(key.as_ref(), &error))
    }

    /// Like [`Reader::scan_range`], but decodes the rows.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn fetch_range(
        &self,
        conflict: Conflict,
        range: &KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<ReplicaPage, FetchFailure> {
        let page = self.scan_range(conflict, range, order, rows_max)?.decode(conflict);
        page.map_err(|error| self.replica.counters.damaged(range.start(), &error))
    }

    /// Reads up to `rows_max` rows of `range` in `order`. The page is shorter if the range ends or
    /// the rows are large, but it has at least one row or head unless the range is empty.
    ///
    /// The page has every stored row and whole range tombstones, as nodes without
    /// [`Reader::seek_range`] expect.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn scan_range(
        &self,
        conflict: Conflict,
        range: &KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<EncodedPage, FetchFailure> {
        if self.replica.is_fenced() {
            return Err(FetchFailure);
        }
        let rows = self.replica.engine.snapshot(self.tier);
        let rows = rows.map_err(|error| self.failed(range.start(), &error))?;
        let snapshot = IndexedSnapshot { rows, partitions: Vec::new() };
        self.scan_snapshot(&snapshot, conflict, range, order, rows_max)
    }

    /// [`Reader::scan_range`] on a given snapshot.
    pub(super) fn scan_snapshot(
        &self,
        snapshot: &IndexedSnapshot<'_>,
        conflict: Conflict,
        range: &KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<EncodedPage, FetchFailure> {
        let mut scan = Scan::new(conflict, rows_max, self.page_bytes_max());
        let mut damage = None;
        let scanned = snapshot.rows.scan(range, order, &mut |key, value| {
            scan.take(key, value).unwrap_or_else(|error| {
                damage = Some(self.replica.counters.damaged(key, &error));
                ControlFlow::Break(())
            })
        });
        scanned.map_err(|error| self.failed(range.start(), &error))?;
        if let Some(damage) = damage {
            return Err(damage);
        }
        self.count(scan.bytes)?;
        let mut page = scan.page;
        if conflict == Conflict::Lww {
            self.add_hidden_head(ReadSource::Snapshot(snapshot), range, order, &mut page)?;
        }
        Ok(page.finish())
    }

    /// Returns the encoding of a row with its range tombstone applied. The caller verifies it.
    fn encoded(&self, conflict: Conflict, key: &RowKey) -> Result<Option<Bytes>, FetchFailure> {
        if self.replica.is_fenced() {
            return Err(FetchFailure);
        }
        if !may_be_covered(conflict, key) {
            return self.get(key.as_bytes());
        }
        match self.at_one_instant(key, |source| self.row_and_deletion(source, conflict, key))? {
            (stored, None) => Ok(stored),
            (stored, Some(deletion)) => {
                self.with_deletion(key, stored.as_ref(), deletion).map(Some)
            }
        }
    }

    /// Returns a stored row, and the timestamp of the range tombstone that covers it.
    pub(super) fn row_and_deletion(
        &self,
        source: ReadSource<'_>,
        conflict: Conflict,
        key: &RowKey,
    ) -> Result<(Option<Bytes>, Option<i64>), FetchFailure> {
        let stored = self.get_from(source, key.as_bytes())?;
        let deletion = may_be_covered(conflict, key).then(|| self.range_deletion(source, key));
        Ok((stored, deletion.transpose()?.flatten()))
    }

    /// Applies the timestamp of a range tombstone to an encoded row.
    pub(super) fn with_deletion(
        &self,
        key: &RowKey,
        stored: Option<&Bytes>,
        deletion: i64,
    ) -> Result<Bytes, FetchFailure> {
        let row = stored.map(Row::decode).transpose();
        let row = row.map_err(|error| self.replica.counters.damaged(key.as_ref(), &error))?;
        let mut row = row.unwrap_or_default();
        row.delete(deletion);
        Ok(row.encode().into())
    }

    fn range_deletion(
        &self,
        source: ReadSource<'_>,
        key: &RowKey,
    ) -> Result<Option<i64>, FetchFailure> {
        let engine = self.replica.engine.as_ref();
        let clustering = key.clustering();
        let prefix = &key.as_bytes()[..key.as_bytes().len() - clustering.len()];
        let index = match source {
            ReadSource::Latest => self.replica.range_index(),
            ReadSource::Snapshot(snapshot) => match snapshot.partition(prefix) {
                Some(partition) => return Ok(partition.ranges.at(clustering)),
                None => None,
            },
        };
        if let Some(found) = index.and_then(|index| index.deletion_at(engine, prefix, clustering)) {
            return Ok(found.timestamp);
        }
        let head = self.read(source, prefix, |value| {
            if let Some(index) = index.filter(|index| index.wants(value.len())) {
                index.load(engine, prefix);
            }
            Ranges::decode(value)
        })?;
        Ok(head.and_then(|head| head.at(clustering)))
    }

    /// Adds the range tombstones of a CQL partition whose rows the scan touched without passing its
    /// prefix. That happens if the range starts, or a reverse page ends, inside the partition.
    fn add_hidden_head(
        &self,
        source: ReadSource<'_>,
        range: &KeyRange,
        order: Order,
        page: &mut PageBuilder,
    ) -> Result<(), FetchFailure> {
        let last = (order == Order::Reverse).then(|| page.cut_after()).flatten();
        let lowest = last.unwrap_or_else(|| range.start().clone());
        // A range that starts at a token or a partition prefix does not start inside a partition.
        let Ok(lowest) = RowKey::read(lowest) else { return Ok(()) };
        let prefix = lowest.partition();
        let prefix = prefix.as_bytes();
        let is_hidden = !lowest.clustering().is_empty()
            && page.heads.last().is_none_or(|(scanned, _)| scanned != prefix);
        let Some(head) = is_hidden.then(|| self.read_head(source, prefix)).transpose()?.flatten()
        else {
            return Ok(());
        };
        let at = if order == Order::Forward { 0 } else { page.heads.len() };
        page.heads.insert(at, (prefix.clone(), head));
        Ok(())
    }

    /// Reads the range tombstones under a partition prefix. Returns `None` if that key holds a row.
    fn read_head(
        &self,
        source: ReadSource<'_>,
        prefix: &Bytes,
    ) -> Result<Option<Ranges>, FetchFailure> {
        let decode = |value: &Bytes| match kind_of(value) {
            Some(Kind::Row) => Ok(None),
            _ => Ranges::decode(value).map(Some),
        };
        Ok(self.read(source, prefix, decode)?.flatten())
    }

    fn read<T, E: std::fmt::Display>(
        &self,
        source: ReadSource<'_>,
        key: &[u8],
        decode: impl FnOnce(&Bytes) -> Result<T, E>,
    ) -> Result<Option<T>, FetchFailure> {
        let decoded = self.get_from(source, key)?.as_ref().map(decode).transpose();
        decoded.map_err(|error| self.replica.counters.damaged(key, &error))
    }
}

/// Whether a range tombstone can cover a row.
fn may_be_covered(conflict: Conflict, key: &RowKey) -> bool {
    conflict == Conflict::Lww && !key.clustering().is_empty()
}

/// A page being filled.
pub(super) struct Scan {
    conflict: Conflict,
    pub(super) page: PageBuilder,
    rows_max: usize,
    pub(super) bytes: usize,
    bytes_max: usize,
}

impl Scan {
    pub(in crate::replica) fn new(conflict: Conflict, rows_max: u32, bytes_max: usize) -> Self {
        let rows_max = (rows_max as usize).max(1);
        Self { conflict, page: PageBuilder::default(), rows_max, bytes: 0, bytes_max }
    }

    /// Adds the next entry to the page, or ends the page if it is full.
    pub(in crate::replica) fn take(
        &mut self,
        key: &[u8],
        value: &[u8],
    ) -> Result<ControlFlow<()>, CopyError> {
        let is_head = self.conflict == Conflict::Lww && kind_of(value) == Some(Kind::Ranges);
        let is_full = !is_head && self.page.row_count() >= self.rows_max;
        if is_full || self.bytes >= self.bytes_max {
            self.page.has_more = true;
            return Ok(ControlFlow::Break(()));
        }
        self.bytes += key.len() + value.len();
        if is_head {
            let ranges = Ranges::decode(&Bytes::copy_from_slice(value))?;
            self.page.heads.push((Bytes::copy_from_slice(key), ranges));
        } else {
            RowCopy::verify(self.conflict, value)?;
            self.page.push(key, value);
        }
        Ok(ControlFlow::Continue(()))
    }
}
