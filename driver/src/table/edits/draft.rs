//! The rows that one attempt of a transaction has read, and its edits of them.
//!
//! Each row is read once, at SERIAL and with all of its columns. The static columns count as a row
//! of their own, so all rows of a CQL partition share them. Edits stay in memory until `commit`.
//!
//! Invariant: each stored value that the application has seen becomes a condition. A column can
//! therefore be assigned as a whole without undoing another client's write.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use types::Consistency;

use super::RowEditor;
use super::expiry::OUTLIVES_MAX_MS;
use super::layout::StoredRow;
use super::renewal::NamedValues;
use super::snapshot::{Snapshot, StoredColumn};
use super::terms::{Edit, MappedColumn, Term};
use super::write::{Expiry, Test, Using, Write};
use crate::table::KeyCells;
use crate::table::cells::Cells;
use crate::{TableError, TypedRow};

/// The reads and edits of one attempt.
#[derive(Default)]
pub(in crate::table) struct Draft<'s> {
    /// By table and key. The key of static columns is the partition key.
    rows: BTreeMap<(String, KeyCells), DraftRow<'s>>,
}

/// The regular columns of a row, or the static columns of a CQL partition.
struct DraftRow<'s> {
    /// It maps no column, because the application may use several types for one row.
    editor: RowEditor<'s>,
    is_static: bool,
    stored: Snapshot,
    /// The stored values that the application has seen.
    tested: BTreeMap<String, Option<Bytes>>,
    written: BTreeMap<String, Option<Bytes>>,
    presence: Presence,
    /// Whether an edit has deleted the stored row, which a later one may have inserted again.
    was_deleted: bool,
    /// When the written values expire. `None` is the table's default.
    expiry: Option<Expiry>,
    /// The latest expiry of the stored elements and fields that are part of written values.
    kept_until: Option<Expiry>,
}

/// What the edits have done to a row as a whole.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Unchanged,
    Inserted,
    Deleted,
}

impl<'s> Draft<'s> {
    pub(in crate::table) async fn get<T: TypedRow>(
        &mut self,
        row: &RowEditor<'s>,
    ) -> Result<Option<T>, TableError> {
        if !self.load(row, false).await?.exists() {
            return Ok(None);
        }
        let current = self.current(row).await?;
        row.merged(&current).map(Some)
    }

    /// Returns the edited row, and the result of `change`. A missing row starts as nulls.
    pub(in crate::table) async fn change<T: TypedRow, R>(
        &mut self,
        row: &RowEditor<'s>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<(T, R), TableError> {
        let exists = self.load(row, false).await?.exists();
        let current = self.current(row).await?;
        if !exists && row.layout.decode::<T>(current.versions[0].clone()).is_err() {
            return Err(row
                .row
                .refused("the row is missing, and a field cannot be null: use put()"));
        }
        let mut result = None;
        let (value, edit) = row.edit(&current, |value: &mut T| result = Some(change(value)))?;
        let parts: &[bool] =
            if edit.of_part(true).next().is_some() { &[false, true] } else { &[false] };
        // A refusal must leave the draft as it was, because the application may still commit it.
        for &is_static in parts {
            self.load(row, is_static).await?.refuse_shortening(row, &edit)?;
        }
        for &is_static in parts {
            // The read has happened above, so this only finds the row.
            let drafted = self.rows.get_mut(&row.name(is_static)).expect("the row was read");
            drafted.kept_until = drafted.kept_until_after(&edit);
            drafted.extend_life(row).await?;
            for edited in edit.of_part(is_static) {
                let value =
                    edited.stored_value().map_err(|why| row.row.unfit::<T>(why.to_string()));
                drafted.written.insert(edited.column.name.clone(), value?);
            }
            if !exists && !is_static && !edit.is_static() {
                drafted.presence = Presence::Inserted;
            }
        }
        Ok((value, result.expect("an edit calls its function")))
    }

    /// Replaces all columns of the type.
    pub(in crate::table) async fn put<T: TypedRow>(
        &mut self,
        row: &RowEditor<'s>,
        value: &T,
    ) -> Result<(), TableError> {
        let cells = row.writable_cells(value)?;
        for &is_static in row.mapped_parts() {
            let drafted = self.load(row, is_static).await?;
            drafted.expiry = row.wanted_expiry(&drafted.stored.row)?;
            // In a siblings table, an INSERT would clear the other columns.
            if !drafted.exists() || row.row.statements.shape.is_whole() {
                drafted.presence = Presence::Inserted;
            }
            for column in row.mapped_columns(is_static) {
                drafted.written.insert(column.name.clone(), cells[column.index].clone());
            }
        }
        Ok(())
    }

