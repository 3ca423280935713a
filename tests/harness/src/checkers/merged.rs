//! Checks a row of a merge table, cell by cell, without dots, vectors or clocks.
//!
//! A *cell* is a column, a collection element, or one increment of a counter. A write is *settled*
//! once it was acknowledged at QUORUM, or a QUORUM read has returned one of its values.
//!
//! ```text
//! replaced    a value is gone once a write of its cell has settled that began after it settled
//! kept        a settled value is shown or in conflicts(), unless a write of its cell has taken
//!             effect that had not settled when the value's write began
//! monotonic   a value that one read found gone stays gone, and a hidden value stays hidden unless
//!             a replica that lacks it deletes the winner, or drops the winner when it expires
//! serial      two cells that two statements both set show the same one of those statements
//! ```

#[cfg(test)]
mod tests;

use super::{Violation, WriteOutcome};

/// The number of increments that fit one counter, even if each is counted twice.
pub const INCREMENTS_MAX: u32 = 39;

/// What a write leaves in a cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// A value that no other write of the cell has.
    Value(String),
    /// A value that any read may find expired.
    Expiring(String),
    /// A null, which can hide concurrent values.
    Null,
    /// Nothing: the write only drops the values that it has seen.
    Removal,
}

/// An effect on all cells under a path: `""` is the row, `"m"` a column, and `"m.x"` an element.
pub type Change = (String, Effect);

/// A value that a read has returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// The path of its cell.
    pub cell: String,
    /// The value.
    pub value: String,
    /// Whether it came from `conflicts()`.
    pub is_hidden: bool,
}

/// The position of an event in a row's history.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(u64);

/// Identifies a write of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteId(usize);

/// The writes and the QUORUM reads of one row.
#[derive(Debug, Default, Clone)]
pub struct MergedRow {
    now: Moment,
    writes: Vec<Write>,
    reads: Vec<Read>,
    increments: u32,
    /// Whether each replica had every write before any value expired.
    is_replicated: bool,
}

#[derive(Debug, Clone)]
struct Write {
    name: String,
    /// Of several changes of one cell, the last one counts.
    changes: Vec<Change>,
    is_refused: bool,
    began: Moment,
    settled: Option<Moment>,
}

#[derive(Debug, Clone)]
struct Read {
    began: Moment,
    ended: Moment,
    found: Vec<Found>,
}

impl MergedRow {
    /// Returns a moment after all earlier events. A client takes one before it reads.
    pub fn tick(&mut self) -> Moment {
        self.now.0 += 1;
        self.now
    }

    /// Returns how many more increments fit the row's counter.
    pub fn increments_left(&self) -> u32 {
        INCREMENTS_MAX - self.increments
    }

    /// Reserves the next increment of the counter `column`, and returns its delta and its change.
    /// The deltas are distinct powers of three. Returns `None` if the counter is full.
    pub fn next_increment(&mut self, column: &str) -> Option<(i64, Change)> {
        let power = Some(self.increments).filter(|power| *power < INCREMENTS_MAX)?;
        self.increments += 1;
        let Found { cell, value, .. } = increment(column, power);
        Some((3_i64.pow(power), (cell, Effect::Value(value))))
    }

    /// Records the start of a write.
    pub fn begin(&mut self, name: &str, changes: Vec<Change>) -> WriteId {
        let (name, began) = (name.to_owned(), self.tick());
        self.writes.push(Write { name, changes, is_refused: false, began, settled: None });
        WriteId(self.writes.len() - 1)
    }

    /// Records the outcome of a write. A write that is retried may end several times.
    pub fn end(&mut self, id: WriteId, outcome: WriteOutcome) {
        let now = self.tick();
        let write = &mut self.writes[id.0];
        write.is_refused = outcome == WriteOutcome::Refused;
        if outcome == WriteOutcome::Acknowledged {
            write.settled.get_or_insert(now);
        }
    }

