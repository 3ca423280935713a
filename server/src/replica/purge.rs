//! Removed rows of this copy: which there are, which of them others hold too, and their end.
//!
//! The rule is [`repair::tombstone`]. Law: a row goes only if it is still the one that all replicas were
//! found to hold (compare and delete, inside the commit loop). Callers: `upkeep/purge`, here and on
//! behalf of other nodes.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;
use std::vec::IntoIter;

use bytes::Bytes;
use repair::cells::{self, Kind, Ranges, kind_of};
use repair::hint::Hint;
use repair::merkle::Digest;
use repair::tombstone::{PurgeConfirmation, Verdict, is_removed};
use ring::{HostId, Token};
use schema::{KeyRange, Order, TableEpoch};

use super::bulk::REMOVE_COST;
use super::{FetchFailure, Replica, ReplicaCounters};
use crate::store::commit::{CommitError, Mutation, View};
use crate::store::engine::{Engine, EngineError, Family};

/// This many rows are read between two rests, and at most this many go or are noted in one commit.
pub(super) const PIECE: usize = 1_000;

/// The commit loop is left to clients for this long between two pieces of rows that go: until the next tick of the
/// timers, which is a millisecond or so.
const REST: Duration = Duration::from_micros(1);

/// This many removed rows of a partition are looked after in one round; those that only wait for
/// their second confirmation do not count. And so many are given to other nodes before they go here, for
/// the partition is compared once for all of them.
pub(super) const TOGETHER_MAX: usize = 16_384;

/// No more bytes of keys are taken together in one round, but for the last ones.
pub(super) const TOGETHER_BYTES_MAX: usize = 4 << 20;

/// What of a partition is removed, and has to be looked after.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Removed {
    /// Rows and range tombstones of which nothing is to be seen and no confirmation is noted, with their
    /// digests; of range tombstones only those that cover no row which does not bear the deletion itself.
    pub new: Vec<(Bytes, Digest)>,
    /// The same with a confirmation that is old enough: after another one they may go.
    pub ripe: Vec<(Bytes, Digest)>,
    /// Rows that a range tombstone covers, and the deletion that they do not bear yet.
    pub covered: Vec<(Bytes, i64)>,
    /// Keys whose confirmation means nothing any more: what it was of is gone or another one now.
    pub stale: Vec<Bytes>,
    /// How many have a confirmation that is not old enough.
    pub waiting: usize,
}

/// The range tombstones of a partition while its rows pass by.
struct Head {
    prefix: Bytes,
    digest: Digest,
    ranges: Ranges,
    /// The confirmation that is noted of them.
    known: Option<PurgeConfirmation>,
    /// Whether some row under them does not bear its deletion.
    covers: bool,
}

impl Head {
    /// The range tombstones that lie under a key; none where something else does.
    fn read(key: &[u8], value: &Bytes, known: Option<PurgeConfirmation>) -> Option<Self> {
        if kind_of(value) != Some(Kind::Ranges) {
            return None;
        }
        let (ranges, prefix) = (Ranges::decode(value).ok()?, Bytes::copy_from_slice(key));
        let digest = Digest::of_row(key, value);
        Some(Self { prefix, digest, ranges, known, covers: false })
    }

    /// Whether the partition ends before this key.
    fn ends_before(&self, key: &[u8]) -> bool {
        !key.starts_with(&self.prefix)
    }

    /// The deletion that a row of the partition should bear and does not.
    fn lacking(&mut self, key: &[u8], value: &Bytes) -> Option<i64> {
        let deletion = self.ranges.at(&key[self.prefix.len()..])?;
        let bears = cells::Row::decode(value).is_ok_and(|row| row.deletion() >= Some(deletion));
        self.covers |= !bears;
        (!bears).then_some(deletion)
    }
}

/// Confirmations as they are noted, in the order of their rows.
type Noted = Peekable<IntoIter<(Bytes, Bytes)>>;

/// A walk over the rows of a range, beside the confirmations that are noted of them.
struct Walk {
    removed: Removed,
    /// The bytes of all keys in `removed`.
    bytes: usize,
    head: Option<Head>,
    now: i64,
    age: i64,
}

impl Walk {
    fn new(now: i64, age: i64) -> Self {
        Self { removed: Removed::default(), bytes: 0, head: None, now, age }
    }