    pub(in crate::table) async fn delete(&mut self, row: &RowEditor<'s>) -> Result<(), TableError> {
        let drafted = self.load(row, false).await?;
        // If the row is written again, it begins with nulls.
        let names = drafted.stored.columns.iter().map(|column| &column.name);
        drafted.written.extend(names.map(|name| (name.clone(), None)));
        drafted.presence = Presence::Deleted;
        drafted.was_deleted = drafted.stored.row.is_live;
        drafted.expiry = None;
        drafted.kept_until = None;
        Ok(())
    }

    /// Makes the write of this row, if there is one, keep a value that another statement inserts.
    pub(super) fn keep(&mut self, row: &RowEditor<'_>, column: &str, value: Bytes) {
        let drafted = self.rows.get_mut(&row.name(false));
        if let Some(drafted) = drafted.filter(|drafted| drafted.presence != Presence::Unchanged) {
            drafted.written.insert(column.to_owned(), Some(value));
            drafted.presence = Presence::Inserted;
        }
    }

    pub(super) fn first_row(&self) -> Option<&RowEditor<'s>> {
        self.rows.values().next().map(|drafted| &drafted.editor)
    }

    /// Returns the conditions. Every row has one, even if it is only overwritten.
    pub(super) fn checks(&self) -> Vec<Write> {
        self.rows.values().flat_map(DraftRow::checks).collect()
    }

    pub(super) fn writes(&self) -> Vec<Write> {
        self.rows.values().flat_map(DraftRow::writes).collect()
    }

    /// Returns the columns of a type as the edits so far have left them.
    async fn current(&mut self, row: &RowEditor<'s>) -> Result<StoredRow, TableError> {
        let mut cells: Cells = row.layout.empty_row(&row.row.key);
        for &is_static in row.mapped_parts() {
            let drafted = self.load(row, is_static).await?;
            for column in row.mapped_columns(is_static) {
                cells[column.index] = drafted.observe(&column.name)?;
            }
        }
        Ok(StoredRow { versions: vec![cells], ..StoredRow::default() })
    }

    async fn load(
        &mut self,
        row: &RowEditor<'s>,
        is_static: bool,
    ) -> Result<&mut DraftRow<'s>, TableError> {
        let name = row.name(is_static);
        if !self.rows.contains_key(&name) {
            let drafted = Box::pin(DraftRow::read(row, is_static)).await?;
            self.rows.insert(name.clone(), drafted);
        }
        Ok(self.rows.get_mut(&name).expect("the row was read"))
    }
}

impl<'s> DraftRow<'s> {
    async fn read(row: &RowEditor<'s>, is_static: bool) -> Result<Self, TableError> {
        if row.row.statements.shape.has_counters() {
            return Err(row.row.refused("a table with counters cannot be part of a transaction"));
        }
        let mut editor = RowEditor {
            row: row.row.detached(row.majority_level()),
            layout: Arc::new(row.layout.without_columns()),
            reads_hidden: false,
        };
        let columns = editor.known_columns(is_static)?;
        let stored =
            editor.snapshot_of(columns, is_static, None, Some(Consistency::Serial)).await?;
        Ok(Self {
            editor,
            is_static,
            expiry: stored.expiry,
            stored,
            tested: BTreeMap::new(),
            written: BTreeMap::new(),
            presence: Presence::Unchanged,
            was_deleted: false,
            kept_until: None,
        })
    }

    fn exists(&self) -> bool {
        match self.presence {
            Presence::Unchanged => self.is_static || self.stored.row.is_live,
            Presence::Inserted => true,
            Presence::Deleted => false,
        }
    }

    /// Returns the value of a column. If that is the stored one, it becomes a condition.
    fn observe(&mut self, name: &str) -> Result<Option<Bytes>, TableError> {
        if let Some(value) = self.written.get(name) {
            return Ok(value.clone());
        }
        let column = self.stored.columns.iter().find(|column| column.name == name);
        if column.is_some_and(is_disputed) {
            return Err(self.editor.row.refused(
                "the row has siblings that differ, so no condition can hold: replace the row",
            ));
        }
        let value = column.and_then(|column| column.values[0].clone());
        self.tested.insert(name.to_owned(), value.clone());
        Ok(value)
    }

    fn kept_until_after(&self, edit: &Edit) -> Option<Expiry> {
        let is_kept = |column: &&StoredColumn| {
            let mut edits = edit.of_part(self.is_static);
            !self.written.contains_key(&column.name)
                && edits.any(|edited| edited.column.name == column.name && edited.keeps_parts())
        };
        let kept = self.stored.columns.iter().filter(is_kept);
        kept.filter_map(|column| column.expiry).chain(self.kept_until).max()
    }

