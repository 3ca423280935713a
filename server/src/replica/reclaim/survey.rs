//! Classifies the stored rows of a ring partition by the work that they need, one piece at a time.
//!
//! Each piece is joined with the confirmations that are stored for its keys. What needs no work yet
//! goes into a [`Forecast`], which decides when the ring partition is read again.

use std::ops::ControlFlow;

use bytes::Bytes;
use repair::cells::{Kind, Ranges, Row, kind_of};
use repair::compare::Span;
use repair::expiry::{ExpiryRules, drop_expired, worth_dropping_at};
use repair::forecast::{Forecast, Garbage, weight_of};
use repair::merkle::Digest;
use repair::tombstone::{
    CellConfirmation, PurgeConfirmation, Verdict, is_removed, null_cells, removed_from,
};
use schema::{KeyRange, Order};

use crate::replica::bulk::without_yields;
use crate::replica::{Piece, Replica};
use crate::store::engine::{EngineError, Family};

/// The state of one scan. Times are in microseconds since the Unix epoch.
#[derive(Debug, Default)]
pub struct Survey {
    /// The time by which confirmations age, and by which rows are deleted.
    pub now: i64,
    /// The earlier time by which values are dropped. It is the time of the forecast too.
    pub expired_us: i64,
    /// The minimum time between two confirmations.
    pub age: i64,
    /// The rules of the table.
    pub rules: ExpiryRules,
    /// The rows so far, and those of them that need work later.
    pub forecast: Forecast,
    /// The number of confirmations that are not old enough yet.
    pub waiting: u64,
    head: Option<Head>,
}

/// The work for one piece. Each list is in key order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Findings {
    /// The keys of the rows whose expired values are worth dropping. The other lists describe these
    /// rows as they will be afterwards.
    pub expired: Vec<Bytes>,
    /// Keys and digests of deleted rows that have no confirmation yet.
    pub new: Vec<(Bytes, Digest)>,
    /// Like `new`, but with a first confirmation that is old enough. A second one allows the purge.
    pub ripe: Vec<(Bytes, Digest)>,
    /// Keys with null cells or range tombstones that have no confirmation yet.
    pub new_parts: Vec<(Bytes, Bytes)>,
    /// Like `new_parts`, but with the part of a first confirmation that is old enough.
    pub ripe_parts: Vec<(Bytes, Bytes)>,
    /// Rows with data that a range tombstone covers, each with the timestamp of that deletion.
    pub covered: Vec<(Bytes, i64)>,
    /// Keys whose confirmation is obsolete, because the row is gone or has changed.
    pub stale: Vec<Bytes>,
}

/// The range tombstones of the CQL partition that is being scanned.
#[derive(Debug)]
struct Head {
    prefix: Bytes,
    ranges: Ranges,
    /// Those of them that wait for their second confirmation.
    waiting: Option<Ranges>,
}

impl Findings {
    /// The number of tombstones that need the other replicas.
    pub fn tombstones(&self) -> usize {
        let parts = self.new_parts.len() + self.ripe_parts.len();
        self.new.len() + self.ripe.len() + parts + self.covered.len()
    }
}

impl Survey {
    /// Starts a scan. The caller sets the times and the rules before each piece.
    pub fn new(age: i64) -> Self {
        Self { age, ..Self::default() }
    }

    /// Records that `count` confirmations wait since this time.
    pub fn wait(&mut self, since: i64, count: usize) {
        if count > 0 {
            let lag = self.now.saturating_sub(self.expired_us);
            self.waiting += count as u64;
            let ripe = since.saturating_add(self.age).saturating_sub(lag);
            self.forecast.add(Garbage::At(ripe), count as u64);
        }
    }

    fn take(&mut self, key: Bytes, mut value: Bytes, note: Option<&Bytes>, found: &mut Findings) {
        self.head.take_if(|head| !key.starts_with(&head.prefix));
        if kind_of(&value) == Some(Kind::Ranges) {
            return self.take_ranges(key, value, note, found);
        }
        let mut drop_at = worth_dropping_at(&value, &self.rules);
        if drop_at.is_some_and(|at| at <= self.expired_us)
            && let Some(rest) = drop_expired(&value, self.expired_us, &self.rules.dropped)
        {
            value = rest.into();
            drop_at = worth_dropping_at(&value, &self.rules);
            found.expired.push(key.clone());
        }
        let weight = weight_of(value.len());
        self.forecast.rows += weight;
        let is_used = if self.take_covered(&key, &value, found) {
            false
        } else if drop_at.is_none() && is_removed(&value, self.now) {
            self.take_removed(&key, &value, note, found)
        } else {
            let next = drop_at.into_iter().chain(removed_from(&value));
            // Values that cannot be dropped although they are due must not cause a scan after each scan.
            if let Some(at) = next.filter(|at| *at > self.expired_us).min() {
                self.forecast.add(Garbage::At(at), weight);
            }
            let known = note.and_then(CellConfirmation::decode);
            let is_used = known.is_some();
            self.take_part(&key, known, || null_cells(&value), found);
            is_used
        };
        if note.is_some() && !is_used {
            found.stale.push(key);
        }
    }

