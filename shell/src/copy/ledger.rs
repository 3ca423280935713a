//! Tracks and checkpoints the progress of an import.
//!
//! ```text
//! rows   |----------------|=======|. . . . . . . . . . . |
//!        0              saved   frontier             saved + unsure
//! ```
//!
//! All rows before the frontier are done. The checkpoint on disk lags slightly behind it.
//!
//! Invariant: no row more than `unsure` rows past the checkpoint is sent. A resumed COPY therefore
//! knows that only those `unsure` rows may already be written. The checkpoint lists the ones among
//! them that have failed.

use std::collections::BTreeSet;
use std::mem;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::CopyError;
use super::failures::{self, Failures};
use super::feed::Begin;
use super::form::CopyCommand;
use super::frontier::{FilePosition, Frontier};
use super::gather::Rows;
use super::record::Layout;
use super::state::CopyState;
use super::writer::{PriorWrites, UnitOutcome};
use crate::common::clock::now;
use crate::common::print::count_of_rows;
use crate::common::screen::note;
use crate::common::table::Table;

/// The longest time between checkpoints while the import makes progress.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// Row counts by outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) written: u64,
    /// Rows that were already in the table.
    pub(super) there: u64,
    /// Table rows whose imported versions became siblings because their context was rejected.
    pub(super) beside: u64,
    /// Table rows that a write left with siblings.
    #[serde(default)]
    pub(super) conflicts: u64,
    /// Rows that were rewritten while an earlier write might still arrive, and have not been
    /// [checked](super::late) since.
    pub(super) again: u64,
    /// Rows for which that earlier write did arrive.
    pub(super) doubled: u64,
    /// Rows that are in the error file.
    pub(super) malformed: u64,
    pub(super) failed: u64,
}

/// The checkpoint on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Checkpoint {
    spot: FilePosition,
    /// How many rows after `spot` may already be written.
    unsure_rows: u64,
    /// Rows after `spot` that are in the error file.
    failed: BTreeSet<u64>,
    /// The length of the error file.
    error_bytes: u64,
    /// The length of the input file.
    file_bytes: u64,
    /// When the COPY started. This is the base timestamp for last-write-wins rows.
    began_us: i64,
    /// Whether the table was empty at that time.
    was_empty: bool,
    outcome: Outcome,
}

/// The progress of one COPY FROM.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Ledger {
    layout: Layout,
    frontier: Frontier,
    /// Rows beyond the frontier that failed.
    beyond_failed: BTreeSet<u64>,
    failures: Failures,
    pub(super) outcome: Outcome,
    /// The state file, if the input can be resumed.
    state: Option<CopyState<Checkpoint>>,
    saved: (Instant, FilePosition),
    chunk_rows: u64,
    file_bytes: u64,
    began_us: i64,
    was_empty: bool,
    /// Whether the table has counters, so that the import cannot be resumed.
    has_counters: bool,
    /// Rows before this one may have been written by an earlier run.
    unsure_until: u64,
    malformed_max: u64,
    failed_max: u64,
    /// Whether a row of the current unit has failed.
    has_new_failure: bool,
    is_finished: bool,
}

