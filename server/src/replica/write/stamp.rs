//! Executes a client's write to one CQL partition: stamps rows of siblings and merge tables with
//! new dots, and merges LWW cells unchanged.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use repair::forecast::Garbage;
use repair::version::{
    ActorRule, Dot, EpochSource, Minter, RewrittenBytes, SafeRule, Siblings, Stamped, Write,
    stamp_after,
};
use ring::HostId;
use schema::{ReplicaMutation, RowKey};

use super::receipts::Receipt;
use crate::faults::Fault;
use crate::replica::faults::{Rule, with_stamp_bugs, without_found_cells};
use crate::replica::repair::hints::{Missed, put_hints};
use crate::replica::{FetchFailure, IncomingRow, Replica, ReplicaCounters, WriteFailure};
use crate::store::commit::{CommitError, Listener, Mutation, View};
use crate::store::engine::Family;
use crate::store::identity::EpochError;

/// A mutation that atomically executes a client's write to one CQL partition.
#[derive(Debug)]
pub struct Stamp<R = SafeRule> {
    /// The changes, in order. A later change to a row has the earlier ones in its causal context.
    pub changes: Vec<ReplicaMutation>,
    /// The replicas that are already known to miss the write and need hints.
    pub missed: Missed,
    /// The actor rule. Tests substitute unsafe rules.
    pub rule: R,
    /// Where damage is counted.
    pub counters: Arc<ReplicaCounters>,
}

/// The result of a write on the replica that stamped it.
#[derive(Debug, PartialEq)]
pub struct StampedRows {
    /// The results of the versioned changes, in order. If a row was changed several times, only
    /// the last result holds the row.
    pub stamped: Vec<Stamped>,
    /// The keys and encoded values that the other replicas must merge. A row that was stamped more
    /// than once appears only in its final state, which includes all changes.
    pub rows: Vec<(Bytes, Bytes)>,
}

/// Callbacks for the progress of a write. They run in the commit loop, so they must be fast.
pub trait StampListener: Send + 'static {
    /// The rows are stamped, and may be sent to other replicas during the fsync. Not always called.
    fn on_made(&mut self, made: &Arc<StampedRows>);

    /// The rows are on disk, or the write has failed.
    fn on_ended(self, outcome: Result<Arc<StampedRows>, WriteFailure>);
}

struct Writer<T> {
    listener: T,
    /// Whether the rows may be sent during their fsync.
    sends_early: bool,
}

impl<T: StampListener> Listener<Result<Arc<StampedRows>, WriteFailure>> for Writer<T> {
    fn on_made(&mut self, answer: &Result<Arc<StampedRows>, WriteFailure>) -> bool {
        answer.as_ref().ok().filter(|_| self.sends_early).is_some_and(|made| {
            self.listener.on_made(made);
            true
        })
    }

    fn on_ended(self, outcome: Result<Result<Arc<StampedRows>, WriteFailure>, CommitError>) {
        self.listener.on_ended(outcome.unwrap_or_else(|error| Err(error.into())));
    }
}

impl<R: ActorRule + Send + 'static> Mutation for Stamp<R> {
    type Answer = Result<Arc<StampedRows>, WriteFailure>;

    fn size(&self) -> usize {
        self.changes.iter().map(ReplicaMutation::size).sum()
    }

    fn may_use_reserve(&self) -> bool {
        self.changes.iter().all(ReplicaMutation::is_removal)
    }

    fn run(self, view: &mut View<'_>) -> Self::Answer {
        if !view.is_open() {
            return Err(WriteFailure::Epoch(EpochError::Leaving));
        }
        let Self { changes, missed, rule, counters } = self;
        let keys: Vec<_> = hinted_keys(&changes, &missed);
        let mut stamping = Stamping::default();
        let mut operands = Vec::new();
        for change in changes {
            match change {
                ReplicaMutation::Cells { key, operand } => operands.push((key, operand)),
                ReplicaMutation::Versioned { key, mut write } => {
                    if view.faults.on(Fault::VectorWithoutCells) {
                        without_found_cells(&mut write, read_row(view, &key, &counters)?.as_ref());
                    }
                    stamping.stamp(view, key, &write, &rule, &counters)?;
                }
            }
        }
        // Nothing can fail after this point, so the mutation is atomic.
        let mut rows = Vec::with_capacity(stamping.rows.len() + operands.len());
        for (key, StampedRow { row, changed, .. }) in stamping.rows {
            let row = row.unwrap_or_default();
            let stored =
                if changed { put_row(view, &key, &row, &counters) } else { row.encode().into() };
            rows.push((key.as_bytes().clone(), stored));
        }
        for (key, operand) in operands {
            let read = IncomingRow::read(key.clone(), operand.clone());
            view.note_garbage(&key, operand.len(), read.ok().and_then(|it| it.garbage()));
            view.merge(Family::Rows, key.clone(), operand.clone());
            rows.push((key, operand));
        }
        ReplicaCounters::count(&counters.receipts_stored, stamping.receipts.len());
        for (receipt, dot) in stamping.receipts {
            receipt.put(view, dot);
        }
        let hidden = stamping.stamped.iter().map(|stamped| stamped.hidden_replaced).sum();
        ReplicaCounters::count(&counters.hidden_values_overwritten, hidden);
        put_hints(view, keys.iter().map(AsRef::as_ref), &missed);
        Ok(Arc::new(StampedRows { stamped: stamping.stamped, rows }))
    }
}

