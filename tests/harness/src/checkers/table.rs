//! Checks all rows of a table, in any conflict mode, against the history of its writes.
//!
//! Each row is a regular register (Lamport, *On Interprocess Communication*). A write is *replaced*
//! for a read if another write began after its acknowledgement, and was acknowledged before the read
//! began. A read may return any write that is neither replaced nor refused. A backup counts as a
//! read. A write with an unknown outcome stays possible until [`TableHistory::settle`].
//!
//! All times are microseconds of the wall clock, which the nodes share. A clock that is
//! [ahead](TableHistory::note_clock_ahead) changes only when values may expire.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Violation, WriteOutcome};

/// Expiry times are rounded to seconds.
const ROUNDING_US: i64 = 1_000_000;

/// A partition key and a clustering key.
pub type RowKey = (usize, usize);

/// The result of a read. A row has several values if it has siblings.
pub type FoundRows = BTreeMap<RowKey, Vec<i64>>;

/// What a write does to each of its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowChange {
    /// Sets a value that no other write has.
    Set(i64),
    /// Sets such a value, with a TTL in microseconds.
    Expiring(i64, i64),
    /// Deletes the row.
    Delete,
    /// Adds a positive amount to a counter. Its row gets no other kind of write.
    Add(i64),
}

/// The writes of one table since it last settled.
#[derive(Debug, Clone, Default)]
pub struct TableHistory {
    writes: Vec<Write>,
    /// The indexes of each row's writes.
    rows: BTreeMap<RowKey, Vec<usize>>,
    /// When a node's clock was ahead, and by how much.
    clock_faults: Vec<(Range<i64>, i64)>,
}

#[derive(Debug, Clone, Copy)]
struct Write {
    change: RowChange,
    began_us: i64,
    /// `i64::MAX` without an acknowledgement.
    acknowledged_us: i64,
    refused_us: Option<i64>,
}

impl TableHistory {
    /// Records the start of a write, and returns its number.
    pub fn begin(&mut self, keys: &[RowKey], change: RowChange, began_us: i64) -> usize {
        let number = self.writes.len();
        self.writes.push(Write { change, began_us, acknowledged_us: i64::MAX, refused_us: None });
        for key in keys {
            self.rows.entry(*key).or_default().push(number);
        }
        number
    }

    /// Records the outcome of a write.
    pub fn end(&mut self, number: usize, outcome: WriteOutcome, now_us: i64) {
        match outcome {
            WriteOutcome::Acknowledged => self.writes[number].acknowledged_us = now_us,
            WriteOutcome::Refused => self.writes[number].refused_us = Some(now_us),
            WriteOutcome::Open => {}
        }
    }

    /// Makes the outcome of the writes that were refused after `time_us` unknown. A write that a
    /// DROP overtakes is refused, but the dropped rows may have it.
    pub fn doubt_refusals_after(&mut self, time_us: i64) {
        for write in &mut self.writes {
            write.refused_us.take_if(|refused_us| *refused_us > time_us);
        }
    }

    /// Records that one node's clock is `by_us` ahead for a time. A later call with the same start
    /// replaces this one.
    pub fn note_clock_ahead(&mut self, during_us: Range<i64>, by_us: i64) {
        self.clock_faults.retain(|(known, _)| known.start != during_us.start);
        self.clock_faults.push((during_us, by_us));
    }

    /// The latest time that any clock has shown by `now_us`.
    fn latest_clock_us(&self, now_us: i64) -> i64 {
        let begun = self.clock_faults.iter().filter(|(during, _)| during.start <= now_us);
        let shown = begun.map(|(during, by_us)| now_us.min(during.end).saturating_add(*by_us));
        shown.fold(now_us, i64::max)
    }

