//! Finds the local rows whose vectors are most similar to a query.
//!
//! Without a loaded vector cache, the search scans the rows. With one, it reads only the rows that
//! have changed since they were cached. The cache covers the whole table, so it may return rows
//! outside the searched ranges, which the coordinator ignores.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use schema::{KeyRange, NearestSearch, Order, Similarity};

use super::vectors::vector_reader;
use super::{CANDIDATE_BYTES_MAX, Candidates, ReplicaIndexes};
use crate::clock::Stopwatch;
use crate::faults::plant;
use crate::replica::FetchFailure;
use crate::store::engine::Tier;
use crate::store::index::LocalIndex;

/// If more rows than this wait to be cached, a scan is about as fast.
const CHANGES_MAX: usize = 50_000;

/// A scan gives up after this time. The coordinator then reads the rows in rounds.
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
}

struct ScoredRow(f32, Bytes);

impl ReplicaIndexes<'_> {
    /// Returns `None` if `index` is not a vector index, or the table is too large to scan.
    pub(super) fn find_nearest(
        &self,
        index: &LocalIndex,
        search: &NearestSearch,
        ranges: &[KeyRange],
        keys_max: usize,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Option<Candidates>, FetchFailure> {
        let Some(similarity) = index.definition.index.similarity() else { return Ok(None) };
        let mut ranking = Ranking {
            index,
            similarity,
            query: &search.query,
            keys_max,
            best: BinaryHeap::new(),
            bytes: 0,
            next_score: None,
        };
        if !self.rank_by_cache(&mut ranking)?
            && !self.rank_by_scan(ranges, &mut ranking, is_wanted)?
        {
            return Ok(None);
        }
        let keys = ranking.best.into_iter().map(|Reverse(ScoredRow(_, key))| key).collect();
        Ok(Some(Candidates { keys, frontier: None, next_score: ranking.next_score }))
    }

    /// Returns `false` if the cache cannot serve the search. Any rows that it has offered by then
    /// are only extra candidates.
    fn rank_by_cache(&self, ranking: &mut Ranking<'_>) -> Result<bool, FetchFailure> {
        let Ranking { index, query, keys_max, .. } = *ranking;
        let cache = index.vectors.load_full().filter(|cache| cache.is_loaded());
        let Some(cache) = cache else { return Ok(false) };
        let changes =
            cache.changed().first(CHANGES_MAX).filter(|changes| changes.len() < CHANGES_MAX);
        // The commit loop does not report changes to a cache that was discarded meanwhile.
        let is_current =
            index.vectors.load().as_ref().is_some_and(|current| Arc::ptr_eq(current, &cache));
        let Some(changes) = changes.filter(|_| is_current) else { return Ok(false) };
        cache.search_unlinked(query, |score, key| {
            plant!(self.replica.faults, SkipUnlinked, return);
            ranking.offer(score, key);
        });
        // One more vector than is kept gives the next score.
        if cache.search_graph(query, keys_max + 1, |score, key| ranking.offer(score, key)).is_err()
        {
            return Ok(false);
        }
        let snapshot = self.replica.engine.snapshot(Tier::Disk);
        let snapshot = snapshot.map_err(|error| self.replica.counters.damaged(&[], &error))?;
        let mut reader = vector_reader(snapshot.as_ref(), index);
        for (key, _) in changes {
            let value = snapshot.get(&key);
            if let Some(value) =
                value.map_err(|error| self.replica.counters.damaged(&key, &error))?
            {
                let vectors = reader(&key, value);
                ranking.score(
                    &key,
                    &vectors.map_err(|error| self.replica.counters.damaged(&key, &error))?,
                );
            }
        }
        Ok(true)
    }

    /// Returns `false` if the scan has taken too long, or is no longer wanted.
    fn rank_by_scan(
        &self,
        ranges: &[KeyRange],
        ranking: &mut Ranking<'_>,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<bool, FetchFailure> {
        let stopwatch = Stopwatch::start();
        let mut is_whole = Ok(true);
        let snapshot = self.replica.engine.snapshot(Tier::Disk);
        let snapshot = snapshot.map_err(|error| self.replica.counters.damaged(&[], &error))?;
        let mut reader = vector_reader(snapshot.as_ref(), ranking.index);
        for range in ranges {
            let scanned = snapshot.scan(range, Order::Forward, &mut |key, value| {
                let key = Bytes::copy_from_slice(key);
                let vectors = reader(&key, Bytes::copy_from_slice(value));
                let scored = vectors.map(|vectors| ranking.score(&key, &vectors));
                is_whole = scored.map(|()| stopwatch.elapsed() < SCAN_MAX && is_wanted());
                if is_whole == Ok(true) {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            });
            scanned.map_err(|error| self.replica.counters.damaged(range.start(), &error))?;
            if !is_whole.map_err(|error| self.replica.counters.damaged(range.start(), &error))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Ranking<'_> {
    /// Offers a row with the best score of its vectors.
    fn score(&mut self, key: &Bytes, vectors: &[Vec<f32>]) {
        let scores = vectors.iter().filter_map(|vector| self.similarity.score(self.query, vector));
        if let Some(score) = scores.reduce(f32::max) {
            self.offer(score, key);
        }
    }

    fn offer(&mut self, score: f32, key: &Bytes) {
        if Some(score) < self.next_score {
            return;
        }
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
