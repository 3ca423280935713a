//! `DELETE` and `UPDATE` with `ALLOW FILTERING`: one conditional write for each row that matches.
//!
//! The condition tests the values that the scan has read, so a row that another client has changed
//! or deleted since is skipped. A causal context or an old timestamp would not do: such a DELETE
//! leaves half of an updated row, and such an UPDATE brings half of a deleted row back.
//!
//! At a prompt, the rows of each page are saved in an undo file before they are written.

use std::cell::{Cell, OnceCell, RefCell};
use std::{io, mem, slice};

use driver::{Answer, ExecuteError, Session};
use futures::future::join_all;
use futures::stream::{self, StreamExt as _};
use sql::{
    Attribute, Change, Comparison, Delete, Name, Qualified, Select, Selector, Target, Update,
};
use types::CqlType;

use super::assignable::check_types;
use super::effect::Effect;
use super::query::{Match, Query, reads, selection_of, shown_key, token_relation};
use super::row_write::{Action, RowWrite};
use super::saved_row::RowCodec;
use super::tally::{Outcome, Tally};
use super::undo_file::{Entry, LogFile, UndoLog};
use super::{BulkError, BulkRunner, RETRIES, is_changing, refuse};
use crate::common::progress::{Progress, Rate};
use crate::common::table::{Column, Role, Scope, Table};
use crate::copy::expiry::Expiry;
use crate::copy::writer::is_refused;

/// The most writes that are in flight.
pub(super) const WRITES_MAX: usize = 256;

/// How many rows the nodes may refuse, such as for their size, before the statement stops.
pub(super) const REFUSALS_MAX: u64 = 100;

/// The number of token ranges that are scanned at once. The rows of one page share a proposer,
/// which has few proposals in flight.
const PARTS: i64 = 8;

pub(super) async fn delete(
    runner: BulkRunner<'_>,
    table: &Table,
    delete: Delete,
    log: Option<&UndoLog<'_>>,
) -> Result<String, BulkError> {
    for target in &delete.targets {
        check_target(table, target)?;
    }
    run(runner, table, &Action::Delete(delete), log).await
}

/// `copies` are the assignments whose value comes from the same row.
pub(super) async fn update(
    runner: BulkRunner<'_>,
    table: &Table,
    mut update: Update,
    mut copies: Vec<(Name, Selector)>,
    log: Option<&UndoLog<'_>>,
) -> Result<String, BulkError> {
    if log.is_some() {
        copies.extend(take_changing(runner.session, table, &mut update).await?);
    }
    let mut assigned = Vec::new();
    for assignment in &update.assignments {
        let column = check_target(table, &assignment.target)?;
        let is_repeatable = match (&assignment.change, column.kind.thawed()) {
            (Change::Add(term), CqlType::Set(_) | CqlType::Map(..)) => !is_changing(term),
            (Change::Subtract(_), CqlType::Set(_) | CqlType::Map(..) | CqlType::List(_))
            | (Change::Set(_), _) => true,
            _ => false,
        };
        if !is_repeatable {
            return refuse_unrepeatable(&assignment.target);
        }
        assigned.push(column);
    }
    let mut targets = Vec::new();
    let mut sources = Vec::new();
    for (name, source) in copies {
        let target = check_target(table, &Target::Column(name))?;
        // `a = a` leaves the value as it is.
        assigned.extend((source != selection_of(&target).selector).then(|| target.clone()));
        targets.push(target);
        sources.push(source);
    }
    for source in &sources {
        check_source(source, &assigned)?;
    }
    let selections = sources.iter().cloned().map(Into::into).collect();
    check_types(runner.session, table, &Select::new(selections, name_of(table)), &targets).await?;
    let action = Action::Update(update, targets.into_iter().zip(sources).collect());
    run(runner, table, &action, log).await
}

