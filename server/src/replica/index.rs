//! Searches of the local secondary indexes, and the steps of their upkeep.
//!
//! | file | purpose |
//! | --- | --- |
//! | `walk` | finds the lowest row keys among the entries of some terms |
//! | `view` | walks the entries of a materialized view in order |
//! | `nearest` | finds the rows with the most similar vectors |
//! | `build` | follows the schema, and indexes the existing rows |
//! | `sweep` | deletes stale entries |
//! | `vectors` | loads the vectors of a vector index, and keeps them current |
//!
//! A search returns only keys. The coordinator then reads these rows from all replicas that its
//! level needs, because a replica that did not offer a row may have a newer version of it.
//!
//! Invariant: a search returns every row up to its frontier that has a term of the search.

mod build;
mod nearest;
mod sweep;
mod vectors;
mod view;
mod walk;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use schema::{IndexId, IndexSearch, KeyRange, NearestSearch, Order, TableEpoch, ViewSearch};
use serde::{Deserialize, Serialize};

pub use self::build::IndexError;
pub use self::sweep::Sweep;
use self::walk::Walk;
use super::{FetchFailure, Replica};
use crate::faults::plant;
use crate::store::engine::{EngineError, Family, Seek, Tier};
use crate::store::index::entry::{self, Entry};
use crate::store::index::{GapMeter, LocalIndex, RowCheck, UnreadableRow};

/// The maximum size of the keys that one search returns.
pub const CANDIDATE_BYTES_MAX: usize = 1 << 20;

/// The number of vector searches that run at once. One may scan for seconds, so they must leave most
/// threads of the disk pool to other reads.
pub(super) const VECTOR_SEARCHES_MAX: usize = 16;

/// A search for more keys runs on the threads for expensive requests.
const CHEAP_KEYS_MAX: u32 = 256;

/// A search examines this many rows for each key that it may return, because entries may be stale.
const EXAMINED_PER_KEY: usize = 2;
const EXAMINED_MIN: usize = 64;

/// The operations on the secondary indexes and materialized views of one replica.
pub struct ReplicaIndexes<'a> {
    replica: &'a Arc<Replica>,
}

/// What a search looks for. Nodes exchange it, so variants may only be appended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum SearchQuery {
    /// The first rows that have one of some terms.
    Terms(IndexSearch),
    /// The rows with the most similar vectors.
    Nearest(NearestSearch),
    /// The first rows of a materialized view. A view exists only if all members know this variant.
    View(ViewSearch),
}

/// A search of one replica.
#[derive(Debug, Clone)]
pub struct LocalSearch {
    /// The table.
    pub table_epoch: TableEpoch,
    /// The keys to search. The ranges are sorted and disjoint.
    pub ranges: Vec<KeyRange>,
    /// What to look for.
    pub query: Arc<SearchQuery>,
    /// The maximum number of keys to return.
    pub keys_max: u32,
}

/// The rows that a search has found.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Candidates {
    /// The keys. That of a static row stands for its whole CQL partition. For a view, they are the
    /// keys of its entries, and the frontier is a row key of the view.
    pub keys: Vec<Bytes>,
    /// The last key that a search for terms has examined, unless it has reached the end.
    pub frontier: Option<Bytes>,
    /// The best score among the vectors that are left out, if any are.
    pub next_score: Option<f32>,
}

/// The state of a local index, for operators.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct IndexState {
    /// Whether searches use it.
    pub is_built: bool,
    /// The share of the token ring that the build has covered, or of the vectors that are linked.
    pub progress: f64,
    /// The approximate number of entries, or the number of vectors in memory.
    pub entries: u64,
    /// The approximate size in SSTables, or of the vectors in memory.
    pub bytes: u64,
    /// The stale entries that were deleted since the node started.
    pub removed: u64,
}

impl SearchQuery {
    /// The index that is searched.
    pub fn index(&self) -> IndexId {
        match self {
            Self::Terms(search) => search.index,
            Self::Nearest(search) => search.index,
            Self::View(search) => search.index,
        }
    }

