//! Converts column edits into the cells and tombstones of an LWW table.
//!
//! Only list edits by index or by value depend on the current row. They are deferred in
//! [`ListEdits`] until the row has been read at the statement's consistency level.
//!
//! Invariant: all cells of one statement carry the same stamp, so they win or lose together.

use std::collections::BTreeSet;

use bytes::Bytes;
use repair::cells::{self, Row, WriteStamp};
use repair::version::{Expiry, ListEnd};
use types::CqlType;
use types::collection::elements;
use types::tuple::fields;

use super::assign::{ColumnEdits, Edit, place_of};
use super::budget::Budget;
use super::error::PlanError;

/// The estimated memory of a cell, in addition to its path and value.
const CELL_BYTES: usize = 128;

/// The stamp of a statement and the expiry of its cells.
#[derive(Debug, Clone, Copy)]
pub(super) struct CellStamp {
    pub(super) stamp: WriteStamp,
    /// Orders new list elements. It uses the server's clock and ignores client timestamps, so that
    /// elements stay in arrival order.
    pub(super) place: WriteStamp,
    pub(super) expiry: Expiry,
}

/// The cells that one statement writes to each of its rows.
#[derive(Debug, Clone, Default)]
pub(super) struct CellWrites {
    pub(super) row: Row,
    pub(super) lists: ListEdits,
    /// The estimated memory of the cells and list edits.
    pub(super) bytes: usize,
}

/// List edits that require a read before the write.
#[derive(Debug, Clone, Default)]
pub(super) struct ListEdits(Vec<ListEdit>);

#[derive(Debug, Clone)]
struct ListEdit {
    column: u32,
    cell_stamp: CellStamp,
    kind: ListEditKind,
}

#[derive(Debug, Clone)]
enum ListEditKind {
    /// Replaces or removes the element at an index.
    Put { place: i32, value: Option<Bytes> },
    /// Removes all occurrences of these values.
    Remove(Vec<Bytes>),
}

impl CellWrites {
    /// Whether there are neither cells nor deferred list edits.
    pub(super) fn is_empty(&self) -> bool {
        self.row.is_unwritten() && self.lists.is_empty()
    }

    /// Adds the edits of one column, unless one row with them would exceed `budget`.
    pub(super) fn edit(
        &mut self,
        edited: ColumnEdits<'_>,
        cell_stamp: CellStamp,
        budget: &Budget,
    ) -> Result<(), PlanError> {
        let ColumnEdits { column, edits } = edited;
        let refused = |source| PlanError::Value { name: column.name.clone(), source };
        let mut appended = 0;
        for edit in edits {
            self.bytes = self.bytes.saturating_add(edit_bytes(&column.ty, &edit));
            budget.check(self.bytes)?;
            let mut builder =
                CellBuilder { row: &mut self.row, id: column.id.0, cell_stamp, appended };
            if let Some(kind) = builder.write(&column.ty, edit).map_err(refused)? {
                self.lists.0.push(ListEdit { column: column.id.0, cell_stamp, kind });
            } else {
                appended = builder.appended;
            }
        }
        Ok(())
    }
}

/// Estimates the memory of the cells that an edit writes.
fn edit_bytes(kind: &CqlType, edit: &Edit) -> usize {
    let value = match edit {
        Edit::Clear => return CELL_BYTES,
        Edit::Put { at, value } => {
            return CELL_BYTES + at.len() + value.as_ref().map_or(0, Bytes::len);
        }
        Edit::Set(value) | Edit::Add(value) | Edit::Remove(value) | Edit::Extend(_, value) => value,
    };
    let elements = match kind {
        CqlType::Set(_) | CqlType::Map(..) | CqlType::List(_) => {
            value.first_chunk().map_or(0, |count| u32::from_be_bytes(*count) as usize)
        }
        CqlType::User(user) => user.kinds.len(),
        _ => 0,
    };
    value.len() + (1 + elements) * CELL_BYTES
}

/// Writes the cells of one column.
struct CellBuilder<'a> {
    row: &'a mut Row,
    id: u32,
    cell_stamp: CellStamp,
    /// The number of list elements written so far, which gives each a distinct path.
    appended: u32,
}

