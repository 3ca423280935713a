//! Writes the rows of one unit to the table: either their own columns, or their static columns.
//!
//! On a last-write-wins table, rows have explicit timestamps, so order and retries do not matter
//! and rows are batched. On a merge table, a retry replaces the first write or equals it. On a
//! siblings table, a write that is applied twice creates a duplicate sibling.
//!
//! Invariant (siblings tables): afterwards every row of the unit is a live version, and a row that
//! was already live is not written again. If a row may already exist, its live versions are read
//! first. That is the case if the table was not empty, an earlier COPY was interrupted, or a write
//! got no response. A unit can therefore be written any number of times, unless [`Lookup`] warns.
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

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use driver::{BindError, ConflictMode, ExecuteError, Prepared, Request, Row, ServerErrorKind};
use types::{Consistency, Value};
use uuid::Uuid;

use super::CopyError;
use super::binding::Binding;
use super::expiry::{Expiry, ExpiryUpdate};
use super::feed::Line;
use super::lookup::Lookup;
use super::options::{ExpiryRule, Options};
use super::record::Layout;
use crate::common::retry::{Retries, is_transient};
use crate::common::table::{Column, Role, Scope, Table, quoted};

/// Why a line is not added to the versions that a siblings table has.
const DIFFERS: &str = "the table has this row with other values: REPLACE = true replaces them, and \
                       an import of the error file with SIBLINGS = true keeps both";

/// Writes some columns of the file to the table.
pub(super) struct Writer<'a> {
    lookup: &'a Lookup<'a>,
    /// The keyspace and the table.
    name: (&'a str, &'a str),
    insert: Prepared,
    /// The statements that only siblings tables need.
    siblings: Option<Siblings>,
    /// Writes the values that do not expire with their row.
    update: Option<(ExpiryUpdate, Prepared)>,
    /// Whether the marker after the values of `insert` is the write timestamp.
    has_timestamp: bool,
    /// The written columns, each with its index in a row of the file.
    columns: Vec<(usize, Column)>,
    /// The indexes of the key columns in a row of the file.
    key: Vec<usize>,
    scope: Scope,
    retries: Retries,
}

struct Siblings {
    insert_with_context: Prepared,
    /// If versions can be replaced, it continues with their context, their count and the expiries.
    select: Prepared,
    /// The number of table columns in both. If they matter, those that the file lacks come last.
    width: usize,
    changes: Changes,
    /// Whether live versions are replaced if they have other expiries.
    renews: bool,
    /// Whether a unit that is abandoned fails as a whole. The import of the error file would
    /// otherwise take its written lines for other values.
    fails_whole: bool,
}

/// What happens to a row that differs from the live versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Changes {
    Add,
    Replace,
    Refuse,
}

/// Whether rows may already be in the table before they are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PriorWrites {
    /// They are not.
    None,
    /// They may be, from acknowledged writes.
    Old,
    /// They may be, from a COPY write that got no response.
    Unanswered,
}

/// The outcome of writing a unit.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct UnitOutcome {
    /// How many rows were written.
    pub(super) rows: usize,
    /// How many were already in the table.
    pub(super) there: usize,
    /// Whether the rows became siblings of existing versions because their context was rejected.
    pub(super) is_beside: bool,
    /// Whether a write left the row with siblings.
    pub(super) has_siblings: bool,
    /// Whether rows were written after a write that got no response and may still be applied.
    pub(super) is_again: bool,
    /// The index in the unit and the reason for each failed row.
    pub(super) failed: Vec<(usize, String)>,
    /// An error that ends the import, because all rows would fail.
    pub(super) fatal: Option<ExecuteError>,
}

impl UnitOutcome {
    /// The outcome of a unit whose rows all failed for one reason.
    pub(super) fn failure(rows: usize, why: &str) -> Self {
        Self { failed: (0..rows).map(|row| (row, why.to_owned())).collect(), ..Self::default() }
    }

