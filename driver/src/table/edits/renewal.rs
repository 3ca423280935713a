//! Gives all values of an expiring row, and its marker, a later expiry.
//!
//! A renewal must not undo another client's write. In a siblings table it is one write with the
//! context of the read. In a merge table it is a conditional batch. That includes the edit, because
//! other clients' renewals would undo a plain write. `lww` has the third mode.

use std::slice;
use std::time::Duration;

use bytes::Bytes;
use types::Consistency;

use super::RowEditor;
use super::attempts::Repetition;
use super::layout::StoredRow;
use super::snapshot::{self, Snapshot, StoredColumn};
use super::terms::{ColumnEdit, Edit, Term};
use super::write::{Expiry, Using, Write};
use crate::pace::{Backoff, now};
use crate::table::cells::Cells;
use crate::{Answer, Context, TableError, TypedRow};

/// For how long a renewal is repeated while other clients keep changing the row.
const RENEWAL_LIMIT: Duration = Duration::from_secs(30);

/// The renewal of a row, or of its static columns.
pub(super) struct Renewal {
    pub(super) is_static: bool,
    /// The expiry that the change has read.
    pub(super) from_ms: i64,
    pub(super) to: Expiry,
    /// Whether the conditional batch includes the edit.
    pub(super) has_edit: bool,
}

type NamedValues<'a> = Vec<(&'a str, Option<Bytes>)>;

/// Returns the error of a renewal in a merge table.
pub(super) fn renewal_failed(error: TableError, is_edited: bool) -> TableError {
    if is_edited { TableError::NotRenewed { source: Box::new(error) } } else { error }
}

