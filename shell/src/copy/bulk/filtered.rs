//! `DELETE` and `UPDATE` with `ALLOW FILTERING`: one conditional write for each row that matches.
//!
//! The condition tests the values that the scan has read, so a row that another client has changed
//! or deleted since is skipped. A causal context or an old timestamp would not do: such a DELETE
//! leaves half of an updated row, and such an UPDATE brings half of a deleted row back.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::slice;

use driver::{Answer, ExecuteError, Prepared, Session};
use futures::future::join_all;
use futures::stream::{self, StreamExt as _};
use sql::{
    At, Attribute, Change, Comparison, Condition, Delete, Literal, Marker, Name, Qualified,
    Relation, Select, Statement, Subject, Target, TermKind, Test, Update, Using,
};
use types::{CqlType, Value};

use super::query::{Match, Query, restricts, selection_of, token_relation};
use super::{BulkError, BulkRunner, RETRIES, is_changing, refuse};
use crate::common::print::count_of_rows;
use crate::common::progress::{Progress, Rate};
use crate::common::screen::{note, warn};
use crate::common::table::{Column, Role, Scope, Table};
use crate::copy::writer::{is_refused, unsent};

/// The most writes that are in flight.
const WRITES_MAX: usize = 256;

/// How many rows the nodes may refuse, such as for their size, before the statement stops.
const REFUSALS_MAX: u64 = 100;

/// The number of token ranges that are scanned at once. The rows of one page share a proposer,
/// which has few proposals in flight.
const PARTS: i64 = 8;

pub(super) async fn delete(
    runner: BulkRunner<'_>,
    table: &Table,
    delete: Delete,
) -> Result<String, BulkError> {
    for target in &delete.targets {
        check_target(table, target)?;
    }
    let removes_rows = delete.targets.is_empty();
    let by_key = |relations, condition| {
        Statement::Delete(Delete { relations, condition: Some(condition), ..delete.clone() })
    };
    let plan = Plan {
        table,
        filter: &delete.relations,
        using: &delete.using,
        removes_rows,
        skips_ttls: false,
    };
    plan.run(runner, by_key).await
}

pub(super) async fn update(
    runner: BulkRunner<'_>,
    table: &Table,
    update: Update,
) -> Result<String, BulkError> {
    for assignment in &update.assignments {
        let kind = check_target(table, &assignment.target)?;
        let is_repeatable = match (&assignment.change, kind) {
            (Change::Add(term), CqlType::Set(_) | CqlType::Map(..)) => !is_changing(term),
            (Change::Subtract(_), CqlType::Set(_) | CqlType::Map(..) | CqlType::List(_))
            | (Change::Set(_), _) => true,
            _ => false,
        };
        if !is_repeatable {
            return refuse_unrepeatable(&assignment.target);
        }
    }
    // New values must not outlive the others, which would leave half a row.
    let skips_ttls = update.using.ttl().is_none();
    let by_key = |relations, condition| {
        let mut using = update.using.clone();
        // Nor may the table's default TTL end them before the others.
        if skips_ttls && condition != Condition::Exists {
            using.attributes.push(Attribute::Ttl(Literal::Integer("0".to_owned()).into()));
        }
        Statement::Update(Update { using, relations, condition: Some(condition), ..update.clone() })
    };
    let plan = Plan {
        table,
        filter: &update.relations,
        using: &update.using,
        removes_rows: false,
        skips_ttls,
    };
    plan.run(runner, by_key).await
}

/// Refuses a static column, and an element that is another one in the next run. Returns the type of
/// the column.
fn check_target(table: &Table, target: &Target) -> Result<CqlType, BulkError> {
    let column = table.named(slice::from_ref(&target.column().text))?.remove(0);
    if column.role == Role::Static {
        let name = column.name;
        return refuse(format!("{name} is static: change it by its partition key"));
    }
    let kind = column.kind.thawed().clone();
    if let Target::Element { key, .. } = target
        && (matches!(kind, CqlType::List(_)) || is_changing(key))
    {
        return refuse_unrepeatable(target);
    }
    Ok(kind)
}

fn refuse_unrepeatable<T>(target: &Target) -> Result<T, BulkError> {
    refuse(format!(
        "this change of {} is not safe to repeat, because it adds to a value or uses a position \
         in a list: assign the whole value",
        target.column()
    ))
}

/// What the two statements have in common.
struct Plan<'a> {
    table: &'a Table,
    filter: &'a [Relation],
    using: &'a Using,
    /// Whether the statement deletes whole rows.
    removes_rows: bool,
    skips_ttls: bool,
}

