//! Finds the lowest row keys among the entries of some terms. It performs no I/O.
//!
//! Entries are sorted by bucket, term and row key. The walk visits the buckets in order, and keeps
//! the lowest row keys of all matching terms. It ends with the first bucket that has more of them
//! than it may keep.
//!
//! The more entries match a range of terms, the longer a walk takes, and the sooner a scan of the
//! rows finds enough matches. Both cost about the same if one bucket has √(entries × wanted rows)
//! matches, so the walk gives up there.

use std::collections::BTreeMap;

use bytes::Bytes;
use schema::{IndexId, IndexSearch, KeyRange, TableEpoch};

use super::CANDIDATE_BYTES_MAX;
use crate::store::engine::Seek;
use crate::store::index::LocalIndex;
use crate::store::index::entry::{self, Entry, TABLE_EPOCH_LEN};

/// The bounds of the number of entries that a walk may visit.
const VISITS: (usize, usize) = (4_096, 200_000);

/// A seek costs about as much as this many steps, so that many are tried first.
const STEPS_PER_SEEK: u32 = 4;

/// Row keys in order, each with one of its entries.
type Found = Vec<(Bytes, Bytes)>;

/// One pass over the entries of an index.
pub(super) struct Walk {
    index: IndexId,
    table_epoch: TableEpoch,
    /// The ranges of stored terms.
    terms: Vec<(Vec<u8>, Vec<u8>)>,
    /// The ranges of row keys, without their table epoch.
    tails: Vec<KeyRange>,
    rows_max: usize,
    /// The lowest tails so far, each with an entry.
    lowest: BTreeMap<Bytes, Bytes>,
    bytes: usize,
    /// The lowest tail that `lowest` had no room for.
    ceiling: Option<Bytes>,
    bucket: u8,
    visits: usize,
    visits_max: usize,
    /// The term of the last entry, and how many of its entries in a row were of no use.
    passed: (Vec<u8>, u32),
}

impl Walk {
    pub(super) fn new(
        index: &LocalIndex,
        search: &IndexSearch,
        ranges: &[KeyRange],
        rows_max: usize,
    ) -> Self {
        let entries = usize::try_from(index.counts.entries()).unwrap_or(usize::MAX);
        let prefix = entry::row_key(index.table_epoch(), &[]);
        let tails = ranges.iter().map(|range| range.strip_prefix(&prefix));
        let tails: Vec<_> = tails.filter(|range| !range.is_empty()).collect();
        Self {
            index: index.id(),
            table_epoch: index.table_epoch(),
            terms: entry::stored_ranges(&search.terms),
            bucket: tails.first().map_or(0, |first| entry::bucket_of(first.start())),
            tails,
            rows_max,
            lowest: BTreeMap::new(),
            bytes: 0,
            ceiling: None,
            visits: 0,
            visits_max: entries.saturating_mul(rows_max).isqrt().clamp(VISITS.0, VISITS.1),
            passed: (Vec::new(), 0),
        }
    }

    /// The keys of the entries in the buckets that the row keys touch.
    pub(super) fn entry_range(&self) -> KeyRange {
        let last = self.tails.last().and_then(KeyRange::end).map(|end| entry::bucket_of(end));
        let end = last.map_or(u8::MAX, |last| last + 1);
        KeyRange::between(self.position(self.bucket, &[], &[]), self.position(end, &[], &[]))
    }

    /// Takes an entry, and returns where to continue.
    pub(super) fn visit(&mut self, key: &[u8]) -> Seek {
        let Some(entry) = Entry::read(key) else { return Seek::Next };
        if entry.bucket != self.bucket && self.ceiling.is_some() {
            return Seek::Stop;
        }
        (self.bucket, self.visits) = (entry.bucket, self.visits + 1);
        if self.visits > self.visits_max {
            return Seek::Stop;
        }
        let next = self.terms.partition_point(|(_, end)| end.as_slice() <= entry.term);
        match self.terms.get(next) {
            None => Seek::To(self.position(entry.bucket.saturating_add(1), &[], &[])),
            Some((start, _)) if entry.term < start.as_slice() => {
                Seek::To(self.position(entry.bucket, start, &[]))
            }
            Some(_) => self.visit_match(key, entry),
        }
    }

    /// Returns the rows, and the last key that was examined if more may follow. Returns `None` if
    /// the first bucket has too many entries.
    pub(super) fn finish(mut self) -> Option<(Found, Option<Bytes>)> {
        let mut frontier = self.ceiling.and(self.lowest.keys().next_back().cloned());
        if self.visits > self.visits_max {
            let start = Bytes::copy_from_slice(&entry::start_of(self.bucket));
            self.tails.first().filter(|first| *first.start() < start)?;
            self.lowest.split_off(&start);
            frontier = Some(start);
        }
        let row_key = |tail: Bytes| entry::row_key(self.table_epoch, &tail);
        let found = self.lowest.into_iter().map(|(tail, entry)| (row_key(tail), entry)).collect();
        Some((found, frontier.map(row_key)))
    }

    fn visit_match(&mut self, key: &[u8], entry: Entry<'_>) -> Seek {
        let is_below = |end: Option<&Bytes>| end.is_none_or(|end| entry.tail < end.as_ref());
        let next = self.tails.partition_point(|range| !is_below(range.end()));
        let range = self.tails.get(next).filter(|_| is_below(self.ceiling.as_ref()));
        if range.is_some_and(|range| range.contains(entry.tail)) {
            self.keep(key, entry.tail.len());
            return Seek::Next;
        }
        if self.passed.0 != entry.term {
            entry.term.clone_into(&mut self.passed.0);
            self.passed.1 = 0;
        }
        self.passed.1 = (self.passed.1 + 1) % STEPS_PER_SEEK;
        match range {
            _ if self.passed.1 != 0 => Seek::Next,
            Some(range) => Seek::To(self.position(entry.bucket, entry.term, range.start())),
            None => Seek::To(self.after_term(entry)),
        }
    }

    fn keep(&mut self, key: &[u8], tail_len: usize) {
        let key = Bytes::copy_from_slice(key);
        if self.lowest.insert(key.slice(key.len() - tail_len..), key).is_none() {
            self.bytes += TABLE_EPOCH_LEN + tail_len;
        }
        while (self.lowest.len() > self.rows_max || self.bytes > CANDIDATE_BYTES_MAX)
            && self.lowest.len() > 1
            && let Some((tail, _)) = self.lowest.pop_last()
        {
            self.bytes -= TABLE_EPOCH_LEN + tail.len();
            self.ceiling = Some(tail);
        }
    }

    fn after_term(&self, entry: Entry<'_>) -> Vec<u8> {
        let of_term = KeyRange::prefix(self.position(entry.bucket, entry.term, &[]));
        of_term.end().expect("an entry's key has a byte below 0xFF").to_vec()
    }

    fn position(&self, bucket: u8, term: &[u8], tail: &[u8]) -> Vec<u8> {
        Entry { bucket, term, tail }.to_key(self.index)
    }
}