impl Ledger {
    /// Starts a new import or resumes an interrupted one. `first` is the position of the first row,
    /// and `start_us` is its timestamp unless the import is resumed.
    pub(super) fn open(
        copy: &CopyCommand,
        table: &Table,
        layout: Layout,
        (first, file_len): (FilePosition, Option<u64>),
        is_empty: bool,
        start_us: i64,
    ) -> Result<Self, CopyError> {
        let options = &copy.options;
        let state = copy.file.as_ref().filter(|_| file_len.is_some());
        let mut state = state.map(|file| {
            CopyState::beside(file, copy.identity(table, &layout))
                .of_data(table, copy.file.as_slice())
        });
        let file_bytes = file_len.unwrap_or(0);
        let mark = earlier(state.as_mut(), options.resume, file_bytes)?;
        let path = failures::name(failures::wanted(options, table), copy.file.as_deref());
        let failures = match &mark {
            Some(mark) => Failures::resume(path, mark.error_bytes)?,
            None => Failures::new(path),
        };
        let spot = mark.as_ref().map_or(first, |mark| mark.spot);
        if let Some(mark) = &mark {
            note(&format!("continuing after row {}", mark.spot.rows));
        }
        let unsure_until = mark.as_ref().map_or(0, |mark| mark.spot.rows + mark.unsure_rows);
        Ok(Self {
            layout,
            frontier: Frontier::at(spot),
            outcome: mark.as_ref().map_or_else(Outcome::default, |mark| mark.outcome),
            began_us: mark.as_ref().map_or(start_us, |mark| mark.began_us),
            was_empty: mark.as_ref().map_or(is_empty, |mark| mark.was_empty),
            has_counters: !table.counters.is_empty(),
            beyond_failed: mark.map(|mark| mark.failed).unwrap_or_default(),
            failures,
            state: state.filter(|state| !state.is_disabled),
            saved: (now(), spot),
            chunk_rows: options.chunk_rows.get().into(),
            file_bytes,
            unsure_until,
            malformed_max: options.parse_errors_max,
            failed_max: options.insert_errors_max,
            has_new_failure: false,
            is_finished: false,
        })
        .and_then(|mut ledger: Self| {
            // Before sending any row, record on disk that rows may have been sent.
            ledger.save().map(|()| ledger)
        })
    }

    /// Makes the error file use the dialect that the input turned out to have.
    pub(super) fn follow(&mut self, layout: &Layout) {
        if self.layout.dialect().style != layout.dialect().style {
            self.layout = layout.clone();
        }
    }

    /// Returns the position to start from.
    pub(super) fn begin(&self) -> Begin {
        let (spot, settled) = (self.frontier.spot(), self.beyond_failed.clone());
        Begin { spot, settled, time_us: self.began_us }
    }

    /// Returns the position up to which all rows are done.
    pub(super) fn spot(&self) -> FilePosition {
        self.frontier.spot()
    }

    /// Whether a siblings table was empty when the first run of this import began.
    pub(super) fn was_empty(&self) -> bool {
        self.was_empty
    }

    /// Whether a unit that begins with this row may be sent.
    pub(super) fn allows(&self, row: u64) -> bool {
        self.state.is_none() || row < self.saved.1.rows + 2 * self.chunk_rows
    }

    /// How many rows past the checkpoint may have been written, by this run or an earlier one.
    fn unsure_rows(&self) -> u64 {
        let earlier = self.unsure_until.saturating_sub(self.frontier.spot().rows);
        earlier.max(2 * self.chunk_rows)
    }

    /// Returns whether and why these rows may already be in the table.
    pub(super) fn doubt(&self, rows: &Rows) -> PriorWrites {
        if rows.first < self.unsure_until || rows.lines.iter().any(|row| row.was_refused) {
            PriorWrites::Unanswered
        } else if self.was_empty {
            PriorWrites::None
        } else {
            PriorWrites::Old
        }
    }

    /// Records a malformed record.
    pub(super) fn refused(
        &mut self,
        row: u64,
        end: FilePosition,
        text: &[u8],
        reason: &str,
    ) -> Result<(), CopyError> {
        self.failures.put(&self.layout, text, reason)?;
        self.beyond_failed.insert(row);
        self.outcome.malformed += 1;
        self.done(row, end)?;
        if self.outcome.malformed > self.malformed_max {
            return Err(self.too_many(self.outcome.malformed, "are malformed"));
        }
        Ok(())
    }

    /// Records a row that could not be written.
    pub(super) fn failed(&mut self, row: u64, text: &[u8], reason: &str) -> Result<(), CopyError> {
        self.failures.put(&self.layout, text, reason)?;
        self.beyond_failed.insert(row);
        self.outcome.failed += 1;
        self.has_new_failure = true;
        Ok(())
    }