impl RowEditor<'_> {
    /// Reads the whole row. Returns `None` if it has been deleted since `stored` was read.
    pub(super) async fn row_to_renew(
        &mut self,
        renewal: &Renewal,
        stored: &StoredRow,
    ) -> Result<Option<Snapshot>, TableError> {
        let found = self.snapshot(renewal.is_static, Some(&stored.context), self.row.level).await?;
        self.unless_gone(found, renewal)
    }

    /// Returns the values of a merged and edited row in a siblings table.
    pub(super) fn sibling_values<'f>(
        &self,
        found: &'f Snapshot,
        stored: &StoredRow,
        edits: &[&ColumnEdit],
    ) -> Result<NamedValues<'f>, TableError> {
        let mut values = Vec::new();
        let mut differing = Vec::new();
        for StoredColumn { name, values: siblings, .. } in &found.columns {
            let name = name.as_str();
            if let Some(edit) = edits.iter().find(|edit| edit.column.name == name) {
                values.push((name, edit.value.clone()));
            } else if siblings.iter().all(|value| *value == siblings[0]) {
                values.push((name, siblings[0].clone()));
            } else if let Some(mapped) = self.layout.columns.iter().find(|it| it.name == name) {
                // The other value is from a concurrent write, which stays as a sibling.
                values.push((name, stored.versions[0][mapped.index].clone()));
            } else {
                differing.push(name.to_owned());
            }
        }
        if differing.is_empty() {
            return Ok(values);
        }
        Err(TableError::Conflict { table: self.row.statements.table.clone(), columns: differing })
    }

    /// Fails if the table has counters, or if no majority of the row's replicas is available.
    pub(super) async fn check_conditions(&mut self, is_static: bool) -> Result<(), TableError> {
        let majority = Some(self.majority_level());
        if self.row.level.or(Some(self.row.session.consistency())) == majority {
            return self.current_columns(is_static).await.map(drop);
        }
        self.snapshot(is_static, None, majority).await.map(drop)
    }

    /// Renews a row of a merge table. `since` covers what the change has read or written.
    pub(super) async fn renew_merged<T: TypedRow>(
        &mut self,
        renewal: &Renewal,
        (stored, edit): (&StoredRow, &Edit),
        since: &Context,
    ) -> Result<(), TableError> {
        let edits: Vec<_> = edit.of_part(renewal.is_static).filter(|_| renewal.has_edit).collect();
        let deadline = now() + RENEWAL_LIMIT;
        let mut pace = Backoff::default();
        loop {
            let error = match self.try_renewal::<T>(renewal, (stored, &edits), since).await {
                Ok(true) => return Ok(()),
                Ok(false) => self.row.refused("other clients keep changing the row"),
                // A repeated edit would hide the writes made in between.
                Err(error) if error.may_have_applied() && renewal.has_edit => return Err(error),
                Err(error) if error.is_passing() || error.may_have_applied() => error,
                Err(error) => return Err(error),
            };
            if now() >= deadline {
                return Err(error);
            }
            pace.pause().await;
        }
    }

    /// Returns a level at which a read sees every conditional write.
    pub(super) fn majority_level(&self) -> Consistency {
        let is_all = self.row.level.unwrap_or(self.row.session.consistency()) == Consistency::All;
        if is_all { Consistency::All } else { Consistency::Quorum }
    }

    /// Returns `false` if the row has changed between the read and the write.
    async fn try_renewal<T: TypedRow>(
        &mut self,
        renewal: &Renewal,
        (stored, edits): (&StoredRow, &[&ColumnEdit]),
        since: &Context,
    ) -> Result<bool, TableError> {
        let level = Some(self.majority_level());
        let found = self.snapshot(renewal.is_static, Some(since), level).await?;
        let Some(found) = self.unless_gone(found, renewal)? else {
            // A delete keeps a concurrent edit, but not the rest of the row.
            if renewal.has_edit {
                let using = Using::context(&stored.context).expiring(Some(renewal.to));
                let terms = edits.iter().flat_map(|edit| edit.named_terms());
                self.send(self.update(renewal.is_static, terms, using), Repetition::Never).await?;
            }
            return Ok(true);
        };
        if !renewal.has_edit && found.expiry >= Some(renewal.to) {
            return Ok(true);
        }
        let shown = found.columns.iter().map(|it| (it.name.as_str(), it.values[0].clone()));
        let shown: NamedValues<'_> = shown.collect();
        let mut values = shown.clone();
        self.apply_rules::<T>(&found.row, &mut values)?;
        values.retain(|(_, value)| value.is_some());
        let using = Using::default().expiring(found.expiry.max(Some(renewal.to)));
        let mut writes = vec![
            self.condition(renewal.is_static, &shown),
            self.insert(renewal.is_static, values, using.clone()),
        ];
        if renewal.has_edit {
            let rebased = edits.iter().map(|edit| self.rebased::<T>(edit, stored, &found.row));
            let rebased = rebased.collect::<Result<Vec<_>, _>>()?;
            let terms = edits.iter().zip(&rebased).flat_map(|(edit, rebased)| {
                let terms = rebased.as_ref().map_or(&edit.terms[..], slice::from_ref);
                terms.iter().map(|term| (edit.column.name.as_str(), term))
            });
            writes.push(self.update(renewal.is_static, terms, using));
        }
        let batch = Write::batch(writes);
        let statement = self.row.statements.cached(batch.text);
        let answer = self.row.ask(self.row.level, &statement, batch.values, false).await;
        let answer = answer.and_then(Answer::read).map_err(|error| self.row.write_failed(error))?;
        answer.applied().map_err(|error| self.row.unreadable::<()>(error.to_string(), true))
    }

    /// If another client has assigned the same column since `stored`, its rule merges both values.
    fn rebased<T: TypedRow>(
        &self,
        edit: &ColumnEdit,
        stored: &StoredRow,
        current: &StoredRow,
    ) -> Result<Option<Term>, TableError> {
        let at = edit.column.index;
        let is_known = |version: &Cells| stored.versions.iter().any(|old| old[at] == version[at]);
        if !self.reads_hidden || !edit.assigns() || current.versions.iter().all(is_known) {
            return Ok(None);
        }
        let mut row = current.clone();
        row.versions.insert(0, current.versions[0].clone());
        row.versions[0][at].clone_from(&edit.value);
        let merged = self.layout.encode(&self.merged::<T>(&row)?);
        Ok(Some(Term::Assign(merged.map_err(|why| self.row.unfit::<T>(why))?.swap_remove(at))))
    }

    /// A renewal replaces hidden values, so a column that has some gets the result of its rule.
    fn apply_rules<T: TypedRow>(
        &self,
        row: &StoredRow,
        values: &mut NamedValues<'_>,
    ) -> Result<(), TableError> {
        if row.versions.len() == 1 {
            return Ok(());
        }
        let unfit = |why| self.row.unfit::<T>(why);
        let shown: T = self.layout.decode(row.versions[0].clone()).map_err(unfit)?;
        let shown = self.layout.encode(&shown).map_err(unfit)?;
        let merged = self.layout.encode(&self.merged::<T>(row)?).map_err(unfit)?;
        for column in self.layout.columns.iter().filter(|it| shown[it.index] != merged[it.index]) {
            if let Some((_, value)) = values.iter_mut().find(|(name, _)| *name == column.name) {
                value.clone_from(&merged[column.index]);
            }
        }
        Ok(())
    }

    /// A deleted row stays deleted. One that has expired since the first read is an error.
    fn unless_gone(
        &self,
        found: Snapshot,
        renewal: &Renewal,
    ) -> Result<Option<Snapshot>, TableError> {
        if found.expiry.is_some() {
            return Ok(Some(found));
        }
        if snapshot::now_ms(&found.row) >= Some(renewal.from_ms) {
            return Err(self.row.refused("the row has expired before its renewal"));
        }
        Ok(None)
    }
}