    fn take_ranges(
        &mut self,
        key: Bytes,
        value: Bytes,
        note: Option<&Bytes>,
        found: &mut Findings,
    ) {
        let Ok(ranges) = Ranges::decode(&value) else { return };
        self.forecast.rows += weight_of(value.len());
        let known = note.and_then(CellConfirmation::decode);
        let known = known.filter(|known| kind_of(&known.cells) == Some(Kind::Ranges));
        if note.is_some() && known.is_none() {
            found.stale.push(key.clone());
        }
        if known.as_ref().is_some_and(|it| it.is_ripe(self.now, self.age) && it.cells != value) {
            // The newer range tombstones are confirmed next.
            self.forecast.add(Garbage::OF_RANGES, weight_of(value.len()));
        }
        let waiting = known.as_ref().filter(|known| !known.is_ripe(self.now, self.age));
        let waiting = waiting.and_then(|known| Ranges::decode(&known.cells).ok());
        self.take_part(&key, known, || Some(value), found);
        self.head = Some(Head { prefix: key, ranges, waiting });
    }

    /// Lists a row if a range tombstone covers some of its data.
    fn take_covered(&mut self, key: &Bytes, value: &Bytes, found: &mut Findings) -> bool {
        let Some(head) = &mut self.head else { return false };
        let clustering = &key[head.prefix.len()..];
        let Some(deletion) = head.ranges.at(clustering) else { return false };
        let oldest = Row::decode(value).ok().and_then(|row| row.oldest_timestamp());
        if oldest.is_none_or(|oldest| oldest > deletion) {
            return false;
        }
        // The first confirmation was wrong: this data has arrived since.
        if head.waiting.take_if(|waiting| waiting.at(clustering) >= oldest).is_some() {
            found.stale.push(head.prefix.clone());
        }
        found.covered.push((key.clone(), deletion));
        true
    }

    /// Classifies a tombstone as new, waiting or ripe. Returns whether its confirmation still applies.
    fn take_removed(
        &mut self,
        key: &Bytes,
        value: &Bytes,
        note: Option<&Bytes>,
        found: &mut Findings,
    ) -> bool {
        let known = note.and_then(|note| PurgeConfirmation::decode(note).ok());
        let digest = Digest::of_row(key, value);
        match (PurgeConfirmation::verdict(known, digest, self.now, self.age), known) {
            (Verdict::Wait, Some(known)) => self.wait(known.since, 1),
            (Verdict::Purge, _) => found.ripe.push((key.clone(), digest)),
            _ => {
                found.new.push((key.clone(), digest));
                return false;
            }
        }
        true
    }

    /// Classifies null cells or range tombstones. Those that are written while a confirmation is
    /// waiting belong to the next one.
    fn take_part(
        &mut self,
        key: &Bytes,
        known: Option<CellConfirmation>,
        current: impl FnOnce() -> Option<Bytes>,
        found: &mut Findings,
    ) {
        match known {
            Some(known) if known.is_ripe(self.now, self.age) => {
                found.ripe_parts.push((key.clone(), known.cells));
                self.forecast.add(Garbage::Deleted, 1);
            }
            Some(known) => self.wait(known.since, 1),
            None => found.new_parts.extend(current().map(|part| (key.clone(), part))),
        }
    }
}

impl Replica {
    /// Reads the first piece of `span`, and classifies its rows. The piece's `rest` is the remainder
    /// of the span.
    ///
    /// # Errors
    /// The span cannot be read.
    pub fn survey(
        &self,
        span: &Span,
        survey: &mut Survey,
    ) -> Result<(Piece, Findings), EngineError> {
        let (size, range) =
            (self.piece_size(), KeyRange::between(span.start.clone(), span.end.clone()));
        let (mut notes, mut bytes, mut end) = (Vec::new(), 0, span.end.clone());
        let mut piece = without_yields(|| self.read_piece(span, size))?;
        self.engine.scan_once(
            Family::Derived,
            &range.before(&piece.span.end),
            Order::Forward,
            &mut |key, note| {
                if notes.len() >= size.rows || bytes >= size.bytes {
                    end = Bytes::copy_from_slice(key);
                    return ControlFlow::Break(());
                }
                bytes += key.len() + note.len();
                notes.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(note)));
                ControlFlow::Continue(())
            },
        )?;
        if end < piece.span.end {
            piece = self.read_piece(&(span.start.clone()..end), size)?;
            piece.rest = Some(piece.span.end.clone()..span.end.clone());
            notes.retain(|(key, _)| piece.span.contains(key));
        }
        let (mut notes, mut found) = (notes.into_iter().peekable(), Findings::default());
        for (key, value) in piece.rows() {
            while let Some((gone, _)) = notes.next_if(|(noted, _)| *noted < key) {
                found.stale.push(gone);
            }
            let note = notes.next_if(|(noted, _)| *noted == key).map(|(_, note)| note);
            survey.take(key, value, note.as_ref(), &mut found);
        }
        found.stale.extend(notes.map(|(gone, _)| gone));
        Ok((piece, found))
    }
}

#[cfg(test)]
mod tests;
