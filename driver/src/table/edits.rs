//! Reads, changes and deletes through a handle with `edits_only`.
//!
//! Invariant: a change writes only what its function has edited, and the columns in which siblings
//! differ. The function runs once. After an unknown outcome, only the write is repeated.

mod attempts;
mod layout;
mod lww;
mod terms;

use std::sync::Arc;

use bytes::Bytes;
use scylla::response::query_result::QueryResult;
use scylla::serialize::row::SerializeRow;
use types::{Consistency, ValueError};

pub(super) use self::attempts::Attempts;
use self::attempts::Repetition;
pub(super) use self::layout::Layout;
use self::layout::StoredRow;
use self::terms::{Edit, Term};
use super::cells::Cells;
use super::place::RowAccess;
use super::statements::{quote, relations};
use super::stored::{self, Unreadable};
use super::{RowRef, TableError, TypedRow};
use crate::kind::is_counter;
use crate::{ConflictMode, Context, ExecuteError, Resolve, ServerErrorKind, Versions};

const READ_AT_ONE: &str = "too few replicas are reachable: the row was read at ONE, and may be old";
const NOT_READ: &str = "the row was unreachable and counts as empty, so nothing is removed";
const NOT_RENEWED: &str = "nothing was edited, so no value got the TTL";
const SLOPPY_HINT: &str = "; with sloppy(), the driver accepts an old or empty row instead";

/// One row, with the layout of one Rust type.
pub(super) struct RowEditor<'s> {
    row: RowAccess<'s>,
    layout: Arc<Layout>,
}

impl<'s> RowEditor<'s> {
    pub(super) async fn open<T: TypedRow, K: SerializeRow>(
        row: &RowRef<'s, K>,
    ) -> Result<Self, TableError> {
        Self::new::<T>(RowAccess::typed::<T, K>(row).await?).await
    }

    pub(super) async fn new<T: TypedRow>(row: RowAccess<'s>) -> Result<Self, TableError> {
        let layout = Layout::of::<T>(row.session, &row.statements).await?;
        if row.options.is_sloppy && layout.mode == ConflictMode::Lww {
            return Err(row.refused("sloppy() needs a merge table: an empty row would undo edits"));
        }
        // Any edit can meet a concurrent delete, which leaves the other columns null.
        layout.decode::<T>(layout.empty_row(&row.key)).map_err(|why| {
            row.unfit::<T>(format!("edits_only() needs Option or default_when_null fields: {why}"))
        })?;
        Ok(Self { row, layout })
    }

    pub(super) async fn read<T: TypedRow>(mut self) -> Result<Versions<T>, TableError> {
        let stored = self.fetch(None).await?;
        self.versions(stored, false)
    }