impl Plan<'_> {
    /// Runs the statement. `by_key` builds it for one row, from its WHERE and its IF.
    async fn run(
        &self,
        runner: BulkRunner<'_>,
        by_key: impl Fn(Vec<Relation>, Condition) -> Statement,
    ) -> Result<String, BulkError> {
        let session = runner.session;
        let is_filtered_static = |it: &&Column| it.role == Role::Static && self.filters_by(it);
        let regular = self.table.columns.iter().filter(|it| it.role == Role::Regular);
        let statics = self.table.columns.iter().filter(is_filtered_static);
        let tested: Vec<Column> = regular.clone().chain(statics).cloned().collect();
        let key = equalities(self.table.key(Role::Clustering));
        let if_exists = by_key(key.clone(), Condition::Exists).to_string();
        let if_exists = session.prepare(&if_exists).await?.routed();
        let mut if_unchanged = None;
        if !tested.is_empty() {
            let text = by_key(key, Condition::All(equalities(&tested))).to_string();
            if_unchanged = Some(session.prepare(&text).await?.routed());
        }
        let query = self.query(session, &tested);
        let shown = self.table.shown();
        let action = if self.removes_rows { "Delete" } else { "Update" };
        let question = |rows: &str| format!("{action} {rows} of {shown}?");
        let total = runner.confirm(&query, question).await?;
        let verb = if self.removes_rows { "deleted" } else { "updated" };
        let writer = RowWriter {
            plan: self,
            runner,
            query: &query,
            if_exists,
            if_unchanged,
            regular_len: regular.count(),
            progress: Progress::new(total),
            tally: RefCell::new(Tally { verb, counts: BTreeMap::new(), is_finished: false }),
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
        let mut tally = tally.into_inner();
        tally.is_finished = true;
        let rows = tally.count(Outcome::Applied);
        if self.removes_rows && rows > 0 && self.leaves_statics() {
            warn("the static columns keep their values: delete them by their partition key");
        }
        Ok(format!("{verb} {}", Rate { rows, took }))
    }

    fn query<'a>(&self, session: &'a Session, tested: &[Column]) -> Query<'a> {
        let keyspace = Some(Name::new(&self.table.keyspace));
        let name = Qualified { keyspace, name: Name::new(&self.table.name) };
        let mut select = Select::new(tested.iter().map(selection_of).collect(), name);
        select.relations = self.filter.to_vec();
        select.allow_filtering = true;
        let level =
            self.using.attributes.iter().filter(|it| matches!(it, Attribute::Consistency(..)));
        select.using.attributes = level.cloned().collect();
        let mut query =
            Query::new(session, self.table, select, Some(Scope::Rows), &[Role::Regular]);
        if self.table.key(Role::Partition).iter().any(|column| self.filters_by(column)) {
            return query;
        }
        let whole = query.parts.remove(0);
        let step = i64::MIN / -(PARTS / 2);
        for after in (-PARTS / 2..PARTS / 2).map(|part| part * step) {
            let last = after.saturating_add(step);
            let mut part = whole.clone();
            part.relations.push(token_relation(self.table, Comparison::Greater, after));
            part.relations.push(token_relation(self.table, Comparison::LessOrEqual, last));
            query.parts.push(part);
        }
        query
    }

    fn filters_by(&self, column: &Column) -> bool {
        self.filter.iter().any(|relation| restricts(relation, column))
    }

    /// Whether the filter selects whole CQL partitions that can have static values. It still finds
    /// them after their rows are deleted.
    fn leaves_statics(&self) -> bool {
        let mut columns = self.table.columns.iter();
        columns.clone().any(|it| it.role == Role::Static)
            && columns.all(|it| it.role.is_shared() || !self.filters_by(it))
    }
}

/// Returns `column = ?` for each column.
fn equalities(columns: &[Column]) -> Vec<Relation> {
    let equality = |column: &Column| {
        let marker = TermKind::Marker(Marker { name: None, index: 0 });
        let test = Test::Compare(Comparison::Equal, marker.into());
        Relation { subject: Subject::Column(Name::new(&column.name)), test, at: At::default() }
    };
    columns.iter().map(equality).collect()
}

