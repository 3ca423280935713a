//! The state machine of a scan: a range read over several ring partitions. It performs no I/O.
//!
//! ```text
//! cut      the range into segments with one replica set each, in token order
//! request  the first segment; raise the concurrency while segments hold few rows
//! join     the segments in order; if a segment has more rows, request the rest
//! answer   when the page is full or the range ends; if time runs short, with a partial page
//! ```
//!
//! A segment that cannot be read fails the scan only when the scan reaches it, because the page may
//! fill up earlier.
//!
//! Invariants: the result has whole segments and a prefix of one more, so no row is skipped.
//! At most [`WIDTH_MAX`] segments are in flight or buffered, and only the first may be large.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ring::{HostId, Placement, Ring, Token};
use schema::{KeyRange, Omitted, PageRows, TableEpoch};
use smallvec::{SmallVec, smallvec};

use super::page::RangePage;
use crate::coord::error::ReadError;
use crate::coord::read::gather::Hosts;
use crate::memory::LARGE_BYTES;

/// The maximum number of segments that are in flight or buffered.
const WIDTH_MAX: usize = 16;

/// A scan answers once its rows have this size.
const BYTES_MAX: usize = 4 << 20;

/// A part of a scan whose ring partitions all have the same replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanSegment {
    /// The token range.
    pub tokens: RangeInclusive<Token>,
    /// The keys that have not been read yet.
    pub range: KeyRange,
}

/// What the driver must do next for one scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScanStep {
    /// Read rows of a segment.
    Ask {
        /// The index of the segment.
        segment: usize,
        /// The maximum number of rows to request from each replica.
        rows_max: u32,
    },
    /// Answer the caller.
    Answer(Result<RangePage, ReadError>),
}

/// The steps after one event.
pub type ScanSteps = SmallVec<[ScanStep; 4]>;

/// One scan. It turns events into steps, and neither sends nor waits.
#[derive(Debug)]
pub struct ScanOp {
    segments: Vec<ScanSegment>,
    /// The index of the segment whose rows come next.
    front: usize,
    /// The index of the first segment that has not been requested.
    begun: usize,
    /// Buffered results that have not been joined yet, by segment index.
    answers: BTreeMap<usize, Result<RangePage, ReadError>>,
    /// How many segments are requested concurrently.
    width: usize,
    rows_max: u32,
    rows: PageRows,
    /// What was left out of the segments. Those rows count towards `rows_max`.
    omitted: Omitted,
    /// The approximate memory of `rows`. It includes what was left out, because the rows of a local
    /// page keep its whole buffer alive.
    bytes: usize,
    /// The last key that the scan has covered. It is a row's key if there was a row.
    last: Option<Bytes>,
    is_late: bool,
    is_answered: bool,
}

/// Cuts the part of `range` that lies within `tokens` into segments.
///
/// The segments are non-empty and in token order. There is at most one per ring partition.
pub fn cut(
    table_epoch: TableEpoch,
    ring: &Ring,
    placement: &Placement,
    tokens: &RangeInclusive<Token>,
    range: &KeyRange,
) -> Vec<ScanSegment> {
    let mut segments: Vec<([Hosts; 2], RangeInclusive<Token>)> = Vec::new();
    if tokens.is_empty() {
        return Vec::new();
    }
    let first = ring.partition_of(*tokens.start());
    let last = ring.partition_of(*tokens.end());
    for partition in ring.partitions().iter().filter(|partition| (first..=last).contains(partition))
    {
        let whole = ring.partitions().tokens_of(partition);
        let start = *whole.start().max(tokens.start());
        let end = *whole.end().min(tokens.end());
        // A moving ring partition has two replica sets. It joins its neighbour only if both match.
        let mut lists =
            placement.counted(partition).map(|counted| sorted(counted.replicas(partition)));
        let hosts = [0, 1].map(|_| lists.next().unwrap_or_default());
        match segments.last_mut() {
            Some((before, joined)) if *before == hosts => *joined = *joined.start()..=end,
            _ => segments.push((hosts, start..=end)),
        }
    }
    let segment = |(_, tokens): ([Hosts; 2], RangeInclusive<Token>)| {
        let range = range.within(&table_epoch.range_of_tokens(&tokens));
        ScanSegment { tokens, range }
    };
    segments.into_iter().map(segment).filter(|segment| !segment.range.is_empty()).collect()
}

