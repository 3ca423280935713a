//! Applies an application's function to a row, and writes the difference.
//!
//! Invariant: a change writes only what its function has edited, and the columns in which siblings
//! differ, unless it renews the row. The function runs once. After an unknown outcome, only the
//! write is repeated.

use types::ValueError;

use super::conditional::ConditionalChange;
use super::expiry::Plan;
use super::layout::StoredRow;
use super::terms::{ColumnEdit, Edit, Term};
use super::write::Write;
use super::{NOT_READ, Repetition, RowEditor, snapshot};
use crate::{ConflictMode, Context, TableError, TypedRow, Versions};

/// The longest TTL that the nodes accept, 20 years.
const TTL_MAX_S: u32 = 20 * 365 * 86_400;

impl RowEditor<'_> {
    /// Edits the current row. The write replaces what `since` covers, or else what was read.
    pub(in crate::table) async fn change<T: TypedRow, R>(
        mut self,
        since: Option<&Context>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<Versions<T>, TableError> {
        self.check_change::<T>(since)?;
        if self.layout.is_conditional_only {
            return Box::pin(self.change_if_unchanged(since, change)).await;
        }
        let selectors = snapshot::expiry_selectors(&self.layout);
        let mut stored = self.fetch(since, self.row.level, &selectors).await?;
        if stored.is_incomplete && self.row.options.ttl_s.is_some() {
            return Err(self.unavailable("ttl() needs the whole row"));
        }
        let (value, edit) = self.edit(&stored, change)?;
        if stored.is_incomplete && !edit.is_addition() {
            return Err(self.unavailable("an edit may only add to sets or append to lists"));
        }
        let was_read = self.is_lww() || !stored.context.is_nothing();
        // The edit of an empty row must not replace the versions that `since` covers.
        let since = since.filter(|_| was_read);
        if since.is_some_and(Context::is_nothing) {
            stored.warnings.push(NOT_READ.to_owned());
        }
        let plan = Box::pin(self.plan(&stored, &edit, since)).await?;
        Box::pin(self.execute(plan, &edit, stored, value)).await
    }

    /// Merges the versions of a row with the handle's rules. A missing row is a row of nulls.
    pub(super) fn merged<T: TypedRow>(&self, stored: &StoredRow) -> Result<T, TableError> {
        let versions = self.versions(StoredRow { exists: true, ..stored.clone() }, false)?;
        let table = &self.row.statements.table;
        let merged = self.row.rules.merge(table, &self.layout, versions.into_iter().collect())?;
        Ok(merged.expect("a stored row has a version"))
    }

    pub(super) fn unavailable(&self, why: &'static str) -> TableError {
        TableError::Unavailable { table: self.row.statements.table.clone(), why }
    }

    fn check_change<T: TypedRow>(&self, since: Option<&Context>) -> Result<(), TableError> {
        let Self { row, layout, .. } = self;
        // Any edit can meet a concurrent delete, which leaves the other columns null.
        layout.decode::<T>(layout.empty_row(&row.key)).map_err(|why| {
            row.unfit::<T>(format!("change() needs Option or default_when_null fields: {why}"))
        })?;
        if since.is_some() && self.is_lww() {
            return Err(TableError::NoSiblings { table: row.statements.table.clone() });
        }
        if row.options.ttl_s.is_some_and(|ttl_s| ttl_s > TTL_MAX_S) {
            return Err(row.refused("ttl() takes at most 20 years"));
        }
        let is_join = row.rules.merge_columns::<T>(layout.regular_count())
            && row.statements.shape.is_whole()
            && !layout.has_causal_set();
        if row.options.is_sloppy && layout.mode == ConflictMode::Siblings && !is_join {
            return Err(row.refused(
                "sloppy() needs a merge table, or a rule for every column and no CausalSet: \
                 an empty row would undo edits",
            ));
        }
        since.map_or(Ok(()), |since| row.check_current(since))
    }

    /// Applies `change` to the merged row. Returns the result, and what to write.
    pub(super) fn edit<T: TypedRow, R>(
        &self,
        stored: &StoredRow,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<(T, Edit), TableError> {
        let encode = |value: &T| self.layout.encode(value).map_err(|why| self.row.unfit::<T>(why));
        let versions: Versions<T> =
            self.versions(StoredRow { exists: true, ..stored.clone() }, false)?;
        let encoded = versions.iter().map(encode).collect::<Result<Vec<_>, _>>()?;
        let mut value = self.merged(stored)?;
        let before = encode(&value)?;
        change(&mut value);
        let mut after = encode(&value)?;
        let invalid = |why: ValueError| self.row.unfit::<T>(why.to_string());
        let mode = self.layout.mode;
        let mut edit = Edit::default();
        for (at, column) in self.layout.columns.iter().enumerate() {
            column.continue_counts(before[at].as_ref(), &mut after[at]).map_err(invalid)?;
            let old = before[at].as_ref();
            let new = after[at].as_ref();
            let is_disputed = mode == ConflictMode::Siblings
                && stored.versions.iter().any(|version| version[at] != stored.versions[0][at]);
            if old == new && !is_disputed {
                continue;
            }
            if column.place_in_key.is_some() {
                return Err(TableError::AnotherKey { column: column.name.clone() });
            }
            if column.is_counter {
                let why = format!("only increment() changes the counter {}", column.name);
                return Err(self.row.unfit::<T>(why));
            }
            // The nodes would apply a partial write to the shown value, not to the merged one.
            let is_overruled = before[at] != encoded[0][at] && !column.has_keys();
            let terms = if is_disputed || is_overruled {
                // Stored bytes may have parts that the Rust type drops.
                let equal = encoded.iter().position(|version| version[at] == after[at]);
                let cell = equal.map_or(&after[at], |version| &stored.versions[version][at]);
                vec![Term::Assign(cell.clone())]
            } else {
                column.terms(mode, old, new).map_err(invalid)?
            };
            let shown = stored.versions[0][at].as_ref();
            edit.push(ColumnEdit {
                column: column.clone(),
                value: column.value_after(shown, &terms, new).map_err(invalid)?,
                effect: column.effect(old, new).map_err(invalid)?,
                is_disputed,
                terms,
            });
        }
        Ok((value, edit))
    }

    /// Sends the writes of a plan, and returns the row after them. `value` is the edited row.
    async fn execute<T: TypedRow>(
        &mut self,
        plan: Plan<'_>,
        edit: &Edit,
        stored: StoredRow,
        value: T,
    ) -> Result<Versions<T>, TableError> {
        let Plan { writes, is_insert, renewals, groups, mut warnings } = plan;
        warnings.extend(stored.warnings.iter().cloned());
        let is_batch = writes.len() > 1;
        let mut is_written = !writes.is_empty();
        // A batch returns no context, and a later read of the session could miss it.
        if is_batch && self.row.seen.is_causal() && !self.is_lww() {
            return Err(self.row.refused(
                "a CausalSession cannot write values with different expiries at once: \
                 edit static columns and merge siblings in calls of their own, without ttl()",
            ));
        }
        let context = stored.context.clone();
        let mut left = None;
        if is_written {
            let returns_row = !self.is_lww() && !is_batch && (is_insert || !edit.is_static());
            let write = Write::batch(writes);
            let write = if returns_row { self.returning(write) } else { write };
            let answer = self.send(write, self.repetition(edit, is_batch)).await?;
            warnings.extend(answer.warnings().map(str::to_owned));
            left = returns_row.then(|| self.parse(answer, true)).transpose()?;
        }
        if !renewals.is_empty() {
            let before: T = self.merged(&stored)?;
            let before = self.layout.encode(&before).map_err(|why| self.row.unfit::<T>(why))?;
            let since = left.take().map_or_else(|| context.clone(), |left: StoredRow| left.context);
            let change =
                ConditionalChange { renewals: &renewals, groups, since: &since, before: &before };
            let renewed = Box::pin(self.change_conditionally::<T>(&change)).await;
            warnings.extend(renewed.map_err(|error| renewal_failed(error, is_written))?);
            is_written |= !edit.is_empty();
        } else if !is_written {
            left = Some(stored);
        }
        if left.is_none() && !self.is_lww() {
            let level =
                if renewals.is_empty() { self.row.level } else { Some(self.majority_level()) };
            match self.fetch(None, level, &[]).await {
                Ok(row) => left = Some(row).filter(|row| !row.context.is_nothing()),
                // With its old context, the session's next edit would not replace renewed values.
                Err(error) if self.row.seen.is_causal() && !renewals.is_empty() => {
                    return Err(renewal_failed(error, is_written));
                }
                // The write has succeeded even if this read fails.
                Err(_) => {}
            }
        }
        match left {
            Some(left) => self.versions(StoredRow { warnings, ..left }, is_written),
            None => Ok(Versions::new(vec![value], context).with_warnings(warnings)),
        }
    }

    fn repetition(&self, edit: &Edit, is_batch: bool) -> Repetition {
        let is_merge = self.layout.mode == ConflictMode::Merge;
        if edit.appends() || self.layout.is_strict_merge() {
            Repetition::Never
        } else if is_merge && edit.only_adds() && !is_batch && !self.row.seen.is_causal() {
            Repetition::DroppingContext
        } else {
            Repetition::Unchanged
        }
    }
}

/// Returns the error of a renewal in a merge table.
fn renewal_failed(error: TableError, is_edited: bool) -> TableError {
    if is_edited { TableError::NotRenewed { source: Box::new(error) } } else { error }
}
