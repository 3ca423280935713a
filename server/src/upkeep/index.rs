//! The background work on secondary indexes.
//!
//! | loop | work | pace |
//! | --- | --- | --- |
//! | build | follows the schema, and indexes existing rows | without pauses |
//! | cleanup | deletes the stale entries that searches have met, and sweeps whole indexes | a tenth of the time, or without pauses while a sweep is urgent |
//! | expiry | drops the expired values that searches have met, and deletes their entries | after each pass of the cleanup |
//! | vectors | loads the vectors, applies changed rows, and builds the graphs | without pauses |
//!
//! Queries are correct whatever these loops have done. They only become faster, but those of a
//! materialized view wait for its build.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use schema::{IndexId, KeyRange, RowKey, Snapshot, Table, ViewFilter};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use types::CqlType;

use super::reclaim::schedule::Reclaimer;
use crate::pacer::Pacer;
use crate::replica::{IndexError, Sweep};
use crate::store::index::entry::{self, Entry};
use crate::store::index::{LocalIndex, VectorCache};
use crate::upkeep::JobContext;

/// The pause of a loop that has found no work.
const PAUSE: Duration = Duration::from_secs(1);

/// The pause after an error, such as a full disk.
const ERROR_PAUSE: Duration = Duration::from_secs(5);

/// The cleanup works for one part in this many of the time.
const CLEANUP_DIVISOR: u32 = 10;

/// The number of rows whose expired values are dropped in one step.
const EXPIRED_ROWS: usize = 1_024;

/// After a vector cache has exceeded the memory limit, it is not loaded again for this time.
const LOAD_RETRY: Duration = Duration::from_hours(6);

/// Maintains the indexes of one node.
pub struct IndexWorker {
    /// The shared parts of this node.
    pub node: JobContext,
    /// Drops expired values.
    pub reclaimer: Arc<Reclaimer>,
    /// The memory limit of all vector caches together.
    pub vector_bytes_max: usize,
    /// Plans the filter of a materialized view.
    pub view_filter: fn(&Table) -> Option<Box<dyn ViewFilter>>,
}

/// What the vector loop remembers of an index.
#[derive(Default)]
struct VectorLoad {
    /// The rows that are not loaded yet.
    rest: Option<KeyRange>,
    not_before: Option<Instant>,
}

impl IndexWorker {
    /// Runs until the task is dropped.
    pub async fn run(self) {
        let found_expired = Notify::new();
        tokio::join!(
            biased;
            self.keep_building(),
            self.keep_cleaning(&found_expired),
            self.keep_expiring(&found_expired),
            self.keep_vectors(),
        );
    }

    async fn keep_building(&self) {
        let mut followed = None;
        let mut epochs = self.node.cluster.watch_epoch();
        loop {
            let worked = self.build(&mut followed).await;
            // Queries wait for a view after CREATE and TRUNCATE, so its build starts at once.
            let view_change =
                async { while epochs.changed().await.is_ok() && !self.has_views() {} };
            tokio::select! {
                biased;
                () = pause_after("build an index", worked) => {}
                () = view_change => {}
            }
        }
    }

    fn has_views(&self) -> bool {
        self.node
            .cluster
            .snapshot()
            .is_some_and(|it| it.keyspaces.values().any(|it| !it.views.is_empty()))
    }

    /// Builds a piece of each index. Returns whether there was any work.
    async fn build(&self, followed: &mut Option<(u64, ring::StoreId)>) -> Result<bool, IndexError> {
        let Some(snapshot) = self.node.cluster.snapshot() else { return Ok(false) };
        let state = Some((snapshot.epoch(), self.node.replica.store_identity().store));
        if *followed != state {
            self.node.replica.indexes().follow(&snapshot).await?;
            self.set_filters(&snapshot);
            *followed = state;
        }
        let mut has_worked = false;
        for index in self.node.replica.indexes().all() {
            if self.node.replica.indexes().build_piece(&index).await? {
                has_worked = true;
                if index.unbuilt().is_none() {
                    tracing::info!(index = index.definition.index.name(), "the index is built");
                }
            }
        }
        Ok(has_worked)
    }

