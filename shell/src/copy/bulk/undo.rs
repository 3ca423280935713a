//! `UNDO 'file'`: puts back the old values that a filtered `DELETE` or `UPDATE` has saved.
//!
//! Each row is read at SERIAL, compared with its line, and written with a condition. An import of
//! the old rows would not do: it would overwrite later edits, and revive rows that were deleted.
//!
//! Invariant: a line is settled once its row is restored, so a second run leaves that row alone.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Instant;
use std::{fs, io};

use driver::{ExecuteError, Prepared};
use futures::stream::{self, StreamExt as _};
use sql::{Select, Statement};
use types::Consistency;

use super::expiries::node_time_ms;
use super::filtered::{REFUSALS_MAX, WRITES_MAX};
use super::query::{Query, selection_of, shown_key};
use super::row_write::among;
use super::saved_row::{NewValue, RowCodec, SavedRow};
use super::tally::{Outcome, Tally};
use super::undo_file::{PendingLine, UndoFile};
use super::undo_write::{StepKind, UndoWrite};
use super::{BulkError, BulkRunner, RETRIES, refuse};
use crate::common::clock::now;
use crate::common::print::{count_of_rows, harmless_lines};
use crate::common::progress::{Progress, Rate};
use crate::common::screen::{note, warn};
use crate::common::table::{Role, Scope, Table};
use crate::copy::expiry::Expiry;
use crate::copy::writer::{is_refused, unsent};
use crate::copy::{CopyError, prompt};

/// How often a row is read again because another client has changed it before the write.
const ROUNDS_MAX: usize = 16;

/// How many of the rows that have changed again are named.
const NAMED_ROWS_MAX: u64 = 10;

/// How far the clocks of the nodes may differ.
const SKEW_MS: i64 = 5_000;

/// How many lines are checked before Ctrl-C gets a turn.
const LINES_PER_TURN: u64 = 1_000;

/// Executes the command and returns its summary.
pub(super) async fn undo(runner: BulkRunner<'_>, file: &UndoFile) -> Result<String, BulkError> {
    let session = runner.session;
    let table = runner.table(&file.table()).await?;
    if !file.is_of(&table) {
        return refuse(format!(
            "{} was truncated or created again after the statement, or this is another cluster",
            table.shown()
        ));
    }
    let codec = RowCodec::new(&table);
    let (total, has_siblings) = check(file, &codec, runner.asks).await?;
    // A conditional write cannot add a sibling.
    if has_siblings {
        table.allow_plain_writes(session, RETRIES).await.map_err(CopyError::from)?;
    }
    let question = format!("Restore {} of {}?", count_of_rows(total), table.shown());
    if runner.asks && !prompt::ask(&question).await? {
        return Err(BulkError::Declined);
    }

    let mut select = Select::new(codec.regular.iter().map(selection_of).collect(), file.table());
    select.relations = table.key(Role::Clustering).iter().map(|column| among(column, 1)).collect();
    let query =
        Query::new(session, &table, select, Some(Scope::Rows), Some(0..codec.regular.len()));
    let read = session.prepare(&Statement::Select(query.parts[0].clone()).to_string()).await?;
    let restorer = Restorer {
        runner,
        table: &table,
        file,
        codec: &codec,
        query: &query,
        read: read.routed(),
        write: UndoWrite::new(session, &table, &codec),
        start: (now(), node_time_ms(session).await?),
        progress: Progress::new(Some(total)),
        tally: RefCell::new(Tally::new("restored")),
        skipped_keys: RefCell::default(),
        failure: OnceCell::new(),
        is_stopping: Cell::new(false),
    };
    let lines = file.pending()?.take_while(|_| !restorer.is_stopping.get());
    stream::iter(lines).for_each_concurrent(WRITES_MAX, |line| restorer.handle(line)).await;
    let Restorer { progress, tally, skipped_keys, failure, .. } = restorer;
    let took = progress.took();
    drop(progress);
    for key in skipped_keys.into_inner() {
        warn(&format!("the row {key} has changed again, and was not restored"));
    }
    if let Some(error) = failure.into_inner() {
        return Err(error);
    }
    let tally = tally.into_inner();
    let restored = tally.count(Outcome::Applied);
    if let gone @ 1.. = tally.count(Outcome::Gone) {
        note(&format!("left out {} that expired or got deleted since", count_of_rows(gone)));
    }
    if restored == total {
        // Otherwise it is deleted after a day.
        let _ = fs::remove_file(file.path());
    }
    let summary = format!("restored {}", Rate { rows: restored, took });
    if tally.finish() {
        return Ok(summary);
    }
    Err(BulkError::NotRestored { summary, file: file.path().display().to_string() })
}