    /// Looks at the next rows of a range; answers what is left of it.
    fn piece(
        &mut self,
        engine: &dyn Engine,
        range: &KeyRange,
    ) -> Result<Option<KeyRange>, EngineError> {
        let noted = engine.rows(Family::Marks, range, Order::Forward, PIECE)?;
        // Where there may be more of them, the rows behind the last one wait until those are read.
        let rest = noted.last().filter(|_| noted.len() == PIECE).map(|(last, _)| range.after(last));
        let here = rest.as_ref().map_or_else(|| range.clone(), |rest| range.before(rest.start()));
        let mut noted = noted.into_iter().peekable();
        let (mut last, mut seen) = (None, 0);
        engine.scan(Family::Rows, &here, Order::Forward, &mut |key, value| {
            let known = self.known(key, &mut noted);
            self.take(key, value, known);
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

    /// The confirmation of the row that comes now. Those before it are of rows that are gone.
    fn known(&mut self, key: &[u8], noted: &mut Noted) -> Option<PurgeConfirmation> {
        while let Some((gone, _)) = noted.next_if(|(noted, _)| noted.as_ref() < key) {
            self.forget(gone);
        }
        let (key, note) = noted.next_if(|(noted, _)| noted.as_ref() == key)?;
        let known = PurgeConfirmation::decode(&note).ok();
        if known.is_none() {
            self.forget(key);
        }
        known
    }

    fn take(&mut self, key: &[u8], value: &[u8], known: Option<PurgeConfirmation>) {
        if self.head.as_ref().is_some_and(|head| head.ends_before(key)) {
            self.end_head();
        }
        let value = Bytes::copy_from_slice(value);
        if let Some(head) = Head::read(key, &value, known) {
            self.head = Some(head);
            return;
        }
        let lacking = self.head.as_mut().and_then(|head| head.lacking(key, &value));
        if lacking.is_none() && is_removed(&value, self.now) {
            self.judge(key, Digest::of_row(key, &value), known);
            return;
        }
        if let Some(deletion) = lacking {
            self.bytes += key.len();
            self.removed.covered.push((Bytes::copy_from_slice(key), deletion));
        }
        if known.is_some() {
            self.forget(Bytes::copy_from_slice(key));
        }
    }

    /// All rows of a partition have passed by its range tombstones.
    fn end_head(&mut self) {
        match self.head.take() {
            Some(head) if !head.covers => self.judge(&head.prefix, head.digest, head.known),
            Some(head) if head.known.is_some() => self.forget(head.prefix),
            _ => {}
        }
    }

    /// Sorts something of which nothing is to be seen by what is known of it.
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
        // What was confirmed was another state.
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
        let Removed { new, ripe, covered, stale, .. } = &self.removed;
        let count = new.len() + ripe.len() + covered.len() + stale.len();
        count >= TOGETHER_MAX || self.bytes >= TOGETHER_BYTES_MAX
    }
}

/// Confirmations to be noted; what is noted under a key that has none here is forgotten.
struct Notes(Vec<(Bytes, Option<PurgeConfirmation>)>);

impl Mutation for Notes {
    type Answer = ();

    fn size(&self) -> usize {
        self.0.iter().map(|(key, _)| key.len() + 32).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, view: &mut View<'_>) {
        for (key, confirmed) in self.0 {
            match confirmed {
                Some(confirmed) => view.put(Family::Marks, key, confirmed.encode()),
                None => view.delete(Family::Marks, key),
            }
        }
    }
}

/// Rows that may go, each with the digest under which all replicas hold it.
struct Purge {
    rows: Vec<(Bytes, Digest)>,
    /// Whether they are none of this node's any more, rather than removed.
    are_given: bool,
    counters: Arc<ReplicaCounters>,
}

impl Mutation for Purge {
    /// How many went.
    type Answer = Result<usize, FetchFailure>;

    fn size(&self) -> usize {
        self.rows.iter().map(|(key, _)| key.len() + 32).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, view: &mut View<'_>) -> Self::Answer {
        let Self { rows, are_given, counters } = self;
        let mut purged = 0;
        for (key, digest) in rows {
            let stored = view.get(Family::Rows, &key);
            let stored = stored.map_err(|error| counters.damaged(&key, &error))?;
            if stored.is_some_and(|value| Digest::of_row(&key, &value) == digest) {
                view.delete(Family::Rows, key);
                purged += 1;
            }
        }
        let counter = if are_given { &counters.cleaned_up_rows } else { &counters.purged_rows };
        ReplicaCounters::count(counter, purged);
        Ok(purged)
    }
}

impl Replica {
    /// What is removed at `now` of a range of tokens of an epoch of a table and has to be looked
    /// after, where confirmations are old enough after `age`; both in microseconds. At most
    /// `TOGETHER_MAX` rows at a time: what lies behind them comes when these have been seen to.
    ///
    /// # Errors
    /// The range cannot be read.
    pub async fn removed(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        now: i64,
        age: i64,
    ) -> Result<Removed, EngineError> {
        let mut walk = Walk::new(now, age);
        let mut rest = Some(table_epoch.range_of_tokens(tokens));
        while let Some(range) = rest {
            rest = walk.piece(self.engine().as_ref(), &range)?;
            // What the rest of the last partition looks like is not known: its range tombstones wait.
            if rest.is_some() && walk.is_full() {
                return Ok(walk.removed);
            }
            tokio::task::yield_now().await;
        }
        walk.end_head();
        Ok(walk.removed)
    }

    /// Which of these digests rows of the range have. Range tombstones are left out while they
    /// cover a row here that does not bear the deletion: without them it would rise again.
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

    /// Whether this node keeps a hint, and so perhaps a copy for others, of a row of the range.
    /// Behind its fence it may: hints that damage took are made good only when the fence falls. A
    /// logged batch that waits for its replay may have rows of any range.
    ///
    /// # Errors
    /// They cannot be read.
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
            // A hint that cannot be read may be of any row.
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

    /// Whether a hint is kept that a host has missed any of these rows.
    pub(super) fn has_hints_for(&self, host: HostId, rows: &KeyRange) -> Result<bool, EngineError> {
        let prefix = Hint::prefix(host);
        let first = Bytes::from([&prefix[..], rows.start()].concat());
        let range = match rows.end() {
            Some(end) => KeyRange::between(first, [&prefix[..], end].concat()),
            None => KeyRange::from(first).within(&KeyRange::prefix(prefix.to_vec())),
        };
        Ok(!self.engine().rows(Family::Hints, &range, Order::Forward, 1)?.is_empty())
    }

    /// Whether there is any row of the range.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn has_rows(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
    ) -> Result<bool, EngineError> {
        let range = table_epoch.range_of_tokens(tokens);
        Ok(!self.engine().rows(Family::Rows, &range, Order::Forward, 1)?.is_empty())
    }

    /// Notes confirmations of rows; where there is none, what is noted is forgotten.
    ///
    /// # Errors
    /// The store took them not, or may have lost them; some may be noted all the same.
    pub async fn note_confirmed(
        &self,
        notes: Vec<(Bytes, Option<PurgeConfirmation>)>,
    ) -> Result<(), CommitError> {
        for piece in notes.chunks(PIECE) {
            self.commits.commit(Notes(piece.to_vec())).await?;
        }
        Ok(())
    }

    /// Takes rows away that are still those which all replicas hold; answers how many.
    ///
    /// # Errors
    /// The store failed, or a row cannot be read: some may be gone all the same.
    pub async fn purge(&self, rows: Vec<(Bytes, Digest)>) -> Result<usize, CommitError> {
        self.drop_unchanged(&rows, false, true).await
    }

    pub(super) async fn drop_unchanged(
        &self,
        rows: &[(Bytes, Digest)],
        are_given: bool,
        serves_clients: bool,
    ) -> Result<usize, CommitError> {
        let mut gone = 0;
        let piece_rows = if serves_clients { self.piece_rows(REMOVE_COST) } else { PIECE };
        for (number, piece) in rows.chunks(piece_rows).enumerate() {
            if serves_clients && number > 0 {
                tokio::time::sleep(REST).await;
            }
            let counters = Arc::clone(&self.counters);
            let purge = Purge { rows: piece.to_vec(), are_given, counters };
            gone += self.commits.commit(purge).await?.unwrap_or(0);
        }
        Ok(gone)
    }
}

/// Shows the rows of a range in pieces, with rests between them.
async fn visit(
    engine: &dyn Engine,
    range: &KeyRange,
    mut visit: impl FnMut(&[u8], &[u8]),
) -> Result<(), EngineError> {
    let mut rest = Some(range.clone());
    while let Some(range) = rest {
        let (mut last, mut seen) = (None, 0);
        engine.scan(Family::Rows, &range, Order::Forward, &mut |key, value| {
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