/// Removes the assignments that compute a value, and returns them as copies. The scan then
/// evaluates them for each row, so the undo knows the values and can recognize later edits.
async fn take_changing(
    session: &Session,
    table: &Table,
    update: &mut Update,
) -> Result<Vec<(Name, Selector)>, BulkError> {
    let mut copies = Vec::new();
    for assignment in mem::take(&mut update.assignments) {
        let column = check_target(table, &assignment.target)?;
        if let (Target::Column(name), Change::Set(term)) = (&assignment.target, &assignment.change)
            && term.constant(&column.kind).is_err()
            // An assignment divides in the type of its column, but `1 / 2` is 0 in a selector.
            && !term.to_string().contains('/')
        {
            let source = Selector::Term(term.clone());
            let select = Select::new(vec![source.clone().into()], name_of(table));
            if check_types(session, table, &select, slice::from_ref(&column)).await.is_ok() {
                copies.push((name.clone(), source));
                continue;
            }
        }
        update.assignments.push(assignment);
    }
    Ok(copies)
}

/// Refuses a static column, and an element that is another one in the next run. Returns the column.
fn check_target(table: &Table, target: &Target) -> Result<Column, BulkError> {
    let column = table.named(slice::from_ref(&target.column().text))?.remove(0);
    if column.role == Role::Static {
        let name = column.name;
        return refuse(format!("{name} is static: change it by its partition key"));
    }
    if let Target::Element { key, .. } = target
        && (matches!(column.kind.thawed(), CqlType::List(_)) || is_changing(key))
    {
        return refuse_unrepeatable(target);
    }
    Ok(column)
}

/// Refuses a value that depends on other rows, or that the statement itself changes.
fn check_source(source: &Selector, assigned: &[Column]) -> Result<(), BulkError> {
    if source.is_aggregate() {
        return refuse(format!("{source} is an aggregate: an UPDATE reads one row at a time"));
    }
    match assigned.iter().find(|column| reads(source, column)) {
        Some(Column { name, .. }) => refuse(format!(
            "the statement is not safe to repeat, because it both reads and changes {name}: \
             assign to another column, and change {name} with a second statement"
        )),
        None => Ok(()),
    }
}

fn refuse_unrepeatable<T>(target: &Target) -> Result<T, BulkError> {
    refuse(format!(
        "this change of {} is not safe to repeat, because it adds to a value or uses a position \
         in a list: assign the whole value",
        target.column()
    ))
}

async fn run(
    runner: BulkRunner<'_>,
    table: &Table,
    action: &Action,
    log: Option<&UndoLog<'_>>,
) -> Result<String, BulkError> {
    let write = RowWrite::new(runner.session, table, action).await?;
    let mut saver = None;
    let mut caution = String::new();
    match log.map(|log| log.begin(table)) {
        Some(Ok(file)) => {
            let codec = RowCodec::new(table);
            let first_source = write.sources().start;
            let effect = Effect::new(runner.session, action, &codec.regular, first_source).await?;
            saver = Some(Saver { file, codec, effect });
        }
        Some(Err(why)) => caution = format!("The old rows cannot be saved: {why}.\n"),
        None => {}
    }
    let query = query(runner.session, table, action, &write, saver.is_some());
    let removes_rows = action.removes_rows();
    let imperative = if removes_rows { "Delete" } else { "Update" };
    let unsaved = if caution.is_empty() { "" } else { " without an undo" };
    let question =
        |rows: &str| format!("{caution}{imperative} {rows} of {}{unsaved}?", table.shown());
    let may_keep_statics = removes_rows && leaves_statics(table, action);
    let total = runner.confirm(&query, |row| !row.has_only_statics(), question).await;
    if matches!(total, Err(BulkError::NoRows))
        && may_keep_statics
        && query.count(Match::has_only_statics).await? > 0
    {
        return Err(BulkError::StaticsKept { summary: "0 rows match".to_owned() });
    }
    let total = total?;
    let verb = if removes_rows { "deleted" } else { "updated" };
    let writer = RowWriter {
        runner,
        table,
        action,
        query: &query,
        write: &write,
        saver: saver.as_ref(),
        progress: Progress::new(total),
        tally: RefCell::new(Tally::new(verb)),
        failure: OnceCell::new(),
        is_stopping: Cell::new(false),
    };
    join_all(query.parts.iter().map(|part| writer.write_part(part))).await;
    let RowWriter { progress, tally, failure, .. } = writer;
    let took = progress.took();
    drop(progress);
    if let Some(error) = failure.into_inner() {
        return Err(error);
    }
    let tally = tally.into_inner();
    let keeps_statics =
        may_keep_statics && tally.total() > 0 && query.count(Match::has_only_statics).await? > 0;
    let summary = format!("{verb} {}", Rate { rows: tally.count(Outcome::Applied), took });
    if !tally.finish() {
        return Err(BulkError::Incomplete { summary });
    }
    if keeps_statics { Err(BulkError::StaticsKept { summary }) } else { Ok(summary) }
}