    /// The direction in which the search passes the keys.
    pub fn order(&self) -> Order {
        if let Self::View(search) = self { search.order() } else { Order::Forward }
    }
}

impl Replica {
    /// The secondary indexes and materialized views.
    pub fn indexes(self: &Arc<Self>) -> ReplicaIndexes<'_> {
        ReplicaIndexes { replica: self }
    }
}

impl ReplicaIndexes<'_> {
    /// Returns the local indexes.
    pub fn all(&self) -> Vec<Arc<LocalIndex>> {
        self.replica.commits.indexes().all()
    }

    /// Returns an index if it covers all rows of this store.
    fn built_index(&self, table_epoch: TableEpoch, id: IndexId) -> Option<Arc<LocalIndex>> {
        let index = self.replica.commits.indexes().get(table_epoch, id)?;
        let mut is_built = index.unbuilt().is_none();
        plant!(self.replica.faults, SearchHalfBuilt, is_built = true);
        (is_built && self.is_of_this_store(&index)).then_some(index)
    }

    /// Searches an index. Returns `None` if the rows must be scanned instead, because the index is
    /// not built or has too many entries to sort.
    ///
    /// # Errors
    /// The index is unreadable, or the replica is fenced.
    pub async fn search(&self, search: LocalSearch) -> Result<Option<Candidates>, FetchFailure> {
        let permit = match *search.query {
            SearchQuery::Terms(_) | SearchQuery::View(_) => None,
            SearchQuery::Nearest(_) => {
                Some(Arc::clone(&self.replica.vector_searches).acquire_owned().await)
            }
        };
        let is_expensive = permit.is_some() || search.keys_max > CHEAP_KEYS_MAX;
        // A scan stops when this future is dropped.
        let caller = Arc::new(());
        let waiting = Arc::downgrade(&caller);
        let replica = Arc::clone(self.replica);
        let run = move || {
            let _permit = permit;
            replica.indexes().search_now(&search, &|| waiting.strong_count() > 0)
        };
        // A search can take many milliseconds, so it does not run on a thread that serves requests.
        let found = match &self.replica.disk_pool {
            Some(pool) if is_expensive => pool.run_scan(run).await,
            _ => self.replica.run_long(run).await,
        };
        let found = found.ok_or(FetchFailure)??;
        self.replica.counters.index_searches.increment();
        self.replica.counters.index_searches_declined.add(found.is_none().into());
        Ok(found)
    }

    fn search_now(
        &self,
        search: &LocalSearch,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Option<Candidates>, FetchFailure> {
        if self.replica.is_fenced() {
            return Err(FetchFailure);
        }
        let Some(index) = self.built_index(search.table_epoch, search.query.index()) else {
            return Ok(None);
        };
        let keys_max = (search.keys_max as usize).max(1);
        let found = match &*search.query {
            SearchQuery::Terms(terms) => {
                self.find_terms(&index, terms, &search.ranges, keys_max)?
            }
            SearchQuery::View(query) => {
                Some(self.find_in_view(&index, query, &search.ranges, keys_max)?)
            }
            SearchQuery::Nearest(query) => {
                self.find_nearest(&index, query, &search.ranges, keys_max, is_wanted)?
            }
        };
        Ok(if index.is_retired() { None } else { found })
    }

    fn find_terms(
        &self,
        index: &LocalIndex,
        search: &IndexSearch,
        ranges: &[KeyRange],
        keys_max: usize,
    ) -> Result<Option<Candidates>, FetchFailure> {
        let examined_max = keys_max.saturating_mul(EXAMINED_PER_KEY).max(EXAMINED_MIN);
        let mut walk = Walk::new(index, search, ranges, examined_max);
        let range = walk.entry_range();
        // Without one snapshot, a row that is rewritten during the search could escape.
        let snapshot = self.replica.engine.snapshot(Tier::Disk);
        let snapshot =
            snapshot.map_err(|error| self.replica.counters.damaged(range.start(), &error))?;
        let mut meter = GapMeter::new(snapshot.as_ref(), &range, Order::Forward);
        let walked = snapshot.seek_keys(Family::Derived, &range, &mut |key| {
            meter.move_to(key);
            let seek = walk.visit(key);
            if let Seek::To(target) = &seek {
                meter.move_to(target);
            }
            seek
        });
        meter.finish(&self.replica.garbage.gaps);
        walked.map_err(|error| self.replica.counters.damaged(range.start(), &error))?;
        let Some((entries, mut frontier)) = walk.finish() else { return Ok(None) };
        let mut check = RowCheck::new(index, |key| snapshot.get(key));
        let mut keys: Vec<Bytes> = Vec::new();
        for (key, entry) in entries {
            if keys.len() == keys_max {
                frontier = keys.last().cloned();
                break;
            }
            let is_candidate =
                has_term(index, &mut check, &key, &entry[..], |term| search.contains(term));
            keys.extend(is_candidate.then_some(key));
        }
        Ok(Some(Candidates { keys, frontier, next_score: None }))
    }

    /// Returns the state of an index. It is the initial one if the node has not begun the build.
    pub fn state(&self, table_epoch: TableEpoch, id: IndexId) -> IndexState {
        let index = self.replica.commits.indexes().get(table_epoch, id);
        let Some(index) = index.filter(|index| self.is_of_this_store(index)) else {
            return IndexState::default();
        };
        if index.definition.index.similarity().is_some() {
            return self.vector_index_state(&index);
        }
        let unbuilt = index.unbuilt();
        // Rows are spread evenly over the tokens, and the build takes them in order.
        let share = |rest: KeyRange| {
            let tail = rest.start().get(entry::TABLE_EPOCH_LEN..).and_then(<[u8]>::first_chunk);
            tail.map_or(0.0, |prefix| f64::from(u16::from_be_bytes(*prefix)) / 65_536.0)
        };
        IndexState {
            is_built: unbuilt.is_none(),
            progress: unbuilt.map_or(1.0, share),
            entries: index.counts.entries(),
            bytes: self.replica.engine.maintenance().bytes_of(Family::Derived, &entry::range(id)),
            removed: index.counts.removed(),
        }
    }

    fn is_of_this_store(&self, index: &LocalIndex) -> bool {
        index.definition.store == self.replica.store_identity().store
    }
}

