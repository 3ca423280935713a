//! The storage side of tombstone purging: finds tombstones, confirms them for other replicas, and
//! deletes them.
//!
//! [`repair::tombstone`] defines the rule, and `upkeep/reclaim/purge` drives it.
//!
//! Invariant: a row is purged only if it still equals the row that all replicas confirmed
//! (compare-and-delete inside the commit loop).

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::{ControlFlow, RangeInclusive};
use std::vec::IntoIter;

use bytes::Bytes;
use repair::cells::{self, Kind, Ranges, kind_of};
use repair::expiry::worth_dropping_at;
use repair::hint::Hint;
use repair::merkle::Digest;
use repair::tombstone::{CellConfirmation, PurgeConfirmation, Verdict, is_removed, null_cells};
use ring::{HostId, Token};
use schema::{KeyRange, Order, TableEpoch};

use super::rewrite::Shrunk;
use crate::replica::{Replica, ReplicaCounters};
use crate::store::commit::{CommitError, Mutation, View};
use crate::store::engine::{Engine, EngineError, Family};

/// The number of rows read between two yields, and the maximum number of confirmations or
/// unthrottled deletions in one commit.
pub(in crate::replica) const PIECE: usize = 1_000;

/// The maximum number of tombstones of a ring partition that one round processes, not counting
/// those that wait for their second confirmation. Cleanup hands over this many rows at a time too,
/// because it compares the ring partition once for all of them.
pub(super) const TOGETHER_MAX: usize = 16_384;

/// A round stops collecting once its keys reach this many bytes.
pub(super) const TOGETHER_BYTES_MAX: usize = 4 << 20;

/// The tombstones of a ring partition that need work, grouped by their next step.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PurgeCandidates {
    /// Keys and digests of deleted rows and range tombstones that have no confirmation yet. Range
    /// tombstones are listed only if every row that they cover carries the deletion itself.
    pub new: Vec<(Bytes, Digest)>,
    /// Like `new`, but with a first confirmation that is old enough. A second one allows the purge.
    pub ripe: Vec<(Bytes, Digest)>,
    /// Rows under a range tombstone that do not carry its deletion yet, with its timestamp.
    pub covered: Vec<(Bytes, i64)>,
    /// Keys of live rows, each with its null cells, which have no confirmation yet.
    pub new_cells: Vec<(Bytes, Bytes)>,
    /// Like `new_cells`, but with the cells of a first confirmation that is old enough.
    pub ripe_cells: Vec<(Bytes, Bytes)>,
    /// Keys whose confirmation is obsolete, because the row is gone or has changed.
    pub stale: Vec<Bytes>,
    /// The number of tombstones whose confirmation is not old enough yet.
    pub waiting: usize,
}

/// The range tombstones of the CQL partition that is being scanned.
struct Head {
    prefix: Bytes,
    digest: Digest,
    ranges: Ranges,
    /// Their stored confirmation.
    known: Option<PurgeConfirmation>,
    /// Whether any covered row does not carry the deletion itself.
    covers: bool,
}

impl Head {
    /// Decodes the range tombstones under a key. Returns `None` if the value is anything else.
    fn read(key: &[u8], value: &Bytes, known: Option<PurgeConfirmation>) -> Option<Self> {
        if kind_of(value) != Some(Kind::Ranges) {
            return None;
        }
        let (ranges, prefix) = (Ranges::decode(value).ok()?, Bytes::copy_from_slice(key));
        let digest = Digest::of_row(key, value);
        Some(Self { prefix, digest, ranges, known, covers: false })
    }

    /// Whether the CQL partition ends before this key.
    fn ends_before(&self, key: &[u8]) -> bool {
        !key.starts_with(&self.prefix)
    }

    /// Returns the timestamp of the deletion that covers a row, if the row does not carry it yet.
    fn lacking(&mut self, key: &[u8], value: &Bytes) -> Option<i64> {
        let deletion = self.ranges.at(&key[self.prefix.len()..])?;
        let bears = cells::Row::decode(value).is_ok_and(|row| row.deletion() >= Some(deletion));
        self.covers |= !bears;
        (!bears).then_some(deletion)
    }
}

/// Stored confirmations, in key order.
type StoredConfirmations = Peekable<IntoIter<(Bytes, Bytes)>>;

