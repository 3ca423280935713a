//! Classifies the stored rows of a ring partition by the work that they need, one piece at a time.
//!
//! Each piece is joined with the confirmations that are stored for its keys. What needs no work yet
//! goes into a [`Forecast`], which decides when the ring partition is read again. Long
//! stretches are not read while they wait.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;
use repair::cells::{Kind, Ranges, Row, kind_of};
use repair::compare::Span;
use repair::expiry::{ExpiryRules, RowGarbage, drop_expired};
use repair::forecast::{Forecast, Garbage, weight_of};
use repair::merkle::Digest;
use repair::tombstone::{CellConfirmation, DeadRows, PurgeConfirmation};
use schema::{KeyRange, Order, PartitionPrefix};

use crate::replica::bulk::without_yields;
use crate::replica::{Piece, PieceSize, Replica};
use crate::store::engine::{EngineError, Family};

/// A larger row always loses its expired values, because that costs little compared to its write.
const KEPT_ROW_BYTES_MAX: usize = 4 << 10;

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
    /// Whether long stretches are left out while they wait.
    pub skips_waiting: bool,
    /// Whether small dead rows keep their expired values, because they are purged soon.
    pub keeps_dead_values: bool,
    /// Whether expired values are dropped even if that frees only a few bytes.
    pub drops_small_values: bool,
    /// The number of dead rows that have kept their values.
    pub kept: u64,
    head: Option<Head>,
    /// The stored confirmations that the scan has not reached, up to the key `notes_end`.
    notes: VecDeque<(Bytes, Bytes)>,
    notes_end: Bytes,
    /// The confirmation whose span the scan is in, and whether it is ripe.
    entered: Option<(PurgeConfirmation, bool)>,
    /// The list whose last stretch ends with the previous row.
    previous: Option<List>,
}

/// The work for one piece. Each list is in key order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Findings {
    /// The keys of the rows whose expired values are worth dropping. The other lists describe these
    /// rows as they will be afterwards.
    pub expired: Vec<Bytes>,
    /// Stretches that have no confirmation yet.
    pub new: Vec<DeadRows>,
    /// Like `new`, but with a first confirmation that is old enough. A second one allows the purge.
    pub ripe: Vec<DeadRows>,
    /// The keys of the stored confirmations that are old enough.
    pub spent: Vec<Bytes>,
    /// Keys with null cells or range tombstones that have no confirmation yet.
    pub new_parts: Vec<(Bytes, Bytes)>,
    /// Like `new_parts`, but with the part of a first confirmation that is old enough.
    pub ripe_parts: Vec<(Bytes, Bytes)>,
    /// Rows with data that a range tombstone covers, each with the timestamp of that deletion.
    pub covered: Vec<(Bytes, i64)>,
    /// Keys whose confirmation is obsolete, because the row is gone or has changed.
    pub stale: Vec<Bytes>,
}

/// A list of stretches in [`Findings`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum List {
    New,
    Ripe,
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
        let rows: usize =
            self.new.iter().chain(&self.ripe).map(|stretch| stretch.rows().len()).sum();
        rows + parts + self.covered.len()
    }
}

impl Survey {
    /// Records that `count` confirmations wait since this time.
    pub fn wait(&mut self, since: i64, count: usize) {
        if count > 0 {
            let lag = self.now.saturating_sub(self.expired_us);
            self.waiting += count as u64;
            let ripe = since.saturating_add(self.age).saturating_sub(lag);
            self.forecast.add(Garbage::At(ripe), count as u64);
        }
    }

    /// Returns the next confirmation of at least `rows_min` rows that the scan can skip.
    fn next_skipped(&self, rows_min: usize) -> Option<(Bytes, PurgeConfirmation)> {
        self.notes.iter().take_while(|_| self.skips_waiting).find_map(|(key, note)| {
            let known = PurgeConfirmation::decode(key, note)?;
            let is_skipped = known.rows() >= rows_min && !known.is_ripe(self.now, self.age);
            is_skipped.then(|| (key.clone(), known))
        })
    }

    fn skip(&mut self, known: &PurgeConfirmation) {
        self.wait(known.since, known.rows());
        self.forecast.rows += known.rows() as u64;
        while self.next_note(|noted| *noted <= known.last).is_some() {}
    }