/// Writes the rows that the query finds.
struct RowWriter<'a> {
    plan: &'a Plan<'a>,
    runner: BulkRunner<'a>,
    query: &'a Query<'a>,
    if_exists: Prepared,
    /// Its markers are the key and the values of a match. `None` if a match has no values.
    if_unchanged: Option<Prepared>,
    /// How many values of a match are regular columns. They precede the static ones.
    regular_len: usize,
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
            let rows = page.unwrap_or_else(|error| {
                self.failure.get_or_init(|| error.into());
                self.is_stopping.set(true);
                Vec::new()
            });
            stream::iter(&rows).for_each_concurrent(writes_max, |row| self.handle(row)).await;
            let handled = self.tally.borrow().counts.values().sum();
            self.progress.at(handled, handled);
        }
    }

    async fn handle(&self, row: &Match) {
        let outcome = if self.is_stopping.get() {
            return;
        } else if row.key.contains(&None) {
            Outcome::OnlyStatics
        } else if row.equal_versions < row.versions {
            Outcome::SiblingsDiffer
        } else if row.has_ttl && self.plan.skips_ttls {
            Outcome::HasTtl
        } else {
            // The row stays unknown if Ctrl-C drops this future.
            self.tally.borrow_mut().add(Outcome::Unknown);
            let outcome = self.write(row).await;
            self.tally.borrow_mut().remove(Outcome::Unknown);
            outcome
        };
        self.tally.borrow_mut().add(outcome);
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
                Ok(answer) if row.values.len() > self.regular_len && has_siblings(&answer) => {
                    break Outcome::SiblingsDiffer;
                }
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
                self.failure.get_or_init(|| BulkError::Write { key: self.key_of(row), error });
                break Outcome::Failed;
            }
        };
        if is_in_doubt { Outcome::Unknown } else { outcome }
    }

    async fn send(&self, row: &Match) -> Result<Answer, ExecuteError> {
        // A missing row has only nulls too, and an UPDATE would create it. A DELETE cannot.
        let proves_row = row.values[..self.regular_len].iter().any(Option::is_some);
        let request = match &self.if_unchanged {
            Some(statement) if proves_row || self.plan.removes_rows => {
                statement.bind_raw([&row.key[..], &row.values].concat())
            }
            _ => self.if_exists.bind_raw(row.key.clone()),
        };
        self.runner.session.execute(request.map_err(|error| unsent(&error))?).await
    }

    fn key_of(&self, row: &Match) -> String {
        let shown = self.plan.table.columns.iter().zip(row.key.iter().flatten());
        let shown = shown.filter_map(|(column, bytes)| Value::decode(&column.kind, bytes).ok());
        format!("({})", shown.map(|value| value.to_string()).collect::<Vec<_>>().join(", "))
    }
}

fn has_siblings(answer: &Answer) -> bool {
    answer.warnings.iter().any(|warning| warning.contains("siblings"))
}

/// What became of a row that matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Applied,
    /// A write got no response, and may have been applied.
    Unknown,
    Failed,
    /// The row was changed or deleted after the scan had read it.
    Changed,
    SiblingsDiffer,
    HasTtl,
    /// The result stands for a CQL partition that has static values, but no row.
    OnlyStatics,
}

/// Counts the rows by outcome. It prints the counts when it is dropped, as Ctrl-C does too.
struct Tally {
    verb: &'static str,
    counts: BTreeMap<Outcome, u64>,
    is_finished: bool,
}

impl Tally {
    fn add(&mut self, outcome: Outcome) {
        *self.counts.entry(outcome).or_default() += 1;
    }

    fn remove(&mut self, outcome: Outcome) {
        *self.counts.entry(outcome).or_default() -= 1;
    }

    fn count(&self, outcome: Outcome) -> u64 {
        self.counts.get(&outcome).copied().unwrap_or(0)
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        let verb = self.verb;
        for (outcome, count) in self.counts.iter().filter(|(_, count)| **count > 0) {
            let rows = count_of_rows(*count);
            warn(&match outcome {
                Outcome::Applied => continue,
                Outcome::Failed => format!("{rows} failed"),
                Outcome::Unknown => format!("{rows} may have been {verb} too"),
                Outcome::Changed => format!("skipped {rows} that changed after the scan"),
                Outcome::SiblingsDiffer => {
                    format!("skipped {rows} whose siblings differ: SHOW CONFLICTS lists them")
                }
                Outcome::HasTtl => format!("skipped {rows} with a TTL: give USING TTL seconds"),
                Outcome::OnlyStatics => {
                    format!("skipped {rows} with only static values: name their partition keys")
                }
            });
        }
        if !self.is_finished {
            let rows = count_of_rows(self.count(Outcome::Applied));
            note(&format!("stopped: {verb} {rows}; the statement is safe to repeat"));
        }
    }
}
