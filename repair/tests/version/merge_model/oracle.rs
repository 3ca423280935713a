//! Checks a copy of the row against the statements that have reached it.

use std::collections::{BTreeMap, BTreeSet};

use starling_repair::cells::Row;
use starling_repair::version::{CellContent, Dot, Siblings};

use super::statement::{COUNTER, ELEMENTS, Known, Place, SCALARS, Statement};

/// Why a run failed.
pub(super) type Broken = &'static str;

/// A copy, and what the oracle knows about it.
pub(super) struct Check<'a> {
    pub(super) row: &'a Siblings,
    pub(super) known: Known,
    pub(super) statements: &'a [Statement],
    /// The statement that minted each dot.
    pub(super) authors: &'a BTreeMap<Dot, usize>,
}

pub(super) fn has(known: Known, number: usize) -> bool {
    known >> number & 1 == 1
}

impl Check<'_> {
    /// Returns the number of hidden values.
    pub(super) fn run(&self) -> Result<usize, Broken> {
        let shown = self.row.fold();
        let keys: Vec<_> = self.known().filter_map(|(_, statement)| statement.key).collect();
        if keys.len() > keys.iter().collect::<BTreeSet<_>>().len() {
            return Err("an increment was applied twice");
        }
        let deltas =
            self.undeleted().map(|(_, statement)| statement.delta).filter(|delta| *delta != 0);
        let count = shown.cell(COUNTER, 0).and_then(|cell| cell.value.as_deref()?.try_into().ok());
        if count.map(i64::from_be_bytes) != deltas.reduce(|sum, delta| sum + delta) {
            return Err("wrong count");
        }
        let mut hidden = 0;
        for place in SCALARS.into_iter().chain(ELEMENTS) {
            hidden += self.check_place(&shown, place)?;
        }
        self.check_order()?;
        Ok(hidden)
    }

    fn known(&self) -> impl Iterator<Item = (usize, &Statement)> {
        self.statements.iter().enumerate().filter(|(number, _)| has(self.known, *number))
    }

    fn undeleted(&self) -> impl Iterator<Item = (usize, &Statement)> {
        let deletes = self.known().filter(|(_, statement)| statement.is_delete);
        let deleted = deletes.fold(0, |all, (_, statement)| all | statement.seen);
        self.known().filter(move |(number, _)| !has(deleted, *number))
    }

    /// Checks that each value which no statement has replaced is shown or hidden, and no other is.
    fn check_place(&self, shown: &Row, place: Place) -> Result<usize, Broken> {
        let replacing = self.known().filter(|(_, statement)| statement.replaces(place));
        let replaced = replacing.fold(0, |all, (_, statement)| all | statement.seen);
        let due: BTreeSet<_> = (self.known())
            .filter(|(number, statement)| {
                statement.sets.contains(&(place, true)) && !has(replaced, *number)
            })
            .map(|(number, _)| number)
            .collect();
        let hidden = self.row.hidden_values(shown, place.0, 0);
        let hidden: Vec<_> = hidden.iter().filter_map(|row| value(row, place)).collect();
        let held: BTreeSet<_> = hidden.iter().copied().chain(value(shown, place)).collect();
        if !held.is_superset(&due) {
            return Err("a value is lost");
        }
        if held != due {
            return Err("a replaced value is left over");
        }
        if place.1.is_some() && value(shown, place).is_none() && !due.is_empty() {
            return Err("an element that was added is not shown");
        }
        Ok(hidden.len())
    }

    /// Checks that the columns shown are those of one order of the statements, in which each comes
    /// after those that it has seen.
    fn check_order(&self) -> Result<(), Broken> {
        let mut before: BTreeMap<usize, Known> =
            self.undeleted().map(|(number, statement)| (number, statement.seen)).collect();
        for place in SCALARS {
            let cells = self.row.cells().filter(|(_, cell)| cell.column == place.0);
            let winner = cells.max_by_key(|(version, _)| (version.write_time, version.dot));
            let Some((version, cell)) = winner else { continue };
            let author = self.authors[&version.dot];
            let has_value = cell.content != CellContent::Null;
            if value(&self.row.fold(), place) != has_value.then_some(author) {
                return Err("the newest cell is not shown");
            }
            let others =
                self.undeleted().filter(|(at, statement)| *at != author && statement.writes(place));
            let others = others.fold(0, |all, (number, _)| all | 1 << number);
            // A null of a deleted statement can outlive its purge on one replica.
            before.entry(author).and_modify(|earlier| *earlier |= others);
        }
        while !before.is_empty() {
            let rest = before.keys().fold(0, |all, number| all | 1 << number);
            let len = before.len();
            before.retain(|_, earlier| *earlier & rest != 0);
            if before.len() == len {
                return Err("no order of the statements gives this row");
            }
        }
        Ok(())
    }
}

/// Returns the number of the statement whose value is in `place`.
fn value(row: &Row, (column, path): Place) -> Option<usize> {
    let cell = match path {
        Some(path) => row.element(column, &[path], 0)?.1,
        None => row.cell(column, 0)?,
    };
    Some(usize::from(*cell.value.as_deref()?.first()?))
}
