//! Executes a client's write to one CQL partition: stamps rows of siblings and merge tables with
//! new dots, and merges LWW cells unchanged.

use std::sync::Arc;

use bytes::Bytes;
use repair::changes::Cause;
use repair::forecast::Garbage;
use repair::version::{
    ActorRule, CellWrite, Dot, EpochSource, Minter, RewrittenBytes, RowEdit, SafeRule, Siblings,
    Skipped, Stamped, Write, WriteWarning, stamp_after,
};
use ring::HostId;
use schema::{ReplicaMutation, RowKey};
use smallvec::SmallVec;

use super::large_tables::{LargeTables, table_of};
use super::range_deletes::RangeDeletes;
use super::receipts::Receipt;
use super::row_slots::RowSlots;
use crate::faults::plant;
use crate::replica::change_log::log_row;
use crate::replica::faults::{Rule, with_stamp_bugs, without_found_cells};
use crate::replica::repair::hints::{Missed, put_hints};
use crate::replica::{FetchFailure, IncomingRow, Replica, ReplicaCounters, WriteFailure};
use crate::store::commit::{CommitError, Listener, Mutation, Route, WriteTxn};
use crate::store::engine::Family;
use crate::store::identity::EpochError;
use crate::store::records::lone_writes;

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
    pub may_run: Option<StampCheck>,
}

/// Returns whether a write may still be stamped. It runs in the commit loop, so no
/// cleanup can remove the write's rows between the check and the stamp.
pub type StampCheck = Box<dyn FnOnce() -> bool + Send>;

/// The result of a write on the replica that stamped it.
#[derive(Debug, PartialEq)]
pub struct StampedRows {
    /// The results of the versioned changes, in order. They lack their rows, which are in `rows`.
    pub stamped: Vec<Stamped>,
    /// The keys and encoded values that the other replicas must merge. A row that was stamped more
    /// than once appears only in its final state, which includes all changes.
    pub rows: Vec<(Bytes, Bytes)>,
    /// For each stamped row, the index of its last result. These rows come first in `rows`.
    pub last_results: Vec<usize>,
}

/// Callbacks for the progress of a write. They run in the commit loop, so they must be fast.
pub trait StampListener: Send + 'static {
    /// Returns the check that precedes the stamp.
    fn stamp_check(&self) -> StampCheck;

    /// The rows are stamped, and may be sent to other replicas during the fsync. Not always called.
    fn before_sync(&mut self, rows: &Arc<StampedRows>);

    /// The rows are on disk, or the write has failed.
    fn on_complete(self, outcome: Result<Arc<StampedRows>, WriteFailure>);
}

/// Adapts a [`StampListener`] to the commit loop.
struct StampProgress<T> {
    listener: T,
    /// Whether the rows may be sent during their fsync.
    sends_early: bool,
    table: u32,
    /// Set unless the write is known to be large.
    large_tables: Option<Arc<LargeTables>>,
}

impl<T: StampListener> Listener<Result<Arc<StampedRows>, WriteFailure>> for StampProgress<T> {
    fn before_sync(&mut self, answer: &Result<Arc<StampedRows>, WriteFailure>) -> bool {
        let Ok(rows) = answer else { return false };
        if self.sends_early {
            self.listener.before_sync(rows);
        }
        self.sends_early
    }