    /// The outcome of a single row that failed because of `error`.
    pub(super) fn failure_of(error: &ExecuteError, why: &str) -> Self {
        Self { fatal: is_fatal(error).then(|| error.clone()), ..Self::failure(1, why) }
    }
}

/// Why writing a unit stopped early.
enum Halt {
    /// A request failed. The remaining rows may succeed on a retry.
    Later(ExecuteError),
    /// Versions were replaced, so the live versions must be read again.
    Look,
}

impl<'a> Writer<'a> {
    /// Prepares the statements for the columns of a layout that belong to `scope`, except counters.
    pub(super) async fn new(
        lookup: &'a Lookup<'a>,
        table: &'a Table,
        layout: &Layout,
        options: &Options,
        scope: Scope,
    ) -> Result<Self, CopyError> {
        let session = lookup.session;
        let name = (&*table.keyspace, &*table.name);
        let key = layout.key(table, scope)?;
        let has_timestamp = table.mode == ConflictMode::Lww;
        let is_written = |role: Role| match scope {
            // Without timestamps, the writes of a static value by many rows would conflict.
            Scope::Rows => role != Role::Static || has_timestamp,
            Scope::Statics => role.is_shared(),
        };
        let columns = layout.columns.iter().cloned().enumerate();
        let columns = columns.filter(|(_, it)| is_written(it.role) && !table.is_counter(it));
        let columns: Vec<_> = columns.collect();
        let written: Vec<Column> = columns.iter().map(|(_, column)| column.clone()).collect();
        let expiry = (options.expiry_rule == ExpiryRule::OfRows).then_some("EXPIRY");
        let prepare_insert = async |columns: &[Column], attribute: Option<&str>| {
            let attributes: Vec<&str> = attribute.into_iter().chain(expiry).collect();
            let text = table.insert(columns, options.ttl, &attributes);
            session.prepare(&text).await.map(Prepared::routed)
        };
        let values = columns.iter().filter(|(_, column)| !column.role.is_key());
        let siblings = if table.keeps_siblings() {
            let replaces = options.replaces;
            let renews = options.expiry_rule != ExpiryRule::Written;
            // A file's static values also conflict with those of other static columns.
            let is_of_statics = scope == Scope::Statics && !options.is_of_query;
            let is_kept = |column: &&Column| {
                (replaces || renews || options.siblings || is_of_statics)
                    && is_written(column.role)
                    && written.iter().all(|it| it.name != column.name)
            };
            let kept = table.columns.iter().filter(is_kept);
            let all: Vec<Column> = written.iter().chain(kept).cloned().collect();
            let mut more = String::new();
            if replaces || renews {
                more.push_str(", context(), sibling_count()");
            }
            if expiry.is_some() {
                more.push_str(", expiry()");
                for (_, column) in values.clone() {
                    write!(more, ", expiry({})", quoted(&column.name))
                        .expect("writing to a String cannot fail");
                }
            }
            Some(Siblings {
                insert_with_context: prepare_insert(&all, Some("CONTEXT")).await?,
                select: session.prepare(&table.select_row(&all, &more, scope)).await?.routed(),
                width: all.len(),
                changes: if replaces { Changes::Replace } else { Changes::Add },
                renews,
                fails_whole: !options.is_of_query,
            })
        } else {
            None
        };
        let time = has_timestamp.then_some("TIMESTAMP");
        let insert = prepare_insert(&written, time).await?;
        let attribute = time.or(siblings.as_ref().map(|_| "CONTEXT"));
        let mut update = None;
        if expiry.is_some()
            && let Some(statement) = ExpiryUpdate::new(table, values.cloned().collect(), attribute)
        {
            let prepared = session.prepare(&statement.text).await?.routed();
            update = Some((statement, prepared));
        }
        Ok(Self {
            lookup,
            name,
            insert,
            siblings,
            update,
            has_timestamp,
            columns,
            key,
            scope,
            retries: Retries::new(options.attempts_max),
        })
    }

