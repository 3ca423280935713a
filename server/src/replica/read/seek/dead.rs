//! Counts and hashes the deleted and expired rows at the start of a slice of an LWW table.
//!
//! The [range index](RangeIndex) remembers long runs of them, so that they are scanned only once. A
//! shadowed row ends the run, because pages omit such rows anyway.
//!
//! Invariant: the result does not depend on the state of the index, unless it ends at
//! [`SCANNED_MAX`].

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::PlainRow;
use repair::cells::{Expiry, Ranges, Row};
use schema::{CopyError, KeyRange, Order, PartitionPrefix, ReadDigest};
use serde::{Deserialize, Serialize};

use super::{SCANNED_MAX, SeekError, past};
use crate::replica::{FetchFailure, Reader};
use crate::store::cache::range_index::{
    DEAD_SPAN_ROWS_MAX, IndexedSnapshot, PartitionRanges, RangeIndex, RangeTombstones, SpanRows,
};

/// A shorter run does not add its CQL partition to the index, which makes commits more expensive.
const INDEXED_ROWS_MIN: usize = 256;

/// For the limits of a scan, a row counts once more for each time that it has this size.
const ROW_BYTES: usize = 512;

/// The dead rows at the start of a slice. The field order is part of the internode protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadRun {
    /// The number of rows.
    pub count: usize,
    /// The wrapping sum of the hashes of their keys and encodings.
    pub hash: u128,
    /// The key of the row that follows them, or `None` at the end of the slice.
    pub next: Option<Bytes>,
}

/// A run being read from one snapshot.
struct DeadScan<'a> {
    snapshot: &'a IndexedSnapshot<'a>,
    view: Option<&'a PartitionRanges<'a>>,
    ranges: RangeTombstones,
    prefix_len: usize,
    order: Order,
    now_us: i64,
    /// How many more rows may be scanned.
    budget: usize,
    total: SpanRows,
}

impl Reader<'_> {
    /// Returns the rows that are dead at `now_us` and come first in `range`, which lies within the
    /// regular rows of one CQL partition. The table is an LWW table with clustering columns.
    ///
    /// # Errors
    /// [`FetchFailure`] if a row is unreadable or the replica is fenced.
    pub fn dead_run(
        &self,
        range: &KeyRange,
        order: Order,
        now_us: i64,
    ) -> Result<DeadRun, FetchFailure> {
        let prefix = PartitionPrefix::of_key(range.start()).filter(|_| !self.replica.is_fenced());
        let prefix = range.start().slice_ref(prefix.ok_or(FetchFailure)?);
        let rows = range.within(&KeyRange::prefix(prefix.clone())).after(&prefix);
        self.scan_dead(&prefix, &rows, order, now_us)
            .map_err(|error| self.seek_failed(range, &error))
    }

    /// Starts again at most once, after it has added the partition to the index.
    fn scan_dead(
        &self,
        prefix: &[u8],
        range: &KeyRange,
        order: Order,
        now_us: i64,
    ) -> Result<DeadRun, SeekError> {
        let engine = self.replica.engine.as_ref();
        let index = self.replica.range_index();
        let mut lacking = index.filter(|index| !index.contains(prefix));
        loop {
            let snapshot = RangeIndex::snapshot(index, engine, self.tier, range)?;
            let budget = if lacking.is_some() { INDEXED_ROWS_MIN } else { SCANNED_MAX };
            let mut scan = DeadScan::new(&snapshot, prefix, order, now_us, budget)?;
            let next = scan.run(range.clone())?;
            let Some(index) = lacking.take().filter(|_| scan.budget == 0) else {
                return Ok(DeadRun { count: scan.total.count, hash: scan.total.hash, next });
            };
            drop(scan);
            drop(snapshot);
            index.load(engine, prefix);
        }
    }
}

