//! Writes one unit, with retries.
//!
//! Invariant (siblings tables): afterwards every row of the unit is a live version, and a row that
//! was already live is not written again. If a row may already exist, its live versions are read
//! first. That is the case if the table was not empty, an earlier COPY was interrupted, or a write
//! got no response. A unit can therefore be written any number of times, unless its lookup warns.
//!
//! A file's line fails if the table had rows before the import, and has a version of this row that
//! the unit lacks. No clock is involved, so the rule also holds for the import's own earlier units.
//!
//! With SIBLINGS = true, the first write carries the context from the file and replaces the
//! versions that it covers. Newer versions remain as siblings. If the context is no longer valid or
//! comes from another cluster, it is omitted, and all existing versions remain.
//!
//! With REPLACE = true, the first write carries the context of the live versions, if one of them is
//! not in the file. So does that of `INSERT … SELECT`, if the row is present with other expiries.
//! `INSERT OR REPLACE` does so in both cases.

use bytes::Bytes;
use driver::{ExecuteError, Row};
use types::Consistency;

use super::{Changes, PriorWrites, Siblings, UnitOutcome, Writer, is_fatal, is_refused};
use crate::common::retry::is_transient;
use crate::copy::feed::Line;

/// Why a line is not added to the versions that a siblings table has.
const DIFFERS: &str = "the table has this row with other values: REPLACE = true replaces them, and \
                       an import of the error file with SIBLINGS = true keeps both";

/// Writes those rows of a unit that are not yet in the table.
pub(super) async fn write(writer: &Writer<'_>, rows: &[Line], doubt: PriorWrites) -> UnitOutcome {
    let mut work = Work::new(writer, rows, doubt);
    work.run().await;
    let UnitOutcome { rows: written, failed, .. } = &work.written;
    let there = (rows.len() - failed.len()).saturating_sub(*written);
    UnitOutcome { there, ..work.written }
}

/// Why writing a unit stopped early.
enum Halt {
    /// A request failed. The remaining rows may succeed on a retry.
    Later(ExecuteError),
    /// Versions were replaced, so the live versions must be read again.
    Look,
}

/// A unit that is being written.
struct Work<'a> {
    writer: &'a Writer<'a>,
    rows: &'a [Line],
    /// The indexes of the rows that remain to be written. The next one is last.
    missing: Vec<usize>,
    /// Whether the table may have rows of this unit that have not been looked up.
    doubt: PriorWrites,
    /// The context that the next write carries.
    context: Option<Bytes>,
    /// Whether the live versions are still to be replaced. Later writes of other clients remain.
    must_replace: bool,
    /// The newest values of the columns. The write that replaces keeps those that its row lacks.
    kept: Vec<Option<Bytes>>,
    /// Whether the row has live versions that are not in the file.
    has_others: bool,
    /// Whether a write got no response and may still be applied.
    may_come_late: bool,
    written: UnitOutcome,
}

impl<'a> Work<'a> {
    fn new(writer: &'a Writer<'a>, rows: &'a [Line], doubt: PriorWrites) -> Self {
        // SELECT lists the newest version first, so writing in reverse preserves the order.
        let missing = (0..rows.len()).collect();
        let context = rows[0].context.clone().filter(|_| doubt > PriorWrites::None);
        let written = UnitOutcome::default();
        let must_replace =
            writer.siblings.as_ref().is_some_and(|it| it.changes == Changes::Replace);
        Self {
            writer,
            rows,
            missing,
            doubt,
            context,
            must_replace,
            kept: Vec::new(),
            has_others: false,
            may_come_late: false,
            written,
        }
    }

    async fn run(&mut self) {
        let mut attempts = self.writer.retries.begin();
        loop {
            let outcome = match self.look().await {
                Ok(()) => self.write_missing().await,
                Err(error) => Err(Halt::Later(error)),
            };
            match outcome {
                Ok(()) => return,
                Err(Halt::Look) => {}
                Err(Halt::Later(error)) if attempts.again(&error).await => {}
                Err(Halt::Later(error)) => return self.give_up(&error),
            }
        }
    }

    fn give_up(&mut self, error: &ExecuteError) {
        let unknown = match self.doubt {
            PriorWrites::Unanswered => " (the row may have been written)",
            PriorWrites::Old | PriorWrites::None => "",
        };
        let why = format!("{error}{unknown}");
        // Only the lookups of some rows need all replicas, so the other rows can be written.
        let is_lookup = error.level() == Some(Consistency::All)
            && self.writer.lookup.session.consistency() != Consistency::All;
        self.written.fatal = (is_fatal(error) && !is_lookup).then(|| error.clone());
        if self.writer.siblings.as_ref().is_some_and(|it| it.fails_whole) {
            self.missing = (0..self.rows.len()).filter(|row| self.is_open(*row)).collect();
        }
        self.fail_missing(&why);
    }