    fn next_note(&mut self, is_wanted: impl Fn(&Bytes) -> bool) -> Option<(Bytes, Bytes)> {
        if is_wanted(&self.notes.front()?.0) { self.notes.pop_front() } else { None }
    }

    fn take_piece(&mut self, piece: &Piece, found: &mut Findings) {
        self.previous = None;
        for (key, value) in piece.rows() {
            self.take_notes_before(&key, found);
            let note = self.next_note(|noted| *noted == key).map(|(_, note)| note);
            let note = note.filter(|note| !self.enter(&key, note, Some(&value), found));
            self.take(key, value, note.as_ref(), found);
        }
        self.take_notes_before(&piece.span.end, found);
    }

    /// Processes the confirmations before `end`. Their first rows no longer exist.
    fn take_notes_before(&mut self, end: &Bytes, found: &mut Findings) {
        while let Some((key, note)) = self.next_note(|noted| noted < end) {
            if !self.enter(&key, &note, None, found) {
                found.stale.push(key);
            }
        }
    }

    /// Enters the span of a confirmed stretch. Returns `false` if `note` is something else, or
    /// confirms a single row that has another `value` now.
    fn enter(
        &mut self,
        key: &Bytes,
        note: &Bytes,
        value: Option<&Bytes>,
        found: &mut Findings,
    ) -> bool {
        let Some(known) = PurgeConfirmation::decode(key, note) else { return false };
        if known.rows() == 1
            && !value.is_some_and(|value| known.contains(Digest::of_row(key, value)))
        {
            return false;
        }
        let is_ripe = known.is_ripe(self.now, self.age);
        if is_ripe {
            found.spent.push(key.clone());
        } else {
            self.wait(known.since, known.rows());
            self.previous = None;
        }
        self.entered = Some((known, is_ripe));
        true
    }