    /// Edits the current row. The write replaces what `since` covers, or else what was read.
    pub(super) async fn change<T: TypedRow, R>(
        mut self,
        since: Option<&Context>,
        resolver: impl Resolve<T>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<Versions<T>, TableError> {
        self.check_change(since, resolver.merges_columns(self.layout.regular_count()))?;
        let mut stored = self.fetch(since).await?;
        let (value, edit) = self.edit(&stored, &resolver, change)?;
        let is_lww = self.layout.mode == ConflictMode::Lww;
        let was_read = is_lww || !stored.context.is_nothing();
        if edit.is_empty() && since.is_some() && !was_read {
            return Err(self
                .row
                .refused("the form's row is unreachable, and the edit adds nothing"));
        }
        if edit.is_empty() && (stored.exists || !was_read) {
            stored.warnings.extend(self.row.options.ttl_s.map(|_| NOT_RENEWED.to_owned()));
            return self.versions(stored, false);
        }
        // The edit of an empty row must not replace the versions that `since` covers.
        let context = since.filter(|_| was_read).unwrap_or(&stored.context);
        if was_read && since.is_some_and(Context::is_nothing) {
            stored.warnings.push(NOT_READ.to_owned());
        }
        let first = if is_lww {
            Some(lww::timestamp_after(stored.write_time_us))
        } else {
            (!context.is_nothing()).then(|| context.bytes())
        };
        let (mut text, values) = self.statement(&edit, first);
        let returns_row = !is_lww && !edit.is_static();
        if returns_row {
            text = format!("{text} RETURNING {}", self.layout.selectors);
        }
        let answer = self.send(text, values, self.repetition(&edit)).await?;
        let mut warnings = stored.warnings;
        if returns_row {
            let mut left = self.parse(answer, true)?;
            left.warnings.append(&mut warnings);
            return self.versions(left, true);
        }
        warnings.extend(answer.warnings().map(str::to_owned));
        if !is_lww && let Ok(left) = self.fetch(None).await {
            // A write of static columns returns no row. It has succeeded even if this read fails.
            return self.versions(StoredRow { warnings, ..left }, true);
        }
        Ok(Versions::new(vec![value], stored.context).with_warnings(warnings))
    }

    pub(super) async fn delete(mut self, seen: &Context) -> Result<(Context, usize), TableError> {
        if self.layout.mode == ConflictMode::Lww {
            self.check_change(Some(seen).filter(|seen| !seen.is_nothing()), true)?;
            return self.delete_lww().await.map(|()| (Context::nothing(), 0));
        }
        if seen.is_nothing() {
            return Err(self.row.refused("the context is empty: read the row without sloppy()"));
        }
        self.row.check_current(seen)?;
        let text = self.row.statements.delete_over.text().to_owned();
        let values = [Some(seen.bytes())].into_iter().chain(self.row.key_values()).collect();
        // Counters ignore contexts, so a repetition would erase the increments made in between.
        let has_counter = self.row.statements.shape.other_columns().any(|(_, it)| is_counter(it));
        let repetition =
            if has_counter { Repetition::Never } else { self.repetition(&Edit::default()) };
        let answer = self.send(text, values, repetition).await?;
        let left = stored::remains(answer).map_err(|why| self.row.unreadable::<()>(why, true))?;
        self.row.seen.saw(&left.0);
        Ok(left)
    }

    fn check_change(&self, since: Option<&Context>, merges_all: bool) -> Result<(), TableError> {
        let Self { row, layout } = self;
        if since.is_some() && layout.mode == ConflictMode::Lww {
            return Err(row.refused("a last-write-wins table has no contexts"));
        }
        let is_join = merges_all && row.statements.shape.is_whole() && !layout.has_causal_set();
        if row.options.is_sloppy && layout.mode == ConflictMode::Siblings && !is_join {
            return Err(row.refused(
                "sloppy() needs a merge table, or a rule for every column and no CausalSet: \
                 an empty row would undo edits",
            ));
        }
        since.map_or(Ok(()), |since| row.check_current(since))
    }

    /// Applies `change` to the resolved row. Returns the result, and what to write.
    fn edit<T: TypedRow, R>(
        &self,
        stored: &StoredRow,
        resolver: &impl Resolve<T>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<(T, Edit), TableError> {
        let encode = |value: &T| self.layout.encode(value).map_err(|why| self.row.unfit::<T>(why));
        // A missing row is edited as a row of nulls.
        let versions: Versions<T> =
            self.versions(StoredRow { exists: true, ..stored.clone() }, false)?;
        let encoded = versions.iter().map(encode).collect::<Result<Vec<_>, _>>()?;
        let mut value = versions.resolve(resolver).expect("a stored row has a version");
        let before = encode(&value)?;
        change(&mut value);
        let mut after = encode(&value)?;
        let invalid = |why: ValueError| self.row.unfit::<T>(why.to_string());
        let mode = self.layout.mode;
        let mut edit = Edit::default();
        for (at, column) in self.layout.columns.iter().enumerate() {
            column.continue_counts(before[at].as_ref(), &mut after[at]).map_err(invalid)?;
            let is_edited = before[at] != after[at];
            let is_disputed = mode == ConflictMode::Siblings
                && stored.versions.iter().any(|version| version[at] != stored.versions[0][at]);
            if !is_edited && !is_disputed {
                continue;
            }
            if column.place_in_key.is_some() {
                return Err(TableError::AnotherKey { column: column.name.clone() });
            }
            if column.is_counter {
                let why = format!("only increment() changes the counter {}", column.name);
                return Err(self.row.unfit::<T>(why));
            }
            // The nodes would apply a partial write to the shown value, not to the resolved one.
            let is_overruled = before[at] != encoded[0][at] && !column.has_keys();
            if is_disputed || is_overruled {
                // Stored bytes may have parts that the Rust type drops.
                let equal = encoded.iter().position(|version| version[at] == after[at]);
                let cell = equal.map_or(&after[at], |version| &stored.versions[version][at]);
                edit.push(column, vec![Term::Assign(cell.clone())]);
            } else {
                let terms = column.terms(mode, before[at].as_ref(), after[at].as_ref());
                edit.push(column, terms.map_err(invalid)?);
            }
        }
        Ok((value, edit))
    }

    /// Returns the write of an edit. `first` is its context or timestamp, and the first value of an
    /// UPDATE. An empty edit creates the row.
    fn statement(&self, edit: &Edit, first: Option<Bytes>) -> (String, Cells) {
        let table = &self.row.statements.quoted_table;
        let shape = &self.row.statements.shape;
        let is_lww = self.layout.mode == ConflictMode::Lww;
        let attribute = if is_lww { "TIMESTAMP" } else { "CONTEXT" };
        let (using, mut values) = self.row.options.using(Some((attribute, first)));
        if edit.is_empty() {
            let names: Vec<_> = shape.key.iter().map(|column| quote(column.name())).collect();
            let marks = vec!["?"; names.len()].join(", ");
            let text =
                format!("INSERT INTO {table} ({}) VALUES ({marks}){using}", names.join(", "));
            return (text, self.row.key_values().chain(values).collect());
        }
        let key = if edit.is_static() { &shape.key[..shape.partition_len] } else { &shape.key[..] };
        let (assignments, assigned) = edit.assignments();
        values.extend(assigned.into_iter().chain(self.row.key_values().take(key.len())));
        (format!("UPDATE {table}{using} SET {assignments} WHERE {}", relations(key)), values)
    }

    fn repetition(&self, edit: &Edit) -> Repetition {
        let is_merge = self.layout.mode == ConflictMode::Merge;
        // In a merge table, a repetition hides the writes made in between. A table with a sloppy
        // quorum has chosen to stay writable.
        if edit.appends() || (is_merge && !self.layout.has_sloppy_quorum) {
            Repetition::Never
        } else if is_merge && edit.only_adds() && !self.row.seen.is_causal() {
            Repetition::DroppingContext
        } else {
            Repetition::Unchanged
        }
    }

    async fn send(
        &self,
        text: String,
        mut values: Cells,
        repetition: Repetition,
    ) -> Result<QueryResult, TableError> {
        let statement = self.row.statements.cached(text);
        let mut attempts = Attempts::new();
        // Unlike the write, its preparation never has an unknown outcome.
        while let Err(error) = statement.prepared(self.row.session).await {
            attempts.read_failed(error).await.map_err(|error| self.row.read_failed(error))?;
        }
        loop {
            if attempts.drops_context(repetition) {
                values[0] = None;
            }
            let error = match self.row.ask(&statement, values.clone(), false).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let retried = attempts.write_failed(error, repetition).await;
            retried.map_err(|error| self.row.write_failed(error))?;
        }
    }

    /// Reads a state that includes what the session has seen, or else `since`. A sloppy read that
    /// finds none returns an empty row without a context.
    async fn fetch(&mut self, since: Option<&Context>) -> Result<StoredRow, TableError> {
        let is_sloppy = self.row.options.is_sloppy;
        let since = since.filter(|since| !since.is_nothing()).cloned();
        let after = self.row.seen.context().or(since);
        let statement = self.row.statements.cached(format!(
            "SELECT {} FROM {} WHERE {}{}",
            self.layout.selectors,
            self.row.statements.quoted_table,
            relations(&self.row.statements.shape.key),
            if after.is_some() { " USING CONTEXT ?" } else { "" }
        ));
        let context = after.as_ref().map(|after| Some(after.bytes()));
        let values: Cells = self.row.key_values().chain(context).collect();
        let is_outage = |kind: &ServerErrorKind| match kind {
            ServerErrorKind::Unavailable { .. } => true,
            // No reachable replica may have what the context covers.
            ServerErrorKind::ReadFailure { .. } | ServerErrorKind::ReadTimeout { .. } => {
                is_sloppy && after.is_some()
            }
            _ => false,
        };
        let mut level = self.row.level;
        let mut attempts = Attempts::new();
        loop {
            let mut error = match self.row.ask_at(level, &statement, values.clone(), true).await {
                Ok(answer) => {
                    let mut stored = self.parse(answer, false)?;
                    stored
                        .warnings
                        .extend((level != self.row.level).then(|| READ_AT_ONE.to_owned()));
                    return Ok(stored);
                }
                Err(error) => error,
            };
            if error.is_passing()
                && let ExecuteError::Server(refusal) = &mut error
                && is_outage(&refusal.kind)
            {
                if is_sloppy && level != Some(Consistency::One) {
                    level = Some(Consistency::One);
                    continue;
                }
                if is_sloppy && self.row.seen.context().is_none() {
                    return Ok(StoredRow {
                        versions: vec![self.layout.empty_row(&self.row.key)],
                        warnings: vec![NOT_READ.to_owned()],
                        ..StoredRow::default()
                    });
                }
                if !is_sloppy && self.layout.mode != ConflictMode::Lww {
                    refusal.message.push_str(SLOPPY_HINT);
                }
            }
            attempts.read_failed(error).await.map_err(|error| self.row.read_failed(error))?;
        }
    }

    fn parse(&mut self, answer: QueryResult, was_written: bool) -> Result<StoredRow, TableError> {
        let no_rows = || Unreadable::BadResponse("the result has no rows".to_owned());
        let stored = self.layout.rows(answer).and_then(|mut rows| rows.pop().ok_or_else(no_rows));
        let stored = stored.map_err(|why| self.row.unreadable::<()>(why, was_written))?;
        self.row.seen.saw(&stored.context);
        Ok(stored)
    }

    fn versions<T: TypedRow>(
        &self,
        stored: StoredRow,
        was_written: bool,
    ) -> Result<Versions<T>, TableError> {
        self.layout.versions(stored).map_err(|why| self.row.unreadable::<T>(why, was_written))
    }
}