    /// Declares that each replica has every write, and that no more will follow. An expired winner
    /// must then keep hiding other values.
    pub fn note_replicated(&mut self) {
        self.is_replicated = true;
    }

    /// Checks and records a QUORUM read of a row that is written only at QUORUM.
    pub fn check_quorum_read(&mut self, began: Moment, found: &[Found]) -> Vec<Violation> {
        let mut wrong = self.check_values(found);
        wrong.extend(self.missing(began, found).into_iter().map(Violation::Stale));
        for one in found {
            let Some(write) = self.writer_of(one) else { continue };
            wrong.extend(self.risen(began, write, one));
            wrong.extend(self.not_monotonic(began, write, one));
            wrong.extend(found.iter().find_map(|other| self.torn(one, other)));
        }
        let ended = self.tick();
        for write in &mut self.writes {
            if found.iter().any(|it| write.has_written(it)) {
                write.settled.get_or_insert(ended);
            }
        }
        self.reads.push(Read { began, ended, found: found.to_vec() });
        wrong
    }

    /// Checks what holds at every level: each value was written, and is present once.
    pub fn check_values(&self, found: &[Found]) -> Vec<Violation> {
        let wrong = found.iter().enumerate().filter_map(|(at, one)| {
            if self.writer_of(one).is_none_or(|write| write.is_refused) {
                return Some(Violation::Phantom(one.describe()));
            }
            has(&found[..at], &one.cell, &one.value).then(|| Violation::Twin(one.describe()))
        });
        wrong.collect()
    }

    /// Checks the final state of a row whose writes may have missed each other.
    pub fn check_settled(&mut self, found: &[Found]) -> Vec<Violation> {
        let now = self.tick();
        let lost = self.missing(now, found).into_iter().map(Violation::Lost);
        self.check_values(found).into_iter().chain(lost).collect()
    }

    fn writer_of(&self, found: &Found) -> Option<&Write> {
        self.writes.iter().find(|write| write.has_written(found))
    }

    /// Returns the settled values that are absent although nothing can have replaced them.
    fn missing(&self, began: Moment, found: &[Found]) -> Vec<String> {
        // A chain of replacements ends in a value that was found, or in a write that leaves none.
        let ends_chain = |cell: &str, other: &Write| match other.effect_on(cell) {
            Some(Effect::Value(value)) => has(found, cell, value),
            Some(Effect::Expiring(_) | Effect::Null | Effect::Removal) => true,
            None => false,
        };
        let mut missing = Vec::new();
        for write in self.writes.iter().filter(|write| write.has_settled_before(began)) {
            for (cell, effect) in &write.changes {
                let Effect::Value(value) = effect else { continue };
                if write.effect_on(cell) != Some(effect) || has(found, cell, value) {
                    continue;
                }
                let mut others = self.writes.iter().filter(|other| !other.is_refused);
                if !others.any(|it| !it.has_settled_before(write.began) && ends_chain(cell, it)) {
                    missing.push(format!("{cell} = {value} of {}", write.name));
                }
            }
        }
        missing
    }

    fn risen(&self, began: Moment, write: &Write, found: &Found) -> Option<Violation> {
        let by = self.writes.iter().find(|later| {
            write.has_settled_before(later.began)
                && later.has_settled_before(began)
                && later.effect_on(&found.cell).is_some()
        })?;
        Some(Violation::Risen { old: found.describe(), by: by.name.clone() })
    }

