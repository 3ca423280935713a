//! Write guardrails: the size of the values and collections that a statement writes to a column.

use schema::{Column, Table};
use types::CqlType;

use crate::assign::{ColumnEdits, Edit};
use crate::error::PlanError;
use crate::guard::{Guardrails, Warnings, check_view_keys};

/// Checks the values written to one table against the guardrails.
pub(super) struct ValueGuard<'a> {
    pub(super) guardrails: &'a Guardrails,
    pub(super) table: &'a Table,
    pub(super) warnings: &'a mut Warnings,
}

impl ValueGuard<'_> {
    /// Checks the edits of one column.
    pub(super) fn check(&mut self, edited: &ColumnEdits<'_>) -> Result<(), PlanError> {
        for edit in &edited.edits {
            match edit {
                Edit::Set(value) | Edit::Add(value) | Edit::Extend(_, value) => {
                    self.check_value(edited.column, value)?;
                }
                Edit::Put { value: Some(value), .. } => self.check_bytes(edited.column, value)?,
                Edit::Put { value: None, .. }
                | Edit::Clear
                | Edit::Remove(_)
                | Edit::Increment(_) => {}
            }
        }
        Ok(())
    }

    fn check_value(&mut self, column: &Column, value: &[u8]) -> Result<(), PlanError> {
        check_view_keys(self.table, column, value)?;
        let kind = column.ty.thawed();
        if !matches!(kind, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..)) {
            return self.check_bytes(column, value);
        }
        let items = value.first_chunk().map_or(0, |count| i32::from_be_bytes(*count));
        let (items, bytes) = (usize::try_from(items).unwrap_or(0), value.len());
        let written = |amount: usize, unit: &str| {
            let (column, table) = (&column.name, self.table.full_name());
            format!("{amount} {unit} are written to {column} of {table}")
        };
        let Guardrails { collection_items, collection_bytes, .. } = self.guardrails;
        collection_items.check(items, self.warnings, || written(items, "elements"))?;
        collection_bytes.check(bytes, self.warnings, || written(bytes, "bytes"))
    }

    fn check_bytes(&mut self, column: &Column, value: &[u8]) -> Result<(), PlanError> {
        self.guardrails.value_bytes.check_value(value.len(), (self.table, column), self.warnings)
    }
}
