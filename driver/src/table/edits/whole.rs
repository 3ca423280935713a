//! Writes all columns of a type, and deletes rows.

use super::terms::Term;
use super::write::Using;
use super::{Repetition, RowEditor};
use crate::table::cells::{Cells, cells};
use crate::{ConflictMode, Context, Removal, TableError, TypedRow, Versions};

impl RowEditor<'_> {
    /// Replaces the versions that `seen` covers with a value. It is sent once.
    pub(in crate::table) async fn write<T: TypedRow>(
        mut self,
        value: &T,
        seen: &Context,
    ) -> Result<Versions<T>, TableError> {
        if self.row.options.is_sloppy && seen.is_nothing() {
            return Err(self.row.refused("the context is empty: read the row without sloppy()"));
        }
        let cells = self.writable_cells(value)?;
        if self.layout.is_conditional_only {
            return Box::pin(self.write_with_condition(value, cells, seen)).await;
        }
        let is_whole = self.row.statements.shape.is_whole();
        let mut using = self.replacing(seen).await?;
        // Without the clause, a siblings table refuses an UPDATE of a live row.
        if !is_whole && self.layout.mode == ConflictMode::Siblings {
            using = Using::context(seen);
        }
        let using = using.with_ttl(self.row.options.ttl_s);
        let columns = self.layout.columns.iter().filter(|column| column.place_in_key.is_none());
        let columns = columns.map(|column| (column.name.as_str(), cells[column.index].clone()));
        let write = if is_whole {
            self.insert(false, columns.collect(), using)
        } else {
            let terms: Vec<_> = columns.map(|(name, cell)| (name, Term::Assign(cell))).collect();
            if terms.is_empty() {
                return Err(self.row.unfit::<T>("it has no column to write".to_owned()));
            }
            self.update(false, terms.iter().map(|(name, term)| (*name, term)), using)
        };
        let write = if self.is_lww() { write } else { self.returning(write) };
        let statement = self.row.statements.cached(write.text);
        let answer = self.row.ask(self.row.level, &statement, write.values, false).await;
        let answer = answer.map_err(|source| self.row.write_failed(source))?;
        if self.is_lww() {
            let warnings = answer.warnings().map(str::to_owned).collect();
            let value =
                self.layout.decode(cells).map_err(|error| self.row.unreadable::<T>(error, true));
            return Ok(Versions::new(vec![value?], Context::nothing()).with_warnings(warnings));
        }
        let left = self.parse(answer, true)?;
        self.versions(left, true)
    }

    /// Deletes the versions that `seen` covers, or else all versions.
    pub(in crate::table) async fn delete(
        mut self,
        seen: Option<&Context>,
    ) -> Result<Removal, TableError> {
        // A failed sloppy read and a blank field of a web form both give the empty context.
        if seen.is_some_and(Context::is_nothing) && !self.is_lww() {
            return Err(self.row.refused(
                "the context is empty: read the row without sloppy(), or use delete_all()",
            ));
        }
        if self.layout.is_conditional_only {
            return Box::pin(self.delete_with_condition(seen)).await;
        }
        let using = match seen {
            Some(seen) => self.replacing(seen).await?,
            None => self.replacing(&Context::nothing()).await?,
        };
        let deletion = self.deletion(using);
        if self.is_lww() {
            self.send(deletion, Repetition::Unchanged).await?;
            return Ok(Removal { context: Context::nothing(), left: 0 });
        }
        // Counters ignore contexts, so a repetition would erase the increments made in between.
        let has_counter = self.row.statements.shape.has_counters();
        let is_repeatable = !has_counter && seen.is_some() && !self.layout.is_strict_merge();
        let repetition = if is_repeatable { Repetition::Unchanged } else { Repetition::Never };
        let answer = self.send(self.returning(deletion), repetition).await?;
        let left = self.parse(answer, true)?;
        let count = if left.exists { left.versions.len() } else { 0 };
        Ok(Removal { context: left.context, left: count })
    }

    /// Returns the attribute with which a write replaces what `seen` covers.
    async fn replacing(&self, seen: &Context) -> Result<Using, TableError> {
        if self.is_lww() {
            if !seen.is_nothing() {
                return Err(TableError::NoSiblings { table: self.row.statements.table.clone() });
            }
            return Ok(Using::timestamp(Box::pin(self.next_timestamp_us()).await?));
        }
        self.row.check_current(seen)?;
        Ok(if seen.is_nothing() { Using::default() } else { Using::context(seen) })
    }

    /// Serializes a value, which must have this row's key and no counter.
    pub(super) fn writable_cells<T: TypedRow>(&self, value: &T) -> Result<Cells, TableError> {
        if let Some(counter) = self.layout.columns.iter().find(|column| column.is_counter) {
            let name = &counter.name;
            let why = format!("only increment() changes the counter {name}: omit its field");
            return Err(self.row.unfit::<T>(why));
        }
        let cells = cells(value, &self.row.statements.shape.named);
        let cells = cells.map_err(|why| self.row.unfit::<T>(why))?;
        for (column, cell) in self.layout.columns.iter().zip(&cells) {
            if column.place_in_key.is_some_and(|at| cell.as_ref() != Some(&self.row.key.0[at])) {
                return Err(TableError::AnotherKey { column: column.name.clone() });
            }
        }
        Ok(cells)
    }
}
