//! The shadowed spans of a CQL partition: disjoint key ranges that reads seek past.
//!
//! A write removes the whole span that it falls into, and the next read scans that span again. A
//! long run of shadowed rows is therefore held as adjacent spans of limited size.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use schema::{KeyRange, Order};

/// The maximum number of rows in a span.
pub const SPAN_ROWS_MAX: usize = 4_096;

/// The approximate size of a span in memory, excluding its keys.
const SPAN_BYTES: usize = 160;

/// Disjoint spans, by their inclusive start key.
#[derive(Default)]
pub(super) struct Spans {
    spans: BTreeMap<Bytes, Span>,
    bytes: usize,
}

struct Span {
    /// The exclusive end key.
    end: Bytes,
    rows: usize,
    /// The sequence number of the snapshot that was scanned. An older snapshot may have live rows.
    since: u64,
}

impl Spans {
    /// Returns the span that contains `key`, or else the next one in `order`, extended over the
    /// spans that adjoin it. Considers only spans that are true for the snapshot at `sequence`.
    pub(super) fn next(&self, key: &[u8], order: Order, sequence: u64) -> Option<KeyRange> {
        let is_usable = |(_, span): &(&Bytes, &Span)| span.since <= sequence;
        let (mut start, mut end);
        if order == Order::Forward {
            let from = self.start_of(key).map_or(key, |start| &start[..]);
            let later = self.spans.range::<[u8], _>((Included(from), Unbounded));
            let mut later = later.filter(is_usable).map(|(start, span)| (start, &span.end));
            (start, end) = later.next()?;
            while let Some(next) = later.next().filter(|next| next.0 == end) {
                end = next.1;
            }
        } else {
            let earlier = self.spans.range::<[u8], _>((Unbounded, Included(key))).rev();
            let mut earlier = earlier.filter(is_usable).map(|(start, span)| (start, &span.end));
            (start, end) = earlier.next()?;
            while let Some(next) = earlier.next().filter(|next| next.1 == start) {
                start = next.0;
            }
        }
        Some(KeyRange::between(start.clone(), end.clone()))
    }

    /// Adds a span. It replaces the spans that it overlaps, and absorbs small ones that adjoin it.
    pub(super) fn insert(&mut self, mut start: Bytes, end: Bytes, rows: usize, since: u64) {
        while let Some((other, _)) = self.last_before(&end).filter(|(_, span)| span.end > start) {
            self.remove(&other.clone());
        }
        let mut span = Span { end, rows, since };
        let before = self.last_before(&start);
        let before = before.filter(|(_, it)| it.end == start && it.rows + rows <= SPAN_ROWS_MAX);
        if let Some(first) = before.map(|(first, _)| first.clone())
            && let Some(before) = self.remove(&first)
        {
            (start, span.rows, span.since) = (first, rows + before.rows, since.max(before.since));
        }
        if self.spans.get(&span.end).is_some_and(|after| span.rows + after.rows <= SPAN_ROWS_MAX)
            && let Some(after) = self.remove(&span.end)
        {
            span =
                Span { rows: span.rows + after.rows, since: span.since.max(after.since), ..after };
        }
        self.bytes += SPAN_BYTES + start.len() + span.end.len();
        self.spans.insert(start, span);
    }

    /// Removes the span that contains `key`, if there is one.
    pub(super) fn remove_at(&mut self, key: &[u8]) {
        if let Some(start) = self.start_of(key).cloned() {
            self.remove(&start);
        }
    }

    /// The approximate size in memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the start of the span that contains `key`.
    fn start_of(&self, key: &[u8]) -> Option<&Bytes> {
        let (start, span) = self.spans.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        (*key < span.end[..]).then_some(start)
    }

    fn last_before(&self, key: &[u8]) -> Option<(&Bytes, &Span)> {
        self.spans.range::<[u8], _>((Unbounded, Excluded(key))).next_back()
    }

    fn remove(&mut self, start: &[u8]) -> Option<Span> {
        let span = self.spans.remove(start)?;
        self.bytes -= SPAN_BYTES + start.len() + span.end.len();
        Some(span)
    }
}
