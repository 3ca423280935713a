//! The columns that one pass over a table copies: those of its rows, or its static columns.

use bytes::Bytes;
use driver::ConflictMode;
use shell::common::table::{Column, Role, Scope, Table};
use types::{CqlType, Value};

/// How many characters of a key's value are shown.
const SHOWN_CHARS_MAX: usize = 200;

/// The two tables, and the columns that are copied.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) source: Table,
    pub(super) target: Table,
    pub(super) scope: Scope,
    /// The columns outside of the key, with the types of the target.
    pub(super) fields: Vec<Field>,
}

/// A column outside of the key.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) kind: CqlType,
    pub(super) is_counter: bool,
}

impl Layout {
    /// Returns the passes over a table. The rows come first: static columns alone make a partition
    /// visible, and the writer could then not tell that a token range has no rows yet.
    pub(super) fn all(source: &Table, target: &Table) -> Vec<Self> {
        let of = |scope, role| {
            let is_copied = |column: &&Column| {
                column.role == role && source.columns.iter().any(|it| it.name == column.name)
            };
            let fields = target.columns.iter().filter(is_copied).map(|column| Field {
                name: column.name.clone(),
                kind: column.kind.clone(),
                is_counter: target.is_counter(column),
            });
            Self { source: source.clone(), target: target.clone(), scope, fields: fields.collect() }
        };
        let statics = Some(of(Scope::Statics, Role::Static)).filter(|it| !it.fields.is_empty());
        [of(Scope::Rows, Role::Regular)].into_iter().chain(statics).collect()
    }

    pub(super) fn key(&self) -> &[Column] {
        self.target.key(self.scope.key())
    }

    pub(super) fn is_lww(&self) -> bool {
        self.target.mode == ConflictMode::Lww
    }

    /// Whether the writes of a row depend on what the target has. Only cells with a timestamp and a
    /// fixed place can be written blindly, and list elements have no fixed place.
    pub(super) fn needs_lookups(&self) -> bool {
        !self.is_lww() || self.fields.iter().any(Field::is_list)
    }

    /// Names the pass in messages.
    pub(super) fn shown(&self) -> String {
        let statics = if self.scope == Scope::Statics { " (static columns)" } else { "" };
        format!("{}{statics}", self.target.shown())
    }

    /// Formats a key like the relations of a WHERE clause.
    pub(super) fn shown_key(&self, key: &[Bytes]) -> String {
        let relation = |(column, bytes): (&Column, &Bytes)| {
            let value = Value::decode(&column.kind, bytes);
            let value = value.or_else(|_| Value::decode(&CqlType::Blob, bytes));
            let mut value = value.map(|it| it.to_string()).unwrap_or_default();
            if let Some((end, _)) = value.char_indices().nth(SHOWN_CHARS_MAX) {
                value.replace_range(end.., "…");
            }
            format!("{} = {value}", column.name)
        };
        self.key().iter().zip(key).map(relation).collect::<Vec<_>>().join(" AND ")
    }

    /// Describes everything that must be unchanged for the pass to resume.
    pub(super) fn identity(&self) -> String {
        let Self { source, target, .. } = self;
        let names: Vec<_> = self.fields.iter().map(|field| &field.name).collect();
        let (from, into) = (source.shown(), self.shown());
        format!("{from} ({}) into {into} ({}) {names:?}", source.id, target.id)
    }
}

impl Field {
    /// Whether the column is a list that is not frozen.
    pub(super) fn is_list(&self) -> bool {
        matches!(self.kind, CqlType::List(_))
    }

    /// Whether each element or field is a cell of its own, except in a siblings table.
    pub(super) fn has_elements(&self) -> bool {
        self.kind.is_unfrozen_collection() || matches!(self.kind, CqlType::User(_))
    }
}