/// Whether the row of an entry may still have a term that `is_wanted`. Queues a stale or expired
/// entry for cleanup.
fn has_term(
    index: &LocalIndex,
    check: &mut RowCheck<'_, impl Fn(&[u8]) -> Result<Option<Bytes>, EngineError>>,
    key: &Bytes,
    entry: &[u8],
    is_wanted: impl Fn(&[u8]) -> bool,
) -> bool {
    let matches_at = |value: &Bytes, now_us: i64| {
        let mut is_found = false;
        let visit = &mut |term: &[u8]| is_found |= is_wanted(term);
        index.indexer.unexpired_terms(key, value, now_us, visit).is_err() || is_found
    };
    let matches = |value: &Bytes| {
        if matches_at(value, index.expired_us.load(Ordering::Relaxed)) {
            return true;
        }
        // An expired value is still offered, because the coordinator's clock decides the result.
        let is_expired = matches_at(value, i64::MIN);
        if is_expired {
            index.expired.push(entry);
        }
        is_expired
    };
    match check.stored(key) {
        // The read of an unreadable row fails here, and turns to another replica.
        Err(UnreadableRow) => true,
        Ok(Some(stored)) if matches(&stored) => {
            let visible = check.unshadowed(key, stored.clone());
            visible.map_or(true, |visible| visible == stored || matches(&visible))
        }
        Ok(_) => {
            if Entry::read(entry).is_some_and(|entry| !entry.is_for_any_term()) {
                index.suspects.push(entry);
            }
            false
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