    /// Returns the indexes of the key columns in a row.
    pub(super) fn key(&self) -> &[usize] {
        &self.key
    }

    /// Makes a row fail if it would become a sibling of a version that its unit lacks.
    pub(super) fn refuse_changes(&mut self) {
        if let Some(siblings) = &mut self.siblings {
            siblings.changes = Changes::Refuse;
        }
    }

    /// Whether the writer has columns outside of the key.
    pub(super) fn has_values(&self) -> bool {
        self.columns.len() > self.key.len()
    }

    /// Returns the replicas of a row.
    pub(super) fn replicas(&self, row: &Line) -> Vec<Uuid> {
        let mut values = self.values(&row.values);
        values.resize(self.insert.markers().len(), None);
        self.lookup.session.replicas_of(self.name, &self.insert, &values)
    }

    /// Picks the written columns from the values of a row.
    fn values(&self, row: &[Option<Bytes>]) -> Vec<Option<Bytes>> {
        self.columns.iter().map(|(place, _)| row[*place].clone()).collect()
    }

    /// Writes units as one batch. If the batch is rejected, writes them one by one.
    pub(super) async fn write_all(&self, units: &[&[Line]]) -> Vec<UnitOutcome> {
        let sent = self.retries.of(|| async {
            let mut writes = Vec::new();
            for row in units.iter().flat_map(|rows| *rows) {
                writes.extend(self.requests(row, None, &[])?);
            }
            self.lookup.session.execute_batch(writes).await
        });
        let error = match sent.await {
            Ok(()) => None,
            Err(error) if is_fatal(&error) => {
                return vec![
                    UnitOutcome { fatal: Some(error), ..UnitOutcome::default() };
                    units.len()
                ];
            }
            Err(error) if is_transient(&error) => Some(error.to_string()),
            Err(_) => return self.write_each(units).await,
        };
        let outcome = |rows: &&[Line]| match &error {
            None => UnitOutcome { rows: rows.len(), ..UnitOutcome::default() },
            Some(why) => UnitOutcome::failure(rows.len(), why),
        };
        units.iter().map(outcome).collect()
    }

    async fn write_each(&self, units: &[&[Line]]) -> Vec<UnitOutcome> {
        let mut written = Vec::new();
        for rows in units {
            written.push(self.write(rows, PriorWrites::None).await);
        }
        written
    }

    /// Writes those rows of a unit that are not yet in the table.
    pub(super) async fn write(&self, rows: &[Line], doubt: PriorWrites) -> UnitOutcome {
        let mut work = Work::new(self, rows, doubt);
        work.run().await;
        let UnitOutcome { rows: written, failed, .. } = &work.written;
        let there = (rows.len() - failed.len()).saturating_sub(*written);
        UnitOutcome { there, ..work.written }
    }

    /// Returns the read of a row's versions, with the file's columns.
    fn select(&self, siblings: &Siblings, row: &Line) -> Result<Request, ExecuteError> {
        let key = self.key.iter().map(|place| row.values[*place].clone()).collect();
        Ok(siblings.select.bind_raw(key).map_err(|error| unsent(&error))?.idempotent())
    }

    /// Keeps the live versions of that read's result.
    fn living(&self, siblings: &Siblings, mut versions: Vec<Row>) -> Vec<Row> {
        if siblings.changes == Changes::Replace || siblings.renews {
            // An absent row is returned too, for its context.
            versions.retain(|it| !matches!(it.value(siblings.width + 1), Ok(Some(Value::Int(0)))));
        }
        if self.scope == Scope::Statics {
            // A CQL partition without static values is returned with nulls.
            let is_value = |version: &Row, at: usize| {
                self.columns.get(at).is_none_or(|(_, it)| it.role == Role::Static)
                    && version.raw(at).is_some()
            };
            versions.retain(|version| (0..siblings.width).any(|at| is_value(version, at)));
        }
        versions
    }