/// If the rows are saved, the query reads the expiries of all their values.
fn query<'a>(
    session: &'a Session,
    table: &Table,
    action: &Action,
    write: &RowWrite,
    is_saved: bool,
) -> Query<'a> {
    let mut select = Select::new(write.selections(), name_of(table));
    select.relations = action.filter().to_vec();
    select.allow_filtering = true;
    let attributes = action.using().attributes.iter();
    let level = attributes.filter(|attribute| matches!(attribute, Attribute::Consistency(..)));
    select.using.attributes = level.cloned().collect();
    let expiring = if is_saved { 0..write.sources().end } else { write.sources() };
    let mut query = Query::new(session, table, select, Some(Scope::Rows), Some(expiring));
    if table.key(Role::Partition).iter().any(|column| action.filters_by(column)) {
        return query;
    }
    let whole = query.parts.remove(0);
    let step = i64::MIN / -(PARTS / 2);
    for after in (-PARTS / 2..PARTS / 2).map(|part| part * step) {
        let last = after.saturating_add(step);
        let mut part = whole.clone();
        part.relations.push(token_relation(table, Comparison::Greater, after));
        part.relations.push(token_relation(table, Comparison::LessOrEqual, last));
        query.parts.push(part);
    }
    query
}

fn name_of(table: &Table) -> Qualified {
    Qualified { keyspace: Some(Name::new(&table.keyspace)), name: Name::new(&table.name) }
}

/// Whether the filter selects whole CQL partitions that can have static values. It still finds them
/// after their rows are deleted.
fn leaves_statics(table: &Table, action: &Action) -> bool {
    let mut columns = table.columns.iter();
    columns.clone().any(|column| column.role == Role::Static)
        && columns.all(|column| column.role.is_shared() || !action.filters_by(column))
}

/// Saves rows in an undo file.
struct Saver<'a> {
    file: &'a LogFile,
    codec: RowCodec,
    effect: Effect,
}

impl<'a> Saver<'a> {
    fn save(&self, rows: &[Match]) -> Result<Vec<Entry<'a>>, BulkError> {
        let lines = rows.iter().map(|row| self.codec.encode(&self.effect.on(row)));
        let lines = lines.collect::<Result<Vec<_>, _>>().map_err(io::Error::other);
        lines.and_then(|lines| self.file.append(&lines)).map_err(|error| BulkError::NotSaved {
            file: self.file.path().display().to_string(),
            error,
        })
    }
}

/// Writes the rows that the query finds.
struct RowWriter<'a> {
    runner: BulkRunner<'a>,
    table: &'a Table,
    action: &'a Action,
    query: &'a Query<'a>,
    write: &'a RowWrite<'a>,
    saver: Option<&'a Saver<'a>>,
    /// This precedes `tally`, so that the bar is erased before the counts are printed.
    progress: Progress,
    tally: RefCell<Tally>,
    /// The first error, with which the statement ends.
    failure: OnceCell<BulkError>,
    /// Whether no further row is written. The writes in flight finish, so that they are counted.
    is_stopping: Cell<bool>,
}

