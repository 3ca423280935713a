//! A client's write of one partition: rows stamped by this copy, cells merged as they are.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use repair::version::{
    ActorRule, Dot, EpochSource, Minter, SafeRule, Siblings, Stamped, Write, stamp_after,
};
use ring::HostId;
use schema::{ReplicaMutation, RowKey};

use super::faults::Rule;
use super::hints::{Missed, put_hints};
use super::{FetchFailure, Replica, ReplicaCounters, WriteFailure};
use crate::store::commit::{CommitError, Listener, Mutation, View};
use crate::store::engine::Family;
use crate::store::identity::EpochError;

/// A client's write of rows of one partition, carried out by the commit loop: all or none of it.
#[derive(Debug)]
pub struct Stamp<R = SafeRule> {
    /// What it does, in this order: a later change of a row has seen the earlier ones.
    pub changes: Vec<ReplicaMutation>,
    /// Who has missed it already.
    pub missed: Missed,
    /// Under which actor; tests plant unsafe rules here.
    pub rule: R,
    /// Where damage is counted.
    pub counters: Arc<ReplicaCounters>,
}

/// A write as this copy has made it.
#[derive(Debug, PartialEq)]
pub struct StampedRows {
    /// What became of the versioned changes, in order.
    pub stamped: Vec<Stamped>,
    /// What other copies have to merge, as it is stored: of a row that was stamped more than once the last state,
    /// which has all of it.
    pub rows: Vec<(Bytes, Bytes)>,
}

/// Who hears of a write where it is made, so that it must be quick.
pub trait StampListener: Send + 'static {
    /// The rows may go to other copies now, while they are being synced here. Not always called.
    fn on_made(&mut self, made: &Arc<StampedRows>);

    /// They are on disk, or it is known why not.
    fn on_ended(self, outcome: Result<Arc<StampedRows>, WriteFailure>);
}

struct Writer<T>(T);

impl<T: StampListener> Listener<Result<Arc<StampedRows>, WriteFailure>> for Writer<T> {
    fn on_made(&mut self, answer: &Result<Arc<StampedRows>, WriteFailure>) -> bool {
        answer.as_ref().is_ok_and(|made| {
            self.0.on_made(made);
            true
        })
    }

    fn on_ended(self, outcome: Result<Result<Arc<StampedRows>, WriteFailure>, CommitError>) {
        self.0.on_ended(outcome.unwrap_or_else(|error| Err(error.into())));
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
        let mut stamping = Stamping { rows: BTreeMap::new(), stamped: Vec::new() };
        let mut operands = Vec::new();
        for change in changes {
            match change {
                ReplicaMutation::Cells { key, operand } => operands.push((key, operand)),
                ReplicaMutation::Versioned { key, write } => {
                    stamping.stamp(view, key, &write, &rule, &counters)?;
                }
            }
        }
        // Nothing fails from here on.
        let mut rows = Vec::with_capacity(stamping.rows.len() + operands.len());
        for (key, StampedRow { row, changed, .. }) in stamping.rows {
            let row = row.unwrap_or_default();
            let stored =
                if changed { put_row(view, &key, &row, &counters) } else { row.encode().into() };
            rows.push((key.as_bytes().clone(), stored));
        }
        for (key, operand) in operands {
            view.merge(Family::Rows, key.clone(), operand.clone());
            rows.push((key, operand));
        }
        put_hints(view, keys.iter().map(AsRef::as_ref), &missed);
        Ok(Arc::new(StampedRows { stamped: stamping.stamped, rows }))
    }
}

/// The keys of the rows that are to be hinted; none where nobody has missed them.
fn hinted_keys(changes: &[ReplicaMutation], missed: &[HostId]) -> Vec<Bytes> {
    if missed.is_empty() {
        return Vec::new();
    }
    changes.iter().map(ReplicaMutation::key).cloned().collect()
}

/// The versioned changes of a write, so far.
struct Stamping {
    /// The rows that it changes; ordered, so that a batch is the same each time.
    rows: BTreeMap<RowKey, StampedRow>,
    stamped: Vec<Stamped>,
}

/// A row and the dots that the write has minted for it.
struct StampedRow {
    row: Option<Siblings>,
    own: Vec<Dot>,
    changed: bool,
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
        let known = match self.rows.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let row = read_row(view, place.key(), counters)?;
                place.insert(StampedRow { row, own: Vec::new(), changed: false })
            }
        };
        let store = view.store();
        let mut minter = Minter { store, epochs: Epochs::of(view), rule };
        let stamped = stamp_after(known.row.as_ref(), write, &known.own, &mut minter);
        if let Some(error) = minter.epochs.failure {
            return Err(WriteFailure::Epoch(error));
        }
        let stamped = stamped.map_err(WriteFailure::Row)?;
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
    /// Carries out a client's write of rows of one partition on this copy, all of it or none; the
    /// answer comes after its fsync. Hints of those who have `missed` it already are kept in the same batch.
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

    /// The same for one who does not wait: `writer` hears of it on the thread of the commit loop or, where
    /// nothing can be stamped, at once.
    pub fn write_with_callback(
        &self,
        changes: Vec<ReplicaMutation>,
        missed: &[HostId],
        writer: impl StampListener,
    ) {
        match self.to_stamp(changes, missed) {
            Ok(stamp) => self.commits.submit_with_callback(stamp, Writer(writer)),
            Err(refused) => writer.on_ended(Err(refused)),
        }
    }

    /// What the commit loop has to do.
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

/// The local copy under the batch being built; none where there is no row.
///
/// # Errors
/// [`FetchFailure`] where there is one that cannot be read.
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

/// Puts a row, and remembers which epochs of other stores were seen with it. Answers its bytes.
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
    view.put(Family::Rows, key.as_bytes().clone(), stored.clone());
    stored
}

/// The epochs of the store, with the first failure to get one.
pub(super) struct Epochs<'a, 'v> {
    view: &'a mut View<'v>,
    pub(super) failure: Option<EpochError>,
}

impl<'a, 'v> Epochs<'a, 'v> {
    pub(super) fn of(view: &'a mut View<'v>) -> Self {
        Self { view, failure: None }
    }
}

impl EpochSource for Epochs<'_, '_> {
    /// After a failure the number means nothing: the caller looks for it and drops the outcome.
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
        self.view.first_safe_epoch()
    }
}