    /// Compares a value with the reads that had ended when its read began.
    fn not_monotonic(&self, began: Moment, write: &Write, found: &Found) -> Option<Violation> {
        let Found { cell, value, is_hidden } = found;
        let is_lasting = matches!(write.effect_on(cell), Some(Effect::Value(_)));
        // A removal that has seen the winner but not the hidden value uncovers that value.
        let may_be_uncovered = |read: &Read| {
            self.writes.iter().any(|other| {
                other.effect_on(cell) == Some(&Effect::Removal)
                    && write.may_be_concurrent(other)
                    && !other.has_settled_before(read.began)
            })
        };
        // A SELECT omits a row that shows no value, and with it the values that its nulls hide.
        let may_be_omitted = |read: &Read| {
            read.found.is_empty()
                && self.writes.iter().any(|other| {
                    matches!(other.effect_on(cell), Some(Effect::Null | Effect::Expiring(_)))
                        && write.may_be_concurrent(other)
                })
        };
        self.reads.iter().filter(|read| read.ended < began).find_map(|read| {
            let is_owed = is_lasting && write.has_settled_before(read.began);
            let earlier = read.found.iter().find(|it| it.cell == *cell && it.value == *value);
            if earlier.is_none() && is_owed && !may_be_omitted(read) {
                return Some(Violation::Flickering(found.describe()));
            }
            let was_hidden = earlier.map_or(is_owed, |it| it.is_hidden);
            (was_hidden && !is_hidden && !may_be_uncovered(read) && !self.may_outlive_winner(found))
                .then(|| Violation::Uncovered(found.describe()))
        })
    }

    /// Whether a replica that lacked this value may have dropped an expired value that hid it.
    fn may_outlive_winner(&self, found: &Found) -> bool {
        let Some(write) = self.writer_of(found).filter(|_| !self.is_replicated) else {
            return false;
        };
        self.writes.iter().any(|other| {
            matches!(other.effect_on(&found.cell), Some(Effect::Expiring(it)) if *it != found.value)
                && write.may_be_concurrent(other)
        })
    }

    /// A statement writes the same value to each of its cells, so the value names the statement.
    fn torn(&self, one: &Found, other: &Found) -> Option<Violation> {
        let is_mixed =
            !one.is_hidden && !other.is_hidden && one.cell < other.cell && one.value != other.value;
        let has_set = |cell: &Found, by: &Found| {
            self.writer_of(&Found { value: by.value.clone(), ..cell.clone() }).is_some()
        };
        let is_excused = || self.may_outlive_winner(one) || self.may_outlive_winner(other);
        (is_mixed && has_set(one, other) && has_set(other, one) && !is_excused())
            .then(|| Violation::Torn(format!("{} and {}", one.describe(), other.describe())))
    }
}

/// Splits the value of a counter into its increments. One that was counted twice is listed twice.
pub fn increments_of(column: &str, total: i64) -> Vec<Found> {
    if total <= 0 {
        return vec![Found { cell: column.to_owned(), value: total.to_string(), is_hidden: false }];
    }
    let counted = |power| (0..total / 3_i64.pow(power) % 3).map(move |_| increment(column, power));
    (0..=INCREMENTS_MAX).flat_map(counted).collect()
}

fn increment(column: &str, power: u32) -> Found {
    Found { cell: format!("{column}.{power}"), value: format!("3^{power}"), is_hidden: false }
}

fn has(found: &[Found], cell: &str, value: &str) -> bool {
    found.iter().any(|it| it.cell == cell && it.value == value)
}

impl Found {
    fn describe(&self) -> String {
        let hidden = if self.is_hidden { " (hidden)" } else { "" };
        format!("{} = {}{hidden}", self.cell, self.value)
    }
}

impl Write {
    fn effect_on(&self, cell: &str) -> Option<&Effect> {
        let covers = |path: &str| {
            let rest = cell.strip_prefix(path);
            path.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.changes.iter().rfind(|(path, _)| covers(path)).map(|(_, effect)| effect)
    }

    fn has_written(&self, found: &Found) -> bool {
        matches!(
            self.effect_on(&found.cell),
            Some(Effect::Value(value) | Effect::Expiring(value)) if *value == found.value
        )
    }

    /// Whether `other` may have taken effect without either write having seen the other.
    fn may_be_concurrent(&self, other: &Self) -> bool {
        !other.is_refused
            && !self.has_settled_before(other.began)
            && !other.has_settled_before(self.began)
    }

    fn has_settled_before(&self, moment: Moment) -> bool {
        self.settled.is_some_and(|settled| settled < moment)
    }
}