    fn set_filters(&self, snapshot: &Snapshot) {
        for index in self.node.replica.indexes().all().iter().filter(|index| index.is_view()) {
            let base = snapshot.table_by_id(index.definition.table.id);
            let view = base.and_then(|base| Some(base.view(index.id())?.table(base)));
            if let Some(filter) = view.and_then(|view| (self.view_filter)(&view)) {
                index.set_filter(filter);
            }
        }
    }

    /// The indexes take turns, so that the sweep of a large one does not hold up the others.
    async fn keep_cleaning(&self, found_expired: &Notify) {
        let (pacer, mut sweeps) = (Pacer::one_in(CLEANUP_DIVISOR), BTreeMap::new());
        loop {
            let begun = self.node.clock.now();
            let was_urgent = self.is_sweep_urgent();
            let (mut earlier, mut cleaned) = (std::mem::take(&mut sweeps), Ok(()));
            for index in self.indexes_with_entries() {
                index.expired_us.store(self.node.clock.wall_us(), Ordering::Relaxed);
                if index.expired.count() > 0 {
                    found_expired.notify_one();
                }
                let mut sweep = earlier.remove(&index.id());
                cleaned = self.clean(&index, &mut sweep).await.and(cleaned);
                sweeps.extend(sweep.map(|sweep| (index.id(), sweep)));
            }
            // Urgent work is not made up for, or the next sweep would start behind the writes.
            if !was_urgent {
                pacer.rest_unless(begun, self.node.clock.now(), || self.is_sweep_urgent()).await;
            }
            let has_work = self.is_sweep_urgent() || !sweeps.is_empty();
            pause_after("delete stale index entries", cleaned.map(|()| has_work)).await;
        }
    }

    /// A few expired rows make no visit due, but every query would read them again. This work waits
    /// for peers, so it has its own loop.
    async fn keep_expiring(&self, found_expired: &Notify) {
        loop {
            found_expired.notified().await;
            for index in self.indexes_with_entries() {
                let expired = self.expire(&index).await;
                pause_after("delete the entries of expired values", expired.map(|()| true)).await;
            }
        }
    }

    async fn expire(&self, index: &Arc<LocalIndex>) -> Result<(), IndexError> {
        for entries in index.expired.take().chunks(EXPIRED_ROWS) {
            let rows = rows_of(index, entries);
            self.reclaimer.drop_expired_early(index.definition.table.id, rows).await;
            self.node.replica.indexes().clean_entries(index, entries.to_vec()).await?;
            yield_now().await;
        }
        Ok(())
    }

    fn indexes_with_entries(&self) -> impl Iterator<Item = Arc<LocalIndex>> + use<> {
        let indexes = self.node.replica.indexes().all().into_iter();
        indexes.filter(|it| it.unbuilt().is_none() && it.definition.index.similarity().is_none())
    }

    fn is_sweep_urgent(&self) -> bool {
        self.indexes_with_entries()
            .any(|it| it.is_clogged() || self.node.replica.indexes().is_sweep_urgent(&it))
    }

    /// Deletes the stale entries that searches have met, and runs a piece of a sweep that is due.
    async fn clean(
        &self,
        index: &Arc<LocalIndex>,
        sweep: &mut Option<Sweep>,
    ) -> Result<(), IndexError> {
        self.node.replica.indexes().clean_entries(index, index.suspects.take()).await?;
        if sweep.is_none() && index.counts.is_sweep_due() {
            *sweep = Some(Sweep::new(Arc::clone(index), false));
        }
        if let Some(running) = sweep
            && !self.node.replica.indexes().sweep_piece(running).await?
        {
            *sweep = None;
        }
        Ok(())
    }

    async fn keep_vectors(&self) {
        let mut loads: BTreeMap<_, VectorLoad> = BTreeMap::new();
        let name = |index: &LocalIndex| (index.table_epoch(), index.id());
        loop {
            let mut indexes = self.node.replica.indexes().all();
            indexes.retain(|index| index.definition.index.similarity().is_some());
            let unloaded = self.limit_memory(&indexes);
            let (mut earlier, mut worked) = (std::mem::take(&mut loads), Ok(false));
            for index in indexes {
                let mut load = earlier.remove(&name(&index)).unwrap_or_default();
                if unloaded == Some(index.id()) {
                    load.not_before = Some(self.node.clock.now() + LOAD_RETRY);
                }
                let step = self.feed(&index, &mut load).inspect_err(|_| index.vectors.store(None));
                worked = worked.and_then(|has_worked| Ok(step? || has_worked));
                loads.insert(name(&index), load);
            }
            pause_after("keep the vectors of an index in memory", worked).await;
        }
    }

