//! Finds the local rows whose vectors are most similar to a query.
//!
//! Without a graph, the search scans the rows. With one, it scores only the rows that have changed
//! since they were added. The graph covers the whole table, so it may return rows outside the
//! searched ranges, which the coordinator ignores.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::ops::ControlFlow;
use std::sync::atomic;
use std::time::Duration;

use bytes::Bytes;
use schema::{CopyError, KeyRange, NearestSearch, Order, Similarity};

use super::{CANDIDATE_BYTES_MAX, Candidates};
use crate::clock::Stopwatch;
use crate::replica::{FetchFailure, Replica};
use crate::store::engine::Family;
use crate::store::index::LocalIndex;

/// A scan of this many vectors causes a graph to be loaded. The simulation has only a few rows.
const GRAPH_MIN: usize = 2_000;

/// If more rows than this wait to be added to the graph, a scan is about as fast.
const CHANGES_MAX: usize = 50_000;

/// A scan cannot be cancelled, so it gives up after this time. The coordinator then reads the rows
/// in rounds.
const SCAN_MAX: Duration = Duration::from_secs(3);

/// The best rows so far.
struct Ranking<'a> {
    index: &'a LocalIndex,
    similarity: Similarity,
    query: &'a [f32],
    keys_max: usize,
    best: BinaryHeap<Reverse<ScoredRow>>,
    bytes: usize,
    next_score: Option<f32>,
    /// The number of vectors that were scored.
    scored: usize,
}

struct ScoredRow(f32, Bytes);

impl Replica {
    /// Returns `None` if `index` is not a vector index, or the table is too large to scan.
    pub(super) fn find_nearest(
        &self,
        index: &LocalIndex,
        search: &NearestSearch,
        ranges: &[KeyRange],
        keys_max: usize,
    ) -> Result<Option<Candidates>, FetchFailure> {
        let Some(similarity) = index.definition.index.similarity else { return Ok(None) };
        let mut ranking = Ranking {
            index,
            similarity,
            query: &search.query,
            keys_max,
            best: BinaryHeap::new(),
            bytes: 0,
            next_score: None,
            scored: 0,
        };
        if !self.rank_by_graph(&mut ranking)? {
            let is_whole = self.rank_by_scan(ranges, &mut ranking)?;
            if !is_whole || ranking.scored >= self.piece_rows.unwrap_or(GRAPH_MIN) {
                index.wants_graph.store(true, atomic::Ordering::Relaxed);
            }
            if !is_whole {
                return Ok(None);
            }
        }
        let keys = ranking.best.into_iter().map(|Reverse(ScoredRow(_, key))| key).collect();
        Ok(Some(Candidates { keys, frontier: None, next_score: ranking.next_score }))
    }

    /// Returns `false` if no graph can answer.
    fn rank_by_graph(&self, ranking: &mut Ranking<'_>) -> Result<bool, FetchFailure> {
        let graph = ranking.index.graph.load_full().filter(|graph| graph.is_loaded());
        let Some(graph) = graph else { return Ok(false) };
        let changes = graph.changes(CHANGES_MAX).filter(|changes| changes.len() < CHANGES_MAX);
        let Some(changes) = changes else { return Ok(false) };
        // One more vector than is kept gives the next score.
        let Ok(found) = graph.search(ranking.query, ranking.keys_max + 1) else { return Ok(false) };
        // The commit loop does not report changes to a graph that was discarded meanwhile.
        if !ranking.index.graph.load().as_ref().is_some_and(|it| std::sync::Arc::ptr_eq(it, &graph))
        {
            return Ok(false);
        }
        for (score, key) in found {
            ranking.offer(score, &key);
        }
        for (key, _) in changes {
            let value = self.engine.get_stored(Family::Rows, &key);
            if let Some(value) = value.map_err(|error| self.counters.damaged(&key, &error))? {
                ranking.score(&key, &value).map_err(|error| self.counters.damaged(&key, &error))?;
            }
        }
        Ok(true)
    }

    /// Returns `false` if the scan has taken too long.
    fn rank_by_scan(
        &self,
        ranges: &[KeyRange],
        ranking: &mut Ranking<'_>,
    ) -> Result<bool, FetchFailure> {
        let (stopwatch, mut is_whole) = (Stopwatch::start(), Ok(true));
        for range in ranges {
            let scanned =
                self.engine.scan(Family::Rows, range, Order::Forward, &mut |key, value| {
                    let scored =
                        ranking.score(&Bytes::copy_from_slice(key), &Bytes::copy_from_slice(value));
                    is_whole = scored.map(|()| stopwatch.elapsed() < SCAN_MAX);
                    if is_whole == Ok(true) {
                        ControlFlow::Continue(())
                    } else {
                        ControlFlow::Break(())
                    }
                });
            scanned.map_err(|error| self.counters.damaged(range.start(), &error))?;
            if !is_whole.map_err(|error| self.counters.damaged(range.start(), &error))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Ranking<'_> {
    /// Offers a row with the best score of its vectors.
    fn score(&mut self, key: &Bytes, value: &Bytes) -> Result<(), CopyError> {
        let mut best = None;
        self.index.indexer.vectors(key, value, &mut |vector| {
            self.scored += 1;
            best =
                best.into_iter().chain(self.similarity.score(self.query, vector)).reduce(f32::max);
        })?;
        if let Some(score) = best {
            self.offer(score, key);
        }
        Ok(())
    }

    fn offer(&mut self, score: f32, key: &Bytes) {
        self.bytes += key.len();
        self.best.push(Reverse(ScoredRow(score, key.clone())));
        while (self.best.len() > self.keys_max || self.bytes > CANDIDATE_BYTES_MAX)
            && let Some(Reverse(ScoredRow(score, key))) = self.best.pop()
        {
            self.bytes -= key.len();
            self.next_score = Some(self.next_score.map_or(score, |known| known.max(score)));
        }
    }
}

/// Among equal scores, the lower key is the better row.
impl Ord for ScoredRow {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.total_cmp(&other.0).then_with(|| other.1.cmp(&self.1))
    }
}

impl PartialOrd for ScoredRow {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ScoredRow {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ScoredRow {}