/// Returns the keys that need hints, which is none if no replica has missed the write.
fn hinted_keys(changes: &[ReplicaMutation], missed: &[HostId]) -> Vec<Bytes> {
    if missed.is_empty() {
        return Vec::new();
    }
    changes.iter().map(ReplicaMutation::key).cloned().collect()
}

/// The versioned changes of a write that have been stamped so far.
#[derive(Default)]
struct Stamping {
    /// The changed rows. The map is ordered so that the batch is deterministic.
    rows: BTreeMap<RowKey, StampedRow>,
    stamped: Vec<Stamped>,
    rewritten: RewrittenBytes,
    /// The receipts of increments with an idempotency key, and their dots.
    receipts: Vec<(Receipt, Dot)>,
}

/// A row and the dots that the write has minted for it.
struct StampedRow {
    row: Option<Siblings>,
    own: Vec<Dot>,
    changed: bool,
    /// The index of its last result in [`Stamping::stamped`].
    last: Option<usize>,
}

impl Stamping {
    fn stamp<R: ActorRule>(
        &mut self,
        view: &mut View<'_>,
        key: RowKey,
        write: &Write,
        rule: &R,
        counters: &ReplicaCounters,
    ) -> Result<(), WriteFailure> {
        if !view.is_confirmed() {
            return Err(WriteFailure::Epoch(EpochError::Unconfirmed));
        }
        let cells = write.change.as_cells();
        let keyed = cells.and_then(|cells| Some((cells.idempotency_key?, cells)));
        let receipt = keyed.map(|(it, cells)| Receipt::of(view, it, &key, cells)).transpose()?;
        let known = match self.rows.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let row = read_row(view, place.key(), counters)?;
                place.insert(StampedRow { row, own: Vec::new(), changed: false, last: None })
            }
        };
        if let Some(receipt) = &receipt
            && receipt.exists(view, known.row.as_ref())?
        {
            // The row is sent again, so that the write reaches its consistency level.
            ReplicaCounters::count(&counters.increments_repeated, 1);
            self.stamped.push(Stamped::unchanged(known.row.clone().unwrap_or_default()));
            return Ok(());
        }
        let (store, faults) = (view.store(), view.faults);
        let survives_crashes = cells.is_some_and(|cells| cells.has_counters);
        let epochs = Epochs { survives_crashes, ..Epochs::of(view) };
        let mut minter = Minter { store, epochs, rule };
        let stamped = stamp_after(known.row.as_ref(), write, &known.own, &mut minter);
        if let Some(error) = minter.epochs.failure {
            return Err(WriteFailure::Epoch(error));
        }
        let mut stamped = with_stamp_bugs(faults, stamped.map_err(WriteFailure::Row)?);
        self.receipts.extend(receipt.zip(stamped.dot));
        self.rewritten.count(write, &stamped).map_err(WriteFailure::Row)?;
        if let Some(at) = known.last.replace(self.stamped.len()) {
            // Free the intermediate row. Its warning moves to this result if siblings remain.
            let earlier = &mut self.stamped[at];
            earlier.row = Siblings::default();
            let was_crowded = std::mem::take(&mut earlier.is_crowded);
            stamped.is_crowded |= was_crowded && stamped.row.versions().len() > 1;
        }
        if stamped.changed {
            known.row = Some(stamped.row.clone());
            known.own.extend(stamped.dot);
            known.changed = true;
        }
        self.stamped.push(stamped);
        Ok(())
    }
}