/// A merge join of the rows of a range with their stored confirmations.
struct Walk {
    removed: PurgeCandidates,
    /// The total size of the keys in `removed`.
    bytes: usize,
    head: Option<Head>,
    /// Whether some row has values that are worth dropping when they expire.
    has_expiring: bool,
    /// Whether null cells are collected.
    with_cells: bool,
    now: i64,
    age: i64,
}

impl Walk {
    fn new(now: i64, age: i64, with_cells: bool) -> Self {
        let removed = PurgeCandidates::default();
        Self { removed, bytes: 0, head: None, has_expiring: false, with_cells, now, age }
    }

    /// Processes the next piece of `range` and returns the rest.
    fn piece(
        &mut self,
        engine: &dyn Engine,
        range: &KeyRange,
    ) -> Result<Option<KeyRange>, EngineError> {
        let (mut noted, mut bytes, mut rest) = (Vec::new(), 0, None);
        engine.scan(Family::Marks, range, Order::Forward, &mut |key, note| {
            noted.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(note)));
            bytes += note.len();
            if noted.len() < PIECE && bytes < TOGETHER_BYTES_MAX {
                return ControlFlow::Continue(());
            }
            // More confirmations may follow, so the rows after this one wait for the next piece.
            rest = Some(range.after(key));
            ControlFlow::Break(())
        })?;
        let here = rest.as_ref().map_or_else(|| range.clone(), |rest| range.before(rest.start()));
        let mut noted = noted.into_iter().peekable();
        let (mut last, mut seen) = (None, 0);
        engine.scan_once(Family::Rows, &here, Order::Forward, &mut |key, value| {
            let note = self.note_of(key, &mut noted);
            self.take(key, value, note.as_ref());
            seen += 1;
            if seen < PIECE && !self.is_full() {
                return ControlFlow::Continue(());
            }
            last = Some(Bytes::copy_from_slice(key));
            ControlFlow::Break(())
        })?;
        if let Some(last) = last {
            return Ok(Some(range.after(&last)));
        }
        noted.for_each(|(gone, _)| self.forget(gone));
        Ok(rest)
    }

    /// Returns the confirmation for `key`. Confirmations before it belong to rows that are gone.
    fn note_of(&mut self, key: &[u8], noted: &mut StoredConfirmations) -> Option<Bytes> {
        while let Some((gone, _)) = noted.next_if(|(noted, _)| noted.as_ref() < key) {
            self.forget(gone);
        }
        noted.next_if(|(noted, _)| noted.as_ref() == key).map(|(_, note)| note)
    }

    fn take(&mut self, key: &[u8], value: &[u8], note: Option<&Bytes>) {
        if self.head.as_ref().is_some_and(|head| head.ends_before(key)) {
            self.end_head();
        }
        let value = Bytes::copy_from_slice(value);
        self.has_expiring = self.has_expiring || worth_dropping_at(&value).is_some();
        let known = note.and_then(|note| PurgeConfirmation::decode(note).ok());
        let is_used = if let Some(head) = Head::read(key, &value, known) {
            self.head = Some(head);
            known.is_some()
        } else if let Some(deletion) = self.head.as_mut().and_then(|it| it.lacking(key, &value)) {
            self.bytes += key.len();
            self.removed.covered.push((Bytes::copy_from_slice(key), deletion));
            false
        } else if is_removed(&value, self.now) {
            self.judge(key, Digest::of_row(key, &value), known);
            known.is_some()
        } else if self.with_cells {
            let known = note.and_then(CellConfirmation::decode);
            let is_used = known.is_some();
            self.judge_cells(key, &value, known);
            is_used
        } else {
            false
        };
        if note.is_some() && !is_used {
            self.forget(Bytes::copy_from_slice(key));
        }
    }

    /// Classifies the null cells of a live row. Cells that become null while a confirmation is
    /// waiting belong to the next one.
    fn judge_cells(&mut self, key: &[u8], value: &Bytes, known: Option<CellConfirmation>) {
        let (list, cells) = match known {
            Some(known) if known.is_ripe(self.now, self.age) => {
                (&mut self.removed.ripe_cells, known.cells)
            }
            Some(_) => {
                self.removed.waiting += 1;
                return;
            }
            None => match null_cells(value) {
                Some(cells) => (&mut self.removed.new_cells, cells),
                None => return,
            },
        };
        self.bytes += key.len() + cells.len();
        list.push((Bytes::copy_from_slice(key), cells));
    }

    /// Classifies the range tombstones of a CQL partition after all its rows have been scanned.
    fn end_head(&mut self) {
        match self.head.take() {
            Some(head) if !head.covers => self.judge(&head.prefix, head.digest, head.known),
            Some(head) if head.known.is_some() => self.forget(head.prefix),
            _ => {}
        }
    }

    /// Classifies a tombstone as new, waiting or ripe, according to its confirmation.
    fn judge(&mut self, key: &[u8], digest: Digest, known: Option<PurgeConfirmation>) {
        let verdict = PurgeConfirmation::verdict(known, digest, self.now, self.age);
        if verdict == Verdict::Wait {
            self.removed.waiting += 1;
            return;
        }
        let key = Bytes::copy_from_slice(key);
        self.bytes += key.len();
        if verdict == Verdict::Purge {
            self.removed.ripe.push((key, digest));
            return;
        }
        // The stored confirmation was for another state of the row.
        if known.is_some() {
            self.forget(key.clone());
        }
        self.removed.new.push((key, digest));
    }

    fn forget(&mut self, key: Bytes) {
        self.bytes += key.len();
        self.removed.stale.push(key);
    }

    fn is_full(&self) -> bool {
        let PurgeCandidates { new, ripe, covered, new_cells, ripe_cells, stale, .. } =
            &self.removed;
        let cells = new_cells.len() + ripe_cells.len();
        let count = new.len() + ripe.len() + covered.len() + cells + stale.len();
        count >= TOGETHER_MAX || self.bytes >= TOGETHER_BYTES_MAX
    }
}