    fn take(&mut self, key: Bytes, mut value: Bytes, note: Option<&Bytes>, found: &mut Findings) {
        let previous = self.previous.take();
        self.head.take_if(|head| !key.starts_with(&head.prefix));
        if kind_of(&value) == Some(Kind::Ranges) {
            return self.take_ranges(key, value, note, found);
        }
        let mut garbage = RowGarbage::of(&value, &self.rules, self.now);
        let mut due_at = if self.drops_small_values { garbage.expires_at } else { garbage.drop_at };
        if garbage.is_removed && self.keeps_dead_values && value.len() <= KEPT_ROW_BYTES_MAX {
            self.kept += u64::from(garbage.drop_at.take().is_some());
            due_at = None;
        }
        if due_at.is_some_and(|at| at <= self.expired_us)
            && let Some(rest) = drop_expired(&value, self.expired_us, &self.rules.dropped)
        {
            value = rest.into();
            garbage = RowGarbage::of(&value, &self.rules, self.now);
            found.expired.push(key.clone());
        }
        let RowGarbage { drop_at, removed_from, is_removed, null_cells, .. } = garbage;
        let weight = weight_of(value.len());
        self.forecast.rows += weight;
        let is_used = if self.take_covered(&key, &value, found) {
            false
        } else if drop_at.is_none() && is_removed {
            self.take_removed(&key, &value, previous, found);
            false
        } else {
            let next = drop_at.into_iter().chain(removed_from);
            // Values that cannot be dropped although they are due must not cause a scan after each scan.
            if let Some(at) = next.filter(|at| *at > self.expired_us).min() {
                self.forecast.add(Garbage::At(at), weight);
            }
            let known = note.and_then(CellConfirmation::decode);
            let is_used = known.is_some();
            self.take_part(&key, known, null_cells, found);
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
        if known
            .as_ref()
            .is_some_and(|known| known.is_ripe(self.now, self.age) && known.cells != value)
        {
            // The newer range tombstones are confirmed next.
            self.forecast.add(Garbage::OF_RANGES, weight_of(value.len()));
        }
        let waiting = known.as_ref().filter(|known| !known.is_ripe(self.now, self.age));
        let waiting = waiting.and_then(|known| Ranges::decode(&known.cells).ok());
        self.take_part(&key, known, Some(value), found);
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

    /// Adds a dead row to a new or a ripe stretch. All rows in the span of a waiting confirmation
    /// are left for later, so that confirmations do not overlap.
    fn take_removed(
        &mut self,
        key: &Bytes,
        value: &Bytes,
        previous: Option<List>,
        found: &mut Findings,
    ) {
        self.entered.take_if(|(known, _)| known.last < *key);
        if matches!(self.entered, Some((_, false))) {
            return;
        }
        let digest = Digest::of_row(key, value);
        let bytes = key.len() + value.len();
        let (list, stretches) = match &self.entered {
            // The age may have grown since the piece in which the span began.
            Some((known, _)) if known.is_ripe(self.now, self.age) && known.contains(digest) => {
                (List::Ripe, &mut found.ripe)
            }
            _ => (List::New, &mut found.new),
        };
        let open = stretches.last_mut().filter(|_| previous == Some(list));
        let open = open.zip(PartitionPrefix::of_key(key));
        if !open.is_some_and(|(open, prefix)| open.push(prefix, key, digest, bytes)) {
            stretches.push(DeadRows::new(key.clone(), digest, bytes));
        }
        self.previous = Some(list);
    }

    /// Classifies null cells or range tombstones. Those that are written while a confirmation is
    /// waiting belong to the next one.
    fn take_part(
        &mut self,
        key: &Bytes,
        known: Option<CellConfirmation>,
        current: Option<Bytes>,
        found: &mut Findings,
    ) {
        match known {
            Some(known) if known.is_ripe(self.now, self.age) => {
                found.ripe_parts.push((key.clone(), known.cells));
                self.forecast.add(Garbage::Deleted, 1);
            }
            Some(known) => self.wait(known.since, 1),
            None => found.new_parts.extend(current.map(|part| (key.clone(), part))),
        }
    }
}

impl Replica {
    /// Reads the first piece of `span`, and classifies its rows. The piece's `rest` is the remainder
    /// of the span. If stretches were skipped, the piece has only the rows of the last gap.
    ///
    /// # Errors
    /// The span cannot be read.
    pub fn survey(
        &self,
        span: &Span,
        survey: &mut Survey,
    ) -> Result<(Piece, Findings), EngineError> {
        if survey.notes_end <= span.start {
            self.read_notes(span, survey)?;
        }
        let mut start = span.start.clone();
        let mut size = self.piece_size();
        let mut found = Findings::default();
        let seek_rows = self.long_stretch_rows();
        let mut piece = loop {
            let skipped = survey.next_skipped(seek_rows);
            let gap = start..skipped.as_ref().map_or(&survey.notes_end, |(key, _)| key).clone();
            let piece = without_yields(|| self.read_piece(&gap, size))?;
            survey.take_piece(&piece, &mut found);
            start = piece.span.end.clone();
            let Some((_, known)) = skipped.filter(|_| piece.rest.is_none()) else { break piece };
            survey.skip(&known);
            start = known.end();
            match size.without(&piece) {
                Some(left) if left.rows > seek_rows && start < survey.notes_end => {
                    size = PieceSize { rows: left.rows - seek_rows, ..left };
                }
                _ => break piece,
            }
        };
        piece.rest = (start < span.end).then(|| start..span.end.clone());
        if found.ripe.is_empty() {
            found.stale.append(&mut found.spent);
        }
        Ok((piece, found))
    }

    /// Reads the first confirmations in `span`.
    fn read_notes(&self, span: &Span, survey: &mut Survey) -> Result<(), EngineError> {
        let size = self.piece_size();
        let mut bytes = 0;
        let range = KeyRange::between(span.start.clone(), span.end.clone());
        survey.notes_end = span.end.clone();
        self.engine.scan_once(Family::Derived, &range, Order::Forward, &mut |key, note| {
            if survey.notes.len() >= size.rows || bytes >= size.bytes {
                survey.notes_end = Bytes::copy_from_slice(key);
                return ControlFlow::Break(());
            }
            bytes += key.len() + note.len();
            survey.notes.push_back((Bytes::copy_from_slice(key), Bytes::copy_from_slice(note)));
            ControlFlow::Continue(())
        })
    }
}

#[cfg(test)]
mod tests;