impl RowWriter<'_> {
    /// Writes the rows of each page before it reads the next, which bounds the memory.
    async fn write_part(&self, part: &Select) {
        let writes_max = WRITES_MAX / self.query.parts.len();
        let mut pages = self.query.pages(part);
        while !self.is_stopping.get()
            && let Some(page) = pages.next().await
        {
            if let Err(error) = self.write_page(page, writes_max).await {
                self.failure.get_or_init(|| error);
                self.is_stopping.set(true);
            }
            let tally = self.tally.borrow();
            let handled = tally.total() - tally.count(Outcome::OnlyStatics);
            self.progress.at(handled, handled);
        }
    }

    async fn write_page(
        &self,
        page: Result<Vec<Match>, ExecuteError>,
        writes_max: usize,
    ) -> Result<(), BulkError> {
        let mut rows = page?;
        if self.is_stopping.get() {
            return Ok(());
        }
        rows.retain(|row| {
            let obstacle = self.obstacle(row);
            obstacle.inspect(|outcome| self.tally.borrow_mut().add(*outcome)).is_none()
        });
        let entries = self.saver.map(|saver| saver.save(&rows)).transpose()?.unwrap_or_default();
        let mut entries = entries.into_iter();
        stream::iter(&rows)
            .for_each_concurrent(writes_max, |row| self.handle(row, entries.next()))
            .await;
        Ok(())
    }

    /// Returns why a row is not written.
    fn obstacle(&self, row: &Match) -> Option<Outcome> {
        if row.has_only_statics() {
            Some(Outcome::OnlyStatics)
        } else if !row.is_complete() || (row.versions.len() > 1 && !self.action.removes_rows()) {
            Some(Outcome::SiblingsDiffer)
        } else if !self.write.can_keep_expiries(&row.versions[0]) {
            Some(Outcome::PartsDiffer)
        } else {
            None
        }
    }

    async fn handle(&self, row: &Match, entry: Option<Entry<'_>>) {
        if self.is_stopping.get() {
            return;
        }
        let record = |outcome| {
            self.tally.borrow_mut().add(outcome);
            if let Some(entry) = &entry {
                entry.may_be_written.set(matches!(outcome, Outcome::Applied | Outcome::Unknown));
            }
        };
        // The row stays unknown if Ctrl-C drops this future.
        record(Outcome::Unknown);
        let outcome = self.write(row).await;
        self.tally.borrow_mut().remove(Outcome::Unknown);
        record(outcome);
    }

    async fn write(&self, row: &Match) -> Outcome {
        let mut attempts = RETRIES.begin();
        let mut is_in_doubt = false;
        let outcome = loop {
            let error = match self.send(row).await {
                Ok(answer) if answer.applied() == Ok(true) => {
                    self.query.report_warnings(&answer);
                    (self.runner.on_change)(row.key.iter().flatten().cloned().collect());
                    return Outcome::Applied;
                }
                // The scan shows only the newest version of the static columns.
                Ok(answer) if self.write.tests_statics() && has_siblings(&answer) => {
                    break Outcome::SiblingsDiffer;
                }
                Ok(answer) if self.has_expired(row, &answer) => break Outcome::Expired,
                Ok(_) => break Outcome::Changed,
                Err(error) => error,
            };
            // A retry is safe, because it has the same condition.
            is_in_doubt |= error.may_have_applied();
            if !attempts.again(&error).await {
                let failed = self.tally.borrow().count(Outcome::Failed);
                if failed >= REFUSALS_MAX || !is_refused(&error) {
                    self.is_stopping.set(true);
                }
                let key = shown_key(self.table, &row.key);
                self.failure.get_or_init(|| BulkError::Write { key, error });
                break Outcome::Failed;
            }
        };
        if is_in_doubt { Outcome::Unknown } else { outcome }
    }

    async fn send(&self, row: &Match) -> Result<Answer, ExecuteError> {
        self.runner.session.execute(self.write.request(row).await?).await
    }

    /// Whether a row had an expiry, and is gone. The result of a false condition has regular columns
    /// if the row exists. In a large table with a TTL, some rows always expire after their scan.
    fn has_expired(&self, row: &Match, answer: &Answer) -> bool {
        let is_regular = |name: &str| {
            let mut columns = self.table.columns.iter();
            columns.any(|column| column.role == Role::Regular && column.name == name)
        };
        row.versions.iter().all(|version| version.expiries.row != Expiry::Never)
            && !answer.columns.iter().any(|column| is_regular(&column.name))
    }
}

fn has_siblings(answer: &Answer) -> bool {
    answer.warnings.iter().any(|warning| warning.contains("siblings"))
}
