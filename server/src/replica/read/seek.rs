//! Reads a page of a last-write-wins table without the rows that its range tombstones shadow.
//!
//! A row is *shadowed* if it holds nothing newer than the range tombstone that covers it. The page
//! omits such rows, and carries the tombstones of the keys that it spans. Merging it with another
//! replica's page therefore gives the same live rows as merging all stored rows would.
//!
//! Invariant: the page does not depend on the state of the [range index](RangeIndex), so replicas
//! with equal data send equal digests. The exception is a page that ends at [`SCANNED_MAX`].

pub(in crate::replica) mod dead;
mod partition;

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::cells::{Kind, Ranges, Row, kind_of};
use schema::{Conflict, CopyError, KeyRange, Order, RowCopy, RowKey};

use super::page::PageBuilder;
use super::reader::ReadSource;
use crate::replica::{EncodedPage, FetchFailure, Reader, Replica};
use crate::store::cache::range_index::{IndexedSnapshot, RangeIndex};
use crate::store::cache::write_tracker::{ReadPoint, WriteTracker};
use crate::store::engine::{EngineError, Family, Tier};
use partition::PartitionScan;

/// A page ends after it has scanned this many shadowed rows, with the last of them as a tombstone.
/// This bounds how long one request blocks its thread.
const SCANNED_MAX: usize = 32_768;

impl Reader<'_> {
    /// Like [`Reader::scan_range`] for a last-write-wins table with clustering columns, but omits
    /// shadowed rows and cuts the range tombstones to the keys of the page.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn seek_range(
        &self,
        range: &KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<EncodedPage, FetchFailure> {
        if self.replica.is_fenced() {
            return Err(FetchFailure);
        }
        let Some(request) = PageRequest::new(range, order, rows_max, self.page_bytes_max()) else {
            return self.scan_range(Conflict::Lww, range, order, rows_max);
        };
        self.seek(ReadSource::Latest, &request)
    }

    /// [`Reader::seek_range`] within one CQL partition, on a given snapshot.
    pub(super) fn seek_snapshot(
        &self,
        snapshot: &IndexedSnapshot<'_>,
        range: &KeyRange,
        order: Order,
        rows_max: u32,
    ) -> Result<EncodedPage, FetchFailure> {
        let request = PageRequest::new(range, order, rows_max, self.page_bytes_max());
        self.seek(ReadSource::Snapshot(snapshot), &request.ok_or(FetchFailure)?)
    }

    fn seek(
        &self,
        source: ReadSource<'_>,
        request: &PageRequest<'_>,
    ) -> Result<EncodedPage, FetchFailure> {
        let range = request.range;
        let read = match source {
            ReadSource::Latest => request.read(self.replica, self.tier),
            ReadSource::Snapshot(snapshot) => {
                let mut scan = PageScan::new(request, snapshot, None);
                scan.run(false).map(|_| scan.finish())
            }
        };
        let (page, bytes) = read.map_err(|error| self.seek_failed(range, &error))?;
        self.count(bytes).map(|()| page)
    }

    fn seek_failed(&self, range: &KeyRange, error: &SeekError) -> FetchFailure {
        match error {
            SeekError::Engine(error) => self.failed(range.start(), error),
            SeekError::Decode(error) => self.replica.counters.damaged(range.start(), error),
        }
    }
}

/// Whether [`Reader::seek_range`] supports a read. Otherwise it returns all stored rows.
pub(super) fn can_seek(range: &KeyRange, order: Order) -> bool {
    order == Order::Forward || PageRequest::new(range, order, 1, 0).is_some()
}

/// Why a page cannot be read.
#[derive(Debug, thiserror::Error)]
enum SeekError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Decode(#[from] CopyError),
}

struct PageRequest<'a> {
    range: &'a KeyRange,
    order: Order,
    rows_max: usize,
    bytes_max: usize,
    /// The prefix of the CQL partition whose rows the scan reaches before its range tombstones.
    first_partition: Option<Bytes>,
}

/// What the scan does next.
enum Step {
    Continue,
    /// Continue after this shadowed span.
    SeekPast(KeyRange),
    /// Add the partition with this prefix to the index, and start again.
    Index(Bytes),
    End,
}

/// A page being filled from one snapshot.
struct PageScan<'a> {
    request: &'a PageRequest<'a>,
    snapshot: &'a IndexedSnapshot<'a>,
    /// The index, if the scan may stop to add a partition to it.
    index: Option<&'a RangeIndex>,
    /// The current CQL partition, if it has range tombstones.
    partition: Option<PartitionScan<'a>>,
    page: PageBuilder,
    bytes: usize,
    /// The number of shadowed rows scanned.
    scanned: usize,
}