    fn too_many(&self, failed: u64, what: &'static str) -> CopyError {
        let first = self.failures.first().unwrap_or_default();
        CopyError::TooManyErrors { failed, what, file: self.failures.shown(), first }
    }

    /// Adds the outcome of a unit to the counts.
    pub(super) fn written(&mut self, written: &UnitOutcome) {
        self.outcome.written += written.rows as u64;
        self.outcome.there += written.there as u64;
        self.outcome.beside += u64::from(written.is_beside);
        self.outcome.conflicts += u64::from(written.has_siblings);
        self.outcome.again += u64::from(written.is_again);
    }

    /// Marks the rows from `first` up to `end` as done. Too many failures stop the import only
    /// here, or a resumed one would see a part of the unit.
    pub(super) fn done(&mut self, first: u64, end: FilePosition) -> Result<(), CopyError> {
        self.frontier.done(first, end);
        if mem::take(&mut self.has_new_failure) && self.outcome.failed > self.failed_max {
            return Err(self.too_many(self.outcome.failed, "were not written"));
        }
        let (at, saved) = (self.frontier.spot().rows, self.saved.1.rows);
        let is_late = at > saved && self.saved.0.elapsed() >= SAVE_EVERY;
        if at - saved >= self.chunk_rows || is_late { self.save() } else { Ok(()) }
    }

    fn save(&mut self) -> Result<(), CopyError> {
        let spot = self.frontier.spot();
        self.beyond_failed = self.beyond_failed.split_off(&spot.rows);
        if let Some(state) = &self.state {
            self.failures.sync()?;
            state.save(Checkpoint {
                spot,
                unsure_rows: self.unsure_rows(),
                failed: self.beyond_failed.clone(),
                error_bytes: self.failures.bytes(),
                file_bytes: self.file_bytes,
                began_us: self.began_us,
                was_empty: self.was_empty,
                outcome: self.outcome,
            })?;
        }
        self.saved = (now(), spot);
        Ok(())
    }

    /// Finishes the import. The error file is synced before the state file is removed, or a crash
    /// could lose failed rows unnoticed.
    pub(super) fn finish(mut self) -> Result<Outcome, CopyError> {
        self.failures.sync()?;
        self.is_finished = true;
        self.remove_checkpoint()?;
        Ok(self.outcome)
    }

    /// Makes the next import of the file start from the beginning.
    pub(super) fn remove_checkpoint(&mut self) -> Result<(), CopyError> {
        if let Some(state) = self.state.take() {
            state.remove()?;
        }
        Ok(())
    }

    /// Why the first row of this run failed.
    pub(super) fn first_failure(&self) -> Option<String> {
        self.failures.first()
    }

    /// Returns the name of the error file.
    pub(super) fn error_file(&self) -> String {
        self.failures.shown()
    }
}

impl Drop for Ledger {
    /// Tries to save a checkpoint, so that an unfinished import can be resumed.
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        if self.state.is_none() {
            let rows = count_of_rows(self.outcome.written);
            return note(&format!("stopped: copied {rows}, and perhaps some that were in flight"));
        }
        match self.save() {
            Ok(()) if self.has_counters => note(&format!(
                "stopped after row {}; some of the following rows may have counted too",
                self.saved.1.rows
            )),
            Ok(()) => note(&format!(
                "stopped; the same COPY WITH RESUME = true continues after row {}",
                self.saved.1.rows
            )),
            Err(error) => note(&error.to_string()),
        }
    }
}

/// Loads the checkpoint of an earlier COPY, if this one resumes it.
fn earlier(
    state: Option<&mut CopyState<Checkpoint>>,
    resume: Option<bool>,
    file_bytes: u64,
) -> Result<Option<Checkpoint>, CopyError> {
    let Some(state) = state else { return Ok(None) };
    match state.resume(resume)? {
        Some(mark) if mark.file_bytes != file_bytes => {
            Err(state.other("the file's length has changed".to_owned()))
        }
        mark => Ok(mark),
    }
}
