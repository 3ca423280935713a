//! The columns that one pass over a table copies: those of its rows, or its static columns.

use bytes::Bytes;
use driver::ConflictMode;
use shell::common::table::{Column, Role, Scope, Table};
use types::{CqlType, Value};

use super::key_forms;
use super::marker::TtlChoice;
use super::schema::TableCopy;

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
    pub(super) planned: TableCopy,
    pub(super) purpose: Purpose,
    pub(super) choices: Choices,
}

/// What the user has decided about the rows that cannot be copied exactly.
#[derive(Debug, Clone, Copy)]
pub(super) struct Choices {
    pub(super) ttl: Option<TtlChoice>,
    pub(super) siblings: Option<SiblingChoice>,
}

/// The values of `--siblings`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum SiblingChoice {
    Newest,
}

/// What a pass does, and so which differences between two rows count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Only what the target's conflict mode can keep counts.
    Copy,
    /// Every difference counts.
    Verify,
    /// The target may have later write times, and in a siblings table longer TTLs.
    Mirror,
}

/// A column outside of the key.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) kind: CqlType,
    pub(super) is_counter: bool,
    /// Whether the source reports its write time and TTL.
    pub(super) is_timed: bool,
}

impl Layout {
    /// Returns the passes over a table. The rows come first: static columns alone make a partition
    /// visible, and the writer could then not tell that a token range has no rows yet.
    pub(super) fn all(
        planned: &TableCopy,
        target: &Table,
        purpose: Purpose,
        choices: Choices,
    ) -> Vec<Self> {
        let mut source = Table {
            keyspace: planned.source.keyspace.clone(),
            name: planned.source.table.clone(),
            id: planned.source_id,
            mode: planned.source_mode.unwrap_or(ConflictMode::Lww),
            ..target.clone()
        };
        source.columns.retain(|column| planned.columns.contains(&column.name));
        let field = |column: &Column| Field {
            name: column.name.clone(),
            kind: column.kind.clone(),
            is_counter: target.is_counter(column),
            is_timed: !target.is_counter(column) && !planned.untimed.contains(&column.name),
        };
        let of = |scope, role| Self {
            source: source.clone(),
            target: target.clone(),
            scope,
            fields: source.columns.iter().filter(|it| it.role == role).map(field).collect(),
            planned: planned.clone(),
            purpose,
            choices,
        };
        let statics = Some(of(Scope::Statics, Role::Static)).filter(|it| !it.fields.is_empty());
        [of(Scope::Rows, Role::Regular)].into_iter().chain(statics).collect()
    }

    pub(super) fn key(&self) -> &[Column] {
        self.target.key(self.scope.key())
    }

    /// Whether a key lacks its last clustering columns, as COMPACT STORAGE allows.
    pub(super) fn is_partial(&self, key: &[Bytes]) -> bool {
        key.len() < self.key().len()
    }

    /// Whether each row has the same token on both sides.
    pub(super) fn has_same_tokens(&self) -> bool {
        let mut partition = self.target.key(Role::Partition).iter();
        self.planned.source_mode.is_some() || !partition.any(|it| key_forms::has_forms(&it.kind))
    }

    /// Returns the keys of the source that the target stores as `key`, if they can be listed.
    pub(super) fn source_keys(&self, key: &[Bytes]) -> Option<Vec<Vec<Bytes>>> {
        if self.has_same_tokens() {
            Some(vec![key.to_vec()])
        } else {
            key_forms::of_key(self.key(), key)
        }
    }

    /// Whether a row is written with INSERT. A table of counters refuses that.
    pub(super) fn has_inserts(&self) -> bool {
        self.target.counters.is_empty() || self.fields.iter().any(|field| !field.is_counter)
    }

    /// Whether a row can outlive its values.
    pub(super) fn has_markers(&self) -> bool {
        self.scope == Scope::Rows && !self.planned.is_compact
    }

    /// Whether values and bare keys expire although the source reports no TTL for them.
    pub(super) fn guesses_ttls(&self) -> bool {
        self.choices.ttl == Some(TtlChoice::Expire) && !self.planned.reports_expiry
    }

    /// Whether the user wants every row to stay after its values have expired.
    pub(super) fn keeps_rows(&self) -> bool {
        self.choices.ttl == Some(TtlChoice::Keep) && self.has_markers()
    }

    /// Returns the columns of this pass that only the target has.
    pub(super) fn extra_columns(&self) -> impl Iterator<Item = &Column> {
        let role = if self.scope == Scope::Rows { Role::Regular } else { Role::Static };
        let columns = self.target.columns.iter().filter(move |column| column.role == role);
        columns.filter(|column| !self.planned.columns.contains(&column.name))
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

    /// Names the pass in the state file, by its tables and columns.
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
