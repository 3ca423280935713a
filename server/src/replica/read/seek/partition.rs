//! The scan of one CQL partition that has range tombstones: finds its shadowed rows, looks up the
//! spans that the index knows, and records new ones.

use bytes::Bytes;
use repair::cells::{Ranges, Row};
use schema::{KeyRange, Order};

use crate::store::cache::range_index::{PartitionRanges, RangeTombstones, SPAN_ROWS_MAX};

/// A shorter run of shadowed rows is cheap enough to scan again.
pub(super) const RUN_ROWS_MIN: usize = 64;

/// The state of a scan within one partition.
pub(super) struct PartitionScan<'a> {
    prefix: Bytes,
    ranges: RangeTombstones,
    view: Option<&'a PartitionRanges<'a>>,
    order: Order,
    run: Run,
    next_span: NextSpan,
}

/// Consecutive shadowed rows that were scanned and are not recorded yet.
#[derive(Default)]
struct Run {
    /// Where the run begins: its start key in a forward scan, and its end key in a reverse scan.
    edge: Option<Bytes>,
    /// The key of the latest row.
    last: Vec<u8>,
    rows: usize,
}

/// The next recorded span in scan order.
enum NextSpan {
    Unknown,
    At(KeyRange),
    None,
}

impl<'a> PartitionScan<'a> {
    pub(super) fn indexed(view: &'a PartitionRanges<'a>, order: Order) -> Self {
        let prefix = view.prefix.clone();
        let ranges = view.ranges.clone();
        let run = Run::default();
        Self { prefix, ranges, view: Some(view), order, run, next_span: NextSpan::Unknown }
    }

    pub(super) fn unindexed(prefix: Bytes, ranges: Ranges, order: Order) -> Self {
        let ranges = ranges.into();
        let run = Run::default();
        Self { prefix, ranges, view: None, order, run, next_span: NextSpan::None }
    }

    pub(super) fn prefix(&self) -> &Bytes {
        &self.prefix
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
    }

    /// Returns the timestamp of the range tombstone that covers the next row.
    pub(super) fn deletion_of(&mut self, key: &[u8]) -> Option<i64> {
        let deletion = self.ranges.at(&key[self.prefix.len()..]);
        if deletion.is_none() {
            self.end_run();
        }
        deletion
    }

    /// Applies that tombstone to the row, and returns whether the row is shadowed.
    pub(super) fn shadows(&mut self, deletion: i64, row: &mut Row) -> bool {
        let is_shadowed = row.apply_range_tombstone(deletion);
        if !is_shadowed {
            self.end_run();
        }
        is_shadowed
    }

    /// Passes a shadowed row. Returns the recorded span that contains it, which the scan must skip.
    pub(super) fn pass_shadowed(&mut self, key: &[u8]) -> Option<KeyRange> {
        if let Some(span) = self.span_at(key) {
            let start = Some(span.start().clone());
            let end = span.end().cloned();
            let (near, far) = if self.is_forward() { (start, end) } else { (end, start) };
            // Runs adjoin the span on both sides, so that one seek passes all three.
            self.record(near);
            self.run.edge = far;
            return Some(span);
        }
        if self.run.edge.is_none() {
            let edge = if self.is_forward() { Bytes::copy_from_slice(key) } else { successor(key) };
            self.run.edge = Some(edge);
        }
        key.clone_into(&mut self.run.last);
        self.run.rows += 1;
        if self.run.rows == SPAN_ROWS_MAX {
            self.record(Some(self.edge_after_run()));
        }
        None
    }

    /// Whether the partition is not indexed, and has a run that is worth recording.
    pub(super) fn needs_index(&self) -> bool {
        self.view.is_none() && self.run.rows >= RUN_ROWS_MIN
    }

    /// Returns the prefix, and the range tombstones within the keys of `spanned`.
    pub(super) fn finish(mut self, spanned: &KeyRange) -> (Bytes, Ranges) {
        self.end_run();
        let ranges = self.ranges.within(&spanned.strip_prefix(&self.prefix));
        (self.prefix, ranges)
    }

    fn span_at(&mut self, key: &[u8]) -> Option<KeyRange> {
        let is_outdated = match &self.next_span {
            NextSpan::Unknown => true,
            NextSpan::At(span) if self.is_forward() => {
                span.end().is_some_and(|end| end[..] <= *key)
            }
            NextSpan::At(span) => *key < span.start()[..],
            NextSpan::None => false,
        };
        if is_outdated {
            self.next_span =
                self.view?.next_span(key, self.order).map_or(NextSpan::None, NextSpan::At);
        }
        match &self.next_span {
            NextSpan::At(span) if span.contains(key) => Some(span.clone()),
            _ => None,
        }
    }

    fn end_run(&mut self) {
        if self.run.rows >= RUN_ROWS_MIN {
            self.record(Some(self.edge_after_run()));
        }
        (self.run.edge, self.run.rows) = (None, 0);
    }

    /// Records the run as a span that reaches `edge`, and starts the next run there.
    fn record(&mut self, edge: Option<Bytes>) {
        let from = std::mem::replace(&mut self.run.edge, edge.clone());
        let rows = std::mem::take(&mut self.run.rows);
        if let (Some(view), Some(from), Some(to), 1..) = (self.view, from, edge, rows) {
            let (start, end) = if self.is_forward() { (from, to) } else { (to, from) };
            view.record_span(start, end, rows);
        }
    }

    fn edge_after_run(&self) -> Bytes {
        if self.is_forward() { successor(&self.run.last) } else { self.run.last.clone().into() }
    }

    fn is_forward(&self) -> bool {
        self.order == Order::Forward
    }
}

/// Returns the smallest key that is greater than `key`.
fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
