//! Executes a client's write to one CQL partition: stamps rows of siblings and merge tables with
//! new dots, and merges LWW cells unchanged.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use repair::changes::Cause;
use repair::forecast::Garbage;
use repair::version::{
    ActorRule, CellWrite, Change, Dot, EpochSource, Minter, RewrittenBytes, RowEdit, SafeRule,
    Siblings, Skipped, Stamped, Write, stamp_after,
};
use ring::HostId;
use schema::{ReplicaMutation, RowKey};

use super::large_tables::{LargeTables, table_of};
use super::range_deletes::RangeDeletes;
use super::receipts::Receipt;
use crate::faults::Fault;
use crate::replica::change_log::log_row;
use crate::replica::faults::{Rule, with_stamp_bugs, without_found_cells};
use crate::replica::repair::hints::{Missed, put_hints};
use crate::replica::{FetchFailure, IncomingRow, Replica, ReplicaCounters, WriteFailure};
use crate::store::commit::{CommitError, Listener, Mutation, Route, View};
use crate::store::engine::Family;
use crate::store::identity::EpochError;

/// A mutation that atomically executes a client's write to one CQL partition.
pub struct Stamp<R = SafeRule> {
    /// The changes, in order. A later change to a row has the earlier ones in its causal context.
    pub changes: Vec<ReplicaMutation>,
    /// The replicas that are already known to miss the write and need hints.
    pub missed: Missed,
    /// The actor rule. Tests substitute unsafe rules.
    pub rule: R,
    /// Where damage is counted.
    pub counters: Arc<ReplicaCounters>,
    /// The stamp fails if the changes and their stored rows are larger than this.
    pub bytes_max: usize,
    /// The range deletes that may overtake the changes.
    pub range_deletes: Arc<RangeDeletes>,
    /// The stamp fails if this returns `false`.
    pub is_placed: Option<PlacementCheck>,
}

/// Returns whether the replica set of a write is unchanged. It runs in the commit loop, so no
/// cleanup can remove the write's rows between the check and the stamp.
pub type PlacementCheck = Box<dyn FnOnce() -> bool + Send>;

/// The result of a write on the replica that stamped it.
#[derive(Debug, PartialEq)]
pub struct StampedRows {
    /// The results of the versioned changes, in order. If a row was changed several times, only
    /// the last result holds the row. It lacks the [skipped](Skipped) cells.
    pub stamped: Vec<Stamped>,
    /// The keys and encoded values that the other replicas must merge. A row that was stamped more
    /// than once appears only in its final state, which includes all changes.
    pub rows: Vec<(Bytes, Bytes)>,
    /// For each stamped row, the index of its last result. These rows come first in `rows`.
    pub last_results: Vec<usize>,
}

/// Callbacks for the progress of a write. They run in the commit loop, so they must be fast.
pub trait StampListener: Send + 'static {
    /// Returns the check for a write that relies on the local rows being those of a replica.
    fn placement_check(&self) -> Option<PlacementCheck>;

    /// The rows are stamped, and may be sent to other replicas during the fsync. Not always called.
    fn on_made(&mut self, made: &Arc<StampedRows>);

    /// The rows are on disk, or the write has failed.
    fn on_ended(self, outcome: Result<Arc<StampedRows>, WriteFailure>);
}

struct Writer<T> {
    listener: T,
    /// Whether the rows may be sent during their fsync.
    sends_early: bool,
    table: u32,
    /// Set unless the write is known to be large.
    large_tables: Option<Arc<LargeTables>>,
}

impl<T: StampListener> Listener<Result<Arc<StampedRows>, WriteFailure>> for Writer<T> {
    fn on_made(&mut self, answer: &Result<Arc<StampedRows>, WriteFailure>) -> bool {
        answer.as_ref().ok().filter(|_| self.sends_early).is_some_and(|made| {
            self.listener.on_made(made);
            true
        })
    }