impl<'a> DeadScan<'a> {
    fn new(
        snapshot: &'a IndexedSnapshot<'a>,
        prefix: &[u8],
        order: Order,
        now_us: i64,
        budget: usize,
    ) -> Result<Self, SeekError> {
        let view = snapshot.partition(prefix);
        let ranges = if let Some(view) = view {
            view.ranges.clone()
        } else {
            let stored = snapshot.rows.get(prefix)?.as_ref().map(Ranges::decode).transpose();
            stored.map_err(CopyError::from)?.unwrap_or_default().into()
        };
        let prefix_len = prefix.len();
        let total = SpanRows::default();
        Ok(Self { snapshot, view, ranges, prefix_len, order, now_us, budget, total })
    }

    /// Passes recorded spans and scans the gaps between them. Returns the key that ends the run.
    fn run(&mut self, mut rest: KeyRange) -> Result<Option<Bytes>, SeekError> {
        let Self { view, order, now_us, .. } = *self;
        let back = if order == Order::Forward { Order::Reverse } else { Order::Forward };
        while let Some((span, rows)) =
            view.and_then(|view| view.first_dead_span(&rest, order, now_us))
        {
            if let Some(next) = self.scan(&past(&rest, &span, back))? {
                return Ok(Some(next));
            }
            self.total.add(rows);
            rest = past(&rest, &span, order);
        }
        self.scan(&rest)
    }

    /// Scans and records the dead rows of a gap. Returns the key that ends the run, if it is there.
    fn scan(&mut self, gap: &KeyRange) -> Result<Option<Bytes>, SeekError> {
        if gap.is_empty() {
            return Ok(None);
        }
        let Self { snapshot, order, .. } = *self;
        let mut unrecorded = gap.clone();
        let mut rows = SpanRows::default();
        let mut end = Ok(None);
        snapshot.rows.scan(gap, order, &mut |key, value| match self.pass(key, value) {
            Ok(Some(row)) => {
                if rows.count == DEAD_SPAN_ROWS_MAX {
                    let (span, rest) = unrecorded.split_at(key, order);
                    self.record(&span, std::mem::take(&mut rows));
                    unrecorded = rest;
                }
                rows.add(row);
                ControlFlow::Continue(())
            }
            other => {
                end = other.map(|_| Some(Bytes::copy_from_slice(key)));
                ControlFlow::Break(())
            }
        })?;
        let next = end?;
        match &next {
            None => self.record(&unrecorded, rows),
            Some(key) if rows.count > 0 => self.record(&unrecorded.split_at(key, order).0, rows),
            Some(_) => {}
        }
        Ok(next)
    }

    /// Returns the next row as a span, or `None` if the run ends before it.
    fn pass(&mut self, key: &[u8], value: &[u8]) -> Result<Option<SpanRows>, CopyError> {
        let deletion = self.ranges.at(&key[self.prefix_len..]);
        let mut plain = PlainRow::default();
        let expiry = if deletion.is_none() && plain.read_lww(value).is_some() {
            plain.expiry(&[])
        } else {
            let mut row = Row::decode(&Bytes::copy_from_slice(value))?;
            // The replicas do not compare range tombstones here, so the row must be dead by itself.
            let expiry = row.expiry();
            if deletion.is_some_and(|timestamp| row.apply_range_tombstone(timestamp)) {
                return Ok(None);
            }
            expiry
        };
        let dead_from_us = match expiry {
            Expiry::At(instant) if instant <= self.now_us && self.budget > 0 => Some(instant),
            _ => return Ok(None),
        };
        self.budget = self.budget.saturating_sub(1 + (key.len() + value.len()) / ROW_BYTES);
        let hashed = [&(key.len() as u64).to_be_bytes()[..], key, value].concat();
        let hash = u128::from_be_bytes(ReadDigest::from(blake3::hash(&hashed)).0);
        Ok(Some(SpanRows { count: 1, hash, dead_from_us }))
    }

    fn record(&mut self, span: &KeyRange, rows: SpanRows) {
        self.total.add(rows);
        if let Some(view) = self.view {
            view.record_dead_span(span, rows);
        }
    }
}