    fn on_complete(self, outcome: Result<Result<Arc<StampedRows>, WriteFailure>, CommitError>) {
        if let Ok(Err(WriteFailure::OverLimit { .. })) = &outcome
            && let Some(tables) = &self.large_tables
        {
            tables.note(self.table);
        }
        self.listener.on_complete(outcome.unwrap_or_else(|error| Err(error.into())));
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

    fn run(self, txn: &mut WriteTxn<'_>) -> Self::Answer {
        if !txn.is_open() {
            return Err(WriteFailure::Epoch(EpochError::Leaving));
        }
        // The deadline may have passed, or the replicas changed, while the write was queued.
        if self.may_run.is_some_and(|may_run| !may_run()) {
            return Err(WriteFailure::Withdrawn);
        }
        let size = RowsSize::new(&self.changes, self.bytes_max)?;
        let Self { changes, missed, rule, counters, range_deletes, .. } = self;
        txn.charge_rows(changes.len());
        let keys: Vec<_> = hinted_keys(&changes, &missed);
        let mut stamping = Stamping {
            rows: RowSlots::of(keys_to_read(&changes)),
            stamped: Vec::with_capacity(changes.len()),
            rewritten: RewrittenBytes::default(),
            size,
            // One seek may show that no row exists, which saves a read of each.
            are_new: txn.are_absent(keys_to_read(&changes)),
            receipts: Vec::new(),
        };
        let mut operands = Vec::new();
        for change in changes {
            match change {
                // Operands are merged only after the loop, because a later stamp may still fail.
                ReplicaMutation::Cells { key, operand } => operands.push((key, operand)),
                ReplicaMutation::Versioned { key, mut write } => {
                    plant!(txn.faults, VectorWithoutCells, {
                        without_found_cells(&mut write, read_row(txn, &key, &counters)?.as_ref());
                    });
                    // A later range delete of this client may have run first. It must still win.
                    let (is_overtaken, warnings) = range_deletes.overtake(&key, &write);
                    if is_overtaken && let Some(cells) = write.change.as_cells_mut() {
                        // The later statements of a batch need the row that was read.
                        let found = cells.found.take();
                        *cells = CellWrite { found, ..CellWrite::new(RowEdit::Update, false) };
                    }
                    stamping.stamp(txn, key, &mut write, &rule, &counters)?;
                    if let Some(stamped) = stamping.stamped.last_mut() {
                        stamped.warnings.insert(warnings);
                    }
                }
            }
        }
        // Nothing can fail after this point, so the mutation is atomic.
        let mut rows = Vec::with_capacity(stamping.stamped.len() + operands.len());
        let mut last_results = Vec::with_capacity(stamping.stamped.len());
        for StampedRow { key, row, changed, result_index, .. } in stamping.rows.into_values() {
            last_results.push(result_index);
            // An unchanged row is sent too, because the other replicas may lack it.
            rows.push((key.as_bytes().clone(), row.encoded.clone()));
            if changed {
                row.put(txn, key, &counters);
            }
        }
        for (key, operand) in operands {
            let read = IncomingRow::read(key.clone(), operand.clone());
            txn.note_garbage(&key, operand.len(), read.ok().and_then(|row| row.garbage()));
            txn.merge(Family::Rows, key.clone(), operand.clone());
            rows.push((key, operand));
        }
        for (key, value) in &rows {
            log_row(txn, Cause::Write, key, value, true);
        }
        counters.receipts_stored.add(stamping.receipts.len() as u64);
        for (receipt, dot) in stamping.receipts {
            receipt.put(txn, dot);
        }
        let hidden: usize = stamping.stamped.iter().map(|stamped| stamped.hidden_replaced).sum();
        counters.hidden_values_overwritten.add(hidden as u64);
        lone_writes::note_write(txn);
        // The hints share the batch, so no crash leaves the rows without them.
        put_hints(txn, keys.iter().map(AsRef::as_ref), &missed);
        Ok(Arc::new(StampedRows { stamped: stamping.stamped, rows, last_results }))
    }
}

/// Returns the keys whose local rows a stamp needs.
fn keys_to_read(changes: &[ReplicaMutation]) -> impl Iterator<Item = &Bytes> {
    let versioned =
        changes.iter().filter(|change| matches!(change, ReplicaMutation::Versioned { .. }));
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
struct Stamping {
    /// The changed rows. A change has the same index here as in `stamped`.
    rows: RowSlots<StampedRow>,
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
        self.rows += 1;
        self.of_rows += stored.map_or(0, Bytes::len);
        if self.of_changes + self.of_rows > self.bytes_max {
            let bytes = self.of_changes + self.of_rows * self.changes / self.rows;
            return Err(WriteFailure::OverLimit { bytes });
        }
        Ok(())
    }
}

/// A row and the dots that the write has minted for it.
struct StampedRow {
    key: RowKey,
    row: NewRow,
    /// Whether the row was stored, or the write has created it.
    exists: bool,
    own_dots: SmallVec<[Dot; 1]>,
    changed: bool,
    /// The index of its last result in [`Stamping::stamped`].
    result_index: usize,
}

/// The row that a change builds on, including the earlier changes of the same write.
#[derive(Default)]
struct BaseRow {
    stored: Option<Bytes>,
    own_dots: SmallVec<[Dot; 1]>,
    changed: bool,
    /// The index of the result of the previous change to this row.
    earlier_result: Option<usize>,
}

impl Stamping {
    /// Stamps one change. It writes nothing to `txn`, because a later change may still fail.
    fn stamp<R: ActorRule>(
        &mut self,
        txn: &mut WriteTxn<'_>,
        key: RowKey,
        write: &mut Write,
        rule: &R,
        counters: &ReplicaCounters,
    ) -> Result<(), WriteFailure> {
        let keyed = write.change.as_cells().and_then(|cells| Some((cells.idempotency_key?, cells)));
        // An old copy lacks receipts, so it could count a repeated increment twice.
        let may_stamp = txn.is_confirmed() || (txn.is_alone() && keyed.is_none());
        if !may_stamp {
            return Err(WriteFailure::Epoch(EpochError::Unconfirmed));
        }
        let receipt = keyed
            .map(|(idempotency_key, cells)| Receipt::of(txn, idempotency_key, &key, cells))
            .transpose()?;

        let BaseRow { stored, mut own_dots, changed, earlier_result } =
            self.take_base(txn, &key, counters)?;
        // Cells that the write cannot affect stay encoded, which keeps wide rows cheap.
        let (before, skipped) =
            match stored.as_ref().map(|stored| Skipped::for_stamp(stored, write)) {
                Some(Ok((part, skipped))) => (Some(part), skipped),
                Some(Err(error)) => return Err(counters.damaged(key.as_ref(), &error).into()),
                None => (None, Skipped::default()),
            };
        let mut stamped = if let Some(receipt) = &receipt
            && receipt.exists(txn, before.as_ref())?
        {
            // The row is sent again, so that the write reaches its consistency level.
            counters.increments_repeated.increment();
            Stamped::unchanged(before.unwrap_or_default())
        } else {
            skipped.precede(write);
            let store = txn.writer_id();
            let faults = txn.faults;
            let mut minter = Minter { store, epochs: Epochs::of(txn), rule };
            let stamped = stamp_after(before.as_ref(), write, &own_dots, &mut minter);
            // The pure rule cannot see this failure, so its result must be discarded.
            if let Some(error) = minter.epochs.failure {
                return Err(WriteFailure::Epoch(error));
            }
            with_stamp_bugs(faults, stamped.map_err(WriteFailure::Row)?)
        };

        if txn.is_alone() {
            stamped.warnings.insert(WriteWarning::StampedAlone);
        }
        self.receipts.extend(receipt.zip(stamped.dot));
        // Each change encodes its row again, so a batch's total work needs a limit.
        self.rewritten.count_parts(write, &stamped, &skipped).map_err(WriteFailure::Row)?;
        if let Some(index) = earlier_result {
            // The warning about the intermediate row moves to this result if siblings remain.
            let was_crowded = std::mem::take(&mut self.stamped[index].is_crowded);
            stamped.is_crowded |= was_crowded && stamped.row.versions().len() > 1;
        }

        // The next change to this row has these dots in its context, so a batch does not conflict
        // with itself.
        own_dots.extend(stamped.dot);
        let row = NewRow::of(&std::mem::take(&mut stamped.row), &skipped);
        let changed = changed || stamped.changed;
        let exists = changed || stored.is_some();
        let result_index = self.stamped.len();
        *self.rows.slot(result_index) =
            Some(StampedRow { key, row, exists, own_dots, changed, result_index });
        self.stamped.push(stamped);
        Ok(())
    }