/// A mutation that stores confirmations. `None` deletes the key's confirmation.
struct StoreConfirmations(Vec<(Bytes, Option<Bytes>)>);

impl Mutation for StoreConfirmations {
    type Answer = ();

    fn size(&self) -> usize {
        self.0.iter().map(|(key, note)| key.len() + note.as_ref().map_or(0, Bytes::len)).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, view: &mut View<'_>) {
        for (key, confirmed) in self.0 {
            match confirmed {
                Some(confirmed) => view.put(Family::Marks, key, confirmed),
                None => view.delete(Family::Marks, key),
            }
        }
    }
}

impl Replica {
    /// Finds the tombstones in `tokens` of a table epoch that need work at `now`. A confirmation is
    /// old enough after `age`. Both are in microseconds. Returns about `TOGETHER_MAX` entries at
    /// most; a later call finds the rest once these have been processed. Null cells are listed
    /// only `with_cells`, because entries that are never processed would hide all later ones.
    ///
    /// # Errors
    /// The range cannot be read.
    pub async fn removed(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        now: i64,
        age: i64,
        with_cells: bool,
    ) -> Result<PurgeCandidates, EngineError> {
        let mut walk = Walk::new(now, age, with_cells);
        let mut rest = Some(table_epoch.range_of_tokens(tokens));
        while let Some(range) = rest {
            rest = walk.piece(self.engine().as_ref(), &range)?;
            if walk.has_expiring {
                self.expiring.add(table_epoch);
            }
            // The last CQL partition was not scanned to its end, so its range tombstones must wait.
            if rest.is_some() && walk.is_full() {
                return Ok(walk.removed);
            }
            tokio::task::yield_now().await;
        }
        walk.end_head();
        Ok(walk.removed)
    }

    /// Returns those `wanted` digests that match a local row in the range. Range tombstones are
    /// left out while they cover a local row that does not carry the deletion, because purging them
    /// would resurrect that row.
    ///
    /// # Errors
    /// The range cannot be read to its end.
    pub async fn holding(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        wanted: &BTreeSet<Digest>,
    ) -> Result<BTreeSet<Digest>, EngineError> {
        let (mut found, mut head) = (BTreeSet::new(), None::<Head>);
        let unless_covering = |head: Head| (!head.covers).then_some(head.digest);
        visit(self.engine().as_ref(), &table_epoch.range_of_tokens(tokens), |key, value| {
            found.extend(head.take_if(|head| head.ends_before(key)).and_then(unless_covering));
            if let Some(head) = head.as_mut().filter(|head| !head.covers) {
                head.lacking(key, &Bytes::copy_from_slice(value));
            }
            let Some(digest) = wanted.get(&Digest::of_row(key, value)) else { return };
            if kind_of(value) == Some(Kind::Ranges) {
                head = Head::read(key, &Bytes::copy_from_slice(value), None);
            } else {
                found.insert(*digest);
            }
        })
        .await?;
        found.extend(head.and_then(unless_covering));
        Ok(found)
    }

