//! Plans the requests for one streamed file, so that several pages are in flight.
//!
//! Only a response tells where its page ends. But tokens are uniformly distributed, so a full page
//! shows how many tokens fill one. The following requests each ask for a slice of somewhat fewer.
//! If a slice exceeds a page after all, its rest is requested next. A CQL partition has one token,
//! so its pages follow each other.
//!
//! Invariant: the received pages and the slices in flight cover the start of the span without gaps.

use repair::compare::Span;

use super::spans::{key_of, prefix_of};

/// The most pages in flight.
const PAGES_MAX: usize = 8;

pub(super) struct ReadAhead {
    /// The keys that no request has asked for.
    unasked: Span,
    /// The number of tokens in a slice, or 0 if it is unknown.
    width: u128,
    /// The size of the last full page.
    page_bytes: usize,
    /// Begins with one page and grows with each response, so that a slow link has a short queue.
    window: usize,
}

impl ReadAhead {
    pub(super) fn new(span: Span) -> Self {
        Self { unasked: span, width: 0, page_bytes: 0, window: 1 }
    }

    /// Returns the slice to request after those `in_flight`, if the file has `room` bytes for it.
    pub(super) fn next_slice(&mut self, in_flight: usize, room: usize) -> Option<Span> {
        let is_full = in_flight >= self.window || in_flight * self.page_bytes >= room;
        if is_full || self.unasked.is_empty() {
            return None;
        }
        let mut end = self.unasked.end.clone();
        if self.width > 0 {
            end = end.min(key_of(prefix_of(&self.unasked.start).saturating_add(self.width)));
        }
        Some(std::mem::replace(&mut self.unasked.start, end.clone())..end)
    }

    /// Records the response to the first slice in flight: `bytes` of rows, without those in `rest`.
    /// Returns what must be received before the other slices.
    pub(super) fn note(&mut self, asked: &Span, rest: Span, bytes: usize) -> Option<Span> {
        let width = prefix_of(&rest.start) - prefix_of(&asked.start);
        self.window = (self.window + 1).min(PAGES_MAX);
        if rest.is_empty() {
            if bytes <= self.page_bytes / 3 {
                self.width = self.width.max(width.saturating_mul(2));
            }
            return None;
        }
        (self.width, self.page_bytes) = (width / 4 * 3, bytes);
        if rest.end == self.unasked.start {
            self.unasked.start = rest.start;
            return None;
        }
        Some(rest)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use bytes::Bytes;
    use ring::Token;
    use schema::{RowKey, TableEpoch};

    use super::super::span_of;
    use super::*;

    const PAGES: usize = 100;
    const PAGE_ROWS: usize = 200;

    /// Streams a table, checks that every row arrives once, and returns the round trips.
    fn round_trips(partition_rows: usize) -> usize {
        let table = TableEpoch { table: 1, epoch: 0 };
        let key = |row: usize| {
            let partition = (row / partition_rows).to_be_bytes();
            RowKey::new(table, Token::of_key(&partition), &partition, &row.to_be_bytes()).into()
        };
        let mut keys: Vec<Bytes> = (0..PAGES * PAGE_ROWS).map(key).collect();
        keys.sort();
        let span = span_of(table, &(Token::new(i64::MIN)..=Token::new(i64::MAX)));
        let mut plan = ReadAhead::new(span);
        let mut in_flight = VecDeque::new();
        let mut now = 0;
        let mut received = 0;
        loop {
            while let Some(slice) = plan.next_slice(in_flight.len(), usize::MAX) {
                in_flight.push_back((slice, now + 1));
            }
            let Some((asked, arrival)) = in_flight.pop_front() else { break };
            assert_eq!(keys.partition_point(|key| *key < asked.start), received);
            let rows = &keys[received..keys.partition_point(|key| *key < asked.end)];
            let rest = rows.get(PAGE_ROWS).unwrap_or(&asked.end).clone()..asked.end.clone();
            let count = rows.len().min(PAGE_ROWS);
            (now, received) = (usize::max(now, arrival), received + count);
            if let Some(rest) = plan.note(&asked, rest, count) {
                in_flight.push_front((rest, now + 1));
            }
        }
        assert_eq!(received, keys.len());
        now
    }

    #[test]
    fn small_partitions_share_round_trips_and_wide_ones_need_hardly_more_than_their_pages() {
        let trips = [1, 10, 150, 700, PAGES * PAGE_ROWS].map(round_trips);
        assert!(trips[0] <= PAGES / 4 && trips[1] <= PAGES / 2, "{trips:?}");
        assert!(trips.iter().all(|it| *it <= PAGES + PAGES / 5), "{trips:?}");
    }
}