/// Checks all pending lines before the first write. Returns their number, and whether one of their
/// rows has siblings. Only a user who is asked can accept that later edits are overwritten.
async fn check(file: &UndoFile, codec: &RowCodec, asks: bool) -> Result<(u64, bool), BulkError> {
    let mut total = 0;
    let mut has_siblings = false;
    let mut computed = BTreeSet::new();
    for line in file.pending()? {
        let (_, row) = decode(file, codec, line)?;
        let columns = row.places.iter().zip(&row.new).filter(|(_, new)| **new == NewValue::Unknown);
        computed.extend(columns.map(|(place, _)| &codec.regular[*place].name));
        has_siblings |= row.old.len() > 1;
        total += 1;
        if total % LINES_PER_TURN == 0 {
            tokio::task::yield_now().await;
        }
    }
    for name in computed {
        let risk =
            format!("the value that {name} got is unknown, so UNDO would overwrite later edits");
        if !asks {
            return refuse(format!("{risk}: to accept that, enter the command at a prompt"));
        }
        warn(&risk);
    }
    Ok((total, has_siblings))
}

fn decode(
    file: &UndoFile,
    codec: &RowCodec,
    line: io::Result<PendingLine>,
) -> Result<(PendingLine, SavedRow), BulkError> {
    let line = line.map_err(|error| of_file(file, error))?;
    match codec.decode(&line.text) {
        Ok(row) => Ok((line, row)),
        Err(why) => Err(of_file(file, format!("line {}: {why}", line.number))),
    }
}

fn of_file(file: &UndoFile, why: impl Display) -> BulkError {
    BulkError::UndoFile(harmless_lines(&format!("{}: {why}", file.path().display())).into_owned())
}

/// Restores the rows of a file.
struct Restorer<'a> {
    runner: BulkRunner<'a>,
    table: &'a Table,
    file: &'a UndoFile,
    codec: &'a RowCodec,
    query: &'a Query<'a>,
    /// The statement of `query`, whose markers are the key.
    read: Prepared,
    write: UndoWrite<'a>,
    /// When the undo began, by the monotonic clock and by that of a node.
    start: (Instant, i64),
    /// This precedes `tally`, so that the bar is erased before the counts are printed.
    progress: Progress,
    tally: RefCell<Tally>,
    /// The keys of the first rows that have changed again.
    skipped_keys: RefCell<Vec<String>>,
    /// The first error, with which the command ends.
    failure: OnceCell<BulkError>,
    is_stopping: Cell<bool>,
}

impl Restorer<'_> {
    async fn handle(&self, line: io::Result<PendingLine>) {
        let (line, row) = match decode(self.file, self.codec, line) {
            Ok(decoded) => decoded,
            Err(error) => return self.stop(error),
        };
        // The row stays unknown if Ctrl-C drops this future.
        self.tally.borrow_mut().add(Outcome::Unknown);
        let outcome = self.restore(&row).await;
        let mut tally = self.tally.borrow_mut();
        tally.remove(Outcome::Unknown);
        tally.add(outcome);
        if outcome == Outcome::Edited && tally.count(outcome) <= NAMED_ROWS_MAX {
            self.skipped_keys.borrow_mut().push(shown_key(self.table, &row.key));
        }
        self.progress.at(tally.total(), tally.count(Outcome::Applied));
        if outcome == Outcome::Applied {
            (self.runner.on_change)(row.key.into_iter().flatten().collect());
            if let Err(error) = self.file.settle(&line) {
                self.stop(of_file(self.file, error));
            }
        }
    }

    fn stop(&self, error: BulkError) {
        self.failure.get_or_init(|| error);
        self.is_stopping.set(true);
    }

    /// A retry is safe, because it begins with the read.
    async fn restore(&self, row: &SavedRow) -> Outcome {
        let mut attempts = RETRIES.begin();
        let error = loop {
            match self.attempt(row).await {
                Ok(outcome) => return outcome,
                Err(error) if attempts.again(&error).await => {}
                Err(error) => break error,
            }
        };
        if self.tally.borrow().count(Outcome::Failed) >= REFUSALS_MAX || !is_refused(&error) {
            self.is_stopping.set(true);
        }
        let outcome = if error.may_have_applied() { Outcome::Unknown } else { Outcome::Failed };
        let key = shown_key(self.table, &row.key);
        self.failure.get_or_init(|| BulkError::Write { key, error });
        outcome
    }

    async fn attempt(&self, row: &SavedRow) -> Result<Outcome, ExecuteError> {
        let session = self.runner.session;
        let read = self.read.bind_raw(row.key.clone()).map_err(|error| unsent(&error))?;
        let read = read.at(Consistency::Serial).idempotent();
        'read: for _ in 0..ROUNDS_MAX {
            let live = self.query.only_match(&session.execute(read.clone()).await?);
            let steps = match self.write.steps(row, live.as_ref(), self.latest_time()) {
                Ok(steps) => steps,
                Err(outcome) => return Ok(outcome),
            };
            for step in steps {
                let has_condition = !matches!(step.kind, StepKind::AddSibling);
                let answer = session.execute(self.write.request(row, step).await?).await?;
                if has_condition && answer.applied() != Ok(true) {
                    continue 'read;
                }
            }
            return Ok(Outcome::Applied);
        }
        Ok(Outcome::Busy)
    }

    /// Returns an instant that no node's clock has passed.
    fn latest_time(&self) -> Expiry {
        let (began, node_ms) = self.start;
        let elapsed_ms = i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX);
        Expiry::At(node_ms.saturating_add(elapsed_ms).saturating_add(SKEW_MS))
    }
}