    /// Fails if stored elements or fields would expire early. All edits of a row are written as
    /// whole values with one expiry.
    fn refuse_shortening(&self, row: &RowEditor<'_>, edit: &Edit) -> Result<(), TableError> {
        let current = self.expiry.filter(|expiry| *expiry != Expiry::Never);
        if let Some(Expiry::At(end_ms)) = current.max(row.wanted_expiry(&self.stored.row)?)
            && self.kept_until_after(edit) > Some(Expiry::At(end_ms + OUTLIVES_MAX_MS))
        {
            return Err(row.row.refused(
                "a conditional change writes a collection or user-defined value as a whole, so its \
                 other elements or fields would expire with ttl(): change() the row without ttl()",
            ));
        }
        Ok(())
    }

    /// Chooses the expiry of an edit by the table in `expiry`, and renews the row if needed.
    async fn extend_life(&mut self, row: &RowEditor<'_>) -> Result<(), TableError> {
        let Some(wanted) = row.wanted_expiry(&self.stored.row)? else { return Ok(()) };
        if let Some(current @ Expiry::At(_)) = self.expiry {
            if current >= wanted {
                return Ok(());
            }
            // In a permanent row, `current` is only that of an earlier edit.
            if matches!(self.stored.expiry, Some(Expiry::At(_))) {
                Box::pin(self.renew()).await?;
            }
        }
        self.expiry = Some(wanted);
        Ok(())
    }

    /// Writes all values again, including those of columns that the session did not know yet.
    async fn renew(&mut self) -> Result<(), TableError> {
        let mut added = self.editor.current_columns(self.is_static).await?;
        added.retain(|(name, _)| self.stored.columns.iter().all(|known| known.name != *name));
        if !added.is_empty() {
            let level = Some(Consistency::Serial);
            let found = self.editor.snapshot_of(added, self.is_static, None, level).await?;
            self.stored.columns.extend(found.columns);
        }
        let names: Vec<_> = self.stored.columns.iter().map(|each| each.name.clone()).collect();
        for name in names {
            let value = self.observe(&name)?;
            self.written.insert(name, value);
        }
        self.presence = Presence::Inserted;
        Ok(())
    }

    fn checks(&self) -> Vec<Write> {
        if !self.is_static && !self.stored.row.is_live {
            return vec![self.editor.check(false, Test::NotExists)];
        }
        // Nulls also match a missing row.
        let exists = (!self.is_static).then_some(Test::Exists);
        let values = named(&self.tested);
        let same = (!values.is_empty()).then_some(Test::Values(&values));
        exists.into_iter().chain(same).map(|test| self.editor.check(self.is_static, test)).collect()
    }

    fn writes(&self) -> Vec<Write> {
        let using = Using::default().expiring(self.expiry);
        let values = named(&self.written);
        match self.presence {
            Presence::Deleted => vec![self.editor.deletion(Using::default())],
            Presence::Inserted => {
                // The INSERT alone would keep a column that the session does not know yet.
                let deletion = self.was_deleted.then(|| self.editor.deletion(Using::default()));
                let insertion = self.editor.insert(self.is_static, values, using);
                deletion.into_iter().chain([insertion]).collect()
            }
            Presence::Unchanged if values.is_empty() => Vec::new(),
            Presence::Unchanged => {
                let terms = values.into_iter().map(|(name, value)| (name, Term::Assign(value)));
                let terms: Vec<_> = terms.collect();
                let terms = terms.iter().map(|(name, term)| (*name, term));
                vec![self.editor.update(self.is_static, terms, using)]
            }
        }
    }
}

impl RowEditor<'_> {
    fn name(&self, is_static: bool) -> (String, KeyCells) {
        let key = &self.row.key.0[..self.key_columns(is_static).len()];
        (self.row.statements.quoted_table.clone(), KeyCells(key.to_vec()))
    }

    /// Returns `false` for the regular columns, and `true` too if the type maps a static one.
    fn mapped_parts(&self) -> &'static [bool] {
        if self.layout.statics.is_empty() { &[false] } else { &[false, true] }
    }

    fn mapped_columns(&self, is_static: bool) -> impl Iterator<Item = &MappedColumn> {
        let columns = self.layout.columns.iter();
        columns.filter(move |column| column.place_in_key.is_none() && column.is_static == is_static)
    }
}

fn is_disputed(column: &StoredColumn) -> bool {
    column.values.iter().any(|value| *value != column.values[0])
}

fn named(values: &BTreeMap<String, Option<Bytes>>) -> NamedValues<'_> {
    values.iter().map(|(name, value)| (name.as_str(), value.clone())).collect()
}