impl Replica {
    /// Atomically executes a client's write to one CQL partition, and returns after the fsync.
    /// Hints for the `missed` replicas are stored in the same batch.
    ///
    /// # Errors
    /// [`WriteFailure`].
    pub async fn write(
        &self,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
    ) -> Result<Arc<StampedRows>, WriteFailure> {
        let stamp = self.to_stamp(changes, missed)?;
        self.commits.commit(stamp).await.unwrap_or_else(|error| Err(error.into()))
    }

    /// Like [`Self::write`], but reports to `listener`. The callbacks run on the commit loop's
    /// thread, unless the write is rejected before it is queued.
    pub fn write_with_callback(
        self: &Arc<Self>,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
        listener: impl StampListener,
    ) {
        let read = changes.iter().filter(|it| matches!(it, ReplicaMutation::Versioned { .. }));
        let Some(prefetch) = self.prefetch(read.map(ReplicaMutation::key)) else {
            return self.submit_stamp(changes, missed, listener);
        };
        let (replica, missed) = (Arc::clone(self), missed.to_vec());
        let bytes = changes.iter().map(ReplicaMutation::size).sum();
        prefetch.then(bytes, move || replica.submit_stamp(changes, &missed, listener));
    }

    fn submit_stamp(
        &self,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
        listener: impl StampListener,
    ) {
        let has_counters = |it: &ReplicaMutation| it.cell_write().is_some_and(|it| it.has_counters);
        let sends_early =
            !changes.iter().any(has_counters) || self.faults.on(Fault::SendBeforeFsync);
        match self.to_stamp(changes, missed) {
            Ok(stamp) => self.commits.submit_with_callback(stamp, Writer { listener, sends_early }),
            Err(refused) => listener.on_ended(Err(refused)),
        }
    }

    /// Validates the write and builds the mutation for the commit loop.
    fn to_stamp(
        &self,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
    ) -> Result<Stamp<Rule>, WriteFailure> {
        if !changes.iter().all(ReplicaMutation::is_readable) {
            return Err(WriteFailure::Damaged);
        }
        let (missed, counters) = (missed.into(), Arc::clone(&self.counters));
        let mints =
            changes.iter().any(|change| matches!(change, ReplicaMutation::Versioned { .. }));
        if mints && self.is_fenced() {
            return Err(WriteFailure::Epoch(EpochError::Fenced));
        }
        Ok(Stamp { changes, missed, rule: Rule(self.faults), counters })
    }
}

/// Reads the local row through the pending batch. Returns `None` if there is no row.
///
/// # Errors
/// [`FetchFailure`] if the row is unreadable.
pub(super) fn read_row(
    view: &View<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Option<Siblings>, FetchFailure> {
    let stored = view.get(Family::Rows, key.as_ref());
    let stored = stored.map_err(|error| counters.damaged(key.as_ref(), &error))?;
    let decoded = stored.as_ref().map(Siblings::decode).transpose();
    decoded.map_err(|error| counters.damaged(key.as_ref(), &error))
}

/// Stores a row, records the actor epochs in its version vector, and returns its encoding.
pub(super) fn put_row(
    view: &mut View<'_>,
    key: &RowKey,
    row: &Siblings,
    counters: &ReplicaCounters,
) -> Bytes {
    for dot in row.vector().dots() {
        view.note_epoch(dot.actor.store, dot.actor.epoch);
    }
    if row.vector().is_long() {
        ReplicaCounters::count(&counters.long_vectors, 1);
    }
    let stored = Bytes::from(row.encode());
    view.note_garbage(key.as_ref(), stored.len(), Garbage::of_siblings(row));
    view.put(Family::Rows, key.as_bytes().clone(), stored.clone());
    stored
}

/// An [`EpochSource`] backed by the store, which records a failure to issue an actor epoch.
pub(super) struct Epochs<'a, 'v> {
    view: &'a mut View<'v>,
    pub(super) failure: Option<EpochError>,
    /// Whether the row's actors stay valid after a crash, because it is never sent before its fsync.
    survives_crashes: bool,
}

impl<'a, 'v> Epochs<'a, 'v> {
    pub(in crate::replica) fn of(view: &'a mut View<'v>) -> Self {
        Self { view, failure: None, survives_crashes: false }
    }
}

impl EpochSource for Epochs<'_, '_> {
    /// Returns 0 on a failure. The caller must check `failure` and discard the result.
    fn next_epoch(&mut self) -> u64 {
        match self.view.next_epoch() {
            Ok(epoch) => epoch,
            Err(error) => {
                self.failure = Some(error);
                0
            }
        }
    }

    fn first_safe_epoch(&self) -> u64 {
        if self.survives_crashes { 0 } else { self.view.first_safe_epoch() }
    }
}