    fn on_ended(self, outcome: Result<Result<Arc<StampedRows>, WriteFailure>, CommitError>) {
        if let (Ok(Err(WriteFailure::OverLimit { .. })), Some(tables)) =
            (&outcome, &self.large_tables)
        {
            tables.note(self.table);
        }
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
        if self.is_placed.is_some_and(|is_placed| !is_placed()) {
            return Err(WriteFailure::Moved);
        }
        let size = RowsSize::new(&self.changes, self.bytes_max)?;
        let Self { changes, missed, rule, counters, range_deletes, .. } = self;
        view.charge_rows(changes.len());
        let keys: Vec<_> = hinted_keys(&changes, &missed);
        let stamped = Vec::with_capacity(changes.len());
        let are_new = view.are_absent(keys_to_read(&changes));
        let mut stamping = Stamping { stamped, size, are_new, ..Stamping::default() };
        let mut operands = Vec::new();
        for change in changes {
            match change {
                ReplicaMutation::Cells { key, operand } => operands.push((key, operand)),
                ReplicaMutation::Versioned { key, mut write } => {
                    if view.faults.on(Fault::VectorWithoutCells) {
                        without_found_cells(&mut write, read_row(view, &key, &counters)?.as_ref());
                    }
                    let (is_overtaken, doubts) = range_deletes.overtake(&key, &write);
                    if let (true, Change::Cells(cells)) = (is_overtaken, &mut write.change) {
                        // The later statements of a batch need the row that was read.
                        let found = cells.found.take();
                        **cells = CellWrite { found, ..CellWrite::new(RowEdit::Update, false) };
                    }
                    stamping.stamp(view, key, &mut write, &rule, &counters)?;
                    if let Some(stamped) = stamping.stamped.last_mut() {
                        stamped.doubts.insert(doubts);
                    }
                }
            }
        }
        // Nothing can fail after this point, so the mutation is atomic.
        let mut rows = Vec::with_capacity(stamping.rows.len() + operands.len());
        let last_results = stamping.rows.values().map(|row| row.last).collect();
        for (key, StampedRow { row, changed, .. }) in stamping.rows {
            rows.push((key.as_bytes().clone(), row.encoded.clone()));
            if changed {
                row.put(view, key, &counters);
            }
        }
        for (key, operand) in operands {
            let read = IncomingRow::read(key.clone(), operand.clone());
            view.note_garbage(&key, operand.len(), read.ok().and_then(|it| it.garbage()));
            view.merge(Family::Rows, key.clone(), operand.clone());
            rows.push((key, operand));
        }
        for (key, value) in &rows {
            log_row(view, Cause::Write, (key, value), true);
        }
        ReplicaCounters::count(&counters.receipts_stored, stamping.receipts.len());
        for (receipt, dot) in stamping.receipts {
            receipt.put(view, dot);
        }
        let hidden = stamping.stamped.iter().map(|stamped| stamped.hidden_replaced).sum();
        ReplicaCounters::count(&counters.hidden_values_overwritten, hidden);
        put_hints(view, keys.iter().map(AsRef::as_ref), &missed);
        Ok(Arc::new(StampedRows { stamped: stamping.stamped, rows, last_results }))
    }
}

/// Returns the keys whose local rows a stamp needs.
fn keys_to_read(changes: &[ReplicaMutation]) -> impl Iterator<Item = &Bytes> {
    let versioned = changes.iter().filter(|it| matches!(it, ReplicaMutation::Versioned { .. }));
    versioned.map(ReplicaMutation::key)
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
    size: RowsSize,
    /// Whether none of the rows is stored, so that they need not be read.
    are_new: bool,
    /// The receipts of increments with an idempotency key, and their dots.
    receipts: Vec<(Receipt, Dot)>,
}

/// Adds up the stored rows of a write, and checks them against its limit.
#[derive(Default)]
struct RowsSize {
    of_changes: usize,
    of_rows: usize,
    rows: usize,
    changes: usize,
    bytes_max: usize,
}

impl RowsSize {
    fn new(changes: &[ReplicaMutation], bytes_max: usize) -> Result<Self, WriteFailure> {
        let of_changes = changes.iter().map(ReplicaMutation::size).sum();
        if of_changes > bytes_max {
            return Err(WriteFailure::OverLimit { bytes: of_changes });
        }
        Ok(Self { of_changes, changes: changes.len(), bytes_max, ..Self::default() })
    }

