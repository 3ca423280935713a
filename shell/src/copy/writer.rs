//! Writes the rows of one unit to the table: either their own columns, or their static columns.
//!
//! On a last-write-wins table, rows have explicit timestamps, so order and retries do not matter
//! and rows are batched. On a merge table, a retry replaces the first write or equals it. On a
//! siblings table, a write that is applied twice creates a duplicate sibling, so [`work`] finds out
//! which rows are missing.

mod outcome;
mod work;

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use driver::{BindError, ConflictMode, ExecuteError, Prepared, Request, Row, ServerErrorKind};
use types::{CONDITION_NEEDED, Consistency, Value};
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

pub(super) use outcome::{PriorWrites, UnitOutcome};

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
    /// Whether the node keeps the columns that the rows lack, with their expiries. It refuses the
    /// write if the replaced versions differ in them.
    leaves_unset: bool,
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
                leaves_unset: replaces && options.is_of_query,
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
        work::write(self, rows, doubt).await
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
    /// A write with a context takes the columns that the row lacks from `kept`, or leaves them unset.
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
        let mut left_unset = 0..0;
        if let Some((siblings, context)) = self.siblings.as_ref().zip(context) {
            if siblings.leaves_unset {
                left_unset = self.columns.len()..siblings.width;
            }
            values.resize(siblings.width, None);
            for (at, value) in kept.iter().enumerate().filter(|(at, _)| is_unset(*at)) {
                values[at].clone_from(value);
            }
            values.push(Some(context.clone()));
            insert = &siblings.insert_with_context;
        }
        values.extend(expiry.map(Expiry::encode));
        // A new version of a siblings table has no values to keep.
        let keeps_unset = self.siblings.is_none();
        let is_bound = |at: usize| {
            let is_lacking = keeps_unset && at < self.columns.len() && is_unset(at);
            !is_lacking && !left_unset.contains(&at)
        };
        let bound = if row.unset.is_empty() && left_unset.is_empty() {
            insert.bind_raw(values)
        } else {
            insert.bind_sparse(values.into_iter().enumerate().filter(|(at, _)| is_bound(*at)))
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

pub(super) fn is_refused(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.kind == ServerErrorKind::Invalid)
}

/// Whether a permission is missing, the table has become `conditional_only`, or the cluster has too
/// few members for the level.
fn is_fatal(error: &ExecuteError) -> bool {
    let is_denied = matches!(error, ExecuteError::Server(error)
        if error.kind == ServerErrorKind::Unauthorized
            || error.message.starts_with(CONDITION_NEEDED));
    is_denied || error.is_never_met()
}
