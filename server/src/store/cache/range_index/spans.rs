//! Spans of shadowed or dead rows in a CQL partition: disjoint key ranges that reads seek past.
//!
//! A write removes the whole span that it falls into, and the next read scans that span again. A
//! long run of such rows is therefore held as adjacent spans of limited size.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use schema::{KeyRange, Order};

/// The maximum number of rows in a shadowed span.
pub const SPAN_ROWS_MAX: usize = 4_096;

/// A dead span is shorter, because a read that starts or ends inside it must scan its part.
pub const DEAD_SPAN_ROWS_MAX: usize = 1_024;

/// One lookup examines at most this many spans, because commits wait for it.
const JOINED_MAX: usize = 1_024;

/// The approximate size of a span in memory, excluding its keys.
const SPAN_BYTES: usize = 200;

/// The rows of a span. A shadowed span has only their count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SpanRows {
    /// The number of rows.
    pub count: usize,
    /// The wrapping sum of their hashes, which does not depend on how rows are divided into spans.
    pub hash: u128,
    /// The time from which all of them are dead.
    pub dead_from_us: Option<i64>,
}

/// Disjoint spans, by their inclusive start key.
#[derive(Default)]
pub(super) struct Spans<const ROWS_MAX: usize> {
    spans: BTreeMap<Bytes, Span>,
    bytes: usize,
}

struct Span {
    /// The exclusive end key.
    end: Bytes,
    rows: SpanRows,
    /// The sequence number of the snapshot that was scanned. An older snapshot may have live rows.
    since: u64,
}

impl SpanRows {
    /// Adds other rows.
    pub fn add(&mut self, other: Self) {
        self.count += other.count;
        self.hash = self.hash.wrapping_add(other.hash);
        self.dead_from_us = self.dead_from_us.max(other.dead_from_us);
    }
}

impl<const ROWS_MAX: usize> Spans<ROWS_MAX> {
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

    /// Like [`Self::next`], for the spans that lie wholly within `range` and are dead at `now_us`.
    pub(super) fn first_dead(
        &self,
        range: &KeyRange,
        order: Order,
        sequence: u64,
        now_us: i64,
    ) -> Option<(KeyRange, SpanRows)> {
        let limit = range.end().filter(|_| !range.is_empty())?;
        let mut within = self.spans.range::<Bytes, _>(range.start()..limit);
        let next = || if order == Order::Forward { within.next() } else { within.next_back() };
        let mut spans = std::iter::from_fn(next).take(JOINED_MAX).filter(|(_, span)| {
            span.end <= *limit && span.since <= sequence && span.rows.dead_from_us <= Some(now_us)
        });
        let (mut start, first) = spans.next()?;
        let mut end = &first.end;
        let mut rows = first.rows;
        for (next_start, next) in spans {
            if next_start == end {
                end = &next.end;
            } else if next.end == *start {
                start = next_start;
            } else {
                break;
            }
            rows.add(next.rows);
        }
        Some((KeyRange::between(start.clone(), end.clone()), rows))
    }

    /// Adds a span. It replaces the spans that it overlaps, and absorbs small ones that adjoin it.
    pub(super) fn insert(&mut self, mut start: Bytes, end: Bytes, rows: SpanRows, since: u64) {
        while let Some((other, _)) = self.last_before(&end).filter(|(_, span)| span.end > start) {
            self.remove(&other.clone());
        }
        let mut span = Span { end, rows, since };
        let before = self.last_before(&start);
        let before = before
            .filter(|(_, span)| span.end == start && span.rows.count + rows.count <= ROWS_MAX);
        if let Some(first) = before.map(|(first, _)| first.clone())
            && let Some(before) = self.remove(&first)
        {
            span.rows.add(before.rows);
            (start, span.since) = (first, since.max(before.since));
        }
        if self
            .spans
            .get(&span.end)
            .is_some_and(|next| span.rows.count + next.rows.count <= ROWS_MAX)
            && let Some(after) = self.remove(&span.end)
        {
            span.rows.add(after.rows);
            (span.end, span.since) = (after.end, span.since.max(after.since));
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

    pub(super) fn is_empty(&self) -> bool {
        self.spans.is_empty()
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