    /// Takes the row that an earlier change has left, or reads the stored one.
    fn take_base(
        &mut self,
        txn: &mut WriteTxn<'_>,
        key: &RowKey,
        counters: &ReplicaCounters,
    ) -> Result<BaseRow, WriteFailure> {
        if let Some(earlier) = self.rows.slot(self.stamped.len()).take() {
            return Ok(BaseRow {
                stored: earlier.exists.then_some(earlier.row.encoded),
                own_dots: earlier.own_dots,
                changed: earlier.changed,
                earlier_result: Some(earlier.result_index),
            });
        }
        let stored = if self.are_new { None } else { read_stored(txn, key, counters)? };
        let len = stored.as_ref().map_or(0, Bytes::len);
        // Reading a large row takes the group's time even if the stamp then fails.
        if len > txn.large_bytes {
            txn.charge(len);
        }
        self.size.add(stored.as_ref())?;
        Ok(BaseRow { stored, ..BaseRow::default() })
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
    /// thread, unless the write is rejected before it is queued. See [`Stamp::bytes_max`] for the
    /// limit.
    pub fn write_with_callback(
        self: &Arc<Self>,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
        bytes_max: usize,
        listener: impl StampListener,
    ) {
        // A read from disk inside the commit loop would hold up the other writes.
        let Some(prefetch) = self.prefetch(keys_to_read(&changes)) else {
            return self.submit_stamp(changes, missed, bytes_max, listener);
        };
        let replica = Arc::clone(self);
        let missed = missed.to_vec();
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
        let has_counters =
            |change: &ReplicaMutation| change.cell_write().is_some_and(|cells| cells.has_counters);
        let mut sends_early = !changes.iter().any(has_counters);
        plant!(self.faults, SendBeforeFsync, sends_early = true);
        let table = table_of(changes.first().map(ReplicaMutation::key));
        let is_large = bytes_max > self.memory.large_bytes;
        let route = Route::of_rows(changes.iter().map(ReplicaMutation::key), is_large);
        let large_tables = (!is_large).then(|| Arc::clone(&self.large_tables));
        // After one large row, the table's next rows are measured before they can stall the commit
        // loop.
        let checks = large_tables.as_ref().is_some_and(|tables| tables.take_check(table));
        let checked = if checks { self.check_size(&changes, bytes_max) } else { Ok(()) };
        let may_run = Some(listener.stamp_check());
        let progress = StampProgress { listener, sends_early, table, large_tables };
        match checked.and_then(|()| self.to_stamp(changes, missed, bytes_max)) {
            Ok(stamp) => {
                self.commits.submit_with_callback(route, Stamp { may_run, ..stamp }, progress);
            }
            Err(refused) => progress.on_complete(Ok(Err(refused))),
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
                .try_for_each(|key| size.add(reader.get(key).ok().flatten().as_ref()))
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
        let missed = missed.into();
        let counters = Arc::clone(&self.counters);
        let mints =
            changes.iter().any(|change| matches!(change, ReplicaMutation::Versioned { .. }));
        // A fenced store may lack the versions that the write builds on. LWW cells need none.
        if mints && self.is_fenced() {
            return Err(WriteFailure::Epoch(EpochError::Fenced));
        }
        let rule = Rule(self.faults);
        let range_deletes = Arc::clone(&self.range_deletes);
        Ok(Stamp { changes, missed, rule, counters, bytes_max, range_deletes, may_run: None })
    }
}

/// Reads the local row through the pending batch. Returns `None` if there is no row.
///
/// # Errors
/// [`FetchFailure`] if the row is unreadable.
pub(super) fn read_row(
    txn: &WriteTxn<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Option<Siblings>, FetchFailure> {
    let row = read_stored(txn, key, counters)?.as_ref().map(Siblings::decode).transpose();
    row.map_err(|error| counters.damaged(key.as_ref(), &error))
}

fn read_stored(
    txn: &WriteTxn<'_>,
    key: &RowKey,
    counters: &ReplicaCounters,
) -> Result<Option<Bytes>, FetchFailure> {
    txn.get(Family::Rows, key.as_ref()).map_err(|error| counters.damaged(key.as_ref(), &error))
}

/// The result of a stamp or a merge, ready to be stored.
pub(super) struct NewRow {
    pub(super) encoded: Bytes,
    pub(super) garbage: Option<Garbage>,
    pub(super) has_long_vector: bool,
}

impl NewRow {
    pub(super) fn of(part: &Siblings, skipped: &Skipped<'_>) -> Self {
        let encoded = skipped.encode(part).into();
        let garbage = skipped.garbage(part);
        Self { encoded, garbage, has_long_vector: part.vector().is_long() }
    }

    pub(super) fn put(self, txn: &mut WriteTxn<'_>, key: RowKey, counters: &ReplicaCounters) {
        if self.has_long_vector {
            counters.long_vectors.increment();
        }
        txn.note_garbage(key.as_ref(), self.encoded.len(), self.garbage);
        txn.put(Family::Rows, key, self.encoded);
    }
}

/// An [`EpochSource`] backed by the store, which records a failure to issue an actor epoch.
pub(super) struct Epochs<'a, 'v> {
    txn: &'a mut WriteTxn<'v>,
    pub(super) failure: Option<EpochError>,
}

impl<'a, 'v> Epochs<'a, 'v> {
    pub(in crate::replica) fn of(txn: &'a mut WriteTxn<'v>) -> Self {
        Self { txn, failure: None }
    }
}

impl EpochSource for Epochs<'_, '_> {
    /// Returns 0 on a failure. The caller must check `failure` and discard the result.
    fn next_epoch(&mut self) -> u64 {
        match self.txn.next_epoch() {
            Ok(epoch) => epoch,
            Err(error) => {
                self.failure = Some(error);
                0
            }
        }
    }
}