    /// Checks a read of those `keys` whose values pass `filter`, which ran during `read_us`.
    /// It shows the state of `state_us`, which is earlier if the rows come from a backup.
    pub fn check(
        &self,
        keys: Range<RowKey>,
        filter: &dyn Fn(i64) -> bool,
        state_us: &Range<i64>,
        read_us: &Range<i64>,
        found: &FoundRows,
    ) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (key, values) in found {
            let is_selected = keys.contains(key) && values.iter().copied().any(filter);
            if !is_selected || !self.rows.contains_key(key) {
                violations.push(Violation::Phantom(format!("{key:?} = {values:?}")));
            }
        }
        for (key, numbers) in self.rows.range(keys) {
            let writes = numbers.iter().map(|number| self.writes[*number]);
            let writes: Vec<_> =
                writes.filter(|it| it.refused_us.is_none() && it.began_us < state_us.end).collect();
            let values = found.get(key).map_or(&[][..], Vec::as_slice);
            let violation = match writes.first().map(|write| write.change) {
                Some(RowChange::Add(_)) => check_counter(&writes, state_us.start, values),
                _ => check_register(self, &writes, filter, state_us.start, read_us, values),
            };
            if let Some(violation) = violation {
                let last = &writes[writes.len().saturating_sub(4)..];
                violations.push(violation(format!("{key:?} = {values:?}, after {last:?}")));
            }
        }
        violations
    }

    /// Replaces the history with a checked read of the whole table. No write may still be under way.
    pub fn settle(&mut self, found: &FoundRows, now_us: i64) {
        let old = std::mem::take(self);
        self.clock_faults = old.clock_faults;
        for (key, values) in found {
            for value in values {
                let mut writes = old.rows[key].iter().map(|number| old.writes[*number]);
                let number = match writes.find(|write| write.value() == Some(*value)) {
                    Some(write) => self.begin(&[*key], write.change, write.began_us),
                    None => self.begin(&[*key], RowChange::Add(*value), now_us),
                };
                self.end(number, WriteOutcome::Acknowledged, now_us);
            }
        }
    }
}

impl Write {
    fn value(&self) -> Option<i64> {
        match self.change {
            RowChange::Set(value) | RowChange::Expiring(value, _) => Some(value),
            RowChange::Delete | RowChange::Add(_) => None,
        }
    }

    /// The earliest and the latest time at which the value expires.
    fn expiry_us(&self, history: &TableHistory) -> Range<i64> {
        let RowChange::Expiring(_, ttl_us) = self.change else { return i64::MAX..i64::MAX };
        let earliest = self.began_us + ttl_us - ROUNDING_US;
        earliest..history.latest_clock_us(self.acknowledged_us).saturating_add(ttl_us + ROUNDING_US)
    }
}

/// Makes a violation from its description.
type ViolationKind = fn(String) -> Violation;

fn check_register(
    history: &TableHistory,
    writes: &[Write],
    filter: &dyn Fn(i64) -> bool,
    state_us: i64,
    read_us: &Range<i64>,
    values: &[i64],
) -> Option<ViolationKind> {
    let acknowledged = writes.iter().filter(|write| write.acknowledged_us < state_us);
    let replaced_before = acknowledged.map(|write| write.began_us).max();
    let possible = || writes.iter().filter(|write| Some(write.acknowledged_us) >= replaced_before);
    for (at, value) in values.iter().enumerate() {
        if values[..at].contains(value) {
            return Some(Violation::Twin);
        }
        if !possible()
            .any(|it| it.value() == Some(*value) && it.expiry_us(history).end > read_us.start)
        {
            return Some(Violation::Phantom);
        }
    }
    let latest_us = history.latest_clock_us(read_us.end);
    let may_be_absent = replaced_before.is_none()
        || possible()
            .any(|it| !it.value().is_some_and(filter) || it.expiry_us(history).start < latest_us);
    (values.is_empty() && !may_be_absent).then_some(Violation::Lost)
}

fn check_counter(writes: &[Write], state_us: i64, values: &[i64]) -> Option<ViolationKind> {
    let amount = |write: &Write| if let RowChange::Add(amount) = write.change { amount } else { 0 };
    let acknowledged = writes.iter().filter(|write| write.acknowledged_us < state_us);
    let count: i64 = values.iter().sum();
    if count < acknowledged.map(amount).sum() {
        return Some(Violation::Lost);
    }
    (count > writes.iter().map(amount).sum()).then_some(Violation::Twin)
}