    /// Whether this node may hold a hint, and so possibly a stand-in row, for a row in the range.
    ///
    /// Returns `true` while the replica is fenced, because hints lost to damage are recreated only
    /// when the fence is lowered. Also returns `true` while a logged batch is late, because its
    /// replay may write rows in any range.
    ///
    /// # Errors
    /// Hints cannot be read.
    pub fn has_hints(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
    ) -> Result<bool, EngineError> {
        if self.is_fenced() || self.batch_log.has_late() {
            return Ok(true);
        }
        let (engine, rows) = (self.engine(), table_epoch.range_of_tokens(tokens));
        let mut rest = KeyRange::all();
        while let Some((key, value)) =
            engine.rows(Family::Hints, &rest, Order::Forward, 1)?.into_iter().next()
        {
            // An unreadable hint could be for any row.
            let Ok(hint) = Hint::read(&key, &value) else { return Ok(true) };
            if self.has_hints_for(hint.host, &rows)? {
                return Ok(true);
            }
            let of_host = KeyRange::prefix(Hint::prefix(hint.host).to_vec());
            let Some(end) = of_host.end() else { break };
            rest = KeyRange::from(end.clone());
        }
        Ok(false)
    }

    /// Whether `host` has a hint for any row in the range.
    pub(super) fn has_hints_for(&self, host: HostId, rows: &KeyRange) -> Result<bool, EngineError> {
        let prefix = Hint::prefix(host);
        let first = Bytes::from([&prefix[..], rows.start()].concat());
        let range = match rows.end() {
            Some(end) => KeyRange::between(first, [&prefix[..], end].concat()),
            None => KeyRange::from(first).within(&KeyRange::prefix(prefix.to_vec())),
        };
        Ok(!self.engine().rows(Family::Hints, &range, Order::Forward, 1)?.is_empty())
    }

    /// Whether the range contains any row.
    ///
    /// # Errors
    /// The range cannot be read.
    pub fn has_rows(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
    ) -> Result<bool, EngineError> {
        let range = table_epoch.range_of_tokens(tokens);
        Ok(!self.engine().rows(Family::Rows, &range, Order::Forward, 1)?.is_empty())
    }

    /// Stores encoded purge confirmations. `None` deletes the key's confirmation.
    ///
    /// # Errors
    /// The store rejected the changes, or may have lost them. Some may have been stored anyway.
    pub async fn note_confirmed(
        &self,
        notes: Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<(), CommitError> {
        for piece in notes.chunks(PIECE) {
            self.commits.commit(StoreConfirmations(piece.to_vec())).await?;
        }
        Ok(())
    }

    /// Deletes the rows that still have the confirmed digest, and returns how many were deleted.
    ///
    /// # Errors
    /// The store failed. Some rows may have been deleted anyway.
    pub async fn purge(&self, rows: Vec<(Bytes, Digest)>) -> Result<usize, CommitError> {
        self.drop_unchanged(&rows, false, true).await
    }

    pub(super) async fn drop_unchanged(
        &self,
        rows: &[(Bytes, Digest)],
        are_given: bool,
        serves_clients: bool,
    ) -> Result<usize, CommitError> {
        let if_unchanged = |key: &[u8], value: &Bytes, digest: &Digest| {
            (Digest::of_row(key, value) == *digest).then_some(Shrunk { value: None, count: 1 })
        };
        let gone = self.rewrite(rows, if_unchanged, serves_clients).await?;
        let ReplicaCounters { cleaned_up_rows, purged_rows, .. } = self.counters.as_ref();
        ReplicaCounters::count(if are_given { cleaned_up_rows } else { purged_rows }, gone);
        Ok(gone)
    }
}

/// Calls `visit` for each row of a range, and yields between pieces.
async fn visit(
    engine: &dyn Engine,
    range: &KeyRange,
    mut visit: impl FnMut(&[u8], &[u8]),
) -> Result<(), EngineError> {
    let mut rest = Some(range.clone());
    while let Some(range) = rest {
        let (mut last, mut seen) = (None, 0);
        engine.scan_once(Family::Rows, &range, Order::Forward, &mut |key, value| {
            visit(key, value);
            seen += 1;
            if seen < PIECE {
                return ControlFlow::Continue(());
            }
            last = Some(Bytes::copy_from_slice(key));
            ControlFlow::Break(())
        })?;
        rest = last.map(|last| range.after(&last));
        tokio::task::yield_now().await;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