fn sorted(hosts: &[HostId]) -> Hosts {
    let mut hosts = Hosts::from_slice(hosts);
    hosts.sort_unstable();
    hosts
}

impl ScanOp {
    /// Starts a scan of `segments` for `rows_max` rows.
    pub fn begin(segments: Vec<ScanSegment>, rows_max: u32) -> (Self, ScanSteps) {
        let mut op = Self {
            segments,
            front: 0,
            begun: 0,
            answers: BTreeMap::new(),
            width: 1,
            rows_max: rows_max.max(1),
            rows: PageRows::default(),
            omitted: Omitted::default(),
            bytes: 0,
            last: None,
            is_late: false,
            is_answered: false,
        };
        let steps = op.settle();
        (op, steps)
    }

    /// Returns a segment, with its unread key range.
    pub fn segment(&self, number: usize) -> &ScanSegment {
        &self.segments[number]
    }

    /// Whether the rows of another segment come first.
    pub fn is_ahead(&self, segment: usize) -> bool {
        segment > self.front
    }

    /// The approximate memory of the rows that were joined so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// A read of a segment has returned a page or has failed.
    pub fn on_page(&mut self, segment: usize, page: Result<RangePage, ReadError>) -> ScanSteps {
        self.answers.insert(segment, page);
        self.settle()
    }

    /// Time is running short. The scan answers with a partial page as soon as it has made progress.
    pub fn on_late(&mut self) -> ScanSteps {
        self.is_late = true;
        self.settle()
    }

    fn settle(&mut self) -> ScanSteps {
        while !self.is_answered {
            if self.front == self.segments.len() {
                return self.answer(None);
            }
            if self.is_enough() {
                let last = self.last.take();
                return self.answer(last);
            }
            match self.answers.remove(&self.front) {
                Some(Ok(page)) => {
                    if let Some(again) = self.join(page) {
                        return smallvec![again];
                    }
                }
                Some(Err(ReadError::OverLimit { .. })) => {
                    self.width = 1;
                    return smallvec![ScanStep::Ask {
                        segment: self.front,
                        rows_max: self.wanted()
                    }];
                }
                Some(Err(error)) => {
                    self.is_answered = true;
                    return smallvec![ScanStep::Answer(Err(error))];
                }
                None => return self.ask_more(),
            }
        }
        ScanSteps::new()
    }

    /// Appends a page of the front segment. Returns a request for its rest, if needed.
    fn join(&mut self, page: RangePage) -> Option<ScanStep> {
        if let Some(key) = page.omitted.last.clone().or_else(|| page.rows.last_key()) {
            self.last = Some(key);
        }
        let bytes = page.rows.bytes() + page.omitted.bytes;
        self.bytes += bytes;
        self.rows.append(page.rows);
        self.omitted.add(page.omitted);
        let Some(last) = page.resume_after else {
            self.front += 1;
            // The segment is exhausted. If it was small, rows are sparse: double the concurrency.
            self.width = if bytes < LARGE_BYTES / 2 { (self.width * 2).min(WIDTH_MAX) } else { 1 };
            return None;
        };
        let segment = &mut self.segments[self.front];
        segment.range = segment.range.after(&last);
        self.last = Some(last);
        if segment.range.is_empty() {
            self.front += 1;
            return None;
        }
        (!self.is_enough()).then(|| ScanStep::Ask { segment: self.front, rows_max: self.wanted() })
    }

    fn ask_more(&mut self) -> ScanSteps {
        let until = self.segments.len().min(self.front + self.width);
        let rows_max = self.wanted();
        let asks = self.begun..until;
        self.begun = self.begun.max(until);
        asks.map(|segment| ScanStep::Ask { segment, rows_max }).collect()
    }

    fn wanted(&self) -> u32 {
        let have = u32::try_from(self.rows.len() + self.omitted.rows).unwrap_or(u32::MAX);
        self.rows_max.saturating_sub(have).max(1)
    }

    fn is_enough(&self) -> bool {
        self.rows.len() + self.omitted.rows >= self.rows_max as usize
            || self.bytes >= BYTES_MAX
            || (self.is_late && self.last.is_some())
    }

    fn answer(&mut self, resume_after: Option<Bytes>) -> ScanSteps {
        self.is_answered = true;
        let rows = std::mem::take(&mut self.rows);
        let omitted = std::mem::take(&mut self.omitted);
        smallvec![ScanStep::Answer(Ok(RangePage { rows, resume_after, omitted }))]
    }
}

#[cfg(test)]
mod tests;