    /// The estimate in the error assumes that the unread rows are like the others.
    fn add(&mut self, stored: Option<&Bytes>) -> Result<(), WriteFailure> {
        (self.rows, self.of_rows) = (self.rows + 1, self.of_rows + stored.map_or(0, Bytes::len));
        if self.of_changes + self.of_rows > self.bytes_max {
            let bytes = self.of_changes + self.of_rows * self.changes / self.rows;
            return Err(WriteFailure::OverLimit { bytes });
        }
        Ok(())
    }
}

/// A row and the dots that the write has minted for it.
struct StampedRow {
    row: NewRow,
    /// Whether the row was stored, or the write has created it.
    exists: bool,
    own: Vec<Dot>,
    changed: bool,
    /// The index of its last result in [`Stamping::stamped`].
    last: usize,
}

impl Stamping {
    fn stamp<R: ActorRule>(
        &mut self,
        view: &mut View<'_>,
        key: RowKey,
        write: &mut Write,
        rule: &R,
        counters: &ReplicaCounters,
    ) -> Result<(), WriteFailure> {
        if !view.is_confirmed() {
            return Err(WriteFailure::Epoch(EpochError::Unconfirmed));
        }
        let keyed = write.change.as_cells().and_then(|it| Some((it.idempotency_key?, it)));
        let receipt = keyed.map(|(it, cells)| Receipt::of(view, it, &key, cells)).transpose()?;
        let (stored, mut own, changed, last) = if let Some(it) = self.rows.remove(&key) {
            (it.exists.then_some(it.row.encoded), it.own, it.changed, Some(it.last))
        } else {
            let stored = if self.are_new { None } else { read_stored(view, &key, counters)? };
            let len = stored.as_ref().map_or(0, Bytes::len);
            view.charge(if len > view.large_bytes { len } else { 0 });
            self.size.add(stored.as_ref())?;
            (stored, Vec::new(), false, None)
        };
        let (before, skipped) = match stored.as_ref().map(|it| Skipped::for_stamp(it, write)) {
            Some(Ok((part, skipped))) => (Some(part), skipped),
            Some(Err(error)) => return Err(counters.damaged(key.as_ref(), &error).into()),
            None => (None, Skipped::default()),
        };
        let mut stamped = if let Some(receipt) = &receipt
            && receipt.exists(view, before.as_ref())?
        {
            // The row is sent again, so that the write reaches its consistency level.
            ReplicaCounters::count(&counters.increments_repeated, 1);
            Stamped::unchanged(before.unwrap_or_default())
        } else {
            skipped.precede(write);
            let (store, faults) = (view.writer_id(), view.faults);
            let mut minter = Minter { store, epochs: Epochs::of(view), rule };
            let stamped = stamp_after(before.as_ref(), write, &own, &mut minter);
            if let Some(error) = minter.epochs.failure {
                return Err(WriteFailure::Epoch(error));
            }
            with_stamp_bugs(faults, stamped.map_err(WriteFailure::Row)?)
        };
        self.receipts.extend(receipt.zip(stamped.dot));
        self.rewritten.count_parts(write, &stamped, &skipped).map_err(WriteFailure::Row)?;
        if let Some(at) = last {
            // Free the intermediate row. Its warning moves to this result if siblings remain.
            let earlier = &mut self.stamped[at];
            earlier.row = Siblings::default();
            let was_crowded = std::mem::take(&mut earlier.is_crowded);
            stamped.is_crowded |= was_crowded && stamped.row.versions().len() > 1;
        }
        own.extend(stamped.dot);
        let (row, changed) = (NewRow::of(&stamped.row, &skipped), changed || stamped.changed);
        let (exists, last) = (changed || stored.is_some(), self.stamped.len());
        self.rows.insert(key, StampedRow { row, exists, own, changed, last });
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
        let stamp = self.to_stamp(changes, missed, usize::MAX)?;
        self.commits.commit(stamp).await.unwrap_or_else(|error| Err(error.into()))
    }