    /// Matches rows of a unit one-to-one with equal live versions. Returns the unmatched rows and
    /// the unmatched versions.
    fn pair<'r>(
        &self,
        rows: &[Line],
        places: impl Iterator<Item = usize>,
        living: &'r [Row],
    ) -> (Vec<usize>, Vec<&'r Row>) {
        let mut left: Vec<&Row> = living.iter().collect();
        let mut missing = Vec::new();
        for place in places {
            match left.iter().position(|version| self.is_equal(version, &rows[place])) {
                Some(found) => _ = left.swap_remove(found),
                None => missing.push(place),
            }
        }
        (missing, left)
    }

    /// Whether a version equals the row. Keys are not compared, because the table may have 1.5
    /// where the file has 1.50, which is the same key.
    fn is_equal(&self, version: &Row, row: &Line) -> bool {
        self.columns.iter().enumerate().all(|(at, (place, column))| {
            column.role.is_key()
                || row.unset.contains(place)
                || is_same(column, version.raw(at), row.values[*place].as_ref())
        })
    }

    /// Whether a row only clears the static columns.
    fn is_blank(&self, row: &Line) -> bool {
        let mut values = self.columns.iter().filter(|(_, column)| !column.role.is_key());
        self.scope == Scope::Statics && values.all(|(place, _)| row.values[*place].is_none())
    }

    /// Whether some row of a unit has more live copies than the file has.
    pub(super) async fn is_doubled(&self, rows: &[Line]) -> Result<bool, ExecuteError> {
        let Some(siblings) = &self.siblings else { return Ok(false) };
        let request = self.select(siblings, &rows[0])?.at(Consistency::All);
        let request = request.forming_limit(Duration::ZERO);
        let answer = self.retries.of(|| self.lookup.session.execute(request.clone())).await?;
        let living = self.living(siblings, answer.rows);
        let (_, left) = self.pair(rows, 0..rows.len(), &living);
        Ok(left.iter().any(|version| rows.iter().any(|row| self.is_equal(version, row))))
    }

    /// Whether a version has the expiries of an equal row. A TTL gives later ones in each run.
    fn has_expiries(&self, siblings: &Siblings, version: &Row, row: &Line) -> bool {
        let Some(expiries) = &row.expiries else { return false };
        let stored = |at: usize| Expiry::of(version.raw(siblings.width + 2 + at));
        let values = self.columns.iter().filter(|(_, column)| !column.role.is_key());
        (self.scope == Scope::Statics || stored(0) == expiries.row)
            && values.zip(1..).all(|((place, _), at)| {
                row.values[*place].is_none() || stored(at) == expiries.values[*place].last
            })
    }

    /// Returns the expiry of a row's INSERT, if it has its own. No value expires later.
    fn first_expiry(&self, row: &Line) -> Option<Expiry> {
        let expiries = row.expiries.as_ref()?;
        if self.scope == Scope::Rows {
            return Some(expiries.row);
        }
        let statics = self.columns.iter().filter(|(_, column)| column.role == Role::Static);
        let present = statics.filter(|(place, _)| row.values[*place].is_some());
        present.map(|(place, _)| expiries.values[*place].last).max().or(Some(Expiry::Never))
    }

    /// Returns the INSERT of a row, and the UPDATEs of the values that expire at other times.
    /// A write with a context takes the columns that the row lacks from `kept`.
    fn requests(
        &self,
        row: &Line,
        context: Option<&Bytes>,
        kept: &[Option<Bytes>],
    ) -> Result<Vec<Request>, ExecuteError> {
        let time = self.has_timestamp.then(|| Bytes::copy_from_slice(&row.time_us.to_be_bytes()));
        let expiry = self.first_expiry(row);
        let mut values = row.values.clone();
        let mut requests = Vec::new();
        if let Some((update, prepared)) = &self.update
            && let Some((expiries, first)) = row.expiries.as_ref().zip(expiry)
        {
            // With a null context, an UPDATE replaces only the version of its own batch.
            let has_attribute = self.has_timestamp || self.siblings.is_some();
            let attribute = has_attribute.then(|| time.clone());
            for group in update.split(&mut values, &expiries.values, first) {
                let key: Vec<_> = self.key.iter().map(|place| values[*place].clone()).collect();
                let mut binding = Binding::default();
                update.bind(group, attribute.as_slice(), &key, &mut binding);
                requests.push(binding.bind(prepared)?);
            }
        }
        let mut values = self.values(&values);
        values.extend(time.map(Some));
        let mut insert = &self.insert;
        let is_unset =
            |at: usize| self.columns.get(at).is_none_or(|(place, _)| row.unset.contains(place));
        if let Some((siblings, context)) = self.siblings.as_ref().zip(context) {
            values.resize(siblings.width, None);
            for (at, value) in kept.iter().enumerate().filter(|(at, _)| is_unset(*at)) {
                values[at].clone_from(value);
            }
            values.push(Some(context.clone()));
            insert = &siblings.insert_with_context;
        }
        values.extend(expiry.map(Expiry::encode));
        // A new version of a siblings table has no values to keep.
        let bound = if row.unset.is_empty() || self.siblings.is_some() {
            insert.bind_raw(values)
        } else {
            let values = values.into_iter().enumerate();
            insert.bind_sparse(values.filter(|(at, _)| *at >= self.columns.len() || !is_unset(*at)))
        };
        requests.insert(0, bound.map_err(|error| unsent(&error))?);
        if self.siblings.is_some() {
            return Ok(requests);
        }
        Ok(requests.into_iter().map(Request::idempotent).collect())
    }

    /// Writes one row atomically. Returns whether a node reported siblings.
    async fn send(&self, requests: Vec<Request>) -> Result<bool, ExecuteError> {
        let session = self.lookup.session;
        match <[Request; 1]>::try_from(requests) {
            Ok([insert]) => {
                let warnings = session.execute(insert).await?.warnings;
                Ok(warnings.iter().any(|warning| warning.contains(" siblings")))
            }
            Err(batch) => session.execute_batch(batch).await.map(|()| false),
        }
    }
}