impl<'a> PageRequest<'a> {
    /// Returns `None` for a reverse read of several CQL partitions, which no statement needs.
    fn new(range: &'a KeyRange, order: Order, rows_max: u32, bytes_max: usize) -> Option<Self> {
        let partition = RowKey::read(range.start().clone()).ok().map(|key| key.partition());
        let first_partition = match order {
            Order::Forward => partition.filter(|prefix| prefix.as_bytes() < range.start()),
            Order::Reverse => Some(
                partition.filter(|prefix| range.within(&prefix.range_with_static()) == *range)?,
            ),
        };
        let first_partition = first_partition.map(|prefix| prefix.as_bytes().clone());
        Some(Self {
            range,
            order,
            rows_max: (rows_max as usize).max(1),
            bytes_max,
            first_partition,
        })
    }

    /// Returns the page and its size. Starts again at most once, after it has added a partition to
    /// the index.
    fn read(&self, replica: &Replica, tier: Tier) -> Result<(EncodedPage, usize), SeekError> {
        let engine = replica.engine.as_ref();
        let mut index = replica.range_index();
        loop {
            let point = self.point_if_without_tombstones(replica, tier)?;
            let snapshot = RangeIndex::snapshot(replica.range_index(), engine, tier, self.range)?;
            let is_current =
                |(tracker, point): (&WriteTracker, _)| tracker.is_unwritten_since(point);
            let has_no_tombstones = replica.write_tracker().zip(point).is_some_and(is_current);
            let mut scan = PageScan::new(self, &snapshot, index);
            let Step::Index(prefix) = scan.run(has_no_tombstones)? else {
                return Ok(scan.finish());
            };
            drop(scan);
            drop(snapshot);
            if let Some(index) = index.take() {
                index.load(engine, &prefix);
            }
        }
    }

    /// Returns a point after which the first partition was found without range tombstones.
    ///
    /// The row cache can answer this. A lookup in the snapshot would read a block of every `SSTable`
    /// that has the partition, because its key is the prefix that is in their Bloom filters.
    fn point_if_without_tombstones(
        &self,
        replica: &Replica,
        tier: Tier,
    ) -> Result<Option<ReadPoint>, EngineError> {
        let is_indexed =
            |prefix: &Bytes| replica.range_index().is_some_and(|index| index.contains(prefix));
        let Some(prefix) = self.first_partition.as_ref().filter(|prefix| !is_indexed(prefix))
        else {
            return Ok(None);
        };
        let Some(point) = replica.write_tracker().and_then(|tracker| tracker.point(self.range))
        else {
            return Ok(None);
        };
        Ok(replica.engine.get_in(tier, Family::Rows, prefix)?.is_none().then_some(point))
    }
}

impl<'a> PageScan<'a> {
    fn new(
        request: &'a PageRequest<'a>,
        snapshot: &'a IndexedSnapshot<'a>,
        index: Option<&'a RangeIndex>,
    ) -> Self {
        let page = PageBuilder::default();
        Self { request, snapshot, index, partition: None, page, bytes: 0, scanned: 0 }
    }

    /// Scans until the page is complete or a partition should be indexed. The flag says that the
    /// first partition is known to have no range tombstones.
    fn run(&mut self, has_no_tombstones: bool) -> Result<Step, SeekError> {
        let order = self.request.order;
        let snapshot = self.snapshot;
        let mut rest = self.request.range.clone();
        let mut step =
            if has_no_tombstones { Step::Continue } else { self.enter_first_partition()? };
        loop {
            match step {
                Step::Continue => {}
                Step::SeekPast(span) => rest = past(&rest, &span, order),
                Step::Index(_) | Step::End => return Ok(step),
            }
            // The engine merges a value when its iterator reaches the key. The scan therefore stops
            // short of indexed range tombstones.
            let indexed = snapshot.partitions.iter().find(|view| rest.contains(&view.prefix));
            let (stretch, beyond) = match (indexed.map(|view| &view.prefix), order) {
                (None, _) => (rest.clone(), None),
                (Some(key), Order::Forward) => (rest.before(key), Some(rest.after(key))),
                (Some(key), Order::Reverse) => (rest.after(key), Some(rest.before(key))),
            };
            step = self.scan(&stretch)?;
            if matches!(step, Step::Continue) {
                let Some((view, beyond)) = indexed.zip(beyond) else { return Ok(Step::End) };
                rest = beyond;
                if order == Order::Forward {
                    step = self.enter(PartitionScan::indexed(view, order));
                }
            }
        }
    }