    /// Adds some rows to the vector cache of an index. Returns whether there was any work.
    fn feed(&self, index: &LocalIndex, load: &mut VectorLoad) -> Result<bool, IndexError> {
        let Some(cache) = index.vectors.load_full() else { return self.start_load(index, load) };
        if let Some(rest) = &load.rest {
            load.rest = self.node.replica.indexes().load_vectors(index, &cache, rest)?;
            if load.rest.is_none() {
                cache.set_loaded();
                let (index, bytes) = (index.definition.index.name(), cache.bytes());
                tracing::info!(index, bytes, "the vectors of the index are in memory");
            }
            return Ok(true);
        }
        let has_worked = self.node.replica.indexes().update_vectors(index, &cache)?;
        if has_worked.is_none() {
            index.vectors.store(None);
        }
        Ok(has_worked == Some(true))
    }

    fn start_load(&self, index: &LocalIndex, load: &mut VectorLoad) -> Result<bool, IndexError> {
        let Some(definition) = index.definition.index.as_index() else { return Ok(false) };
        let (Some(similarity), CqlType::Vector(_, dimensions)) =
            (definition.similarity, definition.ty.thawed())
        else {
            return Ok(false);
        };
        if load.not_before > Some(self.node.clock.now()) {
            return Ok(false);
        }
        // From here on the commit loop notes the changed rows, so the load may begin.
        let cache = VectorCache::new(similarity, usize::from(*dimensions))?;
        index.vectors.store(Some(Arc::new(cache)));
        load.rest = Some(index.table_epoch().range());
        Ok(true)
    }

    /// Discards one vector cache if all together exceed the memory limit. Returns its index, unless
    /// loading it again is enough to meet the limit.
    fn limit_memory(&self, indexes: &[Arc<LocalIndex>]) -> Option<IndexId> {
        let caches = || indexes.iter().filter_map(|it| Some((it, it.vectors.load_full()?)));
        let fits = |bytes: fn(&VectorCache) -> usize| {
            caches().map(|(_, cache)| bytes(&cache)).sum::<usize>() <= self.vector_bytes_max
        };
        // An index that fits only while its equal vectors share nodes could not be loaded again.
        if fits(|cache| cache.bytes().max(cache.live_bytes())) {
            return None;
        }
        if fits(VectorCache::live_bytes) {
            let wasted = |cache: &VectorCache| cache.bytes().saturating_sub(cache.live_bytes());
            caches().max_by_key(|(_, cache)| wasted(cache))?.0.vectors.store(None);
            return None;
        }
        // Unloading a smaller index first would let one that never fits displace all the others.
        let (index, _) = caches().max_by_key(|(_, cache)| cache.live_bytes())?;
        index.vectors.store(None);
        tracing::warn!(
            index = index.definition.index.name(),
            "the vectors exceed indexes.vector_bytes_max: searches of this index scan the rows"
        );
        Some(index.id())
    }
}

/// Returns the keys of the rows that have these entries, in order.
fn rows_of(index: &LocalIndex, entries: &[Bytes]) -> Vec<RowKey> {
    let tails: BTreeSet<_> = entries.iter().filter_map(|it| Some(Entry::read(it)?.tail)).collect();
    let keys = tails.into_iter().map(|tail| entry::row_key(index.table_epoch(), tail));
    keys.filter_map(|key| RowKey::read(key).ok()).collect()
}

/// Waits before a loop's next step. `worked` says whether the last one had any work.
async fn pause_after(task: &str, worked: Result<bool, IndexError>) {
    match worked {
        Ok(true) => yield_now().await,
        Ok(false) => sleep(PAUSE).await,
        Err(error) => {
            tracing::warn!(%error, "could not {task}, will retry");
            sleep(ERROR_PAUSE).await;
        }
    }
}