/// Whether a stored value equals one from the file. Their bytes differ if the stored one omits
/// trailing null fields, as it does after `ALTER TYPE … ADD`.
fn is_same(column: &Column, stored: Option<&Bytes>, given: Option<&Bytes>) -> bool {
    let (Some(stored), Some(given)) = (stored, given) else { return stored == given };
    let again = || Value::decode(&column.kind, stored)?.encode(&column.kind);
    stored == given || (column.kind.native().is_none() && again().is_ok_and(|it| it == *given))
}

pub(super) fn unsent(error: &BindError) -> ExecuteError {
    ExecuteError::Unsent { why: error.to_string() }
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
    /// have other expiries. If that would lose other values, those rows fail instead.
    fn renew(
        &mut self,
        siblings: &Siblings,
        living: &[Row],
        open: Vec<usize>,
        outdated: Vec<usize>,
    ) {
        let lacking = self.writer.columns.len()..siblings.width;
        let has_more = |version: &Row| lacking.clone().any(|at| version.raw(at).is_some());
        if self.has_others || living.iter().any(has_more) {
            let why = "the table has this row with another expiry and further values: delete it";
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

pub(super) fn is_refused(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.kind == ServerErrorKind::Invalid)
}

/// Whether a permission is missing, or the cluster has too few members for the level.
fn is_fatal(error: &ExecuteError) -> bool {
    let is_denied = matches!(error, ExecuteError::Server(error)
        if error.kind == ServerErrorKind::Unauthorized);
    is_denied || error.is_never_met()
}