    fn fail_missing(&mut self, why: &str) {
        self.written.failed.extend(self.missing.drain(..).map(|row| (row, why.to_owned())));
    }

    /// Reads the live versions and recomputes which rows are missing.
    async fn look(&mut self) -> Result<(), ExecuteError> {
        let Some(siblings) = &self.writer.siblings else { return Ok(()) };
        if self.doubt == PriorWrites::None {
            return Ok(());
        }
        let request = self.writer.select(siblings, &self.rows[0])?;
        let answer =
            self.writer.lookup.read(request, self.doubt == PriorWrites::Unanswered).await?;
        let living = self.writer.living(siblings, answer.rows);
        let open: Vec<_> = (0..self.rows.len()).filter(|row| self.is_open(*row)).collect();
        let (missing, others) = self.writer.pair(self.rows, open.iter().copied(), &living);
        self.has_others = !others.is_empty();
        let is_outdated = |version: &Row, row: &Line| {
            self.writer.is_equal(version, row) && !self.writer.has_expiries(siblings, version, row)
        };
        let is_outdated =
            |place: &usize| living.iter().any(|version| is_outdated(version, &self.rows[*place]));
        let may_renew = siblings.renews && self.written.rows == 0;
        let outdated: Vec<_> =
            open.iter().copied().filter(|place| may_renew && is_outdated(place)).collect();
        let replaces = self.must_replace && siblings.changes == Changes::Replace;
        self.missing = if replaces && self.has_others { open.clone() } else { missing };
        if replaces || self.context.is_some() {
            let newest = |at: usize| living.iter().find_map(|version| version.raw(at).cloned());
            self.kept = (0..siblings.width).map(newest).collect();
        }
        if !outdated.is_empty() {
            self.renew(siblings, &living, open, outdated);
        } else if replaces {
            self.context = others.first().and_then(|it| it.raw(siblings.width).cloned());
        } else if self.has_others && siblings.changes == Changes::Refuse {
            self.fail_missing(DIFFERS);
        }
        if living.is_empty() {
            self.context = None; // There is nothing to replace.
        }
        if self.context.is_none() {
            self.missing.retain(|row| !self.writer.is_blank(&self.rows[*row]));
        }
        self.doubt = PriorWrites::None;
        Ok(())
    }

    /// Makes the next write replace the live versions, some of which equal the `outdated` rows but
    /// have other expiries. If that would lose other values without REPLACE, those rows fail.
    fn renew(
        &mut self,
        siblings: &Siblings,
        living: &[Row],
        open: Vec<usize>,
        outdated: Vec<usize>,
    ) {
        let lacking = self.writer.columns.len()..siblings.width;
        let has_more = |version: &Row| lacking.clone().any(|at| version.raw(at).is_some());
        let loses_values = self.has_others || living.iter().any(has_more);
        if loses_values && siblings.changes != Changes::Replace {
            let why = "the table has this row with another expiry and further values: delete it, \
                       or use INSERT OR REPLACE";
            self.missing.retain(|row| !outdated.contains(row));
            self.written.failed.extend(outdated.into_iter().map(|row| (row, why.to_owned())));
        } else {
            self.missing = open;
            self.must_replace = true;
            self.context = living[0].raw(siblings.width).cloned();
            self.kept.clear();
        }
    }

    /// Whether a row should still be written, that is, the server has not rejected it.
    fn is_open(&self, row: usize) -> bool {
        !self.written.failed.iter().any(|(failed, _)| *failed == row)
    }

    async fn write_missing(&mut self) -> Result<(), Halt> {
        while let Some(&place) = self.missing.last() {
            let context = self.context.take();
            let sent = self.writer.requests(&self.rows[place], context.as_ref(), &self.kept);
            let done = match sent {
                Ok(requests) => self.writer.send(requests).await,
                Err(error) => Err(error),
            };
            match done {
                Ok(has_siblings) => {
                    self.written.has_siblings |=
                        has_siblings || (self.has_others && context.is_none());
                    self.missing.pop();
                    self.written.rows += 1;
                    self.written.is_again |= self.may_come_late;
                    if context.is_some() {
                        self.must_replace = false;
                        self.doubt = PriorWrites::Old;
                        return Err(Halt::Look);
                    }
                }
                // Retry without the context. If the row itself is invalid, the retry fails too.
                Err(error) if context.is_some() && !self.must_replace && is_refused(&error) => {
                    self.written.is_beside = true;
                }
                Err(error) if is_transient(&error) || is_fatal(&error) => {
                    self.context = context;
                    if error.may_have_applied() {
                        self.doubt = PriorWrites::Unanswered;
                        self.may_come_late = true;
                    }
                    return Err(Halt::Later(error));
                }
                Err(error) => {
                    self.missing.pop();
                    self.written.failed.push((place, error.to_string()));
                }
            }
        }
        Ok(())
    }
}