    /// Like [`Self::write`], but reports to `listener`. The callbacks run on the commit loop's
    /// thread, unless the write is rejected before it is queued. See [`Stamp::bytes_max`] for the limit.
    pub fn write_with_callback(
        self: &Arc<Self>,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
        bytes_max: usize,
        listener: impl StampListener,
    ) {
        let Some(prefetch) = self.prefetch(keys_to_read(&changes)) else {
            return self.submit_stamp(changes, missed, bytes_max, listener);
        };
        let (replica, missed) = (Arc::clone(self), missed.to_vec());
        let bytes = changes.iter().map(ReplicaMutation::size).sum();
        prefetch.then(bytes, move || replica.submit_stamp(changes, &missed, bytes_max, listener));
    }

    fn submit_stamp(
        &self,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
        bytes_max: usize,
        listener: impl StampListener,
    ) {
        // An increment that is sent early could outlive its receipt.
        let has_counters = |it: &ReplicaMutation| it.cell_write().is_some_and(|it| it.has_counters);
        let sends_early =
            !changes.iter().any(has_counters) || self.faults.on(Fault::SendBeforeFsync);
        let table = table_of(changes.first().map(ReplicaMutation::key));
        let is_large = bytes_max > self.memory.large_bytes;
        let route = Route::of_rows(changes.iter().map(ReplicaMutation::key), is_large);
        let large_tables = (!is_large).then(|| Arc::clone(&self.large_tables));
        let checks = large_tables.as_ref().is_some_and(|tables| tables.take_check(table));
        let checked = if checks { self.check_size(&changes, bytes_max) } else { Ok(()) };
        let is_placed = listener.placement_check();
        let writer = Writer { listener, sends_early, table, large_tables };
        match checked.and_then(|()| self.to_stamp(changes, missed, bytes_max)) {
            Ok(stamp) => {
                self.commits.submit_with_callback(route, Stamp { is_placed, ..stamp }, writer);
            }
            Err(refused) => writer.on_ended(Ok(Err(refused))),
        }
    }

    /// Checks the limit of a stamp outside the commit loop, unless that would wait for a slow disk.
    fn check_size(
        &self,
        changes: &[ReplicaMutation],
        bytes_max: usize,
    ) -> Result<(), WriteFailure> {
        let mut size = RowsSize::new(changes, bytes_max)?;
        let checked = self.read_now(|reader| {
            keys_to_read(changes)
                .try_for_each(|it| size.add(reader.get(it).ok().flatten().as_ref()))
        });
        checked.unwrap_or(Ok(()))
    }

    /// Validates the write and builds the mutation for the commit loop.
    fn to_stamp(
        &self,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
        bytes_max: usize,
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
        let (rule, range_deletes) = (Rule(self.faults), Arc::clone(&self.range_deletes));
        Ok(Stamp { changes, missed, rule, counters, bytes_max, range_deletes, is_placed: None })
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
    let row = read_stored(view, key, counters)?.as_ref().map(Siblings::decode).transpose();
    row.map_err(|error| counters.damaged(key.as_ref(), &error))
}

fn read_stored(
    view: &View<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Option<Bytes>, FetchFailure> {
    view.get(Family::Rows, key.as_ref()).map_err(|error| counters.damaged(key.as_ref(), &error))
}

/// The result of a stamp or a merge, ready to be stored.
pub(super) struct NewRow {
    pub(super) encoded: Bytes,
    pub(super) garbage: Option<Garbage>,
    pub(super) has_long_vector: bool,
}

impl NewRow {
    pub(super) fn of(part: &Siblings, skipped: &Skipped<'_>) -> Self {
        let (encoded, garbage) = (skipped.encode(part).into(), skipped.garbage(part));
        Self { encoded, garbage, has_long_vector: part.vector().is_long() }
    }

    pub(super) fn put(self, view: &mut View<'_>, key: RowKey, counters: &ReplicaCounters) {
        if self.has_long_vector {
            ReplicaCounters::count(&counters.long_vectors, 1);
        }
        view.note_garbage(key.as_ref(), self.encoded.len(), self.garbage);
        view.put(Family::Rows, key, self.encoded);
    }
}

/// An [`EpochSource`] backed by the store, which records a failure to issue an actor epoch.
pub(super) struct Epochs<'a, 'v> {
    view: &'a mut View<'v>,
    pub(super) failure: Option<EpochError>,
}

impl<'a, 'v> Epochs<'a, 'v> {
    pub(in crate::replica) fn of(view: &'a mut View<'v>) -> Self {
        Self { view, failure: None }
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
}
