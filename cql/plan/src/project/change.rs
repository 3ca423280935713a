//! Resolves the `change_*()` functions, which describe an event of the change stream.

use sql::Selector;
use types::CqlType;

use super::{Named, Resolver, ValueSource, no_arguments};
use crate::error::{ChangeStreamError, PlanError};

/// A property of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeField {
    Kind,
    Id,
    Position,
    IsRepair,
    Details,
}

/// The functions, in the order in which `*` lists them.
static FIELDS: [(&str, ChangeField, CqlType); 5] = [
    ("change_kind", ChangeField::Kind, CqlType::Text),
    ("change_id", ChangeField::Id, CqlType::Blob),
    ("change_position", ChangeField::Position, CqlType::Blob),
    ("change_is_repair", ChangeField::IsRepair, CqlType::Boolean),
    ("change_details", ChangeField::Details, CqlType::Text),
];

/// Returns the items that `*` has after the table's columns.
pub(super) fn all() -> impl Iterator<Item = Named> {
    FIELDS.iter().map(named)
}

impl Resolver<'_, '_> {
    /// Resolves a call. Returns `None` if it is not one of these functions.
    pub(super) fn change(
        &self,
        function: &str,
        arguments: &[Selector],
    ) -> Result<Option<Named>, PlanError> {
        let Some(field) = FIELDS.iter().find(|(name, ..)| *name == function) else {
            return Ok(None);
        };
        if !self.reads_changes {
            return Err(ChangeStreamError::NoClause { function: field.0 }.into());
        }
        no_arguments(function, arguments)?;
        Ok(Some(named(field)))
    }
}

fn named((function, field, kind): &(&str, ChangeField, CqlType)) -> Named {
    Named::each(kind.clone(), ValueSource::Change(*field), format!("{function}()"))
}