impl CellBuilder<'_> {
    /// Writes an edit, or returns it if it must be deferred until the row is read.
    fn write(
        &mut self,
        kind: &CqlType,
        edit: Edit,
    ) -> Result<Option<ListEditKind>, types::ValueError> {
        match (kind, edit) {
            (
                CqlType::Set(_) | CqlType::Map(..) | CqlType::List(_) | CqlType::User(_),
                Edit::Clear,
            ) => {
                self.row.reset(self.id, self.cell_stamp.stamp);
            }
            (CqlType::User(_), Edit::Set(value)) => {
                self.row.reset(self.id, self.cell_stamp.stamp);
                self.put_fields(kind, &value)?;
            }
            (CqlType::Set(_) | CqlType::Map(..), Edit::Set(all)) => {
                self.row.reset(self.id, self.cell_stamp.stamp);
                self.put_all(kind, &all)?;
            }
            (CqlType::List(_), Edit::Set(all)) => {
                self.row.reset(self.id, self.cell_stamp.stamp);
                self.extend(kind, ListEnd::Back, &all)?;
            }
            (_, Edit::Clear) => self.row.set(self.id, self.cell_stamp.stamp, Expiry::Never, None),
            (_, Edit::Set(value)) => {
                self.row.set(self.id, self.cell_stamp.stamp, self.cell_stamp.expiry, Some(value));
            }
            (_, Edit::Add(some)) => self.put_all(kind, &some)?,
            (CqlType::List(_), Edit::Remove(values)) => {
                let each = elements(kind, &values)?;
                let each = each.map(|value| value.map(|value| values.slice_ref(value)));
                return Ok(Some(ListEditKind::Remove(each.collect::<Result<_, _>>()?)));
            }
            (_, Edit::Remove(keys)) => {
                let keys_kind = match kind {
                    CqlType::Map(key, _) => &CqlType::Set(key.clone()),
                    other => other,
                };
                for key in elements(keys_kind, &keys)? {
                    self.element(keys.slice_ref(key?), None);
                }
            }
            (_, Edit::Extend(end, some)) => self.extend(kind, end, &some)?,
            (CqlType::List(_), Edit::Put { at, value }) => {
                let place = place_of(&at).unwrap_or(-1);
                return Ok(Some(ListEditKind::Put { place, value }));
            }
            (_, Edit::Put { at, value }) => self.element(at, value),
        }
        Ok(None)
    }

    /// Writes all elements of a set or all entries of a map.
    fn put_all(&mut self, kind: &CqlType, all: &Bytes) -> Result<(), types::ValueError> {
        let mut each = elements(kind, all)?;
        while let Some(key) = each.next() {
            let key = all.slice_ref(key?);
            let value = match kind {
                CqlType::Map(..) => each.next().transpose()?.map(|value| all.slice_ref(value)),
                _ => Some(Bytes::new()),
            };
            self.element(key, value);
        }
        Ok(())
    }

    /// Writes each non-null UDT field, with its index as the path.
    fn put_fields(&mut self, kind: &CqlType, value: &Bytes) -> Result<(), types::ValueError> {
        for (place, field) in (0_u16..).zip(fields(kind, value)) {
            if let (_, Some(field)) = field? {
                let path = Bytes::copy_from_slice(&place.to_be_bytes());
                self.element(path, Some(value.slice_ref(field)));
            }
        }
        Ok(())
    }

    /// Appends or prepends elements to a list.
    fn extend(
        &mut self,
        kind: &CqlType,
        end: ListEnd,
        some: &Bytes,
    ) -> Result<(), types::ValueError> {
        for value in elements(kind, some)? {
            let path = cells::list_path(self.cell_stamp.place, self.appended, end_of(end));
            self.appended = self.appended.saturating_add(1);
            self.element(path, Some(some.slice_ref(value?)));
        }
        Ok(())
    }

    fn element(&mut self, path: Bytes, value: Option<Bytes>) {
        let expiry = if value.is_some() { self.cell_stamp.expiry } else { Expiry::Never };
        self.row.set_element(self.id, path, self.cell_stamp.stamp, expiry, value);
    }
}

impl ListEdits {
    /// Whether the list of edits is empty.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Resolves the edits against the row `before` and writes the resulting cells to `out`. The
    /// tombstones of elements that are removed by value count against `budget`.
    ///
    /// # Errors
    /// Returns [`PlanError::ListIndex`] if an index is out of bounds.
    pub(super) fn write(
        &self,
        before: &Row,
        now_us: i64,
        out: &mut Row,
        budget: &Budget,
    ) -> Result<(), PlanError> {
        // The edits of a column are adjacent and have one stamp, so their order does not matter.
        for edits in self.0.chunk_by(|one, other| one.column == other.column) {
            let ListEdit { column, cell_stamp, .. } = edits[0];
            let elements: Vec<_> = before.elements(column, now_us).collect();
            let mut removed = BTreeSet::new();
            for edit in edits {
                match &edit.kind {
                    ListEditKind::Put { place, value } => {
                        let found = usize::try_from(*place).ok().and_then(|at| elements.get(at));
                        let (index, len) = (*place, elements.len());
                        let (path, _) = found.ok_or(PlanError::ListIndex { index, len })?;
                        let expiry =
                            if value.is_some() { cell_stamp.expiry } else { Expiry::Never };
                        let path = Bytes::copy_from_slice(path);
                        out.set_element(column, path, cell_stamp.stamp, expiry, value.clone());
                    }
                    ListEditKind::Remove(values) => removed.extend(values),
                }
            }
            for (path, cell) in elements {
                if cell.value.as_ref().is_some_and(|value| removed.contains(value)) {
                    budget.spend(CELL_BYTES + path.len())?;
                    // A slice would keep the whole stored row in memory.
                    let path = Bytes::copy_from_slice(path);
                    out.set_element(column, path, cell_stamp.stamp, Expiry::Never, None);
                }
            }
        }
        Ok(())
    }
}

fn end_of(end: ListEnd) -> cells::ListEnd {
    match end {
        ListEnd::Front => cells::ListEnd::Front,
        ListEnd::Back => cells::ListEnd::Back,
    }
}