    /// Visits the stored values of a range. Returns [`Step::Continue`] at its end.
    fn scan(&mut self, range: &KeyRange) -> Result<Step, SeekError> {
        let mut step = Ok(Step::Continue);
        let snapshot = self.snapshot;
        snapshot.rows.scan(range, self.request.order, &mut |key, value| {
            step = self.visit(key, value);
            match step {
                Ok(Step::Continue) => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            }
        })?;
        Ok(step?)
    }

    fn visit(&mut self, key: &[u8], value: &[u8]) -> Result<Step, CopyError> {
        if kind_of(value) == Some(Kind::Ranges) {
            // A reverse scan entered its partition at the start.
            let is_forward = self.request.order == Order::Forward;
            return if is_forward { self.enter_stored(key, value) } else { Ok(Step::Continue) };
        }
        if self.partition.as_ref().is_some_and(|partition| !partition.contains(key)) {
            self.leave(self.request.range);
        }
        let covering = self
            .partition
            .as_mut()
            .and_then(|partition| Some((partition.deletion_of(key)?, partition)));
        let Some((deletion, partition)) = covering else {
            RowCopy::verify(Conflict::Lww, value)?;
            return Ok(self.push(key, value));
        };
        let mut row = Row::decode(&Bytes::copy_from_slice(value))?;
        if partition.shadows(deletion, &mut row) {
            if let Some(span) = partition.pass_shadowed(key) {
                return Ok(Step::SeekPast(span));
            }
            if self.index.is_some() && partition.needs_index() {
                return Ok(Step::Index(partition.prefix().clone()));
            }
            self.scanned += 1;
            if self.scanned < SCANNED_MAX {
                return Ok(Step::Continue);
            }
        }
        Ok(self.push(key, &row.encode()))
    }

    /// Adds an encoded row, and ends the page if it is full.
    fn push(&mut self, key: &[u8], row: &[u8]) -> Step {
        self.bytes += key.len() + row.len();
        self.page.push(key, row);
        self.page.has_more = self.page.row_count() >= self.request.rows_max
            || self.bytes >= self.request.bytes_max
            || self.scanned >= SCANNED_MAX;
        if self.page.has_more { Step::End } else { Step::Continue }
    }

    fn enter_first_partition(&mut self) -> Result<Step, SeekError> {
        let Some(prefix) = &self.request.first_partition else { return Ok(Step::Continue) };
        if let Some(view) = self.snapshot.partition(prefix) {
            return Ok(self.enter(PartitionScan::indexed(view, self.request.order)));
        }
        match self.snapshot.rows.get(prefix)? {
            Some(value) => Ok(self.enter_stored(prefix, &value)?),
            None => Ok(Step::Continue),
        }
    }

    /// Enters a partition that is not indexed, given its stored range tombstones.
    fn enter_stored(&mut self, prefix: &[u8], value: &[u8]) -> Result<Step, CopyError> {
        let prefix = Bytes::copy_from_slice(prefix);
        if self.index.is_some_and(|index| index.wants(value.len())) {
            return Ok(Step::Index(prefix));
        }
        let ranges = Ranges::decode(&Bytes::copy_from_slice(value))?;
        Ok(self.enter(PartitionScan::unindexed(prefix, ranges, self.request.order)))
    }

    /// Enters a partition, or ends the page before it if the page is large enough.
    fn enter(&mut self, partition: PartitionScan<'a>) -> Step {
        self.leave(self.request.range);
        if self.bytes < self.request.bytes_max {
            self.partition = Some(partition);
            return Step::Continue;
        }
        // If the page has no rows, the next page starts after this key.
        self.page.heads.push((partition.prefix().clone(), Ranges::default()));
        self.page.has_more = true;
        Step::End
    }

    /// Adds the current partition's range tombstones within `spanned` to the page.
    fn leave(&mut self, spanned: &KeyRange) {
        let Some(partition) = self.partition.take() else { return };
        let (prefix, ranges) = partition.finish(spanned);
        if !ranges.is_empty() {
            self.bytes += prefix.len() + ranges.bytes();
            self.page.heads.push((prefix, ranges));
        }
    }

    fn finish(mut self) -> (EncodedPage, usize) {
        let PageRequest { range, order, .. } = *self.request;
        match self.page.cut_after() {
            Some(last) => self.leave(&range.through(&last, order)),
            None => self.leave(range),
        }
        (self.page.finish(), self.bytes)
    }
}

/// Returns the part of `range` that a scan in `order` reads after `span`.
fn past(range: &KeyRange, span: &KeyRange, order: Order) -> KeyRange {
    match (order, span.end()) {
        (Order::Forward, Some(end)) => range.within(&KeyRange::from(end.clone())),
        (Order::Forward, None) => range.before(&[]),
        (Order::Reverse, _) => range.before(span.start()),
    }
}

#[cfg(test)]
pub(super) mod tests;
